//! Counts the records of a plan, if possible without reading them.

use super::cover::{Cover, Stretch};
use super::judge::{Judge, MayRead};
use super::mixed::{MixedIndex, PlanRows};
use super::own_rows::index_row;
use super::records::{Feed, Select};
use super::row_bounds::ReadRange;
use super::{ROWS_PER_SEEK, RUN_ROWS_MAX, RowsExt};
use crate::error::Result;
use crate::schema::{Check, Plan, RecordVtable};
use crate::storage::Rows;

pub fn count<R: Rows + ?Sized>(
    source: &R,
    plan: &Plan,
    vtable: &RecordVtable,
    may_read: Option<MayRead<'_>>,
) -> Result<u64> {
    // `wait_for_index` asks in this way, also on a client.
    if plan.limit == Some(0) {
        MixedIndex::check_built(source, plan, vtable)?;
    }

    // Only a start depends on the order.
    let limit = plan.limit.map(|limit| limit.saturating_add(plan.offset));
    let with_offset = Plan { limit, offset: 0, ..if plan.after.is_some() { plan.clone() } else { plan.whole() } };

    if may_read.is_none()
        && let Some(records) = stored_count(source, &with_offset, vtable)?
    {
        return Ok(records.saturating_sub(plan.offset as u64));
    }

    let mut select = Select::in_any_order(source, &with_offset, vtable)?.readable(may_read);
    let records = match count_rows(&mut select, &with_offset)? {
        Some(rows) => rows,
        None => select.count_records()?,
    };
    Ok(records.saturating_sub(plan.offset as u64))
}

/// Returns `None` unless the plan selects each stored record of its type.
fn stored_count<R: Rows + ?Sized>(source: &R, plan: &Plan, vtable: &RecordVtable) -> Result<Option<u64>> {
    let is_whole_type = *plan == Plan { version: plan.version, ..Plan::all(plan.record) };
    let Some(view) = source.view_below().filter(|_| is_whole_type && source.pending().is_none()) else {
        return Ok(None);
    };
    if !Judge::new(source, plan, source.selector(plan, vtable)?)?.hides_none() {
        return Ok(None);
    }
    view.counts.of(plan.record, || rows_in(source, &mut source.scan_plan(plan, vtable)?, u64::MAX)).map(Some)
}

/// Returns `None` unless there are rows of which each one stands for one selected record.
fn count_rows<R: Rows + ?Sized>(
    Select { judge, feed, planner, .. }: &mut Select<'_, R>,
    plan: &Plan,
) -> Result<Option<u64>> {
    if !judge.hides_none() {
        return Ok(None);
    }

    let source = judge.source;
    let limit = plan.limit.map_or(u64::MAX, |limit| limit as u64);
    if let (Feed::Own(own), None, false) =
        (feed, &planner, judge.selector.has_conditions() || judge.selector.has_repeats())
    {
        return rows_in(source, &mut own.rows, limit).map(Some);
    }

    let Some(cover) = planner.as_ref().filter(|_| plan.after.is_none()).and_then(|it| it.exact_cover()) else {
        return count_outside(judge, plan);
    };
    let mut rows = 0;
    for range in cover.rows(plan.record, Stretch::default()) {
        if cover.has_repeats() && !has_one_index_key(source, cover, &range)? {
            return Ok(None);
        }
        rows += rows_in(source, &mut PlanRows::Stored(range.scan(source, false)?), limit - rows)?;
    }
    Ok(Some(rows))
}

/// An index has no rows for `None`, so this subtracts its rows from all records. Returns `None` for any other condition.
fn count_outside<R: Rows + ?Sized>(judge: &Judge<'_, R>, plan: &Plan) -> Result<Option<u64>> {
    let Judge { source, selector, record, .. } = judge;
    let [Check::Outside(index, ranges)] = &selector.all_checks()[..] else { return Ok(None) };
    let vtable = &selector.vtable;
    let is_stored = index.lookup.complete_index(vtable, source.floor_of(*record, vtable)?).is_some();
    if !is_stored || !index.has_one_key || plan.limit.is_some() || plan.after.is_some() {
        return Ok(None);
    }

    let mut records = count(*source, &Plan { version: plan.version, ..Plan::all(*record) }, vtable, None)?;
    for bounds in ranges.iter() {
        let rows = ReadRange::of(*record, Some(index.lookup.id()), bounds, None, false).scan(*source, false)?;
        records = records.saturating_sub(rows_in(*source, &mut PlanRows::Stored(rows), u64::MAX)?);
    }
    Ok(Some(records))
}

/// The last word of a search may be unfinished, but often only one word begins with it.
fn has_one_index_key<R: Rows + ?Sized>(source: &R, cover: &Cover, range: &ReadRange) -> Result<bool> {
    let at_end = |reverse| {
        let mut rows = range.scan(source, reverse)?;
        rows.advance()?
            .map(|(row_key, row_value)| index_row(row_key, row_value).map(|(index_key, _)| index_key.to_vec()))
            .transpose()
    };
    Ok(cover.len() == 1 && range.index.is_some() && at_end(false)? == at_end(true)?)
}

fn rows_in<R: Rows + ?Sized>(source: &R, rows: &mut PlanRows<'_, R>, limit: u64) -> Result<u64> {
    source.on_rows(ROWS_PER_SEEK)?;
    let mut count = 0;
    while count < limit {
        let passed = rows.advance_past((limit - count - 1).min(RUN_ROWS_MAX as u64) as usize, |_, _| true)?;
        // Such a row takes less time than one that a query judges.
        source.on_rows(1 + passed / 2)?;
        count += passed as u64;
        if rows.row().is_none() {
            break;
        }
        count += 1;
    }
    Ok(count)
}
