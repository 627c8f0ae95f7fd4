//! Adds up records in groups, in any order and in bounded memory.

mod page;

use std::cmp::Ordering;
use std::collections::BTreeMap;

use bytes::Bytes;

use crate::error::{Error, Result};
use crate::schema::{
    EncodedGroups, EncodedTotals, GroupOrder, IndexId, Indexed, KeyForm, Plan, Ranges, RecordVtable, Selector, Sum,
    Summand,
};

/// The limits of a result.
const GROUPS_MAX: usize = 10_000;
const GROUP_BYTES_MAX: usize = 1 << 20;
/// The most memory for the groups up to the end of the result, including those of its offset. With an order by a total, all count.
const KEPT_BYTES_MAX: usize = 128 << 20;
/// Ranked counts drop their worst groups once they have this many more than twice the wanted ones.
const SPARE_GROUPS: usize = 64;

/// An index or a filter, or else the key.
#[derive(Clone, Copy)]
pub(super) struct Field<'v>(&'v RecordVtable, Option<Indexed>);

impl<'v> Field<'v> {
    pub(super) fn find(
        plan: &Plan,
        vtable: &'v RecordVtable,
        active: Option<u8>,
        index: Option<IndexId>,
    ) -> Result<Self> {
        let lookup = index.map(|id| Selector::find(plan, vtable, active, id)).transpose()?;
        Ok(Field(vtable, lookup.map(|lookup| Indexed::new(lookup, vtable))))
    }

    pub(super) fn is_key(self) -> bool {
        self.1.is_none()
    }

    fn index(self) -> Option<Indexed> {
        self.1
    }

    /// The equal elements of a list are one key, so their sum would be wrong.
    fn is_list(self) -> bool {
        self.1
            .and_then(|index| index.lookup.declared(self.0))
            .is_some_and(|index| index.many.is_some() && !index.is_computed)
    }

    #[inline]
    fn visit(self, (key, value): (&[u8], &[u8]), mut visit: impl FnMut(&[u8]) -> Result<()>) -> Result<()> {
        match self.1 {
            Some(index) => index.visit_keys(self.0, value, visit),
            None => visit(key),
        }
    }
}

/// What divides the records.
pub(super) struct Grouping<'v> {
    pub(super) field: Field<'v>,
    /// The layout of the first fields, whose value names a group.
    pub(super) form: &'v KeyForm,
    /// The keys that count. With `None`, all do, and the records without one have a group with an empty name.
    pub(super) within: Option<Ranges>,
}

pub(super) fn first_fields<'k>(form: &KeyForm, key: &'k [u8]) -> &'k [u8] {
    &key[..form.length_in(key).unwrap_or(key.len())]
}

/// The first groups, in the direction of a plan. Its offset and its limit count groups.
#[derive(Clone)]
pub(super) struct Tally<'v> {
    summed: Option<Field<'v>>,
    summand: Summand,
    groups: BTreeMap<Vec<u8>, EncodedTotals>,
    bytes: usize,
    order: Option<GroupOrder>,
    reverse: bool,
    offset: usize,
    /// Includes the offset.
    wanted: usize,
    last_group: Vec<u8>,
}

impl<'v> Tally<'v> {
    pub(super) fn new(plan: &Plan, summed: Option<(Field<'v>, Summand)>) -> Result<Self> {
        plan.check_parts()?;
        if plan.after.is_some() {
            return Err(invalid("groups cannot start after a record: use a range of their values, or an `offset`"));
        }

        let (summed, summand) = summed.unzip();
        if summed.is_some_and(Field::is_list) {
            return Err(several_values());
        }
        check_order(plan.group_order, summand)?;

        Ok(Tally {
            summed,
            summand: summand.unwrap_or(Summand::None),
            groups: BTreeMap::new(),
            bytes: 0,
            order: plan.group_order,
            reverse: plan.reverse,
            offset: plan.offset,
            wanted: plan.limit.unwrap_or(usize::MAX).saturating_add(plan.offset),
            last_group: Vec::new(),
        })
    }

    /// Adds a key and its value to each of their groups.
    pub(super) fn add_record(&mut self, grouping: Option<&Grouping<'_>>, record: (&[u8], &[u8])) -> Result<()> {
        let Some(grouping) = grouping else { return self.add_to(&[], record) };
        let mut has_group = false;
        grouping.field.visit(record, |key| {
            // A record with the index keys ("a", 1) and ("a", 2) counts once for "a".
            let group = first_fields(grouping.form, key);
            if grouping.within.as_ref().is_some_and(|within| !within.contains(key))
                || (has_group && self.last_group == group)
            {
                return Ok(());
            }
            has_group = true;
            group.clone_into(&mut self.last_group);
            self.add_to(group, record)
        })?;
        if has_group || grouping.within.is_some() { Ok(()) } else { self.add_to(&[], record) }
    }

    /// The groups must come in the direction of the plan, so that all earlier ones are complete.
    pub(super) fn add_count(&mut self, group: &[u8], records: u64) -> Result<()> {
        if records == 0 {
            return Ok(());
        }
        if self.groups.len().saturating_sub(SPARE_GROUPS) / 2 > self.wanted && !self.groups.contains_key(group) {
            self.groups = self.take_first().into_iter().collect();
            self.bytes = self.groups.keys().map(Vec::len).sum();
        }

        self.change(group, |totals| {
            totals.count += records;
            Ok(())
        })
    }

    fn add_to(&mut self, group: &[u8], record: (&[u8], &[u8])) -> Result<()> {
        let (summed, summand) = (self.summed, self.summand);
        self.change(group, |totals| {
            totals.count += 1;
            let Some(summed) = summed else { return Ok(()) };
            let before = totals.values;
            summed.visit(record, |key| {
                totals.add_value(summand, key);
                if totals.values > before + 1 { Err(several_values()) } else { Ok(()) }
            })
        })
    }

    /// Returns the number of groups after which no later value can be in the result.
    fn page_groups(&self) -> Option<usize> {
        (self.order.is_none() && self.wanted < usize::MAX).then_some(self.wanted)
    }

    /// Returns whether the result ends before this group.
    pub(super) fn ends_before(&self, group: &[u8]) -> bool {
        if self.order.is_some() || self.groups.len() < self.wanted {
            return false;
        }
        let last = if self.reverse { self.groups.first_key_value() } else { self.groups.last_key_value() };
        last.is_none_or(|(last, _)| if self.reverse { group < &last[..] } else { group > &last[..] })
    }

    fn change(&mut self, group: &[u8], change: impl FnOnce(&mut EncodedTotals) -> Result<()>) -> Result<()> {
        if let Some(totals) = self.groups.get_mut(group) {
            self.bytes -= bytes_of(group, totals);
            change(totals)?;
            self.bytes += bytes_of(group, totals);
        } else if !self.ends_before(group) {
            let mut totals = EncodedTotals::new(self.summand);
            change(&mut totals)?;
            self.bytes += bytes_of(group, &totals);
            self.groups.insert(group.to_vec(), totals);
        }

        if self.order.is_none() && self.groups.len() > self.wanted {
            let last = if self.reverse { self.groups.pop_first() } else { self.groups.pop_last() };
            self.bytes -= last.map_or(0, |(group, totals)| bytes_of(&group, &totals));
        }
        if self.bytes + self.groups.len() * size_of::<EncodedTotals>() > KEPT_BYTES_MAX {
            return Err(invalid(
                "the groups that it must compare or leave out exceed 128 MiB: select a range of their values instead",
            ));
        }
        if self.groups.len().min(self.wanted).saturating_sub(self.offset) > GROUPS_MAX {
            Err(too_many())
        } else {
            Ok(())
        }
    }

    /// Removes all groups, and returns those up to the end of the result in their order.
    fn take_first(&mut self) -> Vec<(Vec<u8>, EncodedTotals)> {
        let mut groups = Vec::from_iter(std::mem::take(&mut self.groups));
        let compare = |one: &(Vec<u8>, EncodedTotals), other: &(Vec<u8>, EncodedTotals)| {
            let by_total = self.order.map_or(Ordering::Equal, |order| one.1.compare(&other.1, order));
            let ascending = by_total.then_with(|| one.0.cmp(&other.0));
            if self.reverse { ascending.reverse() } else { ascending }
        };

        if groups.len() > self.wanted {
            groups.select_nth_unstable_by(self.wanted, compare);
            groups.truncate(self.wanted);
        }
        groups.sort_unstable_by(compare);
        groups
    }

    pub(super) fn into_groups(mut self) -> Result<EncodedGroups> {
        if self.order == Some(GroupOrder::Sum) && self.groups.values().any(|totals| totals.sum == Sum::Overflow) {
            return Err(Sum::overflow("i128"));
        }

        let groups = self.take_first();
        let groups: EncodedGroups =
            groups.into_iter().skip(self.offset).map(|(group, totals)| (Bytes::from(group), totals)).collect();
        let bytes: usize = groups.iter().map(|(group, totals)| bytes_of(group, totals)).sum();
        if bytes > GROUP_BYTES_MAX { Err(too_many()) } else { Ok(groups) }
    }
}

/// `summand` is `None` if the records are only counted.
fn check_order(order: Option<GroupOrder>, summand: Option<Summand>) -> Result<()> {
    match (order, summand) {
        (Some(order), None) if order != GroupOrder::Count => {
            let reason = "its groups have no values to sort by: sort by their count, or use `totals_by`";
            Err(Error::InvalidCall { call: "count_by", reason: reason.to_owned() })
        }
        (Some(GroupOrder::Sum), Some(Summand::None)) => {
            Err(invalid("the values are no numbers, so they have no sum: pass another total to `order_groups_by`"))
        }
        _ => Ok(()),
    }
}

fn bytes_of(group: &[u8], totals: &EncodedTotals) -> usize {
    group.len() + totals.ends.as_ref().map_or(0, |(min, max)| min.len() + max.len())
}

fn too_many() -> Error {
    invalid(&format!("it has more than {GROUPS_MAX} groups, or 1 MiB of them: add a `limit` or a range"))
}

fn several_values() -> Error {
    invalid("totals need at most one value in each record: add a `filter` with a function that computes it")
}

pub(super) fn invalid(reason: &str) -> Error {
    Error::InvalidCall { call: "query", reason: reason.to_owned() }
}
