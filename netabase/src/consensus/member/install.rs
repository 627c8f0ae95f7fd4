//! Installs a fetched snapshot (D8): stops the Paxos instance, replaces the state, and restarts the instance from the
//! log.
//!
//! ```text
//! built ─▶ no flush runs ─▶ stop instance ─▶ write marker ─▶ replace store ─▶ prune log to S ─▶ remove marker ─▶ start
//! ```
//!
//! Invariants (S is the round of the snapshot):
//! - From the stop of the instance until the new state is in place, nothing is applied and nothing is flushed.
//! - The log keeps all promises, and all entries that were accepted after S. It loses only rows up to S.
//! - After a crash, the next start completes the installation if the marker exists. Otherwise the old state is
//!   untouched.
//! - If the disk is full, the installation waits for free space.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use super::receive::{self, BuiltSnapshot, NoSnapshotAvailable};
use super::report::Report;
use super::room::{logged, written};
use super::{ConsensusTask, copy_error};
use crate::consensus::context::EpochContext;
use crate::consensus::id::Epoch;
use crate::consensus::log::{Log, Mirror};
use crate::consensus::snapshot_files::{Installation, SnapshotFiles};
use crate::error::{Error, Result};
use crate::machine::Machine;
use crate::tasks;
use crate::tasks::time::Instant;

/// Pause after no peer had a snapshot, or after this node could not store it.
const PAUSE: Duration = Duration::from_secs(1);

/// The progress of the installation.
#[derive(Debug, Default)]
pub(super) enum InstallProgress {
    #[default]
    No,
    /// The new store is built. The installation waits for the running flush.
    Built(BuiltSnapshot),
    /// The state is being replaced. There is no Paxos instance, and no flush starts.
    Running(tasks::Task<()>),
    /// The state is replaced. The Paxos instance can be restarted.
    Done,
}

impl ConsensusTask {
    /// Fetches a snapshot, because `peer` has pruned the log rows that this node needs. The row fetch counts as running
    /// until this is over, so that no other one starts.
    pub(super) fn fetch_snapshot(&mut self, peer: libp2p::PeerId) {
        let mut peers = vec![peer];
        peers.extend(self.peers_to_ask().into_iter().filter(|other| *other != peer));
        let (context, snapshot_files, reports) =
            (Arc::clone(&self.context), Arc::clone(&self.snapshot_files), self.reports.clone());
        // A rebuild replaces even the current round, so a snapshot of that round is new enough.
        let above = context.replica.applied().saturating_sub(u64::from(self.integrity.is_rebuilding()));
        self.is_fetching_snapshot = true;
        tasks::spawn_local(async move {
            let received = receive::receive(&context, &snapshot_files, &peers, above).await;
            let _ = reports.send(Report::BuiltSnapshot(received)).await;
        });
    }

    pub(super) fn on_received(&mut self, now: Instant, received: Result<BuiltSnapshot, NoSnapshotAvailable>) {
        self.is_fetching_snapshot = false;
        match received {
            Ok(received) => {
                self.installing = InstallProgress::Built(received);
                self.install_if_ready();
            }
            Err(reason) => {
                tracing::warn!(%reason, "cannot catch up yet: retrying");
                self.fetch.end(now + PAUSE);
            }
        }
    }

    /// Whether a snapshot is ready or being installed: no flush may start.
    pub(super) fn is_installing(&self) -> bool {
        !matches!(self.installing, InstallProgress::No)
    }

    /// Whether the state is being replaced, so that no Paxos instance may start.
    pub(super) fn is_replacing_state(&self) -> bool {
        matches!(self.installing, InstallProgress::Running(_) | InstallProgress::Done)
    }

    /// Whether this node is fetching or installing a snapshot.
    pub(super) fn awaits_snapshot(&self) -> bool {
        self.is_fetching_snapshot || self.is_installing()
    }

    pub(super) fn install_if_ready(&mut self) {
        let InstallProgress::Built(received) = self.installing else { return };
        if self.flushing.is_some() {
            return;
        }
        let applied = self.context.replica.applied();
        if received.id.round < applied || (received.id.round == applied && !self.integrity.is_rebuilding()) {
            // This node has caught up by other means.
            self.installing = InstallProgress::No;
            return self.fetch.end(Instant::now());
        }
        self.installed_snapshot = Some(received);
        // D8: stopping the instance ends all its appends and votes. Its promises and acceptances are in the log.
        self.stop_instance();
        self.leadership.on_lost(Instant::now());
        tracing::info!(round = received.id.round, "installing a snapshot");
        let (context, snapshot_files, reports) =
            (Arc::clone(&self.context), Arc::clone(&self.snapshot_files), self.reports.clone());
        let (rebuilds, leaving) = (self.integrity.is_rebuilding(), Arc::clone(&self.leaving));
        self.installing = InstallProgress::Running(tasks::spawn_local(async move {
            let installed = install(&context, snapshot_files, received, rebuilds, &leaving).await;
            let _ = reports.send(Report::Installed(installed.map(Box::new))).await;
        }));
    }

    /// Waits for a running installation before the node stops, because it holds the files open. Returns whether the
    /// state was replaced: then the final flush is skipped, because it could go to the old store.
    pub(super) async fn end_install(&mut self) -> bool {
        let running = std::mem::take(&mut self.installing);
        if let InstallProgress::Running(running) = running {
            let _ = running.await;
            return true;
        }
        matches!(running, InstallProgress::Done)
    }

    /// The state is replaced, in the store and in the log.
    pub(super) fn on_installed(&mut self, now: Instant, installed: Result<Box<Machine>>) -> Result<()> {
        let machine = *installed?;
        self.kept = machine.applied();
        self.context.replica.replace_with(machine);
        self.installing = InstallProgress::Done;
        self.fetch.end(now);
        self.end_rebuilding()
    }

    /// Releases the snapshot at its source once this node has also applied the rounds after it.
    pub(super) fn release_if_caught_up(&mut self) {
        if self.is_installing() || self.context.replica.applied() < self.context.fetch_target() {
            return;
        }
        if let Some(received) = self.installed_snapshot.take() {
            let context = Arc::clone(&self.context);
            tasks::spawn_local(async move { receive::release(&context, received).await });
        }
    }

    /// Restarts the Paxos instance as after a process restart (D7). If the snapshot was of a later epoch, entering that
    /// epoch has already done so.
    pub(super) async fn restart_after_install(&mut self) -> Result<()> {
        if !matches!(self.installing, InstallProgress::Done) {
            return Ok(());
        }
        self.installing = InstallProgress::No;
        self.context.open_gate();
        if self.instance.is_none() {
            self.start_instance().await?;
        }
        // The outcomes of the skipped rounds are in the session table. Resending the commands returns them.
        self.submitter.resend_all();
        Ok(())
    }
}

async fn install(
    context: &EpochContext,
    snapshot_files: Arc<dyn SnapshotFiles>,
    received: BuiltSnapshot,
    rebuilds: bool,
    leaving: &AtomicBool,
) -> Result<Machine> {
    let failed = || context.log.failure().map_or(Error::ShutDown, |failure| copy_error(&failure));
    let log = || context.log.clone();
    // The marker records what the log contains, so everything that the old instance wrote must be durable first.
    if !logged(log, leaving, Log::barrier).await {
        return Err(failed());
    }
    let round = received.id.round;
    let (chosen, ballot) = context.log.durable(|log| (Mirror::chosen(log), Mirror::ballot(log)));
    let installing = Arc::clone(&snapshot_files);
    let installation = Installation { round, epoch: context.config.epoch, chosen, ballot, rebuilds };
    let machine = written(leaving, move || installing.install(installation)).await?;
    let epoch = Epoch(machine.roster().epoch);
    if !logged(log, leaving, |log| log.install(epoch, round)).await {
        return Err(failed());
    }
    written(leaving, move || snapshot_files.finish()).await?;
    Ok(machine)
}
