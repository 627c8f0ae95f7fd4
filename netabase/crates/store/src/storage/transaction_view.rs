//! A view plus private rows: what a transaction has written so far.

use std::fmt;
use std::ops::Bound;
use std::sync::Arc;

use bytes::Bytes;

use super::draft::WriteSet;
use super::inline_key::InlineKey;
use super::kept_rows::KeptRows;
use super::scan::Scan;
use super::view::{Pending, Rows, View};
use super::{RowsExt, layout};
use crate::Error;
use crate::schema::RecordId;

/// A view with private rows on top.
#[derive(Clone)]
pub(crate) struct TransactionView {
    below: View,
    pending: Arc<Pending>,
    last_read: KeptRows,
}

impl TransactionView {
    pub(crate) fn new(below: View) -> Self {
        TransactionView { below, pending: Arc::default(), last_read: KeptRows::default() }
    }

    /// The view below the private rows.
    pub(crate) fn below(&self) -> &View {
        &self.below
    }

    /// Searches for a record once, for the reads and the write that follow.
    pub(crate) fn load(&mut self, record: RecordId, key: &[u8]) -> Result<(), Error> {
        self.last_read = KeptRows::default();
        self.last_read.load(&self.below.layers, layout::record_key(record, key))
    }

    /// Returns [`RowsExt::undoomed`] of the view below.
    pub(crate) fn undoomed_below(&self, record: RecordId, key: &[u8]) -> Result<Option<(u64, Bytes)>, Error> {
        let may_differ = self.below.has_removal || self.pending.contains_key(&layout::record_key(record, key)[..]);
        if may_differ { self.below.undoomed(record, key) } else { self.stored(record, key) }
    }

    /// Adds private rows.
    pub(crate) fn write(&mut self, rows: WriteSet) {
        Arc::make_mut(&mut self.pending).extend(rows.rows.into_iter().map(|(key, row)| (InlineKey::new(key), row)));
    }
}

impl Rows for TransactionView {
    fn read_at_ms(&self) -> Option<u64> {
        self.below.read_at_ms()
    }

    fn may_have_removal(&self) -> bool {
        self.below.has_removal
    }

    fn view_below(&self) -> Option<&View> {
        Some(&self.below)
    }

    fn pending(&self) -> Option<&Pending> {
        Some(&self.pending)
    }

    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, Error> {
        self.last_read.get(&self.below.layers, &self.pending, key)
    }

    fn scan<'a>(&'a self, lower: Bound<&[u8]>, upper: Bound<&[u8]>, reverse: bool) -> Result<Scan<'a>, Error> {
        Scan::over(Some(&self.pending), &self.below.layers, lower, upper, reverse)
    }
}

impl fmt::Debug for TransactionView {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Branch").field("below", &self.below).field("pending", &self.pending.len()).finish()
    }
}
