//! Saves the second search for a row. A transaction finds a record, notes or checks it, and then replaces it.

use bytes::Bytes;

use super::inline_key::InlineKey;
use super::view::{Layers, Pending};
use crate::Error;

/// At either limit, the rows so far make room for later ones.
const ROWS_MAX: usize = 2_048;
const BYTES_MAX: usize = 256 << 10;

/// Rows of one view, which never changes.
#[derive(Default)]
pub(super) struct KeptRows {
    rows: Pending,
    bytes: usize,
}

impl KeptRows {
    /// Returns a row of the view, and keeps it.
    pub(super) fn load(&mut self, layers: &Layers, key: InlineKey) -> Result<Option<Bytes>, Error> {
        if let Some(kept) = self.rows.get(&key) {
            return Ok(kept.clone());
        }
        if self.bytes >= BYTES_MAX || self.rows.len() >= ROWS_MAX {
            *self = KeptRows::default();
        }

        let row = layers.find(&key)?;
        self.bytes += key.len() + row.as_ref().map_or(0, Bytes::len);
        self.rows.insert(key, row.clone());
        Ok(row)
    }

    pub(super) fn get(&self, key: &InlineKey) -> Option<&Option<Bytes>> {
        self.rows.get(key)
    }
}
