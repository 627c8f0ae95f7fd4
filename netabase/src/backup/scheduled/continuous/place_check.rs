//! Finds other nodes that write to the series of this one, and objects of it that were deleted.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::sync::Notify;

use super::own_names::{Difference, OwnNames};
use crate::backup::place::{Name, Place};
use crate::backup::scheduled::lineage::Lineage;
use crate::backup::scheduled::now;
use crate::error::Result;
use crate::sync::lock;
use crate::tasks::time;

/// A node that uploads checks the place after this many delays.
const CHECK_DELAYS: u32 = 6;
/// A node that has restored itself makes so many checks also without uploads, since its predecessor may stop later.
const FIRST_CHECKS: usize = 10;

const SHARED_SERIES: &str = "another process writes the series of this node, so a restore may have its records: stop the node that runs on \
    a copy of this directory, or give it another place for its backups";

#[derive(Debug)]
pub(super) struct PlaceCheck {
    place: Place,
    lineage: Arc<Lineage>,
    own_names: Mutex<OwnNames>,
    /// As of the last check.
    is_series_shared: AtomicBool,
    increment_uploaded: Notify,
}

impl PlaceCheck {
    pub(super) fn new(place: Place, lineage: Arc<Lineage>) -> Self {
        PlaceCheck {
            place,
            lineage,
            own_names: Mutex::new(OwnNames::new(now())),
            is_series_shared: AtomicBool::new(false),
            increment_uploaded: Notify::new(),
        }
    }

    /// Call it before the upload of this object begins.
    pub(super) fn on_named(&self, name: &Name) {
        lock(&self.own_names).add(name);
    }

    pub(super) fn on_uploaded(&self, name: &Name) {
        lock(&self.own_names).on_uploaded(name);
        if !name.is_full() {
            self.increment_uploaded.notify_one();
        }
    }

    pub(super) fn failure(&self) -> Option<&'static str> {
        self.is_series_shared.load(Ordering::Relaxed).then_some(SHARED_SERIES)
    }

    /// Calls `on_lost` whenever the increments cannot continue. A check that fails is repeated after the next upload.
    pub(super) async fn run(&self, delay: Duration, on_lost: impl Fn()) {
        let first_checks = if self.lineage.predecessor.is_some() { FIRST_CHECKS } else { 0 };
        for check in 0.. {
            let is_reporting = self.lineage.rival().is_some() || self.failure().is_some();
            if check >= first_checks && !is_reporting {
                self.increment_uploaded.notified().await;
            }
            if let Err(error) = self.check_series(&on_lost).await.and(self.lineage.check_predecessor().await) {
                tracing::debug!(%error, "the place of the backups cannot be checked");
            }
            time::sleep(delay * CHECK_DELAYS).await;
        }
    }

    async fn check_series(&self, on_lost: &impl Fn()) -> Result<()> {
        let has_note = self.lineage.read_notes().await?;
        let Some(first_number) = lock(&self.own_names).first_number else { return Ok(()) };
        let uploaded = lock(&self.own_names).uploaded();
        let listed = self.place.names_from(&self.lineage.series, first_number).await?;

        let difference = lock(&self.own_names).compare(&listed, &uploaded);
        self.is_series_shared.store(difference == Some(Difference::Foreign), Ordering::Relaxed);
        if difference.is_some() || !has_note {
            let reason = self.failure().unwrap_or("objects of this series were deleted");
            tracing::error!(reason, "the increments cannot continue: a full backup follows");
            on_lost();
        }
        Ok(())
    }
}
