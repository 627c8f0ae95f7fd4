//! Keeps long reads away from the thread of their caller.
//!
//! Most reads take microseconds, and another thread would cost more than that. So each read begins in place. After a few milliseconds of
//! work, it starts over on a thread that may block, with the same view. A scan that selects few records continues there instead.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use crate::batch_size::batch_size;
use crate::error::Result;
use crate::storage::View;
use crate::tasks;

/// The work after which a read is a long one, in rows that are read in order. Finding a record by its key counts as twelve.
const BRIEF_ROWS_MAX: usize = 16_384;

fn brief_rows_max() -> usize {
    // The factor lets a simulation with batches of two records take both ways.
    64 * batch_size(BRIEF_ROWS_MAX / 64)
}

/// A scan that ends after skipping this many rows is still brief, so that its work is not lost.
pub(crate) fn brief_skipped_max() -> usize {
    brief_rows_max() / 8 * 7
}

/// Makes the read in place. Returns `None` if it is a long one.
pub(crate) fn briefly<T>(view: &mut View, read: impl FnOnce(&View) -> Result<T>) -> Option<Result<T>> {
    let rows_max = brief_rows_max();
    let work = Arc::new(AtomicUsize::new(0));
    let counted = Arc::clone(&work);
    view.set_pace(move |rows| {
        // Only this thread uses the view, so it needs no atomic addition.
        let rows = counted.load(Ordering::Relaxed) + rows;
        counted.store(rows, Ordering::Relaxed);
        rows <= rows_max
    });

    let result = read(view);
    (work.load(Ordering::Relaxed) <= rows_max).then_some(result)
}

/// Makes the read on another thread. It ends at its next row if the future is dropped.
pub(crate) async fn patiently<T: Send + 'static>(
    mut view: View,
    read: impl FnOnce(&View) -> Result<T> + Send + 'static,
) -> Result<T> {
    let (_caller, is_awaited) = tasks::caller();
    view.set_pace(move |_| is_awaited());
    tasks::spawn_blocking(move || read(&view)).await?
}
