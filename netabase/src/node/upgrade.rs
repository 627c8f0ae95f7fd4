//! Shows the plan of a schema upgrade, and waits for its check or its switch.

use std::sync::Arc;
use std::time::Duration;

use super::Node;
use crate::command::{Action, MigrationChange, MigrationCommand, PrepareCommand, PrepareStep};
use crate::consensus::{Replica, member_id};
use crate::error::{Error, Result};
use crate::eventual::{EventualRecords, stuck_reasons, stuck_records};
use crate::machine::{PlannedChange, Stage, VIOLATIONS_MAX, awaits_unchecked, planned_changes, upgrade_plan};
use crate::read::long::patiently;
use crate::schema::evolution::{Phase, Upgrade};
use crate::schema::{Plan, RecordId};
use crate::storage::RowsExt;
use crate::tasks::time;

const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// A node announces its program shortly after its start has returned.
const ANNOUNCEMENT_TIMEOUT: Duration = Duration::from_secs(3);
/// Twice the time between two greetings of a client.
const CLIENTS_DELAY: Duration = Duration::from_secs(1);

/// Makes the eventually consistent writes of a node follow the active versions.
pub(super) fn follow_rollout(
    records: &EventualRecords,
    replica: &Arc<Replica>,
    is_trial: bool,
    record_bytes_max: usize,
) {
    let replica = Arc::downgrade(replica);
    let catalog = records.catalog().clone();
    records.follow_rollout(move |record| {
        // Most writes need not wait for the lock of the machine.
        catalog.record(record).filter(|vtable| is_trial || vtable.before.is_some())?;
        let active = replica.upgrade()?.machine().versions().active(record);
        let phase = if is_trial { Phase::Trial } else { Phase::Pending };
        Some(Upgrade { active, phase, record_bytes_max })
    });
}

/// The calls that check and finish an upgrade, and wait for its migration steps.
#[derive(Clone, Copy)]
pub(crate) struct Upgrades<'n> {
    pub(super) node: &'n Node,
}

impl Upgrades<'_> {
    pub(crate) async fn planned_changes(self) -> Result<Vec<PlannedChange>> {
        self.node.confirm_reads().await?;
        let catalog = self.node.program().catalog.clone();
        let record_bytes_max = self.node.program().record_bytes_max;
        let copy = self.node.eventual()?.map(|exchanged| exchanged.records.view());
        patiently(self.node.view()?, move |view| {
            let mut changes = planned_changes(view, &catalog, record_bytes_max)?;
            for change in &mut changes {
                let record = RecordId::named(&change.name);
                let Some((copy, vtable)) = copy.as_ref().zip(catalog.record(record).filter(|it| it.eventual)) else {
                    continue;
                };
                for reason in stuck_reasons(copy, record)? {
                    change.violating_records += 1;
                    change.violations.push(reason?);
                    change.violations.truncate(VIOLATIONS_MAX);
                }
                change.records = copy.count(&Plan::all(record), vtable)? + change.violating_records;
            }
            Ok(changes)
        })
        .await
    }

    /// Checks the records against this program. With `finishes`, also ends the trial. Fails if a node runs an older program.
    pub(crate) async fn upgrade(self, finishes: bool) -> Result<()> {
        self.node.confirm_reads().await?;
        let deadline = time::now() + ANNOUNCEMENT_TIMEOUT;
        while let Err(error) = self.check_all_programs_are_new() {
            if time::now() >= deadline {
                return Err(error);
            }
            time::sleep(POLL_INTERVAL).await;
        }

        self.check_other_records().await?;
        self.wait_for_upgrade(finishes).await?;
        // That wait also ends if a node returns to the old program.
        self.check_all_programs_are_new()?;
        let versions = self.node.replica()?.versions();
        let has_failed_step = versions.migration().is_some_and(|migration| migration.failure.is_some());
        if finishes || has_failed_step {
            self.wait_for_begun_steps().await?;
        }
        if !finishes {
            return self.check_other_records().await;
        }

        // Until its next greeting, a client writes through `into`, which may drop values.
        if self.node.program().catalog.records().any(|(_, vtable)| !vtable.follows_by_attributes(1)) {
            time::sleep(CLIENTS_DELAY).await;
        }
        Ok(())
    }

    /// Fails for a record that the leader's check does not report: an eventually consistent one, or one that a switch has left behind.
    async fn check_other_records(self) -> Result<()> {
        if let Some(exchanged) = self.node.eventual()? {
            for (record, vtable) in
                self.node.program().catalog.records().filter(|(_, vtable)| vtable.eventual && !vtable.retired)
            {
                if let Some((records, reason)) = stuck_records(&exchanged.records.view(), record)? {
                    return Err(Error::ConversionStuck { record: vtable.name.to_owned(), records, reason });
                }
            }
        }
        while awaits_unchecked(&self.node.view()?, &self.node.program().catalog)? {
            self.pause().await?;
        }
        Ok(())
    }

    fn check_all_programs_are_new(self) -> Result<()> {
        let replica = self.node.replica()?;
        let roster = replica.roster();
        let versions = replica.versions();
        let are_all_ready = self.node.program().catalog.records().all(|(record, vtable)| {
            let active = versions.active(record);
            if vtable.retired {
                active.is_none() || roster.has_retired(record)
            } else {
                roster.readable(record).max(active) >= Some(vtable.version)
            }
        });

        // The node that was asked may be the old one.
        let own = roster.member(&member_id(&self.node.peer_id())).map(|member| &member.reads);
        if !are_all_ready
            || self.node.program().catalog.steps().iter().any(|step| roster.readable(step.id()).is_none())
            || self.node.local_status().has_other_program
            || roster.members().any(|(_, member)| member.role.is_node() && Some(&member.reads) != own)
        {
            let reason = "the nodes run different programs: start the new one on every node, then retry".to_owned();
            return Err(Error::InvalidCall { call: "upgrade", reason });
        }
        Ok(())
    }

    /// Waits for a report that covers all earlier writes. With `finishes`, approves the upgrade, and waits for its switch.
    pub(super) async fn wait_for_upgrade(self, finishes: bool) -> Result<()> {
        // A report from before the call may be that of another program.
        let since = self.node.replica()?.applied() + 1;
        loop {
            let versions = self.node.replica()?.versions();
            let plan = upgrade_plan(&self.node.program().catalog, &*self.node.replica()?.roster(), &versions);
            if plan.is_none() || self.node.local_status().has_other_program {
                return Ok(());
            }

            if let Some(preparation) =
                versions.preparation().filter(|it| it.is_checking() && Some(&it.plan) == plan.as_ref())
            {
                match preparation.refusal() {
                    _ if preparation.checked_round < Some(since) => {}
                    Some(refusal) => return Err(refusal),
                    None if !finishes => return Ok(()),
                    None => {}
                }
                if preparation.requested_round < since || (finishes && !preparation.is_approved) {
                    let request =
                        PrepareCommand { run: preparation.run, step: PrepareStep::Request { approves: finishes } };
                    self.node.submit(Action::Prepare(Arc::new(request))).await?;
                }
            }

            self.pause().await?;
        }
    }

    async fn pause(self) -> Result<()> {
        time::sleep(POLL_INTERVAL).await;
        // This ends a wait if the majority is lost.
        self.node.confirm_reads().await
    }

    /// Waits for the rollout, the switch and the steps. The leader runs them (`upgrader`).
    pub(crate) async fn wait_for_migrations(self) -> Result<()> {
        while self.wait_for_begun_steps().await? != Stage::Finished {
            self.pause_while_running().await?;
        }
        Ok(())
    }

    /// Returns [`Stage::Finished`], or [`Stage::BeforeSwitch`] if the steps wait for other nodes or for the end of a trial.
    pub(super) async fn wait_for_begun_steps(self) -> Result<Stage> {
        let mut has_retried = false;
        loop {
            let versions = self.node.replica()?.versions();
            match Stage::of(&self.node.program().catalog, &versions) {
                Stage::Finished => return Ok(Stage::Finished),
                Stage::BeforeSwitch => return self.check_steps_can_begin().await.map(|()| Stage::BeforeSwitch),
                Stage::LacksStep(failure) => return Err(failure.to_error()),
                Stage::Running => {}
            }

            if let Some(migration) = versions.migration()
                && let Some(failure) = &migration.failure
            {
                if has_retried {
                    return Err(failure.to_error());
                }
                // The failure may be that of a program that was corrected since.
                let retry = MigrationCommand { changed_round: migration.changed_round, change: MigrationChange::Retry };
                self.node.submit(Action::Migrate(Arc::new(retry))).await?;
                has_retried = true;
            }
            if let Some(reason) = self.node.submitter().space_error() {
                return Err(Error::Storage { reason, source: None });
            }
            self.pause_while_running().await?;
        }
    }

    async fn check_steps_can_begin(self) -> Result<()> {
        let check = || Stage::check_not_blocked(&self.node.program().catalog, &self.node.replica()?.versions());
        // A trial exists to find and correct such records.
        if self.node.program().is_trial || check().is_ok() {
            return Ok(());
        }
        // The last report may be older than a correction.
        match self.wait_for_upgrade(false).await {
            Err(Error::ConversionStuck { .. }) => check(),
            checked => checked,
        }
    }

    async fn pause_while_running(self) -> Result<()> {
        match time::timeout(POLL_INTERVAL, self.node.reason_of_end()).await {
            Ok(reason) => Err(reason),
            Err(_) => Ok(()),
        }
    }
}
