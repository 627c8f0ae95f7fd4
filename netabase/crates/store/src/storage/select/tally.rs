//! Adds up records in groups, in any order and in bounded memory.

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::error::{Error, Result};
use crate::schema::{
    EncodedGroups, EncodedTotals, IndexId, Indexed, KeyForm, Plan, Ranges, RecordVtable, Selector, Summand,
};

/// The limits of a result.
const GROUPS_MAX: usize = 10_000;
const GROUP_BYTES_MAX: usize = 1 << 20;
/// The most memory for the groups up to the end of the result, including those of its offset.
const KEPT_BYTES_MAX: usize = 128 << 20;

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
pub(super) struct Tally<'v> {
    summed: Option<Field<'v>>,
    summand: Summand,
    groups: BTreeMap<Vec<u8>, EncodedTotals>,
    bytes: usize,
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
        Ok(Tally {
            summed,
            summand: summand.unwrap_or(Summand::None),
            groups: BTreeMap::new(),
            bytes: 0,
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

    pub(super) fn add_count(&mut self, group: &[u8], records: u64) -> Result<()> {
        if records == 0 {
            return Ok(());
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

    /// Returns whether the result ends before this group.
    pub(super) fn ends_before(&self, group: &[u8]) -> bool {
        let last = if self.reverse { self.groups.first_key_value() } else { self.groups.last_key_value() };
        self.groups.len() >= self.wanted
            && last.is_none_or(|(last, _)| if self.reverse { group < &last[..] } else { group > &last[..] })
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

        if self.groups.len() > self.wanted {
            let last = if self.reverse { self.groups.pop_first() } else { self.groups.pop_last() };
            self.bytes -= last.map_or(0, |(group, totals)| bytes_of(&group, &totals));
        }
        if self.bytes + self.groups.len() * size_of::<EncodedTotals>() > KEPT_BYTES_MAX {
            return Err(invalid(
                "the groups up to its `offset` and `limit` exceed 128 MiB: select a range of their values instead",
            ));
        }
        if self.groups.len().saturating_sub(self.offset) > GROUPS_MAX { Err(too_many()) } else { Ok(()) }
    }

    pub(super) fn into_groups(self) -> Result<EncodedGroups> {
        let mut groups = Vec::from_iter(self.groups);
        if self.reverse {
            groups.reverse();
        }
        let groups: EncodedGroups =
            groups.into_iter().skip(self.offset).map(|(group, totals)| (Bytes::from(group), totals)).collect();
        let bytes: usize = groups.iter().map(|(group, totals)| bytes_of(group, totals)).sum();
        if bytes > GROUP_BYTES_MAX { Err(too_many()) } else { Ok(groups) }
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
