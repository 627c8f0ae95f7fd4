//! The increments for a restore. They are downloaded and checked before the first row is written.

use std::ops::Range;
use std::sync::Arc;

use crate::backup::format::{BackupParts, ChangedRows, Increment, StoreState};
use crate::error::Result;
use crate::storage::archive::{self, ArchiveError, LaterRows, RandomAccessFile};
use crate::storage::{Engine, ScratchFolder};

/// One of the two stores.
#[derive(Clone, Copy)]
pub(crate) enum Part {
    Replicated,
    Eventual,
}

impl Part {
    fn of<T>(self, parts: BackupParts<T>) -> Option<T> {
        match self {
            Part::Replicated => parts.replicated,
            Part::Eventual => parts.eventual,
        }
    }
}

/// Increments that continue a full backup without a gap.
pub(crate) struct Increments {
    file: RandomAccessFile,
    ranges: Vec<Range<u64>>,
    full_rounds: BackupParts<u64>,
    /// The stores after the last one.
    last: Option<BackupParts<StoreState>>,
    /// Whether all of them continue the history of a store.
    have_history: BackupParts<bool>,
}

impl Increments {
    pub(super) fn new(full_rounds: BackupParts<u64>, scratch: &ScratchFolder) -> Result<Self, ArchiveError> {
        let have_history = full_rounds.map(|_| true);
        Ok(Increments { file: scratch.create_contents()?, ranges: Vec::new(), full_rounds, last: None, have_history })
    }

    pub(super) fn is_empty(&self) -> bool {
        self.ranges.is_empty()
    }

    pub(crate) fn continue_history(&self, part: Part) -> bool {
        part.of(self.have_history) == Some(true)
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
        let has_history = increment.map(ChangedRows::has_history);
        self.have_history.replicated = self.have_history.replicated.min(has_history.replicated);
        self.have_history.eventual = self.have_history.eventual.min(has_history.eventual);
        self.last = Some(increment.map(|rows| rows.after));
        Ok(())
    }

    /// Applies one part of each increment to a store that has the full backup, and returns its new round.
    pub(crate) fn apply(
        &self,
        part: Part,
        engine: Arc<dyn Engine>,
        should_continue: &dyn Fn() -> bool,
    ) -> Result<u64, ArchiveError> {
        let mut later_rows =
            if self.continue_history(part) { LaterRows::with_history(engine)? } else { LaterRows::new(engine) };
        let mut last = StoreState::default();
        for range in &self.ranges {
            if !should_continue() {
                return Err(ArchiveError::Stopped);
            }
            let mut plain = vec![0; (range.end - range.start) as usize];
            self.file.read(range.start, &mut plain)?;

            let Some(changes) = part.of(Increment::decode(&plain)?) else { continue };
            for (key, value) in &changes.rows {
                later_rows.set(key, value.as_deref())?;
            }
            last = changes.after;
        }
        later_rows.finish(last.round, last.sum, should_continue)?;
        Ok(last.round)
    }
}
