//! Checks the puts, updates and removals of an application, and stores them as writes of this node.

use bytes::Bytes;

use super::authors::next_author;
use super::draft::CopyDraft;
use super::effect::Effect;
use super::fields::times_after;
use super::join::Join;
use super::merged::{check_growth, check_size};
use super::own_writers::next_time;
use super::parts::Parts;
use super::rights::User;
use super::stored::{damaged, stored_value};
use super::stuck::stuck_mark;
use super::unread::{count_unread, refuse_unread};
use crate::command::{Applied, Outcome, Refusal, Write};
use crate::error::Result;
use crate::eventual::row::{Content, Contribution, CurrentWrite, Generation, HybridTime, Row};
use crate::schema::merge::{NewMergedFields, OwnWrite};
use crate::schema::{RecordId, merge};
use crate::storage::as_written;

/// Applies a write of this node.
pub(super) fn write(parts: &mut Parts<'_>, user: &User, write: &Write) -> Result<Outcome> {
    parts.merges.join_replaced(&mut parts.draft, parts.writes, write)?;

    if let Some(fields) = parts.draft.program().merged_fields(write.record())
        && matches!(write, Write::Put { .. } | Write::Insert { .. })
    {
        return write_merged(parts, user, fields, write, false);
    }
    if !user.may_write(&parts.draft, write)? {
        return Ok(Err(Refusal::NotAllowed { record: write.record() }));
    }
    write_unmerged(parts, write)
}

/// Applies a write of this node if the value that it replaces is still `before`.
pub(super) fn replace(parts: &mut Parts<'_>, user: &User, before: &Bytes, update: &Write) -> Result<Option<Outcome>> {
    parts.merges.join_replaced(&mut parts.draft, parts.writes, update)?;

    // Without a key, the write is refused below.
    let program = parts.draft.program();
    if let Some(key) = program.key_of(update)
        && !has_value(&parts.draft, update.record(), &key, before)?
    {
        return Ok(None);
    }

    let outcome = match program.merged_fields(update.record()) {
        Some(fields) => write_merged(parts, user, fields, update, true)?,
        None => write(parts, user, update)?,
    };
    Ok(Some(outcome))
}

/// Returns whether a record has this value, in the version of the copy or as it was written.
fn has_value(draft: &CopyDraft<'_>, record: RecordId, key: &[u8], value: &Bytes) -> Result<bool> {
    let Some((vtable, stored)) = draft.program().catalog().record(record).zip(stored_value(draft.rows(), record, key)?)
    else {
        return Ok(false);
    };
    Ok(stored == *value || as_written(draft.rows(), record, vtable, key, stored)? == *value)
}

/// Applies an allowed write that removes a record, or stores one without merged fields.
pub(super) fn write_unmerged(parts: &mut Parts<'_>, write: &Write) -> Result<Outcome> {
    let Parts { draft, writes, own, .. } = parts;
    let record = write.record();
    let mut replaced = None;
    if let Some(key) = draft.program().key_of(write) {
        replaced = draft.current(record, &key)?;
        if let Some(refusal) = refuse_unread(draft, record, &key, replaced.as_ref())? {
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
    let field_times = times_after(draft, replaced.as_ref(), changes.change.as_ref(), time)?;
    let row = own.next_row(draft, writes, record, key, time, content)?;
    count_unread(draft, record, replaced.and_then(|write| write.original).as_ref(), None)?;
    own.store(draft, writes, Row { field_times, ..row }, Effect::new(changes, value))?;
    Ok(outcome)
}

/// Applies a write of this node that stores a record with merged fields. An update does not write plain fields that
/// it has not changed.
fn write_merged(
    parts: &mut Parts<'_>,
    user: &User,
    fields: NewMergedFields,
    write: &Write,
    is_update: bool,
) -> Result<Outcome> {
    let Parts { draft, writes, merges, own } = parts;
    let record = write.record();
    let key = draft.program().key_of(write);
    let before = key.as_ref().map(|key| stored_value(draft.rows(), record, key)).transpose()?.flatten();
    let Some(key) = key.filter(|_| before.is_none() || matches!(write, Write::Put { .. })) else {
        if !user.may_write(draft, write)? {
            return Ok(Err(Refusal::NotAllowed { record }));
        }
        // The rules have the reason for the refusal.
        return Ok(draft.changes_of(write)?.1);
    };

    // Before the merge, which adds a writer to the scope.
    if !user.may_write_key(record, &key) {
        return Ok(Err(Refusal::NotAllowed { record }));
    }
    let replaced = draft.current(record, &key)?;
    if let Some(refusal) = refuse_unread(draft, record, &key, replaced.as_ref())? {
        return Ok(Err(refusal));
    }
    if matches!(write, Write::Insert { .. }) && stuck_mark(draft, record, &key)?.is_some() {
        return Ok(Err(Refusal::AlreadyExists { record }));
    }

    // Other nodes get the plain fields in the version in which they were written.
    let plain = merge::plain(write.payload()).ok_or_else(damaged)?;
    let time = next_time(draft, writes, record, replaced.as_ref());

    // A record that was read elsewhere is stored whole, in a generation of its own. Otherwise its texts would double if two
    // copies undo one removal, or if the record that was read arrives here later.
    let is_whole = before.is_none() && merge::has_read_part(fields, write.payload()) == Ok(true);
    let whole = match is_whole.then(|| merge::as_changes(fields, write.payload(), None)).transpose() {
        Ok(whole) => whole,
        Err(reason) => return Ok(Err(Refusal::undecodable(record, reason))),
    };
    let generation = match is_whole {
        true => Generation { time, writer: own.next_position(draft, writes, record, &key)?.0 },
        false => replaced.as_ref().map(CurrentWrite::next_generation).unwrap_or_default(),
    };

    // Each refusal below drops the join, since it then has a contribution that is not stored.
    let mut join = merges.take_join(draft, writes.folds(), fields, record, &key, generation)?;
    let (writer, sequence) = next_author(draft, writes, own, record, &key, generation)?;
    let own_write = OwnWrite { writer: writer.0, sequence, is_update };
    let contribute = |join: &mut Join| join.fields.contribute(whole.as_ref().unwrap_or(write.payload()), own_write);
    let joined = join.change(draft.rows(), record, &key, writer, contribute)?.and_then(|contribution| {
        check_size(contribution.as_ref())?;
        let value = join.fields.value(&plain)?;
        if contribution.is_some() {
            check_growth(before.as_ref(), &value)?;
        }
        Ok((contribution, value))
    });
    let (contribution, value) = match joined {
        Ok(joined) => joined,
        Err(reason) => return Ok(Err(Refusal::undecodable(record, reason))),
    };

    if !user.may_change(record, before.as_deref(), Some(&value)) {
        return Ok(Err(Refusal::NotAllowed { record }));
    }
    let (changes, outcome) = draft.changes_of(&Write::Put { record, value })?;
    let Some(after) = changes.change.as_ref().and_then(|change| change.after.as_ref()) else { return Ok(outcome) };

    // The stored value lacks the retired fields, so it does not show a change to them.
    let has_retired = draft.program().catalog().record(record).is_some_and(|vtable| vtable.has_retired_fields);
    let original = replaced.as_ref().and_then(|write| write.original.as_ref()).filter(|_| has_retired);
    let changes_retired = original.is_some_and(|original| original.first() == plain.first() && *original != plain);
    // If the disk has damaged the record, it is written again.
    let keeps_plain = is_update
        && replaced.is_some()
        && !changes_retired
        && before.and_then(|value| merge::plain(&value)) == merge::plain(after);
    let field_times = times_after(draft, replaced.as_ref(), changes.change.as_ref().filter(|_| !keeps_plain), time)?;
    let mut effect = Effect::of_plain(changes, &plain);

    // First the contribution: other nodes then show a new record with its merged fields.
    if let Some(changes) = contribution {
        join.note_change(writer, changes.len());
        let content = Content::Contribution(Contribution { generation, changes });
        let effect =
            Effect { changes: std::mem::take(&mut effect.changes), original: effect.original.clone(), stuck: None };
        let row = own.next_row(draft, writes, record, key.clone(), HybridTime::default(), content)?;
        let author = (writer != row.timestamp.writer).then_some((writer, sequence));
        own.store(draft, writes, Row { author, ..row }, effect)?;
    }
    merges.put_join(record, &key, join);

    if !keeps_plain {
        let row = own.next_row(draft, writes, record, key, time, Content::PlainFields { generation, value: plain })?;
        count_unread(draft, record, replaced.and_then(|write| write.original).as_ref(), None)?;
        own.store(draft, writes, Row { field_times, ..row }, effect)?;
    }
    Ok(outcome)
}
