//! The consensus task of this node: the one task that makes all decisions. The node runs it on a dedicated thread.
//!
//! ```text
//! peers ──▶ answer ───┐    ┌─ writes:   paxos (with handover, seal), forward, chores
//! reports ▶ advance ──┼──▶ ├─ reads:    confirm
//! time, handle ▶ loop ┘    ├─ nodes:    peers, probes, rivals, membership, identity, integrity
//!                          └─ the data: fetch, install (with receive), snapshot_server, retention
//! ```
//!
//! Each part on the right owns its state, and none calls the task. This file, `answer`, `advance` and `observe` only order the
//! steps of the parts. Long operations run in parallel and send a [`Report`].
//!
//! Invariants:
//! - A node that must not vote runs no Paxos instance (D9).
//! - The instance of an epoch is stopped, and everything that it sent to the log is durable or refused, before this
//!   node sends any message of the next epoch.
//! - Every message carries the number of its epoch.
//! - A node that belongs to no later epoch keeps serving its rows until a majority of the next epoch's voters has
//!   entered it.
//! - While the log is paused, no vote, read confirmation or heartbeat is sent, and nothing is applied, because the log
//!   could not record it (D13).
//! - Afterwards, a new Paxos instance starts from the log, as after a restart (D7). The old one has made promises that
//!   were never logged.

mod advance;
mod answer;
mod chores;
mod confirm;
mod disk;
mod fetch;
mod forward;
mod handover;
mod identity;
mod install;
mod integrity;
mod local_status;
mod membership;
mod next_write;
mod observe;
mod parts;
mod paxos;
mod peers;
mod probes;
mod receive;
mod renewal;
mod report;
mod retention;
mod rivals;
mod seal;
mod snapshot_server;
mod wire;

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{mpsc, watch};

use self::chores::Chores;
use self::confirm::ReadConfirmer;
use self::disk::{copy_error, log_error};
use self::fetch::Fetch;
use self::forward::Forwarder;
use self::identity::VoteIdentity;
use self::install::Installer;
use self::integrity::Integrity;
pub(crate) use self::local_status::{Control, LocalStatus};
use self::membership::Membership;
use self::next_write::NextWrite;
pub(crate) use self::parts::{ConsensusTaskParts, IdentityStore};
use self::paxos::PaxosDriver;
use self::peers::Peers;
use self::probes::Probes;
pub(crate) use self::report::Report;
use self::report::Reporter;
use self::retention::Retention;
use self::rivals::Rivals;
use self::seal::due_seal;
use self::snapshot_server::SnapshotServer;
use super::addresses::{peer_of, voters_of};
use super::context::EpochContext;
use super::dropped::DropDetector;
use super::id::Epoch;
use super::incarnations::incarnations_in;
use super::instance::InstanceError;
use super::leadership::LeadershipRole;
use super::stalls::StallDetector;
use super::submit::Submitter;
use super::succession::Succession;
use crate::error::{Error, ErrorInternal as _, Result};
use crate::machine::Roster;
use crate::network::NetworkEvent;
use crate::tasks::time::Instant;

/// Interval of work that no event triggers: repeated greetings, flushes, pruning, expiry.
const HOUSEKEEPING: Duration = Duration::from_millis(100);
/// A sole node rests if it has applied nothing for the first time. It then wakes at the second interval.
const REST_AFTER: Duration = Duration::from_secs(5);
const REST: Duration = Duration::from_secs(2);
/// Pause before a failed Paxos instance is restarted.
const RESTART_PAUSE: Duration = Duration::from_millis(50);

/// The running consensus task of the local member.
pub(crate) struct ConsensusTask {
    context: Arc<EpochContext>,
    submitter: Arc<Submitter>,
    reads: ReadConfirmer,
    membership: Membership,
    peers: Peers,
    rivals: Rivals,
    probes: Probes,
    stall_detector: StallDetector,
    drop_detector: DropDetector,
    succession: Succession,
    identity: VoteIdentity,
    snapshot_server: SnapshotServer,
    installer: Installer,
    chores: Chores,
    forwarder: Forwarder,
    fetch: Fetch,
    retention: Retention,
    integrity: Integrity,
    /// Dropped after the parts that hold files, because dropping a handover notifies the caller that requested the stop.
    paxos: PaxosDriver,
    status: watch::Sender<LocalStatus>,
}

impl ConsensusTask {
    /// Creates the task, the channel for its reports, and the channel on which it publishes its status.
    pub(crate) fn new(parts: ConsensusTaskParts) -> (Self, mpsc::Receiver<Report>, watch::Receiver<LocalStatus>) {
        let (now, (reporter, inbox)) = (Instant::now(), Reporter::channel());
        let membership = Membership::new(&parts);
        let retention = Retention::new(now, &parts, reporter.clone());
        let ConsensusTaskParts { context, submitter, timing, snapshot_files, rebuilding, .. } = parts;
        let identity = VoteIdentity::new(now, &context, parts.identity_store, parts.vote_log, parts.starts);
        let (status, watching) = watch::channel(LocalStatus {
            votes: identity.votes(),
            applied: context.replica.applied(),
            voters: context.config.voters.clone(),
            epoch: context.config.epoch,
            rebuilding,
            ..LocalStatus::default()
        });
        let task = ConsensusTask {
            reads: ReadConfirmer::new(parts.readers, Arc::clone(&submitter), reporter.clone()),
            membership,
            rivals: Rivals::default(),
            peers: Peers::new(parts.schema, timing, Arc::clone(&submitter), reporter.clone()),
            probes: Probes::new(now),
            stall_detector: StallDetector::new(now, context.config.me),
            drop_detector: DropDetector::default(),
            succession: Succession::default(),
            identity,
            snapshot_server: SnapshotServer::new(Arc::clone(&snapshot_files), reporter.clone()),
            installer: Installer::new(snapshot_files, reporter.clone()),
            chores: Chores::new(Arc::clone(&submitter), reporter.clone()),
            forwarder: Forwarder::new(Arc::clone(&submitter), reporter.clone()),
            fetch: Fetch::new(reporter.clone()),
            retention,
            integrity: Integrity::new(rebuilding),
            paxos: PaxosDriver::new(now, &context, timing, parts.ids, Arc::clone(&submitter), reporter),
            context,
            submitter,
            status,
        };
        (task, inbox, watching)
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
        let mut applied = self.context.replica.follow();
        retention::measure_log(self.context.log.clone());
        self.installer.files().set_waits_for_space(true);
        self.start_instance().await?;
        let mut next_housekeeping = Instant::now();
        let mut next_write = NextWrite::default();
        let mut applied_at = next_housekeeping;
        self.paxos.on_started(next_housekeeping);
        for peer in self.membership.nodes(&self.context) {
            // The network reported these connections before this task ran, and does not repeat the events.
            if self.context.network.is_connected(peer) {
                self.on_event(NetworkEvent::Connected(peer))?;
            }
        }
        loop {
            self.paxos.detect_stall(Instant::now());
            if Instant::now() >= next_housekeeping {
                // Not a `select!` branch: a busy queue would starve it.
                self.run_housekeeping()?;
                next_housekeeping = Instant::now() + HOUSEKEEPING;
            }
            self.follow_roster().await?;
            self.handle_disk_full().await?;
            self.restart_after_install().await?;
            self.act(Instant::now());
            self.pump(Instant::now());
            self.publish();
            if self.paxos.leads() && !self.paxos.has_open_round() {
                next_write.wait_briefly(&self.submitter);
            }
            if let Some(handover) = self.paxos.take_finished_handover(Instant::now(), &self.context) {
                // Dropping the handover notifies the caller that requested the stop, so the stop must be complete
                // first.
                let result = self.stop().await;
                drop(handover);
                return result;
            }
            let due = [self.fetch.due(), self.forwarder.due(), self.reads.due()];
            let rests = applied_at.elapsed() >= REST_AFTER && self.may_rest()?;
            let latest = if rests { next_housekeeping + REST } else { next_housekeeping };
            let wakeup = self.paxos.plan_wakeup(Instant::now(), due, latest, rests);
            tokio::select! {
                biased;
                request = control.recv(), if !self.paxos.is_stopping() => self.on_control(request),
                cause = self.paxos.instance_ended() => self.on_instance_ended(cause).await?,
                violation = self.context.phase1_violation() => {
                    tracing::warn!(%violation, "restarting the Paxos instance from its log");
                    self.on_instance_ended(InstanceError::Panicked).await?;
                }
                Some(report) = inbox.recv() => self.on_report(Instant::now(), report).await?,
                Some(event) = events.recv() => self.on_event(event)?,
                () = self.reads.woken() => {}
                _ = applied.changed() => {
                    applied_at = Instant::now();
                    self.fetch.on_progress(Instant::now(), &self.context);
                    self.flush_if_full();
                    if self.paxos.leads() {
                        self.chores.on_applied(applied_at, &self.context)?;
                    }
                    if self.retention.is_pruning_due(&self.context) {
                        self.prune_log();
                    }
                }
                () = self.submitter.woken() => {}
                () = tokio::time::sleep_until(wakeup) => {}
            }
        }
    }

    /// Returns whether no other node needs heartbeats, and no record is about to expire.
    #[expect(clippy::disallowed_methods, reason = "the clock of a sole voter decides the expiry")]
    fn may_rest(&self) -> Result<bool> {
        let soon_ms = || crate::clock::now_ms() + 2 * REST.as_millis() as u64;
        Ok(self.paxos.leads()
            && self.submitter.waiting() == 0
            && self.membership.nodes(&self.context).is_empty()
            && !self.context.replica.machine().is_due(soon_ms())?)
    }

    /// Handles a request of this node. `None`, a closed channel, stops the node, too.
    fn on_control(&mut self, request: Option<Control>) {
        let now = Instant::now();
        match request {
            Some(Control::AskLeader { request, answer }) if self.paxos.leads() => {
                let _ = answer.send(request.verdict(self.on_leader_request(now, request)));
            }
            Some(Control::AskLeader { request, answer }) => {
                self.forwarder.ask(&self.context, self.paxos.leadership().leader(now), request, answer);
            }
            Some(Control::StoreDamaged) => self.integrity.on_store_damaged(),
            stop_request => self.paxos.begin_handover(now, &self.context, stop_request),
        }
    }

    fn run_housekeeping(&mut self) -> Result<()> {
        if let Some(failure) = self.context.log.failure().filter(|_| !self.context.log.is_paused()) {
            return Err(copy_error(&failure));
        }
        self.observe(Instant::now());
        // A commit of a later round reveals missing rounds, just as a heartbeat does.
        self.fetch.on_progress(Instant::now(), &self.context);
        self.peers.greet_again(&self.context, self.membership.nodes(&self.context));
        self.check_integrity()?;
        if self.integrity.is_rebuilding() {
            self.start_fetch(Instant::now());
        }
        let (now, context) = (Instant::now(), &self.context);
        self.reads.end_timed_out(now, context);
        if self.membership.is_removed(context) && self.peers.is_entered_by_majority(context, self.identity.votes()) {
            self.identity.store().depart()?;
            return Err(Error::Removed);
        }
        self.publish_missing();
        self.chores.announce(now, context, self.membership.addresses(), self.identity.vote_log());
        if self.paxos.leads() {
            self.chores.upgrade(Instant::now(), context, &self.peers);
            self.chores.expire(Instant::now(), context, &self.peers)?;
            self.chores.age_requests(Instant::now(), context, &self.peers)?;
            self.chores.remove(Instant::now(), context)?;
        }
        self.paxos.seal_if(context, || due_seal(Instant::now(), context, &self.peers, self.membership.addresses()));
        self.flush();
        self.snapshot_server.withdraw_if_unused(Instant::now(), &self.context, self.retention.synced_by_all_round());
        self.installer.release_if_caught_up(&self.context);
        self.prune_log();
        Ok(())
    }

    /// Enters a new epoch if a seal was applied, and tells the network which peers are members.
    async fn follow_roster(&mut self) -> Result<()> {
        let Some(roster) = self.membership.take_changed_roster(&self.context) else { return Ok(()) };
        if Epoch(roster.epoch) != self.context.config.epoch {
            self.enter_epoch(&roster).await?;
        }
        self.membership.allow_peers(&self.context, &roster);
        Ok(())
    }

    async fn enter_epoch(&mut self, roster: &Roster) -> Result<()> {
        let now = Instant::now();
        self.context.stop_voting();
        self.paxos.stop_instance();
        self.reads.leave_epoch();
        let Ok(log) = self.context.log.enter(Epoch(roster.epoch), roster.sealed).await else {
            if self.context.log.is_paused() {
                self.membership.retry_roster();
                return Ok(());
            }
            return Err(log_error(&self.context.log));
        };
        let me = self.context.config.me;
        self.context.replica.enter(log.clone());
        let incarnation = self.context.config.own_incarnations.in_epoch(roster, me);
        self.context = Arc::new(self.context.next_epoch(incarnation, voters_of(roster), incarnations_in(roster), log));
        self.identity.enter_epoch(&self.context, roster);
        let votes = self.identity.votes();
        // If this node is to lead first but has no vote, because it lost its directory, it must not wait for itself.
        let first = roster.first.as_ref().and_then(peer_of).filter(|first| *first != me || votes);
        self.paxos.enter_epoch(now, &self.context, first);
        self.peers.enter_epoch();
        self.fetch.enter_epoch();
        tracing::info!(epoch = roster.epoch, round = roster.sealed, votes, "entered a new epoch");
        self.start_instance().await?;
        self.submitter.resend_all();
        self.peers.greet_again(&self.context, self.membership.nodes(&self.context));
        Ok(())
    }

    /// Starts the Paxos instance from the log, if this node may vote.
    async fn start_instance(&mut self) -> Result<()> {
        if !self.identity.votes() || self.integrity.is_rebuilding() {
            return Ok(());
        }
        self.paxos.start_instance(&self.context).await
    }

    /// Restarts the Paxos instance after it ended, unless the log or the store failed.
    async fn on_instance_ended(&mut self, cause: InstanceError) -> Result<()> {
        if self.paxos.leadership().role() == LeadershipRole::Follower {
            self.paxos.stop_instance();
        } else {
            self.paxos.suspend(Instant::now());
        }
        if let InstanceError::Failed(failed) = cause {
            return Err(copy_error(&failed.0));
        }
        self.context.open_gate();
        self.status.send_modify(|local_status| local_status.instance_restarts += 1);
        tokio::time::sleep(RESTART_PAUSE).await;
        self.start_instance().await
    }

    /// Restarts the Paxos instance as after a process restart (D7). If the snapshot was of a later epoch, entering that
    /// epoch has already done so.
    async fn restart_after_install(&mut self) -> Result<()> {
        if !self.installer.take_done() {
            return Ok(());
        }
        self.context.open_gate();
        if self.paxos.acceptor().is_none() {
            self.start_instance().await?;
        }
        // The outcomes of the skipped rounds are in the session table. Resending the commands returns them.
        self.submitter.resend_all();
        Ok(())
    }

    /// Stops consensus when the log is paused, and restarts it when the log has resumed.
    async fn handle_disk_full(&mut self) -> Result<()> {
        if self.retention.take_disk_full(&self.context.log) {
            self.paxos.suspend(Instant::now());
            self.context.open_gate();
            self.submitter.resend_all();
            if let Some(reason) = self.context.log.failure() {
                tracing::error!(%reason, "the disk is full: this node is paused until there is free space");
                self.submitter.set_stall_error(Some(Arc::new(move || copy_error(&reason))));
            }
        }
        if self.retention.take_disk_freed(&self.context.log) {
            self.submitter.set_stall_error(None);
            if !self.installer.is_replacing_state() {
                self.start_instance().await?;
            }
        }
        Ok(())
    }

    /// Gives up this node's vote in the current epoch, if it has one (D9).
    fn give_up_vote(&mut self, reason: &str) -> Result<()> {
        if !self.identity.votes() {
            return Ok(());
        }
        tracing::error!(reason, "this node no longer votes in this epoch; it only follows");
        self.context.stop_voting();
        self.paxos.suspend(Instant::now());
        // With a failed log, the node stops, and reports that error instead.
        if self.context.log.failure().is_none() {
            self.identity.store().report_lost_vote(reason);
        }
        self.identity.give_up_vote(reason)
    }

    /// Gives up the vote after a failed sync (D13). The operating system may have dropped the unsynced pages, and no
    /// later sync would report that, so a restarted node could forget votes. A single voter keeps its vote, because
    /// there is no other node to follow. A disk that was only full has lost nothing.
    fn give_up_vote_if_log_failed(&mut self) {
        let failed = self.context.log.failure().is_some() && !self.context.log.is_full();
        if !failed || self.context.config.voters.len() == 1 {
            return;
        }
        if let Err(error) = self.give_up_vote("its consensus log could not be synced") {
            tracing::error!(%error, "cannot record that this node must not vote: remove its `log.redb`");
        }
    }

    /// Stops this node if a majority of the voters holds other records.
    fn check_integrity(&mut self) -> Result<()> {
        let damaged = self.integrity.damaged_round(&self.context, &self.peers);
        let Some(round) = self.integrity.contradicted_round(&self.context).or(damaged) else { return Ok(()) };
        tracing::error!(round, "this node holds other records than a majority of the voters: it stops");
        self.context.stop_voting();
        self.paxos.stop_instance();
        if let Err(error) = self.identity.store().quarantine(round) {
            tracing::error!(%error, "cannot record the quarantine: do not start this node again without `rebuild`");
        }
        Err(Error::Quarantined { round })
    }

    fn publish(&self) {
        let now = Instant::now();
        let leads = self.paxos.leads();
        let (leader, applied) = (self.paxos.leadership().leader(now), self.context.replica.applied());
        let durable = self.retention.durable_round(&self.context);
        self.status.send_if_modified(|local_status| {
            let new_status = LocalStatus {
                leads,
                has_quorum: leads && self.paxos.leadership().has_quorum(now),
                campaigns: self.paxos.campaigns(),
                votes: self.identity.votes() && !self.integrity.is_rebuilding(),
                leader,
                applied,
                durable,
                known: self.context.fetch_target(),
                epoch: self.context.config.epoch,
                fetches_snapshot: self.installer.awaits_snapshot(),
                entered_by_majority: self.peers.is_entered_by_majority(&self.context, self.identity.votes()),
                has_other_program: self.peers.has_other_program(&self.context),
                full: self.retention.is_disk_full(),
                is_stalled: self.retention.is_stalled(&self.context),
                differs: self.integrity.differs(),
                rebuilding: self.integrity.is_rebuilding(),
                voters: self.context.config.voters.clone(),
                peers: Arc::clone(self.peers.connected()),
                instance_restarts: local_status.instance_restarts,
                stalls: Arc::clone(&local_status.stalls),
                missing: Arc::clone(&local_status.missing),
            };
            let changed = *local_status != new_status;
            *local_status = new_status;
            changed
        });
    }

    /// Publishes the missing members. Separate from `publish`, because finding them is slower.
    fn publish_missing(&self) {
        let missing = self.peers.missing(&self.context);
        self.status.send_if_modified(|local_status| {
            let changed = *local_status.missing != missing;
            if changed {
                local_status.missing = missing.into();
            }
            changed
        });
    }

    /// Stops the Paxos instance and makes all chosen entries durable.
    async fn stop(&mut self) -> Result<()> {
        self.submitter.close(|| Error::ShutDown);
        self.paxos.stop_instance();
        // A running flush holds the store's file open. If the disk is full it gives up: the log still has the rows.
        self.retention.stop_waiting_for_space();
        self.installer.files().set_waits_for_space(false);
        let flushed = match self.end_flush().await {
            Ok(()) if self.installer.end_install().await => Ok(()),
            Ok(()) => retention::flush_before_stop(&self.context).await,
            failed => failed,
        };
        flushed.or_else(|error| if error.is_disk_full() || self.context.log.is_full() { Ok(()) } else { Err(error) })
    }
}

impl Drop for ConsensusTask {
    fn drop(&mut self) {
        // Long reads and writes of snapshots hold the files open: abort them.
        self.installer.files().close();
    }
}
