//! Which call a request id was used for. From protocol level 5 on.

use bytes::{BufMut, Bytes, BytesMut};
use serde::{Deserialize, Serialize};

use super::wire::{Undecodable, take};
use super::write::Write;
use crate::schema::RecordId;

/// The bits of the tag before the hashes.
const HAS_FINGERPRINT: u8 = 1;
const HAS_ARGUMENTS: u8 = 2;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Call {
    pub kind: CallKind,
    pub hashes: CallHashes,
}

/// Tells two calls of one kind apart.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CallHashes {
    /// Of the bytes by which the application describes its request.
    pub fingerprint: Option<Fingerprint>,
    /// Of the keys and values that the application has passed. A closure has none. From protocol level 7 on.
    pub arguments: Option<Fingerprint>,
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

/// The hash of a part of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fingerprint([u8; 16]);

impl Fingerprint {
    pub fn of(bytes: &[u8]) -> Fingerprint {
        let hash = blake3::derive_key("netabase fingerprint v1", bytes);
        Fingerprint(std::array::from_fn(|at| hash[at]))
    }

    /// Returns one that also covers these bytes.
    #[must_use]
    pub fn and(self, bytes: &[u8]) -> Fingerprint {
        Fingerprint::of(&[&self.0[..], bytes].concat())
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

impl CallHashes {
    /// Two fingerprints decide alone, since a repetition may have a fresh time or UUID.
    pub fn repeats(self, first: CallHashes) -> bool {
        match (self.fingerprint.zip(first.fingerprint), self.arguments.zip(first.arguments)) {
            (Some((now, first)), _) | (None, Some((now, first))) => now == first,
            (None, None) => true,
        }
    }
}

impl Call {
    pub(super) const BYTES_MAX: usize = 1 + 4 + 1 + 2 * size_of::<Fingerprint>();

    pub(crate) fn repeats(self, first: Call) -> bool {
        self.kind == first.kind && self.hashes.repeats(first.hashes)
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

        let CallHashes { fingerprint, arguments } = self.hashes;
        out.put_u8(fingerprint.map_or(0, |_| HAS_FINGERPRINT) | arguments.map_or(0, |_| HAS_ARGUMENTS));
        for Fingerprint(hash) in [fingerprint, arguments].into_iter().flatten() {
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

        let [present] = take(bytes)?;
        if present & !(HAS_FINGERPRINT | HAS_ARGUMENTS) != 0 {
            return Err(Undecodable("an invalid tag before the hashes of a call"));
        }
        let fingerprint = if present & HAS_FINGERPRINT != 0 { Some(Fingerprint(take(bytes)?)) } else { None };
        let arguments = if present & HAS_ARGUMENTS != 0 { Some(Fingerprint(take(bytes)?)) } else { None };
        Ok(Call { kind, hashes: CallHashes { fingerprint, arguments } })
    }
}
