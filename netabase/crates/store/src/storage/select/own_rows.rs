//! Reads the rows of one range of the records or of an index, which are in the order of the result.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::judge::{Judge, LentRecord};
use super::mixed::PlanRows;
use super::{ROWS_PER_SEEK, Row, Step, damaged};
use crate::error::Result;
use crate::schema::{After, Selector};
use crate::storage::{Rows, layout};

/// A query remembers the counted row of this many records, if they have this size.
const REMEMBERED_MAX: usize = 16_384;
const REMEMBERED_BYTES_MIN: usize = 512;

pub(super) struct OwnRows<'a, R: ?Sized> {
    pub(super) rows: PlanRows<'a, R>,
    pub(super) over_index: bool,
    repeats: Repeats,
}

impl<'a, R: Rows + ?Sized> OwnRows<'a, R> {
    pub(super) fn new(rows: PlanRows<'a, R>, over_index: bool, is_from_start: bool) -> Self {
        OwnRows { rows, over_index, repeats: Repeats { is_from_start, ..Repeats::default() } }
    }

    /// Moves to the next row that needs a `step`. Returns how many it has skipped before that one.
    #[inline]
    pub(super) fn advance(&mut self, judge: &Judge<'a, R>, skipped_max: usize) -> Result<usize> {
        let skipped = self.rows.advance_past(skipped_max, judge.plainly_rejected(self.over_index))?;
        if skipped > 0 {
            judge.source.on_rows(skipped)?;
        }
        Ok(skipped)
    }

    /// Judges the current row.
    #[inline]
    pub(super) fn step(&mut self, judge: &Judge<'a, R>) -> Result<Step> {
        let Some((row_key, row_value)) = self.rows.row() else { return Ok(Step::End) };
        if !self.over_index {
            return step_at_record(judge, row_key, row_value);
        }

        let (index_key, key) = index_row(row_key, row_value)?;
        if let Some(step) = judge.without_record(key)? {
            return Ok(step);
        }

        let (round, value) = judge.look_up(key)?;
        let is_selected = judge.exists(key, &value)?
            && (!judge.selector.has_repeats() || self.repeats.counts_at(&judge.selector, index_key, key, &value)?)
            && judge.accepts(key, &value)?;
        let row = || Row { key: judge.copy_of_key(key), index_key: Some(judge.copy_of_key(index_key)), round, value };
        Ok(if is_selected { Step::Selected(row()) } else { Step::Skipped })
    }

    /// Returns the position of the last row, if a step has looked at one.
    pub(super) fn position(&self) -> Result<Option<After>> {
        let Some((row_key, row_value)) = self.rows.row() else { return Ok(None) };
        if !self.over_index {
            return Ok(Some(After::Key(record_key(row_key)?.to_vec())));
        }
        let (index_key, key) = index_row(row_key, row_value)?;
        Ok(Some(After::Row { index_key: index_key.to_vec(), key: key.to_vec() }))
    }
}

/// Judges the row of a record, and copies it only if it is selected.
#[inline]
pub(super) fn step_at_record<R: Rows + ?Sized>(judge: &Judge<'_, R>, row_key: &[u8], row_value: &[u8]) -> Result<Step> {
    if judge.needs_written_values() {
        judge.source.on_rows(ROWS_PER_SEEK)?;
        return read_and_judge(judge, record_key(row_key)?);
    }

    let Some(LentRecord { key, round, value }) = judge_as_stored(judge, row_key, row_value)? else {
        return Ok(Step::Skipped);
    };
    let value = Bytes::copy_from_slice(value);
    Ok(Step::Selected(Row { key: judge.copy_of_key(key), index_key: None, round, value }))
}

/// Returns the record in a row if it is selected. Not for a reader that needs written values.
#[inline]
pub(super) fn judge_as_stored<'r, R: Rows + ?Sized>(
    judge: &Judge<'_, R>,
    row_key: &'r [u8],
    row_value: &'r [u8],
) -> Result<Option<LentRecord<'r>>> {
    judge.source.on_rows(1)?;
    let key = record_key(row_key)?;
    let (round, value) = layout::record_value_parts(row_value).ok_or_else(|| damaged("a record row is too short"))?;
    let is_selected = judge.exists(key, value)? && judge.accepts(key, value)?;
    Ok(is_selected.then_some(LentRecord { key, round, value }))
}

/// Judges the record with a key that some row has named.
pub(super) fn step_at_key<R: Rows + ?Sized>(judge: &Judge<'_, R>, key: &[u8]) -> Result<Step> {
    judge.without_record(key)?.map_or_else(|| read_and_judge(judge, key), Ok)
}

fn read_and_judge<R: Rows + ?Sized>(judge: &Judge<'_, R>, key: &[u8]) -> Result<Step> {
    let (round, value) = judge.look_up(key)?;
    if !judge.exists(key, &value)? || !judge.accepts(key, &value)? {
        return Ok(Step::Skipped);
    }
    Ok(Step::Selected(Row { key: judge.copy_of_key(key), index_key: None, round, value }))
}

#[inline]
pub(super) fn record_key(row_key: &[u8]) -> Result<&[u8]> {
    row_key.get(layout::RECORD_PREFIX_BYTES..).ok_or_else(|| damaged("a record key is too short"))
}

/// Returns the index key and the key.
#[inline]
pub(super) fn index_row<'r>(row_key: &'r [u8], row_value: &[u8]) -> Result<(&'r [u8], &'r [u8])> {
    layout::index_row_parts(row_key, row_value).ok_or_else(|| damaged("an index row is too short"))
}

/// Finds the row at which a record with several rows counts.
#[derive(Default)]
struct Repeats {
    is_from_start: bool,
    first_index_key: Option<Vec<u8>>,
    /// The rows of large records, by their keys. Such a record may have thousands of rows.
    counted_rows: BTreeMap<Vec<u8>, Option<Vec<u8>>>,
}

impl Repeats {
    fn counts_at(&mut self, selector: &Selector, index_key: &[u8], key: &[u8], value: &[u8]) -> Result<bool> {
        // No record has a row before those of the first index key, so these need no decoding.
        if self.is_from_start && self.first_index_key.get_or_insert_with(|| index_key.to_vec()) == index_key {
            return Ok(true);
        }
        if let Some(known) = self.counted_rows.get(key) {
            return Ok(known.as_deref() == Some(index_key));
        }

        let counted = selector.counted_row(value)?;
        let counts = counted.as_deref() == Some(index_key);
        if value.len() >= REMEMBERED_BYTES_MIN && self.counted_rows.len() < REMEMBERED_MAX {
            self.counted_rows.insert(key.to_vec(), counted);
        }
        Ok(counts)
    }
}
