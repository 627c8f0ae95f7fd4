//! Queries as bytes: what the store executes, without the user's types.

use std::ops::Bound;

use serde::{Deserialize, Deserializer, Serialize};

use super::{Bounds, Condition, GroupOrder, IndexId, KeyForm, RecordId, Summand, ThenBy};
use crate::error::{Error, Result};

/// The records to read, as bounds on the encoded key, or on the index key if `index` is set. The node may find them through other rows.
///
/// `lower <= upper` always holds: an inverted range was replaced by an empty one. With an index, `Included(k)` as
/// `upper` includes every row with that index key. A record with several rows counts at the first one between the bounds.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Plan {
    pub record: RecordId,
    pub index: Option<IndexId>,
    pub lower: Bound<Vec<u8>>,
    pub upper: Bound<Vec<u8>>,
    #[serde(deserialize_with = "saturated_limit")]
    pub limit: Option<usize>,
    pub reverse: bool,
    pub after: Option<After>,
    /// Only the records that meet all of these count.
    pub conditions: Vec<Condition>,
    /// The version of the record type whose indexes and filters the plan names. `None` if it names none, or those of the version
    /// in which records are written, as a query in JSON does. With a version, an eventually consistent record keeps its
    /// retired fields.
    pub version: Option<u8>,
    /// The index or filter that sorts the records instead of `index`. A record without a key there has an empty one.
    pub order: Option<IndexId>,
    /// How many of the selected records are left out at the start.
    #[serde(deserialize_with = "saturated")]
    pub offset: usize,
    /// What sorts the records after `order`.
    pub then_by: Vec<ThenBy>,
    /// Only for a read of totals.
    pub totals: Option<Box<Totalled>>,
    /// A random number that the pages of one stream or snapshot share. The node then sorts once for all of them.
    pub reading: Option<u64>,
    /// Only for a read of groups: what sorts them before their values do.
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

/// The sender may have more bits than this machine.
fn saturated<'de, D: Deserializer<'de>>(deserializer: D) -> Result<usize, D::Error> {
    Ok(usize::try_from(u64::deserialize(deserializer)?).unwrap_or(usize::MAX))
}

fn saturated_limit<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<usize>, D::Error> {
    Ok(Option::<u64>::deserialize(deserializer)?.map(|limit| usize::try_from(limit).unwrap_or(usize::MAX)))
}
