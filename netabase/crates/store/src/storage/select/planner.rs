//! Chooses the rows that a query with conditions or an `order` reads, while it runs.
//!
//! A query begins with rows that are in its order, because its limit may end it soon. Each row that it skips pays for a step of the
//! `race`. It changes to the winner if that has fewer rows than it expects to read otherwise. Without a limit, the race comes first.
//!
//! `by_state("open").and(by_customer(7)).limit(20)`, with 200,000 open orders and 100 of that customer, skips a dozen orders. The
//! rows of the customer have ended by then, and the query continues among them.

use std::ops::Bound;

use bytes::Bytes;

use super::cover::{Cover, StoredIndexes};
use super::judge::Judge;
use super::probes::Probes;
use super::race::{Course, INDEX_ROW_COST, Race, Runner, Winner};
use super::row_bounds::ReadRange;
use super::sorted::SORTED_MAX;
use super::{PAGE_SKIPPED_MAX, ROWS_PER_SEEK, RowsExt};
use crate::batch_size::batch_size;
use crate::error::Result;
use crate::schema::{After, Bounds, Check, Plan};
use crate::storage::Rows;

/// A merge must begin before a page ends for its skipped rows, since the next page starts over.
const SCANNED_BEFORE_MERGE_MAX: usize = PAGE_SKIPPED_MAX / 2;

/// How far a query has got.
#[derive(Clone, Copy)]
pub(super) struct Progress {
    pub(super) skipped: usize,
    pub(super) selected: usize,
    /// How many more records it returns or leaves out. `usize::MAX` if it has no limit.
    pub(super) needed: usize,
    /// Whether it reads the rows of the records themselves, and so looks none up.
    pub(super) is_scan: bool,
}

/// A result that is in the order of the keys.
pub(super) struct KeyOrder {
    /// The keys that it can have.
    pub(super) keys: Bounds,
    /// The only value of its index, if it has one.
    pub(super) index_key: Option<Bytes>,
}

pub(super) struct Planner<'a, R: ?Sized> {
    pub(super) start: Option<After>,
    pub(super) key_order: Option<KeyOrder>,
    /// The rows that are in the order of the result. `None` if there are none, so that it must be sorted.
    pub(super) own: Option<ReadRange>,
    /// What is read instead of those now.
    pub(super) chosen: Option<Cover>,
    /// The rows from which the targets were selected, if `chosen` has the references to them.
    pub(super) target_rows: Vec<ReadRange>,
    floor: u8,
    /// Those of the conditions.
    covers: Vec<Cover>,
    /// `None` before the first step.
    race: Option<Race<'a, R>>,
    /// It replaces a scan once that has cost as much as finding all its ranges.
    merge: Option<Cover>,
    winner: Option<Winner>,
}

impl<'a, R: Rows + ?Sized> Planner<'a, R> {
    pub(super) fn new(judge: &Judge<'a, R>, plan: &Plan) -> Result<Self> {
        let selector = &judge.selector;
        let vtable = &selector.vtable;
        let start = judge.source.start_of(plan, vtable)?;
        let versions = if vtable.before.is_some() { judge.source.versions_of(plan.record)? } else { None };
        let floor = versions.map_or(vtable.version, |(floor, _)| floor);

        let has_rows_in_order = plan.order.is_none()
            || selector.index.and_then(|order| order.complete_index(vtable, floor)).is_some_and(|index| index.is_dense);
        let own = has_rows_in_order
            .then(|| ReadRange::of(plan.record, plan.sorted_by(), &selector.bounds, start.as_ref(), plan.reverse));
        Ok(Planner {
            key_order: KeyOrder::of(judge, start.as_ref(), plan.reverse),
            start,
            own,
            chosen: None,
            target_rows: Vec::new(),
            floor,
            covers: selector.checks().iter().filter_map(|check| StoredIndexes { vtable, floor }.cover(check)).collect(),
            race: None,
            merge: None,
            winner: None,
        })
    }

    /// Returns whether the query should now change to the rows in `chosen`. Without `own` rows, it must do so at the first call.
    #[inline]
    pub(super) fn chooses(&mut self, judge: &Judge<'a, R>, progress: Progress) -> Result<bool> {
        if self.race.is_none() {
            self.race = Some(self.line_up(judge)?);
        }
        let reads_all = progress.needed == usize::MAX || self.own.is_none();
        let is_due = |merge: &mut Cover| {
            reads_all
                || progress.skipped
                    >= (merge.len().saturating_sub(2) * ROWS_PER_SEEK).min(batch_size(SCANNED_BEFORE_MERGE_MAX))
        };
        if let Some(merge) = self.merge.take_if(is_due) {
            self.chosen = Some(merge);
            return Ok(true);
        }

        let cost_per_row = if progress.is_scan { INDEX_ROW_COST } else { 8 * INDEX_ROW_COST };
        let cost = if reads_all { usize::MAX } else { progress.skipped.saturating_mul(cost_per_row) };
        if let Some(race) = self.race.as_mut().filter(|race| !race.runners.is_empty()) {
            let keys = self.key_order.as_ref().map(|order| &order.keys);
            let indexes = StoredIndexes { vtable: &judge.selector.vtable, floor: self.floor };
            self.winner = race
                .run(&Course { judge, indexes, keys }, cost)?
                .filter(|winner| winner.cover.is_some() && winner.cover != self.chosen);
        }

        let merges = |cover: &Cover| cover.is_in_key_order && self.key_order.is_some();
        let is_better = |winner: &mut Winner| {
            self.own.is_none() || winner.cover.as_ref().is_some_and(merges) || is_worth_sorting(winner, progress)
        };
        let Some(winner) = self.winner.take_if(is_better) else { return Ok(false) };
        self.merge = None;
        self.chosen = winner.cover;
        self.target_rows = winner.target_rows;
        Ok(true)
    }

    /// Returns the probes for the equalities whose rows the query does not read now.
    pub(super) fn probes(&self, judge: &Judge<'a, R>) -> Probes {
        let selector = &judge.selector;
        let indexes = StoredIndexes { vtable: &selector.vtable, floor: self.floor };
        let left_index = selector.index.filter(|_| self.chosen.is_some());
        let own = left_index.and_then(|index| indexes.within(index, selector.bounds.clone().into()));
        Probes::in_all(
            judge.record,
            self.covers.iter().chain(&own).filter(|cover| Some(*cover) != self.chosen.as_ref()),
        )
    }

    fn line_up(&mut self, judge: &Judge<'a, R>) -> Result<Race<'a, R>> {
        let mut covers = self.covers.clone();
        let mut runners = Vec::new();
        for check in judge.selector.checks() {
            if let Check::Refers(index, target) = check {
                runners.push(Runner::through(judge, *index, target)?);
            }
        }

        // A merge never reads more rows than a scan of the same keys.
        if self.own.as_ref().is_some_and(|own| own.index.is_none()) {
            self.merge = covers.iter().filter(|cover| cover.is_in_key_order).min_by_key(|cover| cover.len()).cloned();
        }
        match &self.own {
            Some(_) if self.merge.is_some() => {}
            Some(own) => runners.insert(0, Runner::own(own.clone())),
            None => covers.push(Cover::of_keys(Bounds::everything().into())),
        }

        if runners.len() + covers.len() == 1 {
            // The only runner is the merge, the own range, or else all records.
            self.winner = covers.pop().filter(|_| self.own.is_none()).map(|cover| Winner {
                cover: Some(cover),
                rows: 0,
                target_rows: Vec::new(),
            });
            return Ok(Race::new(Vec::new()));
        }
        runners.extend(covers.into_iter().map(Runner::of));
        Ok(Race::new(runners))
    }
}

/// Compares all rows of the winner with those that the query will read if its records stay as frequent as they were so far.
fn is_worth_sorting(winner: &Winner, Progress { skipped, selected, needed, is_scan }: Progress) -> bool {
    let expected_rows = needed.saturating_mul(skipped + selected + 1) / (selected + 1);
    let cost = if is_scan { winner.rows * INDEX_ROW_COST } else { winner.rows };
    expected_rows > cost && winner.rows.min(needed) <= SORTED_MAX
}

impl KeyOrder {
    fn of<R: ?Sized>(judge: &Judge<'_, R>, start: Option<&After>, reverse: bool) -> Option<KeyOrder> {
        let selector = &judge.selector;
        let mut order = KeyOrder { keys: selector.bounds.clone(), index_key: None };
        if let Some(index) = selector.index {
            let index_key = selector.bounds.single_key(&(index.declared(&selector.vtable)?.form)())?;
            // A token may come from a query with another value.
            if start.is_some_and(|start| start.keys().0 != index_key) {
                return None;
            }
            order = KeyOrder { keys: Bounds::everything(), index_key: Some(Bytes::copy_from_slice(index_key)) };
        }

        order.keys = order.keys_between(start, None, reverse);
        Some(order)
    }

    /// Returns its keys after one position, and up to another one.
    pub(super) fn keys_between(&self, after: Option<&After>, through: Option<&After>, reverse: bool) -> Bounds {
        let first = after.map_or(Bound::Unbounded, |after| Bound::Excluded(after.key().to_vec()));
        let last = through.map_or(Bound::Unbounded, |last| Bound::Included(last.key().to_vec()));
        self.keys.and(&if reverse {
            Bounds { lower: last, upper: first }
        } else {
            Bounds { lower: first, upper: last }
        })
    }
}
