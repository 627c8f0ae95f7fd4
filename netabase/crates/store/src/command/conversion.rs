//! The values that the leader has converted to the active version of their record type.
//!
//! A conversion runs the user's code, which may give other bytes on each node. So only the leader runs it, and the log
//! carries the result. Each result names the old value by its hash, not by its key. So it counts only for a row that still
//! has that value, and a key of any size takes no room.

use bytes::{BufMut, Bytes, BytesMut};

use super::transaction::TRANSACTION_OVERHEAD_BYTES;
use super::wire::{Undecodable, put_bytes, take, take_bytes};
use crate::schema::RecordId;

const HEAD_BYTES: usize = 4 + 1 + 8;
const VALUE_OVERHEAD_BYTES: usize = 32 + 1 + 4;

const _: () = assert!(
    HEAD_BYTES + VALUE_OVERHEAD_BYTES <= TRANSACTION_OVERHEAD_BYTES,
    "every record that a transaction can write must fit into a conversion"
);

/// The next step of a pass over the rows of a record type.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Conversion {
    pub record: RecordId,
    /// The version of the new values. The command has no effect while another version is active.
    pub version: u8,
    /// Records that have expired by then are removed and not converted.
    pub now_ms: u64,
    pub values: Vec<ConvertedValue>,
}

/// The result for one stored value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConvertedValue {
    old_hash: [u8; 32],
    /// The new value, or the reason why there is none.
    pub new: Result<Bytes, String>,
}

impl ConvertedValue {
    pub fn new(old: &[u8], new: Result<Bytes, String>) -> Self {
        ConvertedValue { old_hash: blake3::hash(old).into(), new }
    }

    /// Returns the encoded size.
    pub fn bytes(&self) -> usize {
        VALUE_OVERHEAD_BYTES + self.new.as_ref().map_or_else(String::len, Bytes::len)
    }
}

impl Conversion {
    /// Returns the result for this stored value, if the command has one.
    pub(crate) fn result_for(&self, old: &[u8]) -> Option<&Result<Bytes, String>> {
        let old_hash = blake3::hash(old);
        self.values.iter().find(|value| value.old_hash == *old_hash.as_bytes()).map(|value| &value.new)
    }

    /// Returns the encoded size.
    pub fn bytes(&self) -> usize {
        HEAD_BYTES + self.values.iter().map(ConvertedValue::bytes).sum::<usize>()
    }

    pub(super) fn encode_into(&self, out: &mut BytesMut) {
        out.put_u32(self.record.0);
        out.put_u8(self.version);
        out.put_u64(self.now_ms);
        for ConvertedValue { old_hash, new } in &self.values {
            out.put_slice(old_hash);
            out.put_u8(new.is_err().into());
            put_bytes(out, new.as_ref().map_or_else(String::as_bytes, |value| &value[..]));
        }
    }

    pub(super) fn decode(mut bytes: Bytes) -> Result<Conversion, Undecodable> {
        let record = RecordId(u32::from_be_bytes(take(&mut bytes)?));
        let [version] = take(&mut bytes)?;
        let now_ms = u64::from_be_bytes(take(&mut bytes)?);
        let mut values = Vec::new();
        while !bytes.is_empty() {
            let old_hash = take(&mut bytes)?;
            let new = match (take(&mut bytes)?, take_bytes(&mut bytes)?) {
                ([0], value) => Ok(value),
                ([1], reason) => Err(String::from_utf8(reason.into()).map_err(|_| Undecodable("an invalid text"))?),
                _ => return Err(Undecodable("an unknown result of a conversion")),
            };
            values.push(ConvertedValue { old_hash, new });
        }
        Ok(Conversion { record, version, now_ms, values })
    }
}
