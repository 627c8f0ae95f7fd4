//! Applies the steps of a large removal, and prepares those of the leader.

use std::cell::Cell;

use super::sweep;
use crate::Error;
use crate::batch_size::batch_size;
use crate::collections::HashMap;
use crate::command::{Applied, Outcome, RecordKey, Refusal, RemovalCommand, RemovalStep, Write};
use crate::machine::versions::Versions;
use crate::machine::write_rules::WriteRules;
use crate::storage::{Draft, Mark, PendingRemoval, RemovalPhase, Rows, RowsExt};

/// The limits of one step after the decision. They are small, since other writes wait while a node applies it.
const STEP_RECORDS: usize = 64;
const STEP_BYTES: usize = 512 << 10;

/// Applies a step. One that comes too late, such as a mark after `GiveUp`, is refused with `Conflict`.
pub(in crate::machine) fn execute(
    rules: &WriteRules,
    versions: &Versions,
    draft: &mut Draft<'_>,
    RemovalCommand { ticket, step }: &RemovalCommand,
    round: u64,
) -> Result<Outcome, Error> {
    let mut pending = match (PendingRemoval::load(draft)?, step) {
        (None, RemovalStep::Begin) => PendingRemoval::new(*ticket, round),
        (Some(_), RemovalStep::Begin) => return Ok(Err(Refusal::Locked)),
        (Some(pending), _) if pending.ticket == *ticket => pending,
        _ => return Ok(Err(Refusal::Conflict)),
    };
    if (pending.phase == RemovalPhase::Marking) == matches!(step, RemovalStep::Continue(_)) {
        return Ok(Err(Refusal::Conflict));
    }

    pending.round = round;
    match step {
        RemovalStep::Begin => {}
        RemovalStep::Mark(mark, records) => {
            // Their keys mostly rise from the last one on, and an engine finds rising keys faster.
            for record in records.iter().rev() {
                draft.write(mark.row(draft, record, true)?);
            }
            for batch in records.chunks(batch_size(STEP_RECORDS)) {
                draft.write(pending.push(*mark, batch));
            }
        }
        RemovalStep::Unmark(mark, records) => {
            for record in records {
                draft.write(mark.row(draft, record, false)?);
            }
        }
        RemovalStep::GiveUp => pending.phase = RemovalPhase::Unmarking,
        RemovalStep::Continue(clears) => advance(rules, versions, draft, &mut pending, clears)?,
    }
    draft.write(pending.into_row(draft)?);
    Ok(Ok(Applied::new(round, false)))
}

/// Handles the next batch, and puts back what does not fit into the step.
fn advance(
    rules: &WriteRules,
    versions: &Versions,
    draft: &mut Draft<'_>,
    pending: &mut PendingRemoval,
    clears: &[Write],
) -> Result<(), Error> {
    let clears: HashMap<_, _> = clears.iter().filter_map(|it| Some(((it.record(), rules.key(it)?), it))).collect();
    let mark = pending.next_mark();
    let (mut batch, popped) = pending.pop(draft, mark)?;
    draft.write(popped);

    let mut bytes = 0;
    while let Some(marked @ (record, key)) = batch.last().filter(|_| bytes < STEP_BYTES) {
        match pending.phase {
            _ if !mark.is_on(draft, *record, key)? => {}
            RemovalPhase::Sweeping => {
                let changes = sweep(rules, versions, draft, marked, pending.round)?;
                bytes += changes.change.as_ref().map_or(0, |change| change.encoded_bytes());
                draft.write(changes);
            }
            RemovalPhase::Clearing if draft.stored(*record, key)?.is_some() => {
                let Some(clear) = clears.get(marked) else { break };
                let (changes, Ok(_)) = rules.apply(draft, versions, clear, pending.round)? else { break };
                draft.write(changes);
                draft.write(mark.row(draft, marked, false)?);
            }
            _ => draft.write(mark.row(draft, marked, false)?),
        }
        batch.pop();
    }
    draft.write(pending.push(mark, &batch));
    Ok(())
}

/// Returns the next step of the leader. Runs the user's code, so call it on a thread that may block.
pub(in crate::machine) fn next_step(
    rules: &WriteRules,
    rows: &dyn Rows,
    pending: &PendingRemoval,
) -> Result<RemovalCommand, Error> {
    let step = match pending.phase {
        RemovalPhase::Marking => RemovalStep::GiveUp,
        RemovalPhase::Clearing => RemovalStep::Continue(next_clears(rules, rows, pending)?),
        RemovalPhase::Sweeping | RemovalPhase::Unmarking => RemovalStep::Continue(Vec::new()),
    };
    Ok(RemovalCommand { ticket: pending.ticket, step })
}

fn next_clears(rules: &WriteRules, rows: &dyn Rows, pending: &PendingRemoval) -> Result<Vec<Write>, Error> {
    let versions = Versions::load(rows)?;
    let mut clears = Vec::new();
    let mut bytes = 0;
    let (batch, _) = pending.clone().pop(rows, Mark::Clear)?;
    for (record, key) in batch.into_iter().rev() {
        if !Mark::Clear.is_on(rows, record, &key)? {
            continue;
        }
        let Some((_, value)) = rows.stored(record, &key)? else { continue };
        let failure = Cell::new(Ok(()));
        let is_removed = |(target, key): &RecordKey| {
            Mark::Remove.is_on(rows, *target, key).map_err(|error| failure.set(Err(error))) == Ok(true)
        };
        let cleared = rules.cleared_value(&versions, record, &value, &is_removed);
        failure.into_inner()?;

        let name = rules.vtable(record).map_or("?", |vtable| vtable.name);
        let value = cleared.map_err(|reason| Error::Codec { record: name.to_owned(), reason })?;
        bytes += value.len();
        if bytes > STEP_BYTES && !clears.is_empty() {
            break;
        }
        clears.push(Write::Clear { record, value });
    }
    Ok(clears)
}
