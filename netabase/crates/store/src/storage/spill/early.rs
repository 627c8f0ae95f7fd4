//! The rows of a store whose `changes.redb` is not open yet. Opening checks each page of that file, and no read of a record needs it.

use std::fmt;
use std::ops::Bound;
use std::sync::{Arc, OnceLock, Weak};

use bytes::Bytes;

use super::SpillingEngine;
use crate::storage::cursor::BoxedCursor;
use crate::storage::engine::{Snapshot, StoreError, is_empty_range};
use crate::storage::layout;

/// A read of the change table or its floor first opens the file, or waits for the thread that does.
pub(super) struct EarlySnapshot {
    rows: Arc<dyn Snapshot>,
    /// The same rows with the spilled ones, or with a higher floor if those are lost.
    complete: OnceLock<Arc<dyn Snapshot>>,
    /// Weak, so that closing a store closes its files even if a view still exists.
    engine: Weak<SpillingEngine>,
}

impl EarlySnapshot {
    pub(super) fn new(rows: Arc<dyn Snapshot>, engine: Weak<SpillingEngine>) -> Self {
        EarlySnapshot { rows, complete: OnceLock::new(), engine }
    }

    pub(super) fn on_file_opened(&self, complete: Arc<dyn Snapshot>) {
        let _ = self.complete.set(complete);
    }

    fn complete(&self) -> Result<&dyn Snapshot, StoreError> {
        if let Some(engine) = self.engine.upgrade() {
            engine.open_file()?;
        }
        match self.complete.get() {
            Some(complete) => Ok(&**complete),
            None => Err(StoreError::Failed("the store is closed".to_owned())),
        }
    }

    fn source_of(&self, lower: Bound<&[u8]>, upper: Bound<&[u8]>) -> Result<&dyn Snapshot, StoreError> {
        let is_before = is_empty_range(Bound::Included(&[layout::SPACE_CHANGE]), upper);
        let is_after = is_empty_range(lower, Bound::Excluded(&[layout::SPACE_CHANGE + 1]));
        if is_before || is_after { Ok(&*self.rows) } else { self.complete() }
    }
}

impl Snapshot for EarlySnapshot {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        if key.first() == Some(&layout::SPACE_CHANGE) { self.complete()?.get(key) } else { self.rows.get(key) }
    }

    fn cursor(&self, lower: Bound<&[u8]>, upper: Bound<&[u8]>, reverse: bool) -> Result<BoxedCursor<'_>, StoreError> {
        self.source_of(lower, upper)?.cursor(lower, upper, reverse)
    }

    fn without_unopened_file(&self) -> Option<&dyn Snapshot> {
        self.complete.get().is_none().then_some(&*self.rows)
    }
}

impl fmt::Debug for EarlySnapshot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("EarlySnapshot").finish_non_exhaustive()
    }
}
