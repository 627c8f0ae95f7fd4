//! Writes backups to a folder or a bucket by itself, and deletes the oldest ones.
//!
//! ```text
//! schedule     list ─▶ due? ─▶ a majority confirms the records ─▶ write a full backup ─▶ delete the oldest
//! continuous   the rows that the stores change ─▶ an increment ─▶ the backlog ─▶ upload
//! ```
//!
//! Invariants:
//! - The objects in the place are the only state of the schedule, so it survives restarts.
//! - An object is deleted only after a newer full backup is complete.
//! - A place that fails or hangs neither stops the node nor delays a write.

mod continuous;
mod lineage;
mod options;
mod phase;
mod progress;
mod schedule;
mod source;

use std::sync::{Arc, OnceLock};
use std::time::{Duration, SystemTime};

use tokio::sync::watch;

use self::continuous::Continuous;
use self::lineage::Lineage;
pub(crate) use self::options::{BackupOptions, BackupPlan, RowObservers, Timetable};
use self::phase::{Phase, Phases};
use self::progress::Progress;
use self::schedule::Schedule;
pub(crate) use self::source::{BackedUpNode, NodeRecords};
use super::place::{HeldClaim, LastState};
use crate::clock;
use crate::cluster::{BackupStatus, ContinuousBackup};
use crate::error::{Error, Result};
use crate::tasks::{self, time};

/// How long a start waits for the place, and a shutdown for a running backup.
const WAIT_MAX: Duration = Duration::from_secs(3);
/// How long a shutdown waits for each of the two steps that save the last writes of a continuous backup.
const SAVE_TIME_MAX: Duration = Duration::from_secs(10);
const RETRY_DELAY_MIN: Duration = Duration::from_secs(1);

const UNCONFIRMED: &str = "no majority has confirmed that this node has all records, so it keeps its earlier backups: \
    start the missing voters, or wait until it has caught up. `netabase backup` saves the records without that check";

/// The scheduled backups of a node. Does nothing until it is started. Dropping it cancels a running backup.
#[derive(Debug, Default)]
pub(crate) struct ScheduledBackups {
    phase: watch::Sender<Phase>,
    running: OnceLock<Running>,
}

#[derive(Debug)]
struct Running {
    /// Closed when the full backups have ended.
    progress: watch::Receiver<Progress>,
    /// Closed when the increments have ended, too.
    ended: watch::Receiver<()>,
    lineage: Arc<Lineage>,
    continuous: Option<Arc<Continuous>>,
    claim: Option<HeldClaim>,
}

impl ScheduledBackups {
    pub(crate) async fn start(&self, mut plan: BackupPlan, node: BackedUpNode) -> Result<()> {
        let lineage = Arc::new(Lineage::new(&plan, &node)?);
        let continuous = Continuous::new(&plan, &lineage, node.disk()?).map(Arc::new);
        let (progress, mut changes) = watch::channel(Progress::new(plan.interval));
        let (running, ended) = watch::channel(());
        let phases = Phases::new(self.phase.subscribe());
        self.running.get_or_init(|| Running {
            progress: changes.clone(),
            ended,
            lineage: Arc::clone(&lineage),
            continuous: continuous.clone(),
            claim: plan.claim.take(),
        });

        let schedule =
            Schedule { plan, node, lineage, continuous: continuous.clone(), progress, phases: phases.clone() };
        tasks::spawn_thread("netabase-backup", async move || {
            let increments = async {
                if let Some(continuous) = &continuous {
                    continuous.run(&phases).await;
                }
            };
            futures::join!(schedule.run(), increments);
            drop(running);
        })?;

        // The first status then has the backups from before this start.
        let _ = time::timeout(WAIT_MAX, changes.changed()).await;
        Ok(())
    }

    pub(crate) fn status(&self) -> Option<BackupStatus> {
        let Running { progress, lineage, continuous, .. } = self.running.get()?;
        let mut status = progress.borrow().status();
        if let Some(continuous) = continuous {
            let (lag, failure) = continuous.status();
            status.continuous = Some(lag);
            status.failure = status.failure.or(failure);
        }
        status.failure = status.failure.or_else(|| lineage.failure());
        Some(status)
    }

    /// Ends the full backups. A running one gets a moment first, or a program that only runs briefly would never complete one.
    pub(crate) async fn stop(&self) {
        let Some(running) = self.running.get() else { return };
        let is_needed = running.continuous.as_ref().is_some_and(|continuous| continuous.has_gap());
        let finishing_time = if is_needed { SAVE_TIME_MAX } else { WAIT_MAX };

        self.enter(Phase::Finishing, &running.progress, finishing_time).await;
        self.enter(Phase::Cancelled, &running.progress, WAIT_MAX).await;
    }

    /// Uploads the last increments. Call it when the node has stopped without a failure. Missing writes are an error only for a node
    /// that restores itself, since any other one keeps its directory.
    pub(crate) async fn close(&self) -> Result<()> {
        let Some(Running { ended, lineage, continuous: Some(continuous), claim, .. }) = self.running.get() else {
            return Ok(());
        };
        self.enter(Phase::Closing, ended, SAVE_TIME_MAX).await;
        self.phase.send_replace(Phase::Closed);
        let ContinuousBackup { lag, round, .. } = continuous.status().0;
        if let Some(claim) = claim {
            let last_round = if lag.is_zero() { round } else { None };
            let last = last_round.map(|round| LastState { series: lineage.series.clone(), round });
            let _ = time::timeout(WAIT_MAX, claim.release(last)).await;
        }

        if lag.is_zero() {
            return Ok(());
        }
        let reason = format!(
            "the node has stopped, but the writes of its last {} s are not uploaded: keep its directory, and start it again there",
            lag.as_secs().max(1)
        );
        tracing::error!(cause = self.status().and_then(|status| status.failure), "{reason}");
        if lineage.restores_itself { Err(Error::Storage { reason, source: None }) } else { Ok(()) }
    }

    /// Then waits until the sender of `work` is dropped.
    async fn enter<T>(&self, next: Phase, work: &watch::Receiver<T>, wait_max: Duration) {
        self.phase.send_modify(|phase| *phase = next.max(*phase));
        let mut work = work.clone();
        let _ = time::timeout(wait_max, async { while work.changed().await.is_ok() {} }).await;
    }
}

#[expect(clippy::disallowed_methods, reason = "only the clock tells the age of a backup from before a restart")]
fn now() -> SystemTime {
    clock::now()
}

/// Returns the cause and the remedy. The usual texts of these errors are about the node's own disk and calls.
pub(crate) fn describe(error: Error) -> String {
    match error {
        Error::Storage { reason, source: Some(source) } => format!("{reason} ({source})"),
        Error::Storage { reason, source: None } => reason,
        Error::NoQuorum | Error::Timeout => UNCONFIRMED.to_owned(),
        error => error.to_string(),
    }
}
