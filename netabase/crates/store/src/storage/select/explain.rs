//! Which rows a query has read.

use serde::{Deserialize, Serialize};

use super::count::count;
use super::cover::{Cover, Part};
use super::judge::Judge;
use crate::error::Result;
use crate::schema::{Bounds, Condition, IndexId, Plan};
use crate::storage::Rows;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Explained {
    /// The first range: of an index, or of the records.
    pub index: Option<IndexId>,
    pub bounds: Bounds,
    pub ranges: u64,
    /// The number of rows in all ranges. Those of records that the caller may not read do not count.
    pub rows: u64,
    pub sorts: bool,
}

impl Explained {
    /// Returns a plan for the rows that this one names. With conditions, its limit may not end it.
    pub fn own_rows(plan: &Plan) -> Plan {
        let is_narrowed = plan.order.is_some() && (plan.index.is_some() || plan.bounds() != Bounds::everything());
        let limit = plan
            .limit
            .filter(|_| plan.conditions.is_empty() && !is_narrowed)
            .map(|limit| limit.saturating_add(plan.offset));
        let bounds = if plan.order.is_some() { Bounds::everything() } else { plan.bounds() };
        let rows = Plan::of(plan.record, plan.sorted_by(), bounds);
        Plan { limit, reverse: plan.reverse, after: plan.after.clone(), version: plan.version, ..rows }
    }

    /// Describes a query that has read these many rows of this plan.
    pub fn of_range(plan: &Plan, rows: u64) -> Explained {
        Explained { index: plan.index, bounds: plan.bounds(), ranges: 1, rows, sorts: false }
    }

    pub(super) fn new<R: Rows + ?Sized>(
        judge: &Judge<'_, R>,
        plan: &Plan,
        chosen: Option<&Cover>,
        sorts: bool,
    ) -> Result<Explained> {
        let vtable = &judge.selector.vtable;
        let count = |rows: &Plan| count(judge.source, rows, vtable, judge.caller.may_read);

        let ranges: Vec<Plan> = match chosen {
            Some(cover) => {
                let range = |(part, bounds): (&Part, &Bounds)| Plan {
                    version: plan.version,
                    conditions: part.keys.iter().map(|keys| Condition::Has(None, keys.clone())).collect(),
                    ..Plan::of(plan.record, part.index, bounds.clone())
                };
                cover.ranges().map(range).collect()
            }
            // With a limit of 0, a query chooses nothing.
            None if sorts => Vec::new(),
            None => vec![Explained::own_rows(plan)],
        };
        let rows = ranges.iter().map(count).sum::<Result<_>>()?;
        let first = ranges.first().cloned().unwrap_or_else(|| Plan::of(plan.record, None, Bounds::nothing()));
        Ok(Explained { ranges: ranges.len() as u64, sorts, ..Explained::of_range(&first, rows) })
    }
}
