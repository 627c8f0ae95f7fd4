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
use super::{Bounds, IndexId, normal_form, sort_key};
use crate::error::{Error, Result};

/// The most conditions of a query. Each word of a search is one.
const CONDITIONS_MAX: usize = 64;
/// Each `or` adds up to three negations to them.
const NODES_MAX: usize = 4 * CONDITIONS_MAX;
const THEN_BY_MAX: usize = 8;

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
    /// `None` stands for the key. Each has whether it runs against the direction of the plan.
    then_by: Vec<(Option<Lookup>, bool)>,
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
        let then_by = plan.then_by.iter().map(|then| Ok((then.index.map(find_order).transpose()?, then.is_opposite)));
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
            return self.joined_key(value).map(Some);
        }
        let key = match self.sort_field.and_then(|field| field.with_plain_key(value, |key| key.map(<[u8]>::to_vec))) {
            Some(key) => key,
            None => counted_key(self.sort_keys(value)?, &self.bounds, self.reverse),
        };
        Ok(key.or_else(|| self.keeps_keyless.then(Vec::new)))
    }

    fn joined_key(&self, value: &[u8]) -> Result<Vec<u8>> {
        let mut keys = LazyKeys::new(&self.vtable, value);
        let mut fields = Vec::new();
        for &(index, is_opposite) in [(self.index, false)].iter().chain(&self.then_by) {
            let keys = match index {
                Some(index) => keys.get(index).map_err(|reason| self.codec_error(reason))?.clone(),
                None => vec![self.key_of(value)?],
            };
            fields.push((keys, is_opposite));
        }
        Ok(sort_key::joined(fields, self.reverse))
    }

    /// Returns the index key at which a record is between the bounds, which is empty without an index. Ignores the conditions.
    pub fn position_in_bounds(&self, key: &[u8], value: &[u8]) -> Result<Option<Vec<u8>>> {
        Ok(match self.index {
            None => self.bounds.contains(key).then(Vec::new),
            Some(_) => self.counted_row(value)?.filter(|index_key| self.bounds.contains(index_key)),
        })
    }

    /// Like `position_in_bounds`, but reuses a buffer. Returns whether the record has a position.
    pub fn write_position(&self, key: &[u8], value: &[u8], position: &mut Vec<u8>) -> Result<bool> {
        if self.keeps_keyless
            && self.then_by.is_empty()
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
