//! Finds the cover with the fewest rows without statistics: all are read side by side, and the first one that ends has won.
//!
//! Only the rows are read, and not their records. So the race costs a small part of reading the winner.

use super::cover::{Cover, StoredIndexes};
use super::judge::Judge;
use super::records::Select;
use super::row_bounds::ReadRange;
use super::{ROWS_PER_SEEK, Step, as_slice};
use crate::error::Result;
use crate::schema::{Bounds, Indexed, TargetCheck};
use crate::storage::{Rows, Scan};

/// The price of an index row. It is higher than that of a record's own row, since the query would have to look the record up.
pub(super) const INDEX_ROW_COST: usize = 4;
/// How far each runner gets in its turn.
const TURN_COST: usize = 16 * INDEX_ROW_COST;
/// A reference is not read backwards from more targets.
const TARGETS_MAX: usize = 10_000;

pub(super) struct Runner<'a, R: ?Sized> {
    track: Track<'a, R>,
    scan: Option<(Scan<'a>, usize)>,
    /// The number of ranges that were begun.
    ranges: usize,
    rows: usize,
    cost: usize,
    /// The rows from which the targets of a reference were selected.
    target_rows: Vec<ReadRange>,
}

enum Track<'a, R: ?Sized> {
    /// The range that the plan itself names.
    Own(ReadRange),
    Cover(Cover),
    /// The keys that are found so far become the values of this index.
    Targets(Indexed, Box<Select<'a, R>>, Vec<Bounds>),
    GivenUp,
}

pub(super) struct Winner {
    /// `None` for the plan's own range.
    pub(super) cover: Option<Cover>,
    pub(super) rows: usize,
    pub(super) target_rows: Vec<ReadRange>,
}

/// What all runners of a query share.
#[derive(Clone, Copy)]
pub(super) struct Course<'c, 'a, R: ?Sized> {
    pub(super) judge: &'c Judge<'a, R>,
    pub(super) indexes: StoredIndexes<'c>,
    /// The keys of the result, if it is in their order.
    pub(super) keys: Option<&'c Bounds>,
}

impl<'a, R: Rows + ?Sized> Runner<'a, R> {
    fn on(track: Track<'a, R>) -> Self {
        Runner { track, scan: None, ranges: 0, rows: 0, cost: 0, target_rows: Vec::new() }
    }

    pub(super) fn own(range: ReadRange) -> Self {
        Runner::on(Track::Own(range))
    }

    pub(super) fn of(cover: Cover) -> Self {
        Runner::on(Track::Cover(cover))
    }

    pub(super) fn through(judge: &Judge<'a, R>, index: Indexed, target: &TargetCheck) -> Result<Self> {
        let targets = Select::new(judge.source, &target.plan, target.selector.clone())?;
        let targets = targets.for_caller(judge.caller).at_most(TARGETS_MAX + 1);
        Ok(Runner::on(Track::Targets(index, Box::new(targets), Vec::new())))
    }

    /// Runs until it has had this cost. Returns whether it has ended.
    fn run(&mut self, course: &Course<'_, 'a, R>, cost: usize) -> Result<bool> {
        let source = course.judge.source;
        while self.cost < cost {
            if let Some((scan, row_cost)) = &mut self.scan {
                source.on_rows(1)?;
                if scan.advance()?.is_some() {
                    self.rows += 1;
                    self.cost += *row_cost;
                    continue;
                }
                self.scan = None;
            }

            self.cost += ROWS_PER_SEEK;
            let range = match &self.track {
                Track::Own(range) => (self.ranges == 0).then(|| range.clone()),
                Track::Cover(cover) => cover.rows(course.judge.record, self.ranges, course.keys),
                Track::Targets(..) => {
                    self.find_target(course)?;
                    continue;
                }
                Track::GivenUp => return Ok(false),
            };
            let Some(ReadRange { index, rows: (lower, upper), .. }) = range else { return Ok(true) };

            source.on_rows(ROWS_PER_SEEK)?;
            let row_cost = if index.is_some() { INDEX_ROW_COST } else { 1 };
            self.scan = Some((source.scan(as_slice(&lower), as_slice(&upper), false)?, row_cost));
            self.ranges += 1;
        }
        Ok(false)
    }

    fn find_target(&mut self, course: &Course<'_, 'a, R>) -> Result<()> {
        let Track::Targets(index, targets, keys) = &mut self.track else { return Ok(()) };
        match targets.step()? {
            Step::Selected(_) if keys.len() == TARGETS_MAX => self.track = Track::GivenUp,
            Step::Selected(target) => keys.push(Bounds::only(target.key.into())),
            Step::Skipped => {}
            Step::End => {
                self.target_rows = targets.rows_read(None).all();
                self.track = course
                    .indexes
                    .within(index.lookup, std::mem::take(keys).into())
                    .map_or(Track::GivenUp, Track::Cover);
            }
        }
        Ok(())
    }
}

pub(super) struct Race<'a, R: ?Sized> {
    pub(super) runners: Vec<Runner<'a, R>>,
    cost: usize,
}

impl<'a, R: Rows + ?Sized> Race<'a, R> {
    /// At least one runner must not depend on a reference, so that the race has an end.
    pub(super) fn new(runners: Vec<Runner<'a, R>>) -> Self {
        Race { runners, cost: 0 }
    }

    /// Continues until each runner has had this cost. A winner ends the race.
    #[inline]
    pub(super) fn run(&mut self, course: &Course<'_, 'a, R>, cost: usize) -> Result<Option<Winner>> {
        while !self.runners.is_empty() && self.cost + TURN_COST <= cost {
            self.cost += TURN_COST;
            let mut ended = Vec::new();
            for (position, runner) in self.runners.iter_mut().enumerate() {
                if runner.run(course, self.cost)? {
                    ended.push((runner.cost, position));
                }
            }

            if let Some((_, position)) = ended.into_iter().min() {
                let Runner { track, rows, target_rows, .. } = std::mem::take(&mut self.runners).swap_remove(position);
                let cover = if let Track::Cover(cover) = track { Some(cover) } else { None };
                return Ok(Some(Winner { cover, rows, target_rows }));
            }
        }
        Ok(None)
    }
}
