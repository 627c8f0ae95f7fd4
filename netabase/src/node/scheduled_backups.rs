//! Writes backups to a folder at an interval, and deletes the oldest ones.
//!
//! ```text
//! list the folder ─▶ due? ─▶ a majority confirms the records ─▶ write ─▶ verify ─▶ name ─▶ delete the oldest
//! ```
//!
//! Invariants:
//! - The names in the folder are the only state of the schedule, so it survives restarts.
//! - A backup is deleted only after a newer one of its series was verified and synced.
//! - A folder that fails or hangs does not stop the node.

mod file;
mod folder;
mod options;
mod source;

use std::path::PathBuf;
use std::pin::pin;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, SystemTime};

use tokio::sync::watch;

use self::folder::{Entry, Folder};
pub(crate) use self::options::{BackupOptions, BackupPlan};
pub(crate) use self::source::BackedUpNode;
use super::backup::{BackupParts, BackupSource};
use crate::clock;
use crate::cluster::BackupStatus;
use crate::error::{Error, Result};
use crate::tasks::{self, time, time::Instant};

/// How long a start waits for the folder, and a shutdown for a running backup.
const WAIT_MAX: Duration = Duration::from_secs(3);
/// Timers stand still while a machine is suspended, so the schedule also reads the clock this often.
const CLOCK_INTERVAL: Duration = Duration::from_secs(60);
const RETRY_DELAY_MIN: Duration = Duration::from_secs(1);
const RETRY_DELAY_MAX: Duration = Duration::from_secs(600);
/// A backup is overdue after two intervals and this time.
const OVERDUE_MARGIN: Duration = Duration::from_secs(60);

const OVERDUE: &str = "none was completed within two intervals: check that the folder answers, and that the program runs \
    long enough for a backup";
const UNCONFIRMED: &str = "no majority has confirmed that this node has all records, so it keeps its earlier backups: \
    start the missing voters, or wait until it has caught up. `netabase backup` saves the records without that check";

/// The scheduled backups of a node. Does nothing until it is started. Dropping it cancels a running backup.
#[derive(Debug, Default)]
pub(crate) struct ScheduledBackups {
    phase: watch::Sender<Phase>,
    /// Closed when the schedule has ended.
    state: OnceLock<watch::Receiver<State>>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
enum Phase {
    #[default]
    Running,
    /// A running backup may complete, but no other one begins.
    Finishing,
    Cancelled,
}

impl ScheduledBackups {
    pub(crate) async fn start(&self, plan: BackupPlan, node: BackedUpNode) -> Result<()> {
        let first =
            State { interval: plan.interval, started: time::now(), last: None, failure: None, is_on_data_disk: false };
        let (state, mut changes) = watch::channel(first);
        self.state.get_or_init(|| changes.clone());

        let folder = Arc::new(Folder::new(plan, &node.series()?));
        let schedule = Schedule { node, folder, state, phase: self.phase.subscribe() };
        tasks::spawn_thread("netabase-backup", move || schedule.run())?;

        // The first status then has the backups from before this start.
        let _ = time::timeout(WAIT_MAX, changes.changed()).await;
        Ok(())
    }

    pub(crate) fn status(&self) -> Option<BackupStatus> {
        Some(self.state.get()?.borrow().status())
    }

    /// Ends the schedule. A running backup gets a moment first, or a program that only runs briefly would never complete one.
    pub(crate) async fn stop(&self) {
        let Some(mut state) = self.state.get().cloned() else { return };
        for next in [Phase::Finishing, Phase::Cancelled] {
            self.phase.send_modify(|phase| *phase = next.max(*phase));
            let _ = time::timeout(WAIT_MAX, async { while state.changed().await.is_ok() {} }).await;
        }
    }
}

#[derive(Debug)]
struct State {
    interval: Duration,
    started: Instant,
    last: Option<LastBackup>,
    failure: Option<String>,
    is_on_data_disk: bool,
}

impl State {
    fn status(&self) -> BackupStatus {
        let age = self.last.as_ref().map(LastBackup::age);
        let waited = age.unwrap_or_else(|| time::now() - self.started);
        let is_overdue = waited.saturating_sub(OVERDUE_MARGIN) / 2 > self.interval;
        BackupStatus {
            last: self.last.as_ref().map(|last| last.entry.path.clone()),
            age,
            failure: self.failure.clone().or_else(|| is_overdue.then(|| OVERDUE.to_owned())),
            is_on_data_disk: self.is_on_data_disk,
        }
    }

    fn time_until_due(&self) -> Duration {
        match &self.last {
            Some(last) if last.age_when_seen.is_some() => self.interval.saturating_sub(last.age()),
            _ => Duration::ZERO,
        }
    }

    fn on_listed(&mut self, newest: Option<Entry>) {
        if newest.as_ref().map(|entry| &entry.path) != self.last.as_ref().map(|last| &last.entry.path) {
            self.last = newest.map(LastBackup::new);
        }
    }
}

#[derive(Debug)]
struct LastBackup {
    entry: Entry,
    seen: Instant,
    /// `None` if its time was in the future. It may then have any age, so the next backup is due.
    age_when_seen: Option<Duration>,
}

impl LastBackup {
    fn new(entry: Entry) -> Self {
        LastBackup { age_when_seen: now().duration_since(entry.time).ok(), seen: time::now(), entry }
    }

    /// The timer is right if the clock was set back, and the clock if the machine was suspended.
    fn age(&self) -> Duration {
        let by_timer = self.age_when_seen.unwrap_or_default() + (time::now() - self.seen);
        by_timer.max(now().duration_since(self.entry.time).unwrap_or_default())
    }
}

#[expect(clippy::disallowed_methods, reason = "only the clock tells the age of a backup from before a restart")]
fn now() -> SystemTime {
    clock::now()
}

/// The task that writes the backups.
struct Schedule {
    node: BackedUpNode,
    folder: Arc<Folder>,
    state: watch::Sender<State>,
    phase: watch::Receiver<Phase>,
}

impl Schedule {
    async fn run(self) {
        let mut retry_delay = RETRY_DELAY_MIN;
        loop {
            let began = time::now();
            let failure = self.back_up_if_due().await.err().map(describe);
            if failure.is_some() && is_cancelled(&self.phase) {
                tracing::warn!("the node stops before its backup is complete: the next start repeats the backup");
                return;
            }

            // A store cannot reuse space during a backup, so backups take at most half of the time.
            let mut pause = time::now() - began;
            if let Some(reason) = &failure {
                tracing::error!(reason, "a scheduled backup has failed");
                pause = pause.max(retry_delay.min(self.folder.plan.interval));
                retry_delay = (retry_delay * 2).min(RETRY_DELAY_MAX);
            } else {
                retry_delay = RETRY_DELAY_MIN;
            }
            self.state.send_modify(|state| state.failure = failure);

            if self.until(Phase::Finishing, self.wait_until_due(pause)).await.is_err() {
                return;
            }
        }
    }

    async fn wait_until_due(&self, mut pause: Duration) {
        loop {
            time::sleep(pause).await;
            pause = self.state.borrow().time_until_due().min(CLOCK_INTERVAL);
            if pause.is_zero() {
                return;
            }
        }
    }

    async fn back_up_if_due(&self) -> Result<()> {
        let newest = self.list().await?;
        let plain = self.in_folder(|folder| folder.plain_leftovers()).await?;
        if let Some(last) = plain.last() {
            let last = last.path.display();
            tracing::warn!(count = plain.len(), %last, "earlier backups are not encrypted: delete them once a later one restores");
        }

        let is_newest_plain = newest.is_some() && newest.as_ref() == plain.last();
        if !is_newest_plain && !self.state.borrow().time_until_due().is_zero() {
            return Ok(());
        }
        self.in_folder(|folder| folder.delete_unfinished()).await?;

        let records = async {
            self.node.confirm_current().await?;
            if newest.is_none() {
                let started = self.state.borrow().started;
                self.node.wait_for_first_fetch(started).await?;
            }
            self.node.parts()
        };
        let parts = self.until(Phase::Cancelled, records).await??;

        let backup = LastBackup::new(self.folder.entry_after(newest.as_ref(), now()));
        self.write(parts, backup.entry.path.clone()).await?;
        tracing::info!(file = %backup.entry.path.display(), "wrote a scheduled backup");

        let deleted = self.in_folder(|folder| folder.delete_oldest()).await;
        self.state.send_modify(|state| state.last = Some(backup));
        deleted
    }

    async fn write(&self, parts: BackupParts<BackupSource>, path: PathBuf) -> Result<()> {
        let views: Vec<_> = parts.replicated.iter().chain(&parts.eventual).map(|(_, rows)| rows.held_view()).collect();
        let phase = self.phase.clone();
        let write = move |folder| file::write_verified(parts, folder, &path, &|| !is_cancelled(&phase));
        let mut written = pin!(self.in_folder(write));
        if let Ok(result) = self.until(Phase::Cancelled, &mut written).await {
            return result;
        }

        // A thread that hangs on a network share must not keep the files of the node open.
        views.into_iter().for_each(|view| view.revoke());
        written.await
    }

    /// Returns the newest backup in the folder, which may have been emptied or mounted since the last attempt.
    async fn list(&self) -> Result<Option<Entry>> {
        let (newest, is_on_data_disk) = self.in_folder(|folder| Ok((folder.open()?, folder.is_on_data_disk()))).await?;
        if is_on_data_disk && !self.state.borrow().is_on_data_disk {
            let folder = self.folder.plan.folder.display();
            tracing::warn!(%folder, "the backups are on the disk of this node: use another disk, or copy them to one");
        }
        self.state.send_modify(|state| {
            state.on_listed(newest.clone());
            state.is_on_data_disk = is_on_data_disk;
        });
        Ok(newest)
    }

    async fn in_folder<T: Send + 'static>(
        &self,
        work: impl FnOnce(Arc<Folder>) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let folder = Arc::clone(&self.folder);
        tasks::spawn_in_background(move || work(folder)).await?
    }

    /// Runs the work, and fails if the node reaches this phase or is dropped first.
    async fn until<T>(&self, end: Phase, work: impl Future<Output = T>) -> Result<T> {
        let mut phase = self.phase.clone();
        tokio::select! {
            biased;
            _ = phase.wait_for(|phase| *phase >= end) => Err(Error::ShutDown),
            done = work => Ok(done),
        }
    }
}

fn is_cancelled(phase: &watch::Receiver<Phase>) -> bool {
    let is_node_dropped = phase.has_changed().is_err();
    is_node_dropped || *phase.borrow() == Phase::Cancelled
}

/// Returns the cause and the remedy. The usual texts of these errors are about the node's own disk and calls.
fn describe(error: Error) -> String {
    match error {
        Error::Storage { reason, source: Some(source) } => format!("{reason} ({source})"),
        Error::Storage { reason, source: None } => reason,
        Error::NoQuorum | Error::Timeout => UNCONFIRMED.to_owned(),
        error => error.to_string(),
    }
}
