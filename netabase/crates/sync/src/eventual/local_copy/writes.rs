//! The stored writes of all nodes: their rows, the vector, and the dropped tombstones. The caller decides which write wins.
//!
//! Invariants:
//! - The vector and the dropped tombstones change together with their rows in the draft.
//! - Every write is stored here. So the folds and the scopes, which follow from the writes, stay up to date.

use std::collections::BTreeMap;
use std::ops::Bound;

use bytes::Bytes;

use super::checksums::checksum_of;
use super::device::uploaded::pass_mark_on;
use super::draft::CopyDraft;
use super::effect::{Effect, hide, use_written_values};
use super::gap::Gap;
use super::merged::{ChangedRecords, Folds, valid_times};
use super::program::Program;
use super::replication::{load_dropped, load_vector};
use super::scopes::{CopyRole, Scopes};
use super::stored::{contribution_by, damaged};
use super::versions::{count_unread, keeps_removed_values, may_have_mark, note_removed_value};
use crate::error::Result;
use crate::eventual::layout;
use crate::eventual::row::{Content, Contribution, CurrentWrite, DroppedTombstones, HybridTime, Row, Vector, WriterId};
use crate::schema::{RecordId, codec};
use crate::storage::{Change, Rows, Store, WriteSet};

pub(super) struct Writes {
    vector: Vector,
    dropped: DroppedTombstones,
    /// The greatest sequence of each writer in a write row, for the writers that were looked up.
    last_stored: BTreeMap<WriterId, u64>,
    /// A range without timestamp rows, which the current batch has found.
    gap: Gap,
    /// Whether the copy may have writes with field times.
    has_field_times: bool,
    folds: Folds,
    scopes: Scopes,
    /// Only a node has them, and drops deleted text.
    changed_records: Option<ChangedRecords>,
}

impl Writes {
    /// Loads the state of a copy, for the start with this writer.
    pub(super) fn load(store: &Store, writer: WriterId) -> Result<Self> {
        let view = store.view();
        Ok(Writes {
            vector: load_vector(&view)?,
            dropped: load_dropped(&view)?,
            last_stored: BTreeMap::new(),
            gap: Gap::default(),
            has_field_times: view.scan_prefix(&layout::field_times_prefix())?.next().is_some(),
            folds: Folds::load(store, writer)?,
            scopes: Scopes::load(&view)?,
            changed_records: None,
        })
    }

    pub(super) fn on_new_batch(&mut self) {
        self.gap = Gap::default();
    }

    pub(super) fn vector(&self) -> &Vector {
        &self.vector
    }

    pub(super) fn dropped(&self) -> &DroppedTombstones {
        &self.dropped
    }

    pub(super) fn has_field_times(&self) -> bool {
        self.has_field_times
    }

    pub(super) fn folds(&self) -> &Folds {
        &self.folds
    }

    pub(super) fn folds_mut(&mut self) -> &mut Folds {
        &mut self.folds
    }

    pub(super) fn scopes(&self) -> &Scopes {
        &self.scopes
    }

    pub(super) fn scopes_mut(&mut self) -> &mut Scopes {
        &mut self.scopes
    }

    pub(super) fn track_changed_records(&mut self, changed: ChangedRecords) {
        self.changed_records = Some(changed);
    }

    pub(super) fn changed_records(&mut self) -> Option<&mut ChangedRecords> {
        self.changed_records.as_mut()
    }

    /// Returns whether the vector covers a write.
    pub(super) fn covers(&self, row: &Row) -> bool {
        self.vector.covers(row.timestamp.writer, row.sequence)
    }

    /// Returns the write that this one replaces if it is later: a contribution replaces that of the same author.
    pub(super) fn replaced_by(&mut self, draft: &CopyDraft<'_>, row: &Row) -> Result<Option<CurrentWrite>> {
        let Content::Contribution(_) = row.content else {
            let stored = self.gap.get(draft.rows(), &layout::timestamp_key(row.record, &row.key))?;
            return stored.map(|stored| layout::split_timestamp_value(&stored).ok_or_else(damaged)).transpose();
        };

        let stored = contribution_by(draft.rows(), row.record, &row.key, row.author().0)?;
        Ok(stored.map(|Row { timestamp, sequence, author, .. }| CurrentWrite {
            timestamp,
            sequence,
            generation: None,
            original: None,
            author,
            encoded_times: Some(Bytes::new()),
        }))
    }

    /// Returns whether this copy has a write with this number.
    pub(super) fn is_taken(&mut self, draft: &CopyDraft<'_>, writer: WriterId, sequence: u64) -> Result<bool> {
        let last = match self.last_stored.get(&writer) {
            Some(last) => *last,
            None => last_sequence(draft.rows(), writer)?,
        };
        self.last_stored.insert(writer, last.max(sequence));

        // Most rows are the next ones of their writers, and need no look at the disk.
        Ok(sequence <= last && draft.rows().get(&layout::write_key(writer, sequence))?.is_some())
    }

    /// Returns whether this node may have dropped a later tombstone of the same key.
    pub(super) fn may_be_removed(&self, draft: &CopyDraft<'_>, row: &Row) -> Result<bool> {
        let is_old = !matches!(row.content, Content::Contribution(_)) && row.timestamp.time <= self.dropped.until;
        Ok(is_old && drops_tombstones(draft, row.record, &row.key)? && draft.current(row.record, &row.key)?.is_none())
    }

    /// Adds the rows of a write to the changes that it causes, and makes them.
    pub(super) fn store(
        &mut self,
        draft: &mut CopyDraft<'_>,
        row: &Row,
        replaced: Option<CurrentWrite>,
        mut effect: Effect,
    ) -> Result<()> {
        if let Some(write) = &replaced {
            effect.changes.remove(layout::checksum_key(write.position()));
            if self.scopes.role() == CopyRole::Device {
                pass_mark_on(draft.rows(), write.position(), row, &mut effect.changes)?;
            }
        }
        effect.changes.put(layout::checksum_key(row.position()), checksum_of(row));
        self.store_keeping_checksum(draft, row, replaced, effect)
    }

    /// The same for a write that was read from this copy. A new checksum would hide its damage.
    pub(super) fn store_keeping_checksum(
        &mut self,
        draft: &mut CopyDraft<'_>,
        row: &Row,
        replaced: Option<CurrentWrite>,
        mut effect: Effect,
    ) -> Result<()> {
        let original = effect.original.clone();
        match &row.content {
            Content::Contribution(contribution) => {
                self.add_contribution(row, contribution, replaced.as_ref(), &mut effect.changes);
                self.changed_records.iter_mut().for_each(|changed| changed.add(row.record, &row.key));
            }
            _ => self.add_timestamp(draft.program(), row, replaced.as_ref(), &mut effect),
        }

        let mut changes = effect.changes;
        if let Some(write) = &replaced {
            changes.remove(layout::write_key(write.timestamp.writer, write.sequence));
        }
        changes.put(layout::write_key(row.timestamp.writer, row.sequence), layout::write_value(row.record, &row.key));

        self.scopes.note_stored(row, changes.change.as_ref());
        if let Some(change) = &mut changes.change {
            use_written_values(draft, change, original.as_ref())?;
        }
        if replaced.is_some() && self.changed_records.is_some() && keeps_removed_values(draft.program(), row.record) {
            note_removed_value(row, &mut changes);
        }
        draft.write(changes);
        Ok(())
    }

    /// Gives a stored write the field times of its row.
    pub(super) fn replace_times(&mut self, draft: &mut CopyDraft<'_>, row: &Row) -> Result<()> {
        let write = draft.current(row.record, &row.key)?;
        let Some(write) = write.filter(|write| write.position() == row.position()) else { return Ok(()) };

        let mut changes = WriteSet::default();
        let write = CurrentWrite { encoded_times: self.encoded_times(row, Some(&write), &mut changes), ..write };
        changes.put(layout::timestamp_key(row.record, &row.key), layout::timestamp_value(&write));
        draft.write(changes);
        Ok(())
    }

    /// Returns the field times for the timestamp row of a write, and adds the rows that follow from them. A program without the attribute
    /// passes them on, too.
    fn encoded_times(&mut self, row: &Row, replaced: Option<&CurrentWrite>, changes: &mut WriteSet) -> Option<Bytes> {
        if row.field_times.is_some() && !std::mem::replace(&mut self.has_field_times, true) {
            changes.put(Bytes::copy_from_slice(&layout::field_times_prefix()), Bytes::new());
        }

        let times = valid_times(row).and_then(|times| codec::encode(times).ok());
        match replaced {
            // A conversion stores the same write again.
            Some(write) if times.is_none() && write.position() == row.position() => return write.encoded_times.clone(),
            Some(write) if write.encoded_times.is_none() && self.has_field_times => {
                changes.remove(layout::field_times_key(write.timestamp.writer, write.sequence));
            }
            _ => {}
        }
        Some(times.unwrap_or_default().into())
    }

    fn add_contribution(
        &self,
        row: &Row,
        contribution: &Contribution,
        replaced: Option<&CurrentWrite>,
        changes: &mut WriteSet,
    ) {
        let Row { record, ref key, .. } = *row;
        let (author, made) = row.author();
        changes.put(layout::contribution_key(record, key, author), layout::contribution_value(made, contribution));

        // A relayed contribution has two numbers: that of its author, and that of the member. Two rows link them.
        if let Some(relayed) = replaced.filter(|write| write.author.is_some()) {
            changes.remove(layout::relay_key(record, key, author));
            changes.remove(layout::author_key(relayed.position()));
        }
        if row.author.is_some() {
            changes.put(layout::relay_key(record, key, author), layout::relay_value(row.position()));
            changes.put(layout::author_key(row.position()), layout::number_value(author.0));
        }

        self.folds.invalidate(record, key, changes);
    }

    /// Moves the original value and the stuck mark of an effect into its rows.
    fn add_timestamp(&mut self, program: &Program, row: &Row, replaced: Option<&CurrentWrite>, effect: &mut Effect) {
        let Row { record, ref key, timestamp, sequence, .. } = *row;
        let write = CurrentWrite {
            timestamp,
            sequence,
            generation: row.content.generation(),
            original: effect.original.take(),
            author: None,
            encoded_times: self.encoded_times(row, replaced, &mut effect.changes),
        };
        let row_key = layout::timestamp_key(record, key);
        self.gap.fill(&row_key);
        effect.changes.put(row_key, layout::timestamp_value(&write));

        if write.generation.is_none() && replaced.is_some_and(|replaced| replaced.generation.is_some()) {
            effect.changes.remove(layout::trash_key(record, key));
        }
        if let Some(mark) = effect.stuck.take() {
            effect.changes.put(layout::stuck_key(record, key), mark);
        } else if replaced.is_some_and(|write| write.original.is_some()) && may_have_mark(program, record) {
            effect.changes.remove(layout::stuck_key(record, key));
        }
    }

    /// Lets the vector cover the writes of a writer up to this sequence.
    pub(super) fn raise(&mut self, draft: &mut CopyDraft<'_>, writer: WriterId, sequence: u64) {
        if self.vector.raise(writer, sequence) {
            draft.set_row(layout::vector_key(writer), Some(layout::vector_value(sequence)));
            self.scopes.note_raised(writer);
        }
    }

    /// Lowers the sequence of a writer, so that the members send its later rows again.
    pub(super) fn lower(&mut self, draft: &mut CopyDraft<'_>, writer: WriterId, sequence: u64) {
        if sequence < self.vector.get(writer) {
            self.vector.set(writer, sequence);
            draft.set_row(layout::vector_key(writer), (sequence > 0).then(|| layout::vector_value(sequence)));
        }
    }

    pub(super) fn drop_tombstone(
        &mut self,
        draft: &mut CopyDraft<'_>,
        record: RecordId,
        key: &[u8],
        write: &CurrentWrite,
    ) {
        draft.write(without_write(draft.program(), WriteSet::default(), (record, key), write));
        self.raise_dropped(draft, write.timestamp.writer, write.sequence);
        self.raise_dropped_until(draft, write.timestamp.time);
    }

    /// Records that tombstones of a writer up to this sequence are dropped on this node.
    pub(super) fn raise_dropped(&mut self, draft: &mut CopyDraft<'_>, writer: WriterId, sequence: u64) {
        // No other node can fetch from this one before it has all of them, so they must exist.
        let sequence = sequence.min(self.vector.get(writer));
        if self.dropped.writes.raise(writer, sequence) {
            draft.set_row(layout::dropped_key(writer), Some(layout::vector_value(sequence)));
        }
    }

    /// Records that a tombstone with this time is dropped.
    pub(super) fn raise_dropped_until(&mut self, draft: &mut CopyDraft<'_>, until: HybridTime) {
        // No clock reaches a later time, so no node has dropped such a tombstone. It could leave no time for new writes.
        let until = until.min(HybridTime::CLOCK_MAX);
        if until > self.dropped.until {
            self.dropped.until = until;
            draft.set_row(layout::dropped_until_key(), Some(layout::time_value(until)));
        }
    }
}

/// Returns whether the tombstone of this record is dropped. With merged fields it is not: see `generations.rs`.
pub(super) fn drops_tombstones(draft: &CopyDraft<'_>, record: RecordId, key: &[u8]) -> Result<bool> {
    match draft.program().catalog().record(record) {
        Some(vtable) => Ok(vtable.merged.is_none()),
        // Whether an unknown record type has merged fields only shows in the contributions to its records.
        None => Ok(draft.rows().scan_prefix(&layout::contribution_prefix(record, key))?.next().is_none()),
    }
}

/// Removes a record without a tombstone. Returns the approximate size of the change.
pub(super) fn erase_record(
    draft: &mut CopyDraft<'_>,
    record: RecordId,
    key: &Bytes,
    write: &CurrentWrite,
) -> Result<usize> {
    let mut changes = without_write(draft.program(), hide(draft, record, key)?, (record, key), write);
    changes.remove(layout::later_write_key(record, key));
    if write.generation.is_some() {
        changes.remove(layout::trash_key(record, key));
    }
    if may_have_mark(draft.program(), record) {
        changes.remove(layout::stuck_key(record, key));
    }

    let bytes = changes.change.as_ref().map_or(0, Change::encoded_bytes);
    draft.write(changes);
    count_unread(draft, record, write.original.as_ref(), None)?;
    Ok(bytes)
}

/// Adds the removal of the rows that a current write has.
fn without_write(
    program: &Program,
    mut changes: WriteSet,
    (record, key): (RecordId, &[u8]),
    write: &CurrentWrite,
) -> WriteSet {
    if keeps_removed_values(program, record) {
        changes.remove(layout::removed_value_key(record, key));
    }
    changes.remove(layout::timestamp_key(record, key));
    changes.remove(layout::write_key(write.timestamp.writer, write.sequence));
    changes.remove(layout::checksum_key(write.position()));
    changes.remove(layout::uploaded_key(write.position()));
    changes.remove(layout::field_times_key(write.timestamp.writer, write.sequence));
    changes
}

/// Returns the greatest sequence of a writer in a write row, or 0.
fn last_sequence(rows: &dyn Rows, writer: WriterId) -> Result<u64> {
    let first = layout::write_key(writer, 0);
    let last = layout::write_key(writer, u64::MAX);
    let Some(row) = rows.scan(Bound::Included(&first), Bound::Included(&last), true)?.next() else { return Ok(0) };

    let (_, sequence) = layout::split_write_key(&row?.0).ok_or_else(damaged)?;
    Ok(sequence)
}
