//! The task that prepares schema upgrades and runs migration steps while this node leads (`machine::prepare`, `machine::migration`).

use std::sync::{Arc, Weak};
use std::time::Duration;

use tokio::sync::watch;

use super::rehearsal;
use super::volume::Volume;
use crate::cluster::Submitter;
use crate::command::{Action, PrepareStep};
use crate::consensus::{LocalStatus, Replica};
use crate::error::{Error, Result};
use crate::level::Level;
use crate::machine::{
    Branch, DifferentPrograms, Migrator, Next, Preparer, Rehearsal, Rehearsals, Step, StepRun, Verdict, WriteRules,
    upgrade_plan,
};
use crate::schema::Catalog;
use crate::storage::View;
use crate::tasks::{self, time};

/// The least pause if there is nothing to do, so that a busy node does not wake this task in each round.
const PAUSE: Duration = Duration::from_millis(25);
/// How often the records that were written during a trial, or that violate the new version, are checked.
const REPORT_INTERVAL: Duration = Duration::from_secs(30);
/// After a failed rehearsal, the leader pauses for at least this many times as long as that took.
const REHEARSAL_PAUSE_FACTOR: u32 = 10;
/// How often a failed migration step is tried again.
const RETRY_INTERVAL: Duration = Duration::from_secs(30);

pub(super) struct Upgrader {
    pub(super) catalog: Catalog,
    pub(super) steps: Vec<Step>,
    pub(super) record_bytes_max: usize,
    pub(super) is_trial: bool,
    pub(super) rehearsals: Rehearsals,
    pub(super) volume: Arc<dyn Volume>,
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
        // The next step depends on the rules under which it will be applied. The first entry of this leader activates them.
        if versions.level() < Level::NEWEST {
            return false;
        }

        versions.preparation().is_some()
            || versions.migration().is_some()
            || upgrade_plan(&self.catalog, &*replica.roster(), &versions).is_some()
    }

    /// Returns when there is no upgrade, or this node no longer leads.
    async fn prepare(&self) -> Result<()> {
        if !self.has_work() {
            return Ok(());
        }
        let mut preparer = Preparer::new(&self.catalog, self.record_bytes_max, self.is_trial, self.rehearsals);
        let mut report_due_at = time::now() + REPORT_INTERVAL;
        let rules = WriteRules::new(&self.catalog);
        let migrator = Arc::new(Migrator::new(&self.catalog, rules, &self.steps, self.record_bytes_max));
        let mut retry_at = time::now();
        while self.has_work() {
            let replica = self.replica.upgrade().ok_or(Error::ShutDown)?;
            let view = replica.machine().views().view();
            let roster = replica.roster();
            drop(replica);

            let began_at = time::now();
            let is_report_old = began_at >= report_due_at;
            let has_other_program = self.local_status.borrow().has_other_program;
            let choose = move || {
                let next =
                    preparer.next(&view, if has_other_program { &DifferentPrograms } else { &*roster }, is_report_old);
                (next, preparer)
            };
            let next;
            (next, preparer) = tasks::spawn_blocking(choose).await?;
            let next = match next? {
                Next::Rehearse(view) => self.rehearse(&view, &migrator, &mut preparer).await?,
                other => other,
            };
            let Next::Apply(command) = next else {
                if !self.migrate(&migrator, &mut retry_at).await? {
                    time::sleep(PAUSE).await;
                }
                continue;
            };

            if let PrepareStep::Report { violations, .. } | PrepareStep::ReportFailure { violations, .. } =
                &command.step
            {
                report_due_at = time::now() + REPORT_INTERVAL.max((time::now() - began_at) * REHEARSAL_PAUSE_FACTOR);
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

    /// Returns the report of a failure. Gives up if this node no longer leads.
    async fn rehearse(&self, view: &View, migrator: &Arc<Migrator>, preparer: &mut Preparer) -> Result<Next> {
        let branch = Branch::of(view.clone())?;
        let room = rehearsal::room_of(&self.volume, &self.catalog, &branch)?;
        let mut running = Box::new(Rehearsal::new(branch, Arc::clone(migrator), preparer.for_rehearsal(), room)?);
        while self.has_work() {
            let verdict;
            (running, verdict) = rehearsal::advance(running).await?;
            let failure = match verdict {
                Ok(None) => continue,
                Ok(Some(Verdict::Passed)) => None,
                // The next pass finds those records, too.
                Ok(Some(Verdict::Violated(_))) => break,
                Ok(Some(Verdict::StepFailed(failure) | Verdict::BegunStepFailed(failure))) => Some(failure),
                Err(error) => Some(running.failure_from(&error).ok_or(error)?),
            };
            return preparer.on_rehearsal(view, failure);
        }
        Ok(Next::Wait)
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
        let run = if time::now() >= *retry_at { StepRun::Retry } else { StepRun::Usual };
        let Some(command) = tasks::spawn_blocking(move || migrator.next(&view, run)).await?? else {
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
