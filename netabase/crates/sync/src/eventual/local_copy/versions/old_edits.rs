//! Lets a full copy with an old app edit the records of a newer program.
//!
//! ```text
//! stored at time 5        { title: "Buy",  due: 7 }
//! the edit, at 9          { title: "Sell" }           its field times name the version of the app
//! its completion, at 10   { title: "Sell", due: 7 }   a write of each newer program that had the first one
//! ```
//! A member completes the upload of a device before any node stores it. But the write of a full copy can pass through old nodes, so
//! it must name its program. The version of the value does not suffice: before the switch, a new program that clears `due` writes
//! the same bytes.

use bytes::Bytes;

use super::removed_value;
use crate::error::Result;
use crate::eventual::WriteRefusal;
use crate::eventual::field_times::{FieldId, FieldTimes};
use crate::eventual::local_copy::device::later_writes::LaterWrite;
use crate::eventual::local_copy::device::refused::hand_over_value;
use crate::eventual::local_copy::device::subscription::is_unsent;
use crate::eventual::local_copy::draft::CopyDraft;
use crate::eventual::local_copy::program::Program;
use crate::eventual::local_copy::replication::read_content;
use crate::eventual::local_copy::scopes::CopyRole;
use crate::eventual::local_copy::stored::stored_times;
use crate::eventual::local_copy::writes::Writes;
use crate::eventual::row::{Content, CurrentWrite, HybridTime, Row};
use crate::schema::evolution::{self, Incomplete, Writer};
use crate::schema::{RecordId, ValueVersion};
use crate::storage::version_gap;

/// Returns whether the app may replace a record that it reads in an earlier form.
pub(crate) fn may_edit_forms(draft: &CopyDraft<'_>, role: CopyRole, record: RecordId) -> Result<bool> {
    let Some(vtable) = draft.program().catalog().record(record) else { return Ok(false) };
    Ok(match role {
        CopyRole::Device => true,
        CopyRole::Member => false,
        // Any edit can conflict with a hand-written `into`, and only a device gets its write back.
        CopyRole::Peer => !version_gap(draft.rows(), record, vtable)?.has_own_from,
    })
}

/// Names this program in a write of its own, if the record may have fields that it lacks.
pub(crate) fn name_program(
    draft: &CopyDraft<'_>,
    writes: &Writes,
    replaced: Option<&CurrentWrite>,
    mut row: Row,
) -> Result<Row> {
    let Some(replaced) = replaced else { return Ok(row) };
    let needs_name = if writes.scopes().role() == CopyRole::Device && !draft.program().is_written_whole(row.record) {
        // The member has the version of the app, but `merge_fields` must not pass on that of another program.
        program_of(&row).is_some()
    } else {
        // A second edit may replace the first one before that is completed.
        let earlier = if writes.has_field_times() { stored_times(draft.rows(), replaced)? } else { None };
        draft.program().is_too_new(row.record, replaced) || earlier.is_some_and(|times| times.program().is_some())
    };

    if needs_name
        && row.content != Content::Removal
        && let Some(vtable) = draft.program().catalog().record(row.record)
    {
        row.field_times.get_or_insert(FieldTimes::all(row.timestamp.time)).set_program(vtable.version);
    }
    Ok(row)
}

/// Names this program in the restore of a record that has no field times. Nothing else would tell that from a new record.
pub(crate) fn times_of_whole_restore(
    draft: &CopyDraft<'_>,
    writes: &Writes,
    record: RecordId,
    time: HybridTime,
) -> Option<FieldTimes> {
    let vtable = draft.program().catalog().record(record).filter(|_| writes.scopes().role() != CopyRole::Member)?;
    let mut times = FieldTimes::all(time);
    times.set_program(vtable.version);
    Some(times)
}

/// Returns the write that replaces both a received edit and the stored write. This node must give it a number of its own.
pub(crate) fn completion(
    draft: &CopyDraft<'_>,
    writes: &Writes,
    edit: &Row,
    stored: &CurrentWrite,
) -> Result<Option<Row>> {
    let epochs = [edit.content.generation(), stored.generation].map(|generation| generation.map(|it| it.time));
    let replaces_stored = edit.rank() > stored.rank() && epochs[0] == epochs[1];
    if program_of(edit).is_none() || !replaces_stored || writes.scopes().role() == CopyRole::Device {
        return Ok(None);
    }

    let stored = read_content(draft.rows(), edit.record, &edit.key, stored)?;
    Ok(stored.value().and_then(|stored| completed_row(draft.program(), writes, edit.clone(), stored)))
}

/// Does the same for an edit that wins against a tombstone.
pub(crate) fn completion_of_removed(draft: &CopyDraft<'_>, writes: &Writes, edit: &Row) -> Result<Option<Row>> {
    let removed = if program_of(edit).is_some() { removed_value(draft, edit)? } else { None };
    Ok(removed.and_then(|removed| completed_row(draft.program(), writes, edit.clone(), &removed)))
}

/// Does the same for an edit of the previous app. Otherwise the updated app would read defaults, and store them.
pub(crate) fn completion_at_start(
    draft: &CopyDraft<'_>,
    writes: &Writes,
    edit: &Row,
    write: &CurrentWrite,
) -> Result<Option<Row>> {
    // A device completes its unsent write in place.
    if writes.has_field_times()
        && let Some(replaced) = LaterWrite::load(draft.rows(), edit.record, &edit.key)?
        && !is_unsent(draft, edit.record, &edit.key, write)?
    {
        let edit = Row { field_times: stored_times(draft.rows(), write)?, ..edit.clone() };
        return Ok(completed_row(draft.program(), writes, edit, &replaced.written));
    }
    Ok(None)
}

fn program_of(row: &Row) -> Option<u8> {
    row.field_times.as_ref()?.program()
}

fn completed_row(program: &Program, writes: &Writes, mut edit: Row, stored: &Bytes) -> Option<Row> {
    let (Content::Record(plain) | Content::PlainFields { value: plain, .. }) = &mut edit.content else { return None };
    *plain = completed_value(program, edit.record, plain, edit.field_times.as_ref()?, stored)?;

    // Only just later, so that the next edit wins. Nodes that still have a dropped tombstone would ignore an earlier write.
    if edit.content.generation().is_none() {
        edit.timestamp.time = edit.timestamp.time.max(writes.dropped().until);
    }
    edit.timestamp.time = HybridTime(edit.timestamp.time.0.checked_add(1)?);
    Some(edit)
}

/// Lists a received edit as a refused write of this node if it has changed a part that `completed_value` leaves as it is stored.
pub(crate) fn hand_over_conflict(draft: &mut CopyDraft<'_>, edit: &Row, stored: &CurrentWrite) -> Result<()> {
    let Row { record, ref key, .. } = *edit;
    let program = draft.program();
    let Some((times, edited)) = edit.field_times.as_ref().filter(|it| it.program().is_some()).zip(edit.content.value())
    else {
        return Ok(());
    };
    let content = read_content(draft.rows(), record, key, stored)?;
    let completed = content.value().and_then(|stored| complete(program, record, edited, times, stored));
    let Some(Completed { written, value, refusal: Some(reason) }) = completed else { return Ok(()) };

    let stored_times = stored.times(stored_times(draft.rows(), stored)?);
    let is_lost = match program.separate_fields(record) {
        Some(fields) => {
            let version = ValueVersion::of(&written).number();
            let left = version.and_then(|version| program.catalog().record(record)?.in_version(&value, version));
            let undone = left.and_then(|left| (fields.changed)(&written, &left).ok());
            let undone = undone.unwrap_or_else(|| (0..fields.names.len()).collect());
            undone.into_iter().any(|field| times.wins(FieldId::named(fields.names[field]), &stored_times))
        }
        None => edit.rank() > stored.rank(),
    };
    if is_lost {
        hand_over_value(draft, record, key, Some(written), WriteRefusal::Invalid { reason })?;
    }
    Ok(())
}

/// Returns the plain fields of an edit with those of `stored` that its program lacks. `None` if it stays as it is.
pub(crate) fn completed_value(
    program: &Program,
    record: RecordId,
    edited: &Bytes,
    times: &FieldTimes,
    stored: &Bytes,
) -> Option<Bytes> {
    let vtable = program.catalog().record(record)?;
    let Completed { written, value, .. } = complete(program, record, edited, times, stored)?;
    (value != written).then(|| value.slice_ref(vtable.plain(&value)))
}

/// Both values have empty merged fields.
struct Completed {
    written: Bytes,
    value: Bytes,
    /// Why `value` has stored parts in the place of edited ones.
    refusal: Option<String>,
}

/// Returns `None` if the program of the edit lacks nothing of `stored`.
fn complete(
    program: &Program,
    record: RecordId,
    edited: &Bytes,
    times: &FieldTimes,
    stored: &Bytes,
) -> Option<Completed> {
    // Version 2 may have completed the edit of version 1. Then only the fields of version 3 are missing.
    let version = times.program()?.max(ValueVersion::of(edited).number()?);
    if ValueVersion::of(stored) <= version || program.needs_other_program(record, Some(stored)) {
        return None;
    }

    let vtable = program.catalog().record(record)?;
    let written = program.with_merged_fields(record, edited)?;
    let stored = program.with_merged_fields(record, stored)?;
    let bytes_max = program.record_bytes_max();
    Some(match evolution::complete(vtable, &written, &stored, Writer::OlderCopy(version), bytes_max) {
        Ok(value) => Completed { written, value, refusal: None },
        Err(Incomplete::Conflict { without_conflicts, reason }) => {
            Completed { written, value: without_conflicts, refusal: Some(reason) }
        }
        Err(reason) => Completed { written, value: stored, refusal: Some(reason.to_string()) },
    })
}
