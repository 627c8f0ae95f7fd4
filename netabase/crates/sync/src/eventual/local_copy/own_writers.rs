//! The writers of this start. They give each write of this copy its number and its time.
//!
//! There is one for each scope (`scope_writers.rs`), and one for all other records.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::device::subscription::add_secret;
use super::draft::CopyDraft;
use super::effect::Effect;
use super::merged::times_of;
use super::replication::read_content;
use super::scopes::{CopyRole, Scopes};
use super::stored::{contribution_at, contribution_rows, damaged, stored_times};
use super::versions::stuck_mark;
use super::writes::Writes;
use crate::error::Result;
use crate::eventual::field_times::FieldTimes;
use crate::eventual::layout;
use crate::eventual::row::{Content, CurrentWrite, HybridTime, Row, Timestamp, WritePosition, WriterId};
use crate::eventual::scopes::{ScopeId, WriterSecret};
use crate::schema::RecordId;
use crate::storage::WriteSet;

/// A write skips this many times after the one that it replaces, even if its clock is behind. Combinations and completions take them.
const COMBINATIONS_MAX: u64 = 255;

/// Returns the time of a write of this node: that of the clock, but later than the write that it replaces, and than
/// all dropped tombstones.
pub(super) fn next_time(
    draft: &CopyDraft<'_>,
    writes: &Writes,
    record: RecordId,
    replaced: Option<&CurrentWrite>,
) -> HybridTime {
    let replaced = replaced.map(|write| write.timestamp.time).unwrap_or_default();
    let may_combine = writes.has_field_times() || !draft.program().is_written_whole(record);
    let skipped = if may_combine { COMBINATIONS_MAX } else { 0 };
    HybridTime(replaced.0.saturating_add(skipped)).max(writes.dropped().until).next(draft.now_ms())
}

pub(super) struct OwnWriters {
    /// The writer of the records without a scope.
    unscoped: WriterId,
    by_scope: BTreeMap<ScopeId, WriterId>,
    /// The last sequence of each writer, on a device. Other copies have it in their vector.
    device_sequences: BTreeMap<WriterId, u64>,
    /// The writes in the current batch.
    new_rows: Vec<Row>,
}

impl OwnWriters {
    pub(super) fn new(unscoped: WriterId) -> Self {
        OwnWriters { unscoped, by_scope: BTreeMap::new(), device_sequences: BTreeMap::new(), new_rows: Vec::new() }
    }

    /// Returns whether this is a writer of this start that other nodes know.
    pub(super) fn contains(&self, scopes: &Scopes, writer: WriterId) -> bool {
        let own = scopes.of_writer(writer).and_then(|scope| self.by_scope.get(&scope));
        writer == self.unscoped || own == Some(&writer)
    }

    /// Returns the last write in the current batch.
    pub(super) fn last_row(&self) -> Option<&Row> {
        self.new_rows.last()
    }

    /// Returns the writes of a batch, at its end.
    pub(super) fn take_rows(&mut self) -> Vec<Row> {
        std::mem::take(&mut self.new_rows)
    }

    pub(super) fn active_writer(&self, scope: ScopeId) -> Option<WriterId> {
        self.by_scope.get(&scope).copied()
    }

    /// Lets the next write to a scope begin a new writer.
    pub(super) fn retire(&mut self, scope: ScopeId) {
        if let Some(writer) = self.by_scope.remove(&scope) {
            self.device_sequences.remove(&writer);
        }
    }

    /// Returns the number of the next write of this copy to a key.
    pub(super) fn next_position(
        &mut self,
        draft: &mut CopyDraft<'_>,
        writes: &mut Writes,
        record: RecordId,
        key: &[u8],
    ) -> Result<WritePosition> {
        let writer = match draft.program().scope_of(record, key) {
            Some(scope) => self.writer_of(draft, writes, scope)?,
            None => self.unscoped,
        };
        let last = self.device_sequences.get(&writer).copied().unwrap_or_else(|| writes.vector().get(writer));
        Ok((writer, last + 1))
    }

    /// Returns the next write of this node.
    pub(super) fn next_row(
        &mut self,
        draft: &mut CopyDraft<'_>,
        writes: &mut Writes,
        record: RecordId,
        key: Bytes,
        time: HybridTime,
        content: Content,
    ) -> Result<Row> {
        let (writer, sequence) = self.next_position(draft, writes, record, &key)?;
        Ok(Row::new(record, key, Timestamp { time, writer }, sequence, content))
    }

    /// Stores the next write of this node, with the changes that it causes.
    pub(super) fn store(
        &mut self,
        draft: &mut CopyDraft<'_>,
        writes: &mut Writes,
        row: Row,
        effect: Effect,
    ) -> Result<()> {
        let replaced = writes.replaced_by(draft, &row)?;
        writes.store(draft, &row, replaced, effect)?;

        let (writer, sequence) = row.position();
        match self.device_sequences.get_mut(&writer) {
            Some(last) => *last = sequence,
            None => writes.raise(draft, writer, sequence),
        }
        self.new_rows.push(row);
        Ok(())
    }

    /// Gives field times to the write that was just stored. `times` gets its time.
    pub(super) fn set_last_times(
        &mut self,
        draft: &mut CopyDraft<'_>,
        writes: &mut Writes,
        times: impl FnOnce(HybridTime) -> FieldTimes,
    ) -> Result<()> {
        let Some(row) = self.new_rows.last_mut() else { return Ok(()) };
        row.field_times = Some(times(row.timestamp.time));
        writes.replace_times(draft, row)
    }

    /// Stores a contribution of another author as the next write of this member. The join of its record must have it.
    pub(super) fn relay(&mut self, draft: &mut CopyDraft<'_>, writes: &mut Writes, row: Row) -> Result<()> {
        let author = Some(row.author());
        let row = self.next_row(draft, writes, row.record, row.key, HybridTime::default(), row.content)?;
        self.store(draft, writes, Row { author, ..row }, Effect::default())
    }

    /// Lets the next relay of this contribution win against the stored one, and returns whether that is possible. Between two relays,
    /// the greater writer wins.
    pub(super) fn outrank(&mut self, draft: &mut CopyDraft<'_>, writes: &mut Writes, stored: &Row) -> Result<bool> {
        if stored.author.is_none() || self.next_position(draft, writes, stored.record, &stored.key)? > stored.position()
        {
            return Ok(true);
        }

        let Some(greater) = stored.timestamp.writer.just_greater() else { return Ok(false) };
        match draft.program().scope_of(stored.record, &stored.key) {
            Some(scope) => self.declare(draft, writes, scope, greater)?,
            None => self.unscoped = greater,
        }
        Ok(true)
    }

    /// Stores a record once more, as a new write of this node. Does nothing if it was removed.
    pub(super) fn write_again(
        &mut self,
        draft: &mut CopyDraft<'_>,
        writes: &mut Writes,
        record: RecordId,
        key: &Bytes,
    ) -> Result<()> {
        let Some(write) = draft.current(record, key)? else { return Ok(()) };
        let content = read_content(draft.rows(), record, key, &write)?;
        if content == Content::Removal {
            return Ok(());
        }

        let time = next_time(draft, writes, record, Some(&write));
        let row = self.next_row(draft, writes, record, key.clone(), time, content)?;
        self.repeat(draft, writes, write, row)
    }

    /// Repeats the stored write at this position if devices would not get it.
    pub(super) fn move_into_scope(
        &mut self,
        draft: &mut CopyDraft<'_>,
        writes: &mut Writes,
        record: RecordId,
        key: &Bytes,
        position: WritePosition,
    ) -> Result<()> {
        let (writer, _) = position;
        if !writes.scopes().is_outside(draft.program(), record, key, writer) {
            return Ok(());
        }
        let Some(write) = draft.current(record, key)?.filter(|write| write.position() == position) else {
            let contribution = contribution_at(draft.rows(), position, record, key)?;
            return contribution.map_or(Ok(()), |row| self.relay(draft, writes, row));
        };

        // At the same time, the greater writer wins. A later time could beat the next write of the first writer.
        let scope = draft.program().scope_of(record, key).ok_or_else(damaged)?;
        if self.by_scope.get(&scope).is_none_or(|own| *own <= writer) {
            self.declare(draft, writes, scope, writer.any_greater())?;
        }

        self.repeat_at_its_time(draft, writes, record, key, write).map(drop)
    }

    /// The same for all writes to a record. Returns whether it has replaced `write`, the current one.
    pub(super) fn move_record_into_scope(
        &mut self,
        draft: &mut CopyDraft<'_>,
        writes: &mut Writes,
        record: RecordId,
        key: &Bytes,
        write: &CurrentWrite,
    ) -> Result<bool> {
        let vtable = draft.program().catalog().record(record).filter(|_| writes.scopes().role() == CopyRole::Member);
        if vtable.is_some_and(|vtable| vtable.scope.is_some() && vtable.merged.is_some()) {
            for row in contribution_rows(draft.rows(), record, key)? {
                self.move_into_scope(draft, writes, record, key, row.position())?;
            }
        }

        let is_outside = writes.scopes().is_outside(draft.program(), record, key, write.timestamp.writer);
        self.move_into_scope(draft, writes, record, key, write.position())?;
        Ok(is_outside)
    }

    /// Makes the current write to a key one of this copy. Returns its size.
    pub(super) fn repeat_at_its_time(
        &mut self,
        draft: &mut CopyDraft<'_>,
        writes: &mut Writes,
        record: RecordId,
        key: &Bytes,
        write: CurrentWrite,
    ) -> Result<usize> {
        let content = read_content(draft.rows(), record, key, &write)?;
        let row = self.next_row(draft, writes, record, key.clone(), write.timestamp.time, content)?;
        let bytes = row.bytes();
        self.repeat(draft, writes, write, row).map(|()| bytes)
    }

    /// Replaces the current write to a key by one of this node with the same content.
    fn repeat(
        &mut self,
        draft: &mut CopyDraft<'_>,
        writes: &mut Writes,
        current: CurrentWrite,
        row: Row,
    ) -> Result<()> {
        let field_times = times_of(draft, row.record, &current)?.or(stored_times(draft.rows(), &current)?);
        let stuck = stuck_mark(draft, row.record, &row.key)?;

        // The record does not change, so this also works if this program cannot read it.
        let effect = Effect { changes: WriteSet::default(), original: current.original, stuck };
        self.store(draft, writes, Row { field_times, ..row }, effect)
    }

    /// Returns the writer for a scope. The first call creates it.
    fn writer_of(&mut self, draft: &mut CopyDraft<'_>, writes: &mut Writes, scope: ScopeId) -> Result<WriterId> {
        if let Some(writer) = self.by_scope.get(&scope) {
            return Ok(*writer);
        }

        let secret = WriterSecret::new();
        let writer = secret.writer(scope);
        if writes.scopes().role() == CopyRole::Device {
            self.by_scope.insert(scope, writer);
            self.device_sequences.insert(writer, 0);
            add_secret(draft, scope, secret)?;
        } else {
            self.declare(draft, writes, scope, writer)?;
        }
        Ok(writer)
    }

    /// Lets a new writer make the next writes of this node to a scope.
    fn declare(
        &mut self,
        draft: &mut CopyDraft<'_>,
        writes: &mut Writes,
        scope: ScopeId,
        writer: WriterId,
    ) -> Result<()> {
        self.by_scope.insert(scope, writer);

        let timestamp = Timestamp { time: next_time(draft, writes, RecordId::SCOPES, None), writer };
        let key = layout::declaration_key(scope, writer);
        self.store(draft, writes, Row::new(RecordId::SCOPES, key, timestamp, 1, Content::Removal), Effect::default())
    }
}
