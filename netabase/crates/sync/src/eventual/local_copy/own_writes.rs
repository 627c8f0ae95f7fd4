//! Checks the puts, updates and removals of an application, and stores them as writes of this node.

use bytes::Bytes;

use super::device::later_writes::LaterWrite;
use super::draft::CopyDraft;
use super::effect::Effect;
use super::merged::{Contributions, OwnRemoval, Return, note_own_removal, store_fate, times_after, write_merged};
use super::own_writers::next_time;
use super::parts::Parts;
use super::rights::User;
use super::scopes::CopyRole;
use super::stored::{stored_times, stored_value};
use super::versions::{count_unread, name_program, refuse_unread, stuck_mark, version_of_return};
use crate::command::{Applied, Outcome, Refusal, Write};
use crate::error::Result;
use crate::eventual::field_times::FieldTimes;
use crate::eventual::layout;
use crate::eventual::row::{Content, CurrentWrite, Row};
use crate::eventual::{Basis, RecordIdentity};
use crate::schema::{RecordId, merge};
use crate::storage::as_written;

/// Applies a write of this node.
pub(super) fn write(parts: &mut Parts<'_>, user: &User, basis: &Basis, write: &Write) -> Result<Outcome> {
    parts.merges.join_replaced(&mut parts.draft, parts.writes, write)?;

    match basis {
        Basis::Stored(value) => {
            // Without a key, the write is refused later.
            if let Some(key) = parts.draft.program().key_of(write)
                && !has_value(&parts.draft, write.record(), &key, value)?
            {
                return Ok(Err(Refusal::Conflict));
            }
            write_checked(parts, user, basis, write)
        }
        Basis::Restore(identity) => restore(parts, user, write, *identity),
        Basis::Nothing | Basis::Import | Basis::Move { .. } => write_checked(parts, user, basis, write),
    }
}

fn write_checked(parts: &mut Parts<'_>, user: &User, basis: &Basis, write: &Write) -> Result<Outcome> {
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

fn restore(parts: &mut Parts<'_>, user: &User, write: &Write, identity: RecordIdentity) -> Result<Outcome> {
    let returning = Return::of(parts, user, write, identity)?;
    let version = version_of_return(&parts.draft, parts.writes.scopes().role(), write)?;

    let outcome =
        write_checked(parts, user, &Basis::Restore(identity), returning.as_ref().map_or(write, |it| &it.write))?;
    if outcome.is_ok() && (returning.is_some() || version.is_some()) {
        parts.own.set_last_times(&mut parts.draft, parts.writes, |time| {
            let mut times = returning.map_or(FieldTimes::all(time), |it| it.times(time));
            if let Some(version) = version {
                times.set_program(version);
            }
            times
        });
    }
    Ok(outcome)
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
        // This program cannot read the record, but may remove it.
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

    let content = value.cloned().map_or(Content::Removal, Content::Record);
    let time = next_time(draft, writes, record, replaced.as_ref());
    let removed = replaced.as_ref().and_then(|write| write.generation).filter(|_| value.is_none());
    let field_times = match (&replaced, basis) {
        (Some(seen), _) if removed.is_some() => Some(FieldTimes::of_removal(&written_times(draft, seen))),
        (_, Basis::Stored(_)) => times_after(draft, replaced.as_ref(), changes.change.as_ref(), time)?,
        _ => None,
    };
    let before = changes.change.as_ref().and_then(|change| change.before.as_ref());
    let plain = removed.and(before).and_then(|(_, value)| merge::plain(value));
    let written = replaced.as_ref().and_then(|write| write.original.clone());
    let row = own.next_row(draft, writes, record, key.clone(), time, content)?;
    let row = name_program(draft, writes, replaced.as_ref(), Row { field_times, ..row })?;
    count_unread(draft, record, replaced.and_then(|write| write.original).as_ref(), None)?;
    own.store(draft, writes, row, Effect::new(changes, value))?;

    // No peer answers the removal of a full copy, so the value of a newer program would stay in its file.
    if value.is_none()
        && writes.scopes().role() == CopyRole::Peer
        && LaterWrite::load(draft.rows(), record, &key)?.is_some()
    {
        draft.set_row(layout::later_write_key(record, &key), None);
    }

    // After the tombstone, so that no peer shows the record without its merged fields.
    if let Some(generation) = removed {
        let program = draft.program();
        let stored = Contributions::load(draft.rows(), record, &key)?;
        store_fate(parts, record, &key, stored.removal(generation, time))?;

        if let Some(plain) = written.filter(|written| !program.has_later_version(record, written)).or(plain) {
            let removal = OwnRemoval { removed_at: stored.fate().next_time(time), generation, plain };
            note_own_removal(&mut parts.draft, record, &key, &stored, removal)?;
        }
    }
    Ok(outcome)
}

/// Returns the times that a write has carried. A removal must also work on a damaged record.
fn written_times(draft: &CopyDraft<'_>, write: &CurrentWrite) -> FieldTimes {
    stored_times(draft.rows(), write.position()).ok().flatten().unwrap_or(FieldTimes::all(write.timestamp.time))
}
