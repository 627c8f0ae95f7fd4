//! Which migration steps are done, and how far the others are. This is one row of the replicated state.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::Error;
use crate::command::{NoteKind, Refusal, StepPosition, StepWrite};
use crate::machine::versions::Versions;
use crate::schema::{Catalog, RecordId, StepDeclaration, codec};
use crate::storage::{Rows, RowsExt as _, StepFailure, StoreError, Violations, layout};

/// The first byte of the row. No row with the versions of a record type begins with it.
const MARKER: u8 = 0;
/// The version of this row, and of the notes.
const VERSION: u8 = 1;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::machine) struct MigrationProgress {
    /// The ids of the steps.
    pub(in crate::machine) done: BTreeSet<RecordId>,
    pub(in crate::machine) running: Option<Migration>,
    /// For each type, the round that ended the last migration that paused it.
    pub(super) settled_rounds: BTreeMap<RecordId, u64>,
    /// The version of each type in that round, from protocol level 7 on. It follows the rest in the row, unless it is empty.
    #[serde(skip)]
    pub(super) settled_versions: BTreeMap<RecordId, u8>,
}

/// The steps that a switch has begun.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Migration {
    pub changed_round: u64,
    /// Those that are not done, in their order.
    pub(super) steps: Vec<PendingStep>,
    pub(super) paused: BTreeSet<RecordId>,
    /// The notes that may exist. Most steps leave none, and so search for none.
    pub(super) noted: BTreeSet<(NoteKind, RecordId)>,
    /// The result of the last attempt.
    pub failure: Option<StepFailure>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct PendingStep {
    pub(super) declaration: StepDeclaration,
    pub(super) position: StepPosition,
}

impl MigrationProgress {
    fn pending<'c>(&self, catalog: &'c Catalog) -> Vec<&'c StepDeclaration> {
        catalog.steps().iter().filter(|step| !catalog.former_steps().is_done(step, &self.done)).collect()
    }

    pub(in crate::machine) fn encode(&self) -> Bytes {
        let mut row = codec::encode(&(MARKER, VERSION, self)).expect("plain data always encodes");
        if !self.settled_versions.is_empty() {
            codec::encode_into(&self.settled_versions, &mut row).expect("plain data always encodes");
        }
        row.into()
    }

    pub(in crate::machine) fn decode(mut row: &[u8]) -> Result<MigrationProgress, Error> {
        let invalid = || StoreError::Damaged("the progress of the migration steps is invalid".to_owned()).into_error();
        let Ok((MARKER, VERSION, mut progress)) = codec::decode_from::<(u8, u8, MigrationProgress)>(&mut row) else {
            return Err(invalid());
        };
        if !row.is_empty() {
            progress.settled_versions = codec::decode(row).map_err(|_| invalid())?;
        }
        Ok(progress)
    }
}

impl Migration {
    pub fn current_step(&self) -> Option<&StepDeclaration> {
        self.steps.first().map(|step| &step.declaration)
    }

    pub fn visited_records(&self, step: &StepDeclaration) -> u64 {
        self.position(step).map_or(0, |position| position.visited_records)
    }

    pub(super) fn position(&self, wanted: &StepDeclaration) -> Option<&StepPosition> {
        self.steps.iter().find(|step| step.declaration == *wanted).map(|step| &step.position)
    }

    /// Returns the answer to a write that must not overtake the steps. After a failure, its wait would have no end.
    pub(in crate::machine) fn refusal(&self) -> Refusal {
        self.failure.as_ref().map_or(Refusal::Locked, |failure| Refusal::MigrationFailed { step: failure.step.clone() })
    }

    pub(in crate::machine) fn has_unchecked(&self, record: RecordId) -> bool {
        self.noted.contains(&(NoteKind::Unchecked, record))
    }

    pub(super) fn follow(&mut self, write: &StepWrite) {
        if let StepWrite::Note { kind, record, .. } = write {
            self.noted.insert((*kind, *record));
        }
    }
}

/// Returns the steps of a program that are not done, in their order.
pub fn pending_steps<'c>(catalog: &'c Catalog, versions: &Versions) -> Vec<&'c StepDeclaration> {
    versions.migration_progress().pending(catalog)
}

/// Fails if the program lacks a finished step, and has a pending one. That may be the same step, which must not run again.
pub(in crate::machine) fn check_step_names(catalog: &Catalog, versions: &Versions) -> Result<(), Error> {
    let Some(StepDeclaration { name, .. }) = pending_steps(catalog, versions).first() else { return Ok(()) };
    let is_named = |id: RecordId| catalog.former_steps().contains(id) || catalog.steps().iter().any(|it| it.id() == id);
    let lacking = versions.migration_progress().done.iter().filter(|id| !is_named(**id)).count();
    if lacking == 0 {
        return Ok(());
    }

    let reason = format!(
        "this program has the new step `{name}`, and lacks {lacking} that this database has finished. If you have renamed a step, \
         add `.renamed_from(\"its old name\")` after it. For each step that you have deleted, add `.deleted(\"its name\")`. No \
         record was changed"
    );
    Err(Error::Configuration { option: "migrations", reason })
}

/// Returns the version in which steps have last filled this type, or are filling it. A program with an earlier one may lack those fields.
pub fn filled_version(versions: &Versions, record: RecordId) -> Option<u8> {
    if versions.migration().is_some_and(|migration| migration.paused.contains(&record)) {
        return versions.active(record);
    }
    versions.migration_progress().settled_versions.get(&record).copied()
}

/// Whether the records of a type have all values that steps give them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Settled {
    /// The type is paused, the switch to this program will pause it, or a step may still fill a default in it.
    NotYet,
    /// Changes up to this round may lack such values. 0 if no migration has paused the type.
    InRound(u64),
}

impl Settled {
    pub fn of(catalog: &Catalog, rows: &dyn Rows, record: RecordId) -> Result<Settled, Error> {
        let Some(newest) = catalog.record(record).filter(|it| !it.eventual) else { return Ok(Settled::InRound(0)) };
        let row = rows.get(layout::MIGRATION_KEY)?;
        let progress = row.as_deref().map(MigrationProgress::decode).transpose()?.unwrap_or_default();
        if progress.running.as_ref().is_some_and(|migration| migration.paused.contains(&record)) {
            return Ok(Settled::NotYet);
        }

        let pending = progress.pending(catalog);
        if !pending.is_empty() {
            let is_rising = rows.versions_of(record)?.is_none_or(|(_, active)| active < newest.version);
            // An earlier release may have added a field, and a closure does not show to which types it writes.
            let may_have_defaults = newest.version > 1;
            if is_rising || may_have_defaults || pending.iter().any(|step| step.source() == Some(record)) {
                return Ok(Settled::NotYet);
            }
        }
        Ok(Settled::InRound(progress.settled_rounds.get(&record).copied().unwrap_or(0)))
    }
}

/// How the stored progress relates to the steps of one program.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Stage {
    Finished,
    /// No switch has begun these steps, or activated the versions that they write.
    BeforeSwitch,
    /// This program can continue the running migration.
    Running,
    /// The running migration has a step that this program lacks. Skipping it would erase the values that it copies.
    LacksStep(StepFailure),
}

impl Stage {
    pub fn of(catalog: &Catalog, versions: &Versions) -> Stage {
        let ours = pending_steps(catalog, versions);
        let Some(migration) = versions.migration() else {
            return if ours.is_empty() { Stage::Finished } else { Stage::BeforeSwitch };
        };

        let begun = Vec::from_iter(migration.steps.iter().map(|step| &step.declaration));
        if let Some(lacking) = begun.iter().find(|step| ours.iter().all(|own| own.name != step.name)) {
            let reason = "it is unfinished, and this program lacks it: pass it to `Start::migrations` or \
                          `Store::open_with_migrations`. To skip it, keep its name with a closure that does nothing";
            let step = lacking.name.clone();
            return Stage::LacksStep(StepFailure {
                step,
                record: lacking.source().unwrap_or(lacking.id()),
                key: None,
                reason: reason.to_owned(),
            });
        }

        let is_switched = catalog.newest().iter().all(|(record, newest)| versions.active(*record) >= Some(*newest));
        if is_switched && begun == ours { Stage::Running } else { Stage::BeforeSwitch }
    }

    /// Fails if the steps of this program wait for a switch that their names or the last check prevent.
    pub fn check_not_blocked(catalog: &Catalog, versions: &Versions) -> Result<(), Error> {
        check_step_names(catalog, versions)?;
        let Some(preparation) = versions.preparation() else { return Ok(()) };
        let Some(Violations { name, reason, .. }) = preparation.violations.first() else { return Ok(()) };
        if Stage::of(catalog, versions) != Stage::BeforeSwitch {
            return Ok(());
        }
        if let Some(failure) = &preparation.failed_step {
            return Err(failure.to_refusal());
        }

        let name = catalog.record(RecordId::named(name)).map_or(&**name, |_| catalog.rust_name(RecordId::named(name)));
        let step = pending_steps(catalog, versions).first().copied().or(catalog.steps().last());
        let reason = format!(
            "it cannot begin, because a `{name}` prevents the upgrade: {reason}. No record was changed, so do that with the \
             previous program"
        );
        Err(Error::MigrationFailed { step: step.map(|step| step.name.clone()).unwrap_or_default(), key: None, reason })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The fixture of this row.
    #[test]
    fn stored_progress_stays_valid() {
        let row =
            [0, 1, 1, 5, 1, 9, 1, 1, b's', 7, 1, 1, 4, 3, 1, 7, 1, 2, 7, 1, 1, b's', 7, 1, 1, b'k', 1, b'r', 1, 7, 6];
        let record = RecordId(7);
        let declaration = StepDeclaration::new("s".into(), Some(record));
        let position = StepPosition { after: Some(Bytes::from_static(&[4])), visited_records: 3 };
        let migration = Migration {
            changed_round: 9,
            steps: vec![PendingStep { declaration, position }],
            paused: [record].into(),
            noted: [(NoteKind::RetiredValues, record)].into(),
            failure: Some(StepFailure { step: "s".into(), record, key: Some("k".into()), reason: "r".into() }),
        };
        let progress = MigrationProgress {
            done: [RecordId(5)].into(),
            running: Some(migration),
            settled_rounds: [(record, 6)].into(),
            settled_versions: BTreeMap::new(),
        };

        assert_eq!(MigrationProgress::decode(&row).unwrap(), progress);
        assert_eq!(progress.encode(), row[..]);

        let row = [&row[..], &[1, 7, 2]].concat();
        let progress = MigrationProgress { settled_versions: [(record, 2)].into(), ..progress };
        assert_eq!(MigrationProgress::decode(&row).unwrap(), progress);
        assert_eq!(progress.encode(), row[..]);
    }
}
