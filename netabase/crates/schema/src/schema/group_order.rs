//! The order of groups by one of their totals.

use std::cmp::Ordering;

use serde::{Deserialize, Serialize};

use super::totals::{EncodedTotals, Sum};
use crate::error::Error;

/// The total by which [`Query::order_groups_by`](super::Query::order_groups_by) sorts. In JSON, it is the name in lower case.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum GroupOrder {
    /// The number of records. `count_by` has no other total.
    Count,
    /// The sum of the values, which must be numbers. It is zero for a group without values.
    Sum,
    /// The smallest value. Groups without values come first.
    Min,
    /// The greatest value. Groups without values come first.
    Max,
}

impl EncodedTotals {
    pub fn compare(&self, other: &EncodedTotals, order: GroupOrder) -> Ordering {
        match order {
            GroupOrder::Count => self.count.cmp(&other.count),
            GroupOrder::Sum => compare_sums(self.sum, other.sum),
            GroupOrder::Min => self.least().cmp(&other.least()),
            GroupOrder::Max => self.greatest().cmp(&other.greatest()),
        }
    }

    fn least(&self) -> Option<&[u8]> {
        self.ends.as_ref().map(|(min, _)| &min[..])
    }

    fn greatest(&self) -> Option<&[u8]> {
        self.ends.as_ref().map(|(_, max)| &max[..])
    }
}

/// The sums of one read have the same kind. The caller refuses an overflow.
fn compare_sums(one: Sum, other: Sum) -> Ordering {
    match (one, other) {
        (Sum::Integer(one), Sum::Integer(other)) => one.cmp(&other),
        (Sum::Float(one), Sum::Float(other)) => one.total_cmp(&other),
        (Sum::Decimal(whole, fraction), Sum::Decimal(other_whole, other_fraction)) => {
            (whole, fraction).cmp(&(other_whole, other_fraction))
        }
        _ => Ordering::Equal,
    }
}

/// The error for an `order_by` with another field than that of the groups, and for a `then_by`.
pub fn order_is_for_records(call: &'static str) -> Error {
    let reason = "`order_by` and `then_by` sort records, not groups: remove them. `order_groups_by` sorts groups by a \
                  total, and `count_by` groups by the index with which its query begins";
    Error::InvalidCall { call, reason: reason.to_owned() }
}
