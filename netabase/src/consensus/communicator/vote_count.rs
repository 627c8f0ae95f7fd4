//! Keeps the conflict of a single voter from ending a prepare or a proposal.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use tokio::sync::watch;

use crate::consensus::context::EpochContext;
use crate::consensus::vote_error::VoteError;

/// How long a conflict is held back while other voters may still agree.
const CONFLICT_DELAY_MAX: Duration = Duration::from_millis(100);

/// Counts the answers to one prepare or proposal.
///
/// paxakos gives up at the first conflict, so a single voter could prevent every election and every write, even with a
/// false claim. Paxos only needs a quorum that agrees. So a conflict is held back until the other voters have answered,
/// and is dropped if a quorum agreed.
#[derive(Debug)]
pub(super) struct VoteCount {
    needed: usize,
    agreed: AtomicUsize,
    outstanding: watch::Sender<usize>,
}

/// An answer that has not arrived yet. Dropping it marks the answer as arrived.
#[derive(Debug)]
pub(super) struct PendingVote(pub(super) Arc<VoteCount>);

impl VoteCount {
    pub(super) fn new(context: &EpochContext, receivers: usize) -> Arc<Self> {
        let needed = context.config.voters.len().max(2) / 2;
        Arc::new(VoteCount { needed, agreed: AtomicUsize::new(0), outstanding: watch::Sender::new(receivers) })
    }
}

impl PendingVote {
    /// Counts this answer as a vote in favour.
    pub(super) fn agree(&self) {
        self.0.agreed.fetch_add(1, Ordering::Relaxed);
    }

    /// Holds back this conflict. Returns `Ok` if paxakos may see it, and an error if a quorum agreed meanwhile.
    pub(super) async fn hold_conflict(self) -> Result<(), VoteError> {
        let vote_count = Arc::clone(&self.0);
        drop(self);
        let mut outstanding = vote_count.outstanding.subscribe();
        let _ = tokio::time::timeout(CONFLICT_DELAY_MAX, outstanding.wait_for(|outstanding| *outstanding == 0)).await;
        if vote_count.agreed.load(Ordering::Relaxed) >= vote_count.needed { Err(VoteError::Outvoted) } else { Ok(()) }
    }
}

impl Drop for PendingVote {
    fn drop(&mut self) {
        self.0.outstanding.send_modify(|outstanding| *outstanding = outstanding.saturating_sub(1));
    }
}
