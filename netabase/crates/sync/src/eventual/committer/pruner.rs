//! Decides when the history of a copy is pruned: after many changes, and regularly while they age.

use std::sync::Arc;
use std::time::Duration;

use crate::event::Hub;
use crate::storage::{HISTORY_STEP_BYTES, Store, Surroundings};
use crate::tasks::time::Instant;

const LOG_TARGET: &str = "netabase::eventual::committer::pruner";

const INTERVAL: Duration = Duration::from_secs(10);

/// Measures the free disk space, if that is possible.
pub(in crate::eventual) type FreeBytes = Box<dyn Fn() -> Option<u64> + Send>;

pub(super) struct Pruner {
    hub: Arc<Hub>,
    free_bytes: FreeBytes,
    due: Instant,
    /// The size of all changes so far, as of the last pruning.
    written_bytes: u64,
}

impl Pruner {
    pub(super) fn new(hub: Arc<Hub>, free_bytes: FreeBytes) -> Self {
        Pruner { hub, free_bytes, due: Instant::now() + INTERVAL, written_bytes: 0 }
    }

    /// Returns the time of the next pruning. A copy with a short history needs no timer.
    pub(super) fn due(&self, store: &Store) -> Option<Instant> {
        (store.history_bytes() >= HISTORY_STEP_BYTES).then_some(self.due)
    }

    pub(super) fn postpone(&mut self) {
        self.due = Instant::now() + INTERVAL;
    }

    /// Comes before the flush of a batch, so that changes without room never reach the disk.
    pub(super) fn on_batch(&mut self, store: &mut Store) {
        if store.history_bytes_ever() >= self.written_bytes + HISTORY_STEP_BYTES {
            self.prune(store);
        }
    }

    /// Returns whether changes were dropped.
    pub(super) fn prune(&mut self, store: &mut Store) -> bool {
        self.written_bytes = store.history_bytes_ever();
        let surroundings = Surroundings::now((self.free_bytes)(), self.hub.unread_round());
        store.prune_history(surroundings).unwrap_or_else(|error| {
            tracing::warn!(target: LOG_TARGET, %error, "cannot shorten the history");
            false
        })
    }
}
