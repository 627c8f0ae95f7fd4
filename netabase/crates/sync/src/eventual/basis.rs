//! What a write of an application builds on.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::local_copy::stored_times;
use super::row::{CurrentWrite, Generation, HybridTime};
use crate::command::{Refusal, Write};
use crate::error::Result;
use crate::schema::Catalog;
use crate::schema::ValueVersion;
use crate::storage::Rows;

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
    /// The insert of a record whose original cannot return.
    Copy,
}

impl Basis {
    /// Returns the refusal of a write by the check of this program. An update has only the changes to its merged fields, so its copy
    /// checks it after it has joined them.
    pub fn failed_check(&self, write: &Write, catalog: &Catalog) -> Option<Refusal> {
        let is_whole = !matches!(self, Basis::Stored(_)) || catalog.record(write.record())?.merged.is_none();
        if is_whole { Refusal::of_check(write, catalog) } else { None }
    }

    /// Returns whether the value of the write was made from a stored one.
    pub(super) fn has_read(&self) -> bool {
        matches!(self, Basis::Stored(_) | Basis::Restore(_))
    }

    pub fn map<V>(self, hash: impl FnOnce(Bytes) -> V) -> Basis<V> {
        match self {
            Basis::Nothing => Basis::Nothing,
            Basis::Stored(stored) => Basis::Stored(hash(stored)),
            Basis::Import => Basis::Import,
            Basis::Copy => Basis::Copy,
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
    /// When its plain fields were last changed.
    pub(super) changed_at: HybridTime,
}

/// What a program needs next to the value of a record, to restore it after a removal.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordFacts {
    pub identity: RecordIdentity,
    /// The plain fields, if a program with a later version has written them.
    pub later_fields: Option<Bytes>,
}

impl RecordFacts {
    /// Returns those of the current write to a key, for a program with this version of the record type.
    pub(super) fn of(rows: &dyn Rows, write: CurrentWrite, version: u8) -> Result<RecordFacts> {
        let changed_at = write.times(stored_times(rows, &write)?).last();
        Ok(RecordFacts {
            identity: RecordIdentity { version, generation: write.generation, changed_at },
            later_fields: write.original.filter(|written| ValueVersion::of(written) > version),
        })
    }
}
