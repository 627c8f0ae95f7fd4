//! Stores a record with merged fields as writes of this node: a contribution, and the plain fields.

use super::authors::{next_author, store_contribution};
use super::fate::was_read;
use super::fields::times_after;
use super::guess::{Beginning, Creation, ReadCheck, Route};
use super::join::Join;
use super::late_saves::LastWrites;
use super::merges::{check_growth, check_size};
use crate::command::{Applied, Outcome, Refusal, Write};
use crate::error::Result;
use crate::eventual::Basis;
use crate::eventual::local_copy::device::erased::restore_erased;
use crate::eventual::local_copy::effect::Effect;
use crate::eventual::local_copy::own_writers::next_time;
use crate::eventual::local_copy::parts::Parts;
use crate::eventual::local_copy::rights::User;
use crate::eventual::local_copy::scopes::CopyRole;
use crate::eventual::local_copy::stored::{damaged, stored_value};
use crate::eventual::local_copy::versions::{count_unread, name_program, refuse_unread, stuck_mark};
use crate::eventual::row::{Content, Contribution, CurrentWrite, Row};
use crate::schema::ValueVersion;
use crate::schema::merge::{self, NewMergedFields, OwnWrite, Stamp, StampChange};

/// Applies a write of this node that stores a record with merged fields. An update does not write plain fields that
/// it has not changed.
pub(crate) fn write_merged(
    parts: &mut Parts<'_>,
    user: &User,
    fields: NewMergedFields,
    write: &Write,
    basis: &Basis,
) -> Result<Outcome> {
    let sent_stamp = Stamp::of(write.payload());
    // The basis says what the writer has read under this key. It is `Nothing` for a record that the app has built.
    let is_update = matches!(basis, Basis::Stored(_));
    // An update has a stamp only if its merged fields come from an earlier read.
    let stamp = (*basis != Basis::Nothing && sent_stamp.last().is_some()).then_some(&sent_stamp);
    let was_read_here = basis.may_undo_removal() || stamp.is_some();
    if (was_read_here || !is_update) && matches!(write, Write::Put { .. }) {
        restore_erased(parts, fields, write, stamp)?;
    }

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

    // Other nodes get the plain fields in the version in which they were written.
    let plain = merge::plain(write.payload()).ok_or_else(damaged)?;
    let time = next_time(draft, parts.writes, record, replaced.as_ref());

    let creation = || {
        let read = merge::read_part(fields, write.payload()).unwrap_or_default();
        Creation {
            fields,
            record,
            key: &key,
            replaced: replaced.as_ref(),
            time,
            plain: &plain,
            read,
            was_read_here,
            stamp,
        }
    };

    let generation = replaced.as_ref().map(CurrentWrite::next_generation).unwrap_or_default();
    let join = parts.merges.take_join(draft, parts.writes.folds(), fields, record, &key, generation)?;
    // A device has no read rules, and stores the contributions again that it has lost.
    if parts.writes.scopes().role() != CopyRole::Device && matches!(write, Write::Put { .. }) {
        let check = ReadCheck {
            draft,
            user,
            fields,
            record,
            key: &key,
            replaced: replaced.as_ref(),
            join: &join,
            written: write.payload(),
            stamp: &sent_stamp,
            basis,
        };
        if let Some(refusal) = check.refusal(before.as_ref())? {
            if before.is_some() {
                // Other editors need its history.
                parts.merges.put_join(record, &key, join);
            }
            return Ok(Err(if user.may_write(draft, write)? { refusal } else { Refusal::NotAllowed { record } }));
        }
    }

    // Each refusal below drops the join, since it then has a contribution that is not stored.
    let beginning = match &before {
        None => Some(creation().begin(parts, sent_stamp.copied_from())?),
        Some(stored) if was_read_here && may_be_other_record(&join, stamp) => creation().resume(parts, stored)?,
        Some(_) => None,
    };
    let whole = beginning
        .as_ref()
        .filter(|it| it.lacks_read_part)
        .and_then(|it| merge::as_changes(fields, write.payload(), it.before_move.as_deref()).ok());
    let mut join = match &beginning {
        Some(beginning) => beginning.join(fields).after(join),
        None => join,
    };
    let generation = join.generation;
    let replaces_stamp = stamp.map_or(!is_update, |stamp| {
        has_ended_mark(&join, stamp) || (beginning.is_some() && !join.stamp().covers(stamp))
    });

    let (writer, sequence) = next_author(parts, record, &key, generation, &join.verdict)?;
    let draft = &parts.draft;
    let own_write = OwnWrite { writer: writer.0, sequence, is_update };
    let contribute = |join: &mut Join| join.fields.contribute(whole.as_ref().unwrap_or(write.payload()), own_write);
    let joined = join.change(draft.rows(), record, &key, writer, contribute)?.and_then(|contribution| {
        check_size(contribution.as_ref())?;
        if contribution.is_some() {
            join.mark_own(writer, sequence);
        }
        let value = join.stamped_value(&plain)?;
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
    let continues_record = before.is_some() || was_read_here;
    // If the disk has damaged the record, it is written again.
    let keeps_plain = is_update
        && replaced.is_some()
        && beginning.is_none()
        && !changes_retired
        && before.and_then(|value| merge::plain(&value)) == merge::plain(after);
    let field_times = times_after(draft, replaced.as_ref(), changes.change.as_ref().filter(|_| !keeps_plain), time)?;
    let mut effect = Effect::of_plain(changes, &plain);

    let has_base = beginning.as_ref().is_some_and(Beginning::has_base);
    if has_base || (continues_record && !keeps_plain) {
        LastWrites::note(&mut parts.draft, record, &key, time, has_base || contribution.is_some())?;
    }
    if let Some((from, vtable)) = sent_stamp.copied_from().zip(parts.draft.program().catalog().record(record)) {
        let route = Route { from, to: merge::record_hash(vtable.name, &key) };
        if let Some(removed) = parts.merges.moves.on_copy(&mut parts.draft, route)? {
            parts.merges.late_changes.entry(removed).or_default();
        }
    }
    let mark = if contribution.is_some() || replaces_stamp { join.stamp().last() } else { None };
    let number = mark.map(|mark| StampChange { mark, replaces: replaces_stamp }.into());

    // First the contribution: other nodes then show a new record with its merged fields.
    if let Some(changes) = contribution {
        join.note_change(writer, changes.len());
        let effect =
            Effect { changes: std::mem::take(&mut effect.changes), original: effect.original.clone(), stuck: None };
        store_contribution(parts, record, &key, (writer, sequence), Contribution { generation, changes }, effect)?;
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
    Ok(outcome.map(|applied| Applied { number, ..applied }))
}

/// Spares most puts a look at all contributions.
fn may_be_other_record(join: &Join, stamp: Option<&Stamp>) -> bool {
    let Some(stamp) = stamp else { return join.verdict.ended_authors().next().is_some() };
    if !join.is_key_reused() {
        return false;
    }
    has_ended_mark(join, stamp) || !join.stamp().contributions().any(|mark| stamp.names(mark))
}

fn has_ended_mark(join: &Join, stamp: &Stamp) -> bool {
    join.verdict.ended_sources().any(|source| was_read(stamp, source))
}
