//! A hash of the records alone. Nodes with the same records have the same hash, whatever writes led to them.
//!
//! It covers the values as they were written, so it is also the same if the nodes run programs with different versions. Only
//! the merged fields of a record that a program cannot read are left out.

use bytes::Bytes;

use super::layout;
use crate::error::{Error, Result};
use crate::schema::merge;
use crate::storage::layout::{SPACE_RECORD, split_record_value};
use crate::storage::{Rows, StoreError, View};

pub(super) fn of(view: &View) -> Result<[u8; 32]> {
    let mut hasher = blake3::Hasher::new_derive_key("netabase content hash v2");
    let mut update = |bytes: &[u8]| {
        // The lengths separate the keys from the values.
        hasher.update(&(bytes.len() as u64).to_be_bytes());
        hasher.update(bytes);
    };
    // Both have the same order.
    let mut records = view.scan_prefix(&[SPACE_RECORD])?.peekable();
    for row in view.scan_prefix(&layout::timestamp_prefix())? {
        let (row_key, row) = row?;
        let write = layout::split_timestamp_value(&row).ok_or_else(damaged)?;
        let is_other = |(record_key, _): &(Bytes, Bytes)| record_key[1..] != row_key[1..];
        let record = records.next_if(|record| !record.as_ref().is_ok_and(is_other)).transpose()?;
        let value = match (write.original, record) {
            (Some(plain), Some((_, record))) if write.generation.is_some() => {
                let (_, joined) = split_record_value(&record).ok_or_else(damaged)?;
                let joined = merge::without_stamp(&joined);
                let converted = merge::plain(&joined).ok_or_else(damaged)?;
                [&plain[..], &joined[converted.len()..]].concat().into()
            }
            (Some(_), None) if is_in_trash(view, &row_key)? => continue,
            (Some(original), _) => original,
            // The round and the stamp differ between the nodes.
            (None, Some((_, record))) => {
                let (_, value) = split_record_value(&record).ok_or_else(damaged)?;
                if write.generation.is_some() { merge::without_stamp(&value) } else { value }
            }
            (None, None) => continue,
        };
        update(&row_key[1..]);
        update(&value);
    }
    Ok(*hasher.finalize().as_bytes())
}

fn is_in_trash(view: &View, timestamp_key: &Bytes) -> Result<bool> {
    let (record, key) = layout::split_timestamp_key(timestamp_key).ok_or_else(damaged)?;
    Ok(Rows::get(view, &layout::trash_key(record, &key))?.is_some())
}

fn damaged() -> Error {
    StoreError::Damaged("the eventually consistent records are damaged".to_owned()).into_error()
}
