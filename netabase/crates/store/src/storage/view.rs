//! Views: two overlays over a snapshot of the engine, read as one immutable ordered map.
//!
//! A lookup searches `active`, then `flushing`, then `base`. `None` in an overlay is a removed row and hides the row
//! below it. A view never changes after it was taken. It can be shared and needs no locks.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::Bound;
use std::sync::{Arc, OnceLock, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};

use bytes::Bytes;

use super::corrections::CorrectionCache;
use super::counts::RecordCounts;
use super::engine::{Engine, Snapshot, StoreError};
use super::gaps::Gaps;
use super::inline_key::InlineKey;
use super::layout;
use super::overlay::Overlay;
use super::scan::Scan;
use super::store_memory::StoreMemory;
use super::sum::Sum;
use crate::memory::Memory;
use crate::{Error, clock};

/// The rows of the round that is being applied. Changed in place, then moved into an overlay.
pub(super) type Pending = BTreeMap<InlineKey, Option<Bytes>>;

/// A source of rows: a view, or a round that is being applied.
pub trait Rows {
    /// The time of the read: records that have expired by then are hidden. `None` if every row is visible, as it must
    /// be when `apply` reads, because all nodes have to read the same rows.
    fn read_at_ms(&self) -> Option<u64> {
        None
    }

    /// Whether a large removal may be pending. Every read and write asks this, so the answer must not need the engine.
    fn may_have_removal(&self) -> bool {
        true
    }

    /// The view from which these rows differ only by [`pending`](Self::pending), if there is one.
    fn view_below(&self) -> Option<&View> {
        None
    }

    fn pending(&self) -> Option<&Pending> {
        None
    }

    /// A query reports the work that it does, in rows. An error ends it.
    fn on_rows(&self, _rows: usize) -> Result<(), Error> {
        Ok(())
    }

    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, Error>;

    /// Returns the rows between the bounds in key order, or in reverse.
    fn scan<'a>(&'a self, lower: Bound<&[u8]>, upper: Bound<&[u8]>, reverse: bool) -> Result<Scan<'a>, Error>;

    /// Returns the rows whose keys begin with `prefix`, in key order.
    fn scan_prefix<'a>(&'a self, prefix: &[u8]) -> Result<Scan<'a>, Error> {
        let (lower, upper) = layout::prefix_range(prefix);
        self.scan(lower, upper.as_ref().map(|upper| &upper[..]), false)
    }
}

/// The three layers. Cheap to clone.
#[derive(Clone)]
pub(super) struct Layers {
    pub(super) active: Overlay,
    pub(super) flushing: Option<Overlay>,
    pub(super) gaps: Gaps,
    pub(super) base: Arc<dyn Snapshot>,
    pub(super) keep_alive: EngineKeepAlive,
}

impl Layers {
    pub(super) fn find(&self, key: &InlineKey) -> Result<Option<Bytes>, Error> {
        match self.active.get(key).or_else(|| self.flushing.as_ref()?.get(key)) {
            Some(row) => Ok(row.clone()),
            None => self.base.get(key).map_err(StoreError::into_error),
        }
    }
}

/// Keeps the engine of a view open after another store has replaced it, because dropping an engine ends its snapshots.
/// Empty until then, so that closing a store closes its files even if a view still exists. In a struct, this field must
/// follow the snapshot, because the engine must be dropped last.
pub(super) type EngineKeepAlive = Arc<OnceLock<Arc<dyn Engine>>>;

impl Rows for Layers {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, Error> {
        self.find(&InlineKey::new(key))
    }

    fn scan<'a>(&'a self, lower: Bound<&[u8]>, upper: Bound<&[u8]>, reverse: bool) -> Result<Scan<'a>, Error> {
        Scan::over(None, self, lower, upper, reverse)
    }
}

/// All rows as of one applied round. Cheap to clone. While a view exists, the writer copies what it changes, and the
/// engine's file keeps the pages of the snapshot. Long-lived readers should therefore take a newer view from time to
/// time.
#[derive(Clone)]
pub struct View {
    pub(super) layers: Layers,
    pub(super) applied: u64,
    pub(super) sum: Sum,
    pub(super) counts: Arc<RecordCounts>,
    pub(super) has_removal: bool,
    pub(super) corrections: Arc<CorrectionCache>,
    pub(super) memory: Arc<StoreMemory>,
    /// When a reader took the view.
    pub(super) taken_at_ms: Option<u64>,
    pub(super) pace: Option<Pace>,
}

/// Gets the number of further rows that a query has read, and returns whether it may continue.
type Pace = Arc<dyn Fn(usize) -> bool + Send + Sync>;

impl View {
    /// Ends the queries of this view with [`Error::Timeout`] once the function returns `false`.
    pub fn set_pace(&mut self, may_continue: impl Fn(usize) -> bool + Send + Sync + 'static) {
        self.pace = Some(Arc::new(may_continue));
    }

    /// Returns the budget of its store.
    pub fn memory(&self) -> &Memory {
        &self.memory.memory
    }

    /// The last round whose writes are in this view.
    pub fn applied(&self) -> u64 {
        self.applied
    }

    /// The checksum of the rows, which the writes kept up to date.
    pub fn sum(&self) -> Sum {
        self.sum
    }
}

impl Rows for View {
    fn read_at_ms(&self) -> Option<u64> {
        self.taken_at_ms
    }

    fn may_have_removal(&self) -> bool {
        self.has_removal
    }

    fn view_below(&self) -> Option<&View> {
        Some(self)
    }

    #[inline]
    fn on_rows(&self, rows: usize) -> Result<(), Error> {
        if self.pace.as_ref().is_none_or(|may_continue| may_continue(rows)) { Ok(()) } else { Err(Error::Timeout) }
    }

    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, Error> {
        self.layers.get(key)
    }

    fn scan<'a>(&'a self, lower: Bound<&[u8]>, upper: Bound<&[u8]>, reverse: bool) -> Result<Scan<'a>, Error> {
        self.layers.scan(lower, upper, reverse)
    }
}

impl fmt::Debug for View {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("View").field("applied", &self.applied).finish_non_exhaustive()
    }
}

/// Gives readers the newest view, on any thread.
///
/// The lock is held only to clone the view or to add one round to it. Without a reader, the locked value is the only
/// handle to its overlay, so a round is added in place. With a second handle, such as a published copy, every round
/// would have to copy the tree nodes that it changes, which costs 20 µs per put.
#[derive(Clone)]
pub struct Views {
    newest: Arc<RwLock<View>>,
}

impl Views {
    pub(crate) fn has_removal(&self) -> bool {
        self.read().has_removal
    }

    pub fn new(view: View) -> Self {
        Views { newest: Arc::new(RwLock::new(view)) }
    }

    /// Returns the newest view: everything up to the last applied round, without the records that have expired by now.
    #[expect(clippy::disallowed_methods, reason = "hides expired records from readers; `apply` reads all rows")]
    pub fn view(&self) -> View {
        View { taken_at_ms: Some(clock::now_ms()), ..self.read().clone() }
    }

    /// Replaces the view that readers get.
    pub fn replace(&self, view: View) {
        let before = std::mem::replace(&mut *self.write(), view);
        // This may close a snapshot of the engine, without the lock.
        drop(before);
    }

    pub(super) fn read(&self) -> RwLockReadGuard<'_, View> {
        self.newest.read().unwrap_or_else(PoisonError::into_inner)
    }

    /// For the store, which is the only writer. If the lock is poisoned, the writer panicked here, and its task has
    /// ended.
    pub(super) fn write(&self) -> RwLockWriteGuard<'_, View> {
        self.newest.write().unwrap_or_else(PoisonError::into_inner)
    }
}

impl fmt::Debug for Views {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Views").field(&*self.read()).finish()
    }
}
