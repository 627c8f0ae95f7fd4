//! The Paxos acceptor of this node: answers the prepares, proposals and commits of the other voters.
//!
//! ```text
//! request ─▶ envelope ─▶ guard ─▶ paxakos ─▶ log (fsync) ─▶ answer
//!                          └─ round already applied ─▶ answered from the log
//! ```
//!
//! Invariants:
//! - A promise or an acceptance is durable before its answer is sent (D1).
//! - paxakos only receives messages that passed the guard, and only rounds above its base (D7).
//!
//! If there is nothing to answer, the acceptor sends nothing, and the request times out at the peer.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use libp2p::PeerId;
use paxakos::{AcceptError, CommitError, PrepareError, RequestHandler};

use super::commit_delay::AnswerDelay;
use super::communicator::row;
use super::context::EpochContext;
use super::guard::GuardRefusal;
use super::id::{Ballot, Round};
use super::log::Mirror;
use super::message::{Accepted, Envelope, PaxosAnswer, PaxosRequest};
use super::paxakos_types::PaxosEntry;
use super::paxakos_types::{BaseRound, PaxosTypes};
use crate::command::{Entry, EntryId};
use crate::memory::Part;
use crate::network::RefusalReason;

/// The acceptor of one Paxos instance.
#[derive(Debug)]
pub(crate) struct Acceptor {
    pub(crate) context: Arc<EpochContext>,
    pub(crate) base: BaseRound,
    handler: RequestHandler<PaxosTypes>,
    /// Whether the instance has ended.
    retired: AtomicBool,
    answer_delay: AnswerDelay,
}

impl Acceptor {
    pub(crate) fn new(context: Arc<EpochContext>, base: BaseRound, handler: RequestHandler<PaxosTypes>) -> Self {
        Acceptor { context, base, handler, retired: AtomicBool::new(false), answer_delay: AnswerDelay::default() }
    }

    /// Marks the instance as ended. Votes that are not in the log yet are then neither logged nor sent.
    pub(crate) fn retire(&self) {
        self.retired.store(true, Ordering::Relaxed);
    }

    /// Returns `None` once the instance has ended: a vote that is not in the log yet must then be dropped.
    fn check_active(&self) -> Option<()> {
        (!self.retired.load(Ordering::Relaxed)).then_some(())
    }

    /// Answers a request of `from`. Returns `None` if the request gets no answer.
    pub(crate) async fn answer(&self, from: PeerId, request: Envelope<PaxosRequest>) -> Option<PaxosAnswer> {
        if !self.context.belongs(&request)
            || self.context.is_other_incarnation(&from, request.incarnation)
            || self.context.is_other_process(&from, request.start)
        {
            self.context.network.report_bad_message(&from, RefusalReason::Foreign);
            return None;
        }
        match request.body {
            PaxosRequest::Prepare { round, ballot } => {
                self.check(&from, round, ballot)?;
                self.prepare(&from, round, ballot).await
            }
            PaxosRequest::Propose { round, ballot, entry } => {
                self.check(&from, round, ballot)?;
                self.context.guard().entry(&entry).ok()?;
                self.propose(&from, round, ballot, entry).await
            }
            PaxosRequest::Commit { round, ballot, entry } => {
                self.context.guard().entry(&entry).ok()?;
                self.commit(&from, round, ballot, Ok(entry)).await
            }
            PaxosRequest::CommitById { round, ballot, id } => self.commit(&from, round, ballot, Err(id)).await,
        }
    }

    fn check(&self, from: &PeerId, round: Round, ballot: Ballot) -> Option<()> {
        match self.context.guard().request(from, round, ballot) {
            Ok(()) => {
                self.context.observe(ballot);
                Some(())
            }
            Err(refused) => {
                if refused == GuardRefusal::RoundTooFarAhead {
                    // At most this many rounds are open at once, so earlier rounds are decided. This node lags and
                    // fetches them.
                    self.context.note_claim(round.saturating_sub(super::guard::ROUNDS_AHEAD));
                }
                if refused == GuardRefusal::BallotJump {
                    let _ = self.context.observe_peer_ballot(ballot);
                }
                tracing::debug!(%from, round, ballot, %refused, "refused a message of a voter");
                None
            }
        }
    }

    async fn prepare(&self, from: &PeerId, round: Round, ballot: Ballot) -> Option<PaxosAnswer> {
        let Some(local) = self.local_round_if_unapplied(round) else { return Some(self.converged(round)) };
        match self.handler.handle_prepare(local, ballot).await {
            Ok(promise) => {
                self.check_active()?;
                self.context.log.promise(ballot).await.ok()?;
                self.context.trace("promise", Some(from), round, ballot);
                Some(PaxosAnswer::Promise(promise.into_iter().map(|condition| row(self.base, condition)).collect()))
            }
            Err(PrepareError::Supplanted(ballot)) => {
                self.context.trace("refused", Some(from), round, ballot);
                Some(PaxosAnswer::Supplanted { ballot })
            }
            Err(PrepareError::Converged(ballot, entry)) => {
                Some(PaxosAnswer::Converged { ballot, entry: entry.map(|(_, entry)| Entry::clone(&entry)) })
            }
            Err(PrepareError::Abstained(never)) => match never {},
            Err(PrepareError::Passive | PrepareError::ShutDown) => None,
        }
    }

    async fn propose(&self, from: &PeerId, round: Round, ballot: Ballot, entry: Entry) -> Option<PaxosAnswer> {
        let Some(local) = self.local_round_if_unapplied(round) else { return Some(self.converged(round)) };
        // To the leader, this is the same as a lost proposal.
        if self.is_backlog_full() {
            return None;
        }

        let _passing = self.context.gate.read().await;
        self.context.note_seal(round, &entry);
        match self.handler.handle_proposal(local, ballot, Arc::new(PaxosEntry(entry.clone()))).await {
            Ok(()) => {
                self.check_active()?;
                self.answer_delay.during(self.context.log.accept(round, ballot, entry)).await.ok()?;
                self.context.trace("accepted", Some(from), round, ballot);
                Some(PaxosAnswer::Accepted)
            }
            Err(AcceptError::Supplanted(ballot)) => {
                self.context.trace("refused", Some(from), round, ballot);
                Some(PaxosAnswer::Supplanted { ballot })
            }
            Err(AcceptError::Converged(ballot, entry)) => {
                Some(PaxosAnswer::Converged { ballot, entry: entry.map(|(_, entry)| Entry::clone(&entry)) })
            }
            Err(AcceptError::Rejected(never)) => match never {},
            Err(AcceptError::Passive | AcceptError::ShutDown) => None,
        }
    }

    async fn commit(
        &self,
        from: &PeerId,
        round: Round,
        ballot: Ballot,
        entry_or_id: Result<Entry, EntryId>,
    ) -> Option<PaxosAnswer> {
        self.check(from, round, ballot)?;
        self.context.note_decided(round);
        let Some(local) = self.local_round_if_unapplied(round) else { return Some(PaxosAnswer::Committed) };
        // The store is slower than that of the leader. This node fetches the round after its flush, as if the commit were lost.
        if self.is_write_buffer_full() {
            return Some(PaxosAnswer::Unknown);
        }
        let committed = match entry_or_id {
            Ok(entry) => self.handler.handle_commit(local, ballot, Arc::new(PaxosEntry(entry))).await,
            Err(id) => self.handler.handle_commit_by_id(local, ballot, id).await,
        };
        self.answer_delay.wait().await;
        match committed {
            Ok(()) => Some(PaxosAnswer::Committed),
            Err(CommitError::InvalidEntryId(_)) => Some(PaxosAnswer::Unknown),
            Err(_) => None,
        }
    }

    /// An accepted entry stays in memory until it is applied. Decided ones wait for a flush, or for rounds that this node has missed.
    fn is_backlog_full(&self) -> bool {
        let waiting = self.context.replica.applied() + 1..=self.context.decided();
        let waiting_bytes = self.context.log.durable(|log| log.accepted_bytes(waiting));
        waiting_bytes >= self.context.config.memory.budget().bytes_of(Part::Queues)
    }

    fn is_write_buffer_full(&self) -> bool {
        self.context.replica.machine().store().overlay_bytes()
            >= self.context.config.memory.budget().bytes_of(Part::WriteBuffer)
    }

    /// Commits a chosen row that this node fetched from a peer.
    pub(crate) async fn learn(&self, row: Accepted) {
        if let Some(local) = self.local_round_if_unapplied(row.round) {
            let committed = self.handler.handle_commit(local, row.ballot.max(1), Arc::new(PaxosEntry(row.entry))).await;
            if committed.is_err() {
                tracing::debug!(round = row.round, "paxakos refused a chosen row");
            }
        }
    }

    /// Returns the number that paxakos uses for `round`, or `None` if the round is already applied.
    fn local_round_if_unapplied(&self, round: Round) -> Option<u64> {
        if round <= self.context.replica.applied() { None } else { self.base.local(round) }
    }

    /// Answers a request for an applied round from the log. The answer has no entry if the row is not durable yet.
    fn converged(&self, round: Round) -> PaxosAnswer {
        let entry = match self.context.log.read_chosen(round, 0) {
            Ok(rows) => rows.into_iter().next().map(|row| row.entry),
            Err(error) => {
                tracing::warn!(%error, round, "cannot read a chosen row");
                None
            }
        };
        PaxosAnswer::Converged { ballot: self.context.log.durable(Mirror::ballot), entry }
    }
}
