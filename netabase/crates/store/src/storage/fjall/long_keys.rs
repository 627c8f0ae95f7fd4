//! Rows with keys that are too long for fjall, such as those of an index over long texts.
//!
//! fjall gets only the head of such a key, which is its first [`HEAD_BYTES`] bytes. The value holds all rows with this
//! head, in key order:
//!
//! ```text
//! [length of the rest of the key BE4][length of the value BE4][rest of the key][value]…
//! ```
//! A key is long if and only if it has at least as many bytes as a head. So no short key equals a head, and the order of
//! all rows is the order of fjall's keys. Rows with the same head may have 4 GiB together.

use std::collections::BTreeMap;
use std::ops::{Bound, RangeBounds};

use ::fjall::Slice;
use bytes::Bytes;

use crate::storage::engine::StoreError;

const HEAD_BYTES: usize = 32 << 10;

/// The values by the rest of their keys.
type Rests = BTreeMap<Bytes, Bytes>;

pub(super) fn is_long(key: &[u8]) -> bool {
    key.len() >= HEAD_BYTES
}

/// Returns the key under which fjall has the row.
pub(super) fn head(key: &[u8]) -> &[u8] {
    &key[..key.len().min(HEAD_BYTES)]
}

/// Returns a bound that includes the heads of all rows within this one.
pub(super) fn bound(bound: Bound<&[u8]>) -> Bound<&[u8]> {
    match bound {
        Bound::Included(key) | Bound::Excluded(key) if is_long(key) => Bound::Included(head(key)),
        bound => bound,
    }
}

/// Returns the value of a long key from the value of its head.
pub(super) fn find(key: &[u8], value: &[u8]) -> Result<Option<Bytes>, StoreError> {
    Ok(decode(value)?.remove(&key[HEAD_BYTES..]))
}

/// Returns the rows of a head that are within the bounds, in key order.
pub(super) fn within(
    bounds: &(Bound<Bytes>, Bound<Bytes>),
    head: &[u8],
    value: &[u8],
) -> Result<Vec<(Bytes, Bytes)>, StoreError> {
    let rows = decode(value)?.into_iter().map(|(rest, value)| (Bytes::from([head, &rest].concat()), value));
    Ok(rows.filter(|(key, _)| bounds.contains(key)).collect())
}

/// The long rows that a write changes, with all other rows that have the same heads.
#[derive(Default)]
pub(super) struct LongRows(BTreeMap<Bytes, Rests>);

impl LongRows {
    /// Puts or removes a row. `read` returns the current value of a head.
    pub(super) fn replace(
        &mut self,
        key: &Bytes,
        value: Option<Bytes>,
        read: impl FnOnce(&[u8]) -> Result<Option<Slice>, StoreError>,
    ) -> Result<(), StoreError> {
        let (head, rest) = (key.slice(..HEAD_BYTES), key.slice(HEAD_BYTES..));
        if !self.0.contains_key(&head) {
            let rests = read(&head)?.map(|value| decode(&value)).transpose()?;
            self.0.insert(head.clone(), rests.unwrap_or_default());
        }
        let rests = self.0.entry(head).or_default();
        match value {
            Some(value) => rests.insert(rest, value),
            None => rests.remove(&rest),
        };
        Ok(())
    }

    /// Returns the heads with their new values, and `None` for those without rows.
    pub(super) fn into_values(self) -> impl Iterator<Item = (Bytes, Option<Vec<u8>>)> {
        self.0.into_iter().map(|(head, rests)| (head, (!rests.is_empty()).then(|| encode(&rests))))
    }
}

fn encode(rests: &Rests) -> Vec<u8> {
    let mut encoded = Vec::new();
    for (rest, value) in rests {
        for part in [rest, value] {
            // Rows are smaller than 4 GiB: see `archive::ROW_BYTES_MAX`.
            encoded.extend_from_slice(&(part.len() as u32).to_be_bytes());
        }
        encoded.extend_from_slice(rest);
        encoded.extend_from_slice(value);
    }
    encoded
}

fn decode(mut encoded: &[u8]) -> Result<Rests, StoreError> {
    let mut rests = Rests::new();
    while !encoded.is_empty() {
        let row = split_row(&mut encoded);
        let (rest, value) = row.ok_or_else(|| StoreError::Damaged("a row with a long key is incomplete".to_owned()))?;
        rests.insert(rest, value);
    }
    Ok(rests)
}

fn split_row(encoded: &mut &[u8]) -> Option<(Bytes, Bytes)> {
    let mut length = || {
        let (length, others) = encoded.split_first_chunk()?;
        *encoded = others;
        Some(u32::from_be_bytes(*length) as usize)
    };
    let (rest_bytes, value_bytes) = (length()?, length()?);
    let (rest, others) = encoded.split_at_checked(rest_bytes)?;
    let (value, others) = others.split_at_checked(value_bytes)?;
    *encoded = others;
    Some((Bytes::copy_from_slice(rest), Bytes::copy_from_slice(value)))
}
