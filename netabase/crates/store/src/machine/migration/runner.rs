//! Makes the next command of a migration, on the leader and in a `Store`. It runs the user's closures.

use std::fmt;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use super::batch::{Program, StepBatch, StepRecord};
use super::leftovers::Leftovers;
use super::progress::{Migration, PendingStep, Stage};
use super::release::StepRelease;
use crate::batch_size::batch_size;
use crate::collections::HashMap;
use crate::command::{Action, BatchEnd, MigrationChange, MigrationCommand, NoteKind, StepPosition, StepWrite};
use crate::error::{Error, Result};
use crate::machine::versions::Versions;
use crate::machine::write_rules::WriteRules;
use crate::schema::{After, Catalog, Plan, RecordId, StepDeclaration};
use crate::storage::{Rows, RowsExt, StepFailure, View, layout, panic_message};

/// A batch ends after the record with which it reaches one of these. It delays the rounds after it.
const BATCH_RECORDS: usize = 2_048;
const BATCH_BYTES: usize = 256 << 10;
const BATCH_SLOW_CALLS: usize = 256;
/// The most bytes of a command besides its writes, its key and its failure.
const HEAD_BYTES: usize = 32;
/// The reason of a failure is replicated state.
const REASON_CHARS_MAX: usize = 1_500;

type RecordClosure = dyn Fn(&mut StepBatch, StepRecord) -> Result<()> + Send + Sync;
type OnceClosure = dyn Fn(&mut StepBatch) -> Result<()> + Send + Sync;

/// A migration step, without the types of the user.
#[derive(Clone)]
pub struct Step {
    pub declaration: StepDeclaration,
    pub closure: StepClosure,
    pub release: StepRelease,
}

#[derive(Clone)]
pub enum StepClosure {
    ForEach(RecordId, Arc<RecordClosure>),
    Once(Arc<OnceClosure>),
    /// Like `Once`, and a new database runs it, too.
    Seed(Arc<OnceClosure>),
}

impl StepClosure {
    pub fn source(&self) -> Option<RecordId> {
        match self {
            StepClosure::ForEach(source, _) => Some(*source),
            StepClosure::Once(_) | StepClosure::Seed(_) => None,
        }
    }
}

impl fmt::Debug for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.declaration.name.fmt(f)
    }
}

/// Why the next command of a migration is made.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StepRun {
    /// Makes none after a failure.
    Usual,
    Retry,
    Rehearsal,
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

    pub(in crate::machine) fn catalog(&self) -> &Catalog {
        &self.program.catalog
    }

    pub(in crate::machine) fn rules(&self) -> &WriteRules {
        &self.program.rules
    }

    /// Returns `None` if there is nothing to do now. Call it on a thread that may block.
    pub fn next(&self, view: &View, run: StepRun) -> Result<Option<MigrationCommand>> {
        let versions = Versions::load(view)?;
        let Some(migration) =
            versions.migration().filter(|migration| run != StepRun::Usual || migration.failure.is_none())
        else {
            return Ok(None);
        };

        let change = match (Stage::of(&self.program.catalog, &versions), migration.steps.first()) {
            (Stage::Finished | Stage::BeforeSwitch, _) => return Ok(None),
            (Stage::LacksStep(failure), _) => failed(failure),
            (Stage::Running, None) => self.remove_notes(view, &versions, migration)?,
            (Stage::Running, Some(step)) => self
                .run_batch(view, &versions, migration, step, run)
                .unwrap_or_else(|error| failed(self.failure_of(&step.declaration, None, &error.to_string()))),
        };
        Ok(Some(MigrationCommand { changed_round: migration.changed_round, change }))
    }

    fn run_batch(
        &self,
        view: &View,
        versions: &Versions,
        migration: &Migration,
        PendingStep { declaration, position }: &PendingStep,
        run: StepRun,
    ) -> Result<MigrationChange> {
        let step =
            self.steps.iter().find(|step| step.declaration == *declaration).expect("the catalog declares these steps");
        let mut batch = StepBatch::new(&self.program, view, versions, migration, declaration, &step.release);
        if run == StepRun::Rehearsal {
            batch.refuse_hidden_records()?;
        }
        let mut position = position.clone();
        let mut end = match &step.closure {
            StepClosure::ForEach(source, closure) => {
                self.visit_records(&mut batch, view, declaration, *source, &**closure, &mut position)?
            }
            StepClosure::Once(closure) | StepClosure::Seed(closure) => {
                self.run_once(&mut batch, declaration, &**closure)
            }
        };
        if !batch.unpaused.is_empty() {
            return Ok(MigrationChange::Pause(batch.unpaused.into_iter().collect()));
        }

        if end == BatchEnd::StepDone
            && migration.steps.len() == 1
            && let Some(failure) = self.check_constraints(&batch, declaration)?
        {
            // The writes of a step that runs once must not stay, since it runs again.
            if declaration.source().is_none() {
                batch.writes.clear();
            }
            end = BatchEnd::Failed(failure);
        }
        Ok(MigrationChange::Batch { writes: batch.writes, position: Some(position), end })
    }

    fn visit_records(
        &self,
        batch: &mut StepBatch,
        view: &View,
        step: &StepDeclaration,
        source: RecordId,
        closure: &RecordClosure,
        position: &mut StepPosition,
    ) -> Result<BatchEnd> {
        if let Some(reason) = failure_of_closure(batch, |batch| batch.check_not_hidden(source)) {
            return Ok(BatchEnd::Failed(self.failure_of(step, None, &reason)));
        }

        let plan = Plan { after: position.after.as_ref().map(|key| After::Key(key.to_vec())), ..Plan::all(source) };
        for (count, row) in view.select(&plan, batch.vtable(source))?.enumerate() {
            if count == batch_size(BATCH_RECORDS) || batch.bytes >= BATCH_BYTES || batch.slow_calls >= BATCH_SLOW_CALLS
            {
                return Ok(BatchEnd::More);
            }
            let row = row?;
            let key = row.key.clone();
            let Some(record) = batch.visit(source, row)? else {
                position.after = Some(key);
                continue;
            };

            let earlier_writes = batch.writes.len();
            let mut reason = failure_of_closure(batch, |batch| closure(batch, record));
            if !batch.unpaused.is_empty() {
                return Ok(BatchEnd::More);
            }

            // Writes that are too large get a batch of their own before they count as a failure.
            let is_too_large = batch.bytes + key.len() > self.batch_bytes_max();
            if is_too_large && earlier_writes == 0 {
                reason.get_or_insert_with(|| {
                    let remedy = "keep the name of the step, but let it visit the type of the records that it writes or removes, \
                                  and read this record there with `get_record`. A new step before it can remove those of a cascade";
                    self.too_large(batch, remedy)
                });
            }
            if is_too_large || reason.is_some() {
                batch.writes.truncate(earlier_writes);
                let failure = reason.map(|reason| self.failure_of(step, Some(&key), &reason));
                return Ok(failure.map_or(BatchEnd::More, BatchEnd::Failed));
            }

            position.after = Some(key);
            position.visited_records += 1;
        }
        Ok(BatchEnd::StepDone)
    }

    fn run_once(&self, batch: &mut StepBatch, step: &StepDeclaration, closure: &OnceClosure) -> BatchEnd {
        let mut reason = failure_of_closure(batch, closure);
        if batch.bytes > self.batch_bytes_max() {
            let parts = batch.bytes.div_ceil(self.batch_bytes_max()) + 1;
            let remedy = format!(
                "keep its name, and make it a `for_each` over the records that it changes. You can divide it into {parts} steps \
                 instead, but each database runs a new name, also one that has run this step"
            );
            reason.get_or_insert_with(|| self.too_large(batch, &remedy));
        }

        let Some(reason) = reason else { return BatchEnd::StepDone };
        batch.writes.clear();
        BatchEnd::Failed(self.failure_of(step, None, &reason))
    }

    fn batch_bytes_max(&self) -> usize {
        Action::bytes_max(self.program.record_bytes_max) - HEAD_BYTES
    }

    fn too_large(&self, batch: &StepBatch, remedy: &str) -> String {
        let bytes_max = self.batch_bytes_max();
        format!(
            "one call of its closure writes {} bytes, but a log entry holds only {bytes_max}: {remedy}",
            batch.bytes
        )
    }

    fn check_constraints(&self, batch: &StepBatch, last_step: &StepDeclaration) -> Result<Option<StepFailure>> {
        let ignores_some = |record| self.steps.iter().any(|step| step.release.precedes_a_version(record));
        let Some(found) = Leftovers::find(&self.program, batch, ignores_some)? else { return Ok(None) };

        // The key of another type would point at the wrong record.
        let key = (last_step.source() == Some(found.record)).then_some(&found.key[..]);
        Ok(Some(self.failure(&last_step.name, found.record, key, &found.describe(&self.program))))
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

    pub(in crate::machine) fn failure_of(
        &self,
        step: &StepDeclaration,
        key: Option<&[u8]>,
        reason: &str,
    ) -> StepFailure {
        self.failure(&step.name, step.source().unwrap_or(step.id()), key, reason)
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

/// Returns the reason if the closure fails.
fn failure_of_closure(batch: &mut StepBatch, closure: impl FnOnce(&mut StepBatch) -> Result<()>) -> Option<String> {
    let reason = match catch_unwind(AssertUnwindSafe(|| closure(batch))) {
        Ok(Ok(())) => None,
        Ok(Err(Error::Aborted(reason))) => Some(reason.to_string()),
        Ok(Err(error)) => Some(error.to_string()),
        Err(panic) => Some(format!("it panicked: {}", panic_message(&*panic))),
    };

    let hints = std::mem::take(&mut batch.hints);
    batch.failure.take().or_else(|| Some(Vec::from_iter([reason?].into_iter().chain(hints)).join(". ")))
}

fn failed(failure: StepFailure) -> MigrationChange {
    MigrationChange::Batch { writes: Vec::new(), position: None, end: BatchEnd::Failed(failure) }
}
