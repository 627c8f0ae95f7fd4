//! Makes the next command of a migration, on the leader and in a `Store`. It runs the user's closures.

use std::fmt;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use super::batch::{Program, StepBatch, StepRecord};
use super::progress::{Migration, PendingStep, Stage};
use crate::batch_size::batch_size;
use crate::collections::HashMap;
use crate::command::{Action, BatchEnd, MigrationChange, MigrationCommand, NoteKind, StepFailure, StepWrite};
use crate::error::{Error, Result};
use crate::machine::versions::Versions;
use crate::machine::write_rules::WriteRules;
use crate::schema::{After, Catalog, Plan, RecordId, StepDeclaration, ValueVersion};
use crate::storage::{Rows, RowsExt, View, layout, panic_message};

/// A batch ends after the record with which it reaches one of these. It delays the rounds after it.
const BATCH_RECORDS: usize = 2_048;
const BATCH_BYTES: usize = 256 << 10;
const BATCH_SLOW_CALLS: usize = 256;
/// The most bytes of a command besides its writes, its key and its failure.
const HEAD_BYTES: usize = 32;
/// The reason of a failure is replicated state.
const REASON_CHARS_MAX: usize = 1_000;

type Closure = dyn Fn(&mut StepBatch, StepRecord) -> Result<()> + Send + Sync;

/// A migration step, without the types of the user.
#[derive(Clone)]
pub struct Step {
    pub declaration: StepDeclaration,
    pub closure: Arc<Closure>,
}

impl fmt::Debug for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.declaration.name.fmt(f)
    }
}

/// It has no state of its own, so any node can continue a migration.
#[derive(Debug)]
pub struct Migrator {
    program: Arc<Program>,
    steps: Vec<Step>,
}

impl Migrator {
    /// The catalog must declare these steps.
    pub fn new(catalog: &Catalog, rules: WriteRules, steps: &[Step], record_bytes_max: usize) -> Migrator {
        Migrator {
            program: Arc::new(Program { catalog: catalog.clone(), rules, record_bytes_max }),
            steps: steps.to_vec(),
        }
    }

    /// Returns `None` if there is nothing to do now. With `retries`, also continues after a failure. Call it on a thread that may block.
    pub fn next(&self, view: &View, retries: bool) -> Result<Option<MigrationCommand>> {
        let versions = Versions::load(view)?;
        let Some(migration) = versions.migration().filter(|migration| retries || migration.failure.is_none()) else {
            return Ok(None);
        };

        let change = match (Stage::of(&self.program.catalog, &versions), migration.steps.first()) {
            (Stage::Finished | Stage::BeforeSwitch, _) => return Ok(None),
            (Stage::LacksStep(failure), _) => failed(failure),
            (Stage::Running, None) => self.remove_notes(view, &versions, migration)?,
            (Stage::Running, Some(step)) => self.run_batch(view, &versions, migration, step).unwrap_or_else(|error| {
                failed(self.failure(&step.declaration.name, step.declaration.source, None, &error.to_string()))
            }),
        };
        Ok(Some(MigrationCommand { changed_round: migration.changed_round, change }))
    }

    fn run_batch(
        &self,
        view: &View,
        versions: &Versions,
        migration: &Migration,
        PendingStep { declaration, position }: &PendingStep,
    ) -> Result<MigrationChange> {
        let step =
            self.steps.iter().find(|step| step.declaration == *declaration).expect("the catalog declares these steps");
        let source = declaration.source;
        let plan = Plan { after: position.after.as_ref().map(|key| After::Key(key.to_vec())), ..Plan::all(source) };
        let bytes_max = Action::bytes_max(self.program.record_bytes_max) - HEAD_BYTES;

        let mut batch = StepBatch::new(&self.program, view, versions, migration, declaration);
        let mut position = position.clone();
        let mut end = BatchEnd::StepDone;
        for (count, row) in view.select(&plan, batch.vtable(source))?.enumerate() {
            if count == batch_size(BATCH_RECORDS) || batch.bytes >= BATCH_BYTES || batch.slow_calls >= BATCH_SLOW_CALLS
            {
                end = BatchEnd::More;
                break;
            }
            let row = row?;
            let key = row.key.clone();
            let Some(record) = batch.visit(row)? else {
                position.after = Some(key);
                continue;
            };

            let earlier_writes = batch.writes.len();
            let mut reason = step.run(&mut batch, record);
            if !batch.unpaused.is_empty() {
                return Ok(MigrationChange::Pause(batch.unpaused.into_iter().collect()));
            }

            // Writes that are too large get a batch of their own before they count as a failure.
            let is_too_large = batch.bytes + key.len() > bytes_max;
            if is_too_large && earlier_writes == 0 {
                reason.get_or_insert(format!(
                    "its writes for this record take {} bytes, but a log entry holds only {bytes_max}: write less for each \
                     record, or raise `Limits::record_bytes_max` on every node",
                    batch.bytes
                ));
            }
            if is_too_large || reason.is_some() {
                batch.writes.truncate(earlier_writes);
                let failure = reason.map(|reason| self.failure(&declaration.name, source, Some(&key), &reason));
                end = failure.map_or(BatchEnd::More, BatchEnd::Failed);
                break;
            }

            position.after = Some(key);
            position.visited_records += 1;
        }

        if end == BatchEnd::StepDone
            && migration.steps.len() == 1
            && let Some(failure) = self.check_unwritten(&batch, versions, &declaration.name)?
        {
            end = BatchEnd::Failed(failure);
        }
        Ok(MigrationChange::Batch { writes: batch.writes, position: Some(position), end })
    }

    /// The switch has left the violations of new constraints to the steps. This finds one in a record that no step has written.
    /// The conversion would find it too late, when the retired values that can correct it are erased.
    fn check_unwritten(&self, batch: &StepBatch, versions: &Versions, last_step: &str) -> Result<Option<StepFailure>> {
        let Some(preparation) = versions.preparation() else { return Ok(None) };
        let rows = batch.rows();
        for rising in preparation.plan.rising.iter().filter(|rising| !rising.constraints.is_empty()) {
            let record = rising.record;
            let vtable = batch.vtable(record);
            let mut unclaimed = HashMap::default();
            for row in rows.select(&Plan::all(record), vtable)? {
                let row = row?;
                if ValueVersion::of(&row.value) != rising.version
                    && let Some(violation) =
                        self.program.rules.violation(rows, versions, record, &row.key, &mut unclaimed)?
                {
                    let reason = format!(
                        "it has visited all records, but no step has corrected this `{}`: {violation}. Do that in a new step",
                        vtable.name
                    );
                    return Ok(Some(self.failure(last_step, record, Some(&row.key), &reason)));
                }
            }
        }
        Ok(None)
    }

    /// After the last step: checks the records that a step has stored unchecked, and then removes the other notes.
    fn remove_notes(&self, view: &View, versions: &Versions, migration: &Migration) -> Result<MigrationChange> {
        for &(kind, record) in &migration.noted {
            let prefix = layout::note_key(record, kind as u8, &[]);
            let mut writes = Vec::new();
            let mut bytes = 0;
            for row in view.scan_prefix(&prefix)?.take(batch_size(BATCH_RECORDS)) {
                let (row_key, note) = row?;
                let key = row_key.slice(prefix.len()..);
                if kind == NoteKind::Unchecked
                    && let Some(violation) =
                        self.program.rules.violation(view, versions, record, &key, &mut HashMap::default())?
                {
                    let reason =
                        format!("no later step has corrected what it wrote: {violation}. Do that in a new step");
                    return Ok(failed(self.failure(&String::from_utf8_lossy(&note), record, Some(&key), &reason)));
                }

                bytes += key.len();
                writes.push(StepWrite::Note { kind, record, key, value: None });
                if bytes >= BATCH_BYTES {
                    break;
                }
            }
            if !writes.is_empty() {
                return Ok(MigrationChange::Batch { writes, position: None, end: BatchEnd::More });
            }
        }
        Ok(MigrationChange::End)
    }

    fn failure(&self, step: &str, record: RecordId, key: Option<&[u8]>, reason: &str) -> StepFailure {
        let mut characters = reason.chars();
        let mut reason: String = characters.by_ref().take(REASON_CHARS_MAX).collect();
        if characters.next().is_some() {
            reason.push('…');
        }
        StepFailure {
            step: step.to_owned(),
            record,
            key: key.map(|key| self.program.rules.show_key(record, key)),
            reason,
        }
    }
}

impl Step {
    /// Returns the reason if the closure fails.
    fn run(&self, batch: &mut StepBatch, record: StepRecord) -> Option<String> {
        match catch_unwind(AssertUnwindSafe(|| (self.closure)(batch, record))) {
            Ok(Ok(())) => None,
            Ok(Err(Error::Aborted(reason))) => Some(reason.to_string()),
            Ok(Err(error)) => Some(error.to_string()),
            Err(panic) => Some(format!("it panicked: {}", panic_message(&*panic))),
        }
    }
}

fn failed(failure: StepFailure) -> MigrationChange {
    MigrationChange::Batch { writes: Vec::new(), position: None, end: BatchEnd::Failed(failure) }
}
