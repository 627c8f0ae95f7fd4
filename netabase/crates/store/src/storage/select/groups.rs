//! Counts the records of a plan for each value of its first fields.

use std::ops::Bound;

use bytes::Bytes;

use super::count::count;
use super::judge::{Judge, MayRead};
use super::mixed::PlanRows;
use super::own_rows::{index_row, record_key};
use super::records::Select;
use super::tally::{Field, Grouping, Tally, first_fields};
use super::{ROWS_PER_SEEK, RUN_ROWS_MAX, RowsExt};
use crate::error::Result;
use crate::schema::{Bounds, Condition, KeyForm, Plan, RecordVtable, Selector};
use crate::storage::layout;

/// The encoded value of a group, and its number of records.
pub type Group = (Bytes, u64);

/// Returns the groups that have records, in the order of the plan. `form` is the layout of the first fields.
pub fn groups<R: RowsExt + ?Sized>(
    rows: &R,
    (plan, vtable): (&Plan, &RecordVtable),
    form: &KeyForm,
    may_read: Option<MayRead<'_>>,
) -> Result<Vec<Group>> {
    let mut tally = Tally::new(plan, None)?;
    let parts = plan.parts_to_group();
    let mut conditions = parts.iter().flat_map(|part| &part.conditions);
    if conditions.all(|condition| matches!(condition, Condition::Layout(..))) {
        for part in &parts {
            count_rows(rows, (part, vtable), form, may_read, &mut tally)?;
        }
        return counts(tally);
    }

    let grouping = grouping(plan, &parts, vtable, rows.version_for(plan, vtable)?, form)?;
    if let Some(page) = tally.with_page(rows, (plan, vtable), &grouping, may_read)? {
        return counts(page);
    }

    for row in Select::in_any_order(rows, &plan.whole(), vtable)?.readable(may_read) {
        let row = row?;
        tally.add_record(Some(&grouping), (&row.key, &row.value))?;
    }
    counts(tally)
}

/// Returns the same groups as [`groups`], from all values that the plan selects without its limit and its offset.
pub fn groups_of_values(values: &[Bytes], plan: &Plan, vtable: &RecordVtable, form: &KeyForm) -> Result<Vec<Group>> {
    let mut tally = Tally::new(plan, None)?;
    let grouping = grouping(plan, &plan.parts_to_group(), vtable, None, form)?;
    let all = Selector::new(&Plan::all(plan.record), vtable)?;
    for value in values {
        let key = if grouping.field.is_key() { all.key_of(value)? } else { Vec::new() };
        tally.add_record(Some(&grouping), (&key, value))?;
    }
    counts(tally)
}

/// Without conditions, each group is a range of rows.
fn count_rows<R: RowsExt + ?Sized>(
    rows: &R,
    (part, vtable): (&Plan, &RecordVtable),
    form: &KeyForm,
    may_read: Option<MayRead<'_>>,
    tally: &mut Tally<'_>,
) -> Result<()> {
    let within = |Bounds { lower, upper }| Plan { lower, upper, ..part.clone() };
    let mut rest = part.bounds();
    loop {
        rows.on_rows(ROWS_PER_SEEK)?;
        let mut scan = rows.scan_plan(&within(rest.clone()), vtable)?;
        scan.advance_past(0, |_, _| false)?;
        let Some(key) = sort_key(&scan, part)? else { return Ok(()) };
        let group = first_fields(form, key).to_vec();
        if tally.ends_before(&group) {
            return Ok(());
        }

        let whole = within(Bounds::starting_with(group.clone()));
        let judge = Judge::new(rows, &whole, rows.selector(&whole, vtable)?)?;
        if may_read.is_none() && judge.hides_none() && !judge.selector.has_repeats() {
            return count_each_row(rows, scan, part, form, tally);
        }
        tally.add_count(
            &group,
            count(rows, &within(rest.and(&Bounds::starting_with(group.clone()))), vtable, may_read)?,
        )?;

        let next = rest.and(&if part.reverse {
            Bounds::between(Bound::Unbounded, Bound::Excluded(group))
        } else {
            Bounds::between(Bound::Excluded(group), Bound::Unbounded)
        });
        // A bound that ends within a key may not exclude the rows of this group.
        if next == rest || next.is_empty() {
            return Ok(());
        }
        rest = next;
    }
}

/// Counts the rest of a scan in which each row stands for one record of its group.
fn count_each_row<R: RowsExt + ?Sized>(
    rows: &R,
    mut scan: PlanRows<'_, R>,
    part: &Plan,
    form: &KeyForm,
    tally: &mut Tally<'_>,
) -> Result<()> {
    let prefix_bytes = if part.index.is_some() { layout::INDEX_PREFIX_BYTES } else { layout::RECORD_PREFIX_BYTES };
    while let Some(group) = sort_key(&scan, part)?.map(|key| first_fields(form, key).to_vec())
        && !tally.ends_before(&group)
    {
        let mut records = 0;
        while sort_key(&scan, part)?.is_some_and(|key| key.starts_with(&group)) {
            let passed = scan.advance_past(RUN_ROWS_MAX, |row_key, _| {
                row_key.get(prefix_bytes..).is_some_and(|it| it.starts_with(&group))
            })?;
            records += 1 + passed as u64;
            rows.on_rows(1 + passed)?;
        }
        tally.add_count(&group, records)?;
    }
    Ok(())
}

/// Returns the index key of the current row, or else its key.
pub(super) fn sort_key<'s, R: RowsExt + ?Sized>(scan: &'s PlanRows<'_, R>, part: &Plan) -> Result<Option<&'s [u8]>> {
    let Some((row_key, row_value)) = scan.row() else { return Ok(None) };
    Ok(Some(if part.index.is_some() { index_row(row_key, row_value)?.0 } else { record_key(row_key)? }))
}

fn grouping<'v>(
    plan: &Plan,
    parts: &[Plan],
    vtable: &'v RecordVtable,
    active: Option<u8>,
    form: &'v KeyForm,
) -> Result<Grouping<'v>> {
    let field = Field::find(plan, vtable, active, parts.first().and_then(|part| part.index))?;
    Ok(Grouping { field, form, within: Some(Vec::from_iter(parts.iter().map(Plan::bounds)).into()) })
}

fn counts(tally: Tally<'_>) -> Result<Vec<Group>> {
    Ok(tally.into_groups()?.into_iter().map(|(group, totals)| (group, totals.count)).collect())
}
