//! Large removals: those that do not fit into one command. They are one decision, too.
//!
//! ```text
//! member  checks the whole cascade in one view ─▶ marks its records ─▶ checks again, until the marks are exactly the cascade
//! caller  decides, with one write: `Write::RemoveMarked`
//! leader  clears the references ─▶ hides all marked records in one round ─▶ sweeps their rows
//! ```
//! Invariants:
//! - Until the records are hidden, a mark is a lock: no write changes its record, or refers to one that will be removed. So the
//!   last check still holds at the decision, however busy the records were.
//! - Before the decision, no record has changed. After it, the leader needs nothing but the rows to finish.
//! - No record type changes its version while a removal is pending.
//!
//! `storage::marks` has the rows, and `rights::removal` the work of the member.

mod steps;

pub(super) use self::steps::{execute, next_step};
use super::versions::Versions;
use super::write_rules::WriteRules;
use crate::Error;
use crate::command::{RecordKey, Write};
use crate::storage::{Doomed, Mark, PendingRemoval, RemovalPhase, Rows, WriteSet};

/// Returns whether a write with these changes must wait for the pending removal.
pub(super) fn is_locked(rules: &WriteRules, rows: &dyn Rows, write: &Write, changes: &WriteSet) -> Result<bool, Error> {
    let phase = PendingRemoval::load(rows)?.map(|pending| pending.phase);
    if !matches!(phase, Some(RemovalPhase::Marking | RemovalPhase::Clearing)) || changes.rows.is_empty() {
        return Ok(false);
    }

    for change in changes.cascaded.iter().chain(&changes.change) {
        if Mark::Remove.is_on(rows, change.record, &change.key)?
            || Mark::Clear.is_on(rows, change.record, &change.key)?
        {
            return Ok(true);
        }
    }
    for (record, key) in rules.targets(write.record(), write.value().unwrap_or_default()) {
        if Mark::Remove.is_on(rows, record, &key)? {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Returns the removal of a doomed record that has the key of this write, or one of its unique values.
pub(super) fn doomed_in_the_way(
    rules: &WriteRules,
    versions: &Versions,
    rows: &dyn Rows,
    write: &Write,
    round: u64,
) -> Result<Option<WriteSet>, Error> {
    let doomed = Doomed::of(rows)?;
    if !doomed.may_exist() {
        return Ok(None);
    }

    let record = write.record();
    for key in rules.key(write).into_iter().chain(rules.conflicting_keys(rows, versions, write)?) {
        if doomed.contains(rows, record, &key)? {
            return sweep(rules, versions, rows, &(record, key), round).map(Some);
        }
    }
    Ok(None)
}

/// Returns the removal of a doomed record and its mark. The record may have expired since it was marked.
fn sweep(
    rules: &WriteRules,
    versions: &Versions,
    rows: &dyn Rows,
    (record, key): &RecordKey,
    round: u64,
) -> Result<WriteSet, Error> {
    let mut changes = rules.removal(rows, versions, (*record, key), round)?.unwrap_or_default();
    changes.replace(Mark::Remove.row_key(*record, key), Some(&[]), None);
    Ok(changes)
}
