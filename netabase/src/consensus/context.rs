//! The state of one epoch on this node, which its acceptor, its communicator and its leadership share.
//!
//! Invariants:
//! - `observed` and `decided` only grow.
//! - A vote counts only after the log durably holds which peer it came from, and from which data directory (D14).
//! - A seal that this node accepts or proposes is recorded here before another node can learn of it.
//! - Once the node has left the epoch, an old context can neither write to the log nor apply entries.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use libp2p::PeerId;
use tokio::sync::{Notify, OwnedRwLockWriteGuard, RwLock};

use super::addresses::member_id;
use super::commit_delay::CommitDelay;
use super::constraints::{Phase1Constraints, Phase1Violation};
use super::deliveries::Deliveries;
use super::genesis::Genesis;
use super::guard::{BALLOT_JUMP_MAX, Guard, GuardRefusal};
use super::id::{Ballot, Epoch, Incarnation, Round, Voters};
use super::incarnations::OwnIncarnations;
use super::log::{Accepted, CountedVotes, Log, Mirror, NotLogged};
use super::message::Envelope;
use super::replica::Replica;
use super::vote_error::VoteError;
use crate::collections::HashMap;
use crate::command::{Batch, Entry};
use crate::memory::Memory;
use crate::network::{ClusterId, Network};
use crate::tasks::time::Instant;

/// The configuration of an epoch, which does not change while the node is in it.
#[derive(Clone, Debug)]
pub(crate) struct EpochConfig {
    pub(crate) cluster: ClusterId,
    pub(crate) epoch: Epoch,
    /// The one of `own_incarnations` that this node uses in this epoch.
    pub(crate) incarnation: Incarnation,
    pub(crate) own_incarnations: OwnIncarnations,
    pub(crate) me: PeerId,
    pub(crate) voters: Voters,
    /// The incarnation with which each voter votes, from the genesis configuration or from the seal before this epoch.
    pub(crate) incarnations: HashMap<PeerId, Incarnation>,
    /// The genesis configuration of the cluster.
    pub(crate) genesis: Genesis,
    /// The random number that identifies this process.
    pub(crate) start: u64,
    /// The size limit of a record, which is the same on every member.
    pub(crate) record_bytes_max: usize,
    pub(crate) entry_bytes_max: usize,
    /// How long a vote waits at least for a voter that answers nothing.
    pub(crate) vote_timeout: Duration,
    pub(crate) memory: Memory,
}

/// The shared state of an epoch. It is only used on the node's own thread.
#[derive(Debug)]
pub(crate) struct EpochContext {
    pub(crate) config: EpochConfig,
    pub(crate) network: Network,
    pub(crate) log: Log,
    pub(crate) replica: Arc<Replica>,
    /// Held shared while a peer's proposal passes through paxakos and the log. Held exclusively while a campaign
    /// collects the entries that this node has accepted (D12).
    pub(crate) gate: Arc<RwLock<()>>,
    pub(super) commit_delay: CommitDelay,
    deliveries: Mutex<Deliveries>,
    closed: Mutex<Option<OwnedRwLockWriteGuard<()>>>,
    constraints: Mutex<Phase1Constraints>,
    /// The greatest ballot in a message that passed the guard.
    observed: AtomicU64,
    /// The greatest round that is decided, according to a message that passed the guard or to this node itself.
    decided: AtomicU64,
    /// The greatest round that is decided according to an unchecked claim of a peer. It only causes a fetch of rows.
    claimed: AtomicU64,
    /// Open rounds in which this node accepted or proposed a seal of this epoch. The seal may be chosen.
    seals: Mutex<Vec<Round>>,
    /// The last round in which each peer has accepted a proposal of this node.
    accepted_rounds: Mutex<HashMap<PeerId, Round>>,
    stopped_voting: AtomicBool,
    violation: Mutex<Option<Phase1Violation>>,
    violation_found: Notify,
}

impl EpochContext {
    pub(crate) fn new(config: EpochConfig, network: Network, log: Log, replica: Arc<Replica>) -> Self {
        let observed = log.durable(Mirror::ballot);
        let decided = replica.applied();
        let accepted: Vec<Accepted> = log.durable(|log| log.accepted_from(0).collect());
        let seals = accepted.into_iter().filter(|row| Batch::find_seal(&row.entry.body).is_some()).map(|row| row.round);
        let seals = seals.collect();
        EpochContext {
            config,
            network,
            log,
            replica,
            gate: Arc::new(RwLock::new(())),
            commit_delay: CommitDelay::default(),
            deliveries: Mutex::default(),
            closed: Mutex::default(),
            constraints: Mutex::default(),
            observed: AtomicU64::new(observed),
            decided: AtomicU64::new(decided),
            claimed: AtomicU64::new(0),
            seals: Mutex::new(seals),
            accepted_rounds: Mutex::default(),
            stopped_voting: AtomicBool::new(false),
            violation: Mutex::default(),
            violation_found: Notify::new(),
        }
    }

    /// Returns the guard with the current limits.
    pub(crate) fn guard(&self) -> Guard<'_> {
        Guard {
            voters: &self.config.voters,
            applied: self.replica.applied(),
            ballot: self.observed(),
            entry_bytes_max: self.config.entry_bytes_max,
        }
    }

    pub(crate) fn envelope<T>(&self, body: T) -> Envelope<T> {
        let EpochConfig { cluster, epoch, incarnation, start, .. } = self.config;
        Envelope { cluster, epoch, incarnation, start, body }
    }

    /// Returns whether an envelope belongs to this cluster and epoch.
    pub(crate) fn belongs<T>(&self, envelope: &Envelope<T>) -> bool {
        envelope.cluster == self.config.cluster && envelope.epoch == self.config.epoch
    }

    pub(crate) fn constraints(&self) -> MutexGuard<'_, Phase1Constraints> {
        self.constraints.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn deliveries(&self) -> MutexGuard<'_, Deliveries> {
        self.deliveries.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn other_voters(&self) -> impl Iterator<Item = PeerId> {
        self.config.voters.iter().copied().filter(|voter| *voter != self.config.me)
    }

    /// Waits until no peer's proposal is in progress on this node, and blocks new ones.
    pub(crate) async fn close_gate(&self) {
        let closed = Arc::clone(&self.gate).write_owned().await;
        *self.closed.lock().unwrap_or_else(PoisonError::into_inner) = Some(closed);
    }

    /// Lets peers' proposals in again.
    pub(crate) fn open_gate(&self) {
        self.closed.lock().unwrap_or_else(PoisonError::into_inner).take();
    }

    /// Returns whether a campaign has yet to collect the entries that this node has accepted.
    pub(crate) fn is_gate_closed(&self) -> bool {
        self.closed.lock().unwrap_or_else(PoisonError::into_inner).is_some()
    }

    /// Returns the greatest ballot that this node promised, accepted or campaigned with. The node never used a greater
    /// one in a message, not even before a restart.
    pub(crate) fn promised_ballot(&self) -> Ballot {
        self.log.durable(Mirror::ballot).max(self.constraints().ballot())
    }

    /// Traces a Paxos message that this node sends to `peer`, or to itself if that is `None`. The example `paxos` explains
    /// the messages.
    pub(crate) fn trace(&self, message: &str, peer: Option<&PeerId>, round: Round, ballot: Ballot) {
        let (node, peer) = (&self.config.me, peer.map(tracing::field::display));
        tracing::trace!(target: "netabase::paxos", %node, peer, round, ballot, "{message}");
    }

    pub(crate) fn observed(&self) -> Ballot {
        self.observed.load(Ordering::Relaxed)
    }

    pub(crate) fn observe(&self, ballot: Ballot) {
        self.observed.fetch_max(ballot, Ordering::Relaxed);
    }

    pub(crate) fn decided(&self) -> Round {
        self.decided.load(Ordering::Relaxed).max(self.replica.applied())
    }

    pub(crate) fn note_decided(&self, round: Round) {
        self.decided.fetch_max(round, Ordering::Relaxed);
    }

    pub(super) fn note_accepted(&self, peer: PeerId, round: Round) {
        let mut rounds = self.accepted_rounds.lock().unwrap_or_else(PoisonError::into_inner);
        let last = rounds.entry(peer).or_default();
        *last = round.max(*last);
        self.deliveries().on_accepted(Instant::now(), &peer, round, self.decided());
    }

    /// Returns a decided round that the log of a voter has reached on its disk. A log never gets shorter.
    pub(super) fn logged_round(&self, voter: &PeerId) -> Round {
        let accepted = if *voter == self.config.me {
            self.log.durable(Mirror::end)
        } else {
            self.accepted_rounds.lock().unwrap_or_else(PoisonError::into_inner).get(voter).copied().unwrap_or(0)
        };
        accepted.min(self.decided())
    }

    /// Raises `observed` to a ballot that a peer names. A ballot that jumps too far is refused, but it still raises
    /// `observed` by the largest allowed jump. So two nodes can communicate again if only one of them saw a chain of
    /// jumps, and `u64::MAX` stays out of reach.
    pub(crate) fn observe_peer_ballot(&self, ballot: Ballot) -> Result<(), GuardRefusal> {
        let believed = self.guard().ballot(ballot);
        self.observe(ballot.min(self.observed().saturating_add(BALLOT_JUMP_MAX)));
        believed
    }

    /// Records that a peer claims `round` to be decided. The claim may be false.
    pub(crate) fn note_claim(&self, round: Round) {
        self.claimed.fetch_max(round, Ordering::Relaxed);
    }

    /// Drops the claims, because no peer could provide the rows.
    pub(crate) fn forget_claims(&self) {
        self.claimed.store(0, Ordering::Relaxed);
    }

    /// Returns the greatest round that this node tries to fetch.
    pub(crate) fn fetch_target(&self) -> Round {
        self.decided().max(self.claimed.load(Ordering::Relaxed))
    }

    /// Records the round if the entry, which this node is about to accept or propose, is a seal.
    pub(crate) fn note_seal(&self, round: Round, entry: &Entry) {
        if Batch::find_seal(&entry.body).is_some() {
            let mut seals = self.seals.lock().unwrap_or_else(PoisonError::into_inner);
            if !seals.contains(&round) {
                seals.push(round);
            }
        }
    }

    /// Returns whether an open round may end the epoch. This node must then not confirm its leader, because the next
    /// epoch may already have another one.
    pub(crate) fn may_be_sealed(&self) -> bool {
        let mut seals = self.seals.lock().unwrap_or_else(PoisonError::into_inner);
        if !seals.is_empty() {
            let applied = self.replica.applied();
            seals.retain(|round| *round > applied);
        }
        !seals.is_empty() || self.replica.roster().epoch != self.config.epoch.0
    }

    /// Returns the context of the next epoch. `log` writes to that epoch.
    pub(crate) fn next_epoch(
        &self,
        incarnation: Incarnation,
        voters: Voters,
        incarnations: HashMap<PeerId, Incarnation>,
        log: Log,
    ) -> EpochContext {
        let config = EpochConfig { epoch: log.epoch(), incarnation, voters, incarnations, ..self.config.clone() };
        let context = EpochContext::new(config, self.network.clone(), log, Arc::clone(&self.replica));
        context.note_claim(self.claimed.load(Ordering::Relaxed));
        context
    }

    /// Stops all votes of this node.
    pub(crate) fn stop_voting(&self) {
        self.stopped_voting.store(true, Ordering::Relaxed);
    }

    pub(crate) fn has_stopped_voting(&self) -> bool {
        self.stopped_voting.load(Ordering::Relaxed)
    }

    /// Returns the greatest ballot under which this node counted a vote of `peer` in this epoch.
    pub(crate) fn counted(&self, peer: &PeerId) -> Ballot {
        let row = self.log.durable(|log| log.peer(peer)).filter(|row| row.epoch == self.config.epoch);
        row.map_or(0, |row| row.counted)
    }

    /// Returns the incarnation with which a voter votes. If the roster names none, it is the one that this node met first
    /// in this epoch.
    pub(crate) fn incarnation_of(&self, peer: &PeerId) -> Option<Incarnation> {
        self.config.incarnations.get(peer).copied().or_else(|| {
            self.config.voters.position(peer)?;
            let row = self.log.durable(|log| log.peer(peer))?;
            (row.epoch == self.config.epoch).then_some(row.incarnation)
        })
    }

    /// Records the incarnation of a voter that has none yet. That becomes durable before any later vote of this node.
    pub(crate) fn record_first_incarnation(&self, peer: PeerId, incarnation: Incarnation) -> Result<(), NotLogged> {
        if self.config.voters.position(&peer).is_none() || self.incarnation_of(&peer).is_some() {
            return Ok(());
        }
        self.log.record_counted_vote(peer, CountedVotes { epoch: self.config.epoch, incarnation, counted: 0 }).queued()
    }

    /// Returns whether `peer` votes with another data directory than this one. The promises that it made there are
    /// lost, so it must not lead either: it would count its own vote (D14).
    pub(crate) fn is_other_incarnation(&self, peer: &PeerId, incarnation: Incarnation) -> bool {
        self.incarnation_of(peer).is_some_and(|known| known != incarnation)
    }

    /// Returns whether the last greeting of `peer` came from another process than `start`. If two processes run on
    /// copies of one data directory, only the last one counts.
    pub(crate) fn is_other_process(&self, peer: &PeerId, start: u64) -> bool {
        self.log.durable(|log| log.seen(peer)).is_some_and(|seen| seen.start != start)
    }

    /// Returns whether `peer` may fetch rounds and forward commands. Clients use the client server, and removed members may do
    /// neither.
    pub(crate) fn takes_part_in_log(&self, peer: &PeerId) -> bool {
        let (roster, member) = (self.replica.roster(), member_id(peer));
        roster.is_voter(&member) || roster.member(&member).is_some_and(|member| member.role.is_node())
    }

    /// Returns whether `peer` was removed, and is not a voter of this epoch any more.
    pub(crate) fn has_left(&self, peer: &PeerId) -> bool {
        self.config.voters.position(peer).is_none() && self.replica.roster().has_left(&member_id(peer))
    }

    /// Returns whether `peer` votes with this data directory.
    pub(crate) fn is_voting_incarnation(&self, peer: &PeerId, incarnation: Incarnation) -> bool {
        self.incarnation_of(peer).is_some_and(|known| known == incarnation)
    }

    /// Records in the log that this node counts a vote of `peer` under `ballot`. The vote may count once this returns
    /// `Ok`.
    pub(crate) async fn record_vote(
        &self,
        peer: PeerId,
        incarnation: Incarnation,
        ballot: Ballot,
    ) -> Result<(), VoteError> {
        if self.counted(&peer) < ballot {
            self.log
                .record_counted_vote(peer, CountedVotes { epoch: self.config.epoch, incarnation, counted: ballot })
                .await?;
        }
        if self.is_other_incarnation(&peer, incarnation) { Err(VoteError::OtherIncarnation) } else { Ok(()) }
    }

    /// Reports a proposal that violates the phase-1 constraints, which stops the Paxos instance.
    pub(crate) fn report_violation(&self, violation: Phase1Violation) {
        tracing::error!(%violation, "stopping the Paxos instance: it tried to violate the phase-1 constraints");
        self.violation.lock().unwrap_or_else(PoisonError::into_inner).get_or_insert(violation);
        self.violation_found.notify_one();
    }

    /// Resolves when the Paxos instance has to be stopped.
    pub(crate) async fn phase1_violation(&self) -> Phase1Violation {
        loop {
            if let Some(violation) = self.violation.lock().unwrap_or_else(PoisonError::into_inner).take() {
                return violation;
            }
            self.violation_found.notified().await;
        }
    }
}
