//! Counts the records of a plan for each value of its first fields.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use bytes::Bytes;

use super::own_rows::{index_row, record_key};
use super::{ROWS_PER_SEEK, RowsExt};
use crate::Error;
use crate::schema::{Bounds, KeyForm, Plan, RecordVtable, Selector, successor};

/// The limits of a result.
const GROUPS_MAX: usize = 10_000;
const GROUP_BYTES_MAX: usize = 1 << 20;

/// The encoded value of a group, and its number of records.
pub type Group = (Bytes, u64);

/// Returns the groups that have records, in the order of the plan. Its offset and its limit count groups.
///
/// `form` is the layout of the first fields, and `count` counts the records of one group.
pub fn groups<R: RowsExt + ?Sized>(
    rows: &R,
    (plan, vtable): (&Plan, &RecordVtable),
    form: &KeyForm,
    count: impl Fn(&Plan) -> Result<u64, Error>,
) -> Result<Vec<Group>, Error> {
    let mut found = Found::new(plan);
    for part in plan.parts_to_group() {
        let within = |Bounds { lower, upper }| Plan { lower, upper, ..part.clone() };
        let mut rest = part.bounds();
        while !found.is_complete() {
            rows.on_rows(ROWS_PER_SEEK)?;
            let mut scan = rows.scan_plan(&within(rest.clone()), vtable)?;
            scan.advance_past(0, |_| false)?;
            let Some((row_key, row_value)) = scan.row() else { break };
            let key = if part.index.is_some() { index_row(row_key, row_value)?.0 } else { record_key(row_key)? };

            let group = first_fields(form, key).to_vec();
            found.add(&group, count(&within(rest.and(&Bounds::starting_with(group.clone()))))?)?;
            let beyond = match successor(group.clone()) {
                _ if plan.reverse => Some(Bounds { lower: Bound::Unbounded, upper: Bound::Excluded(group) }),
                Bound::Excluded(next) => Some(Bounds { lower: Bound::Included(next), upper: Bound::Unbounded }),
                _ => None,
            };

            // A bound that ends within a key may not exclude the rows of this group.
            match beyond.map(|beyond| rest.and(&beyond)).filter(|next| *next != rest) {
                Some(next) => rest = next,
                None => break,
            }
        }
    }
    Ok(found.into_groups())
}

/// Returns the same groups as [`groups`], from all values that the plan selects without its limit and its start.
pub fn groups_of_values(
    values: &[Bytes],
    plan: &Plan,
    vtable: &RecordVtable,
    form: &KeyForm,
) -> Result<Vec<Group>, Error> {
    let mut found = Found::new(plan);
    for part in plan.parts_to_group() {
        let selector = Selector::new(&Plan { conditions: Vec::new(), ..part }, vtable)?;
        let mut counts = BTreeMap::<Bytes, u64>::new();
        for value in values {
            let keys = selector.sort_keys(value)?;

            // A record with the index keys ("a", 1) and ("a", 2) counts once for "a".
            let selected = keys.iter().filter(|key| selector.bounds.contains(key));
            let distinct: BTreeSet<_> = selected.map(|key| first_fields(form, key)).collect();
            for group in distinct {
                *counts.entry(Bytes::copy_from_slice(group)).or_default() += 1;
            }
        }

        while let Some((group, records)) = if plan.reverse { counts.pop_last() } else { counts.pop_first() }
            && !found.is_complete()
        {
            found.add(&group, records)?;
        }
    }
    Ok(found.into_groups())
}

fn first_fields<'k>(form: &KeyForm, key: &'k [u8]) -> &'k [u8] {
    &key[..form.length_in(key).unwrap_or(key.len())]
}

/// The groups so far.
struct Found {
    groups: Vec<Group>,
    bytes: usize,
    offset: usize,
    /// Includes the offset.
    wanted: usize,
    /// Whether the next range can have more records of the last group.
    has_parts: bool,
}

impl Found {
    fn new(plan: &Plan) -> Found {
        let wanted = plan.limit.unwrap_or(usize::MAX).saturating_add(plan.offset);
        Found { groups: Vec::new(), bytes: 0, offset: plan.offset, wanted, has_parts: plan.order.is_some() }
    }

    fn is_complete(&self) -> bool {
        self.groups.len() >= self.wanted.saturating_add(usize::from(self.has_parts))
    }

    fn add(&mut self, group: &[u8], records: u64) -> Result<(), Error> {
        match self.groups.last_mut() {
            Some((last, count)) if last == group => *count += records,
            _ if records == 0 => {}
            _ => {
                self.bytes += group.len();
                self.groups.push((Bytes::copy_from_slice(group), records));
            }
        }

        if self.groups.len().min(self.wanted) > GROUPS_MAX || self.bytes > GROUP_BYTES_MAX {
            let reason = format!("it has more than {GROUPS_MAX} groups, or 1 MiB of them: add a `limit` or a range");
            return Err(Error::InvalidCall { call: "query", reason });
        }
        Ok(())
    }

    fn into_groups(self) -> Vec<Group> {
        self.groups.into_iter().take(self.wanted).skip(self.offset).collect()
    }
}
