//! Reports: the results of operations that run in parallel to the consensus task.

use std::sync::Arc;

use libp2p::PeerId;

use super::ConsensusTask;
use super::fetch::FetchResult;
use super::receive::{BuiltSnapshot, NoSnapshotAvailable};
use super::seal::NodeProgress;
use crate::cluster::message::ProgramConsistencies;
use crate::consensus::checkpoint::Checkpoint;
use crate::consensus::election::Elected;
use crate::consensus::handshake::HandshakeOutcome;
use crate::consensus::id::{Ballot, Epoch, Incarnation, Round};
use crate::consensus::instance::AppendOutcome;
use crate::consensus::message::{ForwardAnswer, Greeting};
use crate::consensus::snapshot_files::ExportedSnapshot;
use crate::consensus::submit::ErrorFactory;
use crate::consensus::submit::OutgoingCommand;
use crate::error::Result;
use crate::machine::{Machine, SnapshotId};
use crate::network::RequestError;
use crate::tasks::time::Instant;

/// The result of an operation that runs in parallel to the consensus task.
#[derive(Debug)]
pub(crate) enum Report {
    /// A campaign of this Paxos instance ended.
    Elected { instance: u64, outcome: Result<Elected, AppendOutcome> },
    /// An append of this Paxos instance returned.
    AppendOutcome { instance: u64, ticket: u64, appended: AppendOutcome },
    /// A node answered a heartbeat of this epoch.
    HeartbeatAnswered {
        epoch: Epoch,
        peer: PeerId,
        promised: Ballot,
        applied: Round,
        durable: Round,
        checkpoints: Vec<Checkpoint>,
        clock_ms: u64,
    },
    /// A voter answered a pre-vote; `agrees` if it receives no heartbeats from a leader either.
    PreVoteAnswered { epoch: Epoch, peer: PeerId, agrees: bool },
    /// The pre-vote is over: every voter has answered, or its request has failed.
    PreVoteOver { epoch: Epoch },
    /// During a handover: the log is synced up to the last chosen entry.
    LogSynced,
    /// During a handover: a voter agreed to succeed this leader, refused, or did not answer.
    SuccessionAnswered { agrees: bool },
    /// The leader answered a request that forwarded commands, or did not.
    Forwarded { leadership: u64, outgoing: Vec<OutgoingCommand>, answer: Result<ForwardAnswer, RequestError> },
    /// A voter answered a request to confirm this leader's ballot; `None` if it did not.
    Confirmed { number: u64, peer: PeerId, promise: Option<(Incarnation, Ballot)> },
    /// The leader returned a read index, or did not.
    Indexed { number: u64, answer: Result<ForwardAnswer, RequestError> },
    /// A peer answered a greeting or a heartbeat with its own greeting.
    Greeted { peer: PeerId, greeting: Box<Greeting> },
    /// A peer answered with the consistency of its record types.
    Consistencies { peer: PeerId, theirs: Box<ProgramConsistencies> },
    /// A peer answered a request for chosen rows, and these rows are applied.
    FetchResult(FetchResult),
    /// The command that announces this node's address, vote log and schema has returned.
    Announced,
    /// One step of a schema upgrade has returned; `taken` if it succeeded.
    Upgraded { taken: bool },
    /// One step of the removal of expired records has returned. `taken`: the command succeeded. `removed`: it removed
    /// any.
    Expired { taken: bool, removed: bool },
    /// The snapshot file for peers is written, or that failed.
    Exported { peer: PeerId, export: Result<ExportedSnapshot> },
    /// The snapshot file for peers is deleted.
    Withdrawn,
    /// A chunk of the snapshot file was read; `bad` names the snapshot if that failed.
    ChunkRead { bad: Option<SnapshotId> },
    /// A snapshot was received and built into a store, or no peer had one.
    BuiltSnapshot(Result<BuiltSnapshot, NoSnapshotAvailable>),
    /// The snapshot replaced the state.
    Installed(Result<Box<Machine>>),
    /// The flush of the store has finished.
    Flushed,
}

impl ConsensusTask {
    pub(super) fn on_report(&mut self, report: Report) -> Result<()> {
        let now = Instant::now();
        match report {
            Report::Elected { instance, outcome } if instance == self.instance_number => self.on_elected(now, outcome),
            Report::AppendOutcome { instance, ticket, appended } if instance == self.instance_number => {
                if !self.proposer.on_appended(now, ticket, appended) {
                    self.step_down(now);
                }
            }
            Report::Elected { .. } | Report::AppendOutcome { .. } => {}
            Report::HeartbeatAnswered { epoch, peer, promised, applied, durable, checkpoints, clock_ms }
                if epoch == self.context.config.epoch =>
            {
                if let Some(told) = Arc::make_mut(&mut self.peers).get_mut(&peer) {
                    *told = Some(applied);
                }
                self.on_heartbeat_answer(peer, promised, NodeProgress { applied, durable, at: now, clock_ms });
                self.on_checkpoints(peer, checkpoints)?;
            }
            Report::PreVoteAnswered { epoch, peer, agrees } if epoch == self.context.config.epoch => {
                if !agrees {
                    self.leadership.on_pre_vote_denied(now, peer);
                } else if self.leadership.on_pre_vote_granted() {
                    self.start_election(now);
                }
            }
            Report::PreVoteOver { epoch } if epoch == self.context.config.epoch => {
                self.leadership.on_pre_vote_over(now);
            }
            Report::HeartbeatAnswered { .. } | Report::PreVoteAnswered { .. } | Report::PreVoteOver { .. } => {}
            Report::LogSynced => self.on_log_synced(),
            Report::SuccessionAnswered { agrees } => self.on_succession_answer(agrees),
            Report::Forwarded { leadership, outgoing, answer } => {
                self.forwarding.on_answer(leadership);
                match answer {
                    Ok(ForwardAnswer::Taken) => {}
                    Ok(ForwardAnswer::NoQuorum) => {
                        self.submitter.requeue(&outgoing);
                        self.submitter.fail_unproposed();
                        self.pause_forwarding(now);
                    }
                    Ok(
                        ForwardAnswer::NotLeader { .. }
                        | ForwardAnswer::Overloaded
                        | ForwardAnswer::Index(_)
                        | ForwardAnswer::Refused { .. },
                    )
                    | Err(
                        RequestError::NotConnected
                        | RequestError::TooLarge { .. }
                        | RequestError::QueueFull
                        | RequestError::Refused(_),
                    ) => {
                        self.submitter.requeue(&outgoing);
                        self.pause_forwarding(now);
                    }
                    // The leader may have accepted the commands. The submitter resends them if no outcome arrives.
                    Err(RequestError::Timeout | RequestError::ConnectionLost) => {}
                }
            }
            Report::Confirmed { number, peer, promise } => self.on_confirmed(now, number, peer, promise),
            Report::Indexed { number, answer } => self.on_indexed(now, number, answer),
            Report::Greeted { peer, greeting } => {
                self.on_greeting(peer, &greeting)?;
                // The peer answered a greeting of this process, so it has recorded the current start number.
                self.start_known_by.insert(peer);
            }
            Report::Consistencies { peer, theirs } => self.on_consistencies(peer, &theirs),
            Report::FetchResult(fetched) => self.on_fetched(now, fetched)?,
            Report::Exported { peer, export } => self.on_exported(now, peer, export),
            Report::Withdrawn => self.on_withdrawn(),
            Report::ChunkRead { bad } => self.on_chunk_read(bad),
            Report::BuiltSnapshot(received) => self.on_received(now, received),
            Report::Installed(installed) => self.on_installed(now, installed)?,
            Report::Expired { taken, removed } => self.on_expired(now, taken, removed)?,
            Report::Upgraded { taken } => self.on_upgraded(now, taken),
            Report::Announced => self.on_announced(now),
            Report::Flushed => {}
        }
        Ok(())
    }

    pub(super) fn on_greeting(&mut self, peer: PeerId, theirs: &Greeting) -> Result<()> {
        self.snapshot_server.on_applied(peer, theirs.applied);
        let context = Arc::clone(&self.context);
        let mine = crate::consensus::handshake::greeting(&context, &self.schema, &peer);
        match self.handshakes.on_greeting(&context, &mine, peer, theirs) {
            HandshakeOutcome::Accepted => {
                self.peer_errors.remove(&peer);
                if theirs.epoch == self.context.config.epoch {
                    self.on_voter_entered(peer);
                }
            }
            HandshakeOutcome::Incompatible(unavailable_error) => self.on_incompatible(peer, unavailable_error),
            HandshakeOutcome::LostVotes(reason) if self.votes => self.give_up_vote(&reason)?,
            HandshakeOutcome::LostVotes(_) | HandshakeOutcome::Retry => {}
        }
        if self.handshakes.has_greeted(&peer) {
            self.compare_consistencies(peer);
        }
        if let Some(seen) = theirs.seen.filter(|_| self.handshakes.has_greeted(&peer) && !context.has_left(&peer)) {
            self.on_seen(peer, seen)?;
        }
        self.submitter.set_unavailable_error(self.peer_errors.values().next().cloned());
        self.handshakes.check_limit(&context.config)
    }

    pub(super) fn on_incompatible(&mut self, peer: PeerId, unavailable_error: ErrorFactory) {
        if self.peer_errors.insert(peer, Arc::clone(&unavailable_error)).is_none() {
            tracing::error!(%peer, error = %unavailable_error(), "a peer is incompatible with this node");
        }
        self.submitter.set_unavailable_error(Some(unavailable_error));
    }
}
