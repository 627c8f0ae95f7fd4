//! The writes of this node: their numbers, their times, and what they replace.

use bytes::Bytes;

use super::Batch;
use super::effect::Effect;
use super::stored::stored_value;
use crate::command::{Applied, Outcome, Refusal, Write};
use crate::error::Result;
use crate::eventual::row::{Content, CurrentWrite, HybridTime, Row, Timestamp};
use crate::schema::RecordId;

/// A write skips this many times after the one that it replaces, even if its clock is behind. Combinations take them.
const COMBINATIONS_MAX: u64 = 255;

impl Batch<'_> {
    /// Applies a write of this node.
    pub(in crate::eventual) fn write(&mut self, write: &Write) -> Result<Outcome> {
        self.join_replaced(write)?;
        if let (Some(fields), Write::Put { .. } | Write::Insert { .. }) = (self.merged_fields(write.record()), write) {
            return self.write_merged(fields, write, false);
        }
        if !self.may_write(write)? {
            return Ok(Err(Refusal::NotAllowed { record: write.record() }));
        }
        self.write_unmerged(write)
    }

    /// Applies an allowed write that removes a record, or stores one without merged fields.
    pub(super) fn write_unmerged(&mut self, write: &Write) -> Result<Outcome> {
        let replaced = match self.write_rules.key(write) {
            Some(key) => self.current(write.record(), &key)?,
            None => None,
        };
        if let Some(refusal) = self.refuse_unread(write.record(), replaced.as_ref()) {
            return Ok(Err(refusal));
        }
        let (changes, outcome) = self.write_rules.apply(&self.draft, self.versions, write, self.next_round())?;
        let is_unread = replaced.as_ref().is_some_and(|write| write.original.is_some());
        let (key, value) = match (&changes.change, write) {
            (Some(change), Write::Put { value, .. } | Write::Insert { value, .. }) => (change.key.clone(), Some(value)),
            (Some(_), Write::Remove { key, .. }) => (key.clone(), None),
            // This program cannot read the record, but may remove it.
            (None, Write::Remove { key, .. }) if is_unread && outcome.is_ok() => (key.clone(), None),
            // Nothing changes if the write was refused, or if there was no record to remove.
            _ => return Ok(outcome),
        };
        let was_stuck = is_unread && self.stuck_mark(write.record(), &key)?.is_some();
        if was_stuck && matches!(write, Write::Insert { .. }) {
            return Ok(Err(Refusal::AlreadyExists { record: write.record() }));
        }
        let outcome = outcome.map(|applied| Applied { existed: applied.existed || was_stuck, ..applied });

        let content = value.cloned().map_or(Content::Removal, Content::Record);
        let time = self.next_time(write.record(), replaced.as_ref());
        let field_times = self.times_after(replaced.as_ref(), changes.change.as_ref(), time)?;
        let row = Row { field_times, ..self.next_row(write.record(), key, time, content)? };
        self.store_own(row, Effect::new(changes, value))?;
        Ok(outcome)
    }

    /// Returns the next write of this node.
    pub(super) fn next_row(&mut self, record: RecordId, key: Bytes, time: HybridTime, content: Content) -> Result<Row> {
        let (writer, sequence) = self.next_position(record, &key)?;
        Ok(Row::new(record, key, Timestamp { time, writer }, sequence, content))
    }

    /// Stores the next write of this node, with the changes that it causes.
    pub(super) fn store_own(&mut self, row: Row, effect: Effect) -> Result<()> {
        let replaced = self.replaced_by(&row)?;
        self.store(&row, replaced, effect);
        self.count_own(row.position());
        self.own_rows.push(row);
        Ok(())
    }

    /// Returns the time of a write of this node: that of the clock, but later than the write that it replaces, and than
    /// all dropped tombstones.
    pub(super) fn next_time(&self, record: RecordId, replaced: Option<&CurrentWrite>) -> HybridTime {
        let replaced = replaced.map(|write| write.timestamp.time).unwrap_or_default();
        let skipped = self.separate_fields(record).map_or(0, |_| COMBINATIONS_MAX);
        HybridTime(replaced.0.saturating_add(skipped)).max(self.dropped.until).next(self.now_ms)
    }

    /// Applies a write of this node if the value that it replaces is still `before`.
    pub(in crate::eventual) fn replace(&mut self, before: &Bytes, write: &Write) -> Result<Option<Outcome>> {
        self.join_replaced(write)?;
        // Without a key, the write is refused.
        let stored =
            self.write_rules.key(write).map(|key| stored_value(&self.draft, write.record(), &key)).transpose()?;
        let is_unchanged = stored.is_none_or(|stored| stored.as_ref() == Some(before));
        let apply = || match self.merged_fields(write.record()) {
            Some(fields) => self.write_merged(fields, write, true),
            None => self.write(write),
        };
        is_unchanged.then(apply).transpose()
    }
}
