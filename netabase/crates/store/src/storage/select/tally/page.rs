//! Adds up a page of groups from records in their order, and stops at the first record of a later group.
//!
//! The planner chooses its rows by the limit of a query, but the number of records in a page of groups is unknown. So the records come in
//! growing batches.

use std::ops::Bound;

use super::{Grouping, Tally, first_fields};
use crate::batch_size::batch_size;
use crate::error::Result;
use crate::schema::{Bounds, Condition, Plan, RecordVtable};
use crate::storage::InlineKey;
use crate::storage::select::groups::sort_key;
use crate::storage::select::judge::Judge;
use crate::storage::select::own_rows::index_row;
use crate::storage::select::{MayRead, PlanRows, ROWS_PER_SEEK, RowsExt};

/// The first batch has this many records per group, and each later one this many times more.
const BATCH_FACTOR: usize = 16;
const FIRST_BATCH_MAX: usize = 4_096;
/// The memory for keys that are sorted at once.
const KEYS_BYTES_MAX: usize = 2 << 20;
/// If an index has at most this many pages of groups, a scan is faster than looking up the records of one page.
const SCANNED_PAGES_MAX: usize = 4;

impl Tally<'_> {
    /// Returns this empty tally with the page of groups that the plan selects. `None` if the caller should add all records instead.
    pub(in crate::storage::select) fn with_page<R: RowsExt + ?Sized>(
        &self,
        rows: &R,
        (plan, vtable): (&Plan, &RecordVtable),
        grouping: &Grouping<'_>,
        may_read: Option<MayRead<'_>>,
    ) -> Result<Option<Self>> {
        let Some(groups) = self.page_groups() else { return Ok(None) };
        let Some(mut batch) = in_order_of(rows, (plan, vtable), grouping)? else { return Ok(None) };
        if let Some(index) = whole_index(rows, (&batch, vtable), grouping)? {
            return self.clone().with_page_of_index(rows, (&index, vtable), grouping, may_read).map(Some);
        }

        let mut tally = self.clone();
        let mut limit = groups.saturating_mul(BATCH_FACTOR).clamp(1, FIRST_BATCH_MAX);
        loop {
            batch.limit = Some(limit);
            let mut end = None;
            for (earlier, row) in rows.select(&batch, vtable)?.readable(may_read).enumerate() {
                // A record comes at its first group, so no earlier one can follow.
                let row = row?;
                if tally.ends_before(first_fields(grouping.form, row.index_key.as_ref().unwrap_or(&row.key))) {
                    break;
                }
                tally.add_record(Some(grouping), (&row.key, &row.value))?;
                if earlier + 1 == limit {
                    end = Some(row.place());
                }
            }
            if end.is_none() {
                return Ok(Some(tally));
            }

            let could_scan = batch.after.is_none() && batch.order.is_some();
            if could_scan && has_few_groups(rows, (&batch, vtable), grouping, groups)? {
                return Ok(None);
            }
            batch.continue_after(end);
            limit = limit.saturating_mul(BATCH_FACTOR);
        }
    }
}

impl Tally<'_> {
    /// Takes the keys of whole groups from the index, and then looks their records up in the order of those keys. In the order of the
    /// index, each group would cross all records again.
    fn with_page_of_index<R: RowsExt + ?Sized>(
        mut self,
        rows: &R,
        (index, vtable): (&Plan, &RecordVtable),
        grouping: &Grouping<'_>,
        may_read: Option<MayRead<'_>>,
    ) -> Result<Self> {
        let mut judge = Judge::new(rows, index, rows.selector(index, vtable)?)?;
        judge.caller.may_read = may_read;
        let mut scan = rows.scan_plan(index, vtable)?;
        scan.advance_past(0, |_, _| false)?;

        loop {
            let mut keys = self.take_keys(&mut scan, grouping)?;
            if keys.is_empty() {
                return Ok(self);
            }
            rows.on_rows(keys.len() * ROWS_PER_SEEK)?;

            keys.sort_unstable();
            for key in &keys {
                let (_, value) = judge.look_up(key)?;
                if judge.exists(key, &value)? && judge.accepts(key, &value)? {
                    self.add_record(Some(grouping), (key, &value))?;
                }
            }
        }
    }

    /// Returns the keys of the next records that may count. A group whose records are all hidden leaves room for a later one.
    fn take_keys<R: RowsExt + ?Sized>(
        &self,
        scan: &mut PlanRows<'_, R>,
        grouping: &Grouping<'_>,
    ) -> Result<Vec<InlineKey>> {
        let mut keys = Vec::new();
        let mut bytes = 0;
        let mut groups = self.groups.len();
        let mut last_group = None;

        while bytes < batch_size(KEYS_BYTES_MAX)
            && let Some((row_key, row_value)) = scan.row()
        {
            let (index_key, key) = index_row(row_key, row_value)?;
            let group = first_fields(grouping.form, index_key);
            if last_group.as_deref() != Some(group) {
                groups += usize::from(!self.groups.contains_key(group));
                if groups > self.wanted {
                    break;
                }
                last_group = Some(group.to_vec());
            }

            bytes += size_of::<InlineKey>() + key.len();
            keys.push(InlineKey::new(key));
            scan.advance_past(0, |_, _| false)?;
        }
        Ok(keys)
    }
}

/// Returns the plan of the index by which the records are grouped, if its rows are exactly the records that count.
fn whole_index<R: RowsExt + ?Sized>(
    rows: &R,
    (plan, vtable): (&Plan, &RecordVtable),
    grouping: &Grouping<'_>,
) -> Result<Option<Plan>> {
    let Some(by) = grouping.field.index() else { return Ok(None) };
    let Some(index) = by.lookup.complete_index(vtable, rows.floor_of(plan.record, vtable)?) else { return Ok(None) };
    let is_always_met = |condition: &Condition| matches!(condition, Condition::Layout(..));
    if !by.has_one_key || !plan.conditions.iter().all(is_always_met) {
        return Ok(None);
    }

    if plan.order.is_none() {
        return Ok(Some(plan.clone()));
    }
    let has_all_records = index.is_dense && plan.index.is_none() && plan.bounds() == Bounds::everything();
    Ok(has_all_records.then(|| Plan { index: plan.order, order: None, ..plan.clone() }))
}

/// Returns a plan for the same records in the order of their first groups, if some rows have that order.
fn in_order_of<R: RowsExt + ?Sized>(
    rows: &R,
    (plan, vtable): (&Plan, &RecordVtable),
    grouping: &Grouping<'_>,
) -> Result<Option<Plan>> {
    let mut records = Plan { reverse: plan.reverse, totals: None, ..plan.whole() };
    match grouping.field.index() {
        None if plan.index.is_none() => Ok(Some(records)),
        None => {
            records.conditions.push(Condition::Has(plan.index, plan.bounds()));
            let records = Plan { index: None, lower: Bound::Unbounded, upper: Bound::Unbounded, ..records };
            // That may be one condition too many.
            Ok(rows.selector(&records, vtable).is_ok().then_some(records))
        }
        Some(by) if plan.index == Some(by.lookup.id()) => {
            // In totals, a record that `by_tags("m"..)` finds at "z" also counts for its tag "a".
            let has_no_earlier_group =
                by.has_one_key || grouping.within.is_some() || plan.bounds() == Bounds::everything();
            Ok(has_no_earlier_group.then_some(records))
        }
        Some(by) => {
            let has_rows = by.lookup.complete_index(vtable, rows.floor_of(plan.record, vtable)?).is_some();
            Ok((has_rows && by.has_one_key).then(|| Plan { order: Some(by.lookup.id()), ..records }))
        }
    }
}

/// Jumps from group to group in the index of the plan's order.
fn has_few_groups<R: RowsExt + ?Sized>(
    rows: &R,
    (plan, vtable): (&Plan, &RecordVtable),
    grouping: &Grouping<'_>,
    page_groups: usize,
) -> Result<bool> {
    let mut rest = Bounds::everything();
    for _ in 0..=page_groups.saturating_mul(SCANNED_PAGES_MAX) {
        rows.on_rows(ROWS_PER_SEEK)?;
        let index = Plan { version: plan.version, ..Plan::of(plan.record, plan.order, rest) };
        let mut scan = rows.scan_plan(&index, vtable)?;
        scan.advance_past(0, |_, _| false)?;

        let Some(key) = sort_key(&scan, &index)? else { return Ok(true) };
        rest = Bounds::between(Bound::Excluded(first_fields(grouping.form, key).to_vec()), Bound::Unbounded);
        // A bound that ends within a key may not exclude the rows of this group.
        if rest == index.bounds() {
            return Ok(true);
        }
    }
    Ok(false)
}
