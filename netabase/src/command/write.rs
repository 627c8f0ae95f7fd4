//! The write of one record.

use std::fmt;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::schema::RecordId;

/// The upper limit of `record_bytes_max`: a promise may carry every open round, and must fit into one frame.
pub(crate) const RECORD_BYTES_CEILING: usize = 16 << 20;

/// A write to one record and its index rows.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Write {
    /// Stores the record that `value` encodes, and replaces the one with the same key.
    Put { record: RecordId, value: Bytes },
    /// Stores the record that `value` encodes, and is refused if there is one with the same key.
    Insert { record: RecordId, value: Bytes },
    /// Removes the record under `key`.
    Remove { record: RecordId, key: Bytes },
}

/// Identifies a request that the caller may repeat. All repetitions return the outcome of the first one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub(crate) struct RequestId(pub(crate) [u8; 16]);

impl Write {
    pub(crate) fn record(&self) -> RecordId {
        match self {
            Write::Put { record, .. } | Write::Insert { record, .. } | Write::Remove { record, .. } => *record,
        }
    }

    /// Returns the new value. `None` if the write removes the record.
    pub(crate) fn value(&self) -> Option<&[u8]> {
        match self {
            Write::Put { value, .. } | Write::Insert { value, .. } => Some(value),
            Write::Remove { .. } => None,
        }
    }

    /// Returns the value, or the key to be removed.
    pub(crate) fn payload(&self) -> &Bytes {
        match self {
            Write::Put { value, .. } | Write::Insert { value, .. } => value,
            Write::Remove { key, .. } => key,
        }
    }

    /// Returns the size of the value or key.
    pub(crate) fn payload_bytes(&self) -> usize {
        self.payload().len()
    }
}

impl fmt::Debug for Write {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (name, record) = match self {
            Write::Put { record, .. } => ("Put", record),
            Write::Insert { record, .. } => ("Insert", record),
            Write::Remove { record, .. } => ("Remove", record),
        };
        f.debug_struct(name).field("record", record).field("bytes", &self.payload_bytes()).finish()
    }
}
