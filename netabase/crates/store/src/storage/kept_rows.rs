//! Saves the second search for a row. A transaction notes or checks a record, returns it, and then replaces it.

use bytes::Bytes;

use super::inline_key::InlineKey;
use super::view::{Layers, Pending, Rows};
use crate::Error;

/// Beyond this size, no further row is loaded.
const BYTES_MAX: usize = 1 << 20;

/// Rows of one view, which never changes.
#[derive(Clone, Default)]
pub(super) struct KeptRows {
    rows: Pending,
    bytes: usize,
}

impl KeptRows {
    pub(super) fn load(&mut self, layers: &Layers, key: Bytes) -> Result<(), Error> {
        if self.bytes < BYTES_MAX {
            let row = layers.get(&key)?;
            self.bytes += key.len() + row.as_ref().map_or(0, Bytes::len);
            self.rows.insert(InlineKey::new(key), row);
        }
        Ok(())
    }

    /// Returns a row of `pending`, or else of the view.
    pub(super) fn get(&self, layers: &Layers, pending: &Pending, key: &[u8]) -> Result<Option<Bytes>, Error> {
        match self.rows.get(key) {
            Some(kept) => Ok(pending.get(key).unwrap_or(kept).clone()),
            None => layers.get_below(pending, key),
        }
    }
}
