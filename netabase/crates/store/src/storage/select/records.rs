//! The records that a plan selects, one after the other.

use bytes::Bytes;

use super::explain::Explained;
use super::judge::{Caller, Judge, MayRead, OnFollow};
use super::merged::Merged;
use super::mixed::PlanRows;
use super::own_rows::OwnRows;
use super::planner::{Planner, Progress};
use super::row_bounds::ReadRange;
use super::sorted::{Needed, Sorted};
use super::{PAGE_SKIPPED_MAX, RUN_ROWS_MAX, Row, RowsExt, Step, as_slice};
use crate::batch_size::batch_size;
use crate::error::Result;
use crate::schema::{After, Plan, Selector};
use crate::storage::{Doomed, Rows};

const RESERVED_VALUES_MAX: usize = 32;

/// Ends after the first error.
pub struct Select<'a, R: ?Sized> {
    pub(super) judge: Judge<'a, R>,
    pub(super) feed: Feed<'a, R>,
    /// `None` if the plan leaves no choice.
    planner: Option<Box<Planner<'a, R>>>,
    reverse: bool,
    /// How many more records it leaves out, and how many it then returns.
    offset: usize,
    left: usize,
    /// The limit of the plan, which may be read in several pages.
    limit: usize,
    selected: usize,
    skipped: usize,
    skipped_max: usize,
    cut: Option<After>,
}

#[allow(clippy::large_enum_variant, reason = "the usual case needs no allocation")]
pub(super) enum Feed<'a, R: ?Sized> {
    Own(OwnRows<'a, R>),
    Merged(Merged<'a>),
    Sorted(Sorted),
    /// No rows are in the order of the plan, and the planner has yet to choose those to sort.
    Unchosen,
}

/// The rows whose changes can change a result.
pub(crate) struct RowsRead {
    /// Those of the plan's type. `None` if it had no choice.
    pub(crate) chosen: Option<Vec<ReadRange>>,
    pub(crate) of_targets: Vec<ReadRange>,
}

impl RowsRead {
    pub(super) fn all(self) -> Vec<ReadRange> {
        self.chosen.into_iter().flatten().chain(self.of_targets).collect()
    }
}

impl<'a, R: Rows + ?Sized> Select<'a, R> {
    pub(super) fn new(source: &'a R, plan: &Plan, selector: Selector) -> Result<Self> {
        let mut judge = Judge::new(source, plan, selector)?;
        let vtable = &judge.selector.vtable;
        // A tool that reads a directory cannot compute the positions of records.
        let has_choice = (plan.order.is_some() || judge.selector.has_conditions()) && (vtable.format)().is_ok();
        let planner = has_choice.then(|| Planner::new(&judge, plan).map(Box::new)).transpose()?;

        let own = |rows| Feed::Own(OwnRows::new(rows, plan.sorted_by().is_some(), plan.after.is_none()));
        let feed = match planner.as_ref().and_then(|planner| planner.own.as_ref()) {
            _ if plan.order.is_none() => own(source.scan_plan(plan, vtable)?),
            Some(ReadRange { rows: (lower, upper), .. }) => {
                own(PlanRows::Stored(source.scan(as_slice(lower), as_slice(upper), plan.reverse)?))
            }
            None => Feed::Unchosen,
        };

        if let Some(planner) = &planner {
            judge.probes = planner.probes(&judge);
        }

        let limit = plan.limit.unwrap_or(usize::MAX);
        Ok(Select {
            judge,
            feed,
            planner,
            reverse: plan.reverse,
            offset: plan.offset,
            left: limit,
            limit,
            selected: 0,
            skipped: 0,
            skipped_max: usize::MAX,
            cut: None,
        })
    }

    /// Treats the other records as missing, also at the end of a reference. They count neither for the offset nor for the limit.
    #[must_use]
    pub fn readable(mut self, may_read: Option<MayRead<'a>>) -> Self {
        self.judge.caller.may_read = may_read;
        self
    }

    pub(crate) fn reporting_targets(mut self, on_follow: OnFollow<'a>) -> Self {
        self.judge.caller.on_follow = Some(on_follow);
        self
    }

    pub(super) fn for_caller(mut self, caller: Caller<'a>) -> Self {
        self.judge.caller = caller;
        self
    }

    /// Returns only the first page of the result. The planner then prefers rows that are in its order.
    #[must_use]
    pub fn at_most(self, records: usize) -> Self {
        Select { left: self.left.min(records), ..self }
    }

    /// Returns the stored values without their positions.
    pub fn values(mut self) -> Result<Vec<Bytes>> {
        self.judge.copies_keys = false;
        let mut values = Vec::with_capacity(self.left.min(RESERVED_VALUES_MAX));
        while let Some(row) = self.next_row()? {
            values.push(row.value);
        }
        Ok(values)
    }

    /// Limits how many rows the query skips, because the reader of a page waits for them, too.
    pub(crate) fn limited_to_page(self) -> Self {
        self.skipping_at_most(batch_size(PAGE_SKIPPED_MAX))
    }

    /// Includes the doomed records. For a watch, each of them exists until the round that reports its removal.
    pub(crate) fn with_doomed(mut self) -> Self {
        self.judge.doomed = Doomed::NONE;
        self
    }

    pub(crate) fn skipping_at_most(self, rows: usize) -> Self {
        Select { skipped_max: rows, ..self }
    }

    /// The position after which to continue, if the query ended because of that limit. It never ends so within its offset.
    pub fn cut(&self) -> Option<&After> {
        self.cut.as_ref()
    }

    /// Returns the rows that cover the result up to this position, or else all of it.
    pub(crate) fn rows_read(&self, last: Option<&After>) -> RowsRead {
        let Some(planner) = &self.planner else { return RowsRead { chosen: None, of_targets: Vec::new() } };
        let chosen = match &planner.chosen {
            Some(cover) => {
                let keys = planner.key_order.as_ref().map(|order| order.keys_between(None, last, self.reverse));
                cover.all_rows(self.judge.record, keys.as_ref()).collect()
            }
            None => {
                let mut own = Vec::from_iter(planner.own.clone());
                own.iter_mut().zip(last).for_each(|(own, last)| own.end_at(last, self.reverse));
                own
            }
        };
        RowsRead { chosen: Some(chosen), of_targets: planner.target_rows.clone() }
    }

    /// Returns whether the query has changed to other rows than those in its order.
    pub(crate) fn has_chosen(&self) -> bool {
        self.planner.as_ref().is_some_and(|planner| planner.chosen.is_some())
    }

    /// Runs the query if the choice depends on that, and returns which rows it has read in the end.
    pub fn explain(mut self, plan: &Plan) -> Result<Explained> {
        if self.planner.is_some() {
            self.by_ref().try_for_each(|row| row.map(drop))?;
        }
        let chosen = self.planner.as_ref().and_then(|planner| planner.chosen.as_ref());
        Explained::new(&self.judge, plan, chosen, matches!(self.feed, Feed::Sorted(_) | Feed::Unchosen))
    }

    /// Looks at one more row. Ignores the offset and the limit.
    #[inline]
    pub(super) fn step(&mut self) -> Result<Step> {
        if let Some(planner) = &mut self.planner {
            let is_scan = matches!(&self.feed, Feed::Own(own) if !own.over_index);
            let needed = self.left.saturating_add(self.offset);
            if planner
                .chooses(&self.judge, Progress { skipped: self.skipped, selected: self.selected, needed, is_scan })?
            {
                self.change_feed()?;
            }
        }

        let step = match &mut self.feed {
            Feed::Own(own) => {
                // The runs grow from one row on, so that the planner is asked early.
                let before_cut = self.skipped_max.saturating_sub(self.skipped + 1);
                self.skipped += own.advance(&self.judge, self.skipped.min(RUN_ROWS_MAX).min(before_cut))?;
                own.step(&self.judge)?
            }
            Feed::Merged(merged) => merged.step(&self.judge)?,
            Feed::Sorted(sorted) => sorted.step(&self.judge)?,
            Feed::Unchosen => Step::End,
        };
        match step {
            Step::Selected(_) => self.selected += 1,
            Step::Skipped => self.skipped += 1,
            Step::End => {}
        }
        Ok(step)
    }

    /// Continues after the last row, among those that the planner has chosen.
    #[cold]
    fn change_feed(&mut self) -> Result<()> {
        let position = self.last_position()?;
        let Some((planner, cover)) = self.planner.as_ref().and_then(|it| Some((it, it.chosen.as_ref()?))) else {
            return Ok(());
        };
        let start = position.as_ref().or(planner.start.as_ref());
        self.judge.probes = planner.probes(&self.judge);

        self.feed = match planner.key_order.as_ref().filter(|_| cover.is_in_key_order) {
            Some(order) => {
                let keys = order.keys_between(start, None, self.reverse);
                Feed::Merged(Merged::new(&self.judge, cover, &keys, order.index_key.clone(), self.reverse)?)
            }
            None => {
                self.judge.copies_keys = true;
                let records = self.left.saturating_add(self.offset);
                // Otherwise the planner has made sure that they are few enough.
                let records_in_all = if planner.own.is_none() { self.limit.saturating_add(self.offset) } else { 0 };
                Feed::Sorted(Sorted::new(
                    &self.judge,
                    cover,
                    Needed { start, reverse: self.reverse, records, records_in_all },
                )?)
            }
        };
        Ok(())
    }

    /// Returns the position of the last row. A sorted feed skips none, and is never replaced.
    fn last_position(&self) -> Result<Option<After>> {
        match &self.feed {
            Feed::Own(own) => own.position(),
            Feed::Merged(merged) => Ok(merged.position()),
            Feed::Sorted(_) | Feed::Unchosen => Ok(None),
        }
    }

    fn next_row(&mut self) -> Result<Option<Row>> {
        while self.left > 0 {
            match self.step()? {
                Step::Selected(_) if self.offset > 0 => self.offset -= 1,
                Step::Selected(row) => {
                    // Without a limit, this stays as it is.
                    self.left -= usize::from(self.left < usize::MAX);
                    return Ok(Some(row));
                }
                Step::Skipped if self.skipped >= self.skipped_max && self.offset == 0 => {
                    self.cut = self.last_position()?;
                    break;
                }
                Step::Skipped => {}
                Step::End => break,
            }
        }
        Ok(None)
    }
}

impl<R: Rows + ?Sized> Iterator for Select<'_, R> {
    type Item = Result<Row>;

    fn next(&mut self) -> Option<Self::Item> {
        let row = self.next_row().transpose();
        if !matches!(row, Some(Ok(_))) {
            self.left = 0;
        }
        row
    }
}
