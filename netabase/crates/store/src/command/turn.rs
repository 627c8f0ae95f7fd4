//! How a transaction that keeps losing asks for its turn. From protocol level 5 on.

use bytes::{BufMut, Bytes, BytesMut};

use super::wire::{Undecodable, take};
use crate::schema::RecordId;

/// `apply` ignores this. The log only carries it to all nodes, which then delay other writes (`cluster/turns.rs`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TurnRequest {
    /// The number of its queue, which connects its commits within a session.
    pub queue: u64,
    /// If this commit has a conflict, writes to what it has read wait this long for the next one.
    pub hold_ms: u16,
    /// Writes to this type never wait, since they renew a lock that the transaction has checked.
    pub renewable: Option<RecordId>,
}

impl TurnRequest {
    /// With the tag before it.
    pub(super) const BYTES_MAX: usize = 1 + 8 + 2 + 1 + 4;

    pub(super) fn encode_into(self, out: &mut BytesMut) {
        out.put_u64(self.queue);
        out.put_u16(self.hold_ms);
        out.put_u8(self.renewable.is_some().into());
        if let Some(record) = self.renewable {
            out.put_u32(record.0);
        }
    }

    pub(super) fn decode(bytes: &mut Bytes) -> Result<TurnRequest, Undecodable> {
        let queue = u64::from_be_bytes(take(bytes)?);
        let hold_ms = u16::from_be_bytes(take(bytes)?);
        let renewable = match take(bytes)? {
            [0] => None,
            [1] => Some(RecordId(u32::from_be_bytes(take(bytes)?))),
            _ => return Err(Undecodable("an invalid tag before the renewable type")),
        };
        Ok(TurnRequest { queue, hold_ms, renewable })
    }
}
