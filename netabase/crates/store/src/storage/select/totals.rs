//! Computes the totals of a plan, in one pass over its records.

use bytes::Bytes;

use super::RowsExt;
use super::judge::MayRead;
use super::records::Select;
use super::tally::{Field, Grouping, Tally, invalid};
use crate::error::Result;
use crate::schema::{EncodedGroups, Plan, RecordVtable, Selector, order_is_for_records};

/// Returns the groups that have records. Without groups, all records have one with an empty value.
pub fn totals<R: RowsExt + ?Sized>(
    rows: &R,
    plan: &Plan,
    vtable: &RecordVtable,
    may_read: Option<MayRead<'_>>,
) -> Result<EncodedGroups> {
    let (mut tally, grouping, needs_keys) = prepare(plan, vtable, rows.version_for(plan, vtable)?)?;
    if let Some(grouping) = &grouping
        && let Some(page) = tally.with_page(rows, (plan, vtable), grouping, may_read)?
    {
        return page.into_groups();
    }

    let mut records = Select::in_any_order(rows, &records_to_total(plan), vtable)?.readable(may_read);
    records.judge.copies_keys = needs_keys;
    for row in records {
        let row = row?;
        tally.add_record(grouping.as_ref(), (&row.key, &row.value))?;
    }
    tally.into_groups()
}

/// Returns the same as [`totals`], from the values of [`records_to_total`].
pub fn totals_of_values(values: &[Bytes], plan: &Plan, vtable: &RecordVtable) -> Result<EncodedGroups> {
    let (mut tally, grouping, needs_keys) = prepare(plan, vtable, None)?;
    let all = Selector::new(&Plan::all(plan.record), vtable)?;
    for value in values {
        let key = if needs_keys { all.key_of(value)? } else { Vec::new() };
        tally.add_record(grouping.as_ref(), (&key, value))?;
    }
    tally.into_groups()
}

/// Returns the plan of the records that count.
pub fn records_to_total(plan: &Plan) -> Plan {
    let has_groups = plan.totals.as_ref().is_some_and(|totalled| totalled.by.is_some());
    Plan { totals: None, ..if has_groups { plan.whole() } else { plan.clone() } }
}

/// Also returns whether the keys of the records matter.
fn prepare<'v>(
    plan: &'v Plan,
    vtable: &'v RecordVtable,
    active: Option<u8>,
) -> Result<(Tally<'v>, Option<Grouping<'v>>, bool)> {
    let totalled = plan.totals.as_ref().ok_or_else(|| invalid("it names no field for its totals"))?;
    let summed = Field::find(plan, vtable, active, totalled.of)?;
    let Some((by, form)) = &totalled.by else {
        return Ok((Tally::new(&Plan::all(plan.record), Some((summed, totalled.summand)))?, None, summed.is_key()));
    };

    if plan.order.is_some_and(|order| Some(order) != *by) || !plan.then_by.is_empty() {
        return Err(order_is_for_records("query"));
    }
    let field = Field::find(plan, vtable, active, *by)?;
    Ok((
        Tally::new(plan, Some((summed, totalled.summand)))?,
        Some(Grouping { field, form, within: None }),
        summed.is_key() || field.is_key(),
    ))
}
