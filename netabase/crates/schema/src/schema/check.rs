//! The conditions of a plan with their indexes looked up, and whether a record meets them.

use super::lookup::{LazyKeys, Lookup};
use super::plain_field::PlainField;
use super::plan::{Condition, Plan, Target};
use super::record::RecordVtable;
use super::selector::{Selector, invalid};
use super::{IndexId, Ranges};
use crate::error::{Error, Result};

/// The most values in one `any_of`.
const VALUES_MAX: usize = 10_000;

#[derive(Clone, Debug)]
pub enum Check {
    /// A key in the index is in the ranges. Without an index, the key of the record is.
    Within(Option<Indexed>, Ranges),
    Not(Vec<Check>),
    /// All checks of at least one of these lists are met.
    Any(Vec<Vec<Check>>),
    Refers(Indexed, Box<TargetCheck>),
    #[cfg(feature = "search")]
    Phrase(Lookup, String),
}

/// An index or a filter.
#[derive(Clone, Copy, Debug)]
pub struct Indexed {
    pub lookup: Lookup,
    field: Option<&'static PlainField>,
}

/// Selects the records to which another one must refer.
#[derive(Clone, Debug)]
pub struct TargetCheck {
    pub plan: Plan,
    pub selector: Selector,
}

/// Returns whether there is a record with this key that the check selects.
pub type Follow<'f> = &'f dyn Fn(&TargetCheck, &[u8]) -> Result<bool>;

impl Indexed {
    pub(super) fn new(lookup: Lookup, vtable: &RecordVtable) -> Indexed {
        Indexed { lookup, field: lookup.plain_field(vtable) }
    }

    /// Passes the only key of a value to `then`. Returns `None` if the value must be decoded for that.
    #[inline]
    pub(super) fn with_plain_key<T>(&self, value: &[u8], then: impl FnOnce(Option<&[u8]>) -> T) -> Option<T> {
        self.field?.with_key(value, then)
    }
}

impl Check {
    /// `find` looks up an index or a filter of this record type.
    pub(super) fn all(
        conditions: &[Condition],
        vtable: &RecordVtable,
        find: &dyn Fn(IndexId) -> Result<Lookup>,
    ) -> Result<Vec<Check>> {
        let indexed = |id: &IndexId| find(*id).map(|lookup| Indexed::new(lookup, vtable));
        let mut checks = Vec::with_capacity(conditions.len());
        for condition in conditions {
            checks.push(match condition {
                Condition::Layout(..) => continue,
                Condition::Has(index, bounds) => {
                    Check::Within(index.as_ref().map(indexed).transpose()?, bounds.clone().into())
                }
                Condition::In(_, ranges) if ranges.len() > VALUES_MAX => {
                    return Err(invalid(format!(
                        "`any_of` has more than {VALUES_MAX} values: use fewer, or `matching`"
                    )));
                }
                Condition::In(index, ranges) => Check::Within(index.as_ref().map(indexed).transpose()?, ranges.clone()),
                Condition::Not(conditions) => Check::not(Check::all(conditions, vtable, find)?),
                Condition::Refers(id, target) => {
                    Check::Refers(indexed(id)?, TargetCheck::new(vtable, *id, target)?.into())
                }
                #[cfg(feature = "search")]
                Condition::Phrase(id, phrase) => Check::Phrase(find(*id)?, phrase.clone()),
                #[cfg(not(feature = "search"))]
                Condition::Phrase(..) => {
                    return Err(invalid("the node has no index of words: update the nodes first".to_owned()));
                }
            });
        }
        Ok(checks)
    }

    /// Returns `true` only if a record fails this check, and one field of its value shows that without decoding.
    #[inline]
    pub fn plainly_rejects(&self, value: &[u8]) -> bool {
        let Check::Within(Some(index), ranges) = self else { return false };
        index.with_plain_key(value, |key| key.is_some_and(|key| ranges.contains(key))) == Some(false)
    }

    /// Recognizes an `or`, for which there may be indexes.
    fn not(checks: Vec<Check>) -> Check {
        if checks.len() < 2 {
            return Check::Not(checks);
        }
        let negated = |check| if let Check::Not(checks) = check { checks } else { vec![Check::Not(vec![check])] };
        Check::Any(checks.into_iter().map(negated).collect())
    }
}

impl TargetCheck {
    fn new(vtable: &RecordVtable, index: IndexId, target: &Target) -> Result<TargetCheck> {
        let declared = vtable.versions().find_map(|version| version.index_or_filter(index));
        let Some((reference, record)) = declared.and_then(|index| index.reference).zip(target.record) else {
            let name = declared.map_or("?", |index| index.name);
            return Err(invalid(format!(
                "`{name}` of `{}` does not refer to the type in `matching`: declare it with `references`, or pass a query of its target",
                vtable.name
            )));
        };

        if target.is_cut {
            let reason = "the query in `matching` cannot have a limit, an offset or a start: run it first, and pass its keys to `any_of`";
            return Err(invalid(reason.to_owned()));
        }

        let vtable = (reference.vtable)();
        if target.version > Some(vtable.version) {
            return Err(invalid(format!(
                "the node has an earlier version of `{}`: update the nodes first",
                vtable.name
            )));
        }
        let plan = Plan { conditions: target.conditions.clone(), version: target.version, ..Plan::all(record) };
        Ok(TargetCheck { selector: Selector::new(&plan, vtable)?, plan })
    }
}

/// One record, while it is checked.
pub(super) struct Checked<'r> {
    name: &'static str,
    key: &'r [u8],
    value: &'r [u8],
    keys: LazyKeys<'r>,
    follow: Follow<'r>,
}

impl<'r> Checked<'r> {
    #[inline]
    pub(super) fn new(vtable: &'r RecordVtable, key: &'r [u8], value: &'r [u8], follow: Follow<'r>) -> Self {
        Checked { name: vtable.name, key, value, keys: LazyKeys::new(vtable, value), follow }
    }

    pub(super) fn meets(&mut self, checks: &[Check]) -> Result<bool> {
        for check in checks {
            if !self.meets_one(check)? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    fn meets_one(&mut self, check: &Check) -> Result<bool> {
        let name = self.name;
        let undecodable = |reason| Error::Codec { record: name.to_owned(), reason };
        match check {
            Check::Within(None, ranges) => Ok(ranges.contains(self.key)),
            Check::Within(Some(index), ranges) => {
                if let Some(is_within) =
                    index.with_plain_key(self.value, |key| key.is_some_and(|key| ranges.contains(key)))
                {
                    return Ok(is_within);
                }
                Ok(self.keys.get(index.lookup).map_err(undecodable)?.iter().any(|key| ranges.contains(key)))
            }
            Check::Not(checks) => Ok(!self.meets(checks)?),
            Check::Any(branches) => any(branches, |checks| self.meets(checks)),
            Check::Refers(index, target) => {
                let follow = self.follow;
                any(self.keys.get(index.lookup).map_err(undecodable)?, |key| follow(target, key))
            }
            #[cfg(feature = "search")]
            Check::Phrase(lookup, phrase) => self.keys.has_phrase(*lookup, phrase).map_err(undecodable),
        }
    }
}

fn any<T>(items: &[T], mut holds: impl FnMut(&T) -> Result<bool>) -> Result<bool> {
    for item in items {
        if holds(item)? {
            return Ok(true);
        }
    }
    Ok(false)
}
