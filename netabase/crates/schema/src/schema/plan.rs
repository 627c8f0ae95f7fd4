//! Queries as bytes: what the store executes, without the user's types.

use std::ops::Bound;

use serde::{Deserialize, Serialize};

use super::{Bounds, IndexId, Ranges, RecordId};

/// The records to read, as bounds on the encoded key, or on the index key if `index` is set. The node may find them through other rows.
///
/// `lower <= upper` always holds: an inverted range was replaced by an empty one. With an index, `Included(k)` as
/// `upper` includes every row with that index key. A record with several rows counts at the first one between the bounds.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "SentPlan", into = "SentPlan")]
pub struct Plan {
    pub record: RecordId,
    pub index: Option<IndexId>,
    pub lower: Bound<Vec<u8>>,
    pub upper: Bound<Vec<u8>>,
    pub limit: Option<usize>,
    pub reverse: bool,
    pub after: Option<After>,
    /// Only the records that meet all of these count. From protocol level 2 on.
    pub conditions: Vec<Condition>,
    /// The version of the record type whose indexes and filters the plan names. `None` if it names none, or those of the version
    /// in which records are written, as a query in JSON does. With a version, an eventually consistent record keeps its
    /// retired fields. From protocol level 3 on.
    pub version: Option<u8>,
    /// The index or filter that sorts the records instead of `index`. A record without a key there has an empty one. From protocol
    /// level 3 on, like the offset.
    pub order: Option<IndexId>,
    /// How many of the selected records are left out at the start.
    pub offset: usize,
}

impl Plan {
    /// Selects all records of a type, in the order of their keys.
    pub fn all(record: RecordId) -> Plan {
        Plan::of(record, None, Bounds::everything())
    }

    pub fn of(record: RecordId, index: Option<IndexId>, Bounds { lower, upper }: Bounds) -> Plan {
        Plan {
            record,
            index,
            lower,
            upper,
            limit: None,
            reverse: false,
            after: None,
            conditions: Vec::new(),
            version: None,
            order: None,
            offset: 0,
        }
    }

    pub fn bounds(&self) -> Bounds {
        Bounds { lower: self.lower.clone(), upper: self.upper.clone() }
    }

    /// Returns the indexes and filters that the plan uses.
    pub fn indexes(&self) -> impl Iterator<Item = IndexId> {
        self.index.into_iter().chain(self.order).chain(Condition::leaves(&self.conditions).into_iter().flatten())
    }

    /// Returns the index or filter whose keys are in the positions of the records.
    pub fn sorted_by(&self) -> Option<IndexId> {
        self.order.or(self.index)
    }

    /// Continues after a position that a read of this plan has reached, and that is therefore beyond the offset.
    pub fn continue_after(&mut self, position: Option<After>) {
        self.after = position;
        self.offset = 0;
    }

    /// Returns the plan without its order, its start and its end.
    #[must_use]
    pub fn whole(&self) -> Plan {
        Plan { limit: None, reverse: false, after: None, order: None, offset: 0, ..self.clone() }
    }

    /// Returns whether the plan has a part that protocol level 2 lacks, and without which its result would be another one.
    pub fn needs_third_level(&self) -> bool {
        let is_new = |condition: &Condition| matches!(condition, Condition::In(..) | Condition::Refers(..));
        self.order.is_some() || self.offset > 0 || self.conditions.iter().any(|condition| condition.has(&is_new))
    }

    /// Returns the plans whose rows have the groups of this one, in its direction. If its first condition lists values of its
    /// `order`, these are the groups.
    pub fn parts_to_group(&self) -> Vec<Plan> {
        let whole = Plan { reverse: self.reverse, ..self.whole() };
        let [Condition::In(listed, ranges), others @ ..] = &self.conditions[..] else { return vec![whole] };
        if self.index.is_some() || self.order.is_none() || *listed != self.order {
            return vec![whole];
        }

        let whole = Plan { index: *listed, conditions: others.to_vec(), ..whole };
        let part = |range: &Bounds| Plan { lower: range.lower.clone(), upper: range.upper.clone(), ..whole.clone() };
        if self.reverse { ranges.iter().rev().map(part).collect() } else { ranges.iter().map(part).collect() }
    }
}

/// A condition on a record, which the node that has the record evaluates.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Condition {
    /// One of its keys in this index or filter is between the bounds. With `None`, its own key is.
    Has(Option<IndexId>, Bounds),
    /// At least one of these conditions is not met.
    Not(Vec<Condition>),
    /// Always met. The bounds for this index or filter are keys with this [`layout`](super::KeyForm::layout).
    Layout(IndexId, u32),
    /// Like `Has`, for any of several ranges. From protocol level 3 on, like the next ones.
    In(Option<IndexId>, Ranges),
    /// One of the records to which this index refers meets the conditions of the target.
    Refers(IndexId, Target),
    /// A text behind this index of words has these letters in a row.
    Phrase(IndexId, String),
}

/// Conditions on the record at the other end of a reference.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Target {
    /// `None` if the conditions are those of a type to which the index does not refer.
    pub record: Option<RecordId>,
    /// As in a [`Plan`].
    pub version: Option<u8>,
    pub conditions: Vec<Condition>,
    /// Whether its query had a limit, an offset or a start. Without them, it would select more than the caller has meant.
    pub is_cut: bool,
}

impl Condition {
    /// Returns the number of steps in which a record is checked.
    pub(super) fn steps(conditions: &[Condition]) -> usize {
        let steps = |condition: &Condition| match condition {
            Condition::Has(..) | Condition::In(..) | Condition::Phrase(..) => 1,
            Condition::Not(conditions) | Condition::Refers(_, Target { conditions, .. }) => {
                1 + Condition::steps(conditions)
            }
            Condition::Layout(..) => 0,
        };
        conditions.iter().map(steps).sum()
    }

    /// Returns the index of each comparison.
    pub fn leaves(conditions: &[Condition]) -> Vec<Option<IndexId>> {
        let leaves = |condition: &Condition| match condition {
            Condition::Has(index, _) | Condition::In(index, _) => vec![*index],
            Condition::Refers(index, _) | Condition::Phrase(index, _) => vec![Some(*index)],
            Condition::Not(conditions) => Condition::leaves(conditions),
            Condition::Layout(..) => Vec::new(),
        };
        conditions.iter().flat_map(leaves).collect()
    }

    /// Returns the record types to which these conditions lead.
    pub fn targets(conditions: &[Condition]) -> Vec<RecordId> {
        let targets = |condition: &Condition| match condition {
            Condition::Not(conditions) => Condition::targets(conditions),
            Condition::Refers(_, target) => {
                target.record.into_iter().chain(Condition::targets(&target.conditions)).collect()
            }
            _ => Vec::new(),
        };
        conditions.iter().flat_map(targets).collect()
    }

    /// Returns whether this condition, or one inside it, is a wanted one.
    pub fn has(&self, is_wanted: &dyn Fn(&Condition) -> bool) -> bool {
        let inner = match self {
            Condition::Not(conditions) | Condition::Refers(_, Target { conditions, .. }) => &conditions[..],
            _ => &[],
        };
        is_wanted(self) || inner.iter().any(|condition| condition.has(is_wanted))
    }

    /// Returns whether the result depends on other records.
    pub fn crosses_reference(&self) -> bool {
        self.has(&|condition| matches!(condition, Condition::Refers(..)))
    }
}

/// Where a page starts: only rows after this one, in the direction of the query.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum After {
    /// After this primary key. With an index: after the row of the record that has this key now.
    Key(Vec<u8>),
    /// After this row of the index, whether or not it still exists.
    Row {
        /// The encoded index key.
        index_key: Vec<u8>,
        /// The encoded primary key.
        key: Vec<u8>,
    },
}

impl After {
    /// Returns the encoded primary key.
    pub fn key(&self) -> &[u8] {
        let (After::Key(key) | After::Row { key, .. }) = self;
        key
    }

    /// Returns the index key, which is empty if there is none, and the key. Positions sort like these pairs.
    pub fn keys(&self) -> (&[u8], &[u8]) {
        match self {
            After::Key(key) => (&[], key),
            After::Row { index_key, key } => (index_key, key),
        }
    }
}

/// A [`Plan`] on the wire.
#[derive(Serialize, Deserialize)]
struct SentPlan(RecordId, Option<IndexId>, Bounds, Option<usize>, bool, Rest);

/// The first two variants have the bytes of an `Option<After>`. So a member of the first protocol level reads a plan without
/// conditions, and refuses one with conditions instead of ignoring them.
#[derive(Serialize, Deserialize)]
enum Rest {
    None,
    After(After),
    Conditions(Option<After>, Vec<Condition>),
    Versioned(Option<After>, Vec<Condition>, u8),
    Arranged {
        after: Option<After>,
        conditions: Vec<Condition>,
        version: Option<u8>,
        order: Option<IndexId>,
        offset: usize,
    },
}

impl From<Plan> for SentPlan {
    fn from(
        Plan { record, index, lower, upper, limit, reverse, after, conditions, version, order, offset }: Plan,
    ) -> Self {
        let rest = match version {
            _ if order.is_some() || offset > 0 => Rest::Arranged { after, conditions, version, order, offset },
            Some(version) => Rest::Versioned(after, conditions, version),
            None if conditions.is_empty() => after.map_or(Rest::None, Rest::After),
            None => Rest::Conditions(after, conditions),
        };
        SentPlan(record, index, Bounds { lower, upper }, limit, reverse, rest)
    }
}

impl From<SentPlan> for Plan {
    fn from(SentPlan(record, index, bounds, limit, reverse, rest): SentPlan) -> Self {
        let plan = Plan { limit, reverse, ..Plan::of(record, index, bounds) };
        match rest {
            Rest::None => plan,
            Rest::After(after) => Plan { after: Some(after), ..plan },
            Rest::Conditions(after, conditions) => Plan { after, conditions, ..plan },
            Rest::Versioned(after, conditions, version) => Plan { after, conditions, version: Some(version), ..plan },
            Rest::Arranged { after, conditions, version, order, offset } => {
                Plan { after, conditions, version, order, offset, ..plan }
            }
        }
    }
}
