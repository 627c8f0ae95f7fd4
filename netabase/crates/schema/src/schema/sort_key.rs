//! The order of a query with `then_by`.

use serde::{Deserialize, Serialize};

use super::{IndexId, IndexKeys};

/// The direction in which [`Query::then_by`](super::Query::then_by) sorts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(clippy::exhaustive_enums, reason = "there is no third direction")]
pub enum SortDirection {
    /// Records without a value first, and then the smallest value.
    Ascending,
    /// The greatest value first, and records without a value last.
    Descending,
}

/// Decides among the records that are equal so far.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ThenBy {
    /// `None` for the key.
    pub index: Option<IndexId>,
    /// Whether it runs against the direction of the plan.
    pub is_opposite: bool,
}

/// Joins the keys of a record into bytes that sort like it. `fields` has its keys in each index, and whether that one is opposite.
///
/// No key is the beginning of another one, so inverted bytes have the opposite order.
pub(super) fn joined(fields: impl IntoIterator<Item = (IndexKeys, bool)>, reverse: bool) -> Vec<u8> {
    let mut joined = Vec::new();
    for (keys, is_opposite) in fields {
        let key = if reverse == is_opposite { keys.first() } else { keys.last() };
        let bytes = [u8::from(key.is_some())].into_iter().chain(key.into_iter().flatten().copied());
        joined.extend(bytes.map(|byte| if is_opposite { !byte } else { byte }));
    }
    joined
}
