//! Merges the ranges of a cover in the order of the result: the articles of 500 authors, the newest first.

use std::cmp::Ordering;
use std::collections::BinaryHeap;
use std::collections::binary_heap::PeekMut;

use super::cover::{Cover, Places, Stretch};
use super::judge::Judge;
use super::own_rows::{step_at_key, step_at_record};
use super::probes::Probes;
use super::{ROWS_PER_SEEK, Row, Step};
use crate::error::Result;
use crate::schema::After;
use crate::storage::{Rows, Scan};

/// A sort key and a key.
type Position = (Vec<u8>, Vec<u8>);

pub(super) struct Merged<'a> {
    /// The ranges that have more rows, the next one on top.
    heads: BinaryHeap<Head<'a>>,
    has_sort_keys: bool,
    last: Option<Position>,
}

impl<'a> Merged<'a> {
    pub(super) fn new<R: Rows + ?Sized>(judge: &Judge<'a, R>, cover: &Cover, stretch: Stretch<'_>) -> Result<Self> {
        let mut heads = Vec::with_capacity(cover.len());
        for (part, bounds) in cover.ranges() {
            let Some(range) = part.rows(judge.record, bounds, stretch) else { continue };
            let rows = Box::new((
                range.scan(judge.source, stretch.reverse)?,
                part.places(bounds),
                Probes::of_side(judge.record, part),
            ));
            let mut head = Head { position: Position::default(), rows, reverse: stretch.reverse };
            if head.advance()? {
                heads.push(head);
            }
        }
        Ok(Merged { heads: heads.into(), has_sort_keys: judge.selector.index.is_some(), last: None })
    }

    pub(super) fn step<R: Rows + ?Sized>(&mut self, judge: &Judge<'a, R>) -> Result<Step> {
        let Some(next) = self.heads.peek() else { return Ok(Step::End) };
        let last = self.last.get_or_insert_default();
        last.0.clone_from(&next.position.0);
        last.1.clone_from(&next.position.1);
        let (sort_key, key) = &*last;

        let (rows, places, _) = &*next.rows;
        let record_row = rows.row().filter(|_| !places.over_index);
        let judged = record_row.map(|(row_key, row_value)| step_at_record(judge, row_key, row_value)).transpose()?;

        // Several ranges may have the same record.
        let mut is_possible = judged.is_some();
        while let Some(mut head) = self.heads.peek_mut().filter(|head| head.is_at(sort_key, key)) {
            is_possible = is_possible || !head.rows.2.exclude(judge.source, key, false)?;
            if !head.advance()? {
                PeekMut::pop(head);
            }
        }
        if !is_possible {
            return judge.source.on_rows(ROWS_PER_SEEK).map(|()| Step::Skipped);
        }

        let is_placed = judged.is_none() && judge.skips_records;
        let step = judged.map_or_else(|| step_at_key(judge, key), Ok)?;
        let Step::Selected(row) = step else { return Ok(step) };
        let is_here = |position: Vec<u8>| is_same_sort_key(&position, sort_key);
        if !is_placed && !judge.selector.position_in_bounds(key, &row.value)?.is_some_and(is_here) {
            return Ok(Step::Skipped);
        }
        Ok(Step::Selected(Row { index_key: self.has_sort_keys.then(|| judge.copy_of_key(sort_key)), ..row }))
    }

    /// Returns whether it scans for the records that the index of the order lacks.
    pub(super) fn seeks_keyless(&self) -> bool {
        self.has_sort_keys && self.last.as_ref().is_some_and(|(sort_key, _)| sort_key.is_empty())
    }

    /// Returns the position of the last record, if a step has looked at one.
    pub(super) fn position(&self) -> Option<After> {
        let (index_key, key) = self.last.clone()?;
        Some(if self.has_sort_keys { After::Row { index_key, key } } else { After::Key(key) })
    }
}

/// A range, and the position of its next record.
struct Head<'a> {
    position: Position,
    rows: Box<(Scan<'a>, Places, Probes)>,
    reverse: bool,
}

/// In the order of keys, all sort keys are empty. Comparing two empty vectors is slow where `memcmp` uses a masked load.
fn is_same_sort_key(one: &[u8], other: &[u8]) -> bool {
    one.len() == other.len() && (one.is_empty() || one == other)
}

impl Head<'_> {
    fn is_at(&self, sort_key: &[u8], key: &[u8]) -> bool {
        self.position.1 == key && is_same_sort_key(&self.position.0, sort_key)
    }

    /// Returns `false` at the end.
    fn advance(&mut self) -> Result<bool> {
        let (rows, places, _) = &mut *self.rows;
        let Some(row) = rows.advance()? else { return Ok(false) };
        let (sort_key, key) = places.of(row)?;
        sort_key.clone_into(&mut self.position.0);
        key.clone_into(&mut self.position.1);
        Ok(true)
    }
}

impl Ord for Head<'_> {
    fn cmp(&self, other: &Self) -> Ordering {
        if self.reverse { self.position.cmp(&other.position) } else { other.position.cmp(&self.position) }
    }
}

impl PartialOrd for Head<'_> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Head<'_> {
    fn eq(&self, other: &Self) -> bool {
        self.position == other.position
    }
}

impl Eq for Head<'_> {}
