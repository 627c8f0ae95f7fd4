//! The order of a query with `then_by`.

use serde::{Deserialize, Serialize};

use super::{After, IndexId, IndexKeys, Indexed, KeyForm};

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

/// A field of an order, with its index looked up.
#[derive(Clone, Copy, Debug)]
pub struct SortField {
    /// `None` for the key.
    pub index: Option<Indexed>,
    /// Whether it runs against the direction of the plan.
    pub is_opposite: bool,
}

impl SortField {
    /// This decides last in each order.
    pub const KEY: SortField = SortField { index: None, is_opposite: false };
}

/// Joins the keys of a record into bytes that sort like it. `fields` has its keys in each index, and whether that one is opposite.
///
/// No key is the beginning of another one, so inverted bytes have the opposite order.
pub(super) fn joined(fields: impl IntoIterator<Item = (IndexKeys, bool)>, reverse: bool) -> Vec<u8> {
    let mut joined = Vec::new();
    for (keys, is_opposite) in fields {
        append(&mut joined, counted(&keys, reverse != is_opposite), is_opposite);
    }
    joined
}

/// Returns the one of a record's keys that comes first.
pub(super) fn counted(keys: &[Vec<u8>], descends: bool) -> Option<&[u8]> {
    if descends { keys.last() } else { keys.first() }.map(Vec::as_slice)
}

/// Adds one field to a joined key.
pub(super) fn append(joined: &mut Vec<u8>, key: Option<&[u8]>, is_opposite: bool) {
    let start = joined.len();
    joined.push(u8::from(key.is_some()));
    joined.extend_from_slice(key.unwrap_or_default());
    if is_opposite {
        invert(&mut joined[start..]);
    }
}

fn invert(bytes: &mut [u8]) {
    bytes.iter_mut().for_each(|byte| *byte = !*byte);
}

/// Removes a field that is not opposite from the front of a joined key. Returns its key, which is empty if the record has none.
pub fn take_field<'k>(joined: &mut &'k [u8], form: &KeyForm) -> Option<&'k [u8]> {
    let length = match joined.split_off_first()? {
        0 => 0,
        1 => form.length_in(joined)?,
        _ => return None,
    };
    joined.split_off(..length)
}

/// The last fields of an order, as the order of a plan of its own.
#[derive(Debug)]
pub struct Rest {
    /// The first one is not opposite. Empty for the order of the keys.
    pub fields: Vec<SortField>,
    /// Whether that plan has the other direction.
    pub is_turned: bool,
}

impl Rest {
    pub fn new(last: &[SortField]) -> Rest {
        let first = last.first().unwrap_or(&SortField::KEY);
        let is_turned = first.is_opposite;
        let fields = match first.index {
            None => Vec::new(),
            // The keys still decide in the direction of the whole order.
            Some(_) if is_turned => {
                let turned = |field: &SortField| SortField { is_opposite: !field.is_opposite, ..*field };
                last.iter().chain([&SortField::KEY]).map(turned).collect()
            }
            Some(_) => last.to_vec(),
        };
        Rest { fields, is_turned }
    }

    /// Returns the position of a record in this order. `joined` is the part of its joined key that has the last fields.
    pub fn position(&self, joined: &[u8], key: &[u8]) -> After {
        let mut index_key = match self.fields[..] {
            [] => return After::Key(key.to_vec()),
            [_] => joined.get(1..).unwrap_or_default().to_vec(),
            _ => joined.to_vec(),
        };
        if self.is_turned {
            append(&mut index_key, Some(key), false);
            invert(&mut index_key);
        }
        After::Row { index_key, key: key.to_vec() }
    }
}
