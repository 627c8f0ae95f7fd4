//! Queries as bytes: what the store executes, without the user's types.

use std::ops::Bound;

use serde::{Deserialize, Serialize};

use super::{Bounds, IndexId, RecordId};

/// The rows to read, as bounds on the encoded key, or on the index key if `index` is set.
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
        }
    }

    pub fn bounds(&self) -> Bounds {
        Bounds { lower: self.lower.clone(), upper: self.upper.clone() }
    }

    /// Returns the indexes and filters that the plan uses.
    pub fn indexes(&self) -> impl Iterator<Item = IndexId> {
        self.index.into_iter().chain(Condition::leaves(&self.conditions).into_iter().flatten())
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
}

impl Condition {
    /// Returns the number of steps in which a record is checked.
    pub(super) fn steps(conditions: &[Condition]) -> usize {
        let steps = |condition: &Condition| match condition {
            Condition::Has(..) => 1,
            Condition::Not(conditions) => 1 + Condition::steps(conditions),
            Condition::Layout(..) => 0,
        };
        conditions.iter().map(steps).sum()
    }

    /// Returns the index of each comparison.
    pub fn leaves(conditions: &[Condition]) -> Vec<Option<IndexId>> {
        let leaves = |condition: &Condition| match condition {
            Condition::Has(index, _) => vec![*index],
            Condition::Not(conditions) => Condition::leaves(conditions),
            Condition::Layout(..) => Vec::new(),
        };
        conditions.iter().flat_map(leaves).collect()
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
}

impl From<Plan> for SentPlan {
    fn from(Plan { record, index, lower, upper, limit, reverse, after, conditions, version }: Plan) -> Self {
        let rest = match version {
            Some(version) => Rest::Versioned(after, conditions, version),
            None if conditions.is_empty() => after.map_or(Rest::None, Rest::After),
            None => Rest::Conditions(after, conditions),
        };
        SentPlan(record, index, Bounds { lower, upper }, limit, reverse, rest)
    }
}

impl From<SentPlan> for Plan {
    fn from(SentPlan(record, index, bounds, limit, reverse, rest): SentPlan) -> Self {
        let (after, conditions, version) = match rest {
            Rest::None => (None, Vec::new(), None),
            Rest::After(after) => (Some(after), Vec::new(), None),
            Rest::Conditions(after, conditions) => (after, conditions, None),
            Rest::Versioned(after, conditions, version) => (after, conditions, Some(version)),
        };
        Plan { limit, reverse, after, conditions, version, ..Plan::of(record, index, bounds) }
    }
}
