//! Moves a record with merged fields into the trash, restores it from there, and purges it.
//!
//! Invariants:
//! - A record in the trash has all its rows except the record row, and a trash row. That one is never sent.
//! - A removal precedes each write that builds on it, under the same writer. So no copy gets that write without it.

use bytes::Bytes;

use super::contributions::Contributions;
use super::fate::{Cause, Fate, Removal};
use super::join::Join;
use super::own_fates::store_fate;
use super::plain_write::PlainWrite;
use super::verdict::{Life, Verdict};
use crate::command::{Applied, Outcome, Refusal};
use crate::error::Result;
use crate::eventual::field_times::UndoId;
use crate::eventual::layout;
use crate::eventual::local_copy::device::later_writes::{LaterWrite, value_to_read};
use crate::eventual::local_copy::draft::CopyDraft;
use crate::eventual::local_copy::own_writers::next_time;
use crate::eventual::local_copy::parts::Parts;
use crate::eventual::local_copy::replication::{store_as_own, written_row};
use crate::eventual::local_copy::rights::User;
use crate::eventual::local_copy::scopes::CopyRole;
use crate::eventual::local_copy::stored::damaged;
use crate::eventual::row::{Content, CurrentWrite, Generation, HybridTime, Row, Timestamp};
use crate::schema::RecordId;

/// Removes the record with these plain fields, unless it was removed before.
pub(crate) fn move_to_trash(
    parts: &mut Parts<'_>,
    (record, key): (RecordId, &Bytes),
    plain: &PlainWrite,
    cause: Cause,
    id: Option<UndoId>,
) -> Result<()> {
    let stored = Contributions::load(parts.draft.rows(), record, key)?;
    if stored.verdict().life != Life::Live {
        return Ok(());
    }

    let removal = stored.removal(plain, HybridTime::of_clock(parts.draft.now_ms()), cause, id);
    store_fate(parts, record, key, Fate::of_removals([removal]))?;
    if parts.writes.scopes().role() != CopyRole::Device {
        follow_removal(parts, record, key)?;
    }
    parts.merges.join_later(record, key);
    parts.merges.join_changed(&mut parts.draft, parts.writes)
}

/// Undoes the removal with this id, if it keeps its record in the trash. The removals of others stay.
pub(crate) fn withdraw_removal(parts: &mut Parts<'_>, record: RecordId, key: &Bytes, id: UndoId) -> Result<()> {
    let stored = Contributions::load(parts.draft.rows(), record, key)?;
    let Some(plain) = PlainWrite::load(parts.draft.rows(), record, key)? else { return Ok(()) };
    let is_named = |removal: &Removal| removal.id == Some(id) && removal.generations.contains(&plain.generation);
    if !stored.fate().wanted_removals().any(is_named) || !matches!(stored.verdict().life, Life::Removed { .. }) {
        return Ok(());
    }

    store_fate(parts, record, key, Fate { withdrawn: [id].into(), ..Fate::default() })?;
    parts.merges.join_later(record, key);
    parts.merges.join_changed(&mut parts.draft, parts.writes)
}

/// Writes the plain fields again, without a change. Otherwise a new copy could get them many pages before the removal, and show them.
pub(crate) fn follow_removal(parts: &mut Parts<'_>, record: RecordId, key: &Bytes) -> Result<()> {
    let Some(write) = parts.draft.current(record, key)? else { return Ok(()) };
    let Some(plain) = PlainWrite::of_stored(parts.draft.rows(), &write) else { return Ok(()) };
    write_again(parts, (record, key), &write, PlainWrite { time: plain.time.next(0), ..plain.restored_at(None) })
}

/// Must precede a tombstone that this copy writes.
pub(crate) fn repeat_removal(parts: &mut Parts<'_>, record: RecordId, key: &Bytes) -> Result<()> {
    let fate = Contributions::load(parts.draft.rows(), record, key)?.last_removal_again();
    store_fate(parts, record, key, fate)
}

fn write_again(
    parts: &mut Parts<'_>,
    (record, key): (RecordId, &Bytes),
    write: &CurrentWrite,
    PlainWrite { time, carried_times, .. }: PlainWrite,
) -> Result<()> {
    let row = written_row(parts.draft.rows(), record, key)?.ok_or_else(damaged)?;
    // The disk has lost the record, and an audit restores it.
    if row.content == Content::Removal {
        return Ok(());
    }
    let row = Row { timestamp: Timestamp { time, ..row.timestamp }, field_times: carried_times, ..row };
    store_as_own(parts, row, Some(write)).map(drop)
}

/// A record in the trash.
pub(crate) struct Trashed {
    pub(crate) write: CurrentWrite,
    /// In the version in which this program reads it.
    pub(crate) value: Bytes,
    pub(crate) removed_at: HybridTime,
    pub(crate) cause: Cause,
    plain: PlainWrite,
    verdict: Verdict,
}

impl Trashed {
    /// Returns `None` if the trash has no record with this key that this program can read.
    pub(crate) fn load(draft: &CopyDraft<'_>, record: RecordId, key: &[u8]) -> Result<Option<Trashed>> {
        let Some((fields, write)) = draft.program().merged_fields(record).zip(draft.current(record, key)?) else {
            return Ok(None);
        };
        let Some((written, plain)) = write.original.as_ref().zip(PlainWrite::of_stored(draft.rows(), &write)) else {
            return Ok(None);
        };
        let contributions = Contributions::load(draft.rows(), record, key)?;
        let verdict = contributions.verdict();
        let Life::Removed { time: removed_at, cause } = verdict.life else { return Ok(None) };

        let readable = value_to_read(draft, record, key, written)?;
        if draft.program().needs_other_program(record, Some(&readable)) {
            return Ok(None);
        }
        let restored = contributions.with_plain(Some(plain.restored_at(Some(HybridTime::MAX))));
        let value = Join::of(&restored, fields, plain.generation).fields.value(&readable).ok();
        Ok(value.map(|value| Trashed { write, value, removed_at, cause, plain, verdict }))
    }

    /// Returns whether this is the record with this generation, or has merged with it.
    pub(crate) fn is_of(&self, generation: Generation) -> bool {
        self.verdict.removed_at(generation) == Some(self.removed_at)
    }

    pub(crate) fn restore(self, parts: &mut Parts<'_>, user: &User, record: RecordId, key: &Bytes) -> Result<Outcome> {
        if !user.may_change(&parts.draft, (record, key), None, Some(&self.value)) {
            return Ok(Err(Refusal::NotAllowed { record }));
        }

        // Later than each restore that a removal has seen, also if the plain fields with that one have not arrived.
        let contributions = Contributions::load(parts.draft.rows(), record, key)?;
        let seen = contributions.fate().removals.iter().map(|removal| removal.field_times.last()).max();
        let time = next_time(&parts.draft, parts.writes, record, Some(&self.write));
        let time = time.max(seen.unwrap_or_default().next(0));

        parts.merges.forget(record, key);
        write_again(parts, (record, key), &self.write, PlainWrite { time, ..self.plain.restored_at(Some(time)) })?;
        parts.merges.join_changed(&mut parts.draft, parts.writes)?;
        Ok(Ok(Applied::new(parts.draft.round(), false)))
    }
}

/// Purges a record that has been in the trash of this copy since before this time. Returns whether it has.
pub(crate) fn purge_if_old(parts: &mut Parts<'_>, record: RecordId, key: &Bytes, before: HybridTime) -> Result<bool> {
    let row = parts.draft.rows().get(&layout::trash_key(record, key))?;
    let since = row.and_then(|row| layout::split_number_value(&row)).map(HybridTime::of_clock);
    Ok(since.is_some_and(|since| since < before) && purge(parts, record, key)?)
}

/// Replaces the plain fields of a record in the trash by a tombstone. Returns `false` if there is no such record.
pub(crate) fn purge(parts: &mut Parts<'_>, record: RecordId, key: &Bytes) -> Result<bool> {
    parts.merges.join_changed(&mut parts.draft, parts.writes)?;
    if parts.draft.rows().get(&layout::trash_key(record, key))?.is_none() {
        return Ok(false);
    }

    let stored = Contributions::load(parts.draft.rows(), record, key)?;
    let Some(write) = parts.draft.current(record, key)?.filter(|_| stored.verdict().life != Life::Live) else {
        parts.draft.set_row(layout::trash_key(record, key), None);
        return Ok(false);
    };
    repeat_removal(parts, record, key)?;

    // Only just later, so that each unseen change has a later time, too.
    let timestamp = Timestamp { time: write.timestamp.time.next(0), ..write.timestamp };
    store_as_own(parts, Row::new(record, key.clone(), timestamp, 0, Content::Removal), Some(&write))?;
    LaterWrite::forget(&mut parts.draft, record, key).map(|()| true)
}
