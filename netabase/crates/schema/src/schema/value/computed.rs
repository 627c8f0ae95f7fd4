//! The computed index keys in a stored value.
//!
//! ```text
//! [the value without them][codec(the keys in each computed index)][length of the part before BE4]
//! ```
//! A function of the user, or a Unicode table, may differ between builds. So only the writer computes these keys. Each replica
//! takes them from the value, also to remove the rows later. In a *draft* the part is empty: a tool has written the value, and a
//! program with the Rust type must complete it.

use crate::schema::codec;
use crate::schema::index::{IndexKeys, IndexVtable, distinct};

pub(in crate::schema) fn append(value: &mut Vec<u8>, keys: Option<&[IndexKeys]>) {
    let start = value.len();
    if let Some(keys) = keys {
        codec::encode_into(&keys, value).expect("plain data always encodes");
    }
    // A larger value is refused for its size.
    value.extend(u32::try_from(value.len() - start).unwrap_or(u32::MAX).to_be_bytes());
}

/// Returns the value without the keys, and the encoded keys.
pub(in crate::schema) fn split(value: &[u8]) -> Result<(&[u8], &[u8]), String> {
    let split = value.split_last_chunk::<4>().and_then(|(parts, length)| {
        parts.split_at_checked(parts.len().checked_sub(u32::from_be_bytes(*length) as usize)?)
    });
    split.ok_or_else(|| "its computed index keys are damaged".to_owned())
}

/// Returns the keys that a value carries.
pub(in crate::schema) fn stored(value: &[u8]) -> Result<Vec<IndexKeys>, String> {
    let keys: Vec<IndexKeys> = codec::decode(split(value)?.1).map_err(|_| "it lacks its computed index keys")?;
    Ok(keys.into_iter().map(distinct).collect())
}

/// Puts the keys of the computed indexes into their places among those of all indexes.
pub(in crate::schema) fn fill(
    indexes: &[IndexVtable],
    index_keys: &mut [IndexKeys],
    computed: Vec<IndexKeys>,
) -> Result<(), String> {
    let mut computed = computed.into_iter();
    for (_, keys) in indexes.iter().zip(index_keys).filter(|(index, _)| index.is_computed) {
        *keys = computed.next().ok_or("it lacks some of its computed index keys")?;
    }
    Ok(())
}
