//! What a write of an application builds on.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::row::Generation;

/// `V` is a stored value, or its hash in a message.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Basis<V = Bytes> {
    /// A put, an insert or a removal.
    Nothing,
    /// An update. This must still be the stored value, or the write is refused with `Refusal::Conflict`.
    Stored(V),
    /// The insert of a record that this database may have had before.
    Import,
    /// The insert that undoes the removal of this record.
    Restore(RecordIdentity),
    /// The insert of a move. It also removes the record under this key, which must still have this value.
    Move { key: Bytes, stored: V },
}

impl Basis {
    /// Returns whether the value of the write was made from a stored one.
    pub(super) fn has_read(&self) -> bool {
        matches!(self, Basis::Stored(_) | Basis::Restore(_))
    }

    pub fn map<V>(self, hash: impl FnOnce(Bytes) -> V) -> Basis<V> {
        match self {
            Basis::Nothing => Basis::Nothing,
            Basis::Stored(stored) => Basis::Stored(hash(stored)),
            Basis::Import => Basis::Import,
            Basis::Restore(identity) => Basis::Restore(identity),
            Basis::Move { key, stored } => Basis::Move { key, stored: hash(stored) },
        }
    }
}

/// Tells a record from the others that its key has had.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordIdentity {
    /// The record version of the program that has read it.
    pub(super) version: u8,
    /// Only a record with merged fields has one.
    pub(super) generation: Option<Generation>,
}

/// What a program needs next to the value of a record, to restore it after a removal.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordFacts {
    pub identity: RecordIdentity,
    /// The plain fields, if a program with a later version has written them.
    pub later_fields: Option<Bytes>,
}
