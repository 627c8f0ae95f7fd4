//! When the last full backups were written, and when the next one is due.

use std::path::PathBuf;
use std::time::{Duration, SystemTime};

use super::now;
use crate::backup::place::{Name, Place};
use crate::cluster::BackupStatus;
use crate::tasks::time::{self, Instant};

/// A backup is overdue after two intervals and this time.
pub(super) const OVERDUE_MARGIN: Duration = Duration::from_secs(60);

const OVERDUE: &str = "none was completed within two intervals: check that the folder or the bucket answers, and that the \
    program runs long enough for a backup";

#[derive(Debug)]
pub(super) struct Progress {
    interval: Duration,
    pub(super) started: Instant,
    last: Option<SeenBackup>,
    /// The interval counts from this one. It may be of the predecessor of a node that has restored itself.
    last_scheduled: Option<SeenBackup>,
    pub(super) failure: Option<String>,
    pub(super) is_on_data_disk: bool,
}

impl Progress {
    pub(super) fn new(interval: Duration) -> Self {
        Progress {
            interval,
            started: time::now(),
            last: None,
            last_scheduled: None,
            failure: None,
            is_on_data_disk: false,
        }
    }

    pub(super) fn status(&self) -> BackupStatus {
        let age = self.last.as_ref().map(SeenBackup::age);
        let waited = age.unwrap_or_else(|| time::now() - self.started);
        let is_overdue = waited.saturating_sub(OVERDUE_MARGIN) / 2 > self.interval;
        BackupStatus {
            last: self.last.as_ref().map(|last| last.path.clone()),
            age,
            failure: self.failure.clone().or_else(|| is_overdue.then(|| OVERDUE.to_owned())),
            is_on_data_disk: self.is_on_data_disk,
            continuous: None,
        }
    }

    pub(super) fn time_until_due(&self) -> Duration {
        match &self.last_scheduled {
            Some(last) if last.age_when_seen.is_some() => self.interval.saturating_sub(last.age()),
            _ => Duration::ZERO,
        }
    }

    pub(super) fn has_backup(&self) -> bool {
        self.last.is_some()
    }

    pub(super) fn set_last(&mut self, place: &Place, name: Option<&Name>) {
        SeenBackup::update(&mut self.last, place, name);
    }

    pub(super) fn set_last_scheduled(&mut self, place: &Place, name: Option<&Name>) {
        SeenBackup::update(&mut self.last_scheduled, place, name);
    }
}

#[derive(Debug)]
struct SeenBackup {
    path: PathBuf,
    time: SystemTime,
    seen: Instant,
    /// `None` if its time was in the future. It may then have any age, so the next backup is due.
    age_when_seen: Option<Duration>,
}

impl SeenBackup {
    /// A backup that is already known keeps its timer.
    fn update(known: &mut Option<SeenBackup>, place: &Place, name: Option<&Name>) {
        let seen = name.map(|name| SeenBackup {
            path: place.path(&name.to_string()),
            time: name.time,
            seen: time::now(),
            age_when_seen: now().duration_since(name.time).ok(),
        });
        if seen.as_ref().map(|seen| &seen.path) != known.as_ref().map(|known| &known.path) {
            *known = seen;
        }
    }

    /// The timer is right if the clock was set back, and the clock if the machine was suspended.
    fn age(&self) -> Duration {
        let by_timer = self.age_when_seen.unwrap_or_default() + (time::now() - self.seen);
        by_timer.max(now().duration_since(self.time).unwrap_or_default())
    }
}
