//! Checks the files and rows of a running node in the background, and keeps what the node has found for its status.

#[cfg(feature = "paxos")]
mod member;
#[cfg(target_os = "linux")]
mod page_cache;

use std::sync::{Arc, Mutex};
use std::time::Duration;

#[cfg(feature = "paxos")]
pub(super) use self::member::DamageHandler;
use crate::cluster::Event;
use crate::directory::Disk;
use crate::error::REPAIR_EVENTUAL;
use crate::event::EventBus;
use crate::eventual::EventualRecords;
use crate::network::{Identity, IdentityInternal as _};
use crate::storage::{Scrubbed, ScrubbedEngine, StoreError};
use crate::sync::lock;
use crate::tasks::{self, time, time::Instant};

/// The first pass begins soon, since a start does not check a large store.
const FIRST_PASS_DELAY: Duration = Duration::from_secs(10);
/// A flush waits for a step, so a step is short. With the pause, a pass reads at most 4 MiB per second.
const STEP_BYTES: u64 = 1 << 20;
const PAUSE_MIN: Duration = Duration::from_millis(250);
/// On a slow or busy disk, the pause is this many times as long as the step.
const PAUSE_FACTOR: u32 = 50;
const PAUSE_MAX: Duration = Duration::from_secs(10);
const REPORTS_MAX: usize = 16;

pub(crate) const SAVE_RECORDS: &str = "Stop the writes to this node and take a backup before you stop it, since it can still read its open \
    files. Then stop it, and run `netabase --dir DIR doctor`";

/// The damage that a node has found in its files since it started.
#[derive(Debug)]
pub(crate) struct DamageReports {
    reports: Mutex<Vec<String>>,
    event_bus: Arc<EventBus<Event>>,
}

impl DamageReports {
    pub(super) fn new(event_bus: &Arc<EventBus<Event>>) -> Arc<Self> {
        Arc::new(DamageReports { reports: Mutex::default(), event_bus: Arc::clone(event_bus) })
    }

    /// `reason` has the problem and the remedy.
    pub(super) fn report(&self, reason: String) {
        tracing::error!(reason, "this node has found damage in its files");
        let mut reports = lock(&self.reports);
        if !reports.contains(&reason) && reports.len() < REPORTS_MAX {
            reports.push(reason.clone());
            self.event_bus.publish(&Event::DamageFound { reason });
        }
    }

    pub(crate) fn to_vec(&self) -> Vec<String> {
        lock(&self.reports).clone()
    }
}

/// Starts to check the rows of `eventual.redb` again and again, and to report the damage that a fetch finds.
pub(super) fn scrub_eventual(records: &EventualRecords, interval: Duration, reports: Arc<DamageReports>) {
    let engine = records.scrubbed.clone();
    let mut has_read_damage = records.has_read_damage.subscribe();
    tasks::spawn_local(async move {
        let report = |what| reports.report(format!("`eventual.redb` is damaged ({what}). {REPAIR_EVENTUAL}"));
        let report_fetches = async {
            if has_read_damage.wait_for(|has_read| *has_read).await.is_ok() {
                report("a record for another node is unreadable or does not match its checksum".to_owned());
            }
        };
        tokio::join!(scrub(|| engine.upgrade(), interval, report), report_fetches);
    });
}

/// Starts to look for files that are deleted or replaced, and to reload the page cache.
pub(super) fn watch_files(disk: &dyn Disk, interval: Duration, reports: Arc<DamageReports>) {
    let Some(files) = disk.watched_files() else { return };
    files.watch_name(Identity::FILE);
    #[cfg(target_os = "linux")]
    tasks::spawn_local(page_cache::reload_files(files.directory().to_owned(), interval));

    tasks::spawn_local(async move {
        loop {
            time::sleep(interval.clamp(PAUSE_MIN, PAUSE_MAX)).await;
            let watched = Arc::clone(&files);
            let Ok(lost) = tasks::spawn_blocking(move || watched.take_lost()).await else { return };
            // The node keeps running, since the open file may be the last copy of its records.
            for name in lost {
                let path = files.directory().join(name);
                reports
                    .report(format!("`{}` was deleted or replaced while the node ran. {SAVE_RECORDS}", path.display()));
            }
        }
    });
}

/// Checks the rows of a store again and again, until `engine` returns none. A snapshot may replace the engine between two steps.
async fn scrub(engine: impl Fn() -> Option<Arc<ScrubbedEngine>>, interval: Duration, on_damage: impl Fn(String)) {
    let mut pause = FIRST_PASS_DELAY.min(interval);
    loop {
        time::sleep(pause.max(PAUSE_MIN)).await;
        let Some(engine) = engine() else { return };
        let began = Instant::now();
        let Ok(step) = tasks::spawn_blocking(move || engine.step(STEP_BYTES)).await else { return };

        pause = interval;
        match step {
            Ok(Scrubbed::Partly) => pause = (began.elapsed() * PAUSE_FACTOR).min(PAUSE_MAX),
            Ok(Scrubbed::Completely) => tracing::debug!("the stored rows match their checksum"),
            Err(StoreError::Damaged(what)) => on_damage(what),
            Err(error) => tracing::error!(%error, "cannot read the stored rows: check the disk"),
        }
    }
}
