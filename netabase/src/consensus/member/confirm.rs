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
use std::time::Duration;

use libp2p::PeerId;

use super::renewal::Renewal;
use super::report::{Report, Reporter};
use super::wire::{answer_with, ask_leader, decode_heartbeat, encode_heartbeat};
use crate::consensus::context::EpochContext;
use crate::consensus::id::{Ballot, Incarnation};
use crate::consensus::leadership::{Leadership, LeadershipRole};
use crate::consensus::message::{ForwardAnswer, ForwardRequest, HeartbeatAnswer, HeartbeatRequest};
use crate::consensus::reads::{IndexSource, IndexedReaders, PendingRead, ReadInbox, Reads};
use crate::consensus::submit::Submitter;
use crate::network::{Channel, Reply, RequestError};
use crate::tasks::time::Instant;

/// The linearizable reads of this node. They outlive an epoch.
pub(super) struct ReadConfirmer {
    /// The reads that the handle requested, and below, those in progress.
    inbox: ReadInbox,
    reads: Reads<PendingRead>,
    renewal: Renewal,
    submitter: Arc<Submitter>,
    reporter: Reporter,
}

impl ReadConfirmer {
    pub(super) fn new(inbox: ReadInbox, submitter: Arc<Submitter>, reporter: Reporter) -> Self {
        let renewal = Renewal::new(Instant::now(), inbox.freshness());
        ReadConfirmer { inbox, reads: Reads::default(), renewal, submitter, reporter }
    }

    pub(super) fn due(&self) -> Option<Instant> {
        self.reads.due()
    }

    /// Returns whether no call waits for a read index.
    pub(super) fn is_idle(&self) -> bool {
        self.reads.len() == usize::from(self.renewal.is_waiting())
    }

    /// Resolves when the handle requests a read, unless too many are in progress.
    pub(super) async fn woken(&self) {
        if self.reads.free_slots() > 0 { self.inbox.woken().await } else { std::future::pending().await }
    }

    /// Discards the request in flight: its readers start over.
    pub(super) fn leave_epoch(&mut self) {
        self.reads.restart_unless(None);
    }

    /// Moves reads forward: from the handle to the voters or the leader, and from a known read index to the answer.
    pub(super) fn pump(
        &mut self,
        now: Instant,
        context: &Arc<EpochContext>,
        leadership: &Leadership,
        majority_answers: bool,
    ) {
        self.inbox.take(self.reads.free_slots()).into_iter().for_each(|reader| self.reads.join(reader));
        let leads = matches!(leadership.role(), LeadershipRole::Leader { .. });
        if let Some(asked_at) = self.renewal.take_due(context, leads, leadership.timing().election_timeout) {
            self.reads.join(PendingRead::Renewal { asked_at });
        }

        let answer_timeout = leadership.timing().answer_timeout();
        match leadership.role() {
            LeadershipRole::Leader { ballot } => {
                let has_quorum = majority_answers || leadership.has_quorum(now);
                self.pump_confirms(now, context, ballot, has_quorum, answer_timeout);
            }
            _ => self.pump_index_requests(now, context, leadership.leader(now), answer_timeout),
        }
        for reader in self.reads.on_applied(context.replica.applied()) {
            self.answer_reader(context, reader, ForwardAnswer::Index(context.replica.applied()));
        }
    }

    fn pump_confirms(
        &mut self,
        now: Instant,
        context: &Arc<EpochContext>,
        ballot: Ballot,
        has_quorum: bool,
        answer_timeout: Duration,
    ) {
        self.reads.restart_unless(Some(IndexSource::Voters(ballot)));
        if !has_quorum {
            for reader in self.reads.take_waiting(|_| true) {
                self.answer_reader(context, reader, ForwardAnswer::NoQuorum);
            }
        } else if self.reads.is_due(now) && !context.may_be_sealed() {
            self.confirm(context, ballot, answer_timeout);
        }
    }

    /// Asks every voter whether it has seen a greater ballot, on behalf of all waiting readers.
    fn confirm(&mut self, context: &Arc<EpochContext>, ballot: Ballot, answer_timeout: Duration) {
        let voters = &context.config.voters;
        // At least the last round that was applied at the election, because applied rounds are decided.
        let index = context.decided();
        if voters.len() == 1 {
            if let Some(indexed) = self.reads.index_waiting(index) {
                self.wait_for_index(context, indexed);
            }
            return;
        }
        let Some(payload) = encode_heartbeat(context, HeartbeatRequest::Confirm { ballot }) else { return };
        let number = self.reads.ask_voters(ballot, index, voters.majority() - 1, voters.len() - 1);
        for &peer in voters.iter().filter(|peer| **peer != context.config.me) {
            let answer =
                context.network.request_until_silent(peer, Channel::Heartbeat, payload.clone(), answer_timeout);
            let context = Arc::clone(context);
            self.reporter.spawn(async move {
                let promise = answer.await.ok().and_then(|bytes| promise(&context, &peer, &bytes));
                Report::Confirmed { number, peer, promise }
            });
        }
    }

    /// Handles a voter's answer; `None` if it did not answer.
    pub(super) fn on_confirmed(
        &mut self,
        now: Instant,
        context: &EpochContext,
        number: u64,
        peer: PeerId,
        promise: Option<(Incarnation, Ballot)>,
    ) {
        let counts = |&(incarnation, promised): &(Incarnation, Ballot)| {
            context.is_voting_incarnation(&peer, incarnation) && context.observe_peer_ballot(promised).is_ok()
        };
        let promised = promise.filter(counts).map(|(_, promised)| promised);
        if let Some(indexed) = self.reads.on_voter_answer(now, number, promised, context.promised_ballot()) {
            self.wait_for_index(context, indexed);
        }
    }

    /// On a follower: asks the leader for a read index on behalf of all waiting readers. Readers of other nodes are
    /// refused.
    fn pump_index_requests(
        &mut self,
        now: Instant,
        context: &Arc<EpochContext>,
        leader: Option<PeerId>,
        answer_timeout: Duration,
    ) {
        self.reads.restart_unless(leader.map(IndexSource::Leader));
        for reader in self.reads.take_waiting(|reader| matches!(reader, PendingRead::Remote(_))) {
            self.answer_reader(context, reader, ForwardAnswer::NotLeader);
        }
        let Some(leader) = leader.filter(|_| self.reads.is_due(now)) else { return };
        let Ok(payload) = context.envelope(ForwardRequest::Read).encode() else { return };
        let number = self.reads.ask_leader(leader);
        // The leader may first finish one confirmation, and then needs another one.
        let answer = ask_leader(context, leader, payload, answer_timeout * 5 / 2);
        self.reporter.spawn(async move { Report::Indexed { number, answer: answer.await } });
    }

    /// Handles the leader's answer to the request for a read index.
    pub(super) fn on_indexed(
        &mut self,
        now: Instant,
        context: &EpochContext,
        number: u64,
        answer: Result<ForwardAnswer, RequestError>,
    ) {
        match answer {
            Ok(ForwardAnswer::Index(index)) => {
                // If the commits up to this index were lost, this makes the node fetch them.
                context.note_claim(index);
                if let Some(indexed) = self.reads.on_index(number, index) {
                    self.wait_for_index(context, indexed);
                }
            }
            Ok(ForwardAnswer::NoQuorum) => {
                if let Some(IndexedReaders { readers, .. }) = self.reads.on_index(number, 0) {
                    for reader in readers {
                        self.answer_reader(context, reader, ForwardAnswer::NoQuorum);
                    }
                }
            }
            _ => self.reads.on_request_failed(now, number),
        }
    }

    /// Handles another node's request for a read index.
    pub(super) fn on_remote_read(&mut self, context: &EpochContext, reply: Reply) {
        let reader = PendingRead::Remote(reply);
        match self.reads.free_slots() {
            0 => self.answer_reader(context, reader, ForwardAnswer::Overloaded),
            _ => self.reads.join(reader),
        }
    }

    /// Answers remote readers with the read index. Local readers wait until this node has applied it.
    fn wait_for_index(&mut self, context: &EpochContext, indexed: IndexedReaders<PendingRead>) {
        let IndexedReaders { index, readers } = indexed;
        let (remote, local): (Vec<_>, Vec<_>) =
            readers.into_iter().partition(|reader| matches!(reader, PendingRead::Remote(_)));
        for reader in remote {
            self.answer_reader(context, reader, ForwardAnswer::Index(index));
        }
        self.reads.wait_for_index(IndexedReaders { index, readers: local });
    }

    /// Ends reads that have timed out. A read has no effect, so the error is always "no quorum", never "outcome
    /// unknown".
    pub(super) fn end_timed_out(&mut self, now: Instant, context: &EpochContext) {
        for reader in self.reads.take(|reader| reader.is_over(now, &self.submitter)) {
            self.answer_reader(context, reader, ForwardAnswer::NoQuorum);
        }

        let timeout = self.inbox.timeout() + self.submitter.patience.for_several_rounds();
        self.renewal.detect_outage(now, context.replica.applied(), timeout);
    }

    /// A local reader gets only `Index` or `NoQuorum`.
    fn answer_reader(&mut self, context: &EpochContext, reader: PendingRead, index: ForwardAnswer) {
        let is_applied = matches!(index, ForwardAnswer::Index(_));
        match reader {
            PendingRead::Local { answer, asked_at, .. } if is_applied => {
                self.renewal.on_confirmed(asked_at);
                let _ = answer.send(Ok(()));
            }
            PendingRead::Local { answer, .. } => _ = answer.send(Err(self.submitter.no_quorum())),
            PendingRead::Renewal { asked_at } => self.renewal.on_answer(asked_at, is_applied),
            PendingRead::Remote(reply) => answer_with(context, reply, index),
        }
    }
}

/// Decodes a voter's answer: the incarnation of its directory, and the greatest ballot that it has used.
fn promise(context: &EpochContext, peer: &PeerId, bytes: &[u8]) -> Option<(Incarnation, Ballot)> {
    let envelope =
        decode_heartbeat(context, bytes).filter(|envelope| !context.is_other_process(peer, envelope.start))?;
    let HeartbeatAnswer::Confirm { promised } = envelope.body else { return None };
    Some((envelope.incarnation, promised))
}
