//! Reads the ranges of a cover one after the other, for a caller that needs no order or sorts by itself.

use super::cover::{Cover, Stretch};
use super::judge::{Judge, LentRecord};
use super::own_rows::{index_row, judge_as_stored, record_key, step_at_key, step_at_record};
use super::row_bounds::ReadRange;
use super::{RUN_ROWS_MAX, Step};
use crate::collections::HashSet;
use crate::error::Result;
use crate::storage::{Rows, Scan};

/// The most rows of a cover in which a record can occur twice. Their keys are kept in memory.
pub(super) const REMEMBERED_KEYS_MAX: usize = 1_000_000;

pub(super) struct Unsorted<'a> {
    ranges: std::vec::IntoIter<ReadRange>,
    /// With whether they are those of an index.
    rows: Option<(Scan<'a>, bool)>,
    seen: Option<HashSet<Box<[u8]>>>,
}

impl<'a> Unsorted<'a> {
    pub(super) fn distinct<R: ?Sized>(judge: &Judge<'a, R>, cover: &Cover) -> Self {
        let ranges = Vec::from_iter(cover.rows(judge.record, Stretch::default()));
        Unsorted { ranges: ranges.into_iter(), rows: None, seen: cover.has_repeats().then(HashSet::default) }
    }

    /// Ignores the bounds of the plan.
    pub(super) fn step<R: Rows + ?Sized>(&mut self, judge: &Judge<'a, R>) -> Result<Step> {
        let Some((rows, over_index)) = &mut self.rows else {
            let Some(range) = self.ranges.next() else { return Ok(Step::End) };
            self.rows = Some((range.scan(judge.source, false)?, range.index.is_some()));
            return Ok(Step::Skipped);
        };

        judge.source.on_rows(rows.advance_past(RUN_ROWS_MAX, judge.plainly_rejected(*over_index))?)?;
        let Some((row_key, row_value)) = rows.row() else {
            self.rows = None;
            return Ok(Step::Skipped);
        };

        let key = if *over_index { index_row(row_key, row_value)?.1 } else { record_key(row_key)? };
        if self.seen.as_mut().is_some_and(|seen| !seen.insert(key.into())) {
            return judge.source.on_rows(1).map(|()| Step::Skipped);
        }
        if *over_index { step_at_key(judge, key) } else { step_at_record(judge, row_key, row_value) }
    }
}

/// Lends each selected record to `visit`, once for each of its rows. Ignores the bounds of the plan.
pub(super) fn visit_records<R: Rows + ?Sized>(
    judge: &Judge<'_, R>,
    range: &ReadRange,
    reverse: bool,
    mut visit: impl FnMut(LentRecord<'_>) -> Result<()>,
) -> Result<()> {
    let over_index = range.index.is_some();
    let is_rejected = judge.plainly_rejected(over_index);
    let mut rows = range.scan(judge.source, reverse)?;
    loop {
        let skipped = rows.advance_past(RUN_ROWS_MAX, &is_rejected)?;
        if skipped > 0 {
            judge.source.on_rows(skipped)?;
        }
        let Some((row_key, row_value)) = rows.row() else { return Ok(()) };

        if over_index || judge.needs_written_values() {
            let key = if over_index { index_row(row_key, row_value)?.1 } else { record_key(row_key)? };
            if let Step::Selected(row) = step_at_key(judge, key)? {
                visit(LentRecord { key, round: row.round, value: &row.value })?;
            }
        } else if let Some(record) = judge_as_stored(judge, row_key, row_value)? {
            visit(record)?;
        }
    }
}
