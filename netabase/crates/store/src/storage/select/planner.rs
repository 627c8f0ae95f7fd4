//! Chooses the rows that a query with conditions or an `order` reads, while it runs.
//!
//! A query begins with rows that are in its order, because its limit may end it soon. Each row that it skips pays for a step of the
//! `race`. It changes to the winner if that has fewer rows than it expects to read otherwise. Without a limit, the race comes first.
//!
//! `by_state("open").and(by_customer(7)).limit(20)`, with 200,000 open orders and 100 of that customer, skips two orders. The rows
//! of the customer have got much further by then, and the query continues among them.

use super::candidates::{Candidates, Order, StoredIndexes};
use super::cover::{CheckSet, Cover, Stretch};
use super::judge::Judge;
use super::probes::Probes;
use super::race::{Course, Goal, INDEX_ROW_COST, Race, TURN_COST, Winner};
use super::row_bounds::ReadRange;
use super::sorted::SORTED_MAX;
use super::unsorted::REMEMBERED_KEYS_MAX;
use super::{PAGE_SKIPPED_MAX, ROWS_PER_SEEK, RowsExt};
use crate::batch_size::batch_size;
use crate::error::Result;
use crate::schema::{After, Bounds, Plan};
use crate::storage::Rows;

/// A merge must begin before a page ends for its skipped rows, since the next page starts over.
const SCANNED_BEFORE_MERGE_MAX: usize = PAGE_SKIPPED_MAX / 2;
/// A query begins with a merge of this many ranges at once.
const FREE_RANGES: usize = 2;

/// How far a query has got.
#[derive(Clone, Copy)]
pub(super) struct Progress {
    pub(super) skipped: usize,
    pub(super) selected: usize,
    /// How many more records it returns or leaves out. `usize::MAX` if it has no limit.
    pub(super) needed: usize,
    /// Whether it reads the rows of the records themselves, and so looks none up.
    pub(super) is_scan: bool,
    pub(super) needs_order: bool,
}

pub(super) struct Planner<'a, R: ?Sized> {
    pub(super) start: Option<After>,
    /// Whether no rows are in the order of the result.
    pub(super) must_sort: bool,
    reverse: bool,
    order: Order,
    floor: u8,
    candidates: Candidates,
    /// The rows that the plan names, or else those of its order. `None` if they lack some records.
    pub(super) own: Option<ReadRange>,
    /// The candidate that has the same rows.
    own_cover: Option<Cover>,
    /// What is read instead of those now.
    pub(super) chosen: Option<Cover>,
    /// The rows from which the records at the other end were selected, if `chosen` follows from references.
    pub(super) target_rows: Vec<ReadRange>,
    /// It replaces the first rows once those have cost as much as finding all its ranges.
    merge: Option<Cover>,
    /// `None` before the first skipped row.
    race: Option<Race<'a, R>>,
    winner: Option<Winner>,
}

impl<'a, R: Rows + ?Sized> Planner<'a, R> {
    pub(super) fn new(judge: &Judge<'a, R>, plan: &Plan) -> Result<Self> {
        let selector = &judge.selector;
        let vtable = &selector.vtable;
        let start = judge.source.start_of(plan, vtable)?;
        let floor = judge.source.floor_of(plan.record, vtable)?;
        let checks = selector.all_checks();
        let order = Order::of(plan, selector, &checks);
        let indexes = StoredIndexes { vtable, floor, order: &order };
        let candidates = indexes.candidates(&checks, &[]);

        let sorting_index = selector.index.map(|index| index.complete_index(vtable, floor));
        let has_own =
            plan.order.is_none() || (plan.then_by.is_empty() && sorting_index.flatten().is_some_and(|it| it.is_dense));
        let own = has_own
            .then(|| ReadRange::of(plan.record, plan.sorted_by(), &selector.bounds, start.as_ref(), plan.reverse));
        let is_own = |cover: &&Cover| {
            cover.only_range().is_some_and(|(part, bounds)| {
                let has_all_keys = part.keys.as_ref().is_none_or(|keys| *keys == Bounds::everything());
                has_own && has_all_keys && part.index == plan.sorted_by() && *bounds == selector.bounds
            })
        };
        let own_cover = candidates.covers.iter().find(is_own).cloned();

        // During an upgrade, the plan's own rows may be no candidate. Only a race can then show that others are fewer.
        let is_comparable = !has_own || !matches!(sorting_index, Some(None));
        let narrower = |than: Option<&Cover>, ranges_max| {
            let is_narrower = |cover: &Cover| than.is_none_or(|than| cover.fields > than.fields) || cover.len() == 0;
            candidates
                .likely(|it| is_comparable && it.is_ordered() && it.len() <= ranges_max && is_narrower(it))
                .cloned()
        };
        let mut chosen = narrower(own_cover.as_ref(), FREE_RANGES);
        let mut merge = narrower(chosen.as_ref().or(own_cover.as_ref()), usize::MAX).filter(|it| it.len() > 0);
        if !has_own && chosen.is_none() {
            chosen = merge.take().or_else(|| indexes.with_keyless());
        }

        Ok(Planner {
            start,
            must_sort: !has_own && chosen.is_none(),
            reverse: plan.reverse,
            order,
            floor,
            candidates,
            own,
            own_cover,
            chosen,
            target_rows: Vec::new(),
            merge,
            race: None,
            winner: None,
        })
    }

    /// Returns whether the query should now change to the rows in `chosen`. Without rows in its order, it must do so at the first call.
    #[inline]
    pub(super) fn chooses(&mut self, judge: &Judge<'a, R>, progress: Progress) -> Result<bool> {
        let has_rows = self.own.is_some() || self.chosen.is_some();
        let reads_all = progress.needed == usize::MAX || !has_rows;
        if !reads_all && progress.skipped == 0 {
            return Ok(false);
        }

        let merge = self.merge.take_if(|merge| reads_all || is_due(merge, progress));
        let mut has_changed = merge.map(|merge| self.chosen = Some(merge)).is_some();

        let looks_up = !progress.is_scan || judge.crosses_reference;
        let cost_per_row = if looks_up { 8 * INDEX_ROW_COST } else { INDEX_ROW_COST };
        let cost = if reads_all { usize::MAX } else { progress.skipped.saturating_mul(cost_per_row) };
        if self.race.as_ref().is_none_or(|race| race.can_run(cost)) {
            has_changed |= self.run_race(judge, cost)?;
        }

        let Some(winner) = self.winner.take_if(|winner| !has_rows || is_better(winner, progress)) else {
            return Ok(has_changed);
        };
        self.merge = None;
        self.chosen = winner.cover;
        self.target_rows = winner.target_rows;
        Ok(true)
    }

    /// Chooses before the query begins. See `Select::fit`.
    pub(super) fn fit(&mut self, judge: &Judge<'a, R>, rows_max: usize) -> Result<()> {
        let mut runners = self.candidates.clone();
        runners.covers.extend(self.all_records(judge));
        let goal = Goal::FewRows(rows_max);
        let mut race = Race::new(judge, self.own.clone(), runners, goal)?;

        let mut winner = race.run(&self.course(judge, goal), rows_max * INDEX_ROW_COST + TURN_COST)?;
        if winner.is_none() && !self.must_sort {
            // Only its limit can end the query in time, so it takes the narrowest rows in its order.
            let leader = self.current().and_then(|current| race.ahead_of(current, self.reverse));
            self.chosen = leader.or(self.merge.take()).or(self.chosen.take());
            if self.current().is_none_or(|current| current.fields == 0) {
                winner = race.end_with_ordered_references();
            }
            self.race = Some(Race::ended());
        }

        match winner {
            Some(Winner { cover: Some(cover), target_rows, .. }) => self.settle(cover, target_rows),
            Some(_) => self.race = Some(Race::ended()),
            None => {}
        }
        Ok(())
    }

    /// Chooses these rows for good.
    pub(super) fn settle(&mut self, cover: Cover, target_rows: Vec<ReadRange>) {
        self.chosen = Some(cover);
        self.target_rows = target_rows;
        self.merge = None;
        self.race = Some(Race::ended());
    }

    pub(super) fn covers(&self) -> &[Cover] {
        &self.candidates.covers
    }

    /// Returns a cover whose rows are those of the result, and no others.
    pub(super) fn exact_cover(&self) -> Option<&Cover> {
        let exact = self.candidates.covers.iter().filter(|cover| cover.meets == self.candidates.all_checks);
        exact.min_by_key(|cover| (cover.has_repeats(), cover.len()))
    }

    /// Returns the probes for the equalities that the rows which the query reads now do not decide.
    pub(super) fn probes(&self, judge: &Judge<'a, R>) -> Probes {
        let met = self.current().map_or(CheckSet::default(), |cover| cover.meets);
        Probes::new(judge.record, &self.candidates, met)
    }

    fn current(&self) -> Option<&Cover> {
        self.chosen.as_ref().or(self.own_cover.as_ref())
    }

    /// Returns whether it has chosen a runner that is ahead.
    fn run_race(&mut self, judge: &Judge<'a, R>, cost: usize) -> Result<bool> {
        let mut race = self.race.take().map_or_else(|| self.line_up(judge), Ok)?;
        let turns = race.turns();
        let mut winner = race.run(&self.course(judge, Goal::Speed), cost)?;
        if race.has_one_rival() && judge.selector.bounds == Bounds::everything() {
            // Some records in the same order cannot be more than all, so the query need not wait for their end.
            winner = race.end_with_ordered_references();
        }
        if let Some(winner) = winner {
            self.winner =
                Some(winner).filter(|winner| winner.cover.is_some() && winner.cover.as_ref() != self.current());
        }

        // Two runners that are about equal must not take turns all the time.
        let may_change = race.turns() > turns && race.turns().is_power_of_two();
        let leader = self.current().filter(|_| may_change).and_then(|current| race.ahead_of(current, self.reverse));
        self.race = Some(race);
        Ok(leader.map(|leader| self.chosen = Some(leader)).is_some())
    }

    fn line_up(&mut self, judge: &Judge<'a, R>) -> Result<Race<'a, R>> {
        let mut runners = self.candidates.clone().without_twins();
        runners.covers.retain(|cover| !self.candidates.covers.iter().any(|other| outruns(other, cover)));

        // Rows in the order of the result are among the own ones, or have replaced them.
        let has_ordered = self.merge.is_some() || self.current().is_some_and(|it| it.is_ordered() && it.fields > 0);
        let own = self.own.clone().filter(|_| !has_ordered);
        if own.is_some() {
            runners.covers.retain(|cover| Some(cover) != self.own_cover.as_ref());
        } else if !has_ordered
            && !runners.covers.iter().any(|cover| cover.only_range().is_some_and(|(part, _)| part.index.is_none()))
        {
            runners.covers.extend(self.chosen.clone().or_else(|| self.all_records(judge)));
        }

        if runners.len() + usize::from(own.is_some()) > 1 {
            return Race::new(judge, own, runners, Goal::Speed);
        }
        if self.must_sort {
            self.winner = Some(Winner { cover: runners.covers.pop(), rows: 0, target_rows: Vec::new() });
        }
        Ok(Race::ended())
    }

    fn all_records(&self, judge: &Judge<'a, R>) -> Option<Cover> {
        self.indexes(judge).part(None, Bounds::everything().into()).map(Cover::of)
    }

    fn course<'c>(&'c self, judge: &'c Judge<'a, R>, goal: Goal) -> Course<'c, 'a, R> {
        let stretch = Stretch { after: self.start.as_ref(), through: None, reverse: self.reverse };
        Course { judge, indexes: self.indexes(judge), stretch, goal }
    }

    pub(super) fn indexes<'v>(&'v self, judge: &'v Judge<'a, R>) -> StoredIndexes<'v> {
        StoredIndexes { vtable: &judge.selector.vtable, floor: self.floor, order: &self.order }
    }
}

/// Whether one cover has a part of the records of the other, and is as easy to read.
fn outruns(one: &Cover, other: &Cover) -> bool {
    let is_within = other.parts.len() == 1 && one.meets != other.meets && one.meets.includes(other.meets);
    is_within && one.fields > other.fields && one.len() <= other.len() && (one.is_ordered() || !other.is_ordered())
}

fn is_due(merge: &Cover, Progress { skipped, is_scan, .. }: Progress) -> bool {
    let rows = merge.len().saturating_sub(FREE_RANGES) * if is_scan { ROWS_PER_SEEK } else { 1 };
    skipped >= rows.min(batch_size(SCANNED_BEFORE_MERGE_MAX))
}

/// Compares all rows of the winner with those that the query will read if its records stay as frequent as they were so far.
fn is_better(winner: &Winner, Progress { skipped, selected, needed, is_scan, needs_order }: Progress) -> bool {
    match &winner.cover {
        Some(cover) if cover.is_ordered() => true,
        Some(cover) if !needs_order => !cover.has_repeats() || winner.rows <= REMEMBERED_KEYS_MAX,
        _ => {
            let expected_rows = needed.saturating_mul(skipped + selected + 1) / (selected + 1);
            let cost = if is_scan { winner.rows * INDEX_ROW_COST } else { winner.rows };
            expected_rows > cost && winner.rows.min(needed) <= SORTED_MAX
        }
    }
}
