//! Stores rows again that this node has lost, or that its disk has damaged. Another node still has them.
//!
//! Invariants:
//! - Only a row that the vector of this node covers can be lost. The others have not arrived yet.
//! - A record whose tombstone was dropped here is not lost. So the other node must have received all these removals before
//!   it read its rows.

use super::{Batch, range_sums};
use crate::command::Write;
use crate::error::Result;
use crate::eventual::layout;
use crate::eventual::row::{Content, Row, Vector};
use crate::schema::codec;
use crate::schema::merge::JoinedFields;
use crate::storage::{Rows as _, layout as store_layout};

const LOG_TARGET: &str = "netabase::eventual::local_copy::repair";

impl Batch<'_> {
    /// Stores the rows that this node has lost, and returns their number. `theirs` is the vector that the other node had
    /// before it read the rows. Returns `None` if this node cannot tell yet which rows are lost.
    pub(in crate::eventual) fn repair(&mut self, rows: &[Row], theirs: &Vector) -> Result<Option<u64>> {
        // A complete session may be about to remove some of them.
        if self.fetch.is_some() || self.finish.is_some() || !theirs.covers_all(&self.dropped.writes) {
            return Ok(None);
        }
        let mut repaired = 0;
        for row in rows {
            if self.is_lost(row)? && self.store_again(row)? && !self.continues_revival(row)? {
                repaired += 1;
            }
        }
        Ok(Some(repaired))
    }

    fn is_lost(&self, row: &Row) -> Result<bool> {
        let (writer, sequence) = (row.timestamp.writer, row.sequence);
        let is_dropped = row.content == Content::Removal && self.dropped.writes.covers(writer, sequence);
        // Sequences begin at 1, and every vector covers 0.
        if sequence == 0 || !self.vector.covers(writer, sequence) || is_dropped || self.is_dropped_contribution(row)? {
            return Ok(false);
        }
        let target = self.draft.get(&layout::write_key(writer, sequence))?;
        if target.is_some_and(|target| target != layout::write_value(row.record, &row.key)) {
            // Each write changes one key, so one of the two nodes has a damaged number.
            return Ok(false);
        }
        let Some(own) = range_sums::current_row(&self.draft, row)? else { return Ok(true) };
        match own.rank().cmp(&row.rank()) {
            std::cmp::Ordering::Less => Ok(true),
            std::cmp::Ordering::Greater => Ok(false),
            std::cmp::Ordering::Equal => Ok(own != *row && self.preference(row)? > self.preference(&own)?),
        }
    }

    /// Orders the values that two nodes have for the same write. It is unknown which one is right, but all nodes must choose
    /// the same one: a value rather than none, one that this program can read, and otherwise the greater one.
    fn preference(&self, row: &Row) -> Result<(bool, bool, Vec<u8>)> {
        let is_readable = match (&row.content, self.merged_fields(row.record)) {
            (Content::Contribution(contribution), Some(fields)) => {
                JoinedFields::new(fields).receive(row.author().0.0, &contribution.changes)
            }
            _ => self.effect_of_first(row)?.changes.change.is_some_and(|change| change.after.is_some()),
        };
        Ok((row.content != Content::Removal, is_readable, codec::encode(&row.content).unwrap_or_default()))
    }

    /// Returns whether the row was stored.
    fn store_again(&mut self, row: &Row) -> Result<bool> {
        if let Some(stored) = self.draft.get(&store_layout::record_key(row.record, &row.key))? {
            let value = store_layout::split_record_value(&stored).map(|(_, value)| value).unwrap_or_default();
            let write = Write::Put { record: row.record, value };
            // A damaged record cannot be replaced, since its index rows are unknown. Those of the right value stay.
            if self.write_rules.key(&write).as_ref() != Some(&row.key) {
                self.remove_record_row(row.record, &row.key)?;
            }
        }
        let replaced = self.replaced_by(row)?;
        let effect = match self.effect_of(row, false)? {
            Ok(effect) => effect,
            Err(refused) => {
                tracing::warn!(target: LOG_TARGET, %refused, "this node has lost a record, and cannot store it again");
                return Ok(false);
            }
        };
        self.count_unread(
            row.record,
            replaced.as_ref().and_then(|write| write.original.as_ref()),
            effect.original.as_ref(),
        )?;
        self.store(row, replaced, effect);
        Ok(true)
    }
}
