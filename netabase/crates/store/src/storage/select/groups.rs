//! Counts the records of a plan for each value of its first fields.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use bytes::Bytes;

use super::{RowsExt, damaged, layout};
use crate::Error;
use crate::schema::{Bounds, KeyForm, Plan, RecordVtable, Selector, successor};

/// The limits of a result.
const GROUPS_MAX: usize = 10_000;
const GROUP_BYTES_MAX: usize = 1 << 20;

/// The encoded value of a group, and its number of records.
pub type Group = (Bytes, u64);

/// Returns the groups that have records, in the order of the plan. Its limit is one on the groups.
///
/// `form` is the layout of the first fields, and `count` counts the records of one group.
pub fn groups<R: RowsExt + ?Sized>(
    rows: &R,
    (plan, vtable): (&Plan, &RecordVtable),
    form: &KeyForm,
    count: impl Fn(&Plan) -> Result<u64, Error>,
) -> Result<Vec<Group>, Error> {
    let within = |Bounds { lower, upper }| Plan { lower, upper, limit: None, after: None, ..plan.clone() };
    let (mut groups, mut bytes, mut rest) = (Vec::new(), 0, plan.bounds());
    while groups.len() < plan.limit.unwrap_or(usize::MAX) {
        let Some((row_key, row_value)) = rows.scan_plan(&within(rest.clone()), vtable)?.next().transpose()? else {
            break;
        };
        let key = match plan.index {
            None => layout::split_record_key(&row_key),
            Some(_) => layout::split_index_row(&row_key, &row_value).map(|(index_key, _)| index_key),
        };
        let key = key.ok_or_else(|| damaged("a row is too short"))?;
        let group = key.slice(..form.length_in(&key).unwrap_or(key.len()));
        let records = count(&within(rest.and(&Bounds::starting_with(group.to_vec()))))?;
        let beyond = match successor(group.to_vec()) {
            _ if plan.reverse => Some(Bounds { lower: Bound::Unbounded, upper: Bound::Excluded(group.to_vec()) }),
            Bound::Excluded(next) => Some(Bounds { lower: Bound::Included(next), upper: Bound::Unbounded }),
            _ => None,
        };
        if records > 0 {
            bytes += group.len();
            groups.push((group, records));
        }

        check_size(groups.len(), bytes)?;
        // A bound that ends within a key may not exclude the rows of this group.
        match beyond.map(|beyond| rest.and(&beyond)).filter(|next| *next != rest) {
            Some(next) => rest = next,
            None => break,
        }
    }
    Ok(groups)
}

/// Returns the same groups as [`groups`], from all values that the plan selects without its limit and its start.
pub fn groups_of_values(
    values: &[Bytes],
    plan: &Plan,
    vtable: &RecordVtable,
    form: &KeyForm,
) -> Result<Vec<Group>, Error> {
    let bounds = plan.bounds();
    let selector = Selector::new(plan, vtable)?;
    let mut counts = BTreeMap::<Bytes, u64>::new();
    for value in values {
        let keys = selector.sort_keys(value)?;

        // A record with the index keys ("a", 1) and ("a", 2) counts once for "a".
        let selected = keys.iter().filter(|key| bounds.contains(key));
        let distinct: BTreeSet<_> = selected.map(|key| &key[..form.length_in(key).unwrap_or(key.len())]).collect();
        for group in distinct {
            *counts.entry(Bytes::copy_from_slice(group)).or_default() += 1;
        }
    }

    let mut groups = Vec::from_iter(counts);
    if plan.reverse {
        groups.reverse();
    }
    groups.truncate(plan.limit.unwrap_or(usize::MAX));
    check_size(groups.len(), groups.iter().map(|(group, _)| group.len()).sum())?;
    Ok(groups)
}

fn check_size(groups: usize, bytes: usize) -> Result<(), Error> {
    if groups > GROUPS_MAX || bytes > GROUP_BYTES_MAX {
        let reason = format!("it has more than {GROUPS_MAX} groups, or 1 MiB of them: add a `limit` or a range");
        return Err(Error::InvalidCall { call: "query", reason });
    }
    Ok(())
}
