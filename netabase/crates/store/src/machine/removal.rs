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

use std::collections::BTreeSet;

pub(super) use self::steps::{execute, next_step};
use super::versions::Versions;
use super::write_rules::WriteRules;
use crate::Error;
use crate::command::{RangeRead, Read, RecordKey, Transaction, Write};
use crate::storage::{Doomed, Mark, PendingRemoval, RemovalPhase, Rows, WriteSet, as_slice, layout};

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

/// Returns whether a transaction writes to a type of which it has read a marked record. From protocol level 4 on, it must then wait.
///
/// Say the rule "the last admin stays" has allowed the removal of Ada, since Bob remains. It must not allow that of Bob because Ada is
/// still there. The reads must be unchanged, which bounds their rows.
pub(super) fn has_read_marked(rows: &dyn Rows, transaction: &Transaction) -> Result<bool, Error> {
    let phase = PendingRemoval::load(rows)?.map(|pending| pending.phase);
    if !matches!(phase, Some(RemovalPhase::Marking | RemovalPhase::Clearing)) {
        return Ok(false);
    }

    let other_writes = transaction.writes.iter().filter(|write| !matches!(write, Write::RemoveMarked { .. }));
    let written: BTreeSet<_> = other_writes.map(Write::record).collect();
    for read in &transaction.reads {
        let is_marked = match read {
            Read::Record { record, key, .. } => written.contains(record) && Mark::Remove.is_on(rows, *record, key)?,
            Read::Range(range) => written.contains(&range.record) && has_mark_in(rows, range)?,
            Read::WholeType { record, .. } => written.contains(record),
            Read::Hidden { .. } | Read::NextNumber { .. } => false,
        };
        if is_marked {
            return Ok(true);
        }
    }
    Ok(false)
}

fn has_mark_in(rows: &dyn Rows, range: &RangeRead) -> Result<bool, Error> {
    for row in rows.scan(as_slice(&range.lower), as_slice(&range.upper), false)? {
        let (row_key, row_value) = row?;
        let key = match range.index {
            None => layout::split_record_key(&row_key),
            Some(_) => layout::split_index_row(&row_key, &row_value).map(|(_, key)| key),
        };
        if let Some(key) = key
            && Mark::Remove.is_on(rows, range.record, &key)?
        {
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
