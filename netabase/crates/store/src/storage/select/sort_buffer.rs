//! Sorts records in memory, without an allocation per record.
//!
//! ```text
//! entries    [entry]…            only these are sorted
//! positions  [sort key][key]…
//! values     [round][value]…     apart, so that a reading can drop them
//! ```

use std::cmp::Ordering;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;

use super::judge::LentRecord;
use crate::storage::layout;

/// A larger value is read again when its turn comes.
const VALUE_BYTES_MAX: usize = 1_024;
/// A full buffer takes a quarter as many records again, and this many, before it drops the last ones.
const SPARE_RECORDS_MIN: usize = 32;
/// The bytes of sorted records are scattered, so a reader loads this many at once.
const PREFETCHED_RECORDS: usize = 32;

/// A sort key and a key. No sort key is the beginning of another one, unless it is empty.
type Position<'p> = (&'p [u8], &'p [u8]);

#[derive(Clone)]
struct Entry {
    /// The first bits of the position, which decide most comparisons.
    head: [u64; 2],
    start: usize,
    sort_key_bytes: u32,
    key_bytes: u32,
    /// Empty if the value is not kept.
    value: Range<u32>,
}

impl Entry {
    #[inline]
    fn position<'p>(&self, positions: &'p [u8]) -> Position<'p> {
        let (sort_key, rest) = positions[self.start..].split_at(self.sort_key_bytes as usize);
        (sort_key, &rest[..self.key_bytes as usize])
    }

    #[inline]
    fn value<'v>(&self, values: &'v [u8]) -> &'v [u8] {
        values.get(self.value.start as usize..self.value.end as usize).unwrap_or_default()
    }
}

/// Compares two positions in the direction of a plan.
#[inline]
pub(super) fn order(one: Position<'_>, other: Position<'_>, reverse: bool) -> Ordering {
    if reverse { other.cmp(&one) } else { one.cmp(&other) }
}

/// Keeps the first records in the direction of a plan, each of them once.
pub(super) struct SortBuffer {
    entries: Vec<Entry>,
    positions: Vec<u8>,
    values: Vec<u8>,
    values_bytes_max: usize,
    reverse: bool,
    records_max: usize,
    /// The number of entries at which it sorts next.
    entries_max: usize,
    /// Whether the first `records_max` entries are sorted and distinct.
    is_full: bool,
}

impl SortBuffer {
    /// Further values than `values_bytes_max` are read again when their turn comes.
    pub(super) fn new(reverse: bool, records_max: usize, values_bytes_max: usize) -> SortBuffer {
        SortBuffer {
            entries: Vec::new(),
            positions: Vec::new(),
            values: Vec::new(),
            values_bytes_max,
            reverse,
            records_max,
            entries_max: records_max,
            is_full: false,
        }
    }

    /// Returns whether it has `records_max` records. If some came twice, it may detect that late.
    pub(super) fn is_full(&self) -> bool {
        self.is_full
    }

    pub(super) fn positions_bytes(&self) -> usize {
        size_of_val(&*self.entries) + self.positions.len()
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.positions_bytes() + self.values.len()
    }

    pub(super) fn push(&mut self, sort_key: &[u8], LentRecord { key, round, value }: LentRecord<'_>) {
        if self.is_full && !self.is_before_last((sort_key, key)) {
            return;
        }

        let value_start = self.values.len();
        if value.len() <= VALUE_BYTES_MAX && value_start < self.values_bytes_max {
            self.values.extend_from_slice(&round.to_be_bytes());
            self.values.extend_from_slice(value);
        }
        self.add_entry((sort_key, key), value_start);

        if self.entries.len() >= self.entries_max {
            self.keep_at_most(self.records_max);
        }
    }

    fn is_before_last(&self, position: Position<'_>) -> bool {
        let last = self.entries[..self.records_max].last();
        last.is_some_and(|last| order(position, last.position(&self.positions), self.reverse).is_lt())
    }

    fn add_entry(&mut self, (sort_key, key): Position<'_>, value_start: usize) {
        let start = self.positions.len();
        self.positions.extend_from_slice(sort_key);
        self.positions.extend_from_slice(key);

        let position = &self.positions[start..];
        let first = position.first_chunk().copied().unwrap_or_else(|| {
            let mut padded = [0; size_of::<u128>()];
            padded[..position.len()].copy_from_slice(position);
            padded
        });
        // The highest bit puts the records without a sort key first.
        let head = u128::from(!sort_key.is_empty()) << 127 | u128::from_be_bytes(first) >> 1;
        let head = if self.reverse { !head } else { head };

        self.entries.push(Entry {
            head: [(head >> 64) as u64, head as u64],
            start,
            sort_key_bytes: sort_key.len() as u32,
            key_bytes: key.len() as u32,
            value: value_start as u32..self.values.len() as u32,
        });
    }

    /// Drops all but the first records, now and later, and frees their bytes.
    pub(super) fn keep_at_most(&mut self, records: usize) {
        self.records_max = self.records_max.min(records);
        self.entries_max = self.records_max.saturating_add(self.records_max / 4 + SPARE_RECORDS_MIN);
        let entries_before = self.entries.len();
        self.sort();
        self.is_full = self.entries.len() == self.records_max;
        if self.entries.len() < entries_before {
            self.free_dropped_bytes();
        }
    }

    fn free_dropped_bytes(&mut self) {
        let positions = std::mem::take(&mut self.positions);
        let values = std::mem::take(&mut self.values);
        self.positions.reserve(positions.len());
        self.values.reserve(values.len());
        for entry in &mut self.entries {
            let (sort_key, key) = entry.position(&positions);
            entry.start = self.positions.len();
            self.positions.extend_from_slice(sort_key);
            self.positions.extend_from_slice(key);

            let value_start = self.values.len();
            self.values.extend_from_slice(entry.value(&values));
            entry.value = value_start as u32..self.values.len() as u32;
        }
    }

    fn sort(&mut self) {
        let position = |entry: &Entry| entry.position(&self.positions);
        self.entries.sort_unstable_by_key(|entry| u128::from(entry.head[0]) << 64 | u128::from(entry.head[1]));
        for ties in self.entries.chunk_by_mut(|one, other| one.head == other.head) {
            ties.sort_unstable_by(|one, other| order(position(one), position(other), self.reverse));
        }

        self.entries.dedup_by(|one, other| one.head == other.head && position(one) == position(other));
        self.entries.truncate(self.records_max);
    }

    /// Leaves out the first records. Returns how many that were, and the others.
    pub(super) fn finish(mut self, offset: usize) -> (usize, SortedRecords) {
        self.sort();
        let left_out = self.entries.drain(..offset.min(self.entries.len())).len();
        if left_out > self.entries.len() {
            self.free_dropped_bytes();
        }

        self.entries.shrink_to_fit();
        let records = SortedRecords {
            entries: Arc::new(self.entries),
            positions: self.positions.into_boxed_slice().into(),
            values: self.values.into_boxed_slice().into(),
        };
        (left_out, records)
    }
}

/// Records in the direction of a plan. Cheap to clone.
#[derive(Clone)]
pub(super) struct SortedRecords {
    /// A slice would need a copy of all entries.
    entries: Arc<Vec<Entry>>,
    positions: Bytes,
    values: Bytes,
}

pub(super) struct SortedRecord {
    pub(super) sort_key: Bytes,
    pub(super) key: Bytes,
    /// The round and the value. That is a copy, since a caller may keep it for long.
    pub(super) kept: Option<(u64, Bytes)>,
}

impl SortedRecords {
    pub(super) fn len(&self) -> usize {
        self.entries.len()
    }

    pub(super) fn memory_bytes(&self) -> usize {
        size_of_val(&**self.entries) + self.positions.len() + self.values.len()
    }

    pub(super) fn drop_values(&mut self) {
        self.values = Bytes::new();
    }

    /// Returns the number of the record at this position.
    pub(super) fn find(&self, position: Position<'_>, reverse: bool) -> Option<usize> {
        self.entries.binary_search_by(|entry| order(entry.position(&self.positions), position, reverse)).ok()
    }

    #[inline]
    pub(super) fn get(&self, number: usize) -> Option<SortedRecord> {
        let entry = self.entries.get(number)?;
        if number.is_multiple_of(PREFETCHED_RECORDS) {
            for next in self.entries[number..].iter().take(PREFETCHED_RECORDS) {
                prefetch(next.position(&self.positions).1);
                prefetch(next.value(&self.values));
            }
        }

        let (sort_key, key) = entry.position(&self.positions);
        let kept = layout::record_value_parts(entry.value(&self.values));
        Some(SortedRecord {
            sort_key: self.positions.slice_ref(sort_key),
            key: self.positions.slice_ref(key),
            kept: kept.map(|(round, value)| (round, Bytes::copy_from_slice(value))),
        })
    }
}

/// Loads bytes into the cache of the processor. These loads overlap, while a loop over records would wait for each of them in turn.
#[inline]
fn prefetch(bytes: &[u8]) {
    const CACHE_LINE_BYTES: usize = 64;
    let last = bytes.last().copied().unwrap_or_default();
    std::hint::black_box(bytes.chunks(CACHE_LINE_BYTES).fold(last, |sum, line| sum ^ line[0]));
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn it_keeps_the_first_records_of_an_ordered_set(
            records in prop::collection::vec((0..6_usize, prop::num::u8::ANY), 0..200),
            records_max in 0..80_usize,
            reverse: bool,
        ) {
            let sort_keys = ["", "\0.", "a.", "longer than the head, a.", "longer than the head, b.", "z."];
            let value_of = |key: u8| vec![key; 5 * usize::from(key)];
            let mut buffer = SortBuffer::new(reverse, records_max, usize::MAX);
            for &(rank, key) in &records {
                buffer.push(sort_keys[rank].as_bytes(), LentRecord { key: &[key], round: key.into(), value: &value_of(key) });
            }
            let (_, sorted) = buffer.finish(0);

            let mut expected = Vec::from_iter(BTreeSet::from_iter(records));
            if reverse {
                expected.reverse();
            }
            expected.truncate(records_max);
            prop_assert_eq!(sorted.len(), expected.len());
            for (number, (rank, key)) in expected.into_iter().enumerate() {
                prop_assert_eq!(sorted.find((sort_keys[rank].as_bytes(), &[key]), reverse), Some(number));
                let value = Bytes::from(value_of(key));
                let kept = (value.len() <= VALUE_BYTES_MAX).then_some((u64::from(key), value));
                prop_assert_eq!(sorted.get(number).and_then(|record| record.kept), kept);
            }
        }
    }
}
