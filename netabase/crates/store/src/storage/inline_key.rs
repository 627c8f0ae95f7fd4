//! A key for large sorted maps. A short one lies in the node of the tree, so it costs no allocation and no cache miss.

use std::borrow::Borrow;
use std::cmp::Ordering;
use std::hash::{Hash, Hasher};
use std::ops::Deref;
use std::sync::Arc;

use bytes::Bytes;

use super::layout;
use crate::schema::{IndexId, RecordId};

/// Enough for a record with a UUID, and for an index row with two numbers.
const SHORT_BYTES_MAX: usize = 31;

/// The order is that of the bytes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InlineKey {
    /// The first bytes, filled up with zeros, and then their number.
    head: [u8; SHORT_BYTES_MAX + 1],
    /// The whole key, unless it is short.
    long: Option<Arc<[u8]>>,
}

impl InlineKey {
    pub(super) fn new(key: impl AsRef<[u8]>) -> Self {
        let key = key.as_ref();
        let length = key.len().min(SHORT_BYTES_MAX);
        let mut head = [0; SHORT_BYTES_MAX + 1];
        head[..length].copy_from_slice(&key[..length]);
        head[SHORT_BYTES_MAX] = length as u8;
        InlineKey { head, long: (key.len() > length).then(|| key.into()) }
    }

    /// Returns [`layout::record_key`] without its allocation.
    pub(crate) fn of_record(record: RecordId, key: &[u8]) -> Self {
        InlineKey::joined([&layout::record_prefix(record), key])
    }

    /// The same for [`layout::index_key`].
    pub(crate) fn of_index(record: RecordId, index: IndexId, index_key: &[u8], key: &[u8]) -> Self {
        InlineKey::joined([&layout::index_prefix(record, index), index_key, key])
    }

    #[inline]
    pub(super) fn joined<const PARTS: usize>(parts: [&[u8]; PARTS]) -> Self {
        if parts.iter().map(|part| part.len()).sum::<usize>() > SHORT_BYTES_MAX {
            return InlineKey::new(parts.concat());
        }

        let mut head = [0; SHORT_BYTES_MAX + 1];
        let mut length = 0;
        for part in parts {
            head[length..length + part.len()].copy_from_slice(part);
            length += part.len();
        }
        head[SHORT_BYTES_MAX] = length as u8;
        InlineKey { head, long: None }
    }

    pub(super) fn to_bytes(&self) -> Bytes {
        Bytes::copy_from_slice(self)
    }

    #[inline]
    fn head_numbers(&self) -> (u128, u128) {
        let (halves, _) = self.head.as_chunks();
        (u128::from_be_bytes(halves[0]), u128::from_be_bytes(halves[1]))
    }
}

impl From<Bytes> for InlineKey {
    fn from(key: Bytes) -> Self {
        InlineKey::new(key)
    }
}

impl Ord for InlineKey {
    #[inline]
    fn cmp(&self, other: &Self) -> Ordering {
        self.head_numbers().cmp(&other.head_numbers()).then_with(|| self.long.cmp(&other.long))
    }
}

impl PartialOrd for InlineKey {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Hash for InlineKey {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        (**self).hash(hasher);
    }
}

impl Deref for InlineKey {
    type Target = [u8];

    #[inline]
    fn deref(&self) -> &[u8] {
        self.long.as_deref().unwrap_or(&self.head[..usize::from(self.head[SHORT_BYTES_MAX])])
    }
}

impl Borrow<[u8]> for InlineKey {
    fn borrow(&self) -> &[u8] {
        self
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_of_any_length_keep_their_bytes_and_their_order() {
        let with_ends = |zeros| [&[][..], &[1], &[0, 0xff], &[0xff, 0]].map(|end| [&vec![0; zeros][..], end].concat());
        let keys = Vec::from_iter((0..SHORT_BYTES_MAX + 3).flat_map(with_ends));
        for one in &keys {
            assert_eq!(InlineKey::new(one)[..], one[..]);
            for other in &keys {
                assert_eq!(InlineKey::joined([one, other]), InlineKey::new([&one[..], other].concat()));
                assert_eq!(InlineKey::new(one).cmp(&InlineKey::new(other)), one.cmp(other), "{one:?}, {other:?}");
            }
        }
    }
}
