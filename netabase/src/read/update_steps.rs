//! Divides the records of `update_records` into steps.
//!
//! ```text
//! the query, in the order of the keys ─▶ a page of keys ─▶ a step: those of its records that the query still selects
//! ```
//! Invariant: each key is in at most one step. No write changes a key, so a record cannot move to another page, as it could in an index.

use std::collections::VecDeque;
use std::ops::Bound;

use crate::collections::HashSet;
use crate::schema::{Bounds, Condition, Plan};
use crate::storage::{PageKeys, Pages};

#[derive(Debug)]
pub(crate) struct UpdateSteps {
    /// The query in the order of the keys, without its limit and its start.
    condition: Plan,
    /// `None` after the last page.
    unread: Option<Plan>,
    /// `None` unless the query has a limit or a start. Its own order then decides, so all pages are read before the first change.
    seen_keys: Option<HashSet<Vec<u8>>>,
    steps: VecDeque<Vec<Vec<u8>>>,
}

/// The keys of one transaction. Their records had at most the size of a page.
#[derive(Clone, Debug)]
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
        let unread = Some(Pages::for_reading(if is_cut { query } else { condition.clone() }));
        UpdateSteps { condition, unread, seen_keys: is_cut.then(HashSet::default), steps: VecDeque::new() }
    }

    /// Returns the plan whose first keys must be added before the next step.
    pub(crate) fn needed_page(&self) -> Option<Plan> {
        if self.steps.is_empty() || self.seen_keys.is_some() { self.unread.clone() } else { None }
    }

    pub(crate) fn add_page(&mut self, (rows, next): PageKeys) {
        let Some(mut unread) = self.unread.take() else { return };
        if next.is_some() {
            unread.limit = unread.limit.map(|limit| limit.saturating_sub(rows.len()));
            unread.continue_after(next);
            self.unread = Some(unread);
        }

        let mut keys = Vec::from_iter(rows.iter().map(|(position, _)| position.key().to_vec()));
        if let Some(seen_keys) = &mut self.seen_keys {
            // Another writer may have moved a record to a later page.
            keys.retain(|key| seen_keys.insert(key.clone()));
        }
        if !keys.is_empty() {
            self.steps.push_back(keys);
        }
    }

    /// Returns `None` at the end, if no page is needed.
    pub(crate) fn next_step(&mut self) -> Option<UpdateStep> {
        Some(UpdateStep { keys: self.steps.pop_front()?, condition: self.condition.clone() })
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
