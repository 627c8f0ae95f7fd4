//! Sends the prepares, proposals and commits of this node's Paxos instance to the other voters.
//!
//! ```text
//! send_prepare / send_proposal ─┬─▶ own log ─────────────────┐
//!                               └─▶ peer ─▶ guard ─▶ answer ─┴─▶ the answer counts
//! ```
//!
//! Invariants:
//! - No answer of a peer counts before this node's own promise or acceptance is durable (D2).
//! - In a cluster of one, the second node is the voter's disk (D3).
//! - A proposal that violates the phase-1 constraints is never sent (D12).
//! - `decided` is raised before a commit is sent.
//!
//! Each message is encoded once for all receivers.

mod request;
mod vote_count;

use std::sync::Arc;

use bytes::Bytes;
use futures::future::{BoxFuture, FutureExt, Shared, TryFutureExt, join_all};
use paxakos::communicator::{Acceptance, Committed, Vote};
use paxakos::{Condition, Conflict, Promise};

use self::request::{Delivery, send_request};
use self::vote_count::{PendingVote, VoteCount};
use super::context::EpochContext;
use super::guard::{GuardRefusal, ROUNDS_AHEAD};
use super::id::{Ballot, Round};
use super::log::{Accepted, Durable, Log, Mirror, NotLogged};
use super::message::{PaxosAnswer, PaxosRequest};
use super::paxakos_types::PaxosEntry;
use super::paxakos_types::{BaseRound, Position};
use super::vote_error::VoteError;
use crate::command::{Entry, EntryId};
use crate::tasks::time::Instant;

type OwnVote = Shared<BoxFuture<'static, Result<(), NotLogged>>>;
type VoteOf = Vote<u64, u64, PaxosEntry, std::convert::Infallible>;
type AcceptanceOf = Acceptance<u64, PaxosEntry, (), std::convert::Infallible>;

/// The connection of one Paxos instance to the other voters.
#[derive(Debug)]
pub(crate) struct Communicator {
    context: Arc<EpochContext>,
    base: BaseRound,
}

impl Communicator {
    pub(crate) fn new(context: Arc<EpochContext>, base: BaseRound) -> Self {
        Communicator { context, base }
    }

    fn payload(&self, request: PaxosRequest) -> Result<Bytes, VoteError> {
        // A single voter sends nothing.
        if self.context.config.voters.len() == 1 {
            Ok(Bytes::new())
        } else {
            Ok(self.context.envelope(request).encode()?)
        }
    }

    /// A sole voter has no other votes to collect. But with many writes, it prepares the next ones during a sync.
    fn is_idle_during_sync(&self, entry: &Entry) -> bool {
        const FEW_WRITES_BYTES: usize = 1 << 10;
        /// Next to the sync of a larger entry, waking a thread costs nothing.
        const ONE_WRITER_BYTES: usize = 128 << 10;

        let bytes_max = if self.context.replica.has_one_writer() { ONE_WRITER_BYTES } else { FEW_WRITES_BYTES };
        self.context.config.voters.len() == 1 && entry.body.len() <= bytes_max
    }

    /// Returns one future per receiver, as paxakos requires.
    fn per_receiver<T, F>(
        receivers: &[Position],
        mut to: impl FnMut(Position) -> F,
    ) -> Vec<(&Position, BoxFuture<'static, Result<T, VoteError>>)>
    where
        F: Future<Output = Result<T, VoteError>> + Send + 'static,
    {
        receivers.iter().map(|receiver| (receiver, to(*receiver).boxed())).collect()
    }

    /// Traces a message to one receiver.
    fn trace(&self, message: &str, to: Position, (round, ballot): (Round, Ballot)) {
        self.context.trace(message, self.context.config.voters.iter().nth(to.0), round, ballot);
    }

    /// Returns this node's own vote, which resolves when it is durable.
    fn own_vote(&self, vote: &'static str, (round, ballot): (Round, Ballot), durable: Durable) -> OwnVote {
        let context = Arc::clone(&self.context);
        durable.inspect_ok(move |()| context.trace(vote, None, round, ballot)).boxed().shared()
    }

    /// Sends the commit of a round to all other voters, at the first call for that round.
    ///
    /// paxakos would send each voter its commit only after its vote, and so behind all proposals that are queued by then. To a
    /// voter without a vote, it would send the entry again.
    fn broadcast_commit<'a>(
        &self,
        receivers: &'a [Position],
        round: Round,
        ballot: Ballot,
        id: EntryId,
    ) -> Vec<(&'a Position, BoxFuture<'static, Result<Committed, VoteError>>)> {
        self.context.note_decided(round);
        let is_first = !receivers.is_empty() && self.context.deliveries().take_commit(round);

        let mut commits = Vec::new();
        if is_first && let Ok(payload) = self.payload(PaxosRequest::CommitById { round, ballot, id }) {
            let voters = self.context.config.voters.iter().enumerate();
            for (position, voter) in voters.filter(|(_, voter)| **voter != self.context.config.me) {
                self.context.trace("commit", Some(voter), round, ballot);
                commits.push(Delivery::begin(&self.context, Position(position), round).send_commit(payload.clone()));
            }
        }
        Self::per_receiver(receivers, |_| join_all(std::mem::take(&mut commits)).map(|_| Ok(Committed)))
    }
}

/// Returns whether the receiver is the disk of a cluster's only voter (D3).
fn is_disk(context: &EpochContext, to: Position) -> bool {
    context.config.voters.len() == 1 && to.0 == 1
}

/// Converts a refusal to a paxakos conflict: the peer promised a greater ballot, or the round is already decided.
async fn conflict(
    context: &EpochContext,
    round: Round,
    refusal: PaxosAnswer,
    pending_vote: PendingVote,
) -> Result<Conflict<u64, PaxosEntry>, VoteError> {
    let (ballot, entry, is_decided) = match refusal {
        PaxosAnswer::Supplanted { ballot } => (ballot, None, false),
        PaxosAnswer::Converged { ballot, entry } => (ballot, entry, true),
        _ => return Err(GuardRefusal::WrongAnswer.into()),
    };

    context.observe_peer_ballot(ballot)?;
    let conflict = match entry {
        None => Conflict::Supplanted { coord_num: ballot },
        Some(entry) => {
            context.guard().entry(&entry)?;
            Conflict::Converged { coord_num: ballot, log_entry: Some((ballot.max(1), Arc::new(PaxosEntry(entry)))) }
        }
    };

    pending_vote.hold_conflict().await?;
    if is_decided {
        context.note_decided(round);
    }
    Ok(conflict)
}

async fn prepare(
    context: Arc<EpochContext>,
    base: BaseRound,
    to: Position,
    (round, ballot): (Round, Ballot),
    own_vote: OwnVote,
    payload: Result<Bytes, VoteError>,
    pending_vote: PendingVote,
) -> Result<VoteOf, VoteError> {
    let (answer, durable) = if is_disk(&context, to) {
        (Ok((PaxosAnswer::Promise(Vec::new()), context.config.incarnation)), own_vote.await)
    } else {
        futures::future::join(send_request(&context, to, payload?), own_vote).await
    };
    durable?;
    let (answer, incarnation) = answer?;
    match answer {
        PaxosAnswer::Promise(rows) => {
            context.guard().promise(round, ballot, &rows)?;
            if let Some(peer) = context.config.voters.iter().nth(to.0).copied() {
                context.record_vote(peer, incarnation, ballot).await?;
            }
            match context.constraints().add_promise(ballot, &rows) {
                Ok(true) => {
                    pending_vote.agree();
                    Ok(Vote::Given(promise(base, rows)))
                }
                Ok(false) => Err(VoteError::Surplus),
                Err(violation) => {
                    // Either a voter's log is corrupt or a voter lies. The election can succeed without this promise.
                    tracing::error!(peer = to.0, %violation, "ignored a promise that contradicts another one");
                    Err(violation.into())
                }
            }
        }
        refusal => conflict(&context, round, refusal, pending_vote).await.map(Vote::Conflicted),
    }
}

fn promise(base: BaseRound, rows: Vec<Accepted>) -> Promise<u64, u64, PaxosEntry> {
    let conditions: Vec<Condition<u64, u64, PaxosEntry>> = rows
        .into_iter()
        .filter_map(|row| {
            base.local(row.round).map(|round| Condition {
                round_num: round,
                coord_num: row.ballot,
                log_entry: Arc::new(PaxosEntry(row.entry)),
            })
        })
        .collect();
    Promise::from(conditions)
}

async fn propose(
    context: Arc<EpochContext>,
    to: Position,
    (round, ballot): (Round, Ballot),
    own_vote: OwnVote,
    payload: Result<Bytes, VoteError>,
    pending_vote: PendingVote,
) -> Result<AcceptanceOf, VoteError> {
    let mut delivery = Delivery::begin(&context, to, round);
    let (answer, durable) = if is_disk(&context, to) {
        (Ok((PaxosAnswer::Accepted, context.config.incarnation)), own_vote.await)
    } else {
        // Released commits are polled later, so they follow this proposal.
        context.commit_delay.on_proposal_sent();
        futures::future::join(delivery.send(payload?), own_vote).await
    };
    durable?;
    let (answer, incarnation) = answer?;
    match answer {
        PaxosAnswer::Accepted => {
            if let Some(peer) = context.config.voters.iter().nth(to.0).copied() {
                context.record_vote(peer, incarnation, ballot).await?;
                context.note_accepted(peer, round);
            }
            pending_vote.agree();
            Ok(Acceptance::Given(()))
        }
        refusal => conflict(&context, round, refusal, pending_vote).await.map(Acceptance::Conflicted),
    }
}

impl paxakos::communicator::Communicator for Communicator {
    type Node = Position;
    type RoundNum = u64;
    type CoordNum = u64;
    type LogEntry = PaxosEntry;
    type Error = VoteError;
    type SendPrepare = BoxFuture<'static, Result<VoteOf, VoteError>>;
    type Abstain = std::convert::Infallible;
    type SendProposal = BoxFuture<'static, Result<AcceptanceOf, VoteError>>;
    type Yea = ();
    type Nay = std::convert::Infallible;
    type SendCommit = BoxFuture<'static, Result<Committed, VoteError>>;
    type SendCommitById = BoxFuture<'static, Result<Committed, VoteError>>;

    fn send_prepare<'a>(
        &mut self,
        receivers: &'a [Position],
        round: u64,
        ballot: u64,
    ) -> Vec<(&'a Position, Self::SendPrepare)> {
        if ballot == 0 {
            return Self::per_receiver(receivers, |_| async { Err(VoteError::GuardRefusal(GuardRefusal::BallotZero)) });
        }
        let round = self.base.global(round);
        let voters = self.context.config.voters.len().max(2);
        self.context.observe(ballot);
        let accepted: Vec<Accepted> = self.context.log.durable(|log: &Mirror| log.accepted_from(round).collect());
        self.context.constraints().begin_campaign(ballot, voters / 2, accepted.into_iter());
        self.context.deliveries().on_campaign(Instant::now(), round);
        self.context.open_gate();
        let own_vote = self.own_vote("promise", (round, ballot), self.context.log.promise(ballot));
        let payload = self.payload(PaxosRequest::Prepare { round, ballot });
        let vote_count = VoteCount::new(&self.context, receivers.len());
        Self::per_receiver(receivers, |to| {
            self.trace("prepare", to, (round, ballot));
            let (context, pending_vote) = (Arc::clone(&self.context), PendingVote(Arc::clone(&vote_count)));
            prepare(context, self.base, to, (round, ballot), own_vote.clone(), payload.clone(), pending_vote)
        })
    }

    fn send_proposal<'a>(
        &mut self,
        receivers: &'a [Position],
        round: u64,
        ballot: u64,
        entry: Arc<PaxosEntry>,
    ) -> Vec<(&'a Position, Self::SendProposal)> {
        let round = self.base.global(round);
        let checked = {
            let mut constraints = self.context.constraints();
            // A proposal for a round that was applied just now may still reach this point, so the last rounds are kept.
            constraints.forget_through(self.context.replica.applied().saturating_sub(ROUNDS_AHEAD));
            constraints.check_proposal(round, ballot, entry.id)
        };
        if let Err(violation) = checked {
            self.context.report_violation(violation.clone());
            return Self::per_receiver(receivers, |_| futures::future::ready(Err(violation.clone().into())));
        }
        self.context.deliveries().on_proposed(round, entry.id);
        self.context.note_seal(round, &entry);
        let accept = if self.is_idle_during_sync(&entry) { Log::accept_here } else { Log::accept };
        let accepted = accept(&self.context.log, round, ballot, Entry::clone(&entry));
        let own_vote = self.own_vote("accepted", (round, ballot), accepted);
        let payload = self.payload(PaxosRequest::Propose { round, ballot, entry: Entry::clone(&entry) });
        let vote_count = VoteCount::new(&self.context, receivers.len());
        Self::per_receiver(receivers, |to| {
            self.trace("accept request", to, (round, ballot));
            let (context, pending_vote) = (Arc::clone(&self.context), PendingVote(Arc::clone(&vote_count)));
            propose(context, to, (round, ballot), own_vote.clone(), payload.clone(), pending_vote)
        })
    }

    fn send_commit<'a>(
        &mut self,
        receivers: &'a [Position],
        round: u64,
        ballot: u64,
        entry: Arc<PaxosEntry>,
    ) -> Vec<(&'a Position, Self::SendCommit)> {
        self.broadcast_commit(receivers, self.base.global(round), ballot, entry.id)
    }

    fn send_commit_by_id<'a>(
        &mut self,
        receivers: &'a [Position],
        round: u64,
        ballot: u64,
        id: EntryId,
    ) -> Vec<(&'a Position, Self::SendCommitById)> {
        self.broadcast_commit(receivers, self.base.global(round), ballot, id)
    }
}

/// Converts a condition of paxakos to a row with the global round.
pub(crate) fn row(base: BaseRound, condition: Condition<u64, u64, PaxosEntry>) -> Accepted {
    Accepted {
        round: base.global(condition.round_num),
        ballot: condition.coord_num,
        entry: Entry::clone(&condition.log_entry),
    }
}
