//! Moves a store that was read from an archive to a later round, with the rows that have changed since.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;

use super::{ArchiveError, CHECKSUM_MISMATCH, SYNC_BYTES};
use crate::storage::changes::Floor;
use crate::storage::draft::ROW_OVERHEAD_BYTES;
use crate::storage::layout::applied_row;
use crate::storage::{Engine, Store, Sum};

/// The engine must have no history, since these rows do not continue it.
pub struct LaterRows {
    engine: Arc<dyn Engine>,
    batch: BTreeMap<Bytes, Option<Bytes>>,
    batch_bytes: usize,
    unsynced_bytes: usize,
}

impl LaterRows {
    pub fn new(engine: Arc<dyn Engine>) -> Self {
        LaterRows { engine, batch: BTreeMap::new(), batch_bytes: 0, unsynced_bytes: 0 }
    }

    /// `None` removes the row.
    pub fn set(&mut self, key: &[u8], value: Option<&[u8]>) -> Result<(), ArchiveError> {
        self.batch_bytes += key.len() + ROW_OVERHEAD_BYTES + value.map_or(0, <[u8]>::len);
        self.batch.insert(Bytes::copy_from_slice(key), value.map(Bytes::copy_from_slice));
        if self.batch_bytes < self.engine.step_bytes() {
            return Ok(());
        }

        self.unsynced_bytes += std::mem::take(&mut self.batch_bytes);
        let is_synced = self.unsynced_bytes >= SYNC_BYTES;
        if is_synced {
            self.unsynced_bytes = 0;
        }
        Ok(self.engine.write(&mut std::mem::take(&mut self.batch).into_iter(), is_synced)?)
    }

    /// Stores the round, and reads all rows again. Fails unless they have this checksum.
    pub fn finish(mut self, round: u64, sum: Sum, should_continue: &dyn Fn() -> bool) -> Result<(), ArchiveError> {
        let floor = Floor { round: round + 1, dropped: 0 };
        self.batch.extend([floor.row(), applied_row(round), sum.row()]);
        self.engine.write(&mut self.batch.into_iter(), true)?;

        let found = Sum::of_view(&Store::open_for_reading(self.engine)?.view(), should_continue)?;
        if !should_continue() {
            return Err(ArchiveError::Stopped);
        }
        if found != sum {
            return Err(ArchiveError::Damaged(CHECKSUM_MISMATCH));
        }
        Ok(())
    }
}
