//! Decides whether a plan selects a record, and at which of its index keys. Queries and watches share it.
//!
//! Invariant: the decision depends on the plan, the record and those to which it refers, not on the rows that were read before. So a record with
//! several keys counts once, also over several pages.

use std::ops::Bound;

use super::check::{Check, Checked, Follow, Indexed, TargetCheck};
use super::index::{IndexKeys, IndexVtable};
use super::key::length_of;
use super::lookup::{LazyKeys, Lookup};
use super::plan::{Condition, Plan};
use super::record::RecordVtable;
use super::{Bounds, IndexId};
use crate::error::{Error, Result};

/// The most conditions of a query. Each word of a search is one.
const CONDITIONS_MAX: usize = 64;

/// A plan with its indexes looked up.
#[derive(Clone, Debug)]
pub struct Selector {
    pub vtable: RecordVtable,
    /// What sorts the records. `None` if the bounds are those of primary keys. With an `order`, the range of the plan is a check.
    pub index: Option<Lookup>,
    pub bounds: Bounds,
    reverse: bool,
    /// Whether a record can have several keys between the bounds.
    has_repeats: bool,
    /// Whether a record without a key in the index has an empty one.
    keeps_keyless: bool,
    sort_field: Option<Indexed>,
    checks: Vec<Check>,
}

impl Selector {
    /// A plan without a version selects each record by the keys with which it is stored.
    pub fn new(plan: &Plan, vtable: &RecordVtable) -> Result<Selector> {
        Selector::with_active(plan, vtable, None)
    }

    /// A plan without a version selects earlier records by their keys in the `active` one.
    pub fn with_active(plan: &Plan, vtable: &RecordVtable, active: Option<u8>) -> Result<Selector> {
        if Condition::steps(&plan.conditions) > CONDITIONS_MAX {
            return Err(invalid(format!("it has more than {CONDITIONS_MAX} conditions and words: use fewer")));
        }

        let find = |id: IndexId| {
            let layout = plan.conditions.iter().find_map(|condition| match condition {
                Condition::Layout(index, layout) if *index == id => Some(*layout),
                _ => None,
            });
            Lookup::find(vtable, plan, active, id, layout).ok_or_else(|| unknown_index(vtable))
        };
        let mut checks = Check::all(&plan.conditions, vtable, &find)?;

        // The vtable of a tool lacks the indexes that have changed.
        let mut index = plan
            .index
            .map(|id| Lookup::find(vtable, plan, active, id, None).unwrap_or_else(|| Lookup::new(vtable, id)));
        let mut bounds = plan.bounds();
        if let Some(order) = plan.order {
            let selected = index.replace(find(order)?).map(|lookup| Indexed::new(lookup, vtable));
            if selected.is_some() || bounds != Bounds::everything() {
                checks.insert(0, Check::Within(selected, bounds.into()));
            }
            bounds = Bounds::everything();
        }

        let has_repeats =
            index.and_then(|index| index.declared(vtable)).is_some_and(|index| has_repeats(index, &bounds));
        let keeps_keyless = plan.order.is_some();
        // Without conditions, the rows of the index have the positions.
        let sort_field =
            index.filter(|_| keeps_keyless || !checks.is_empty()).map(|lookup| Indexed::new(lookup, vtable));
        Ok(Selector {
            vtable: *vtable,
            index,
            bounds,
            reverse: plan.reverse,
            has_repeats,
            keeps_keyless,
            sort_field,
            checks,
        })
    }

    pub fn checks(&self) -> &[Check] {
        &self.checks
    }

    pub fn has_conditions(&self) -> bool {
        !self.checks.is_empty()
    }

    pub fn has_repeats(&self) -> bool {
        self.has_repeats
    }

    #[inline]
    pub fn meets_conditions(&self, key: &[u8], value: &[u8], follow: Follow<'_>) -> Result<bool> {
        Checked::new(&self.vtable, key, value, follow).meets(&self.checks)
    }

    pub fn key_of(&self, value: &[u8]) -> Result<Vec<u8>> {
        self.vtable.stored_rows(value).map(|(_, rows)| rows.key).map_err(|reason| self.codec_error(reason))
    }

    /// Returns all keys of a record in the plan's index, or its own key if there is no index.
    pub fn sort_keys(&self, value: &[u8]) -> Result<IndexKeys> {
        let Some(index) = self.index else { return Ok(vec![self.key_of(value)?]) };
        LazyKeys::new(&self.vtable, value).take(index).map_err(|reason| self.codec_error(reason))
    }

    /// Returns the index key of the row at which a stored record counts. If it has just one, that may be outside of the bounds.
    pub fn counted_row(&self, value: &[u8]) -> Result<Option<Vec<u8>>> {
        if self.index.is_none() {
            return Ok(None);
        }
        let key = match self.sort_field.and_then(|field| field.with_plain_key(value, |key| key.map(<[u8]>::to_vec))) {
            Some(key) => key,
            None => counted_key(self.sort_keys(value)?, &self.bounds, self.reverse),
        };
        Ok(key.or_else(|| self.keeps_keyless.then(Vec::new)))
    }

    /// Returns the index key at which a record is between the bounds, which is empty without an index. Ignores the conditions.
    pub fn position_in_bounds(&self, key: &[u8], value: &[u8]) -> Result<Option<Vec<u8>>> {
        Ok(match self.index {
            None => self.bounds.contains(key).then(Vec::new),
            Some(_) => self.counted_row(value)?.filter(|index_key| self.bounds.contains(index_key)),
        })
    }

    /// The same, but `None` unless the record meets the conditions. Fails if one of them crosses a reference.
    pub fn position(&self, key: &[u8], value: &[u8]) -> Result<Option<Vec<u8>>> {
        let position = self.position_in_bounds(key, value)?;
        let follow = |_: &TargetCheck, _: &[u8]| {
            Err(invalid("`matching` needs the other records: update the nodes first".to_owned()))
        };
        Ok(if position.is_some() && self.meets_conditions(key, value, &follow)? { position } else { None })
    }

    fn codec_error(&self, reason: String) -> Error {
        Error::Codec { record: self.vtable.name.to_owned(), reason }
    }
}

/// Returns the key at which a record counts: its first one between the bounds, or else its only one.
pub(super) fn counted_key(mut keys: IndexKeys, bounds: &Bounds, reverse: bool) -> Option<Vec<u8>> {
    if keys.len() > 1 {
        keys.retain(|key| bounds.contains(key));
    }
    if reverse { keys.pop() } else { keys.into_iter().next() }
}

fn has_repeats(index: &IndexVtable, bounds: &Bounds) -> bool {
    let Some(last) = index.many.filter(|_| bounds.exact().is_none()) else { return false };
    let Bound::Included(lower) = &bounds.lower else { return true };
    let form = (index.form)();
    let fixed = form.fields().get(..=last).and_then(|fields| length_of(fields, lower));
    !fixed.is_some_and(|length| bounds.all_start_with(&lower[..length]))
}

fn unknown_index(vtable: &RecordVtable) -> Error {
    // A tool has no functions for any index.
    invalid((vtable.format)().err().unwrap_or_else(|| {
        format!(
            "the node lacks an index or a filter of `{}` as this program declares it: update the older of the two",
            vtable.name
        )
    }))
}

pub(super) fn invalid(reason: String) -> Error {
    Error::InvalidCall { call: "query", reason }
}
