//! Stores the writes of other nodes.

use std::ops::Bound;

use super::effect::Effect;
use super::stored::damaged;
use super::{Batch, RefusedRow};
use crate::error::Result;
use crate::eventual::layout;
use crate::eventual::row::{CurrentWrite, Row, Vector, WriterId};
use crate::storage::Rows as _;

impl Batch<'_> {
    /// Stores new writes of another node. Returns `false` if writes are missing before one of them, if its record may have
    /// been removed, or after a session that is not finished: the node must be asked for a page. The rows before that one
    /// were stored.
    pub(in crate::eventual) fn push(&mut self, rows: &[Row]) -> Result<Result<bool, RefusedRow>> {
        for row in rows {
            let writer = row.timestamp.writer;
            if self.vector.covers(writer, row.sequence) {
                continue;
            }
            let is_next = row.sequence == self.vector.get(writer) + 1;
            if !is_next || self.finish.is_some() || self.may_be_removed(row)? {
                return Ok(Ok(false));
            }
            match self.merge(row)? {
                Ok(is_stored) => {
                    if let Some(fetch) = self.fetch.as_mut().filter(|_| is_stored) {
                        fetch.note_push((writer, row.sequence));
                    }
                }
                Err(refused) => return Ok(Err(refused)),
            }
            self.raise(writer, row.sequence);
        }
        Ok(Ok(true))
    }

    /// Stores a row of another node, unless this node has a later one in its place. Returns whether it was stored, as it is or
    /// combined with that one.
    pub(in crate::eventual) fn merge(&mut self, row: &Row) -> Result<Result<bool, RefusedRow>> {
        if self.vector.covers(row.timestamp.writer, row.sequence) {
            return Ok(Ok(false));
        }
        if self.is_own(row.timestamp.writer) {
            return Ok(Err(RefusedRow::Invalid("this node has not made this write".to_owned())));
        }
        let replaced = self.replaced_by(row)?;
        if let Some(stored) = &replaced {
            self.note_revival(row, stored);
            if let Some(combination) = self.combination(row, stored)?
                && self.combines_with(row, stored)?
            {
                return Ok(self.store_as_own(combination, Some(stored))?.map(|()| true));
            }
        }
        if replaced.as_ref().is_some_and(|write| write.rank() >= row.rank()) {
            return Ok(Ok(false));
        }
        // The write rows lead to one key each, so the other record would not be sent to other nodes any more.
        if self.is_taken(row.timestamp.writer, row.sequence)? {
            return Ok(Err(RefusedRow::Invalid("another write has the same number".to_owned())));
        }
        match self.counted_effect(row, replaced.as_ref())? {
            Ok(effect) => self.store(row, replaced, effect),
            Err(refused) => return Ok(Err(refused)),
        }
        self.move_into_scope(row.record, &row.key, row.position())?;
        Ok(Ok(true))
    }

    /// Stores the content of a row at its time as the next write of this node.
    pub(super) fn store_as_own(&mut self, row: Row, replaced: Option<&CurrentWrite>) -> Result<Result<(), RefusedRow>> {
        let Row { record, key, timestamp, content, field_times, .. } = row;
        let row = Row { field_times, ..self.next_row(record, key, timestamp.time, content)? };
        match self.counted_effect(&row, replaced)? {
            Ok(effect) => self.store_own(row, effect).map(Ok),
            Err(refused) => Ok(Err(refused)),
        }
    }

    /// Returns what a row changes that is stored next, and counts whether this program can read it.
    pub(super) fn counted_effect(
        &mut self,
        row: &Row,
        replaced: Option<&CurrentWrite>,
    ) -> Result<Result<Effect, RefusedRow>> {
        let effect = self.effect_of(row, replaced.is_none())?;
        if let Ok(effect) = &effect {
            self.count_unread(
                row.record,
                replaced.and_then(|write| write.original.as_ref()),
                effect.original.as_ref(),
            )?;
        }
        Ok(effect)
    }

    /// Returns whether this copy has a write with this number.
    fn is_taken(&mut self, writer: WriterId, sequence: u64) -> Result<bool> {
        let last = match self.last_stored.get(&writer) {
            Some(last) => *last,
            None => {
                let (first, last) = (layout::write_key(writer, 0), layout::write_key(writer, u64::MAX));
                let mut rows = self.draft.scan(Bound::Included(&first), Bound::Included(&last), true)?;
                let row = rows.next().transpose()?;
                let last = row.map(|(key, _)| layout::split_write_key(&key).ok_or_else(damaged)).transpose()?;
                last.map_or(0, |(_, sequence)| sequence)
            }
        };
        self.last_stored.insert(writer, last.max(sequence));
        // Most rows are the next ones of their writers, and need no look at the disk.
        Ok(sequence <= last && self.draft.get(&layout::write_key(writer, sequence))?.is_some())
    }

    /// Returns whether this vector of another node covers writes that this node lacks.
    pub(super) fn lacks(&self, vector: &Vector) -> bool {
        // No other node has writes of this one that it lacks itself.
        vector.iter().any(|(writer, sequence)| !self.is_own(writer) && !self.vector.covers(writer, sequence))
    }

    /// Adopts the vector of another node, after all rows that it covers were merged.
    pub(super) fn adopt(&mut self, vector: &Vector) {
        for (writer, sequence) in vector.iter() {
            if !self.is_own(writer) {
                self.raise(writer, sequence);
            }
        }
    }
}
