//! The tags of commands, and the steps that their encodings share. `encoded.rs` has the format.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::write::Write;
use crate::schema::{RecordId, codec};

pub(super) const OPEN: u8 = 1;
pub(super) const CLOSE: u8 = 2;
pub(super) const PUT: u8 = 3;
pub(super) const INSERT: u8 = 4;
pub(super) const REMOVE: u8 = 5;
pub(super) const TRANSACT: u8 = 6;
pub(super) const REFORM: u8 = 7;
pub(super) const SEAL: u8 = 8;
pub(super) const UPGRADE: u8 = 9;
pub(super) const EXPIRE: u8 = 10;
pub(super) const UPGRADE_AT: u8 = 11;
pub(super) const CONVERT: u8 = 12;
pub(super) const NUMBER: u8 = 13;
pub(super) const REMOVE_ALL: u8 = 14;
pub(super) const REMOVE_MARKED: u8 = 15;
pub(super) const CLEAR: u8 = 16;
pub(super) const NUMBERS: u8 = 17;
pub(super) const REMOVAL: u8 = 18;
pub(super) const PREPARE: u8 = 19;
pub(super) const OPEN_SECRET: u8 = 20;
pub(super) const ERASURE: u8 = 21;
pub(super) const MIGRATE: u8 = 22;
pub(super) const RULES: u8 = 23;
pub(super) const REQUESTS: u8 = 24;

/// The bytes are not a valid command or batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("not a command: {0}")]
pub struct Undecodable(pub &'static str);

pub(super) fn write_tag(write: &Write) -> u8 {
    match write {
        Write::Put { .. } => PUT,
        Write::Insert { .. } => INSERT,
        Write::Remove { .. } => REMOVE,
        Write::RemoveAll { .. } => REMOVE_ALL,
        Write::RemoveMarked { .. } => REMOVE_MARKED,
        Write::Clear { .. } => CLEAR,
    }
}

pub(super) fn write_from_tag(tag: u8, record: RecordId, payload: Bytes) -> Option<Write> {
    match tag {
        PUT => Some(Write::Put { record, value: payload }),
        INSERT => Some(Write::Insert { record, value: payload }),
        REMOVE => Some(Write::Remove { record, key: payload }),
        REMOVE_ALL => Some(Write::RemoveAll { record, keys: payload }),
        REMOVE_MARKED => Some(Write::RemoveMarked { record, ticket: payload }),
        CLEAR => Some(Write::Clear { record, value: payload }),
        _ => None,
    }
}

pub(super) fn take<const N: usize>(bytes: &mut Bytes) -> Result<[u8; N], Undecodable> {
    let head = *bytes.first_chunk::<N>().ok_or(Undecodable("unexpected end"))?;
    bytes.advance(N);
    Ok(head)
}

pub(super) fn put_bytes(out: &mut BytesMut, bytes: &[u8]) {
    out.put_u32(u32::try_from(bytes.len()).unwrap_or(u32::MAX));
    out.put_slice(bytes);
}

pub(super) fn take_bytes(bytes: &mut Bytes) -> Result<Bytes, Undecodable> {
    let length = u32::from_be_bytes(take(bytes)?) as usize;
    if length > bytes.len() {
        return Err(Undecodable("a field is longer than its command"));
    }
    Ok(bytes.split_to(length))
}

pub(super) fn to_codec(value: &impl Serialize) -> Vec<u8> {
    codec::encode(value).expect("plain data always encodes")
}

/// Accepts only the bytes that [`to_codec`] writes.
pub(super) fn from_codec<T: Serialize + DeserializeOwned>(bytes: &[u8]) -> Result<T, Undecodable> {
    codec::decode(bytes).ok().filter(|value| to_codec(value) == bytes).ok_or(Undecodable("an invalid step"))
}
