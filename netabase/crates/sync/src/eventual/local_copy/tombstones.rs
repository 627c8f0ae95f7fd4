//! Drops the tombstones of records that were removed long ago.
//!
//! A tombstone is the timestamp row and the write row of a removed record. It only saves a complete session to nodes that
//! were away for a short time, so it may be dropped at any time, also because of a wrong clock.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;

use super::stored::damaged;
use super::{Batch, CopyRole, next_rows};
use crate::error::Result;
use crate::eventual::layout;
use crate::eventual::row::{Generation, HybridTime, Vector};
use crate::schema::RecordId;
use crate::storage::{Rows, WriteSet, layout as store_layout};

/// For how many milliseconds a tombstone is kept: 30 days, unless a test changes it.
static KEPT_MS: AtomicU64 = AtomicU64::new(30 * 24 * 60 * 60 * 1_000);

/// Returns for how long a tombstone is kept.
pub(in crate::eventual) fn tombstones_kept() -> Duration {
    Duration::from_millis(KEPT_MS.load(Ordering::Relaxed))
}

/// Changes for how long all nodes in this process keep the tombstones of eventually consistent records. Without this call,
/// it is 30 days. A node that was away for longer compares all its records with those of another node.
#[cfg(any(test, feature = "testing"))]
pub fn keep_tombstones(time: Duration) {
    KEPT_MS.store(u64::try_from(time.as_millis()).unwrap_or(u64::MAX), Ordering::Relaxed);
}

impl Batch<'_> {
    /// Drops the tombstones among the next timestamp rows that are older than `kept`. Returns the row after which the next
    /// call must start, or `None` if there are no more. On its way, a member moves old writes into their scopes.
    pub(in crate::eventual) fn drop_tombstones(
        &mut self,
        start: Option<Bytes>,
        retention: Duration,
    ) -> Result<Option<Bytes>> {
        let retention_ms = u64::try_from(retention.as_millis()).unwrap_or(u64::MAX);
        let before = HybridTime::of_clock(self.now_ms.saturating_sub(retention_ms));
        let (rows, next) = next_rows(&self.draft, &layout::timestamp_prefix(), start.as_ref())?;
        for (row_key, row) in rows {
            let (record, key) = layout::split_timestamp_key(&row_key).ok_or_else(damaged)?;
            let write = layout::split_timestamp_value(&row).ok_or_else(damaged)?;
            if self.move_record_into_scope(record, &key, &write)? {
                continue;
            }
            let (time, writer) = (write.timestamp.time, write.timestamp.writer);
            let generation = write.next_generation();
            // A device could not get them back: its removal may be refused, and it takes no part in audits.
            let has_contributions = self.merged_fields(record).is_some() && self.scopes.role() != CopyRole::Device;
            if has_contributions && generation != Generation::default() && generation.time < before {
                self.drop_contributions(record, &key, &write)?;
            }
            // No vector covers a write whose predecessors were lost with their disk. Others could never receive it.
            let may_be_dropped = time < before && self.vector.covers(writer, write.sequence);
            // Other nodes keep the tombstones of records with merged fields. An unknown record type may have some.
            if !may_be_dropped
                || self.catalog.record(record).is_none()
                || write.original.is_some()
                || self.draft.get(&store_layout::record_key(record, &key))?.is_some()
                || !self.drops_tombstones(record, &key)?
            {
                continue;
            }
            let mut changes = WriteSet::default();
            changes.remove(row_key);
            changes.remove(layout::write_key(writer, write.sequence));
            changes.remove(layout::checksum_key(write.position()));
            self.draft.write(changes);
            self.is_changed = true;
            let mut dropped = Vector::default();
            dropped.raise(writer, write.sequence);
            self.raise_dropped(&dropped);
            self.raise_dropped_until(time);
        }
        Ok(next)
    }

    /// Returns whether the tombstone of this record is dropped. With merged fields it is not: see `generations.rs`.
    pub(super) fn drops_tombstones(&self, record: RecordId, key: &[u8]) -> Result<bool> {
        match self.catalog.record(record) {
            Some(record) => Ok(record.merged.is_none()),
            // Whether an unknown record type has merged fields only shows in the contributions to its records.
            None => Ok(self.draft.scan_prefix(&layout::contribution_prefix(record, key))?.next().is_none()),
        }
    }

    /// Records that these tombstones are dropped on this node.
    pub(super) fn raise_dropped(&mut self, writes: &Vector) {
        let mut changes = WriteSet::default();
        for (writer, sequence) in writes.iter() {
            // No other node can fetch from this one before it has all of them, so they must exist.
            let sequence = sequence.min(self.vector.get(writer));
            if self.dropped.writes.raise(writer, sequence) {
                changes.put(layout::dropped_key(writer), layout::vector_value(sequence));
            }
        }
        self.is_changed |= !changes.rows.is_empty();
        self.draft.write(changes);
    }

    /// Records that a tombstone with this time is dropped.
    pub(super) fn raise_dropped_until(&mut self, until: HybridTime) {
        // No clock reaches a later time, so no node has dropped such a tombstone. It could leave no time for new writes.
        let until = until.min(HybridTime::CLOCK_MAX);
        if until > self.dropped.until {
            self.dropped.until = until;
            let mut changes = WriteSet::default();
            changes.put(layout::dropped_until_key(), layout::time_value(until));
            self.draft.write(changes);
            self.is_changed = true;
        }
    }
}
