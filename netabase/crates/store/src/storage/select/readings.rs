//! Keeps a sorted result between its pages, so that a stream or a client does not sort for each of them.
//!
//! Invariant: the positions only say where to look. Each page judges their records again, in its own view and with its own rights. A
//! record that was added since the first page is missing. One that has moved comes at its old position, so that it is not lost. A kept
//! value only replaces a search that would find the same bytes.

use std::collections::VecDeque;
use std::sync::Mutex;

use super::judge::Judge;
use super::sort_buffer::{SortedRecord, SortedRecords};
use super::{ROWS_PER_SEEK, Row, Step};
use crate::error::Result;
use crate::memory::Share;
use crate::schema::{After, RecordId};
use crate::storage::{Rows, Sum};
use crate::sync::lock;

/// Above this number or their share of the memory, the oldest values are dropped, and then the oldest readings. Such a reading sorts
/// again if it continues.
const READINGS_MAX: usize = 64;

/// All views of one store share this.
pub(in crate::storage) struct Readings {
    all: Mutex<VecDeque<Reading>>,
    share: Share,
}

#[derive(Clone)]
struct Reading {
    /// See `Plan::reading`.
    id: u64,
    /// Up to the end of the result.
    records: SortedRecords,
    origin: Origin,
}

/// All that determines the value under a key. A client chooses the id of its reading, and could send it with another plan.
#[derive(Clone, PartialEq)]
struct Origin {
    record: RecordId,
    has_written_values: bool,
    /// After a failed flush, a round can come again with other rows.
    round_and_sum: Option<(u64, Sum)>,
}

impl Origin {
    fn of<R: Rows + ?Sized>(judge: &Judge<'_, R>) -> Origin {
        Origin {
            record: judge.record,
            has_written_values: judge.needs_written_values(),
            round_and_sum: judge.source.view_below().map(|view| (view.applied(), view.sum())),
        }
    }
}

impl Readings {
    pub(in crate::storage) fn new(share: Share) -> Self {
        Readings { all: Mutex::default(), share }
    }

    pub(super) fn keep<R: Rows + ?Sized>(&self, id: u64, judge: &Judge<'_, R>, records: SortedRecords) {
        let mut all = lock(&self.all);
        all.retain(|reading| reading.id != id);
        all.push_back(Reading { id, records, origin: Origin::of(judge) });

        let bytes_max = self.share.bytes_max();
        for oldest in 0..all.len() {
            if memory_bytes(&all) > bytes_max {
                all[oldest].records.drop_values();
            }
        }
        // The sort of the newest one has needed more memory, and each page would repeat it.
        while all.len() > READINGS_MAX || (all.len() > 1 && memory_bytes(&all) > bytes_max) {
            all.pop_front();
        }
        self.share.set_used_bytes(memory_bytes(&all));
    }

    fn forget(&self, id: u64) {
        let mut all = lock(&self.all);
        all.retain(|reading| reading.id != id);
        self.share.set_used_bytes(memory_bytes(&all));
    }

    /// Returns the positions after `start`, if that is one of them.
    pub(super) fn resume(&self, id: u64, start: &After, reverse: bool) -> Option<Resumed<'_>> {
        let reading = lock(&self.all).iter().find(|reading| reading.id == id)?.clone();
        Some(Resumed { next: reading.records.find(start.keys(), reverse)? + 1, all: self, reading })
    }
}

fn memory_bytes(readings: &VecDeque<Reading>) -> usize {
    readings.iter().map(|reading| reading.records.memory_bytes()).sum()
}

pub(super) struct Resumed<'a> {
    all: &'a Readings,
    reading: Reading,
    next: usize,
}

impl Resumed<'_> {
    pub(super) fn step<R: Rows + ?Sized>(&mut self, judge: &Judge<'_, R>) -> Result<Step> {
        if self.reading.origin != Origin::of(judge) {
            self.reading.records.drop_values();
        }

        while let Some(SortedRecord { sort_key, key, kept }) = self.reading.records.get(self.next) {
            self.next += 1;
            judge.source.on_rows(if kept.is_some() { 1 } else { ROWS_PER_SEEK })?;
            let found = if kept.is_some() { kept } else { judge.find(&key)? };
            if let Some((round, value)) = found
                && judge.exists(&key, &value)?
                && judge.accepts(&key, &value)?
                && judge.selector.is_in_bounds(&key, &value)?
            {
                let index_key = judge.selector.index.map(|_| sort_key);
                return Ok(Step::Selected(Row { key, index_key, round, value }));
            }
        }
        self.all.forget(self.reading.id);
        Ok(Step::End)
    }
}

#[cfg(test)]
mod tests;
