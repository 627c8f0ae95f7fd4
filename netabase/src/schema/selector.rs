//! Decides whether a plan selects a record, and at which of its index keys. Queries and watches share it.
//!
//! Invariant: the decision depends on the plan and the record alone, not on the rows that were read before. So a record with
//! several keys counts once, also over several pages.

use std::ops::Bound;

use super::index::{IndexKeys, IndexVtable};
use super::key::length_of;
use super::plan::{Condition, Plan};
use super::record::RecordVtable;
use super::{Bounds, IndexId};
use crate::error::{Error, Result};

/// The most conditions of a query. Each word of a search is one.
const CONDITIONS_MAX: usize = 64;

/// A plan with its indexes looked up.
#[derive(Clone, Debug)]
pub(crate) struct Selector {
    pub(crate) vtable: RecordVtable,
    /// The position of the index in the record type's list, if the bounds are those of index keys.
    pub(crate) index: Option<usize>,
    pub(crate) bounds: Bounds,
    reverse: bool,
    /// Whether a record can have several keys between the bounds.
    has_repeats: bool,
    checks: Vec<Check>,
    /// The earlier version whose keys the conditions name, if they do not name those of `vtable`.
    checked_version: Option<&'static RecordVtable>,
}

/// A [`Condition`], with the position of its index or filter.
#[derive(Clone, Debug)]
enum Check {
    Key(Bounds),
    Index(usize, Bounds),
    Filter(usize, Bounds),
    Not(Vec<Check>),
}

/// A record whose keys are computed when they are first needed.
struct Candidate<'c> {
    vtable: &'c RecordVtable,
    key: &'c [u8],
    value: &'c [u8],
    in_indexes: Option<Vec<IndexKeys>>,
    in_filters: Option<Vec<IndexKeys>>,
}

impl Selector {
    pub(crate) fn new(plan: &Plan, vtable: &RecordVtable) -> Result<Selector> {
        if Condition::steps(&plan.conditions) > CONDITIONS_MAX {
            return Err(invalid(format!("it has more than {CONDITIONS_MAX} conditions and words: use fewer")));
        }
        let (index, bounds) = (plan.index.and_then(|id| position(vtable.indexes, id)), plan.bounds());
        let has_repeats = index.is_some_and(|index| has_repeats(&vtable.indexes[index], &bounds));
        let has_layouts = |version: &RecordVtable| {
            plan.conditions.iter().all(|condition| match condition {
                Condition::Layout(id, layout) => {
                    version.index_or_filter(*id).is_some_and(|it| (it.form)().layout() == *layout)
                }
                Condition::Has(..) | Condition::Not(_) => true,
            })
        };
        let mut earlier = std::iter::successors(vtable.before, |version| version.before);
        let checked_version = if has_layouts(vtable) {
            None
        } else {
            Some(earlier.find(|it| has_layouts(it)).ok_or_else(|| unknown_index(vtable))?)
        };
        let checks = checks(&plan.conditions, checked_version.unwrap_or(vtable))?;
        Ok(Selector { vtable: *vtable, index, bounds, reverse: plan.reverse, has_repeats, checks, checked_version })
    }

    pub(crate) fn has_conditions(&self) -> bool {
        !self.checks.is_empty()
    }

    pub(crate) fn has_repeats(&self) -> bool {
        self.has_repeats
    }

    pub(crate) fn meets_conditions(&self, key: &[u8], value: &[u8]) -> Result<bool> {
        self.candidate(key, value).meets(&self.checks).map_err(|reason| self.codec_error(reason))
    }

    /// Returns the index key of the row at which a stored record counts. If it has just one, that may be outside of the bounds.
    pub(crate) fn counted_row(&self, value: &[u8]) -> Result<Option<Vec<u8>>> {
        let Some(index) = self.index else { return Ok(None) };
        let (stored, mut rows) = self.vtable.stored_rows(value).map_err(|reason| self.codec_error(reason))?;
        let index = stored.indexes.iter().position(|known| known.name == self.vtable.indexes[index].name);
        Ok(index.and_then(|index| counted_key(rows.index_keys.swap_remove(index), &self.bounds, self.reverse)))
    }

    /// Returns the index key at which the plan selects a record, which is empty without an index. `None` if it does not select it.
    pub(crate) fn position(&self, key: &[u8], value: &[u8]) -> Result<Option<Vec<u8>>> {
        let mut candidate = self.candidate(key, value);
        let mut position = || {
            let position = match self.index {
                None => self.bounds.contains(key).then(Vec::new),
                Some(index) => {
                    let keys = (self.vtable.rows)(value)?.index_keys.into_iter().nth(index).unwrap_or_default();
                    counted_key(keys, &self.bounds, self.reverse).filter(|index_key| self.bounds.contains(index_key))
                }
            };
            Ok(if position.is_some() && candidate.meets(&self.checks)? { position } else { None })
        };
        position().map_err(|reason| self.codec_error(reason))
    }

    fn candidate<'c>(&'c self, key: &'c [u8], value: &'c [u8]) -> Candidate<'c> {
        Candidate {
            vtable: self.checked_version.unwrap_or(&self.vtable),
            key,
            value,
            in_indexes: None,
            in_filters: None,
        }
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

fn position(indexes: &[IndexVtable], id: IndexId) -> Option<usize> {
    indexes.iter().position(|index| IndexId::named(index.name) == id)
}

fn has_repeats(index: &IndexVtable, bounds: &Bounds) -> bool {
    let Some(last) = index.many.filter(|_| bounds.exact().is_none()) else { return false };
    let Bound::Included(lower) = &bounds.lower else { return true };
    let form = (index.form)();
    let fixed = form.fields().get(..=last).and_then(|fields| length_of(fields, lower));
    !fixed.is_some_and(|length| bounds.all_start_with(&lower[..length]))
}

fn checks(conditions: &[Condition], vtable: &RecordVtable) -> Result<Vec<Check>> {
    let check = |condition: &Condition| {
        Ok(Some(match condition {
            Condition::Layout(..) => return Ok(None),
            Condition::Not(conditions) => Check::Not(checks(conditions, vtable)?),
            Condition::Has(None, bounds) => Check::Key(bounds.clone()),
            Condition::Has(Some(id), bounds) => match (position(vtable.indexes, *id), position(vtable.filters, *id)) {
                (Some(index), _) => Check::Index(index, bounds.clone()),
                (None, Some(filter)) => Check::Filter(filter, bounds.clone()),
                (None, None) => return Err(unknown_index(vtable)),
            },
        }))
    };
    conditions.iter().filter_map(|condition| check(condition).transpose()).collect()
}

fn unknown_index(vtable: &RecordVtable) -> Error {
    // A tool has no functions for any index.
    invalid((vtable.format)().err().unwrap_or_else(|| {
        format!(
            "the node lacks an index or a filter of `{}` as this program declares it: update the nodes first",
            vtable.name
        )
    }))
}

fn invalid(reason: String) -> Error {
    Error::InvalidCall { call: "query", reason }
}

impl Candidate<'_> {
    fn meets(&mut self, checks: &[Check]) -> Result<bool, String> {
        for check in checks {
            let is_met = match check {
                Check::Key(bounds) => bounds.contains(self.key),
                Check::Index(index, bounds) => self.in_index(*index)?.iter().any(|key| bounds.contains(key)),
                Check::Filter(filter, bounds) => self.in_filter(*filter)?.iter().any(|key| bounds.contains(key)),
                Check::Not(checks) => !self.meets(checks)?,
            };
            if !is_met {
                return Ok(false);
            }
        }
        Ok(true)
    }

    fn in_index(&mut self, index: usize) -> Result<&[Vec<u8>], String> {
        let all = match &mut self.in_indexes {
            Some(all) => all,
            unknown => unknown.insert((self.vtable.rows)(self.value)?.index_keys),
        };
        Ok(all.get(index).map_or(&[], |keys| keys))
    }

    fn in_filter(&mut self, filter: usize) -> Result<&[Vec<u8>], String> {
        let all = match &mut self.in_filters {
            Some(all) => all,
            unknown => unknown.insert((self.vtable.filter_keys)(self.value)?),
        };
        Ok(all.get(filter).map_or(&[], |keys| keys))
    }
}
