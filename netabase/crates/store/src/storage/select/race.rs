//! Finds the cover with the fewest rows without statistics: all are read side by side, and the first one that ends has won.
//!
//! Only the rows are read, and not their records. So the race costs a small part of reading the winner.

use std::sync::Arc;

use super::candidates::{Candidates, StoredIndexes};
use super::cover::{CheckSet, Cover, Stretch};
use super::judge::Judge;
use super::records::Select;
use super::row_bounds::ReadRange;
use super::{ROWS_PER_SEEK, Step};
use crate::error::Result;
use crate::schema::{Bounds, LinkCheck};
use crate::storage::{Rows, Scan};

/// The price of an index row. It is higher than that of a record's own row, since the query would have to look the record up.
pub(super) const INDEX_ROW_COST: usize = 4;
/// How far each runner gets in its turn.
pub(super) const TURN_COST: usize = 16 * INDEX_ROW_COST;
/// A reference is not followed from more keys at its other end.
const TARGETS_MAX: usize = 10_000;

struct Runner<'a, R: ?Sized> {
    track: Track<'a, R>,
    scan: Option<(Scan<'a>, usize)>,
    /// The number of ranges that were begun.
    ranges: usize,
    rows: usize,
    cost: usize,
    /// The rows from which the records at the other end of a reference were selected.
    target_rows: Vec<ReadRange>,
}

enum Track<'a, R: ?Sized> {
    /// The range that the plan itself names.
    Own(ReadRange),
    Cover(Cover),
    /// Collects the keys that become a cover.
    Link(Arc<LinkCheck>, Box<Select<'a, R>>, Vec<Bounds>),
    /// Each side of an `or` has its own race, one after the other.
    Union {
        sides: Vec<Race<'a, R>>,
        won: Vec<(Cover, CheckSet)>,
        meets: CheckSet,
    },
    GivenUp,
}

pub(super) struct Winner {
    /// `None` for the plan's own range.
    pub(super) cover: Option<Cover>,
    pub(super) rows: usize,
    pub(super) target_rows: Vec<ReadRange>,
}

/// What all runners of a query share.
pub(super) struct Course<'c, 'a, R: ?Sized> {
    pub(super) judge: &'c Judge<'a, R>,
    pub(super) indexes: StoredIndexes<'c>,
    pub(super) stretch: Stretch<'c>,
    pub(super) goal: Goal,
}

/// What the costs of a race measure.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Goal {
    Speed,
    /// The rows that a transaction has to note, of which it has this many left. Each costs as much as an index row.
    FewRows(usize),
}

impl Goal {
    fn seek_cost(self) -> usize {
        if self == Goal::Speed { ROWS_PER_SEEK } else { 0 }
    }

    fn row_cost(self, range: &ReadRange) -> usize {
        if self == Goal::Speed && range.index.is_none() { 1 } else { INDEX_ROW_COST }
    }
}

impl<'a, R: Rows + ?Sized> Runner<'a, R> {
    fn on(track: Track<'a, R>) -> Self {
        Runner { track, scan: None, ranges: 0, rows: 0, cost: 0, target_rows: Vec::new() }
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

            let range = match &self.track {
                Track::Own(_) if self.ranges > 0 => return Ok(true),
                Track::Own(range) => Some(range.clone()),
                Track::Cover(cover) => {
                    let Some((part, bounds)) = cover.range(self.ranges) else { return Ok(true) };
                    part.rows(course.judge.record, bounds, course.stretch)
                }
                Track::Link(..) => {
                    self.find_key(course)?;
                    continue;
                }
                Track::Union { .. } => {
                    self.run_side(course)?;
                    continue;
                }
                Track::GivenUp => return Ok(false),
            };

            self.cost += course.goal.seek_cost();
            self.ranges += 1;
            if let Some(range) = range {
                self.scan = Some((range.scan(source, course.stretch.reverse)?, course.goal.row_cost(&range)));
            }
        }
        Ok(false)
    }

    fn find_key(&mut self, course: &Course<'_, 'a, R>) -> Result<()> {
        let Track::Link(link, others, keys) = &mut self.track else { return Ok(()) };
        self.cost += course.goal.seek_cost();
        match others.step()? {
            Step::Selected(_) if others.selected.max(keys.len()) > TARGETS_MAX => self.track = Track::GivenUp,
            Step::Selected(referrer) if link.is_backward => {
                link.reference.visit_keys(&link.selector.vtable, &referrer.value, |key| {
                    keys.push(Bounds::only(key.to_vec()));
                    Ok(())
                })?
            }
            Step::Selected(target) => keys.push(Bounds::only(target.key.into())),
            Step::Skipped => {}
            Step::End => {
                let read = others.rows_read(None);
                let all = || vec![ReadRange::of(link.plan.record, None, &Bounds::everything(), None, false)];
                self.target_rows = [read.chosen.unwrap_or_else(all), read.of_targets].concat();
                if let Goal::FewRows(rows_max) = course.goal {
                    let Some(rows) = rows_in(course.judge.source, &self.target_rows, rows_max)? else {
                        self.track = Track::GivenUp;
                        return Ok(());
                    };
                    self.cost += rows * INDEX_ROW_COST;
                }

                let index = (!link.is_backward).then_some(link.reference.lookup);
                let part = course.indexes.part(index, std::mem::take(keys).into());
                self.track = part.map(Cover::of).map_or(Track::GivenUp, Track::Cover);
            }
        }
        Ok(())
    }

    fn run_side(&mut self, course: &Course<'_, 'a, R>) -> Result<()> {
        let Track::Union { sides, won, meets } = &mut self.track else { return Ok(()) };
        let Some(side) = sides.get_mut(won.len()) else {
            let union = Cover::union(std::mem::take(won), *meets);
            self.ranges = union.len();
            self.track = Track::Cover(union);
            return Ok(());
        };

        match side.run(course, side.cost + TURN_COST)? {
            Some(Winner { cover, rows, target_rows }) => {
                won.extend(cover.map(|cover| (cover, side.all_checks)));
                self.rows += rows;
                self.target_rows.extend(target_rows);
                self.cost += ROWS_PER_SEEK;
            }
            None => self.cost += TURN_COST,
        }
        Ok(())
    }

    fn has_ordered_references(&self) -> bool {
        matches!(&self.track, Track::Cover(cover) if cover.is_ordered() && !self.target_rows.is_empty())
    }

    /// Returns its cover and how far it has got in the result, if its rows show that.
    fn place(&self) -> Option<(&Cover, [Vec<u8>; 2])> {
        let Track::Cover(cover) = &self.track else { return None };
        let (part, bounds) = cover.only_range().filter(|_| cover.is_ordered() && self.target_rows.is_empty())?;
        let places = part.places(bounds);
        let (sort_key, key) = places.of(self.scan.as_ref()?.0.row()?).ok()?;
        Some((cover, [sort_key.to_vec(), key.to_vec()]))
    }
}

/// Returns `None` if they are more than `rows_max`.
fn rows_in<R: Rows + ?Sized>(source: &R, ranges: &[ReadRange], rows_max: usize) -> Result<Option<usize>> {
    let mut rows = 0;
    for range in ranges {
        let mut scan = range.scan(source, false)?;
        while scan.advance()?.is_some() {
            rows += 1;
            if rows > rows_max {
                return Ok(None);
            }
        }
    }
    Ok(Some(rows))
}

pub(super) struct Race<'a, R: ?Sized> {
    runners: Vec<Runner<'a, R>>,
    all_checks: CheckSet,
    cost: usize,
}

impl<'a, R: Rows + ?Sized> Race<'a, R> {
    /// A race whose runners all depend on a reference may have no end.
    pub(super) fn new(
        judge: &Judge<'a, R>,
        own: Option<ReadRange>,
        candidates: Candidates,
        goal: Goal,
    ) -> Result<Self> {
        let mut tracks = Vec::from_iter(own.map(Track::Own));
        tracks.extend(candidates.covers.into_iter().map(Track::Cover));
        for link in candidates.links {
            let others = Select::new(judge.source, &link.plan, link.selector.clone())?;
            let mut others = others.for_caller(judge.caller).at_most(TARGETS_MAX + 1);
            if let Goal::FewRows(rows_max) = goal {
                others.fit(rows_max)?;
            }
            tracks.push(Track::Link(link, Box::new(others), Vec::new()));
        }
        for (sides, meets) in candidates.unions {
            let sides = sides.into_iter().map(|side| Race::new(judge, None, side, goal)).collect::<Result<_>>()?;
            tracks.push(Track::Union { sides, won: Vec::new(), meets });
        }

        // If a cover has only a few rows, reading them costs less than a race for each side of an `or`.
        let has_cover = tracks.iter().any(|track| matches!(track, Track::Cover(_)));
        let runner = |track| match track {
            Track::Union { .. } if has_cover => Runner { cost: 2 * TURN_COST, ..Runner::on(track) },
            track => Runner::on(track),
        };
        Ok(Race { runners: tracks.into_iter().map(runner).collect(), all_checks: candidates.all_checks, cost: 0 })
    }

    /// Returns a race that has ended.
    pub(super) fn ended() -> Self {
        Race { runners: Vec::new(), all_checks: CheckSet::default(), cost: 0 }
    }

    /// Returns whether this cost pays for another turn.
    #[inline]
    pub(super) fn can_run(&self, cost: usize) -> bool {
        !self.runners.is_empty() && self.cost + TURN_COST <= cost
    }

    pub(super) fn turns(&self) -> usize {
        self.cost / TURN_COST
    }

    /// Continues until each runner has had this cost. A winner ends the race.
    pub(super) fn run(&mut self, course: &Course<'_, 'a, R>, cost: usize) -> Result<Option<Winner>> {
        while self.can_run(cost) {
            self.cost += TURN_COST;
            let mut ended = Vec::new();
            for (position, runner) in self.runners.iter_mut().enumerate() {
                if runner.run(course, self.cost)? {
                    ended.push((runner.cost, position));
                }
            }

            if let Some((_, position)) = ended.into_iter().min() {
                return Ok(Some(self.end_with(position)));
            }
        }
        Ok(None)
    }

    /// Lets a runner win that has not ended, but whose rows follow from references and are in the order of the result.
    pub(super) fn end_with_ordered_references(&mut self) -> Option<Winner> {
        let position = self.runners.iter().position(Runner::has_ordered_references)?;
        Some(self.end_with(position))
    }

    fn end_with(&mut self, winner: usize) -> Winner {
        let Runner { track, rows, target_rows, .. } = std::mem::take(&mut self.runners).swap_remove(winner);
        let cover = if let Track::Cover(cover) = track { Some(cover) } else { None };
        Winner { cover, rows, target_rows }
    }

    /// Returns whether only one runner competes with the plan's own range.
    pub(super) fn has_one_rival(&self) -> bool {
        matches!(&self.runners[..], [Runner { track: Track::Own(_), .. }, _])
    }

    /// Returns the cover that has got furthest in the result, if that is further than `current`.
    pub(super) fn ahead_of(&self, current: &Cover, reverse: bool) -> Option<Cover> {
        let places = Vec::from_iter(self.runners.iter().filter_map(Runner::place));
        let (_, reached) = places.iter().find(|(cover, _)| *cover == current)?;
        let (leader, furthest) =
            if reverse { places.iter().min_by_key(|it| &it.1)? } else { places.iter().max_by_key(|it| &it.1)? };
        (furthest != reached).then(|| (*leader).clone())
    }
}
