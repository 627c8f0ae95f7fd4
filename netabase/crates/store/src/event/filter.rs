//! The filter of one watcher: the records that a query plan selects.
//!
//! A change matches if the record was selected before it, or is selected after it. So a watcher of a city also gets the records
//! that leave the city.

use crate::error::{Error, Result};
use crate::schema::{Condition, Plan, RecordId, RecordVtable, Selector};
use crate::storage::Change;

/// Decides which changes a watcher gets.
#[derive(Clone, Debug)]
pub(crate) struct Filter {
    pub(super) record: RecordId,
    pub(super) selector: Selector,
}

impl Filter {
    /// Creates the filter of a plan. Order, limit and start position of the plan do not matter for changes.
    pub(crate) fn new(plan: &Plan, vtable: RecordVtable, active: Option<u8>) -> Result<Filter> {
        let refused = |reason: &str| Err(Error::InvalidCall { call: "watch", reason: reason.to_owned() });
        if plan.order.is_some() || plan.offset > 0 {
            return refused(
                "a watch reports changes in the order of the writes: remove `order_by` and `offset`, or use `live`",
            );
        }
        if plan.conditions.iter().any(Condition::crosses_reference) {
            return refused(
                "a write to another record could change what `matching` or `referred_by` selects: use `live`",
            );
        }

        Ok(Filter { record: plan.record, selector: Selector::with_active(plan, &vtable, active)? })
    }

    pub(super) fn matches(&self, change: &Change) -> bool {
        change.record == self.record && change.values().any(|value| self.position(&change.key, value).is_some())
    }

    /// Returns the index key that determines the position of a record among the selected ones, which is empty if they are
    /// selected by key. `None` if the record is not selected, or cannot be decoded.
    pub(super) fn position(&self, key: &[u8], value: &[u8]) -> Option<Vec<u8>> {
        self.selector.position(key, value).ok().flatten()
    }
}
