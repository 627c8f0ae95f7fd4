//! The conditions of a plan with their indexes looked up, and whether a record meets them.

use std::sync::Arc;

use super::compared::compared_by;

use super::condition::{Condition, ReferrerType, Target};
use super::lookup::{LazyKeys, Lookup};
use super::plain_field::PlainField;
use super::plan::Plan;
use super::record::RecordVtable;
use super::selector::{Selector, invalid};
use super::{Bounds, IndexId, IndexVtable, Ranges, RecordId, normal_form};
use crate::error::{Error, Result};

/// The most values in one `any_of`.
const VALUES_MAX: usize = 10_000;

/// A condition in its normal form (`normal_form.rs`). The cheap kinds sort first.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Check {
    /// A key in the index is in the ranges. Without an index, the key of the record is.
    Within(Option<Indexed>, Ranges),
    /// No key in the index is in the ranges.
    Outside(Indexed, Ranges),
    /// All checks of at least one of these lists are met.
    Any(Vec<Vec<Check>>),
    Linked(Arc<LinkCheck>),
    #[cfg(feature = "search")]
    Phrase(Lookup, String),
    /// Of a link or a phrase.
    Not(Box<Check>),
}

/// An index or a filter.
#[derive(Clone, Copy, Debug)]
pub struct Indexed {
    pub lookup: Lookup,
    /// Whether no record has several keys, in any version.
    pub has_one_key: bool,
    /// Whether each record has exactly one.
    pub is_dense: bool,
    pub(super) field: Option<&'static PlainField>,
}

compared_by!(Indexed, |index| index.lookup);

/// Selects the records at the other end of a reference, of which one must exist.
#[derive(Debug)]
pub struct LinkCheck {
    pub reference: Indexed,
    /// Whether the other records have the reference.
    pub is_backward: bool,
    pub plan: Plan,
    pub selector: Selector,
}

compared_by!(LinkCheck, |link| (link.reference, link.is_backward, link.plan.record, link.selector.checks()));

/// Returns whether the check selects the record with this key, or backwards one that refers to it.
pub type Follow<'f> = &'f dyn Fn(&LinkCheck, &[u8]) -> Result<bool>;

impl Indexed {
    pub fn new(lookup: Lookup, vtable: &RecordVtable) -> Indexed {
        // A tool does not know how the indexes are declared.
        let declared = lookup.declared(vtable).filter(|_| (vtable.format)().is_ok());
        let holds = |test: fn(&IndexVtable) -> bool| {
            let mut in_versions = vtable.versions().filter_map(|version| version.index_or_filter(lookup.id()));
            declared.is_some_and(test) && (vtable.before.is_none() || in_versions.all(test))
        };
        Indexed {
            lookup,
            has_one_key: holds(|index| index.many.is_none()),
            is_dense: holds(|index| index.is_dense),
            field: lookup.plain_field(vtable),
        }
    }

    /// Passes each key of a stored value to `visit`, in their order.
    #[inline]
    pub fn visit_keys(
        &self,
        vtable: &RecordVtable,
        value: &[u8],
        mut visit: impl FnMut(&[u8]) -> Result<()>,
    ) -> Result<()> {
        if let Some(visited) = self.with_plain_key(value, |key| key.map_or(Ok(()), &mut visit)) {
            return visited;
        }
        let keys = LazyKeys::new(vtable, value).take(self.lookup);
        keys.map_err(|reason| undecodable(vtable.name, reason))?.iter().try_for_each(|key| visit(key))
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
        Check::of_list(conditions, false, vtable, find)
    }

    /// Negations move down to the comparisons before any ranges are joined. So two of them leave no trace.
    fn of_list(
        conditions: &[Condition],
        is_negated: bool,
        vtable: &RecordVtable,
        find: &dyn Fn(IndexId) -> Result<Lookup>,
    ) -> Result<Vec<Check>> {
        let indexed = |id: &IndexId| find(*id).map(|lookup| Indexed::new(lookup, vtable));
        let mut parts = Vec::with_capacity(conditions.len());
        for condition in conditions {
            let check = match condition {
                Condition::Layout(..) => continue,
                Condition::Not(inner) => {
                    parts.push(Check::of_list(inner, !is_negated, vtable, find)?);
                    continue;
                }
                Condition::Has(index, bounds) => {
                    Check::in_range(index.as_ref().map(indexed).transpose()?, bounds, vtable)
                }
                Condition::In(_, ranges) if ranges.len() > VALUES_MAX => {
                    return Err(invalid(format!(
                        "`any_of` has more than {VALUES_MAX} values: use fewer, or `matching`"
                    )));
                }
                Condition::In(index, ranges) => Check::Within(index.as_ref().map(indexed).transpose()?, ranges.clone()),
                Condition::Refers(id, target) => {
                    Check::Linked(LinkCheck::forward(vtable, indexed(id)?, target)?.into())
                }
                Condition::ReferredBy(id, target, referrer) => {
                    Check::Linked(LinkCheck::backward(vtable, *id, target, *referrer)?.into())
                }
                Condition::Refused(reason) => return Err(invalid(reason.clone())),
                #[cfg(feature = "search")]
                Condition::Phrase(id, phrase) => Check::Phrase(find(*id)?, phrase.clone()),
                #[cfg(not(feature = "search"))]
                Condition::Phrase(..) => {
                    return Err(invalid("the node has no index of words: update the nodes first".to_owned()));
                }
            };
            parts.push(vec![if is_negated { check.negated() } else { check }]);
        }
        Ok(if is_negated { normal_form::any(parts.into_iter()) } else { normal_form::all(parts.into_iter().flatten()) })
    }

    /// Gives `5..6` the check of `5`.
    fn in_range(index: Option<Indexed>, bounds: &Bounds, vtable: &RecordVtable) -> Check {
        let declared = index
            .filter(|_| bounds.exact().is_none() && (vtable.format)().is_ok())
            .and_then(|index| index.lookup.declared(vtable));
        let only = declared.and_then(|index| bounds.single_key(&(index.form)()));
        Check::Within(index, only.map_or_else(|| bounds.clone(), |key| Bounds::only(key.to_vec())).into())
    }

    fn negated(self) -> Check {
        match self {
            Check::Within(Some(index), ranges) if !index.is_dense => Check::Outside(index, ranges),
            Check::Within(index, ranges) => Check::Within(index, ranges.others()),
            check => Check::Not(check.into()),
        }
    }
}

impl LinkCheck {
    fn forward(vtable: &RecordVtable, index: Indexed, target: &Target) -> Result<LinkCheck> {
        let declared = vtable.versions().find_map(|version| version.index_or_filter(index.lookup.id()));
        let Some((reference, record)) = declared.and_then(|index| index.reference).zip(target.record) else {
            let name = declared.map_or("?", |index| index.name);
            return Err(invalid(format!(
                "`{name}` of `{}` does not refer to the type in `matching`: declare it with `references`, or pass a query of its target",
                vtable.name
            )));
        };

        let (plan, selector) = other_end(record, (reference.vtable)(), target)?;
        Ok(LinkCheck { reference: index, is_backward: false, plan, selector })
    }

    fn backward(vtable: &RecordVtable, index: IndexId, target: &Target, referrer: ReferrerType) -> Result<LinkCheck> {
        let Some((record, referrer)) = target.record.zip(referrer.0) else {
            return Err(invalid(
                "the schema lacks the type in `referred_by`: add it, and update the nodes first".to_owned(),
            ));
        };
        let (plan, selector) = other_end(record, referrer, target)?;

        let leads_here = |lookup: &Lookup| {
            lookup.declared(referrer).and_then(|it| it.reference).is_some_and(|it| it.leads_to(vtable))
        };
        let Some(lookup) = Lookup::find(referrer, &plan, None, index, None).filter(leads_here) else {
            return Err(invalid(format!(
                "the index of `{}` in `referred_by` does not refer to `{}`: pass the `by_…` function of a field with `references`",
                referrer.name, vtable.name
            )));
        };
        Ok(LinkCheck { reference: Indexed::new(lookup, referrer), is_backward: true, plan, selector })
    }
}

fn other_end(record: RecordId, vtable: &RecordVtable, target: &Target) -> Result<(Plan, Selector)> {
    if target.version > Some(vtable.version) {
        return Err(invalid(format!("the node has an earlier version of `{}`: update the nodes first", vtable.name)));
    }
    let plan = Plan { conditions: target.conditions.clone(), version: target.version, ..Plan::all(record) };
    Selector::new(&plan, vtable).map(|selector| (plan, selector))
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
        match check {
            Check::Within(None, ranges) => Ok(ranges.contains(self.key)),
            Check::Within(Some(index), ranges) => self.has_key(index, |key| Ok(ranges.contains(key))),
            Check::Outside(index, ranges) => Ok(!self.has_key(index, |key| Ok(ranges.contains(key)))?),
            Check::Not(check) => Ok(!self.meets_one(check)?),
            Check::Any(branches) => any(branches, |checks| self.meets(checks)),
            Check::Linked(link) if link.is_backward => (self.follow)(link, self.key),
            Check::Linked(link) => {
                let follow = self.follow;
                self.has_key(&link.reference, |key| follow(link, key))
            }
            #[cfg(feature = "search")]
            Check::Phrase(lookup, phrase) => {
                self.keys.has_phrase(*lookup, phrase).map_err(|reason| undecodable(self.name, reason))
            }
        }
    }

    #[inline]
    fn has_key(&mut self, index: &Indexed, is_wanted: impl Fn(&[u8]) -> Result<bool>) -> Result<bool> {
        if let Some(has_key) = index.with_plain_key(self.value, |key| key.map_or(Ok(false), &is_wanted)) {
            return has_key;
        }
        any(self.keys.get(index.lookup).map_err(|reason| undecodable(self.name, reason))?, |key| is_wanted(key))
    }
}

fn undecodable(record: &str, reason: String) -> Error {
    Error::Codec { record: record.to_owned(), reason }
}

fn any<T>(items: &[T], mut holds: impl FnMut(&T) -> Result<bool>) -> Result<bool> {
    for item in items {
        if holds(item)? {
            return Ok(true);
        }
    }
    Ok(false)
}
