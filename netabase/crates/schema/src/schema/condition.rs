//! The tree of conditions that each spelling of a query becomes. A list of them stands for their `and`.

use serde::{Deserialize, Serialize};

use super::{Bounds, IndexId, Ranges, RecordId, RecordVtable};

/// A condition on a record, which the node that has the record evaluates.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Condition {
    /// One of its keys in this index or filter is between the bounds. With `None`, its own key is.
    Has(Option<IndexId>, Bounds),
    /// At least one of these conditions is not met.
    Not(Vec<Condition>),
    /// Always met. The bounds for this index or filter are keys with this [`layout`](super::KeyForm::layout).
    Layout(IndexId, u32),
    /// Like `Has`, for any of several ranges.
    In(Option<IndexId>, Ranges),
    /// One of the records to which this index refers meets the conditions of the target.
    Refers(IndexId, Target),
    /// A text behind this index of words has these letters in a row.
    Phrase(IndexId, String),
    /// A record that meets the conditions of the target refers to this one, in this index of its own.
    ReferredBy(IndexId, Target, #[serde(skip)] ReferrerType),
    /// Makes the query fail with this reason. The functions that build a query return no errors, so the call that runs it does.
    Refused(String),
}

/// The record type of the target of [`Condition::ReferredBy`] in this program. Whoever receives a plan must look it up.
#[derive(Clone, Copy, Debug, Default)]
pub struct ReferrerType(pub Option<&'static RecordVtable>);

/// It follows from the target.
impl PartialEq for ReferrerType {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Eq for ReferrerType {}

/// Conditions on the record at the other end of a reference.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Target {
    /// `None` if the conditions are those of a type to which the index does not refer.
    pub record: Option<RecordId>,
    /// As in a [`Plan`](super::Plan).
    pub version: Option<u8>,
    pub conditions: Vec<Condition>,
}

impl Condition {
    /// Returns the number of comparisons with which a record is checked.
    pub(super) fn comparisons(conditions: &[Condition]) -> usize {
        let comparisons = |condition: &Condition| match condition {
            Condition::Layout(..) => 0,
            Condition::Not(inner) => Condition::comparisons(inner).max(1),
            _ => 1 + Condition::comparisons(condition.inner()),
        };
        conditions.iter().map(comparisons).sum()
    }

    /// Returns how many conditions there are of any kind, but for layouts.
    pub(super) fn nodes(conditions: &[Condition]) -> usize {
        conditions
            .iter()
            .filter(|it| !matches!(it, Condition::Layout(..)))
            .map(|it| 1 + Condition::nodes(it.inner()))
            .sum()
    }

    /// Returns the index of each comparison.
    pub fn leaves(conditions: &[Condition]) -> Vec<Option<IndexId>> {
        let leaves = |condition: &Condition| match condition {
            Condition::Has(index, _) | Condition::In(index, _) => vec![*index],
            Condition::Refers(index, _) | Condition::Phrase(index, _) => vec![Some(*index)],
            Condition::Not(conditions) => Condition::leaves(conditions),
            Condition::ReferredBy(..) => vec![None],
            Condition::Layout(..) | Condition::Refused(_) => Vec::new(),
        };
        conditions.iter().flat_map(leaves).collect()
    }

    /// Returns the record types to which these conditions lead.
    pub fn targets(conditions: &[Condition]) -> Vec<RecordId> {
        let targets = |condition: &Condition| match condition {
            Condition::Not(conditions) => Condition::targets(conditions),
            Condition::Refers(_, target) | Condition::ReferredBy(_, target, _) => {
                target.record.into_iter().chain(Condition::targets(&target.conditions)).collect()
            }
            _ => Vec::new(),
        };
        conditions.iter().flat_map(targets).collect()
    }

    /// Sets each [`ReferrerType`].
    pub fn find_referrers(conditions: &mut [Condition], find: &dyn Fn(RecordId) -> Option<&'static RecordVtable>) {
        for condition in conditions {
            match condition {
                Condition::Not(inner) => Condition::find_referrers(inner, find),
                Condition::Refers(_, target) => Condition::find_referrers(&mut target.conditions, find),
                Condition::ReferredBy(_, target, referrer) => {
                    *referrer = ReferrerType(target.record.and_then(find));
                    Condition::find_referrers(&mut target.conditions, find);
                }
                _ => {}
            }
        }
    }

    /// Returns the first wanted condition at any depth.
    pub(super) fn find<'c>(
        conditions: &'c [Condition],
        is_wanted: &dyn Fn(&Condition) -> bool,
    ) -> Option<&'c Condition> {
        conditions.iter().find_map(|it| if is_wanted(it) { Some(it) } else { Condition::find(it.inner(), is_wanted) })
    }

    fn inner(&self) -> &[Condition] {
        match self {
            Condition::Not(conditions) => conditions,
            Condition::Refers(_, target) | Condition::ReferredBy(_, target, _) => &target.conditions,
            _ => &[],
        }
    }

    /// Returns whether the result depends on other records.
    pub fn crosses_reference(&self) -> bool {
        matches!(self, Condition::Refers(..) | Condition::ReferredBy(..))
            || self.inner().iter().any(Condition::crosses_reference)
    }
}
