//! Divides the records of `update_records` into steps.
//!
//! ```text
//! the query, in the order of the keys ─▶ a page of keys ─▶ a step: those of its records that the query still selects
//! ```
//! Invariant: each key is in at most one step. No write changes a key, so a record cannot move to another page, as it could in an index.

use std::collections::VecDeque;
use std::ops::Bound;

use super::Part;
use crate::collections::HashSet;
use crate::error::{Error, Result};
use crate::schema::After;
use crate::schema::{Bounds, Condition, Plan};
use crate::storage::Pages;

#[derive(Debug)]
pub(crate) struct UpdateSteps {
    /// The query in the order of the keys, without its limit and its start.
    condition: Plan,
    /// `None` after the last page.
    unread: Option<Plan>,
    cut: Option<Cut>,
    steps: VecDeque<Vec<Vec<u8>>>,
}

/// A query with a limit or a start. Its own order decides, so all pages are read before the first change.
#[derive(Debug)]
struct Cut {
    query: Plan,
    /// Those of all steps so far.
    keys: HashSet<Vec<u8>>,
    /// How many more keys the limit allows.
    missing: usize,
}

/// The keys of one transaction. Their records had at most the size of a page.
#[derive(Debug)]
pub(crate) struct UpdateStep {
    condition: Plan,
    pub(crate) keys: Vec<Vec<u8>>,
}

impl UpdateSteps {
    pub(crate) fn of(query: Plan) -> Self {
        let mut condition = query.whole();
        if let Some(index) = query.index {
            condition.conditions.insert(0, Condition::Has(Some(index), query.bounds()));
            condition = Plan { index: None, lower: Bound::Unbounded, upper: Bound::Unbounded, ..condition };
        }

        let is_cut = query.limit.is_some() || query.offset > 0 || query.after.is_some();
        let unread = Some(Pages::for_reading(if is_cut { query.clone() } else { condition.clone() }));
        let cut = is_cut.then(|| Cut { missing: query.limit.unwrap_or(usize::MAX), query, keys: HashSet::default() });
        UpdateSteps { condition, unread, cut, steps: VecDeque::new() }
    }

    /// Returns the plan whose first keys must be added before the next step.
    pub(crate) fn needed_page(&self) -> Option<Plan> {
        let needs_all = self.cut.is_some() || self.joins_own_type();
        if self.steps.is_empty() || needs_all { self.unread.clone() } else { None }
    }

    pub(crate) fn add_page(&mut self, page: Part<(After, u64)>) -> Result<()> {
        let Some(unread) = self.unread.take() else { return Ok(()) };
        self.unread = page.rest_of(unread);
        let rows = page.rows;

        let mut keys = Vec::from_iter(rows.iter().map(|(position, _)| position.key().to_vec()));
        if let Some(cut) = &mut self.cut {
            keys.retain(|key| !cut.keys.contains(key));
            keys.truncate(cut.missing);
            cut.missing -= keys.len();
            cut.keys.extend(keys.iter().cloned());
        }
        if !keys.is_empty() {
            self.steps.push_back(keys);
        }

        if self.steps.len() > 1 && self.joins_own_type() {
            let reason = "its query refers to the type that it changes, so one step could change what the next one selects: run the \
                          query first, and pass its keys to `range(any_of(…))`, or use `update_records` of a transaction";
            return Err(Error::InvalidCall { call: "update_records", reason: reason.to_owned() });
        }
        Ok(())
    }

    /// Returns `None` at the end, if no page is needed.
    pub(crate) fn next_step(&mut self) -> Option<UpdateStep> {
        Some(UpdateStep { keys: self.steps.pop_front()?, condition: self.condition.clone() })
    }

    /// Call it when all steps have ended. If other writers have taken records out of the query, as workers on one queue do, it
    /// selects others up to the limit. Returns whether there may be more steps.
    pub(crate) fn refill(&mut self, changed: u64) -> bool {
        // If the last reading has not reached the limit, the query has no further record.
        let Some(cut) = self.cut.as_mut().filter(|cut| cut.missing == 0) else { return false };
        cut.missing = cut.query.limit.unwrap_or(0).saturating_sub(changed as usize);
        if cut.missing == 0 {
            return false;
        }

        // The changed records may still be the first ones.
        let limit = Some(cut.keys.len().saturating_add(cut.missing));
        self.unread = Some(Pages::for_reading(Plan { limit, ..cut.query.clone() }));
        true
    }

    fn joins_own_type(&self) -> bool {
        Condition::targets(&self.condition.conditions).contains(&self.condition.record)
    }
}

impl UpdateStep {
    /// Returns the plan for those of some keys that the query selects.
    pub(crate) fn plan_for(&self, keys: &[Vec<u8>]) -> Plan {
        let mut plan = self.condition.clone();
        // A transaction conflicts with each write between its bounds, so they must be narrow.
        if let Some((first, last)) = keys.iter().min().zip(keys.iter().max()) {
            plan.lower = Bound::Included(first.clone());
            plan.upper = Bound::Included(last.clone());
        }
        plan.conditions.push(Condition::In(None, Vec::from_iter(keys.iter().cloned().map(Bounds::only)).into()));
        plan
    }
}
