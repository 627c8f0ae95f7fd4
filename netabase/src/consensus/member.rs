//! The consensus task of this node: the one task that owns the Paxos instance, the leadership and the command queues.
//!
//! ```text
//! peers ──▶ greetings, votes, heartbeats, commands, catch-up ─┐
//! handle ─▶ submitter, reads ─────────────────────────────────┼─▶ this task ─▶ Paxos instance, proposer, fetch, flush
//! time ───▶ leadership ───────────────────────────────────────┘
//! ```
//!
//! Invariants:
//! - All decisions are made in this task. Long operations run in parallel and send a [`Report`]; reports of campaigns
//!   and appends carry the number of the Paxos instance that they belong to.
//! - A campaign starts only when no append of this node is in flight (D12).
//! - A node that must not vote runs no Paxos instance (D9).
//!
//! The node runs this task on a dedicated thread.

mod announce;
mod answer;
mod check_leave;
mod confirm;
mod consistency;
mod copies;
mod epoch;
mod expire;
mod fetch;
mod handover;
mod inquiry;
mod install;
mod integrity;
mod join_request;
mod lead;
mod local_status;
mod parts;
mod receive;
mod report;
mod restart;
mod room;
mod seal;
mod snapshot_server;
mod upgrade;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use libp2p::PeerId;
use tokio::sync::{mpsc, watch};

pub(crate) use self::epoch::{incarnations_in, peer_of, voters_of};
pub(crate) use self::local_status::{Control, LocalStatus};
pub(crate) use self::parts::{ConsensusTaskParts, IdentityStore};
pub(crate) use self::report::Report;
use self::seal::NodeProgress;
use super::addresses::Addresses;
use super::context::EpochContext;
use super::entries::EntryFactory;
use super::flush_schedule::FlushSchedule;
use super::handshake::Handshakes;
use super::id::Round;
use super::instance::{InstanceError, PaxosInstance};
use super::leadership::{Leadership, LeadershipRole, Timing};
use super::proposer::Proposer;
use super::reads::{PendingRead, ReadInbox, Reads};
use super::snapshot_files::SnapshotFiles;
use super::submit::{ErrorFactory, Submitter};
use crate::collections::{HashMap, HashSet, SortedMap};
use crate::command::VoteLogId;
use crate::error::{Error, Result};
use crate::machine::{FlushDone, Roster};
use crate::network::NetworkEvent;
use crate::schema::Summary;
use crate::tasks;
use crate::tasks::time::Instant;

/// Capacity of the channel on which parallel operations report to this task.
const REPORTS_MAX: usize = 4_096;
/// Interval of work that no event triggers: repeated greetings, flushes, pruning, expiry.
const HOUSEKEEPING: Duration = Duration::from_millis(100);
/// A leader whose oldest append or log commit has run longer than this stops sending heartbeats and steps down (D13).
const STUCK: Duration = Duration::from_secs(2);

/// The running consensus task of the local member.
pub(crate) struct ConsensusTask {
    context: Arc<EpochContext>,
    submitter: Arc<Submitter>,
    /// Linearizable reads that the handle requested, and below, those in progress.
    readers: ReadInbox,
    reads: Reads<PendingRead>,
    timing: Timing,
    leadership: Leadership,
    proposer: Proposer,
    /// The members, their roles and their addresses, as the log says.
    roster: watch::Receiver<Arc<Roster>>,
    addresses: Addresses,
    /// Voters that have sent a message in this epoch, and so have entered it.
    entered_voters: HashSet<PeerId>,
    handshakes: Handshakes,
    peer_errors: HashMap<PeerId, ErrorFactory>,
    entries: Arc<EntryFactory>,
    schema: Summary,
    identity_store: Box<dyn IdentityStore>,
    store_is_durable: bool,
    kept: Round,
    snapshot_files: Arc<dyn SnapshotFiles>,
    log_bytes_max: u64,
    snapshot_server: snapshot_server::SnapshotServer,
    /// Whether a snapshot is being fetched.
    is_fetching_snapshot: bool,
    installing: install::InstallProgress,
    /// The installed snapshot, until this node has also applied the rounds after it: its source keeps those in its log.
    installed_snapshot: Option<receive::BuiltSnapshot>,
    /// Every member's store is synced up to this round, according to the leader.
    held: Round,
    /// The vote log in which this node votes.
    own: VoteLogId,
    /// The start numbers of this node that its directory contains.
    starts: Vec<u64>,
    /// The peers that have recorded the current start of this node.
    start_known_by: HashSet<PeerId>,
    /// Earliest time to record the progress of the other voters again.
    note_after: Instant,
    /// The last round that the cluster had reached when it admitted this node.
    admitted: Round,
    /// Whether this node was just admitted and has not yet applied its admission.
    just_admitted: bool,
    votes: bool,
    announcement: announce::Announcement,
    upgrading: upgrade::Upgrading,
    expiring: expire::Expiring,
    instance: Option<PaxosInstance>,
    /// Number of the current Paxos instance: reports of earlier ones are ignored.
    instance_number: u64,
    campaign_in_flight: bool,
    /// Earliest time for the next campaign of this node, if it is to lead first in a new epoch and the other voters
    /// have not entered it yet. `None` if there is nothing to wait for.
    campaign_after: Option<Instant>,
    forwarding: lead::Forwarding,
    /// The latest time at which this task should have run again: if it runs much later, the process was stalled.
    expected_wakeup: Instant,
    next_housekeeping: Instant,
    /// Earliest time to forward commands again after the leader refused some.
    forward_after: Option<Instant>,
    pruned: Round,
    fetch: fetch::Fetch,
    /// The flush of the store that is in progress.
    flushing: Option<tasks::Task<Option<Result<FlushDone>>>>,
    flush_schedule: FlushSchedule,
    /// Set when this node stops: operations that wait for free disk space then give up.
    leaving: Arc<AtomicBool>,
    /// The progress that each node reported in its last answer to a heartbeat.
    progress: HashMap<PeerId, NodeProgress>,
    /// Whether the disk has room for the consensus log.
    room: room::DiskSpace,
    /// Whether this node's records equal those of the other voters.
    integrity: integrity::Integrity,
    /// The state of the handover; `None` unless this node is stopping.
    handover: Option<handover::Handover>,
    /// The connected nodes, each with the last applied round that it reported.
    peers: Arc<SortedMap<PeerId, Option<Round>>>,
    reports: mpsc::Sender<Report>,
    local_status: watch::Sender<LocalStatus>,
}

impl ConsensusTask {
    /// Creates the task, the channel for its reports, and the channel on which it publishes its status.
    pub(crate) fn new(parts: ConsensusTaskParts) -> (Self, mpsc::Receiver<Report>, watch::Receiver<LocalStatus>) {
        let ConsensusTaskParts {
            context,
            submitter,
            readers,
            timing,
            addresses,
            ids,
            schema,
            own,
            starts,
            admitted,
            just_admitted,
            store_is_durable,
            kept,
            snapshot_files,
            log_bytes_max,
            rebuilding,
            identity_store,
        } = parts;
        let votes = context.config.own_incarnations.votes(&context.replica.roster(), context.config.me, own.resets);
        let epoch = context.config.epoch;
        let (reports, inbox) = mpsc::channel(REPORTS_MAX);
        let applied = context.replica.applied();
        let voters = context.config.voters.clone();
        let (local_status, watching) =
            watch::channel(LocalStatus { votes, applied, voters, epoch, rebuilding, ..LocalStatus::default() });
        let mut roster = context.replica.follow_roster();
        roster.mark_changed();
        let leadership = Leadership::new(
            timing,
            context.config.me,
            context.config.voters.clone(),
            Instant::now(),
            crate::entropy::fraction,
        );
        let flush_schedule =
            FlushSchedule::new(Instant::now(), context.config.write_buffer_bytes, crate::entropy::fraction);
        let member = ConsensusTask {
            context,
            submitter,
            readers,
            reads: Reads::default(),
            timing,
            leadership,
            proposer: Proposer::default(),
            roster,
            addresses,
            entered_voters: HashSet::default(),
            handshakes: Handshakes::default(),
            peer_errors: HashMap::default(),
            entries: Arc::new(EntryFactory::new(ids)),
            schema,
            identity_store,
            store_is_durable,
            kept,
            snapshot_files,
            log_bytes_max,
            snapshot_server: snapshot_server::SnapshotServer::default(),
            is_fetching_snapshot: false,
            installing: install::InstallProgress::default(),
            installed_snapshot: None,
            held: 0,
            own,
            starts,
            start_known_by: HashSet::default(),
            note_after: Instant::now(),
            admitted,
            just_admitted,
            votes,
            announcement: announce::Announcement::default(),
            upgrading: upgrade::Upgrading::default(),
            expiring: expire::Expiring::default(),
            instance: None,
            instance_number: 0,
            campaign_in_flight: false,
            campaign_after: None,
            forwarding: lead::Forwarding::default(),
            expected_wakeup: Instant::now(),
            next_housekeeping: Instant::now(),
            forward_after: None,
            pruned: 0,
            fetch: fetch::Fetch::default(),
            flushing: None,
            flush_schedule,
            leaving: Arc::default(),
            progress: HashMap::default(),
            room: room::DiskSpace::default(),
            integrity: integrity::Integrity::new(rebuilding),
            handover: None,
            peers: Arc::default(),
            reports,
            local_status,
        };
        (member, inbox, watching)
    }

    /// Runs until the node shuts down or fails.
    ///
    /// # Errors
    /// - [`Error::Storage`] if the log or the store failed.
    /// - [`Error::Configuration`] if a majority of the voters has a larger size limit.
    /// - [`Error::Removed`] if this node was removed from the cluster.
    /// - [`Error::Quarantined`] if a majority of the voters holds other records.
    pub(crate) async fn run(
        mut self,
        inbox: mpsc::Receiver<Report>,
        events: mpsc::Receiver<NetworkEvent>,
        control: mpsc::Receiver<Control>,
    ) -> Result<()> {
        let result = self.run_loop(inbox, events, control).await;
        // Any step may be the first to fail after the log has failed.
        self.give_up_vote_if_log_failed();
        result
    }

    async fn run_loop(
        &mut self,
        mut inbox: mpsc::Receiver<Report>,
        mut events: mpsc::Receiver<NetworkEvent>,
        mut control: mpsc::Receiver<Control>,
    ) -> Result<()> {
        let submitter = Arc::clone(&self.submitter);
        let mut applied = self.context.replica.follow();
        self.measure_log();
        self.snapshot_files.wait_for_room(true);
        self.start_instance().await?;
        self.expected_wakeup = Instant::now();
        for peer in self.nodes() {
            // The network reported these connections before this task ran, and does not repeat the events.
            if self.context.network.is_connected(peer) {
                self.on_event(NetworkEvent::Connected(peer))?;
            }
        }
        loop {
            self.detect_stall();
            if Instant::now() >= self.next_housekeeping {
                // Not a `select!` branch: a busy queue would starve it.
                self.run_housekeeping()?;
                self.next_housekeeping = Instant::now() + HOUSEKEEPING;
            }
            self.follow_roster().await?;
            self.handle_disk_full().await?;
            self.restart_after_install().await?;
            self.act();
            self.pump();
            self.publish();
            if self.can_stop(Instant::now()) {
                // Dropping the handover notifies the caller that requested the stop, so the stop must be complete
                // first.
                let handover = self.handover.take();
                let result = self.stop().await;
                drop(handover);
                return result;
            }
            let context = Arc::clone(&self.context);
            self.expected_wakeup = self.due().map_or(self.next_housekeeping, |due| due.min(self.next_housekeeping));
            let expected_wakeup = self.expected_wakeup;
            let ended = async {
                match &mut self.instance {
                    Some(instance) => instance.ended().await,
                    None => std::future::pending().await,
                }
            };
            tokio::select! {
                biased;
                asked = control.recv(), if self.handover.is_none() => match asked {
                    Some(Control::CheckLeave { leaving, answer }) => self.check_leave(leaving, answer),
                    asked => self.begin_handover(asked),
                },
                cause = ended => self.on_instance_ended(cause).await?,
                violation = context.phase1_violation() => {
                    tracing::warn!(%violation, "restarting the Paxos instance from its log");
                    self.on_instance_ended(InstanceError::Panicked).await?;
                }
                Some(report) = inbox.recv() => match report {
                    Report::Flushed => {
                        self.end_flush().await?;
                        self.flush_if_full();
                    }
                    report => self.on_report(report)?,
                },
                Some(event) = events.recv() => self.on_event(event)?,
                () = self.readers.woken(), if self.reads.room() > 0 => {}
                _ = applied.changed() => {
                    self.fetch.on_progress(context.replica.applied(), context.fetch_target(), Instant::now());
                    self.flush_if_full();
                }
                () = submitter.woken() => {}
                () = tokio::time::sleep_until(expected_wakeup.into()) => {}
            }
        }
    }

    fn run_housekeeping(&mut self) -> Result<()> {
        if let Some(failure) = self.context.log.failure().filter(|_| !self.context.log.is_paused()) {
            return Err(copy_error(&failure));
        }
        // A commit of a later round reveals missing rounds, just as a heartbeat does.
        self.fetch.on_progress(self.context.replica.applied(), self.context.fetch_target(), Instant::now());
        self.greet_again();
        self.check_integrity()?;
        if self.integrity.is_rebuilding() {
            self.start_fetch(Instant::now());
        }
        self.end_reads(Instant::now());
        if self.is_removal_complete() {
            self.identity_store.depart()?;
            return Err(Error::Removed);
        }
        self.publish_missing();
        self.announce();
        self.upgrade();
        self.expire()?;
        self.seal_if_due(Instant::now());
        self.flush();
        self.end_serving(Instant::now());
        self.release_if_caught_up();
        self.prune();
        Ok(())
    }

    fn publish(&self) {
        let now = Instant::now();
        let leads = matches!(self.leadership.role(), LeadershipRole::Leader { .. });
        let (leader, applied) = (self.leadership.leader(now), self.context.replica.applied());
        let durable = self.durable_round();
        self.local_status.send_if_modified(|local_status| {
            let new_status = LocalStatus {
                leads,
                has_quorum: leads && self.leadership.has_quorum(now),
                votes: self.votes && !self.integrity.is_rebuilding(),
                leader,
                applied,
                durable,
                known: self.context.fetch_target(),
                epoch: self.context.config.epoch,
                fetches_snapshot: self.awaits_snapshot(),
                entered_by_majority: self.is_entered_by_majority(),
                full: self.room.is_full(),
                differs: self.integrity.differs(),
                rebuilding: self.integrity.is_rebuilding(),
                voters: self.context.config.voters.clone(),
                peers: Arc::clone(&self.peers),
                instance_restarts: local_status.instance_restarts,
                missing: Arc::clone(&local_status.missing),
            };
            let changed = *local_status != new_status;
            *local_status = new_status;
            changed
        });
    }

    /// Publishes the missing members. Separate from `publish`, because finding them is slower.
    fn publish_missing(&self) {
        let missing = self.missing();
        self.local_status.send_if_modified(|local_status| {
            let changed = *local_status.missing != missing;
            if changed {
                local_status.missing = missing.into();
            }
            changed
        });
    }

    /// After a restart, this node needs no log rows up to this round.
    fn durable_round(&self) -> Round {
        if self.store_is_durable { self.context.replica.machine().durable_round() } else { self.kept }
    }

    /// The next time at which something is due, apart from housekeeping.
    fn due(&self) -> Option<Instant> {
        let leadership = if self.takes_part_in_elections() { self.leadership.next() } else { None };
        let handover = self.handover.as_ref().map(|handover| handover.deadline);
        let campaign = self.campaign_after.filter(|_| self.leadership.role() == LeadershipRole::Candidate);
        [
            leadership,
            handover,
            campaign,
            self.proposer.retry_at(),
            self.proposer.delayed_until(),
            self.fetch.due(),
            self.forward_after,
            self.reads.due(),
        ]
        .into_iter()
        .flatten()
        .min()
    }

    /// Stops the Paxos instance and makes all chosen entries durable.
    async fn stop(&mut self) -> Result<()> {
        self.submitter.close(|| Error::ShutDown);
        self.stop_instance();
        // A running flush holds the store's file open. If the disk is full it gives up: the log still has the rows.
        self.leaving.store(true, Ordering::Relaxed);
        self.snapshot_files.wait_for_room(false);
        self.end_flush().await?;
        if self.end_install().await {
            return Ok(());
        }
        let flush = self.context.replica.machine().begin_flush();
        if self.context.log.barrier().await.is_err() {
            return Err(self.context.log.failure().map_or(Error::ShutDown, |failure| copy_error(&failure)));
        }
        if let Some(flush) = flush {
            let done = tasks::spawn_blocking(move || flush.run()).await??;
            drop(self.context.replica.machine().end_flush(done)?);
        }
        Ok(())
    }
}

/// Copies an error for another receiver. Its source is not cloneable, so it becomes part of the text.
fn copy_error(error: &Arc<Error>) -> Error {
    match &**error {
        Error::Storage { reason, source } => Error::Storage {
            reason: match source {
                Some(source) => format!("{reason} ({source})"),
                None => reason.clone(),
            },
            source: None,
        },
        Error::ShutDown => Error::ShutDown,
        Error::SchemaMismatch { ours, theirs } => Error::SchemaMismatch { ours: ours.clone(), theirs: theirs.clone() },
        other => Error::Storage { reason: other.to_string(), source: None },
    }
}
