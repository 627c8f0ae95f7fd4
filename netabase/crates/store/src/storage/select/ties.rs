//! Reads a page of a query with `then_by`: it follows an index of the first fields, and sorts only their ties.
//!
//! ```text
//! order_by(state).then_by(time) ─▶ order_by(state) ─┬─ a small tie: sorted in memory
//!                                                   └─ a large tie: by_state(2).order_by(time)
//! ```
//! Each subquery has its own planner. So a large tie uses an index on `time`, or on both fields, in either direction.

mod leading;

use bytes::Bytes;

use self::leading::Leading;
use super::cover::Cover;
use super::explain::Explained;
use super::judge::Judge;
use super::planner::Planner;
use super::records::{RowsRead, Select};
use super::row_bounds::ReadRange;
use super::sorted::SORTED_MAX;
use super::{PAGE_BYTES, PAGE_ROWS, Row, Step, damaged};
use crate::error::Result;
use crate::schema::{After, Bounds, Check, Plan, SortField, ThenBy, sort_key};
use crate::storage::Rows;

/// A tie of this many records is always small. Planning a subquery costs about as much as reading them.
const SMALL_SORTED_TIE: usize = 4;
/// The same if the subquery may have to read all of them again.
const SMALL_TIE: usize = 32;

pub(super) struct Ties<'a, R: ?Sized> {
    /// Its start is the last record that was returned or is in `sorted`.
    plan: Plan,
    order: Vec<SortField>,
    leading: Leading,
    subquery: Subquery<'a, R>,
    state: State,
    /// The rest of a small tie, the next record last.
    sorted: Vec<Row>,
    /// What the earlier subqueries have read, and how many records they have selected.
    earlier_rows: RowsRead,
    earlier_records: usize,
    /// See `Select::fit`.
    rows_max: Option<usize>,
}

enum State {
    /// The subquery follows the leading index. It may have read the first record of the next tie.
    InIndex {
        ahead: Option<Row>,
    },
    /// The subquery selects this tie.
    InLargeTie(Vec<u8>),
    Ended,
}

pub(super) enum Next {
    Record(Row),
    /// The conditions have so few rows that sorting all of them is faster.
    Sort {
        cover: Cover,
        target_rows: Vec<ReadRange>,
        after: Option<After>,
    },
    End,
}

impl<'a, R: Rows + ?Sized> Ties<'a, R> {
    /// Returns `None` if the query has to sort all its records. A stream does, so that a record that moves keeps its place.
    pub(super) fn new(judge: &Judge<'a, R>, plan: &Plan, planner: &Planner<'a, R>) -> Result<Option<Box<Self>>> {
        let is_page = plan.limit.is_some_and(|limit| limit.saturating_add(plan.offset) <= SORTED_MAX);
        if plan.then_by.is_empty() || !planner.must_sort || !is_page || plan.reading.is_some() {
            return Ok(None);
        }
        let order = Vec::from_iter(judge.selector.sort_fields());
        let Some(leading) = Leading::find(planner.indexes(judge), planner.covers(), &order) else { return Ok(None) };

        let mut edge = None;
        if let Some((joined, key)) = planner.start.as_ref().map(After::keys) {
            match leading.tie_of(joined) {
                Some(tie) if !key.is_empty() => edge = leading.edge_of(tie, plan.reverse),
                // The token is damaged, or the key is `()`, whose row would be the edge itself.
                _ => return Ok(None),
            }
        }

        let plan = Plan { after: planner.start.clone(), ..plan.clone() };
        let subquery = Subquery::in_index(judge, &plan, &leading, edge)?;
        if subquery.select.must_sort() {
            return Ok(None);
        }
        Ok(Some(Box::new(Ties {
            plan,
            order,
            leading,
            subquery,
            state: State::InIndex { ahead: None },
            sorted: Vec::new(),
            earlier_rows: RowsRead::default(),
            earlier_records: 0,
            rows_max: None,
        })))
    }

    /// See `Select::fit`.
    pub(super) fn fit(&mut self, judge: &Judge<'a, R>, rows_max: usize) -> Result<()> {
        self.rows_max = Some(rows_max);
        self.subquery.select.judge.caller = judge.caller;
        self.subquery.select.fit(rows_max)
    }

    /// `needed` is how many more records the query returns or leaves out.
    pub(super) fn next(&mut self, judge: &Judge<'a, R>, needed: usize) -> Result<Next> {
        loop {
            if let Some(row) = self.sorted.pop() {
                return Ok(Next::Record(row));
            }
            match &mut self.state {
                State::InIndex { ahead } => {
                    let first = ahead.take();
                    self.read_tie(judge, first, needed)?;
                }
                State::InLargeTie(tie) => {
                    if let Some(row) = self.subquery.next(judge, needed)? {
                        move_to(&mut self.plan.after, &row);
                        return Ok(Next::Record(row));
                    }
                    let edge = self.leading.edge_of(tie, !self.plan.reverse);
                    self.state = State::Ended;
                    if edge.is_some() {
                        self.change_to(Subquery::in_index(judge, &self.plan, &self.leading, edge)?)?;
                        self.state = State::InIndex { ahead: None };
                    }
                }
                State::Ended => {
                    let Some(planner) = self.subquery.select.declined_sort() else { return Ok(Next::End) };
                    let cover = planner.chosen.clone().unwrap_or_default().unordered();
                    let after = self.plan.after.take();
                    return Ok(Next::Sort { cover, target_rows: planner.target_rows.clone(), after });
                }
            }
        }
    }

    /// Sorts the next tie of the leading index, or begins its subquery.
    fn read_tie(&mut self, judge: &Judge<'a, R>, ahead: Option<Row>, needed: usize) -> Result<()> {
        self.state = State::Ended;
        let first = if ahead.is_some() { ahead } else { self.subquery.next(judge, needed)? };
        let Some(first) = first else { return Ok(()) };
        let tie = self.leading.tie_of(position(&first).0).ok_or_else(|| damaged("an index key is too short"))?;
        let tie_bytes = tie.len();

        let small = if self.leading.sorts_ties { SMALL_SORTED_TIE.max(needed / 8) } else { SMALL_TIE.max(needed) };
        let mut bytes = 0;
        self.sorted.push(first);
        while let Some(row) = self.subquery.next(judge, needed)? {
            let tie = &position(&self.sorted[0]).0[..tie_bytes];
            if !position(&row).0.starts_with(tie) {
                self.state = State::InIndex { ahead: Some(row) };
                break;
            }
            bytes += row.value.len();
            if self.sorted.len() >= small.min(PAGE_ROWS) || bytes > PAGE_BYTES {
                let tie = tie.to_vec();
                self.sorted.clear();
                return self.enter_large_tie(judge, tie, needed);
            }
            self.sorted.push(row);
        }

        // The subquery may have stopped in the middle of the tie.
        if self.subquery.select.declined_sort().is_some() {
            self.sorted.clear();
        }
        self.sort_tie();
        Ok(())
    }

    /// Also drops the records up to the start, and moves the start to the end of the tie.
    fn sort_tie(&mut self) {
        let reverse = self.plan.reverse;
        if let Some(start) = self.plan.after.as_ref().map(After::keys) {
            self.sorted.retain(|row| if reverse { position(row) < start } else { position(row) > start });
        }

        self.sorted.sort_unstable_by(|one, other| position(one).cmp(&position(other)));
        if !reverse {
            self.sorted.reverse();
        }
        if let Some(last) = self.sorted.first() {
            move_to(&mut self.plan.after, last);
        }
    }

    fn enter_large_tie(&mut self, judge: &Judge<'a, R>, tie: Vec<u8>, needed: usize) -> Result<()> {
        let rest = sort_key::Rest::new(&self.order[self.leading.len()..]);
        let start = self.plan.after.as_ref().map(After::keys);
        let plan = Plan {
            after: start.and_then(|(joined, key)| Some(rest.position(joined.strip_prefix(&tie[..])?, key))),
            reverse: self.plan.reverse != rest.is_turned,
            limit: Some(needed),
            ..self.plan.clone()
        };
        self.change_to(Subquery::new(judge, plan, &rest.fields, self.leading.checks_of(&tie))?)?;
        self.state = State::InLargeTie(tie);
        Ok(())
    }

    fn change_to(&mut self, subquery: Subquery<'a, R>) -> Result<()> {
        let earlier = std::mem::replace(&mut self.subquery, subquery);
        self.earlier_rows.extend(earlier.rows_read());
        self.earlier_records += earlier.select.selected;
        match self.rows_max {
            Some(rows_max) if self.subquery.select.must_sort() => self.subquery.select.fit(rows_max),
            _ => Ok(()),
        }
    }

    /// Returns the rows that cover the result so far, with the whole last tie if that is small.
    pub(super) fn rows_read(&self) -> RowsRead {
        let mut rows = self.earlier_rows.clone();
        rows.extend(self.subquery.rows_read());
        rows
    }

    /// Describes the last subquery. The records of the earlier ones count as rows.
    pub(super) fn explain(&self) -> Result<Explained> {
        let Subquery { plan, select, .. } = &self.subquery;
        let limit = (!select.judge.selector.has_conditions()).then_some(select.selected);
        let last = select.choice(&Plan { limit, ..plan.clone() })?;
        Ok(Explained { rows: last.rows + self.earlier_records as u64, sorts: true, ..last })
    }
}

/// The query with another order, and maybe with more checks.
struct Subquery<'a, R: ?Sized> {
    plan: Plan,
    select: Select<'a, R>,
    /// The position of its last record, in its own order. `None` after its end.
    last: Option<After>,
    /// A buffer for the joined key of a record.
    joined: Vec<u8>,
}

impl<'a, R: Rows + ?Sized> Subquery<'a, R> {
    fn in_index(judge: &Judge<'a, R>, plan: &Plan, leading: &Leading, after: Option<After>) -> Result<Self> {
        let order = [SortField { index: Some(leading.index), is_opposite: false }];
        let mut subquery = Subquery::new(judge, Plan { after, ..plan.clone() }, &order, Vec::new())?;
        subquery.select.may_sort = false;
        Ok(subquery)
    }

    fn new(judge: &Judge<'a, R>, plan: Plan, order: &[SortField], checks: Vec<Check>) -> Result<Self> {
        let id = |field: &SortField| field.index.map(|index| index.lookup.id());
        let then_by = order.iter().skip(1).map(|field| ThenBy { index: id(field), is_opposite: field.is_opposite });
        // The checks of the selector include the range of the plan.
        let Bounds { lower, upper } = Bounds::everything();
        let plan = Plan { index: None, lower, upper, offset: 0, ..plan };
        let plan = Plan { order: order.first().and_then(id), then_by: then_by.collect(), ..plan };

        let selector = judge.selector.reordered(order, plan.reverse, checks);
        let select = Select::new(judge.source, &plan, selector)?.for_caller(judge.caller);
        Ok(Subquery { plan, select, last: None, joined: Vec::new() })
    }

    /// Returns its next record, with the position that it has in the whole query.
    fn next(&mut self, judge: &Judge<'a, R>, needed: usize) -> Result<Option<Row>> {
        self.select.judge.caller = judge.caller;
        self.select.left = needed;
        let row = loop {
            match self.select.step()? {
                Step::Selected(row) => break row,
                Step::Skipped => {}
                Step::End => {
                    self.last = None;
                    return Ok(None);
                }
            }
        };
        move_to(&mut self.last, &row);
        judge.selector.write_position(&row.key, &row.value, &mut self.joined)?;
        Ok(Some(Row { index_key: Some(Bytes::copy_from_slice(&self.joined)), ..row }))
    }

    fn rows_read(&self) -> RowsRead {
        self.select.rows_read(self.last.as_ref())
    }
}

/// Sets a position to that of a row, and reuses its buffers.
fn move_to(place: &mut Option<After>, row: &Row) {
    match (place, &row.index_key) {
        (Some(After::Row { index_key, key }), Some(new)) => {
            new[..].clone_into(index_key);
            row.key[..].clone_into(key);
        }
        (place, _) => *place = Some(row.place()),
    }
}

fn position(row: &Row) -> (&[u8], &[u8]) {
    (row.index_key.as_deref().unwrap_or_default(), &row.key)
}
