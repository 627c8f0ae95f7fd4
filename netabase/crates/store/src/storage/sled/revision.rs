//! Snapshots for sled, which has none: the rows as they were before each later write.
//!
//! ```text
//! snapshot ─> [ revision ] ─before write 1─> [ revision ] ─before write 2─> [ revision ] <─ engine: now
//! ```
//! A revision is the state between two writes. When the next write begins, the revision gets the undo rows of that
//! write, and a link to the next revision. A snapshot holds its own revision, and through the links all later ones; the
//! engine holds the newest. So undo rows are freed as soon as no snapshot is older than their write, without a list or
//! a counter. Their memory is bounded by the rows that are flushed while an old view is held, and views are held
//! briefly.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;

use crate::storage::engine::is_empty_range;

/// The earlier values of rows; `None` if the row did not exist.
pub(super) type Before = BTreeMap<Bytes, Option<Bytes>>;

/// The state between two writes.
#[derive(Default)]
pub(super) struct Revision {
    write: OnceLock<Write>,
}

/// The write that ended a revision.
struct Write {
    before: Before,
    next: Arc<Revision>,
}

impl Revision {
    /// Ends this revision. Must be called before any row of the write is in the tree. Returns the revision after the
    /// write.
    pub(super) fn end(&self, before: Before) -> Arc<Revision> {
        let next = Arc::new(Revision::default());
        let first = self.write.set(Write { before, next: Arc::clone(&next) }).is_ok();
        assert!(first, "there is one writer, and it stops after a failure");
        next
    }

    fn writes_since(&self) -> impl Iterator<Item = &Write> {
        std::iter::successors(self.write.get(), |write| write.next.write.get())
    }

    /// Returns the row as of this revision if it was written since. The first write since then recorded that value.
    pub(super) fn get(&self, key: &[u8]) -> Option<&Option<Bytes>> {
        self.writes_since().find_map(|write| write.before.get(key))
    }

    /// Returns the first row within the bounds (in reverse: the last) that was written since this revision, with its
    /// value as of this revision.
    pub(super) fn first(
        &self,
        lower: Bound<&[u8]>,
        upper: Bound<&[u8]>,
        reverse: bool,
    ) -> Option<(&Bytes, &Option<Bytes>)> {
        if is_empty_range(lower, upper) {
            return None;
        }
        let firsts = self.writes_since().filter_map(|write| {
            let mut rows = write.before.range::<[u8], _>((lower, upper));
            if reverse { rows.next_back() } else { rows.next() }
        });
        // For equal keys keep the row of the oldest write.
        firsts.reduce(|first, row| if comes_before(row.0, first.0, reverse) { row } else { first })
    }
}

/// Whether a scan in this direction reaches `key` before `other`.
pub(super) fn comes_before(key: &[u8], other: &[u8], reverse: bool) -> bool {
    if reverse { key > other } else { key < other }
}

impl Drop for Revision {
    /// Drops the revisions in a loop. Thousands of nested drops would overflow the stack.
    fn drop(&mut self) {
        let mut next = self.write.take().map(|write| write.next);
        while let Some(mut revision) = next.and_then(Arc::into_inner) {
            next = revision.write.take().map(|write| write.next);
        }
    }
}
