//! Installs a fetched snapshot (D8). The consensus task stops the Paxos instance before that, and restarts it from the
//! log afterwards.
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

use libp2p::PeerId;

use super::disk::{log_error, retry_disk_write, retry_log_write};
use super::receive::{self, BuiltSnapshot, NoSnapshotAvailable, Shortage};
use super::report::{Report, Reporter};
use crate::cluster::StallCause;
use crate::consensus::context::EpochContext;
use crate::consensus::id::{Epoch, Round};
use crate::consensus::log::{Log, Mirror};
use crate::consensus::snapshot_files::{Installation, SnapshotFiles};
use crate::error::Result;
use crate::machine::Machine;
use crate::tasks;
use crate::tasks::time::Instant;

/// Pause after no peer had a snapshot, or after this node could not store it.
const PAUSE: Duration = Duration::from_secs(1);
/// While its disk has no room, this node asks so rarely whether the snapshot has shrunk. Each time, a peer reads all its rows.
const SHORTAGE_PAUSE: Duration = Duration::from_secs(5 * 60);

/// Why the last fetch failed, although a peer had a snapshot.
#[derive(Clone, Copy, Debug)]
enum Obstacle {
    NoRoom { shortage: Shortage, found_at: Instant },
    Other,
}

/// The progress of the installation.
#[derive(Debug, Default)]
enum InstallProgress {
    #[default]
    Idle,
    /// The new store is built. The installation waits for the running flush.
    Built(BuiltSnapshot),
    /// The state is being replaced. There is no Paxos instance, and no flush starts.
    Running(tasks::Task<()>),
    /// The state is replaced. The Paxos instance can be restarted.
    Done,
}

/// Fetches and installs snapshots, one at a time.
pub(super) struct Installer {
    snapshot_files: Arc<dyn SnapshotFiles>,
    is_fetching: bool,
    obstacle: Option<Obstacle>,
    progress: InstallProgress,
    /// The installed snapshot, until this node has also applied the rounds after it: its source keeps those in its log.
    installed_snapshot: Option<BuiltSnapshot>,
    reporter: Reporter,
}

impl Installer {
    pub(super) fn new(snapshot_files: Arc<dyn SnapshotFiles>, reporter: Reporter) -> Self {
        Installer {
            snapshot_files,
            is_fetching: false,
            obstacle: None,
            progress: InstallProgress::Idle,
            installed_snapshot: None,
            reporter,
        }
    }

    pub(super) fn files(&self) -> &dyn SnapshotFiles {
        &*self.snapshot_files
    }

    /// Fetches a snapshot from the first of these peers that has one.
    pub(super) fn fetch(&mut self, context: &Arc<EpochContext>, peers: Vec<PeerId>, rebuilds: bool) {
        let (context, snapshot_files) = (Arc::clone(context), Arc::clone(&self.snapshot_files));
        // A rebuild replaces even the current round, so a snapshot of that round is new enough.
        let above = context.replica.applied().saturating_sub(u64::from(rebuilds));
        self.is_fetching = true;
        if let Some(Obstacle::NoRoom { shortage, found_at }) = self.obstacle {
            let persists = shortage.persists(self.files());
            if persists && found_at.elapsed() < SHORTAGE_PAUSE {
                self.reporter.spawn(async move { Report::BuiltSnapshot(Err(NoSnapshotAvailable::NoRoom(shortage))) });
                return;
            }
            // A later snapshot may be smaller. Until it is built, the node still counts as stalled.
            self.obstacle = persists.then_some(Obstacle::Other);
        }
        self.reporter.spawn(async move {
            Report::BuiltSnapshot(receive::receive(&context, &snapshot_files, &peers, above).await)
        });
    }

    /// Handles the end of the fetch. If it failed, returns the time at which catch-up continues.
    pub(super) fn on_fetched(
        &mut self,
        now: Instant,
        built: Result<BuiltSnapshot, NoSnapshotAvailable>,
    ) -> Option<Instant> {
        self.is_fetching = false;
        match built {
            Ok(snapshot) => {
                self.progress = InstallProgress::Built(snapshot);
                self.obstacle = None;
                None
            }
            // No peer was asked.
            Err(_) if matches!(self.obstacle, Some(Obstacle::NoRoom { .. })) => Some(now + PAUSE),
            Err(reason) => {
                tracing::warn!(%reason, "cannot catch up yet: retrying");
                self.obstacle = match reason {
                    NoSnapshotAvailable::NoPeer => self.obstacle,
                    NoSnapshotAvailable::NoRoom(shortage) => Some(Obstacle::NoRoom { shortage, found_at: now }),
                    NoSnapshotAvailable::Incomplete | NoSnapshotAvailable::Disk(_) => Some(Obstacle::Other),
                };
                Some(now + PAUSE)
            }
        }
    }

    /// Returns why this node has not got the snapshot that it needs.
    pub(super) fn stall_cause(&self) -> Option<StallCause> {
        match self.obstacle? {
            Obstacle::NoRoom { shortage, .. } => Some(shortage.cause()),
            Obstacle::Other => Some(StallCause::NotCatchingUp),
        }
    }

    /// This node has applied a round without a snapshot: a peer with a longer log may have returned.
    pub(super) fn on_applied(&mut self) {
        self.obstacle = None;
    }

    /// Whether a snapshot is ready or being installed: no flush may start.
    pub(super) fn is_installing(&self) -> bool {
        !matches!(self.progress, InstallProgress::Idle)
    }

    /// Whether the state is being replaced, so that no Paxos instance may start.
    pub(super) fn is_replacing_state(&self) -> bool {
        matches!(self.progress, InstallProgress::Running(_) | InstallProgress::Done)
    }

    /// Whether this node is fetching or installing a snapshot.
    pub(super) fn awaits_snapshot(&self) -> bool {
        self.is_fetching || self.is_installing()
    }

    /// Returns the snapshot that waits for its installation.
    pub(super) fn built(&self) -> Option<BuiltSnapshot> {
        if let InstallProgress::Built(snapshot) = self.progress { Some(snapshot) } else { None }
    }

    /// Discards the built snapshot if this node has caught up by other means. Returns whether it did.
    pub(super) fn discard_if_outdated(&mut self, applied: Round, rebuilds: bool) -> bool {
        let round = self.built().map(|snapshot| snapshot.id.round);
        let is_outdated = round.is_some_and(|round| round < applied || (round == applied && !rebuilds));
        if is_outdated {
            self.progress = InstallProgress::Idle;
        }
        is_outdated
    }

    /// Replaces the state in the background. No Paxos instance (D8) and no flush may be running.
    pub(super) fn install(
        &mut self,
        context: &Arc<EpochContext>,
        snapshot: BuiltSnapshot,
        rebuilds: bool,
        stopping: Arc<AtomicBool>,
    ) {
        self.installed_snapshot = Some(snapshot);
        tracing::info!(round = snapshot.id.round, "installing a snapshot");
        let (context, snapshot_files) = (Arc::clone(context), Arc::clone(&self.snapshot_files));
        self.progress = InstallProgress::Running(self.reporter.spawn(async move {
            Report::Installed(install(&context, snapshot_files, snapshot, rebuilds, &stopping).await.map(Box::new))
        }));
    }

    /// Waits for a running installation before the node stops, because it holds the files open. Returns whether the
    /// state was replaced: then the final flush is skipped, because it could go to the old store.
    pub(super) async fn end_install(&mut self) -> bool {
        let running = std::mem::take(&mut self.progress);
        if let InstallProgress::Running(running) = running {
            let _ = running.await;
            return true;
        }
        matches!(running, InstallProgress::Done)
    }

    /// The state is replaced, in the store and in the log.
    pub(super) fn on_installed(&mut self) {
        self.progress = InstallProgress::Done;
    }

    /// Returns `true` once after the state was replaced.
    pub(super) fn take_done(&mut self) -> bool {
        let is_done = matches!(self.progress, InstallProgress::Done);
        if is_done {
            self.progress = InstallProgress::Idle;
        }
        is_done
    }

    /// Releases the snapshot at its source once this node has also applied the rounds after it.
    pub(super) fn release_if_caught_up(&mut self, context: &Arc<EpochContext>) {
        if self.is_installing() || context.replica.applied() < context.fetch_target() {
            return;
        }
        if let Some(snapshot) = self.installed_snapshot.take() {
            let context = Arc::clone(context);
            tasks::spawn_local(async move { receive::release(&context, snapshot.from, snapshot.id).await });
        }
    }
}

async fn install(
    context: &EpochContext,
    snapshot_files: Arc<dyn SnapshotFiles>,
    snapshot: BuiltSnapshot,
    rebuilds: bool,
    stopping: &AtomicBool,
) -> Result<Machine> {
    let log = || context.log.clone();
    // The marker records what the log contains, so everything that the old instance wrote must be durable first.
    if !retry_log_write(log, stopping, Log::barrier).await {
        return Err(log_error(&context.log));
    }
    let round = snapshot.id.round;
    let (chosen, ballot) = context.log.durable(|log| (Mirror::chosen(log), Mirror::ballot(log)));
    let installing = Arc::clone(&snapshot_files);
    let installation = Installation { round, epoch: context.config.epoch, chosen, ballot, rebuilds };
    let machine = retry_disk_write(stopping, move || installing.install(installation)).await?;
    let epoch = Epoch(machine.roster().epoch);
    if !retry_log_write(log, stopping, |log| log.install(epoch, round)).await {
        return Err(log_error(&context.log));
    }
    retry_disk_write(stopping, move || snapshot_files.finish()).await?;
    Ok(machine)
}
