//! A view plus private rows: what a transaction has written so far.

use std::fmt;
use std::ops::Bound;
use std::sync::{Arc, Mutex};

use bytes::Bytes;

use super::draft::WriteSet;
use super::inline_key::InlineKey;
use super::kept_rows::KeptRows;
use super::scan::Scan;
use super::view::{Pending, Rows, View};
use crate::Error;
use crate::sync::lock;

/// A view with private rows on top.
pub(crate) struct TransactionView {
    below: KeepingView,
    pending: Arc<Pending>,
}

/// A view that keeps the rows which it has found.
pub(crate) struct KeepingView {
    view: View,
    kept: Mutex<KeptRows>,
}

impl TransactionView {
    pub(crate) fn new(view: View) -> Self {
        TransactionView { below: KeepingView { view, kept: Mutex::default() }, pending: Arc::default() }
    }

    /// Returns the same rows for another transaction.
    pub(crate) fn fork(&self) -> Self {
        TransactionView { pending: Arc::clone(&self.pending), ..TransactionView::new(self.below.view.clone()) }
    }

    /// The view below the private rows.
    pub(crate) fn below(&self) -> &KeepingView {
        &self.below
    }

    /// Adds private rows.
    pub(crate) fn write(&mut self, rows: &WriteSet) {
        Arc::make_mut(&mut self.pending).extend(rows.rows.iter().cloned());
    }
}

impl KeepingView {
    pub(crate) fn applied(&self) -> u64 {
        self.view.applied()
    }

    fn find(&self, key: InlineKey) -> Result<Option<Bytes>, Error> {
        lock(&self.kept).load(&self.view.layers, key)
    }
}

impl Rows for KeepingView {
    fn read_at_ms(&self) -> Option<u64> {
        self.view.read_at_ms()
    }

    fn may_have_removal(&self) -> bool {
        self.view.has_removal
    }

    fn view_below(&self) -> Option<&View> {
        Some(&self.view)
    }

    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, Error> {
        self.find(InlineKey::new(key))
    }

    fn scan<'a>(&'a self, lower: Bound<&[u8]>, upper: Bound<&[u8]>, reverse: bool) -> Result<Scan<'a>, Error> {
        self.view.scan(lower, upper, reverse)
    }
}

impl Rows for TransactionView {
    fn read_at_ms(&self) -> Option<u64> {
        self.below.read_at_ms()
    }

    fn may_have_removal(&self) -> bool {
        self.below.may_have_removal()
    }

    fn view_below(&self) -> Option<&View> {
        Some(&self.below.view)
    }

    fn pending(&self) -> Option<&Pending> {
        Some(&self.pending)
    }

    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, Error> {
        let key = InlineKey::new(key);
        match self.pending.get(&key) {
            Some(row) => Ok(row.clone()),
            None => self.below.find(key),
        }
    }

    fn scan<'a>(&'a self, lower: Bound<&[u8]>, upper: Bound<&[u8]>, reverse: bool) -> Result<Scan<'a>, Error> {
        Scan::over(Some(&self.pending), &self.below.view.layers, lower, upper, reverse)
    }
}

impl fmt::Debug for TransactionView {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Branch").field("below", &self.below.view).field("pending", &self.pending.len()).finish()
    }
}
