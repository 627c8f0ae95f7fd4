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
use crate::schema::{After, RecordId};
use crate::storage::{Rows, Sum};
use crate::sync::lock;

/// Above these limits, the oldest values are dropped, and then the oldest readings. Such a reading sorts again if it continues.
const READINGS_MAX: usize = 64;
const READINGS_BYTES_MAX: usize = 32 << 20;

/// All views of one store share this.
#[derive(Default)]
pub(in crate::storage) struct Readings(Mutex<VecDeque<Reading>>);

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
    pub(super) fn keep<R: Rows + ?Sized>(&self, id: u64, judge: &Judge<'_, R>, records: SortedRecords) {
        let mut all = lock(&self.0);
        all.retain(|reading| reading.id != id);
        all.push_back(Reading { id, records, origin: Origin::of(judge) });

        for oldest in 0..all.len() {
            if memory_bytes(&all) > READINGS_BYTES_MAX {
                all[oldest].records.drop_values();
            }
        }
        while all.len() > READINGS_MAX || memory_bytes(&all) > READINGS_BYTES_MAX {
            all.pop_front();
        }
    }

    /// Returns the positions after `start`, if that is one of them.
    pub(super) fn resume(&self, id: u64, start: &After, reverse: bool) -> Option<Resumed<'_>> {
        let reading = lock(&self.0).iter().find(|reading| reading.id == id)?.clone();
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
        lock(&self.all.0).retain(|reading| reading.id != self.reading.id);
        Ok(Step::End)
    }
}

#[cfg(test)]
mod tests;
