//! Stores a record with merged fields as writes of this node: a contribution, and the plain fields.

use bytes::Bytes;

use super::authors::{next_author, store_contribution};
use super::beginning::Creation;
use super::fields::times_after;
use super::join::Join;
use super::merges::{check_growth, check_size};
use super::trash::Trashed;
use crate::command::{Applied, LossOfChanges, Outcome, Refusal, Write};
use crate::error::Result;
use crate::eventual::local_copy::draft::CopyDraft;
use crate::eventual::local_copy::effect::Effect;
use crate::eventual::local_copy::own_writers::next_time;
use crate::eventual::local_copy::parts::Parts;
use crate::eventual::local_copy::rights::User;
use crate::eventual::local_copy::stored::{damaged, stored_value};
use crate::eventual::local_copy::versions::{count_unread, name_program, refuse_unread, stuck_mark};
use crate::eventual::row::{Content, Contribution, Row};
use crate::eventual::{Basis, layout};
use crate::schema::merge::{self, NewMergedFields, OwnWrite};
use crate::schema::{RecordId, ValueVersion};

/// Applies a write of this node that stores a record with merged fields. An update does not write plain fields that
/// it has not changed.
pub(crate) fn write_merged(
    parts: &mut Parts<'_>,
    user: &User,
    fields: NewMergedFields,
    write: &Write,
    basis: &Basis,
) -> Result<Outcome> {
    let is_update = matches!(basis, Basis::Stored(_));
    let draft = &parts.draft;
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
    if let Some(refusal) = refuse_unread(draft, parts.writes.scopes().role(), record, &key, replaced.as_ref())? {
        return Ok(Err(refusal));
    }
    if matches!(write, Write::Insert { .. }) && stuck_mark(draft, record, &key)?.is_some() {
        return Ok(Err(Refusal::AlreadyExists { record }));
    }
    if let Some(stored) = before.as_ref().filter(|_| !is_update) {
        return put_again(draft, user, fields, write, stored);
    }
    if let Some(trashed) = to_restore(draft, record, &key, basis)? {
        return trashed.restore(parts, user, record, &key);
    }

    // Other nodes get the plain fields in the version in which they were written.
    let plain = merge::plain(write.payload()).ok_or_else(damaged)?;
    let time = next_time(draft, parts.writes, record, replaced.as_ref());

    let creation = Creation { fields, key: &key, replaced: replaced.as_ref(), write, basis };
    let beginning = if is_update { None } else { Some(creation.begin(parts)?) };

    // Each refusal below drops the join, since it then has a contribution that is not stored.
    let mut join = match &beginning {
        Some(beginning) => {
            parts.merges.forget(record, &key);
            beginning.join(fields)
        }
        None => {
            let generation = replaced.as_ref().and_then(|write| write.generation).unwrap_or_default();
            parts.merges.take_join(draft, parts.writes.folds(), fields, record, &key, generation)?
        }
    };
    let generation = join.generation;

    let (writer, sequence) = next_author(parts, record, &key, generation, &join.verdict)?;
    let draft = &parts.draft;
    let own_write = OwnWrite { writer: writer.0, sequence };
    let mut inverse = None;
    let contribute = |join: &mut Join| match &beginning {
        None if parts.recorder.is_some() => {
            let contribution;
            (contribution, inverse) = join.fields.contribute_undoably(write.payload(), own_write)?.unzip();
            Ok(contribution)
        }
        None => join.fields.contribute(write.payload(), own_write),
        Some(beginning) if beginning.lacks_values => {
            join.fields.contribute(&merge::as_changes(fields, write.payload())?, own_write)
        }
        Some(_) => Ok(None),
    };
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

    if !user.may_change(draft, (record, &key), before.as_ref(), Some(&value)) {
        return Ok(Err(Refusal::NotAllowed { record }));
    }
    if let Some(reason) = draft.program().catalog().record(record).and_then(|vtable| vtable.failed_check(&value)) {
        return Ok(Err(Refusal::CheckFailed { record, reason }));
    }
    let (changes, outcome) = draft.changes_of(&Write::Put { record, value })?;
    let Some(after) = changes.change.as_ref().and_then(|change| change.after.as_ref()) else { return Ok(outcome) };

    // The stored value lacks the retired fields, so it does not show a change to them.
    let with_retired = draft.program().catalog().record(record).filter(|vtable| vtable.has_retired_fields);
    let changes_retired = with_retired.is_some_and(|vtable| {
        let original = replaced.as_ref().and_then(|write| write.original.as_deref());
        let written = original
            .or(before.as_ref().map(|value| vtable.plain(value)))
            .filter(|it| ValueVersion::of(it) >= ValueVersion::of(&plain));
        written
            .and_then(|written| vtable.plain_in(written, ValueVersion::of(&plain).number()?))
            .is_some_and(|read| read != plain)
    });
    // If the disk has damaged the record, it is written again.
    let keeps_plain = is_update
        && replaced.is_some()
        && !changes_retired
        && before.and_then(|value| merge::plain(&value)) == merge::plain(after);
    let field_times = times_after(draft, replaced.as_ref(), changes.change.as_ref().filter(|_| !keeps_plain), time)?;
    let mut effect = Effect::of_plain(changes, &plain);
    if !is_update && replaced.is_some() {
        effect.changes.remove(layout::trash_key(record, &key));
    }

    // First the contribution: other nodes then show a new record with its merged fields.
    if let Some(changes) = contribution {
        join.note_change(writer, changes.len());
        let effect =
            Effect { changes: std::mem::take(&mut effect.changes), original: effect.original.clone(), stuck: None };
        store_contribution(parts, record, &key, (writer, sequence), Contribution { generation, changes }, effect)?;
    }
    if let Some((recorder, inverse)) = parts.recorder.as_mut().zip(inverse) {
        recorder.note_contribution((writer, sequence), inverse);
    }
    if let Some(beginning) = beginning {
        beginning.store(parts, record, &key)?;
    }
    parts.merges.put_join(record, &key, join);

    if !keeps_plain {
        let Parts { draft, writes, own, .. } = parts;
        let row = own.next_row(draft, writes, record, key, time, Content::PlainFields { generation, value: plain })?;
        let row = name_program(draft, writes, replaced.as_ref(), Row { field_times, ..row })?;
        count_unread(draft, record, replaced.and_then(|write| write.original).as_ref(), None)?;
        own.store(draft, writes, row, effect)?;
    }
    Ok(outcome)
}

/// Returns the record in the trash that a write brings back instead of its own value.
fn to_restore(draft: &CopyDraft<'_>, record: RecordId, key: &[u8], basis: &Basis) -> Result<Option<Trashed>> {
    Ok(match basis {
        Basis::Import => Trashed::load(draft, record, key)?,
        Basis::Restore(identity) => Trashed::load(draft, record, key)?
            .filter(|trashed| identity.generation.is_some_and(|generation| trashed.is_of(generation))),
        Basis::Nothing | Basis::Stored(_) | Basis::Move { .. } | Basis::Copy => None,
    })
}

/// A put cannot tell which changes of others it would end. So it succeeds only if the stored record equals its own.
fn put_again(
    draft: &CopyDraft<'_>,
    user: &User,
    fields: NewMergedFields,
    write: &Write,
    stored: &Bytes,
) -> Result<Outcome> {
    let record = write.record();
    if !user.may_write(draft, write)? {
        return Ok(Err(Refusal::NotAllowed { record }));
    }
    let (changes, outcome) = draft.changes_of(write)?;
    let (Some(vtable), Some(written)) =
        (draft.program().catalog().record(record), changes.change.and_then(|it| it.after))
    else {
        return Ok(outcome);
    };

    let as_read =
        |value: &Bytes| Some(vtable.with_plain(&merge::shown_fields(fields, value).ok()?, vtable.plain(value)));
    // The answer must not confirm a guess of a hidden record.
    let is_equal = user.may_read(record, stored)
        && as_read(&written)
            .zip(as_read(stored))
            .is_some_and(|(written, stored)| vtable.is_same_record(&written, &stored));
    if is_equal {
        return Ok(Ok(Applied::new(draft.round(), true)));
    }
    Ok(Err(Refusal::WouldLose { record, loss: LossOfChanges::PutOverMergedFields }))
}
