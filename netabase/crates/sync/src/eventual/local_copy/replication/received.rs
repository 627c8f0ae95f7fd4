//! Stores the writes of other nodes.

use bytes::Bytes;

use crate::error::Result;
use crate::eventual::local_copy::device::subscription::is_unsent;
use crate::eventual::local_copy::device::uploaded::is_marked;
use crate::eventual::local_copy::draft::CopyDraft;
use crate::eventual::local_copy::effect::Effect;
use crate::eventual::local_copy::merged::{Merges, check_size, is_fate, note_return, prepare_blank, repeat_removal};
use crate::eventual::local_copy::own_writers::OwnWriters;
use crate::eventual::local_copy::parts::Parts;
use crate::eventual::local_copy::precedence::Precedence;
use crate::eventual::local_copy::program::Program;
use crate::eventual::local_copy::scopes::CopyRole;
use crate::eventual::local_copy::versions::{completion, completion_of_removed, count_unread, hand_over_conflict};
use crate::eventual::local_copy::writes::Writes;
use crate::eventual::row::{Content, CurrentWrite, Row, Vector};
use crate::schema::RecordId;

/// Why a row of another node was refused. Nothing of it was stored.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(in crate::eventual) enum RefusedRow {
    #[error("it takes {bytes} bytes, and {bytes_max} are allowed: raise `Limits::record_bytes_max` on every node")]
    TooLarge { bytes: usize, bytes_max: usize },
    #[error("it is invalid: {0}")]
    Invalid(String),
}

/// What has happened to a row of another node.
#[derive(Debug, PartialEq, Eq)]
pub(in crate::eventual) enum RowOutcome {
    /// It was stored as it is, or combined with the write in its place.
    Stored,
    /// This node has it already, or a later one in its place.
    Skipped,
    Refused(RefusedRow),
}

/// Returns the rows of a page in the order in which a copy must store them. A declaration puts the rows of its writer into a scope. A removal
/// decides about a blank, and it decides between plain fields together with the contributions.
pub(crate) fn in_order_of_storing(rows: &[Row]) -> Vec<&Row> {
    let mut ordered = Vec::from_iter(rows);
    ordered.sort_by_key(|row| (row.record != RecordId::SCOPES, !is_fate(row), row.content.contribution().is_none()));
    ordered
}

/// Stores a row of another node, unless this node has a later one in its place.
pub(crate) fn merge_row(parts: &mut Parts<'_>, row: &Row) -> Result<RowOutcome> {
    if parts.writes.covers(row) {
        return Ok(RowOutcome::Skipped);
    }
    prepare_blank(parts, row)?;

    let Parts { draft, writes, merges, own, .. } = parts;
    if own.contains(writes.scopes(), row.timestamp.writer) {
        return Ok(RowOutcome::Refused(RefusedRow::Invalid("this node has not made this write".to_owned())));
    }

    let replaced = writes.replaced_by(draft, row)?;
    if let Some(stored) = &replaced {
        note_return(draft, writes, row, stored)?;
        let precedence = Precedence::of(draft, writes, row, stored, &[])?;
        if precedence == Precedence::ByField && writes.scopes().role() != CopyRole::Device {
            hand_over_conflict(draft, row, stored)?;
        }
        let joint = precedence.joint_write(draft, writes, row, stored)?;
        if precedence == Precedence::Received
            && let Some(completion) = completion_of_removed(draft, writes, joint.as_ref().unwrap_or(row))?
        {
            return store_as_own(parts, completion, Some(stored));
        }
        if let Some(joint) = joint
            && may_combine(draft, writes, row, stored)?
        {
            if joint.content == Content::Removal && draft.program().merged_fields(row.record).is_some() {
                repeat_removal(parts, row.record, &row.key)?;
            }
            return store_as_own(parts, joint, Some(stored));
        }
        if precedence == Precedence::ByField
            && let Some(completion) = completion(draft, writes, row, stored)?
        {
            return store_as_own(parts, completion, Some(stored));
        }
        if stored.rank() >= row.rank() {
            return Ok(RowOutcome::Skipped);
        }
    }

    // The write rows lead to one key each, so the other record would not be sent to other nodes any more.
    if writes.is_taken(draft, row.timestamp.writer, row.sequence)? {
        return Ok(RowOutcome::Refused(RefusedRow::Invalid("another write has the same number".to_owned())));
    }
    if let Err(refused) = check_row_size(draft.program(), row) {
        return Ok(RowOutcome::Refused(refused));
    }

    let effect = prepare_row(draft, writes, merges, row, Replaced::of(replaced.as_ref()))?;
    writes.store(draft, row, replaced, effect)?;
    own.move_into_scope(draft, writes, row.record, &row.key, row.position())?;
    Ok(RowOutcome::Stored)
}

/// A device combines only its own writes, and leaves the others to the members. If those have lost an uploaded one, the
/// combination is the only row that keeps its changes.
pub(crate) fn may_combine(draft: &CopyDraft<'_>, writes: &Writes, row: &Row, stored: &CurrentWrite) -> Result<bool> {
    Ok(writes.scopes().role() != CopyRole::Device
        || is_marked(draft.rows(), stored.position())?
        || is_unsent(draft, row.record, &row.key, stored)?)
}

/// Stores the content of a row at its time as the next write of this node.
pub(crate) fn store_as_own(parts: &mut Parts<'_>, row: Row, replaced: Option<&CurrentWrite>) -> Result<RowOutcome> {
    let Parts { draft, writes, merges, own, .. } = parts;
    let Row { record, key, timestamp, content, field_times, .. } = row;
    let row = Row { field_times, ..own.next_row(draft, writes, record, key, timestamp.time, content)? };
    if let Err(refused) = check_row_size(draft.program(), &row) {
        return Ok(RowOutcome::Refused(refused));
    }

    let effect = prepare_row(draft, writes, merges, &row, Replaced::of(replaced))?;
    own.store(draft, writes, row, effect)?;
    Ok(RowOutcome::Stored)
}

/// Fails if a row of another node is too large.
pub(crate) fn check_row_size(program: &Program, row: &Row) -> Result<(), RefusedRow> {
    let bytes = row.content.value().map_or(0, Bytes::len).max(row.key.len());
    let bytes_max = program.record_bytes_max();
    if bytes > bytes_max {
        return Err(RefusedRow::TooLarge { bytes, bytes_max });
    }

    match &row.content {
        Content::Contribution(contribution) => check_size(Some(&contribution.changes)).map_err(RefusedRow::Invalid),
        _ => Ok(()),
    }
}

/// What a copy has in the place of a received row.
#[derive(Clone, Copy)]
pub(crate) enum Replaced<'w> {
    /// No write, and so no record either.
    Nothing,
    /// The disk has lost the write, but may still have its record.
    Lost,
    Current(&'w CurrentWrite),
}

impl<'w> Replaced<'w> {
    pub(crate) fn of(write: Option<&'w CurrentWrite>) -> Self {
        write.map_or(Replaced::Nothing, Replaced::Current)
    }
}

/// Returns what a row changes, adds it to the join of its record, and counts whether this program can read it. The row
/// must have passed [`check_row_size`], and must be stored next.
pub(crate) fn prepare_row(
    draft: &mut CopyDraft<'_>,
    writes: &Writes,
    merges: &mut Merges,
    row: &Row,
    replaced: Replaced<'_>,
) -> Result<Effect> {
    let is_merged = draft.program().merged_fields(row.record).is_some();
    if is_merged && matches!(row.content, Content::PlainFields { .. } | Content::Contribution(_)) {
        merges.join_later(row.record, &row.key);
    }

    let effect = match &row.content {
        Content::Contribution(contribution) => {
            merges.receive_contribution(draft, writes.folds(), row, contribution)?;
            Effect::default()
        }
        // The record is joined at the end of the batch.
        Content::PlainFields { value, .. } if is_merged => {
            Effect { original: Some(value.clone()), ..Effect::default() }
        }
        _ if matches!(replaced, Replaced::Nothing) => Effect::of_first(draft, row)?,
        content => Effect::of_content(draft, row.record, &row.key, content)?,
    };

    let before = match replaced {
        Replaced::Current(write) => write.original.as_ref(),
        Replaced::Nothing | Replaced::Lost => None,
    };
    count_unread(draft, row.record, before, effect.original.as_ref())?;
    Ok(effect)
}

/// Returns whether this vector of another node covers writes that this node lacks.
pub(crate) fn lacks(writes: &Writes, own: &OwnWriters, vector: &Vector) -> bool {
    // No other node has writes of this one that it lacks itself.
    vector
        .iter()
        .any(|(writer, sequence)| !own.contains(writes.scopes(), writer) && !writes.vector().covers(writer, sequence))
}

/// Adopts the vector of another node, after all rows that it covers were merged.
pub(crate) fn adopt(draft: &mut CopyDraft<'_>, writes: &mut Writes, own: &OwnWriters, vector: &Vector) {
    for (writer, sequence) in vector.iter() {
        if !own.contains(writes.scopes(), writer) {
            writes.raise(draft, writer, sequence);
        }
    }
}
