//! Queries as bytes: what the store executes, without the user's types.

use std::ops::Bound;

use serde::{Deserialize, Serialize};

use super::{Bounds, Condition, GroupOrder, IndexId, KeyForm, RecordId, Summand, ThenBy};
use crate::error::{Error, Result};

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
    /// What sorts the records after `order`. From protocol level 4 on, like the next ones.
    pub then_by: Vec<ThenBy>,
    /// Only for a read of totals.
    pub totals: Option<Box<Totalled>>,
    /// A random number that the pages of one stream or snapshot share. The node then sorts once for all of them.
    pub reading: Option<u64>,
    /// Only for a read of groups: what sorts them before their values do. From protocol level 5 on.
    pub group_order: Option<GroupOrder>,
}

/// The indexes or filters of a read of totals. `None` stands for the key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Totalled {
    pub of: Option<IndexId>,
    pub summand: Summand,
    /// What divides the records into groups, and the layout of its first fields. The limit and the offset then count groups.
    pub by: Option<(Option<IndexId>, KeyForm)>,
}

impl Totalled {
    fn indexes(&self) -> impl Iterator<Item = IndexId> {
        self.of.into_iter().chain(self.by.as_ref().and_then(|(index, _)| *index))
    }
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
            then_by: Vec::new(),
            totals: None,
            reading: None,
            group_order: None,
        }
    }

    pub fn bounds(&self) -> Bounds {
        Bounds { lower: self.lower.clone(), upper: self.upper.clone() }
    }

    /// Returns the indexes and filters that the plan uses.
    pub fn indexes(&self) -> impl Iterator<Item = IndexId> {
        let sorted = [self.index, self.order].into_iter().chain(self.then_by.iter().map(|then| then.index));
        sorted
            .chain(Condition::leaves(&self.conditions))
            .flatten()
            .chain(self.totals.iter().flat_map(|it| it.indexes()))
    }

    /// Returns those of them that it names outside of its conditions.
    pub fn fields_mut(&mut self) -> impl Iterator<Item = &mut IndexId> {
        let sorted =
            [&mut self.index, &mut self.order].into_iter().chain(self.then_by.iter_mut().map(|then| &mut then.index));
        let totalled = self
            .totals
            .as_deref_mut()
            .into_iter()
            .flat_map(|it| it.by.iter_mut().map(|(index, _)| index).chain([&mut it.of]));
        sorted.chain(totalled).flatten()
    }

    /// `form` returns the layout of an index or a filter in this program.
    #[must_use]
    pub fn with_totals(mut self, totalled: Totalled, form: impl Fn(IndexId) -> KeyForm) -> Plan {
        self.conditions.extend(totalled.indexes().map(|index| Condition::Layout(index, form(index).layout())));
        Plan { totals: Some(totalled.into()), ..self }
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
        Plan {
            limit: None,
            reverse: false,
            after: None,
            order: None,
            offset: 0,
            then_by: Vec::new(),
            group_order: None,
            ..self.clone()
        }
    }

    /// Fails if a part of the query cannot take effect.
    pub fn check_parts(&self) -> Result<()> {
        match Condition::find(&self.conditions, &|condition| matches!(condition, Condition::Refused(_))) {
            Some(Condition::Refused(reason)) => Err(Error::InvalidCall { call: "query", reason: reason.clone() }),
            _ => Ok(()),
        }
    }

    /// Like [`needs_third_level`](Self::needs_third_level).
    pub fn needs_fourth_level(&self) -> bool {
        !self.then_by.is_empty() || self.totals.is_some() || self.has_referrers()
    }

    fn has_referrers(&self) -> bool {
        Condition::find(&self.conditions, &|condition| matches!(condition, Condition::ReferredBy(..))).is_some()
    }

    /// Returns whether the plan has a part that protocol level 2 lacks, and without which its result would be another one.
    pub fn needs_third_level(&self) -> bool {
        let is_new = |condition: &Condition| matches!(condition, Condition::In(..) | Condition::Refers(..));
        self.order.is_some() || self.offset > 0 || Condition::find(&self.conditions, &is_new).is_some()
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
struct SentPlan(RecordId, Option<IndexId>, Bounds, Option<u64>, bool, Rest);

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
        offset: u64,
    },
    Extended {
        earlier: (Option<After>, Vec<Condition>, Option<u8>, Option<IndexId>, u64),
        then_by: Vec<ThenBy>,
        totals: Option<Box<Totalled>>,
        reading: Option<u64>,
    },
    Ranked {
        earlier: (Option<After>, Vec<Condition>, Option<u8>, Option<IndexId>, u64),
        extended: (Vec<ThenBy>, Option<Box<Totalled>>, Option<u64>),
        group_order: GroupOrder,
    },
}

impl From<Plan> for SentPlan {
    fn from(plan: Plan) -> Self {
        let Plan { record, index, lower, upper, limit, reverse, after, conditions, version, order, offset, .. } = plan;
        let Plan { then_by, totals, reading, group_order, .. } = plan;
        let limit = limit.map(|limit| if limit == usize::MAX { u64::MAX } else { limit as u64 });
        let offset = offset as u64;
        let rest = match (version, group_order) {
            (_, Some(group_order)) => Rest::Ranked {
                earlier: (after, conditions, version, order, offset),
                extended: (then_by, totals, reading),
                group_order,
            },
            _ if !then_by.is_empty() || totals.is_some() || reading.is_some() => {
                Rest::Extended { earlier: (after, conditions, version, order, offset), then_by, totals, reading }
            }
            _ if order.is_some() || offset > 0 => Rest::Arranged { after, conditions, version, order, offset },
            (Some(version), _) => Rest::Versioned(after, conditions, version),
            (None, _) if conditions.is_empty() => after.map_or(Rest::None, Rest::After),
            (None, _) => Rest::Conditions(after, conditions),
        };
        SentPlan(record, index, Bounds { lower, upper }, limit, reverse, rest)
    }
}

impl From<SentPlan> for Plan {
    fn from(SentPlan(record, index, bounds, limit, reverse, rest): SentPlan) -> Self {
        // The sender may have more bits than this machine.
        let saturated = |records| usize::try_from(records).unwrap_or(usize::MAX);
        let plan = Plan { limit: limit.map(saturated), reverse, ..Plan::of(record, index, bounds) };
        match rest {
            Rest::None => plan,
            Rest::After(after) => Plan { after: Some(after), ..plan },
            Rest::Conditions(after, conditions) => Plan { after, conditions, ..plan },
            Rest::Versioned(after, conditions, version) => Plan { after, conditions, version: Some(version), ..plan },
            Rest::Arranged { after, conditions, version, order, offset } => {
                Plan { after, conditions, version, order, offset: saturated(offset), ..plan }
            }
            Rest::Extended { earlier: (after, conditions, version, order, offset), then_by, totals, reading } => {
                Plan { after, conditions, version, order, offset: saturated(offset), then_by, totals, reading, ..plan }
            }
            Rest::Ranked { earlier: (after, conditions, version, order, offset), extended, group_order } => {
                let (then_by, totals, reading) = extended;
                let plan = Plan { then_by, totals, reading, group_order: Some(group_order), ..plan };
                Plan { after, conditions, version, order, offset: saturated(offset), ..plan }
            }
        }
    }
}
