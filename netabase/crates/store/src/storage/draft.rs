//! A round that is being applied, and the rows that its writes change.

use std::ops::Bound;
use std::sync::{Arc, RwLockReadGuard};

use bytes::Bytes;

use super::change::Change;
use super::changes::{ChangeTable, Mark, RoundChanges};
use super::corrections::written_keys;
use super::counts::CountChanges;
use super::inline_key::InlineKey;
use super::kept_rows::KeptRows;
use super::layout;
use super::numbers::{RemovedNumbers, raise_counter};
use super::observer::{ObservedRound, RowObserver};
use super::overlay::Overlay;
use super::scan::Scan;
use super::sum::Sum;
use super::view::{Pending, Rows, View, Views};
use crate::Error;
use crate::schema::RecordId;

/// Approximate memory of a row in an overlay, in addition to its bytes: two handles and a share of a tree node.
pub const ROW_OVERHEAD_BYTES: usize = 128;

/// The size of the rounds that no flush has taken yet.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Unflushed {
    /// Their approximate memory, in bytes.
    pub memory: usize,
    /// The size of the change rows that were added since the last spill began.
    pub changes: usize,
    /// Like `memory`, but also counts the rows that were replaced or spilled.
    pub written: usize,
    /// The number of changes of records.
    pub writes: usize,
}

impl Unflushed {
    pub(super) fn add(&mut self, overlay: &mut Overlay, rows: Pending) {
        let bytes_of = |(key, value): &(InlineKey, Option<Bytes>)| {
            key.len() + ROW_OVERHEAD_BYTES + value.as_ref().map_or(0, Bytes::len)
        };

        let mut added_bytes = 0;
        let mut replaced_bytes = 0;
        let rows = rows.into_iter().inspect(|row| added_bytes += bytes_of(row));
        overlay.extend(rows, |replaced| replaced_bytes += bytes_of(&replaced));

        self.memory = self.memory + added_bytes - replaced_bytes;
        self.written += added_bytes;
    }
}

/// Rows that change together; `None` removes a row.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct WriteSet {
    pub rows: Vec<(InlineKey, Option<Bytes>)>,
    /// The change of the record, for watchers.
    pub change: Option<Change>,
    /// The changes of the records that its removal takes with it. Watchers get them first.
    pub cascaded: Vec<Change>,
    /// The contribution of the rows to the checksum of the store.
    pub sum: Sum,
    pub counts: CountChanges,
}

impl WriteSet {
    /// Puts or removes rows that are not part of the checksum.
    pub fn of_rows(rows: impl IntoIterator<Item = (Bytes, Option<Bytes>)>) -> WriteSet {
        WriteSet { rows: rows.into_iter().map(|(key, row)| (key.into(), row)).collect(), ..WriteSet::default() }
    }

    /// Puts or removes one row, whose current value is in `rows`.
    pub(crate) fn of_row(rows: &dyn Rows, key: impl Into<InlineKey>, after: Option<Bytes>) -> Result<WriteSet, Error> {
        let key = key.into();
        let before = rows.get(&key)?;
        let mut changes = WriteSet::default();
        changes.replace(key, before.as_deref(), after);
        Ok(changes)
    }

    /// Puts or removes a row. `before` must be its current value, because the checksum subtracts it.
    pub fn replace(&mut self, key: impl Into<InlineKey>, before: Option<&[u8]>, after: Option<Bytes>) {
        let key = key.into();
        if before.is_some() != after.is_some()
            && let Some(record) = layout::type_of_record_row(&key)
        {
            self.counts.add(record, if after.is_some() { 1 } else { -1 });
        }
        if let Some(before) = before {
            self.sum.subtract(&key, before);
        }
        if let Some(after) = &after {
            self.sum.add(&key, after);
        }
        self.rows.push((key, after));
    }

    /// Puts a row that is not part of the checksum.
    pub fn put(&mut self, key: Bytes, value: Bytes) {
        self.rows.push((key.into(), Some(value)));
    }

    /// Removes a row that is not part of the checksum.
    pub fn remove(&mut self, key: Bytes) {
        self.rows.push((key.into(), None));
    }
}

/// A round that is being applied. It reads the installed rows and its own writes. All other readers see only the
/// installed rows.
pub struct Draft<'s> {
    views: &'s Views,
    /// The installed rows. The read lock is held for the life of the draft: only `install` takes the write lock.
    below: RwLockReadGuard<'s, View>,
    pending: Pending,
    kept: KeptRows,
    changes: RoundChanges,
    sum: Sum,
    counts: CountChanges,
    table: &'s mut ChangeTable,
    unflushed: &'s mut Unflushed,
    observer: Option<&'s dyn RowObserver>,
    undo: Option<Undo>,
    read_at_ms: Option<u64>,
    /// `None` if the store does not keep them.
    removed_numbers: Option<RemovedNumbers>,
    may_have_removal: bool,
}

/// The state of the round when a transaction in it began.
struct Undo {
    /// The earlier values of the rows that were written since. To be restored in reverse order.
    rows: Vec<(InlineKey, Option<Option<Bytes>>)>,
    changes: Mark,
    sum: Sum,
    counts: CountChanges,
}

impl<'s> Draft<'s> {
    pub(super) fn new(
        views: &'s Views,
        table: &'s mut ChangeTable,
        unflushed: &'s mut Unflushed,
        observer: Option<&'s dyn RowObserver>,
        keeps_removed_numbers: bool,
    ) -> Self {
        let below = views.read();
        Draft {
            views,
            pending: Pending::new(),
            kept: KeptRows::default(),
            changes: RoundChanges::new(table),
            sum: below.sum,
            counts: CountChanges::default(),
            undo: None,
            read_at_ms: None,
            removed_numbers: keeps_removed_numbers.then(RemovedNumbers::default),
            may_have_removal: below.has_removal,
            below,
            table,
            unflushed,
            observer,
        }
    }

    /// Raises the counters to the keys that this round has removed so far.
    pub(crate) fn count_removed_numbers(&mut self) -> Result<(), Error> {
        while let Some((record, number)) = self.removed_numbers.as_mut().and_then(RemovedNumbers::pop) {
            self.write(raise_counter(self, record, number)?);
        }
        Ok(())
    }

    /// From now on, reads hide the records that have expired by `now_ms`.
    pub fn read_as_of(&mut self, now_ms: u64) {
        self.read_at_ms = Some(now_ms);
    }

    /// Searches for a record once, for the reads that follow in this round.
    pub(crate) fn load(&mut self, record: RecordId, key: &[u8]) -> Result<(), Error> {
        self.kept.load(&self.below.layers, InlineKey::of_record(record, key)).map(drop)
    }

    /// Makes room for the changes of this many records.
    pub(crate) fn reserve(&mut self, records: usize) {
        self.changes.reserve(records);
    }

    /// Adds the rows to the round.
    pub fn write(&mut self, rows: WriteSet) {
        self.sum.join(rows.sum);
        self.counts.join(&rows.counts);
        for change in rows.cascaded.into_iter().chain(rows.change) {
            if let Some(removed_numbers) = &mut self.removed_numbers {
                removed_numbers.note(&change);
            }
            self.changes.push(change);
        }
        self.may_have_removal |= rows.rows.iter().any(|(key, _)| **key == *layout::REMOVAL_KEY);
        let rows = rows.rows;
        let Some(undo) = &mut self.undo else {
            self.pending.extend(rows);
            return;
        };
        for (key, row) in rows {
            let before = self.pending.insert(key.clone(), row);
            undo.rows.push((key, before));
        }
    }

    /// Returns whether this round may have changed a record of this type. The decision of a large removal hides records of any type.
    pub(crate) fn has_changed(&self, record: RecordId) -> bool {
        written_keys(&self.pending, record).next().is_some() || self.pending.contains_key(layout::REMOVAL_KEY)
    }

    /// Begins a transaction: everything written from now on can be rolled back.
    pub fn begin(&mut self) {
        self.undo =
            Some(Undo { rows: Vec::new(), changes: self.changes.mark(), sum: self.sum, counts: self.counts.clone() });
    }

    /// Ends the transaction and keeps its writes.
    pub fn commit(&mut self) {
        self.undo = None;
    }

    /// Ends the transaction and discards its writes.
    pub(crate) fn roll_back(&mut self) {
        let Some(undo) = self.undo.take() else { return };
        self.changes.roll_back(undo.changes);
        self.sum = undo.sum;
        self.counts = undo.counts;
        for (key, before) in undo.rows.into_iter().rev() {
            match before {
                Some(row) => self.pending.insert(key, row),
                None => self.pending.remove(&key),
            };
        }
    }

    /// Publishes the round to readers, atomically. If the engine cannot be read, returns an error and publishes
    /// nothing.
    pub fn install(mut self, round: u64) -> Result<(), Error> {
        self.count_removed_numbers()?;
        let has_removal = self.may_have_removal && self.get(layout::REMOVAL_KEY)?.is_some();
        let Draft { views, below, mut pending, changes, sum, counts, table, unflushed, observer, .. } = self;
        unflushed.changes += table.append(round, &changes, &below.layers, &mut pending)?;
        unflushed.writes += changes.count();
        below.corrections.on_round(round, &pending);
        if let Some(observer) = observer {
            observer.on_round(ObservedRound { round, sum, rows: &pending, before: &below.layers });
        }
        drop(below);
        let mut newest = views.write();
        debug_assert!(round > newest.applied, "rounds are installed in order");
        (newest.applied, newest.sum) = (round, sum);
        newest.has_removal = has_removal;
        if !counts.is_empty() {
            Arc::make_mut(&mut newest.counts).changes.join(&counts);
        }
        let mut samples = Vec::new();
        let written_before = unflushed.written;
        for (key, value) in &pending {
            if value.is_some() {
                newest.layers.split_gap(key);
            } else if newest.layers.gaps.is_sample(key) {
                samples.push(key.clone());
            }
        }
        unflushed.add(&mut newest.layers.active, pending);
        let memory = Arc::clone(&newest.memory);
        let searched = (!samples.is_empty()).then(|| newest.layers.clone());
        drop(newest);

        memory.unflushed.set_used_bytes(unflushed.memory);
        memory.memory.on_allocated(unflushed.written - written_before);

        // The search may read the disk, so readers do not wait for it. A failed one only leaves scans slower.
        if let Some(mut layers) = searched {
            let _ = samples.iter().try_for_each(|removed| layers.find_gap(removed));
            views.write().layers.gaps = layers.gaps;
        }
        Ok(())
    }
}

impl Rows for Draft<'_> {
    fn read_at_ms(&self) -> Option<u64> {
        self.read_at_ms
    }

    fn may_have_removal(&self) -> bool {
        self.may_have_removal
    }

    fn view_below(&self) -> Option<&View> {
        Some(&self.below)
    }

    fn pending(&self) -> Option<&Pending> {
        Some(&self.pending)
    }

    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, Error> {
        let key = InlineKey::new(key);
        match self.pending.get(&key).or_else(|| self.kept.get(&key)) {
            Some(row) => Ok(row.clone()),
            None => self.below.layers.find(&key),
        }
    }

    fn scan<'a>(&'a self, lower: Bound<&[u8]>, upper: Bound<&[u8]>, reverse: bool) -> Result<Scan<'a>, Error> {
        Scan::over(Some(&self.pending), &self.below.layers, lower, upper, reverse)
    }
}
