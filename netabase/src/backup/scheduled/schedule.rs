//! The task that writes the full backups, and deletes what no kept one needs.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;

use super::continuous::Continuous;
use super::lineage::Lineage;
use super::phase::{Phase, Phases};
use super::progress::Progress;
use super::{BackedUpNode, BackupPlan, RETRY_DELAY_MIN, describe};
use crate::backup::encryption::AGE_MAGIC;
use crate::backup::format::{BackupParts, BackupSource};
use crate::backup::place::{Inventory, Kind, Name, NewBackup, Object, Series};
use crate::error::Result;
use crate::tasks::time;

/// Timers stand still while a machine is suspended, so the schedule also reads the clock this often.
const CLOCK_INTERVAL: Duration = Duration::from_secs(60);
const RETRY_DELAY_MAX: Duration = Duration::from_secs(600);
/// How often to check whether the views of the node have the rows of the last increment.
const VIEW_POLL_INTERVAL: Duration = Duration::from_millis(5);

pub(super) struct Schedule {
    pub(super) plan: BackupPlan,
    pub(super) node: BackedUpNode,
    pub(super) lineage: Arc<Lineage>,
    pub(super) continuous: Option<Arc<Continuous>>,
    pub(super) progress: watch::Sender<Progress>,
    pub(super) phases: Phases,
}

impl Schedule {
    pub(super) async fn run(self) {
        let retry_delay_max =
            self.continuous.as_ref().map_or(RETRY_DELAY_MAX, |continuous| continuous.retry_delay_max());
        let mut retry_delay = RETRY_DELAY_MIN;
        loop {
            let began = time::now();
            let is_last = self.phases.has_reached(Phase::Finishing);
            let failure = self.back_up_if_due().await.err().map(describe);
            if failure.is_some() && self.phases.has_reached(Phase::Cancelled) {
                tracing::warn!("the node stops before its backup is complete: the next start repeats the backup");
                return;
            }

            // A store cannot reuse space during a backup, so backups take at most half of the time.
            let mut pause = time::now() - began;
            if let Some(reason) = &failure {
                tracing::error!(reason, "a scheduled backup has failed");
                pause = pause.max(retry_delay.min(self.plan.interval));
                retry_delay = (retry_delay * 2).min(retry_delay_max);
            } else {
                retry_delay = RETRY_DELAY_MIN;
            }
            self.progress.send_modify(|progress| progress.failure = failure);

            let is_due = self.phases.until(Phase::Finishing, self.wait_until_due(pause)).await.is_ok();
            if !is_due && (is_last || !self.has_gap()) {
                return;
            }
        }
    }

    fn has_gap(&self) -> bool {
        self.continuous.as_ref().is_some_and(|continuous| continuous.has_gap())
    }

    async fn wait_until_due(&self, pause: Duration) {
        time::sleep(pause).await;
        if !self.progress.borrow().has_backup() {
            return;
        }

        let scheduled = async {
            loop {
                let pause = self.progress.borrow().time_until_due().min(CLOCK_INTERVAL);
                if pause.is_zero() {
                    return;
                }
                time::sleep(pause).await;
            }
        };
        let Some(continuous) = &self.continuous else { return scheduled.await };
        tokio::select! {
            biased;
            () = scheduled => {}
            () = continuous.full_backup_needed() => {}
        }
    }

    async fn back_up_if_due(&self) -> Result<()> {
        let mut inventory = self.list().await?;
        let series = inventory.entry(&self.lineage.series);
        let is_last_plain = self.warn_of_plain_backups(series).await?;

        let has_backup = self.progress.borrow().has_backup();
        let kind = if is_last_plain || self.progress.borrow().time_until_due().is_zero() {
            Kind::Scheduled
        } else if !has_backup || self.continuous.as_ref().is_some_and(|continuous| continuous.needs_full_backup()) {
            Kind::Extra
        } else {
            return Ok(());
        };
        let is_left_over =
            |name: &Name| !self.continuous.as_ref().is_some_and(|continuous| continuous.is_uploading(name));
        self.delete(series.unfinished(is_left_over)).await?;

        let (parts, name) = self.phases.until(Phase::Cancelled, self.take_records(series, kind)).await??;
        let round = parts.round();
        let bytes = self.write(parts, &name).await?;
        tracing::info!(file = %self.plan.place.path(&name.to_string()).display(), "wrote a scheduled backup");
        if let Some(continuous) = &self.continuous {
            continuous.on_full_backup(&name, round, bytes);
        }

        series.objects.push(Object { name: name.clone(), bytes });
        let deleted = self.delete_expired(&inventory).await;
        self.progress.send_modify(|progress| {
            progress.set_last(&self.plan.place, Some(&name));
            if kind == Kind::Scheduled {
                progress.set_last_scheduled(&self.plan.place, Some(&name));
            }
        });
        deleted
    }

    /// The place may have been emptied or mounted since the last attempt.
    async fn list(&self) -> Result<Inventory> {
        let listed = self.plan.place.run(|objects| Ok((objects.prepare()?, Inventory::load(objects)?)));
        let (is_on_data_disk, mut inventory) = self.phases.until(Phase::Cancelled, listed).await??;
        if is_on_data_disk && !self.progress.borrow().is_on_data_disk {
            let folder = self.plan.place.path("");
            tracing::warn!(folder = %folder.display(), "the backups are on the disk of this node: use another disk, or a bucket");
        }
        let noted = self.phases.until(Phase::Cancelled, self.lineage.write_note(&mut inventory)).await?;

        let series = inventory.entry(&self.lineage.series);
        if let Some(continuous) = &self.continuous {
            continuous.on_listed(series);
        }
        let last = series.full_backups().next_back().map(|object| object.name.clone());
        self.progress.send_modify(|progress| {
            progress.set_last(&self.plan.place, last.as_ref());
            progress.set_last_scheduled(&self.plan.place, self.lineage.scheduled(&inventory).pop());
            progress.is_on_data_disk = is_on_data_disk;
        });
        noted.map(|()| inventory)
    }

    /// Finds the backups from before the series got recipients. Returns whether the last one is among them.
    async fn warn_of_plain_backups(&self, series: &Series) -> Result<bool> {
        if self.plan.encryption.0.is_none() {
            return Ok(false);
        }
        let names = Vec::from_iter(series.full_backups().map(|object| object.name.to_string()));
        let last = names.last().cloned();
        let plain = self.plan.place.run(|objects| {
            let is_plain = |name: &String| {
                objects
                    .read(name, AGE_MAGIC.len() as u64)
                    .is_ok_and(|start| start.is_some_and(|start| start != AGE_MAGIC))
            };
            Ok(Vec::from_iter(names.into_iter().filter(is_plain)))
        });
        let plain = self.phases.until(Phase::Cancelled, plain).await??;

        if let Some(last) = plain.last() {
            tracing::warn!(
                count = plain.len(),
                last,
                "earlier backups are not encrypted: delete them once a later one restores"
            );
        }
        Ok(last.is_some() && last.as_ref() == plain.last())
    }

    /// Returns the records, and the name of their backup.
    async fn take_records(&self, series: &Series, kind: Kind) -> Result<(BackupParts<BackupSource>, Name)> {
        self.node.confirm_current().await?;
        if !self.progress.borrow().has_backup() {
            let started = self.progress.borrow().started;
            self.node.wait_for_first_fetch(started).await?;
        }
        let Some(continuous) = &self.continuous else {
            return Ok((self.node.parts()?, self.lineage.name(series.last_number().saturating_add(1), kind)));
        };

        let _pause = continuous.pause().await;
        continuous.restart_if_broken();
        loop {
            let parts = self.node.parts()?;
            if let Some(name) = continuous.begin_full_backup(parts.map(|(_, rows)| rows.round()), kind) {
                return Ok((parts, name));
            }
            drop(parts);
            time::sleep(VIEW_POLL_INTERVAL).await;
        }
    }

    async fn write(&self, parts: BackupParts<BackupSource>, name: &Name) -> Result<u64> {
        let views = Vec::from_iter(parts.iter().map(|(_, rows)| rows.held_view()));
        let backup = NewBackup { parts, encryption: self.plan.encryption.clone() };
        let phases = self.phases.clone();
        let name = name.to_string();
        let written = self.plan.place.run_in_background(move |objects| {
            objects.put_backup(&name, backup, &|| !phases.has_reached(Phase::Cancelled))
        });

        let mut written = pin!(written);
        if let Ok(result) = self.phases.until(Phase::Cancelled, &mut written).await {
            return result;
        }
        // A thread that hangs on a network share must not keep the files of the node open.
        views.into_iter().for_each(|view| view.revoke());
        written.await
    }

    async fn delete_expired(&self, inventory: &Inventory) -> Result<()> {
        for names in self.lineage.expired(inventory, self.plan.keep) {
            self.delete(names).await?;
        }
        Ok(())
    }

    async fn delete(&self, names: Vec<String>) -> Result<()> {
        if names.is_empty() {
            return Ok(());
        }
        self.plan.place.run(move |objects| objects.delete(&names)).await
    }
}
