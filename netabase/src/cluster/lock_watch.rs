//! Lets a command that the log has refused because of a lock wait until this node has applied the end of that lock.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tokio::sync::watch;

use crate::command::Refusal;
use crate::machine::Locks;
use crate::tasks::time::{self, Instant};

/// If no round is applied for this long, the command is sent again, so that it detects a lost majority.
const SILENCE_MAX: Duration = Duration::from_secs(1);
/// How often that wait starts again. One lock can replace another within a round.
const WAITS_MAX: usize = 30;
/// How long the transaction of a quiet period has for its next run. Without that commit, the hold ends after a number of rounds, and
/// in an idle cluster only the held commands make rounds.
const HELD_TIME: Duration = Duration::from_millis(250);

#[derive(Debug, Default)]
pub(crate) struct LockWatch {
    /// `None` on a client.
    current: watch::Sender<Option<Current>>,
    rounds: AtomicU64,
}

#[derive(Clone, Copy, Debug)]
struct Current {
    locks: Locks,
    since: Instant,
}

impl LockWatch {
    /// Returns the locks as of the last applied round.
    pub(crate) fn current(&self) -> Option<Locks> {
        self.current.borrow().map(|current| current.locks)
    }

    #[cfg(feature = "paxos")]
    pub(crate) fn on_applied(&self, locks: Locks) {
        self.rounds.fetch_add(1, Ordering::Relaxed);
        if self.current() != Some(locks) {
            self.current.send_replace(Some(Current { locks, since: time::now() }));
        }
    }

    /// Waits until a command with this refusal may succeed. `before` are the locks at which it was sent.
    pub(crate) async fn wait_after(&self, refusal: &Refusal, before: Option<Locks>) {
        let Some(Current { since, .. }) = *self.current.borrow() else { return };
        if *refusal == Refusal::Held {
            self.changes_until(before, since + HELD_TIME).await;
        } else {
            self.wait_for_change(before).await;
        }
    }

    async fn wait_for_change(&self, before: Option<Locks>) {
        for _ in 0..WAITS_MAX {
            let rounds = self.rounds.load(Ordering::Relaxed);
            let has_changed = self.changes_until(before, time::now() + SILENCE_MAX).await;
            if has_changed || rounds == self.rounds.load(Ordering::Relaxed) {
                return;
            }
        }
    }

    /// Waits until the locks differ from `before`. Returns `false` at the deadline.
    pub(crate) async fn changes_until(&self, before: Option<Locks>, deadline: Instant) -> bool {
        let mut current = self.current.subscribe();
        let change = current.wait_for(|current| current.map(|current| current.locks) != before);
        time::timeout_at(deadline, change).await.is_ok()
    }
}
