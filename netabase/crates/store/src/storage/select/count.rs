//! Counts the records of a plan, if possible without reading them.

use super::cover::StoredIndexes;
use super::mixed::PlanRows;
use super::records::{Feed, Select};
use super::{ROWS_PER_SEEK, RUN_ROWS_MAX, RowsExt};
use crate::error::Result;
use crate::schema::{Bounds, Check, Plan, RecordVtable};
use crate::storage::Rows;

pub(super) fn count<R: Rows + ?Sized>(source: &R, plan: &Plan, vtable: &RecordVtable) -> Result<u64> {
    // Only a start depends on the order.
    let order = plan.order.filter(|_| plan.after.is_some());
    let limit = plan.limit.map(|limit| limit.saturating_add(plan.offset));
    let with_offset = Plan { order, limit, offset: 0, ..plan.clone() };

    let mut select = source.select(&with_offset, vtable)?;
    let records = match count_rows(&mut select, &with_offset)? {
        Some(rows) => rows,
        None => select.try_fold(0, |records, row| row.map(|_| records + 1))?,
    };
    Ok(records.saturating_sub(plan.offset as u64))
}

/// Returns `None` unless there are rows of which each one stands for one selected record.
fn count_rows<R: Rows + ?Sized>(Select { judge, feed, .. }: &mut Select<'_, R>, plan: &Plan) -> Result<Option<u64>> {
    let Feed::Own(own) = feed else { return Ok(None) };
    if !judge.hides_none() || judge.selector.has_repeats() {
        return Ok(None);
    }

    let source = judge.source;
    let vtable = &judge.selector.vtable;
    let limit = plan.limit.map_or(u64::MAX, |limit| limit as u64);
    let is_whole_type = plan.sorted_by().is_none() && plan.after.is_none() && plan.bounds() == Bounds::everything();
    match (judge.selector.checks(), source.view_below().filter(|_| source.pending().is_none())) {
        ([], Some(view)) if is_whole_type && plan.limit.is_none() => {
            view.counts.of(plan.record, || rows_in(source, &mut own.rows, u64::MAX)).map(Some)
        }
        ([], _) => rows_in(source, &mut own.rows, limit).map(Some),
        // An `any_of`, or a query that begins with `all()`.
        ([check @ Check::Within(Some(index), _)], _) if is_whole_type => {
            let floor = source.versions_of(plan.record)?.map_or(vtable.version, |(floor, _)| floor);
            let has_one_key = index.lookup.declared(vtable).is_some_and(|index| index.many.is_none());
            let Some(cover) = (StoredIndexes { vtable, floor }).cover(check).filter(|_| has_one_key) else {
                return Ok(None);
            };

            let mut rows = 0;
            for range in cover.all_rows(plan.record, None) {
                let scan = source.scan(super::as_slice(&range.rows.0), super::as_slice(&range.rows.1), false)?;
                rows += rows_in(source, &mut PlanRows::Stored(scan), limit - rows)?;
            }
            Ok(Some(rows))
        }
        _ => Ok(None),
    }
}

fn rows_in<R: Rows + ?Sized>(source: &R, rows: &mut PlanRows<'_, R>, limit: u64) -> Result<u64> {
    source.on_rows(ROWS_PER_SEEK)?;
    let mut count = 0;
    while count < limit {
        let passed = rows.advance_past((limit - count - 1).min(RUN_ROWS_MAX as u64) as usize, |_| true)?;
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
