//! Reads the ranges of a cover one after the other, for a caller that needs no order or sorts by itself.

use super::cover::{Cover, Stretch};
use super::judge::Judge;
use super::own_rows::{index_row, record_key, step_at_key, step_at_record};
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
    reverse: bool,
}

impl<'a> Unsorted<'a> {
    /// Returns a record once for each of its rows.
    pub(super) fn new<R: ?Sized>(judge: &Judge<'a, R>, cover: &Cover, reverse: bool) -> Self {
        let ranges = Vec::from_iter(cover.rows(judge.record, Stretch::default()));
        Unsorted { ranges: ranges.into_iter(), rows: None, seen: None, reverse }
    }

    pub(super) fn distinct<R: ?Sized>(judge: &Judge<'a, R>, cover: &Cover) -> Self {
        Unsorted { seen: cover.has_repeats().then(HashSet::default), ..Unsorted::new(judge, cover, false) }
    }

    /// Ignores the bounds of the plan.
    pub(super) fn step<R: Rows + ?Sized>(&mut self, judge: &Judge<'a, R>) -> Result<Step> {
        let Some((rows, over_index)) = &mut self.rows else {
            let Some(range) = self.ranges.next() else { return Ok(Step::End) };
            self.rows = Some((range.scan(judge.source, self.reverse)?, range.index.is_some()));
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
