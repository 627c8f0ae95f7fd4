//! Runs the migration steps of a program, between the switch of its upgrade and the conversion.
//!
//! ```text
//! switch ─▶ leader: runs a closure for the next records ─▶ log ─▶ every node: their writes and the position ─┐
//!              ▲                                                                                             │
//!              └─────────────────────────────────────────────────────────────────────────────────────────────┤
//!                                             conversion ◀─ end ◀─ check and remove the notes ◀─ last step ◀─┘
//! ```
//! Invariants:
//! - A migration begins in the round of its switch. Until it ends, no record is converted, and no retired type is removed.
//! - Only steps write to a *paused* type, and they write to no other. So a batch needs no read set, and has no conflicts.
//! - A command counts only for the state from which it was made. So each record counts once, whichever leaders have run its closure.

mod batch;
mod leftovers;
mod progress;
mod release;
mod runner;

pub use self::batch::{StepBatch, StepRecord};
use self::progress::PendingStep;
pub use self::progress::{Migration, Settled, Stage, filled_version, pending_steps};
pub(super) use self::progress::{MigrationProgress, check_step_names};
pub use self::release::StepRelease;
pub use self::runner::{Migrator, Step, StepClosure, StepRun};
use super::upgrade::activate;
use super::versions::Versions;
use super::write_rules::{CascadeBudget, WriteRules};
use crate::Error;
use crate::command::{Applied, BatchEnd, MigrationChange, MigrationCommand, Outcome, Refusal, StepWrite};
use crate::level::Level;
use crate::schema::{Catalog, RecordId, StepDeclaration};
use crate::storage::{Draft, Rows, UpgradePlan, WriteSet, layout};

const LOG_TARGET: &str = "netabase::machine::migration";

/// Begins a migration with these pending steps. If one is running, its steps keep their positions.
pub(super) fn begin(versions: &mut Versions, plan: &UpgradePlan, steps: &[StepDeclaration], round: u64) -> WriteSet {
    let mut progress = versions.migration_progress().clone();
    let migration = progress.running.get_or_insert_default();

    let pending = |step: &StepDeclaration| PendingStep {
        declaration: step.clone(),
        position: migration.position(step).cloned().unwrap_or_default(),
    };
    migration.steps = steps.iter().map(pending).collect();
    migration.changed_round = round;
    migration.failure = None;

    // Another write to a changed type would erase retired values. One to a new type could be overwritten by older data.
    migration.paused.extend(plan.rising.iter().map(|rising| rising.record));
    migration.paused.extend(&plan.retired);
    migration.paused.extend(steps.iter().filter_map(StepDeclaration::source));
    versions.set_migration_progress(progress)
}

/// Applies a command. One that comes too late has no effect.
pub(super) fn execute(
    catalog: &Catalog,
    rules: &WriteRules,
    versions: &mut Versions,
    draft: &mut Draft<'_>,
    command: &MigrationCommand,
    round: u64,
) -> Result<Outcome, Error> {
    let applied = Ok(Applied::new(round, false));
    let mut progress = versions.migration_progress().clone();
    let Some(migration) = progress.running.as_mut().filter(|it| it.changed_round == command.changed_round) else {
        return Ok(applied);
    };
    migration.changed_round = round;
    migration.failure = command.failure().cloned();

    match &command.change {
        MigrationChange::Pause(types) => {
            for &(record, version) in types {
                activate(catalog, versions, draft, record, version)?;
                migration.paused.insert(record);
            }
        }
        MigrationChange::Batch { writes, position, end } => {
            // A reference may lead to a type that is not paused, and has lost that record. The leader then runs the batch again.
            if let Some(refusal) = write_all(rules, versions, draft, writes, round)? {
                return Ok(Err(refusal));
            }
            writes.iter().for_each(|write| migration.follow(write));

            if let Some((step, position)) = migration.steps.first_mut().zip(position.clone()) {
                step.position = position;
                if *end == BatchEnd::StepDone {
                    let records = step.position.visited_records;
                    tracing::info!(target: LOG_TARGET, step = step.declaration.name, records, "a migration step is done");
                    progress.done.insert(migration.steps.remove(0).declaration.id());
                }
            }
        }
        MigrationChange::Retry => {}
        MigrationChange::End => {
            progress.settled_rounds.extend(migration.paused.iter().map(|record| (*record, round)));
            if versions.level() >= Level::SEVENTH {
                let active = migration.paused.iter().filter_map(|record| Some((*record, versions.active(*record)?)));
                progress.settled_versions.extend(active);
            }
            progress.running = None;
        }
    }
    draft.write(versions.set_migration_progress(progress));
    Ok(applied)
}

/// Performs all writes, or none.
fn write_all(
    rules: &WriteRules,
    versions: &Versions,
    draft: &mut Draft<'_>,
    writes: &[StepWrite],
    round: u64,
) -> Result<Option<Refusal>, Error> {
    draft.begin();
    for write in writes {
        let (changes, outcome) = changes_of(rules, versions, draft, write, round)?;
        if let Err(refusal) = outcome {
            draft.roll_back();
            return Ok(Some(refusal));
        }
        draft.write(changes);
    }
    draft.commit();
    Ok(None)
}

fn changes_of(
    rules: &WriteRules,
    versions: &Versions,
    rows: &dyn Rows,
    write: &StepWrite,
    round: u64,
) -> Result<(WriteSet, Outcome), Error> {
    match write {
        StepWrite::Record(write) => {
            rules.apply_within(rows, versions, (write, round), &mut { CascadeBudget::UNLIMITED })
        }
        StepWrite::Unchecked { record, value } => rules.put_unchecked(rows, versions, *record, value, round),
        StepWrite::RemoveUnchecked { record, key } => {
            let changes = rules.removal(rows, versions, (*record, key), round)?;
            Ok((changes.unwrap_or_default(), Ok(Applied::new(round, false))))
        }
        StepWrite::Note { kind, record, key, value } => {
            let changes = WriteSet::of_row(rows, layout::note_key(*record, *kind as u8, key), value.clone())?;
            Ok((changes, Ok(Applied::new(round, false))))
        }
    }
}

/// Returns why nothing but a step may change the records of this type now.
pub(super) fn refusal_for(versions: &Versions, record: RecordId) -> Option<Refusal> {
    versions.migration().filter(|migration| migration.paused.contains(&record)).map(Migration::refusal)
}

/// Returns whether steps may have copied this type, and its records are about to be removed. A write of an old client would be lost.
pub(super) fn has_left_behind(versions: &Versions, record: RecordId) -> bool {
    versions.is_retiring(record) && !versions.migration_progress().done.is_empty()
}
