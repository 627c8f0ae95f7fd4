//! The stored value of a record with merged fields. The plain fields are separate, so that they keep their bytes when
//! contributions arrive, and nodes can exchange them alone.
//!
//! ```text
//! [value of the plain fields][codec(merged fields, each encoded)][length of the part before BE4]
//! ```
//! 0.1.5 and 0.1.6 have stored a *stamp* after the last field, which readers skip.

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;
use siphasher::sip::SipHasher13;

use super::{Merge, NewMergedFields};
use crate::error::Result;
use crate::schema::codec;

/// The first byte of a stamp. Each merged field begins with a number, and no number in bincode begins like that.
const STAMP_START: u8 = 0xff;

/// Splits a stored value into the value of the plain fields and the encoded merged fields.
pub(in crate::schema) fn split(value: &[u8]) -> Option<(&[u8], &[u8])> {
    let (parts, length) = value.split_last_chunk::<4>()?;
    parts.split_at_checked(parts.len().checked_sub(u32::from_be_bytes(*length) as usize)?)
}

/// Returns the value of the plain fields. It shares the memory of the stored value.
pub fn plain(value: &Bytes) -> Option<Bytes> {
    split(value).map(|(plain, _)| value.slice_ref(plain))
}

/// Identifies a key of a record type, on all platforms.
pub fn record_hash(record_type: &str, key: &[u8]) -> u64 {
    SipHasher13::new().hash(&[record_type.as_bytes(), &[0], key].concat())
}

/// Returns the value of a record with merged fields without its stamp. A damaged value stays as it is.
pub fn without_stamp(value: &Bytes) -> Bytes {
    let stamped = split(value).filter(|(_, list)| {
        codec::decode_slices(list).is_ok_and(|parts| parts.last().is_some_and(|last| last.starts_with(&[STAMP_START])))
    });
    let bare = stamped.and_then(|(plain, list)| {
        let mut parts = decode(list).ok()?;
        remove_stamp(&mut parts);
        joined(plain, &parts).ok()
    });
    bare.map_or_else(|| value.clone(), Bytes::from)
}

fn remove_stamp(parts: &mut Vec<Bytes>) {
    parts.pop_if(|part| part.starts_with(&[STAMP_START]));
}

/// Tells the versions of a stored value apart.
pub fn value_hash(value: &[u8]) -> u64 {
    xxhash_rust::xxh3::xxh3_64(value)
}

/// Returns the stored value with these plain fields and encoded merged fields.
pub(in crate::schema) fn joined(plain: &[u8], fields: &[Bytes]) -> Result<Vec<u8>, String> {
    let fields = encode(&fields)?;
    let length = u32::try_from(fields.len()).map_err(|_| "the merged fields take more than 4 GiB".to_owned())?;
    Ok([plain, &fields, &length.to_be_bytes()].concat())
}

/// Returns the value of the plain fields, and the encoded merged fields.
#[cfg(feature = "json")]
pub(in crate::schema) fn split_fields(value: &[u8]) -> Option<(&[u8], Vec<Bytes>)> {
    let (plain, fields) = split(value)?;
    let mut parts = decode(fields).ok()?;
    remove_stamp(&mut parts);
    Some((plain, parts))
}

/// Returns the encoded merged fields of a stored value.
pub(super) fn merged_parts(value: &[u8], fields: usize) -> Result<Vec<Bytes>, String> {
    let mut parts = decode(split(value).ok_or("the value has no merged fields")?.1)?;
    remove_stamp(&mut parts);
    one_per_field(parts, fields)
}

/// Returns the parts of a contribution.
pub(super) fn decode_parts(contribution: &[u8], fields: usize) -> Result<Vec<Bytes>, String> {
    one_per_field(decode(contribution)?, fields)
}

/// Returns a part for each merged field. Later versions add fields at the end, so this drops their parts, and adds empty
/// ones for the fields that the writer has lacked.
fn one_per_field(mut parts: Vec<Bytes>, fields: usize) -> Result<Vec<Bytes>, String> {
    if parts.is_empty() || parts.iter().any(Bytes::is_empty) {
        return Err("the value lacks a merged field".to_owned());
    }
    parts.resize(fields, Bytes::new());
    Ok(parts)
}

/// Returns whether a contribution has parts for fields of a later version.
pub fn has_later_fields(fields: NewMergedFields, contribution: &[u8]) -> bool {
    decode::<Vec<Bytes>>(contribution).is_ok_and(|parts| parts.len() > fields().len())
}

/// Returns whether one of those parts has a change. The kinds of their fields are unknown.
pub fn changes_later_fields(fields: NewMergedFields, contribution: &[u8]) -> bool {
    let has_change = |part: &Bytes| {
        // A counter is one number. In a text or a set without changes, only zeros follow the first one.
        let mut rest = &part[..];
        let first: u64 = codec::decode_from(&mut rest).unwrap_or(u64::MAX);
        if rest.is_empty() { first != 0 } else { rest.iter().any(|byte| *byte != 0) }
    };
    decode::<Vec<Bytes>>(contribution).is_ok_and(|parts| parts.iter().skip(fields().len()).any(has_change))
}

/// Decodes the value of a field. An empty part has the default.
pub(super) fn decode_field<F: Merge>(part: &[u8]) -> Result<F, String> {
    if part.is_empty() { Ok(F::default()) } else { decode(part) }
}

pub(super) fn encode(value: &impl Serialize) -> Result<Bytes, String> {
    codec::encode(value).map(Bytes::from).map_err(|error| error.to_string())
}

pub(super) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, String> {
    codec::decode(bytes).map_err(|error| error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The fixture of this format.
    #[test]
    fn stored_stamps_are_skipped() {
        let bare = Bytes::from_static(&[9, 1, 2, 4, 0, 0, 0, 0, 4]);
        let stamped = Bytes::from_static(&[9, 2, 2, 4, 0, 8, 0xff, 1, 22, 103, 202, 142, 3, 0, 0, 0, 0, 13]);

        assert_eq!([without_stamp(&stamped), without_stamp(&bare)], [bare.clone(), bare.clone()]);
        assert_eq!(merged_parts(&stamped, 2), merged_parts(&bare, 2));
    }
}
