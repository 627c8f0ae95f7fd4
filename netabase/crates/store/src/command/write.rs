//! The write of one record.

use std::fmt;

use bytes::{Bytes, BytesMut};
use serde::{Deserialize, Serialize};

use super::wire::{put_bytes, take_bytes};
use crate::schema::{Catalog, RecordId};

/// The upper limit of `record_bytes_max`: a promise may carry every open round, and must fit into one frame.
pub const RECORD_BYTES_CEILING: usize = 16 << 20;

/// A write to one record and its index rows.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Write {
    /// Stores the record that `value` encodes, and replaces the one with the same key.
    Put { record: RecordId, value: Bytes },
    /// Stores the record that `value` encodes, and is refused if there is one with the same key.
    Insert { record: RecordId, value: Bytes },
    /// Removes the record under `key`.
    Remove { record: RecordId, key: Bytes },
    /// Removes several records at once, so that references among them do not count. From protocol level 3 on.
    RemoveAll { record: RecordId, keys: Bytes },
    /// Decides the large removal with this ticket. From protocol level 3 on.
    RemoveMarked { record: RecordId, ticket: Bytes },
    /// Replaces a record by `value`, which lacks its references to the records that the next removal takes. Only members write
    /// this, and only for a schema with `clear`, which no program below protocol level 3 can have.
    Clear { record: RecordId, value: Bytes },
}

/// Identifies a request that the caller may repeat. All repetitions return the outcome of the first one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct RequestId(pub [u8; 16]);

impl Write {
    /// Fails if the check of this program refuses the record.
    pub fn check(&self, catalog: &Catalog) -> Result<(), crate::Error> {
        super::Refusal::of_check(self, catalog).map_or(Ok(()), |refusal| Err(refusal.into_error(catalog)))
    }

    pub fn remove_all(record: RecordId, keys: &[impl AsRef<[u8]>]) -> Write {
        let mut joined = BytesMut::new();
        for key in keys {
            put_bytes(&mut joined, key.as_ref());
        }
        Write::RemoveAll { record, keys: joined.freeze() }
    }

    /// Returns the keys that a removal names. An incomplete one ends the list.
    pub fn removed_keys(&self) -> impl Iterator<Item = Bytes> + use<> {
        let only = if let Write::Remove { key, .. } = self { Some(key.clone()) } else { None };
        let mut rest = if let Write::RemoveAll { keys, .. } = self { keys.clone() } else { Bytes::new() };
        only.into_iter().chain(std::iter::from_fn(move || take_bytes(&mut rest).ok()))
    }

    /// Whether the write concerns one record that the caller has named. Eventually consistent records have no other writes.
    pub fn is_plain(&self) -> bool {
        matches!(self, Write::Put { .. } | Write::Insert { .. } | Write::Remove { .. })
    }

    pub fn record(&self) -> RecordId {
        match self {
            Write::Put { record, .. }
            | Write::Insert { record, .. }
            | Write::Remove { record, .. }
            | Write::RemoveAll { record, .. }
            | Write::RemoveMarked { record, .. }
            | Write::Clear { record, .. } => *record,
        }
    }

    /// Returns the key of its record. `None` if it has several, or if this program cannot decode it.
    pub fn key(&self, catalog: &Catalog) -> Option<Bytes> {
        match self {
            Write::Remove { key, .. } => Some(key.clone()),
            _ => Some(catalog.record(self.record())?.stored_rows(self.value()?).ok()?.1.key.into()),
        }
    }

    /// Returns the new value. `None` if the write removes the record.
    pub fn value(&self) -> Option<&[u8]> {
        match self {
            Write::Put { value, .. } | Write::Insert { value, .. } | Write::Clear { value, .. } => Some(value),
            Write::Remove { .. } | Write::RemoveAll { .. } | Write::RemoveMarked { .. } => None,
        }
    }

    /// Returns the value, or the key to be removed.
    pub fn payload(&self) -> &Bytes {
        match self {
            Write::Put { value, .. } | Write::Insert { value, .. } | Write::Clear { value, .. } => value,
            Write::Remove { key, .. } => key,
            Write::RemoveAll { keys, .. } => keys,
            Write::RemoveMarked { ticket, .. } => ticket,
        }
    }

    /// Returns the size of the value or key.
    pub fn payload_bytes(&self) -> usize {
        self.payload().len()
    }
}

impl fmt::Debug for Write {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (name, record) = match self {
            Write::Put { record, .. } => ("Put", record),
            Write::Insert { record, .. } => ("Insert", record),
            Write::Remove { record, .. } => ("Remove", record),
            Write::RemoveAll { record, .. } => ("RemoveAll", record),
            Write::RemoveMarked { record, .. } => ("RemoveMarked", record),
            Write::Clear { record, .. } => ("Clear", record),
        };
        f.debug_struct(name).field("record", record).field("bytes", &self.payload_bytes()).finish()
    }
}
