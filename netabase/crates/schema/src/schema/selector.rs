//! Decides whether a plan selects a record, and at which of its index keys. Queries and watches share it.
//!
//! Invariant: the decision depends on the plan, the record and those to which it refers, not on the rows that were read before. So a record with
//! several keys counts once, also over several pages.

mod sieve;

use std::ops::Bound;
use std::sync::OnceLock;

use self::sieve::Sieve;
use super::check::{Check, Checked, Follow, Indexed, LinkCheck};
use super::condition::Condition;
use super::index::{IndexKeys, IndexVtable};
use super::key::length_of;
use super::lookup::{LazyKeys, Lookup};
use super::plan::Plan;
use super::record::RecordVtable;
use super::{Bounds, IndexId, SortField, normal_form, sort_key};
use crate::error::{Error, Result};

/// The most conditions of a query. Each word of a search is one.
const CONDITIONS_MAX: usize = 64;
/// Each `or` adds up to three negations to them.
const NODES_MAX: usize = 4 * CONDITIONS_MAX;
const THEN_BY_MAX: usize = 8;
/// Most joined keys fit into this.
const JOINED_BYTES: usize = 32;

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
    then_by: Vec<SortField>,
    checks: Vec<Check>,
    /// Only a scan needs them.
    sieves: OnceLock<Box<[Sieve]>>,
}

impl Selector {
    /// A plan without a version selects each record by the keys with which it is stored.
    pub fn new(plan: &Plan, vtable: &RecordVtable) -> Result<Selector> {
        Selector::with_active(plan, vtable, None)
    }

    /// A plan without a version selects earlier records by their keys in the `active` one.
    pub fn with_active(plan: &Plan, vtable: &RecordVtable, active: Option<u8>) -> Result<Selector> {
        if Condition::comparisons(&plan.conditions) > CONDITIONS_MAX || Condition::nodes(&plan.conditions) > NODES_MAX {
            return Err(invalid(format!("it has more than {CONDITIONS_MAX} conditions and words: use fewer")));
        }

        let find = |id| Selector::find(plan, vtable, active, id);
        let find_order = |id| find(id).and_then(|lookup| as_order(lookup, vtable));
        let mut checks = Check::all(&plan.conditions, vtable, &find)?;

        // The vtable of a tool lacks the indexes that have changed.
        let mut index = plan
            .index
            .map(|id| Lookup::find(vtable, plan, active, id, None).unwrap_or_else(|| Lookup::new(vtable, id)));
        let mut bounds = plan.bounds();
        if let Some(order) = plan.order {
            let selected = index.replace(find_order(order)?).map(|lookup| Indexed::new(lookup, vtable));
            if selected.is_some() || bounds != Bounds::everything() {
                checks = normal_form::all(checks.into_iter().chain([Check::Within(selected, bounds.into())]));
            }
            bounds = Bounds::everything();
        }

        if plan.then_by.len() > plan.order.map_or(0, |_| THEN_BY_MAX) {
            return Err(invalid(format!(
                "`then_by` can follow an `order_by` with an index or a filter, up to {THEN_BY_MAX} times"
            )));
        }
        let then_by = plan.then_by.iter().map(|then| {
            let index = then.index.map(find_order).transpose()?.map(|lookup| Indexed::new(lookup, vtable));
            Ok(SortField { index, is_opposite: then.is_opposite })
        });
        let then_by = then_by.collect::<Result<_>>()?;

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
            then_by,
            checks,
            sieves: OnceLock::new(),
        })
    }

    /// Selects those of its records that meet more checks, in another order. Its first field must not be opposite.
    #[must_use]
    pub fn reordered(&self, order: &[SortField], reverse: bool, more: Vec<Check>) -> Selector {
        let sort_field = order.first().and_then(|field| field.index);
        let index = sort_field.map(|field| field.lookup);
        Selector {
            vtable: self.vtable,
            index,
            bounds: Bounds::everything(),
            reverse,
            has_repeats: index.and_then(|index| index.declared(&self.vtable)).is_some_and(|it| it.many.is_some()),
            keeps_keyless: index.is_some(),
            sort_field,
            then_by: order.get(1..).unwrap_or_default().to_vec(),
            checks: normal_form::all(self.all_checks().into_iter().chain(more)),
            sieves: OnceLock::new(),
        }
    }

    /// Returns the fields of `order_by` and `then_by`.
    pub fn sort_fields(&self) -> impl Iterator<Item = SortField> {
        [SortField { index: self.sort_field, is_opposite: false }].into_iter().chain(self.then_by.iter().copied())
    }

    pub fn checks(&self) -> &[Check] {
        &self.checks
    }

    /// Returns the checks together with the bounds. These are the same whichever condition a query begins with.
    pub fn all_checks(&self) -> Vec<Check> {
        if self.keeps_keyless || (self.index.is_none() && self.bounds == Bounds::everything()) {
            return self.checks.clone();
        }
        let bounds = Check::Within(self.sorted_by(), self.bounds.clone().into());
        normal_form::all(self.checks.iter().cloned().chain([bounds]))
    }

    pub fn sorted_by(&self) -> Option<Indexed> {
        self.sort_field.or_else(|| self.index.map(|lookup| Indexed::new(lookup, &self.vtable)))
    }

    /// Finds an index or a filter that a plan names.
    pub fn find(plan: &Plan, vtable: &RecordVtable, active: Option<u8>, id: IndexId) -> Result<Lookup> {
        let layout = plan.conditions.iter().find_map(|condition| match condition {
            Condition::Layout(index, layout) if *index == id => Some(*layout),
            _ => None,
        });
        Lookup::find(vtable, plan, active, id, layout).ok_or_else(|| unknown_index(vtable))
    }

    pub fn has_conditions(&self) -> bool {
        !self.checks.is_empty()
    }

    pub fn has_repeats(&self) -> bool {
        self.has_repeats
    }

    #[inline]
    pub fn meets_conditions(&self, key: &[u8], value: &[u8], follow: Follow<'_>) -> Result<bool> {
        Ok(self.checks.is_empty() || Checked::new(&self.vtable, key, value, follow).meets(&self.checks)?)
    }

    /// Returns a test for the values that fail a condition, as far as one field shows that without decoding.
    #[inline]
    pub fn plain_rejection(&self) -> impl Fn(&[u8]) -> bool {
        let sieves = &self.sieves.get_or_init(|| self.checks.iter().filter_map(Sieve::of).collect())[..];
        move |value| sieves.iter().any(|sieve| sieve.rejects(value))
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
        if !self.then_by.is_empty() {
            return self.position_in_bounds(&self.key_of(value)?, value);
        }
        let key = match self.sort_field.and_then(|field| field.with_plain_key(value, |key| key.map(<[u8]>::to_vec))) {
            Some(key) => key,
            None => counted_key(self.sort_keys(value)?, &self.bounds, self.reverse),
        };
        Ok(key.or_else(|| self.keeps_keyless.then(Vec::new)))
    }

    fn write_joined_key(&self, key: &[u8], value: &[u8], joined: &mut Vec<u8>) -> Result<()> {
        let mut keys = LazyKeys::new(&self.vtable, value);
        joined.clear();
        for SortField { index, is_opposite } in self.sort_fields() {
            let Some(index) = index else {
                sort_key::append(joined, Some(key), is_opposite);
                continue;
            };
            if index.with_plain_key(value, |key| sort_key::append(joined, key, is_opposite)).is_none() {
                let keys = keys.get(index.lookup).map_err(|reason| self.codec_error(reason))?;
                sort_key::append(joined, sort_key::counted(keys, self.reverse != is_opposite), is_opposite);
            }
        }
        Ok(())
    }

    /// Returns the index key at which a record is between the bounds, which is empty without an index. Ignores the conditions.
    pub fn position_in_bounds(&self, key: &[u8], value: &[u8]) -> Result<Option<Vec<u8>>> {
        Ok(match self.index {
            None => self.bounds.contains(key).then(Vec::new),
            Some(_) if !self.then_by.is_empty() => {
                let mut joined = Vec::with_capacity(JOINED_BYTES);
                self.write_joined_key(key, value, &mut joined)?;
                Some(joined)
            }
            Some(_) => self.counted_row(value)?.filter(|index_key| self.bounds.contains(index_key)),
        })
    }

    /// Like `position_in_bounds`, but reuses a buffer. Returns whether the record has a position.
    pub fn write_position(&self, key: &[u8], value: &[u8], position: &mut Vec<u8>) -> Result<bool> {
        if !self.then_by.is_empty() {
            return self.write_joined_key(key, value, position).map(|()| true);
        }
        if self.keeps_keyless
            && let Some(field) = &self.sort_field
            && field.with_plain_key(value, |key| key.unwrap_or_default().clone_into(position)).is_some()
        {
            return Ok(true);
        }

        let Some(found) = self.position_in_bounds(key, value)? else { return Ok(false) };
        *position = found;
        Ok(true)
    }

    /// Returns whether a record has a position. With an `order`, each one has.
    #[inline]
    pub fn is_in_bounds(&self, key: &[u8], value: &[u8]) -> Result<bool> {
        Ok(self.keeps_keyless || self.position_in_bounds(key, value)?.is_some())
    }

    /// Like `position_in_bounds`, but `None` unless the record meets the conditions. Fails if one of them crosses a reference.
    pub fn position(&self, key: &[u8], value: &[u8]) -> Result<Option<Vec<u8>>> {
        let position = self.position_in_bounds(key, value)?;
        let follow = |_: &LinkCheck, _: &[u8]| {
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

fn as_order(lookup: Lookup, vtable: &RecordVtable) -> Result<Lookup> {
    let Some(words) = lookup.declared(vtable).filter(|index| index.texts.is_some()) else { return Ok(lookup) };
    Err(invalid(format!(
        "`{}` has the words of a text, which give it no order: add a `filter` with another `name` to the field, and sort by that",
        words.name
    )))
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
