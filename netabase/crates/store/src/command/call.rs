//! Which call a request id was used for. From protocol level 5 on.
//!
//! Keys and values are no part of it, since a valid repetition may have a fresh time or UUID.

use bytes::{BufMut, Bytes, BytesMut};
use serde::{Deserialize, Serialize};

use super::wire::{Undecodable, take};
use super::write::Write;
use crate::schema::RecordId;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Call {
    pub kind: CallKind,
    pub fingerprint: Option<Fingerprint>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CallKind {
    Transaction,
    Put(RecordId),
    Insert(RecordId),
    Remove(RecordId),
    Update(RecordId),
    Create(RecordId),
}

/// The hash of the bytes by which an application describes its request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fingerprint([u8; 16]);

impl Fingerprint {
    pub fn of(bytes: &[u8]) -> Fingerprint {
        let hash = blake3::derive_key("netabase fingerprint v1", bytes);
        Fingerprint(std::array::from_fn(|at| hash[at]))
    }
}

impl CallKind {
    pub fn of(write: &Write) -> CallKind {
        match write {
            Write::Put { .. } | Write::Clear { .. } => CallKind::Put(write.record()),
            Write::Insert { .. } => CallKind::Insert(write.record()),
            Write::Remove { .. } | Write::RemoveAll { .. } | Write::RemoveMarked { .. } => {
                CallKind::Remove(write.record())
            }
        }
    }
}

impl Call {
    pub(super) const BYTES_MAX: usize = 1 + 4 + 1 + size_of::<Fingerprint>();

    /// A missing fingerprint matches each one: the release that adds them may repeat the calls of its predecessor.
    pub(crate) fn repeats(self, first: Call) -> bool {
        self.kind == first.kind && self.fingerprint.zip(first.fingerprint).is_none_or(|(now, first)| now == first)
    }

    pub(super) fn encode_into(self, out: &mut BytesMut) {
        let (tag, record) = match self.kind {
            CallKind::Transaction => (0, RecordId(0)),
            CallKind::Put(record) => (1, record),
            CallKind::Insert(record) => (2, record),
            CallKind::Remove(record) => (3, record),
            CallKind::Update(record) => (4, record),
            CallKind::Create(record) => (5, record),
        };
        out.put_u8(tag);
        out.put_u32(record.0);

        out.put_u8(self.fingerprint.is_some().into());
        if let Some(Fingerprint(hash)) = self.fingerprint {
            out.put_slice(&hash);
        }
    }

    pub(super) fn decode(bytes: &mut Bytes) -> Result<Call, Undecodable> {
        let [tag] = take(bytes)?;
        let record = RecordId(u32::from_be_bytes(take(bytes)?));
        let kind = match tag {
            0 if record == RecordId(0) => CallKind::Transaction,
            1 => CallKind::Put(record),
            2 => CallKind::Insert(record),
            3 => CallKind::Remove(record),
            4 => CallKind::Update(record),
            5 => CallKind::Create(record),
            _ => return Err(Undecodable("an unknown kind of call")),
        };

        let fingerprint = match take(bytes)? {
            [0] => None,
            [1] => Some(Fingerprint(take(bytes)?)),
            _ => return Err(Undecodable("an invalid tag before the fingerprint")),
        };
        Ok(Call { kind, fingerprint })
    }
}
