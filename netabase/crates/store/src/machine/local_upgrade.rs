//! Upgrades rows that nothing else writes, without a log: those of a `Store`, and those of a rehearsal. It takes the same steps as a
//! cluster.

use std::sync::Arc;

use super::migration::{self, Migrator, Stage, StepRun};
use super::prepare::{self, Next, Preparer};
use super::versions::Versions;
use super::{convert, upgrade};
use crate::Error;
use crate::collections::HashSet;
use crate::schema::{Catalog, RecordId, RecordVtable};
use crate::storage::{Draft, StepFailure, Store};

/// The result of one call of [`LocalUpgrade::advance`].
#[derive(Debug)]
pub enum Progress {
    Continues,
    /// All is done, or records prevent the switch.
    Ended,
    StepFailed(StepFailure),
}

pub struct LocalUpgrade {
    migrator: Arc<Migrator>,
    preparer: Preparer,
    pub(super) versions: Versions,
    /// The record types whose rows were all tried.
    walked: HashSet<RecordId>,
}

impl LocalUpgrade {
    pub fn new(migrator: Arc<Migrator>, preparer: Preparer, versions: Versions) -> Self {
        LocalUpgrade { migrator, preparer, versions, walked: HashSet::default() }
    }

    /// Installs the next round, if there is one. Runs the user's code.
    pub fn advance(&mut self, store: &mut Store, run: StepRun) -> Result<Progress, Error> {
        let catalog = self.migrator.catalog();
        let view = store.view();
        let next = self.preparer.next(&view, catalog, false)?;
        let batch = if matches!(next, Next::Wait) { self.migrator.next(&view, run)? } else { None };
        // With a view, the round would copy the rows that it changes in memory.
        drop(view);

        let round = store.applied() + 1;
        let mut draft = store.draft();
        if let Next::Apply(command) = next {
            prepare::execute(catalog, catalog, &mut self.versions, &mut draft, &command, round)?;
            self.walked.clear();
        } else if let Some(batch) = &batch {
            let outcome =
                migration::execute(catalog, self.migrator.rules(), &mut self.versions, &mut draft, batch, round)?;
            outcome.map_err(|refusal| refusal.into_error(catalog))?;
        } else if let Some(record) = self.next_to_clean_up() {
            self.clean_up(&mut draft, record, round)?;
        } else {
            return Ok(Progress::Ended);
        }
        draft.install(round)?;

        let failure = batch.as_ref().and_then(|batch| batch.failure());
        Ok(failure.map_or(Progress::Continues, |failure| Progress::StepFailed(failure.clone())))
    }

    /// Returns the next record type whose rows must be converted or removed.
    fn next_to_clean_up(&self) -> Option<RecordId> {
        if self.versions.migration().is_some() {
            return None;
        }
        let is_due = |(record, _): &(RecordId, &RecordVtable)| {
            self.versions.get(*record).is_some_and(|stored| {
                self.is_retiring(*record) || (stored.is_converting() && !self.walked.contains(record))
            })
        };
        self.migrator.catalog().records().find(is_due).map(|(record, _)| record)
    }

    fn is_retiring(&self, record: RecordId) -> bool {
        self.migrator.catalog().record(record).is_some_and(|vtable| vtable.retired) && self.versions.is_retiring(record)
    }

    fn clean_up(&mut self, draft: &mut Draft<'_>, record: RecordId, round: u64) -> Result<(), Error> {
        let rules = self.migrator.rules();
        if self.is_retiring(record) {
            return upgrade::retire(rules, &mut self.versions, draft, record, round);
        }

        // The time is 0, since the caller has removed expired records before.
        convert::step(rules, &mut self.versions, draft, (record, 0), None)?;
        if self.versions.get(record).is_none_or(|after| !after.is_converting() || after.stuck().is_some()) {
            self.walked.insert(record);
        }
        Ok(())
    }

    /// Returns the error for the records that have prevented the switch, if there are any.
    pub fn refusal(&self) -> Option<Error> {
        let first = self.versions.preparation()?.violations.first()?;
        if let Err(error) = Stage::check_not_blocked(self.migrator.catalog(), &self.versions) {
            return Some(error);
        }

        let further = self.preparer.findings().further_reasons.iter().map(|reason| format!("\n- also {reason}"));
        let mut remedy = String::from_iter(further);
        remedy += "\nThis start has changed nothing. Correct the records with the program that last opened them";
        if first.can_step_correct() {
            remedy += ", or in a migration step (`Migrations::for_each`)";
        }
        Some(first.with_remedy(&remedy))
    }

    pub(super) fn migrator(&self) -> &Arc<Migrator> {
        &self.migrator
    }

    pub(super) fn growth_bytes(&self) -> u64 {
        self.preparer.findings().growth_bytes
    }

    pub fn into_versions(self) -> Versions {
        self.versions
    }
}

/// Returns whether a switch to this program, or one of its migration steps, has yet to come.
pub fn is_upgrade_pending(catalog: &Catalog, versions: &Versions) -> bool {
    let is_rising = |(record, newest): (&RecordId, &u8)| versions.active(*record) < Some(*newest);
    Stage::of(catalog, versions) != Stage::Finished || catalog.newest().iter().any(is_rising)
}
