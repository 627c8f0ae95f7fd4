//! The task that prepares schema upgrades and runs migration steps while this node leads (`machine::prepare`, `machine::migration`).

use std::sync::{Arc, Weak};
use std::time::Duration;

use tokio::sync::watch;

use crate::cluster::Submitter;
use crate::command::{Action, PrepareStep};
use crate::consensus::{LocalStatus, Replica};
use crate::error::{Error, Result};
use crate::level::Level;
use crate::machine::{DifferentPrograms, Migrator, Preparer, Step, WriteRules, upgrade_plan};
use crate::schema::Catalog;
use crate::tasks::{self, time};

/// The least pause if there is nothing to do, so that a busy node does not wake this task in each round.
const PAUSE: Duration = Duration::from_millis(25);
/// How often the records that were written during a trial, or that violate the new version, are checked.
const REPORT_INTERVAL: Duration = Duration::from_secs(30);
/// How often a failed migration step is tried again.
const RETRY_INTERVAL: Duration = Duration::from_secs(30);

pub(super) struct Upgrader {
    pub(super) catalog: Catalog,
    pub(super) steps: Vec<Step>,
    pub(super) record_bytes_max: usize,
    pub(super) is_trial: bool,
    pub(super) replica: Weak<Replica>,
    pub(super) submitter: Arc<Submitter>,
    pub(super) local_status: watch::Receiver<LocalStatus>,
}

impl Upgrader {
    pub(super) async fn run(mut self) {
        loop {
            if let Err(error) = self.prepare().await {
                tracing::debug!(%error, "the check of a schema upgrade failed, and starts over");
            } else if self.local_status.changed().await.is_err() {
                return;
            }
            time::sleep(PAUSE).await;
        }
    }

    fn has_work(&self) -> bool {
        let Some(replica) = self.replica.upgrade().filter(|_| self.local_status.borrow().leads) else { return false };
        let versions = replica.versions();
        let needed_level = if self.steps.is_empty() { Level::THIRD } else { Level::FIFTH };
        versions.preparation().is_some()
            || versions.migration().is_some()
            || (versions.level() >= needed_level
                && upgrade_plan(&self.catalog, &*replica.roster(), &versions).is_some())
    }

    /// Returns when there is no upgrade, or this node no longer leads.
    async fn prepare(&self) -> Result<()> {
        if !self.has_work() {
            return Ok(());
        }
        let mut preparer = Preparer::new(&self.catalog, self.record_bytes_max, self.is_trial);
        let mut reported_at = time::now();
        let rules = WriteRules::new(&self.catalog);
        let migrator = Arc::new(Migrator::new(&self.catalog, rules, &self.steps, self.record_bytes_max));
        let mut retry_at = time::now();
        while self.has_work() {
            let replica = self.replica.upgrade().ok_or(Error::ShutDown)?;
            let view = replica.machine().views().view();
            let roster = replica.roster();
            drop(replica);

            let is_report_old = time::now() >= reported_at + REPORT_INTERVAL;
            let has_other_program = self.local_status.borrow().has_other_program;
            let next = move || {
                let command =
                    preparer.next(&view, if has_other_program { &DifferentPrograms } else { &*roster }, is_report_old);
                (command, preparer)
            };
            let command;
            (command, preparer) = tasks::spawn_blocking(next).await?;
            let Some(command) = command? else {
                if !self.migrate(&migrator, &mut retry_at).await? {
                    time::sleep(PAUSE).await;
                }
                continue;
            };

            if let PrepareStep::Report { violations, .. } = &command.step {
                reported_at = time::now();
                for found in violations {
                    tracing::warn!(
                        record = found.name,
                        found.records,
                        found.reason,
                        "some records prevent the schema upgrade"
                    );
                }
            }
            Arc::clone(&self.submitter).submit(Action::Prepare(Arc::new(command))).await?;
        }
        Ok(())
    }

    /// Submits the next command of a migration, and returns whether there was one.
    async fn migrate(&self, migrator: &Arc<Migrator>, retry_at: &mut time::Instant) -> Result<bool> {
        let replica = self.replica.upgrade().ok_or(Error::ShutDown)?;
        if replica.versions().migration().is_none() {
            return Ok(false);
        }
        let view = replica.machine().views().view();
        drop(replica);

        let migrator = Arc::clone(migrator);
        let retries = time::now() >= *retry_at;
        let Some(command) = tasks::spawn_blocking(move || migrator.next(&view, retries)).await?? else {
            return Ok(false);
        };
        if let Some(failure) = command.failure() {
            *retry_at = time::now() + RETRY_INTERVAL;
            tracing::error!(failure.step, failure.key, failure.reason, "a migration step has failed");
        }
        Arc::clone(&self.submitter).submit(Action::Migrate(Arc::new(command))).await?;
        Ok(true)
    }
}
