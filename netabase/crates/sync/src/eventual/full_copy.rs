//! What a client with a copy of all records knows about the members, and when it asks them again.

use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use super::row::{Row, Vector};
use crate::sync::lock;
use crate::tasks::time::Instant;

/// Between two comparisons, a copy rests for this part of the time in which nothing has happened.
const REST_PARTS: u32 = 4;
const REST_MAX: Duration = Duration::from_secs(25);

/// Returns the pause between two comparisons, after nothing has happened for this time. A private network uses it, too.
pub(super) fn rest_after(quiet: Duration) -> Duration {
    (quiet / REST_PARTS).min(REST_MAX)
}

#[derive(Debug, Default)]
pub(super) struct FullCopy(Mutex<Known>);

#[derive(Clone, Debug, Default)]
pub(super) struct Known {
    /// The writes that some member has.
    pub(super) theirs: Vector,
    /// The writes of the member that has answered last. It may have lost some of `theirs`.
    pub(super) latest: Vector,
    /// Lives while a call of `synced` waits.
    callers: Weak<()>,
    /// When the last complete fetch began.
    pub(super) fetched_at: Option<Instant>,
    pub(super) is_behind: bool,
    /// Why the last fetch could not be stored.
    pub(super) refusal: Option<String>,
    /// Since when the copy has had this round and these connections.
    quiet: Option<(Instant, (u64, usize))>,
}

impl FullCopy {
    pub(super) fn known(&self) -> Known {
        lock(&self.0).clone()
    }

    /// Until the result is dropped, comparisons also cover the writers that are pushing.
    pub(super) fn begin_wait(&self) -> Arc<()> {
        let mut known = lock(&self.0);
        let caller = known.callers.upgrade().unwrap_or_default();
        known.callers = Arc::downgrade(&caller);
        caller
    }

    pub(super) fn is_awaited(&self) -> bool {
        lock(&self.0).callers.strong_count() > 0
    }

    pub(super) fn wake(&self) {
        lock(&self.0).quiet = None;
    }

    /// Returns whether to leave out a comparison.
    pub(super) fn rests(&self, round: u64, connections: usize) -> bool {
        let known = &mut *lock(&self.0);
        let state = (round, connections);
        known.quiet.take_if(|(_, earlier)| *earlier != state);
        let (since, _) = *known.quiet.get_or_insert((Instant::now(), state));
        !known.is_behind
            && known.fetched_at.is_some_and(|at| at.elapsed() < rest_after(at.saturating_duration_since(since)))
    }

    pub(super) fn on_vector(&self, theirs: &Vector) {
        let mut known = lock(&self.0);
        known.theirs.raise_all(theirs);
        known.latest.clone_from(theirs);
    }

    pub(super) fn on_push(&self, rows: &[Row]) {
        let mut known = lock(&self.0);
        rows.iter().map(Row::position).for_each(|(writer, sequence)| _ = known.theirs.raise(writer, sequence));
    }

    pub(super) fn on_difference(&self) {
        let known = &mut *lock(&self.0);
        (known.is_behind, known.quiet) = (true, None);
    }

    pub(super) fn on_fetched(&self, began: Instant) {
        let known = &mut *lock(&self.0);
        (known.fetched_at, known.is_behind, known.refusal) = (Some(began), false, None);
    }

    pub(super) fn on_refusal(&self, reason: &str) {
        lock(&self.0).refusal = Some(reason.to_owned());
    }
}
