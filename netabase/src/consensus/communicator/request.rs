//! Sends one request of Paxos to one voter. It waits while that voter answers heartbeats or probes, or while bytes move.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use libp2p::PeerId;

use crate::consensus::context::EpochContext;
use crate::consensus::guard::GuardRefusal;
use crate::consensus::id::{Incarnation, Round};
use crate::consensus::message::{Envelope, PaxosAnswer};
use crate::consensus::paxakos_types::Position;
use crate::consensus::vote_error::VoteError;
use crate::network::Channel;
use crate::tasks::time::Instant;

/// How long a voter that answers everything else may take for a vote. That covers two commits on the slowest disk that works.
const VOTE_TIME_MAX: Duration = Duration::from_secs(20);

pub(super) async fn send_request(
    context: &EpochContext,
    to: Position,
    payload: Bytes,
) -> Result<(PaxosAnswer, Incarnation), VoteError> {
    let peer = *context.config.voters.iter().nth(to.0).ok_or(GuardRefusal::NotAVoter)?;
    let silence_max = context.config.vote_timeout;
    let answer = context.network.request_while_answering(peer, Channel::Paxos, payload, silence_max, VOTE_TIME_MAX);

    let envelope = Envelope::<PaxosAnswer>::decode(&answer.await?)?;
    if !context.belongs(&envelope) {
        return Err(VoteError::Foreign);
    }
    if context.is_other_process(&peer, envelope.start) {
        return Err(VoteError::OtherIncarnation);
    }
    Ok((envelope.body, envelope.incarnation))
}

/// A proposal or a commit that is under way. paxakos drops the requests of a failed round, so dropping this counts as a failure.
pub(super) struct Delivery {
    context: Arc<EpochContext>,
    to: Position,
    peer: PeerId,
    round: Round,
    has_arrived: bool,
}

impl Delivery {
    pub(super) fn begin(context: &Arc<EpochContext>, to: Position, round: Round) -> Self {
        // The disk of a single voter has no position among the voters.
        let peer = *context.config.voters.iter().nth(to.0).unwrap_or(&context.config.me);
        context.deliveries().on_sent(Instant::now(), peer, round);
        Delivery { context: Arc::clone(context), to, peer, round, has_arrived: false }
    }

    pub(super) async fn send(&mut self, payload: Bytes) -> Result<(PaxosAnswer, Incarnation), VoteError> {
        if !self.context.deliveries().is_receiver(Instant::now(), &self.peer, self.round) {
            return Err(VoteError::Withheld);
        }

        let (answer, incarnation) = send_request(&self.context, self.to, payload).await?;
        self.has_arrived =
            matches!(answer, PaxosAnswer::Accepted | PaxosAnswer::Committed | PaxosAnswer::Converged { .. });
        Ok((answer, incarnation))
    }

    /// A voter that lacks the entry fetches it, so a failure needs no handling.
    pub(super) async fn send_commit(mut self, payload: Bytes) {
        // A seal ends this instance, which would drop a waiting commit.
        if !self.context.may_be_sealed() {
            self.context.commit_delay.wait(&self.peer).await;
        }
        let _ = self.send(payload).await;
    }
}

impl Drop for Delivery {
    fn drop(&mut self) {
        self.context.deliveries().on_ended(Instant::now(), &self.peer, self.round, self.has_arrived);
    }
}
