//! The plain fields of a record. Each write has the whole record, and the time of each plain field.
//!
//! The later of two writes replaces the other one, as always. But if the earlier one has the later change to a field, the node
//! that has both writes their combination as a write of its own.
//!
//! Invariants:
//! - A combination has the later time of each field, so the nodes that receive it make no other one for the same writes.
//! - It is only just later than the later write, so each edit that builds on one of both is later.
//! - Of two concurrent creations, it has the generation of the later one.
//! - A program that cannot read the later write repeats the earlier one instead, and a newer program combines them.
//! - A write without field times has set all fields, as a put does.
//! - With `merge_fields = false`, all plain fields share one time.

use bytes::Bytes;

use crate::error::Result;
use crate::eventual::field_times::{FieldId, FieldTimes};
use crate::eventual::local_copy::draft::CopyDraft;
use crate::eventual::local_copy::program::Program;
use crate::eventual::local_copy::replication::read_content;
use crate::eventual::local_copy::scopes::CopyRole;
use crate::eventual::local_copy::stored::{stored_times, stored_value};
use crate::eventual::local_copy::versions::completed_value;
use crate::eventual::row::{Content, CurrentWrite, DroppedTombstones, HybridTime, Row, Timestamp};
use crate::schema::{RecordId, ValueVersion, merge};
use crate::storage::Change;

const LOG_TARGET: &str = "netabase::eventual::local_copy::fields";

/// Larger field times of a peer are ignored.
const TIMES_BYTES_MAX: usize = 64 << 10;

/// Returns the field times of a write of this node at this time, which causes `change`.
pub(crate) fn times_after(
    draft: &CopyDraft<'_>,
    replaced: Option<&CurrentWrite>,
    change: Option<&Change>,
    time: HybridTime,
) -> Result<Option<FieldTimes>> {
    let Some((replaced, change)) = replaced.zip(change) else { return Ok(None) };
    let Some(changed) = changed_fields(draft.program(), change) else { return Ok(None) };
    let Some(mut times) = known_times(draft, change.record, replaced)? else { return Ok(None) };

    changed.for_each(|field| times.set(field, time));
    Ok(Some(times))
}

/// Returns the plain fields that a change sets. `None` if it creates or removes the record.
fn changed_fields(program: &Program, change: &Change) -> Option<impl Iterator<Item = FieldId>> {
    let fields = program.separate_fields(change.record)?;
    // The merged fields can be large.
    let bare = |value: &Bytes| match program.merged_fields(change.record) {
        Some(_) => program.with_merged_fields(change.record, &merge::plain(value)?),
        None => Some(value.clone()),
    };

    let before = bare(&change.before.as_ref()?.1)?;
    let after = bare(change.after.as_ref()?)?;
    let changed = (fields.changed)(&before, &after).ok()?;
    Some(changed.into_iter().map(move |field| FieldId::named(fields.names[field])))
}

/// Returns the field times of a stored write. `None` if the fields of the record type do not merge separately.
pub(crate) fn times_of(draft: &CopyDraft<'_>, record: RecordId, write: &CurrentWrite) -> Result<Option<FieldTimes>> {
    if draft.program().separate_fields(record).is_none() {
        return Ok(None);
    }

    Ok(Some(write.times(stored_times(draft.rows(), write)?)))
}

/// Like `times_of`, for a value that an old app makes from the earlier form of a write. That value lacks the new fields, so it must not
/// claim their times.
pub(crate) fn known_times(draft: &CopyDraft<'_>, record: RecordId, write: &CurrentWrite) -> Result<Option<FieldTimes>> {
    let times = times_of(draft, record, write)?;
    let fields = draft.program().separate_fields(record).filter(|_| draft.program().is_too_new(record, write));
    Ok(times.map(|times| fields.map(|fields| times.within(fields.names, write.timestamp.time)).unwrap_or(times)))
}

/// Returns the plain fields that a device shows in the place of a write that its app cannot read.
fn shown_instead(draft: &CopyDraft<'_>, row: &Row, write: &CurrentWrite) -> Result<Option<Bytes>> {
    let vtable = draft.program().catalog().record(row.record).filter(|_| draft.program().is_too_new(row.record, write));
    let Some(vtable) = vtable else { return Ok(None) };
    Ok(stored_value(draft.rows(), row.record, &row.key)?.map(|shown| shown.slice_ref(vtable.plain(&shown))))
}

/// Returns the write that replaces both a received write and the stored one. This node must give it a number of its own.
/// `None` if the later one wins as it is: it has all changes, or the two cannot be combined.
pub(crate) fn combination(
    draft: &CopyDraft<'_>,
    role: CopyRole,
    dropped: &DroppedTombstones,
    row: &Row,
    stored: &CurrentWrite,
) -> Result<Option<Row>> {
    let program = draft.program();
    let record = row.record;
    let is_comparable =
        row.content.value().is_some() && row.content.generation().is_some() == stored.generation.is_some();
    if !is_comparable || (program.separate_fields(record).is_none() && program.merged_fields(record).is_none()) {
        return Ok(None);
    }

    let is_later = (row.timestamp, row.sequence) > (stored.timestamp, stored.sequence);
    let form = if is_later && role == CopyRole::Device { shown_instead(draft, row, stored)? } else { None };
    if form.is_some()
        && let Some(times) = known_times(draft, record, stored)?
    {
        return combination_with(draft, dropped, row, &CurrentWrite { original: form, ..stored.clone() }, times);
    }
    let times = stored.times(stored_times(draft.rows(), stored)?);
    combination_with(draft, dropped, row, stored, times)
}

fn combination_with(
    draft: &CopyDraft<'_>,
    dropped: &DroppedTombstones,
    row: &Row,
    stored: &CurrentWrite,
    stored_times: FieldTimes,
) -> Result<Option<Row>> {
    let program = draft.program();
    let record = row.record;
    let is_later = (row.timestamp, row.sequence) > (stored.timestamp, stored.sequence);
    let times = valid_times(row).cloned().unwrap_or(FieldTimes::all(row.timestamp.time));
    let generation = (times.rest(), row.content.generation()).max((stored_times.rest(), stored.generation)).1;
    let (later_times, earlier_times) = if is_later { (times, stored_times) } else { (stored_times, times) };

    // Say the later write has set `title` at 9 and `done` at 2. If the earlier one has set `done` at 5, the joined times
    // are 9 and 5, and neither write has both values. If it has set `done` at 2, too, the later write has all changes.
    let mut joined_times = later_times.join(&earlier_times);
    let last = row.timestamp.time.max(stored.timestamp.time);
    let own_times = later_times.join(&later_times);
    if joined_times == own_times || last == HybridTime::MAX {
        return Ok(None);
    }

    let stored = read_content(draft.rows(), record, &row.key, stored)?;
    let Some((stored, received)) = stored.value().zip(row.content.value()) else { return Ok(None) };
    let (later, earlier) = if is_later { (received, stored) } else { (stored, received) };

    let returned_at = joined_times.returned_at();
    let only_return = (returned_at > later_times.returned_at()).then(|| (later.clone(), later_times.clone()));
    let is_readable = |value: &Bytes| !program.needs_other_program(record, Some(value));
    let written = match (is_readable(later), is_readable(earlier)) {
        _ if joined_times.has_times_of(&own_times.with_return(returned_at)) => {
            Some((later.clone(), later_times.with_undos_of(&joined_times)))
        }
        (_, true) if program.separate_fields(record).is_none() => {
            let value =
                completed_value(program, record, earlier, &earlier_times, later).unwrap_or_else(|| earlier.clone());
            (earlier_times.rest() > later_times.rest()).then_some((value, earlier_times))
        }
        (true, true) => {
            // Either write may be the edit of an old copy. If this program is old, too, a newer one completes the combination.
            let values = [
                &completed_value(program, record, later, &later_times, earlier).unwrap_or_else(|| later.clone()),
                &completed_value(program, record, earlier, &earlier_times, later).unwrap_or_else(|| earlier.clone()),
            ];
            if let Some(version) = later_times.program().max(earlier_times.program()) {
                joined_times.set_program(version);
            }

            let is_taken = |field| earlier_times.wins(field, &later_times);
            combine(program, record, values, is_taken).map(|value| (value, joined_times))
        }
        // Only a newer program can combine them. It must still get the earlier write.
        (false, true) if program.has_later_version(record, later) => Some((earlier.clone(), earlier_times)),
        _ => None,
    };
    let Some((value, times)) = written.or(only_return) else { return Ok(None) };
    let times = times.with_return(returned_at);

    let content = match generation {
        Some(generation) => Content::PlainFields { generation, value },
        None => Content::Record(value),
    };
    let time = time_after_both(program, dropped, row, last);
    Ok(Some(Row { timestamp: Timestamp { time, ..row.timestamp }, content, field_times: Some(times), ..row.clone() }))
}

/// Returns the time of a write that replaces a received one and the stored one, of which the later one has the time `last`.
pub(crate) fn time_after_both(
    program: &Program,
    dropped: &DroppedTombstones,
    row: &Row,
    last: HybridTime,
) -> HybridTime {
    // Nodes that still have a dropped tombstone would ignore an earlier write.
    if program.merged_fields(row.record).is_some() { last } else { last.max(dropped.until) }.next(0)
}

/// Returns the first value with some fields of the second one. `None` if there are no such fields.
fn combine(
    program: &Program,
    record: RecordId,
    values: [&Bytes; 2],
    is_taken: impl Fn(FieldId) -> bool,
) -> Option<Bytes> {
    // The result has the version of the values, so that their writers can read it.
    let version = values.iter().filter_map(|value| ValueVersion::of(value).number()).max()?;
    let vtable = program.catalog().record(record)?;
    let fields =
        vtable.versions().filter(|known| known.version >= version).filter_map(|known| known.separate).last()?;

    let taken: Vec<usize> = (0..fields.names.len()).filter(|at| is_taken(FieldId::named(fields.names[*at]))).collect();
    if taken.is_empty() {
        return None;
    }

    let [later, earlier] = values.map(|value| program.with_merged_fields(record, value));
    let combined = (fields.combine)(&later?, &earlier?, &taken).map(Bytes::from).and_then(|value| {
        let plain = vtable.merged.and_then(|_| merge::plain(&value)).unwrap_or(value);
        (plain.len() <= program.record_bytes_max()).then_some(plain).ok_or_else(|| "it is too large".to_owned())
    });
    if let Err(reason) = &combined {
        tracing::warn!(
            target: LOG_TARGET,
            record = vtable.name, reason, "two changes to a record cannot be combined: the later one wins"
        );
    }
    combined.ok()
}

/// Returns the field times of a row, unless they are too large or later than the row. No healthy node sends such times.
pub(crate) fn valid_times(row: &Row) -> Option<&FieldTimes> {
    row.field_times.as_ref().filter(|times| times.last() <= row.timestamp.time && times.bytes() <= TIMES_BYTES_MAX)
}
