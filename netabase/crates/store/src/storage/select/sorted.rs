//! Reads all rows of a cover, and keeps the first selected records in the order of the plan.

use super::cover::{Cover, Stretch};
use super::judge::{Judge, LentRecord};
use super::sort_buffer::{SortBuffer, SortedRecord, SortedRecords, order};
use super::unsorted::visit_records;
use super::{ROWS_PER_SEEK, Row, Step};
use crate::error::{Error, Result};
use crate::memory::Part;
use crate::schema::After;
use crate::storage::Rows;
use crate::storage::store_memory::StoreMemory;

/// The most records that a query may sort in memory.
pub(super) const SORTED_MAX: usize = 100_000;

/// A sort whose positions take more waits for the other large ones.
const SMALL_SORT_BYTES_MAX: usize = 256 << 10;

/// Which records of the result are needed.
#[derive(Clone, Copy)]
pub(super) struct Needed<'p> {
    pub(super) start: Option<&'p After>,
    pub(super) reverse: bool,
    /// How many this read returns or leaves out.
    pub(super) records: usize,
    /// How many of them it leaves out.
    pub(super) offset: usize,
    /// How many the whole query returns or leaves out, if this read is one of its pages.
    pub(super) records_in_all: usize,
    /// See `Plan::reading`.
    pub(super) reading: Option<u64>,
}

pub(super) struct Sorted {
    /// The records of the offset that are still to come. They are only counted.
    left_out: usize,
    records: SortedRecords,
    next: usize,
}

impl Sorted {
    pub(super) fn new<R: Rows + ?Sized>(judge: &Judge<'_, R>, cover: &Cover, needed: Needed<'_>) -> Result<Sorted> {
        let reading = needed.reading.zip(judge.source.view_below());
        let must_find_all = needed.records_in_all > SORTED_MAX;
        let mut finds_all = reading.is_some() || must_find_all;
        // One record too many shows that the positions are incomplete.
        let records_max = if finds_all { SORTED_MAX + 1 } else { needed.records };

        let memory = judge.source.view_below().map(|view| &*view.memory);
        let share = memory.map(|memory| memory.memory.share(Part::Queries));
        // The values exist twice while the buffer drops records, and the positions need room, too.
        let values_bytes_max = share.as_ref().map_or(0, |share| share.bytes_max() / 4);
        let mut buffer = SortBuffer::new(needed.reverse, records_max, values_bytes_max);
        // Only readers wait: a round that is applied must not depend on them.
        let may_wait = judge.source.read_at_ms().is_some();
        let mut place = None;

        let mut sort_key = Vec::new();
        let mut add = |record: LentRecord<'_>| {
            if !judge.selector.write_position(record.key, record.value, &mut sort_key)?
                || needed
                    .start
                    .is_some_and(|start| order(start.keys(), (&sort_key, record.key), needed.reverse).is_ge())
            {
                return Ok(());
            }
            if !buffer.is_full() {
                judge.source.on_rows(ROWS_PER_SEEK)?;
            }
            buffer.push(&sort_key, record);

            if let Some(share) = &share {
                share.memory().on_allocated(buffer.memory_bytes().saturating_sub(share.used_bytes()));
                share.set_used_bytes(buffer.memory_bytes());
            }
            if may_wait && place.is_none() && buffer.positions_bytes() >= SMALL_SORT_BYTES_MAX {
                place = memory.map(StoreMemory::wait_for_large_sort);
            }

            if finds_all && buffer.is_full() {
                if must_find_all {
                    return Err(too_many());
                }
                finds_all = false;
                buffer.keep_at_most(needed.records);
            }
            Ok(())
        };
        for range in cover.rows(judge.record, Stretch::default()) {
            // In this direction, a field that grows with the key rarely replaces a record.
            visit_records(judge, &range, needed.reverse, &mut add)?;
        }

        let (left_out, records) = buffer.finish(needed.offset);
        let found = left_out + records.len();
        let has_all = finds_all && found <= SORTED_MAX;
        if must_find_all && !has_all {
            return Err(too_many());
        }
        if let Some((id, view)) = reading
            && has_all
            && found > needed.records
        {
            drop(share);
            view.memory.readings.keep(id, judge, records.clone());
        }
        Ok(Sorted { left_out, records, next: 0 })
    }

    pub(super) fn step<R: Rows + ?Sized>(&mut self, judge: &Judge<'_, R>) -> Result<Step> {
        if self.left_out > 0 {
            self.left_out -= 1;
            return Ok(Step::Selected(Row::default()));
        }

        let Some(SortedRecord { sort_key, key, kept }) = self.records.get(self.next) else { return Ok(Step::End) };
        self.next += 1;
        let (round, value) = kept.map_or_else(|| judge.look_up(&key), Ok)?;
        Ok(Step::Selected(Row { key, index_key: judge.selector.index.map(|_| sort_key), round, value }))
    }
}

fn too_many() -> Error {
    let reason = format!(
        "it would sort more than {SORTED_MAX} records in memory: lower its `limit` and `offset`, or sort by an index on a field that \
         is no list, without `then_by`"
    );
    Error::InvalidCall { call: "query", reason }
}
