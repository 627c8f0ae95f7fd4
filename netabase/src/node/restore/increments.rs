//! The increments for a restore. They are downloaded and checked before the first row is written.

use std::ops::Range;
use std::sync::Arc;

use crate::error::Result;
use crate::node::backup::{BackupParts, ChangedRows, Increment, StoreState};
use crate::storage::archive::{self, ArchiveError, LaterRows, RandomAccessFile};
use crate::storage::{Engine, ScratchFolder};

/// Increments that continue a full backup without a gap.
pub(super) struct Increments {
    file: RandomAccessFile,
    ranges: Vec<Range<u64>>,
    full_rounds: BackupParts<u64>,
    /// The stores after the last one.
    last: Option<BackupParts<StoreState>>,
}

impl Increments {
    pub(super) fn new(full_rounds: BackupParts<u64>, scratch: &ScratchFolder) -> Result<Self, ArchiveError> {
        Ok(Increments { file: scratch.create_contents()?, ranges: Vec::new(), full_rounds, last: None })
    }

    pub(super) fn is_empty(&self) -> bool {
        self.ranges.is_empty()
    }

    /// After an error, the earlier ones remain.
    pub(super) fn push(&mut self, plain: &[u8]) -> Result<(), ArchiveError> {
        let increment = Increment::decode(plain)?;
        let is_next = match &self.last {
            Some(last) => increment.all_with(last, |rows, last| rows.before == *last),
            None => increment
                .all_with(&self.full_rounds, |rows, round| (rows.before.round..=rows.after.round).contains(round)),
        };
        if !is_next {
            return Err(ArchiveError::Damaged("it does not continue the part before it"));
        }

        let at = self.ranges.last().map_or(0, |last| last.end);
        archive::write(&*self.file, at, plain)?;
        self.ranges.push(at..at + plain.len() as u64);
        self.last = Some(increment.map(|rows| rows.after));
        Ok(())
    }

    /// Applies one part of each increment to a store that has the full backup, and returns its new round.
    pub(super) fn apply(
        &self,
        part_of: impl Fn(Increment) -> Option<ChangedRows>,
        engine: Arc<dyn Engine>,
        should_continue: &dyn Fn() -> bool,
    ) -> Result<u64, ArchiveError> {
        let mut later_rows = LaterRows::new(engine);
        let mut last = StoreState::default();
        for range in &self.ranges {
            if !should_continue() {
                return Err(ArchiveError::Stopped);
            }
            let mut plain = vec![0; (range.end - range.start) as usize];
            self.file.read(range.start, &mut plain)?;

            let Some(changes) = part_of(Increment::decode(&plain)?) else { continue };
            for (key, value) in &changes.rows {
                later_rows.set(key, value.as_deref())?;
            }
            last = changes.after;
        }
        later_rows.finish(last.round, last.sum, should_continue)?;
        Ok(last.round)
    }
}
