//! Linearizable reads: the leader confirms its ballot with a majority of the voters. No log entry and no disk access is
//! needed.
//!
//! ```text
//! leader:    i = last decided round ─▶ ask every voter ─▶ no greater ballot in a majority ─▶ wait until i is applied
//! follower:  ask the leader for i ─▶ wait until i is applied here
//! ```
//!
//! Invariants:
//! - The leader raises `decided` before it sends a commit. `decided` is never lower than the last round that was
//!   applied when this node was elected.
//! - A voter raises its greatest ballot before it sends a promise or a prepare, and a promised ballot is durable.
//! - An answer counts only if it comes from the directory with which the peer votes in this epoch.
//!
//! Confirmations use the heartbeat channel: they are as small, and would wait behind large proposals on the Paxos
//! channel.

use std::sync::Arc;

use bytes::Bytes;
use libp2p::PeerId;

use super::ConsensusTask;
use super::answer::answer_with;
use super::report::Report;
use crate::consensus::context::EpochContext;
use crate::consensus::id::{Ballot, Incarnation, Round};
use crate::consensus::leadership::LeadershipRole;
use crate::consensus::message::{
    Envelope, ForwardAnswer, ForwardRequest, HeartbeatAnswer, HeartbeatMessage, HeartbeatRequest,
};
use crate::consensus::reads::{IndexSource, IndexedReaders, PendingRead, READERS_MAX};
use crate::error::Error;
use crate::network::{Channel, RequestError};
use crate::schema::codec;
use crate::tasks;
use crate::tasks::time::Instant;

impl ConsensusTask {
    /// Moves reads forward: from the handle to the voters or the leader, and from a known read index to the answer.
    pub(super) fn pump_reads(&mut self, now: Instant) {
        self.readers.take(self.reads.room()).into_iter().for_each(|reader| self.reads.join(reader));
        match self.leadership.role() {
            LeadershipRole::Leader { ballot } => self.pump_confirms(now, ballot),
            _ => self.pump_index_requests(now),
        }
        for reader in self.reads.on_applied(self.context.replica.applied()) {
            answer_reader(&self.context, reader, Ok(self.context.replica.applied()));
        }
    }

    fn pump_confirms(&mut self, now: Instant, ballot: Ballot) {
        self.reads.restart_unless(Some(IndexSource::Voters(ballot)));
        if !self.leadership.has_quorum(now) {
            for reader in self.reads.take_waiting(|_| true) {
                answer_reader(&self.context, reader, Err(NoReadIndex::NoQuorum(self.submitter.no_quorum())));
            }
        } else if self.reads.is_due(now) && !self.context.may_be_sealed() {
            self.confirm(ballot);
        }
    }

    /// Asks every voter whether it has seen a greater ballot, on behalf of all waiting readers.
    fn confirm(&mut self, ballot: Ballot) {
        let voters = &self.context.config.voters;
        // At least the last round that was applied at the election, because applied rounds are decided.
        let index = self.context.decided();
        if voters.len() == 1 {
            if let Some(indexed) = self.reads.index_waiting(index) {
                self.wait_for_index(indexed);
            }
            return;
        }
        let request = self.context.envelope(HeartbeatRequest::Confirm { ballot });
        let Ok(payload) = codec::encode(&HeartbeatMessage::InEpoch(request)).map(Bytes::from) else { return };
        let number = self.reads.ask_voters(ballot, index, voters.majority() - 1, voters.len() - 1);
        for &peer in voters.iter().filter(|peer| **peer != self.context.config.me) {
            let answer =
                self.context.network.request(peer, Channel::Heartbeat, payload.clone(), self.timing.answer_timeout());
            let (context, reports) = (Arc::clone(&self.context), self.reports.clone());
            tasks::spawn_local(async move {
                let promise = answer.await.ok().and_then(|bytes| promise(&context, &peer, &bytes));
                let _ = reports.send(Report::Confirmed { number, peer, promise }).await;
            });
        }
    }

    /// Handles a voter's answer; `None` if it did not answer.
    pub(super) fn on_confirmed(
        &mut self,
        now: Instant,
        number: u64,
        peer: PeerId,
        promise: Option<(Incarnation, Ballot)>,
    ) {
        let counts = |&(incarnation, promised): &(Incarnation, Ballot)| {
            self.context.is_voting_incarnation(&peer, incarnation) && self.context.observe_peer_ballot(promised).is_ok()
        };
        let promised = promise.filter(counts).map(|(_, promised)| promised);
        if let Some(indexed) = self.reads.on_voter_answer(now, number, promised, self.context.promised_ballot()) {
            self.wait_for_index(indexed);
        }
    }

    /// Returns this voter's answer to a leader's confirmation request, or `None` if its answer must not count.
    pub(super) fn answer_confirm(
        &self,
        from: &PeerId,
        ballot: Ballot,
        incarnation: Incarnation,
    ) -> Option<HeartbeatAnswer> {
        let votes =
            self.instance.is_some() && !self.context.has_stopped_voting() && self.context.log.failure().is_none();
        let asks = self.context.config.voters.owner(ballot) == Some(from)
            && !self.context.is_other_incarnation(from, incarnation);
        // If a seal may have been chosen, the next epoch may already have another leader.
        (votes && asks && !self.context.may_be_sealed())
            .then(|| HeartbeatAnswer::Confirm { promised: self.context.promised_ballot() })
    }

    /// On a follower: asks the leader for a read index on behalf of all waiting readers. Readers of other nodes are
    /// redirected.
    fn pump_index_requests(&mut self, now: Instant) {
        let leader = self.leadership.leader(now);
        self.reads.restart_unless(leader.map(IndexSource::Leader));
        for reader in self.reads.take_waiting(|reader| matches!(reader, PendingRead::Remote(_))) {
            answer_reader(&self.context, reader, Err(NoReadIndex::NotLeader(leader)));
        }
        let Some(leader) = leader.filter(|_| self.reads.is_due(now)) else { return };
        let Ok(payload) = self.context.envelope(ForwardRequest::Read).encode() else { return };
        let number = self.reads.ask_leader(leader);
        // The leader may first finish one confirmation, and then needs another one.
        let timeout = self.timing.answer_timeout() * 5 / 2;
        let answer = self.context.network.request(leader, Channel::Forward, payload, timeout);
        let (context, reports) = (Arc::clone(&self.context), self.reports.clone());
        tasks::spawn_local(async move {
            let answer = answer.await.and_then(|bytes| match Envelope::<ForwardAnswer>::decode(&bytes) {
                Ok(envelope) if context.belongs(&envelope) => Ok(envelope.body),
                _ => Err(RequestError::ConnectionLost),
            });
            let _ = reports.send(Report::Indexed { number, answer }).await;
        });
    }

    /// Handles the leader's answer to the request for a read index.
    pub(super) fn on_indexed(&mut self, now: Instant, number: u64, answer: Result<ForwardAnswer, RequestError>) {
        match answer {
            Ok(ForwardAnswer::Index(index)) => {
                // If the commits up to this index were lost, this makes the node fetch them.
                self.context.note_claim(index);
                if let Some(indexed) = self.reads.on_index(number, index) {
                    self.wait_for_index(indexed);
                }
            }
            Ok(ForwardAnswer::NoQuorum) => {
                if let Some(IndexedReaders { readers, .. }) = self.reads.on_index(number, 0) {
                    for reader in readers {
                        answer_reader(&self.context, reader, Err(NoReadIndex::NoQuorum(self.submitter.no_quorum())));
                    }
                }
            }
            _ => self.reads.on_request_failed(now, number),
        }
    }

    /// Handles another node's request for a read index.
    pub(super) fn on_read(&mut self, reply: crate::network::Reply) {
        let reader = PendingRead::Remote(reply);
        match self.reads.room() {
            0 => answer_reader(&self.context, reader, Err(NoReadIndex::Overloaded)),
            _ => self.reads.join(reader),
        }
    }

    /// Answers remote readers with the read index. Local readers wait until this node has applied it.
    fn wait_for_index(&mut self, indexed: IndexedReaders<PendingRead>) {
        let IndexedReaders { index, readers } = indexed;
        let (there, here): (Vec<_>, Vec<_>) =
            readers.into_iter().partition(|reader| matches!(reader, PendingRead::Remote(_)));
        for reader in there {
            answer_reader(&self.context, reader, Ok(index));
        }
        self.reads.wait_for_index(IndexedReaders { index, readers: here });
    }

    /// Ends reads that have timed out. A read has no effect, so the error is always "no quorum", never "outcome
    /// unknown".
    pub(super) fn end_reads(&mut self, now: Instant) {
        for reader in self.reads.take(|reader| reader.is_over(now)) {
            answer_reader(&self.context, reader, Err(NoReadIndex::NoQuorum(self.submitter.no_quorum())));
        }
    }
}

/// The reason why a reader received no read index.
enum NoReadIndex {
    NotLeader(Option<PeerId>),
    NoQuorum(Error),
    Overloaded,
}

fn answer_reader(context: &EpochContext, reader: PendingRead, index: Result<Round, NoReadIndex>) {
    match reader {
        PendingRead::Local { answer, .. } => {
            let result = match index {
                Ok(_) => Ok(()),
                Err(NoReadIndex::NoQuorum(error)) => Err(error),
                Err(NoReadIndex::NotLeader(_)) => Err(Error::NoQuorum),
                Err(NoReadIndex::Overloaded) => Err(Error::Overloaded { limit: READERS_MAX }),
            };
            let _ = answer.send(result);
        }
        PendingRead::Remote(reply) => {
            let body = match index {
                Ok(index) => ForwardAnswer::Index(index),
                Err(NoReadIndex::NoQuorum(_)) => ForwardAnswer::NoQuorum,
                Err(NoReadIndex::NotLeader(leader)) => ForwardAnswer::not_leader(leader),
                Err(NoReadIndex::Overloaded) => ForwardAnswer::Overloaded,
            };
            answer_with(context, reply, body);
        }
    }
}

/// Decodes a voter's answer: the incarnation of its directory, and the greatest ballot that it has used.
fn promise(context: &EpochContext, peer: &PeerId, bytes: &[u8]) -> Option<(Incarnation, Ballot)> {
    match codec::decode::<HeartbeatMessage<HeartbeatAnswer>>(bytes).ok()? {
        HeartbeatMessage::InEpoch(envelope) if context.is_other_process(peer, envelope.start) => None,
        HeartbeatMessage::InEpoch(envelope) if context.belongs(&envelope) => match envelope.body {
            HeartbeatAnswer::Confirm { promised } => Some((envelope.incarnation, promised)),
            _ => None,
        },
        _ => None,
    }
}
