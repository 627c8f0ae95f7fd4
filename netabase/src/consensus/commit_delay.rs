//! Lets the commit of a round share a write to the socket with the next proposal, and their answers share one, too.
//!
//! ```text
//! without   propose 1 ─▶  ◀─ accepted   commit 1 ─▶  ◀─ committed   propose 2 ─▶  ◀─ accepted
//! with      propose 1 ─▶  ◀─ accepted   propose 2, commit 1 ─▶  ◀─ accepted, committed
//! ```
//!
//! Each write costs a system call here, and wakes a thread there. A commit only tells a follower what to apply, so delaying it
//! affects no guarantee.
//!
//! Invariants:
//! - A commit waits for [`DELAY_MAX`] at most, and only if the last one was followed by a proposal within that time.
//! - It does not wait if the follower has forwarded a request within [`HURRY_TIME`].

use std::sync::Mutex;
use std::time::Duration;

use libp2p::PeerId;
use tokio::sync::Notify;

use crate::collections::HashMap;
use crate::sync::lock;
use crate::system::HAS_FINE_TIMERS;
use crate::tasks::time::{self, Instant};

/// A timer may take a millisecond longer.
const DELAY_MAX: Duration = Duration::from_millis(1);
/// For this time after it has forwarded a write or a read, a follower gets its commits at once.
const HURRY_TIME: Duration = Duration::from_secs(1);
/// How long the answer to a commit waits for an acceptance. The leader does not need it.
const ANSWER_DELAY_MAX: Duration = Duration::from_millis(10);

/// The leader's part.
#[derive(Debug, Default)]
pub(super) struct CommitDelay {
    state: Mutex<State>,
    released: Notify,
}

#[derive(Debug, Default)]
struct State {
    /// The time of the last commit, if no proposal has followed it.
    committed_at: Option<Instant>,
    /// Whether proposals follow commits closely.
    is_busy: bool,
    hurried_until: HashMap<PeerId, Instant>,
}

impl CommitDelay {
    /// Resolves when a commit is to be sent to this voter.
    pub(super) async fn wait(&self, to: &PeerId) {
        let (now, released) = (Instant::now(), self.released.notified());
        let waits = {
            let mut state = lock(&self.state);
            state.committed_at = Some(now);
            state.is_busy && state.hurried_until.get(to).is_none_or(|until| *until <= now)
        };
        if waits && HAS_FINE_TIMERS {
            let _ = time::timeout_at(now + DELAY_MAX, released).await;
        }
    }

    /// Releases the commits. They follow the proposal, so that a follower applies them during its sync.
    pub(super) fn on_proposal_sent(&self) {
        let mut state = lock(&self.state);
        if let Some(committed_at) = state.committed_at.take() {
            state.is_busy = committed_at.elapsed() <= DELAY_MAX;
            self.released.notify_waiters();
        }
    }

    /// Returns the voter that has forwarded the last request.
    pub(super) fn last_hurried(&self) -> Option<PeerId> {
        lock(&self.state).hurried_until.iter().max_by_key(|(voter, until)| (**until, **voter)).map(|(voter, _)| *voter)
    }

    /// Sends the waiting commits, and delays none to this voter for some time.
    pub(super) fn hurry(&self, now: Instant, voter: PeerId) {
        let before = lock(&self.state).hurried_until.insert(voter, now + HURRY_TIME);
        if before.is_none_or(|until| until <= now) {
            self.released.notify_waiters();
        }
    }
}

/// The follower's part.
#[derive(Debug, Default)]
pub(super) struct AnswerDelay {
    /// The number of acceptances that are being synced.
    syncing: Mutex<usize>,
    synced: Notify,
}

impl AnswerDelay {
    /// Waits for the sync of an acceptance.
    pub(super) async fn during<T>(&self, sync: impl Future<Output = T>) -> T {
        *lock(&self.syncing) += 1;
        let synced = sync.await;
        *lock(&self.syncing) -= 1;
        self.synced.notify_waiters();
        synced
    }

    /// Resolves when a commit is to be answered.
    pub(super) async fn wait(&self) {
        if *lock(&self.syncing) > 0 {
            let _ = time::timeout(ANSWER_DELAY_MAX, self.synced.notified()).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use futures::poll;

    use super::*;

    async fn busy() -> (CommitDelay, PeerId) {
        let (delay, voter) = (CommitDelay::default(), PeerId::random());
        assert!(poll!(pin!(delay.wait(&voter))).is_ready(), "a single write");
        delay.on_proposal_sent();
        (delay, voter)
    }

    #[tokio::test(start_paused = true)]
    async fn a_commit_waits_only_while_proposals_follow() {
        crate::testing::follow_paused_clock();
        let (delay, voter) = busy().await;
        let mut commit = pin!(delay.wait(&voter));
        assert!(poll!(&mut commit).is_pending());
        delay.on_proposal_sent();
        assert!(poll!(commit).is_ready());

        let began = Instant::now();
        delay.wait(&voter).await;
        assert_eq!(began.elapsed(), DELAY_MAX, "no proposal follows");
        time::sleep(DELAY_MAX).await;
        delay.on_proposal_sent();
        assert!(poll!(pin!(delay.wait(&voter))).is_ready());
    }

    #[tokio::test(start_paused = true)]
    async fn a_follower_with_callers_gets_its_commits_at_once() {
        crate::testing::follow_paused_clock();
        let ((delay, voter), other) = (busy().await, PeerId::random());
        let mut commit = pin!(delay.wait(&voter));
        assert!(poll!(&mut commit).is_pending());
        delay.hurry(Instant::now(), voter);
        assert!(poll!(commit).is_ready() && poll!(pin!(delay.wait(&voter))).is_ready());
        assert!(poll!(pin!(delay.wait(&other))).is_pending());
    }
}
