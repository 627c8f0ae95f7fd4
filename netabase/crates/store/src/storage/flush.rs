//! One flush: writes whole rounds to the engine, on its own thread.
//!
//! One synced transaction holds the rows, the rows that the machine adds (sessions), the round that they reflect and
//! their checksum. So a restart finds a round completely or not at all. Until `end_flush`, readers find the same rows
//! in the `flushing` overlay of the view.

use std::ops::Bound;
use std::sync::Arc;

use bytes::Bytes;

use super::counts::RecordCounts;
use super::engine::{Engine, Snapshot, StoreError, Usage};
use super::inline_key::InlineKey;
use super::layout;
use super::layout::applied_row;
use super::overlay::Overlay;
use super::sum::Sum;
use super::view::View;
use crate::Error;

const LOG_TARGET: &str = "netabase::storage::flush";

/// Rounds to write durably. After an error the engine must be reopened.
pub struct Flush {
    engine: Arc<dyn Engine>,
    rows: Overlay,
    round: u64,
    sum: Sum,
    counts: Arc<RecordCounts>,
}

impl Flush {
    pub(super) fn new(engine: Arc<dyn Engine>, rows: Overlay, newest: &View) -> Self {
        Flush { engine, rows, round: newest.applied, sum: newest.sum, counts: Arc::clone(&newest.counts) }
    }

    /// The round that will be durable after this flush.
    #[cfg(any(test, feature = "testing"))]
    pub fn round(&self) -> u64 {
        self.round
    }

    /// Writes the rounds and syncs them. The keys of the `extra` rows must lie between those of the indexes and those
    /// of the changes, in key order, because the engine is fastest with sorted rows.
    pub fn run(&self, extra: impl IntoIterator<Item = (Bytes, Option<Bytes>)>) -> Result<FlushDone, Error> {
        let _span = tracing::debug_span!(target: LOG_TARGET, "flush", last_round = self.round, rows = self.rows.len())
            .entered();
        let between = [layout::SPACE_SESSION];
        let owned = |(key, value): &(InlineKey, Option<Bytes>)| (key.to_bytes(), value.clone());
        let below = self.rows.range(Bound::Unbounded, Bound::Excluded(&between), false).map(owned);
        let above = self.rows.range(Bound::Included(&between), Bound::Unbounded, false).map(owned);
        let mut rows =
            below.chain(extra).chain(above).chain([applied_row(self.round), self.counts.row(self.sum), self.sum.row()]);
        self.engine.write(&mut rows, true).map_err(StoreError::into_error)?;
        Ok(FlushDone {
            base: self.engine.snapshot().map_err(StoreError::into_error)?,
            usage: self.engine.usage(),
            round: self.round,
            sum: self.sum,
            counts: Arc::clone(&self.counts),
        })
    }
}

/// The result of a durable flush, for `end_flush`.
pub struct FlushDone {
    pub(super) base: Arc<dyn Snapshot>,
    pub(super) usage: Option<Usage>,
    pub(super) round: u64,
    pub(super) sum: Sum,
    pub(super) counts: Arc<RecordCounts>,
}

/// Change rows to move out of memory before their rounds are flushed.
pub struct Spill {
    pub(super) engine: Arc<dyn Engine>,
    pub(super) rows: Vec<(Bytes, Bytes)>,
}

impl Spill {
    pub fn run(self) -> Result<SpillDone, Error> {
        let _span = tracing::debug_span!(target: LOG_TARGET, "spill", rows = self.rows.len()).entered();
        let is_stored = self.engine.spill(&self.rows).map_err(StoreError::into_error)?;
        let base = self.engine.snapshot().map_err(StoreError::into_error)?;
        Ok(SpillDone { base, rows: if is_stored { self.rows } else { Vec::new() } })
    }
}

/// The rows that a spill has stored, for `end_spill`.
pub struct SpillDone {
    pub(super) base: Arc<dyn Snapshot>,
    pub(super) rows: Vec<(Bytes, Bytes)>,
}

/// Rows that no new view needs. Freeing them takes milliseconds, so it must not happen on the thread that applies
/// rounds.
#[must_use = "dropping it takes milliseconds: do it on a background thread"]
pub struct RetiredRows {
    pub(super) _rows: Overlay,
    /// Dropping the last snapshot of a file that is no longer in use closes the file.
    pub(super) _base: Arc<dyn Snapshot>,
}
