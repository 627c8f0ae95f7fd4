//! Runs a query of a transaction, and collects what its result depends on.
//!
//! Only the node that runs the closure chooses rows. The log has the ranges themselves, so each release checks them alike.

use std::cell::RefCell;
use std::collections::BTreeSet;

use bytes::Bytes;

use super::Extent;
use crate::Error;
use crate::command::{HIDDEN_ROWS_MAX, RANGE_ROWS_MAX};
use crate::schema::{After, Plan, RecordId, RecordVtable};
use crate::storage::{Followed, ReadRange, RowsExt, RowsRead, TransactionView};

/// See [`Attempt::FewTies`].
const FEW_ROWS: u64 = 256;

/// How a query chooses its rows. If they are too many, it runs again with the next attempt.
#[derive(Clone, Copy)]
pub(super) enum Attempt {
    /// As outside of a transaction.
    Fastest,
    /// The same, but it follows ties only within the first rows of the transaction. A loop that takes 200 of 500 jobs one by one
    /// would note 20,000 rows in overlapping ranges. If it sorts all jobs, it notes the same 500 rows each time, and they count once.
    FewTies,
    /// See `Select::fit`.
    Within(u64),
}

impl Attempt {
    pub(super) fn all(plan: &Plan, rows_left: u64) -> Vec<Attempt> {
        if !plan.then_by.is_empty() && plan.limit.is_some() {
            vec![Attempt::FewTies, Attempt::Within(RANGE_ROWS_MAX), Attempt::Fastest, Attempt::Within(rows_left)]
        } else if plan.order.is_some() || !plan.conditions.is_empty() {
            vec![Attempt::Fastest, Attempt::Within(rows_left)]
        } else {
            vec![Attempt::Fastest]
        }
    }
}

pub(super) struct Found {
    pub(super) values: Vec<Bytes>,
    /// The rows after this position were not read.
    pub(super) end: Option<After>,
    /// The rows of the plan's type, unless they are those that the plan names.
    pub(super) chosen: Option<Vec<ReadRange>>,
    /// These two were read through references.
    pub(super) other_rows: Vec<ReadRange>,
    pub(super) targets: BTreeSet<(RecordId, Bytes)>,
    /// How many rows of the transaction must remain after it.
    pub(super) spared_rows: u64,
}

impl Found {
    /// Returns `None` if it has skipped or followed too many rows. With `is_whole`, the rows of the plan's type do not count.
    pub(super) fn read(
        branch: &TransactionView,
        plan: &Plan,
        vtable: &RecordVtable,
        extent: Extent<'_>,
        is_whole: bool,
        attempt: Attempt,
    ) -> Result<Option<Found>, Error> {
        let targets = RefCell::new(BTreeSet::new());
        let references = RefCell::new(Vec::new());
        let on_follow = |followed| match followed {
            Followed::Target(record, key) => _ = targets.borrow_mut().insert((record, key)),
            Followed::References(range) => references.borrow_mut().push(range),
        };
        // No range may end at a skipped row, whose key a client may not know. More skipped rows than this exceed the budget.
        let skipped_max = if is_whole { usize::MAX } else { (RANGE_ROWS_MAX + HIDDEN_ROWS_MAX) as usize + 1 };
        let rows = branch.select(plan, vtable)?.readable(extent.may_read).reporting_targets(&on_follow);
        let mut rows = rows.at_most(extent.records_max).skipping_at_most(skipped_max);
        if let Attempt::Within(rows_max) = attempt {
            rows.fit(rows_max as usize)?;
        }

        let mut values = Vec::new();
        let mut bytes = 0;
        let mut last = None;
        for row in rows.by_ref() {
            let row = row?;
            last = Some(row.place());
            bytes += row.value.len();
            values.push(row.value);
            if bytes >= extent.bytes_max {
                break;
            }
        }
        if rows.cut().is_some() || (targets.borrow().len() + references.borrow().len()) as u64 > RANGE_ROWS_MAX {
            return Ok(None);
        }

        let is_full =
            plan.limit == Some(values.len()) || values.len() == extent.records_max || bytes >= extent.bytes_max;
        let end = if is_full { last } else { None };
        let RowsRead { chosen, of_targets } = rows.rows_read(end.as_ref());
        let spares_rows = matches!(attempt, Attempt::FewTies) && rows.follows_ties();
        Ok(Some(Found {
            values,
            end,
            chosen: if plan.order.is_some() || rows.has_chosen() { chosen } else { None },
            other_rows: [of_targets, references.take()].concat(),
            targets: targets.take(),
            spared_rows: if spares_rows { RANGE_ROWS_MAX - FEW_ROWS } else { 0 },
        }))
    }
}
