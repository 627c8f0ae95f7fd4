//! Checks the stored rows of a running node in the background, and keeps what the node has found for its status.

#[cfg(feature = "paxos")]
mod member;

use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

#[cfg(feature = "paxos")]
pub(super) use self::member::DamageHandler;
use crate::cluster::Event;
use crate::error::REPAIR_EVENTUAL;
use crate::event::EventBus;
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

/// Checks the rows of `eventual.redb` again and again.
pub(super) async fn scrub_eventual(engine: Weak<ScrubbedEngine>, interval: Duration, reports: Arc<DamageReports>) {
    let report = |what| reports.report(format!("`eventual.redb` is damaged ({what}). {REPAIR_EVENTUAL}"));
    scrub(|| engine.upgrade(), interval, report).await;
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
