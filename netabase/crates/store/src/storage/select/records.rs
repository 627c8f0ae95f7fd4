//! The records that a plan selects, one after the other.

use bytes::Bytes;

use super::cover::{Cover, Stretch};
use super::explain::Explained;
use super::judge::{Caller, Judge, MayRead, OnFollow};
use super::merged::Merged;
use super::mixed::PlanRows;
use super::own_rows::OwnRows;
use super::planner::{Planner, Progress};
use super::readings::Resumed;
use super::row_bounds::ReadRange;
use super::sorted::{Needed, Sorted};
use super::ties::{Next, Ties};
use super::unsorted::Unsorted;
use super::{PAGE_SKIPPED_MAX, RUN_ROWS_MAX, Row, RowsExt, Step};
use crate::batch_size::batch_size;
use crate::error::{Error, Result};
use crate::schema::{After, Plan, RecordVtable, Selector};
use crate::storage::{Doomed, Rows};

const RESERVED_VALUES_MAX: usize = 32;

/// Ends after the first error.
pub struct Select<'a, R: ?Sized> {
    pub(super) judge: Judge<'a, R>,
    pub(super) feed: Feed<'a, R>,
    /// `None` if the plan leaves no choice.
    pub(super) planner: Option<Box<Planner<'a, R>>>,
    reverse: bool,
    needs_order: bool,
    /// Otherwise it ends where it would begin to sort.
    pub(super) may_sort: bool,
    /// See [`Plan::reading`].
    reading: Option<u64>,
    /// How many more records it leaves out, and how many it then returns.
    offset: usize,
    pub(super) left: usize,
    /// The limit of the plan, which may be read in several pages.
    limit: usize,
    pub(super) selected: usize,
    skipped: usize,
    skipped_max: usize,
    cut: Option<After>,
}

#[allow(clippy::large_enum_variant, reason = "the usual case needs no allocation")]
pub(super) enum Feed<'a, R: ?Sized> {
    Own(OwnRows<'a, R>),
    Merged(Merged<'a>),
    Sorted(Sorted),
    Ties(Box<Ties<'a, R>>),
    Resumed(Resumed<'a>),
    Unsorted(Unsorted<'a>),
    /// The first step begins with the rows that the planner chooses.
    Unchosen,
}

/// The rows whose changes can change a result.
#[derive(Clone, Default)]
pub(crate) struct RowsRead {
    /// Those of the plan's type. `None` if it had no choice.
    pub(crate) chosen: Option<Vec<ReadRange>>,
    pub(crate) of_targets: Vec<ReadRange>,
}

impl RowsRead {
    pub(super) fn extend(&mut self, other: RowsRead) {
        self.chosen.get_or_insert_default().extend(other.chosen.into_iter().flatten());
        self.of_targets.extend(other.of_targets);
    }
}

impl<'a, R: Rows + ?Sized> Select<'a, R> {
    pub(super) fn new(source: &'a R, plan: &Plan, selector: Selector) -> Result<Self> {
        Select::start(source, plan, selector, true)
    }

    /// Returns the same records without their index keys. They are sorted only if that decides which they are.
    pub(super) fn in_any_order(source: &'a R, plan: &Plan, vtable: &RecordVtable) -> Result<Self> {
        if plan.limit.is_some() || plan.offset > 0 || plan.after.is_some() {
            return source.select(plan, vtable);
        }
        let whole = plan.whole();
        Select::start(source, &whole, source.selector(&whole, vtable)?, false)
    }

    fn start(source: &'a R, plan: &Plan, selector: Selector, needs_order: bool) -> Result<Self> {
        let mut judge = Judge::new(source, plan, selector)?;
        let selector = &judge.selector;
        // The read set of a transaction needs the rows of a planner.
        let reading = plan.reading.filter(|_| source.pending().is_none());
        let resumed =
            reading.and_then(|id| source.view_below()?.memory.readings.resume(id, plan.after.as_ref()?, plan.reverse));

        // A tool that reads a directory cannot compute the positions of records.
        let has_choice = plan.order.is_some() || selector.has_conditions() || (!needs_order && selector.has_repeats());
        let plans = has_choice && resumed.is_none() && (selector.vtable.format)().is_ok();
        let planner = plans.then(|| Planner::new(&judge, plan).map(Box::new)).transpose()?;

        let own = |rows| Feed::Own(OwnRows::new(rows, plan.sorted_by().is_some(), plan.after.is_none()));
        let feed = match (resumed, planner.as_deref()) {
            (Some(resumed), _) => Feed::Resumed(resumed),
            (_, Some(Planner { chosen: Some(_), .. })) => Feed::Unchosen,
            _ if plan.order.is_none() => own(source.scan_plan(plan, &selector.vtable)?),
            (_, Some(Planner { own: Some(range), .. })) => own(PlanRows::Stored(range.scan(source, plan.reverse)?)),
            (_, Some(planner)) => Ties::new(&judge, plan, planner)?.map_or(Feed::Unchosen, Feed::Ties),
            (_, None) => {
                let reason =
                    "sorting needs the Rust types, which files lack: list an index instead, or ask a running node";
                return Err(Error::InvalidCall { call: "query", reason: reason.into() });
            }
        };
        match &planner {
            Some(planner) if matches!(feed, Feed::Own(_)) => judge.probes = planner.probes(&judge),
            _ => judge.probes.decide = !judge.selector.has_conditions(),
        }

        let limit = plan.limit.unwrap_or(usize::MAX);
        Ok(Select {
            judge,
            feed,
            planner,
            reverse: plan.reverse,
            needs_order,
            may_sort: true,
            reading,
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
        self.read_values()
    }

    /// Like `values`, but ends once it has skipped this many rows. Also returns the [`cut`](Self::cut).
    pub fn first_values(mut self, skipped_max: usize) -> Result<(Vec<Bytes>, Option<After>)> {
        self.skipped_max = skipped_max;
        Ok((self.read_values()?, self.cut))
    }

    fn read_values(&mut self) -> Result<Vec<Bytes>> {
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

    /// Chooses the fewest rows that cover the whole result, if they are at most `rows_max`, and otherwise rows in its order. This
    /// is slower than choosing while the query runs. Call it just before the first record.
    pub(crate) fn fit(&mut self, rows_max: usize) -> Result<()> {
        let Some(planner) = &mut self.planner else { return Ok(()) };
        planner.fit(&self.judge, rows_max)?;
        if planner.chosen.is_some() {
            self.feed = Feed::Unchosen;
        } else if let Feed::Ties(ties) = &mut self.feed {
            ties.fit(&self.judge, rows_max)?;
        }
        Ok(())
    }

    pub(crate) fn follows_ties(&self) -> bool {
        matches!(self.feed, Feed::Ties(_))
    }

    /// Returns whether no rows are in its order.
    pub(super) fn must_sort(&self) -> bool {
        self.planner.as_ref().is_none_or(|planner| planner.must_sort)
    }

    /// After a step, returns the planner if the query has ended because it may not sort.
    pub(super) fn declined_sort(&self) -> Option<&Planner<'a, R>> {
        if !self.may_sort && matches!(self.feed, Feed::Unchosen) { self.planner.as_deref() } else { None }
    }

    /// The position after which to continue, if the query ended because of that limit. It never ends so within its offset.
    pub fn cut(&self) -> Option<&After> {
        self.cut.as_ref()
    }

    /// Returns the rows that cover the result up to this position, or else all of it.
    pub(crate) fn rows_read(&self, last: Option<&After>) -> RowsRead {
        if let Feed::Ties(ties) = &self.feed {
            return ties.rows_read();
        }
        let Some(planner) = &self.planner else { return RowsRead::default() };
        let chosen = match &planner.chosen {
            Some(cover) => {
                let stretch = Stretch { after: planner.start.as_ref(), through: last, reverse: self.reverse };
                cover.rows(self.judge.record, stretch).collect()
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
        self.choice(plan)
    }

    /// Describes the rows that it reads now.
    pub(super) fn choice(&self, plan: &Plan) -> Result<Explained> {
        if let Feed::Ties(ties) = &self.feed {
            return ties.explain();
        }
        let chosen = self.planner.as_ref().and_then(|planner| planner.chosen.as_ref());
        Explained::new(&self.judge, plan, chosen, matches!(self.feed, Feed::Sorted(_) | Feed::Unchosen))
    }

    /// Looks at one more row. Ignores the offset and the limit.
    #[inline]
    pub(super) fn step(&mut self) -> Result<Step> {
        if !self.follows_ties()
            && let Some(planner) = &mut self.planner
        {
            let is_scan = matches!(&self.feed, Feed::Own(own) if !own.over_index);
            let needed = self.left.saturating_add(self.offset);
            let progress = Progress {
                skipped: self.skipped,
                selected: self.selected,
                needed,
                is_scan,
                needs_order: self.needs_order,
            };
            if planner.chooses(&self.judge, progress)? || matches!(self.feed, Feed::Unchosen) {
                self.change_feed(self.last_position()?)?;
            }
        }
        self.judge.skips_records = self.offset > 0 && self.rows_decide();

        let step = match &mut self.feed {
            Feed::Own(own) => {
                // The runs grow from one row on, so that the planner is asked early.
                let before_cut = self.skipped_max.saturating_sub(self.skipped + 1);
                self.skipped += own.advance(&self.judge, self.skipped.min(RUN_ROWS_MAX).min(before_cut))?;
                own.step(&self.judge)?
            }
            Feed::Merged(merged) => merged.step(&self.judge)?,
            Feed::Sorted(sorted) => sorted.step(&self.judge)?,
            Feed::Ties(ties) => match ties.next(&self.judge, self.left.saturating_add(self.offset))? {
                Next::Record(row) => Step::Selected(row),
                Next::Sort { cover, target_rows, after } => return self.sort_rest(cover, target_rows, after),
                Next::End => Step::End,
            },
            Feed::Resumed(resumed) => resumed.step(&self.judge)?,
            Feed::Unsorted(unsorted) => match unsorted.step(&self.judge)? {
                Step::Selected(row) if !self.judge.is_in_bounds(&row)? => Step::Skipped,
                step => step,
            },
            Feed::Unchosen => Step::End,
        };
        match step {
            Step::Selected(_) => self.selected += 1,
            Step::Skipped => self.skipped += 1,
            Step::End => {}
        }
        Ok(step)
    }

    #[cold]
    fn sort_rest(&mut self, cover: Cover, target_rows: Vec<ReadRange>, after: Option<After>) -> Result<Step> {
        if let Some(planner) = &mut self.planner {
            planner.settle(cover, target_rows);
        }
        self.change_feed(after)?;
        self.step()
    }

    /// Continues after a position, among the rows that the planner has chosen.
    #[cold]
    fn change_feed(&mut self, position: Option<After>) -> Result<()> {
        let Some((planner, cover)) = self.planner.as_ref().and_then(|it| Some((it, it.chosen.as_ref()?))) else {
            return Ok(());
        };
        let start = position.as_ref().or(planner.start.as_ref());
        self.judge.probes = planner.probes(&self.judge);

        self.judge.skips_records = false;

        let stretch = Stretch { after: start, through: None, reverse: self.reverse };
        let sorting_index = self.judge.selector.index.map(|index| index.id());
        let is_own_index = cover.only_range().is_some_and(|(part, _)| {
            part.index == sorting_index && self.judge.selector.sorted_by().is_none_or(|it| it.has_one_key)
        });
        let own_range = (cover.is_ordered() && is_own_index && cover.parts.len() == 1 && cover.fields > 0)
            .then(|| cover.rows(self.judge.record, stretch).next());

        self.feed = if let Some(range) = own_range.flatten() {
            let rows = PlanRows::Stored(range.scan(self.judge.source, self.reverse)?);
            Feed::Own(OwnRows::new(rows, range.index.is_some(), false))
        } else if cover.is_ordered() && (self.needs_order || cover.has_repeats()) {
            Feed::Merged(Merged::new(&self.judge, cover, stretch)?)
        } else if !self.may_sort {
            Feed::Unchosen
        } else if self.needs_order {
            let records = self.left.saturating_add(self.offset);
            // Otherwise the planner has made sure that they are few enough.
            let records_in_all = if planner.must_sort { self.limit.saturating_add(self.offset) } else { 0 };
            let needed = Needed {
                start,
                reverse: self.reverse,
                records,
                offset: self.offset,
                records_in_all,
                reading: self.reading,
            };
            Feed::Sorted(Sorted::new(&self.judge, cover, needed)?)
        } else {
            self.judge.copies_keys |= sorting_index.is_none();
            Feed::Unsorted(Unsorted::distinct(&self.judge, cover))
        };
        Ok(())
    }

    /// Returns whether the rows that it reads now and the probes show which records it selects.
    fn rows_decide(&self) -> bool {
        let has_repeats = matches!(self.feed, Feed::Own(_)) && self.judge.selector.has_repeats();
        self.judge.probes.decide && !has_repeats && self.judge.hides_none()
    }

    /// Counts the records by leaving all of them out.
    pub(super) fn count_records(mut self) -> Result<u64> {
        self.judge.copies_keys = false;
        self.offset = std::mem::take(&mut self.left);
        while self.offset > 0 {
            match self.step()? {
                Step::Selected(_) => self.offset -= usize::from(self.offset < usize::MAX),
                Step::Skipped => {}
                Step::End => break,
            }
        }
        Ok(self.selected as u64)
    }

    /// Most records have a key in the index of an order, so the pages of a search for the others would all be empty.
    fn may_cut(&self) -> bool {
        self.offset == 0 && !matches!(&self.feed, Feed::Merged(merged) if merged.seeks_keyless())
    }

    /// Returns the position of the last row. The other feeds are never cut or replaced.
    fn last_position(&self) -> Result<Option<After>> {
        match &self.feed {
            Feed::Own(own) => own.position(),
            Feed::Merged(merged) => Ok(merged.position()),
            Feed::Sorted(_) | Feed::Ties(_) | Feed::Resumed(_) | Feed::Unsorted(_) | Feed::Unchosen => Ok(None),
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
                Step::Skipped if self.skipped >= self.skipped_max && self.may_cut() => {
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
