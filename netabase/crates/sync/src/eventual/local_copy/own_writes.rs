//! Checks the puts, updates and removals of an application, and stores them as writes of this node.

use bytes::Bytes;

use super::device::edited::noting_edits;
use super::device::later_writes::LaterWrite;
use super::draft::CopyDraft;
use super::effect::Effect;
use super::merged::{Cause, PlainWrite, move_to_trash, times_after, write_merged};
use super::own_writers::next_time;
use super::parts::Parts;
use super::rights::User;
use super::scopes::CopyRole;
use super::stored::{stored_times, stored_value};
use super::undo::{Recorder, recording};
use super::versions::{complete_write, count_unread, name_program, refuse_unread, stuck_mark, times_of_whole_restore};
use crate::command::{Applied, Outcome, Refusal, Write};
use crate::error::Result;
use crate::eventual::Basis;
use crate::eventual::field_times::FieldTimes;
use crate::eventual::row::{Content, CurrentWrite, HybridTime, Row};
use crate::schema::RecordId;
use crate::schema::evolution::Writer;
use crate::storage::as_written;

/// Applies a write of this node.
pub(super) fn write(parts: &mut Parts<'_>, user: &User, basis: &Basis, write: &Write) -> Result<Outcome> {
    if let Some(refusal) = basis.failed_check(write, parts.draft.program().catalog()) {
        // The message may quote a stored field that an older client lacks, so the rules come first.
        let is_allowed = user.may_write(&parts.draft, write)?;
        return Ok(Err(if is_allowed { refusal } else { Refusal::NotAllowed { record: write.record() } }));
    }
    noting_edits(parts, write, |parts| recording(parts, basis, write, |parts| write_checked(parts, user, basis, write)))
}

/// Does the same for an author that has not seen all fields.
pub(super) fn write_in_part(
    parts: &mut Parts<'_>,
    user: &User,
    by: Writer,
    basis: &Basis,
    partial: &Write,
) -> Result<Outcome> {
    let Parts { draft, writes, merges, .. } = parts;
    merges.join_replaced(draft, writes, partial)?;
    match complete_write(draft, by, basis, partial)? {
        Ok(complete) => write(parts, user, basis, &complete),
        // The reason must not tell a user about a record that the rules protect.
        _ if !user.may_write(draft, partial)? => Ok(Err(Refusal::NotAllowed { record: partial.record() })),
        Err(refusal) => Ok(Err(refusal)),
    }
}

fn write_checked(parts: &mut Parts<'_>, user: &User, basis: &Basis, write: &Write) -> Result<Outcome> {
    parts.merges.join_replaced(&mut parts.draft, parts.writes, write)?;

    // Without a key, the write is refused later.
    if let Basis::Stored(value) = basis
        && let Some(key) = parts.draft.program().key_of(write)
        && !has_value(&parts.draft, write.record(), &key, value)?
    {
        return Ok(Err(Refusal::Conflict));
    }

    if let Some(fields) = parts.draft.program().merged_fields(write.record())
        && matches!(write, Write::Put { .. } | Write::Insert { .. })
    {
        return write_merged(parts, user, fields, write, basis);
    }
    if !user.may_write(&parts.draft, write)? {
        // A repeated removal finds nothing. It leaves no tombstone, which could remove a record that has not arrived here yet.
        if let Write::Remove { record, key } = write
            && user.may_write_key(*record, key)
            && stored_value(parts.draft.rows(), *record, key)?.is_none()
        {
            return Ok(Ok(Applied::new(parts.draft.round(), false)));
        }
        return Ok(Err(Refusal::NotAllowed { record: write.record() }));
    }
    write_unmerged(parts, basis, write)
}

/// Returns whether a record has this value, in the version of the copy or as it was written.
pub(super) fn has_value(draft: &CopyDraft<'_>, record: RecordId, key: &[u8], value: &Bytes) -> Result<bool> {
    let Some((vtable, stored)) = draft.program().catalog().record(record).zip(stored_value(draft.rows(), record, key)?)
    else {
        return Ok(false);
    };
    Ok(stored == *value || as_written(draft.rows(), record, vtable, key, stored)? == *value)
}

/// Applies an allowed write that removes a record, or stores one without merged fields.
pub(super) fn write_unmerged(parts: &mut Parts<'_>, basis: &Basis, write: &Write) -> Result<Outcome> {
    let Parts { draft, writes, own, .. } = parts;
    let record = write.record();
    let mut replaced = None;
    if let Some(key) = draft.program().key_of(write) {
        replaced = draft.current(record, &key)?;
        if let Some(refusal) = refuse_unread(draft, writes.scopes().role(), record, &key, replaced.as_ref())? {
            return Ok(Err(refusal));
        }
    }

    let (changes, outcome) = draft.changes_of(write)?;
    let is_unread = replaced.as_ref().is_some_and(|write| write.original.is_some());
    let (key, value) = match (&changes.change, write) {
        (Some(change), Write::Put { value, .. } | Write::Insert { value, .. }) => (change.key.clone(), Some(value)),
        (Some(_), Write::Remove { key, .. }) => (key.clone(), None),
        // This program cannot read the record, but may remove it. It may also be in the trash already.
        (None, Write::Remove { key, .. }) if is_unread && outcome.is_ok() => (key.clone(), None),
        // Nothing changes if the write was refused, or if there was no record to remove.
        _ => return Ok(outcome),
    };

    // A stuck record exists, but the rules have found no record row.
    let was_stuck = is_unread && stuck_mark(draft, record, &key)?.is_some();
    if was_stuck && matches!(write, Write::Insert { .. }) {
        return Ok(Err(Refusal::AlreadyExists { record }));
    }
    let outcome = outcome.map(|applied| Applied { existed: applied.existed || was_stuck, ..applied });

    let is_merged = draft.program().merged_fields(record).is_some();
    let plain = replaced.as_ref().filter(|_| is_merged).and_then(|write| PlainWrite::of_stored(draft.rows(), write));
    if let Some(plain) = plain {
        let cause = if matches!(basis, Basis::Move { .. }) { Cause::Move } else { Cause::Removal };
        let id = parts.recorder.as_ref().map(Recorder::id);
        move_to_trash(parts, (record, &key), &plain, cause, id)?;
        return Ok(outcome);
    }

    let content = value.cloned().map_or(Content::Removal, Content::Record);
    let time = next_time(draft, writes, record, replaced.as_ref());
    let field_times = match (&replaced, basis) {
        (None, _) => None,
        (Some(seen), _) if value.is_none() => Some(FieldTimes::of_removal(&written_times(draft, seen))),
        (Some(_), Basis::Stored(_)) => times_after(draft, replaced.as_ref(), changes.change.as_ref(), time)?,
        (Some(_), Basis::Restore(_)) if draft.program().is_written_whole(record) => {
            times_of_whole_restore(draft, writes, record, time)
        }
        (Some(replaced), _) if writes.has_field_times() => times_of_put(draft, record, replaced, basis, time),
        (Some(_), _) => None,
    };
    let row = own.next_row(draft, writes, record, key.clone(), time, content)?;
    let row = name_program(draft, writes, replaced.as_ref(), Row { field_times, ..row })?;
    count_unread(draft, record, replaced.and_then(|write| write.original).as_ref(), None)?;
    own.store(draft, writes, row, Effect::new(changes, value))?;

    // No peer answers the removal of a full copy, so the value of a newer program would stay in its file.
    if value.is_none() && writes.scopes().role() == CopyRole::Peer {
        LaterWrite::forget(draft, record, &key)?;
    }
    Ok(outcome)
}

/// Returns the times of a write with all fields, unless they are those of the write itself.
fn times_of_put(
    draft: &CopyDraft<'_>,
    record: RecordId,
    replaced: &CurrentWrite,
    basis: &Basis,
    time: HybridTime,
) -> Option<FieldTimes> {
    let fields = draft.program().separate_fields(record)?;
    let earlier = written_times(draft, replaced);
    if !earlier.is_of_removal() && earlier.returned_at().is_some() {
        // The members may lack the restore, and must not take this write for another record.
        return Some(earlier.with_all(fields.names, time));
    }
    if !earlier.is_of_removal() {
        return earlier.replaced().map(|rest| FieldTimes::all(time).with_replaced(Some(rest)));
    }

    match basis {
        // The fields keep their times, so a concurrent change to one of them stays.
        Basis::Restore(identity) if identity.changed_at == earlier.last() => {
            Some(earlier.seen_by_removal(fields.names).with_return(Some(time)))
        }
        _ => Some(FieldTimes::all(time).with_replaced(Some(earlier.rest()))),
    }
}

/// Returns the times that a write has carried. A removal must also work on a damaged record.
fn written_times(draft: &CopyDraft<'_>, write: &CurrentWrite) -> FieldTimes {
    write.times(stored_times(draft.rows(), write).ok().flatten())
}
