//! Compares the stored rows with their checksum, a few at a time, while flushes continue.
//!
//! ```text
//! │ rows that are in the sum of the pass │ rows that are still to be read │
//!                                        ▲ cursor
//! ```
//! One snapshot for a whole pass would be simpler. But redb reuses no page while a snapshot needs it, so the file would grow with
//! every flush. Instead, a write to a row up to the cursor corrects the sum.

#[cfg(test)]
mod tests;

use std::ops::Bound;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use bytes::Bytes;

use super::engine::{Engine, NewRow, Snapshot, StoreError, Urgency};
use super::redb::row_bytes;
use super::sum::Sum;
use crate::sync::lock;
use crate::system::is_bad_sector;

/// An engine whose rows can be checked in steps.
#[derive(Debug)]
pub struct ScrubbedEngine {
    engine: Arc<dyn Engine>,
    /// `None` between passes. Writes, spills, compactions and steps take turns with this lock.
    pass: Mutex<Option<Pass>>,
    /// After the rows, a pass checks the files below this number. It counts down, so that new files do not prolong it.
    unchecked_files: Mutex<Option<u64>>,
    has_found_damage: AtomicBool,
}

#[derive(Debug, Default)]
struct Pass {
    /// The last key that was read. No key is empty.
    cursor: Bytes,
    sum: Sum,
}

/// The state of a pass after a step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scrubbed {
    Partly,
    Completely,
}

impl ScrubbedEngine {
    pub(super) fn new(engine: Arc<dyn Engine>) -> Arc<Self> {
        Arc::new(ScrubbedEngine {
            engine,
            pass: Mutex::new(None),
            unchecked_files: Mutex::new(None),
            has_found_damage: AtomicBool::new(false),
        })
    }

    /// Returns whether a step has found damage.
    pub fn has_found_damage(&self) -> bool {
        self.has_found_damage.load(Ordering::Relaxed)
    }

    /// Reads about this many bytes, or one file of fjall. After the last step or an error, the next one begins a new pass.
    ///
    /// # Errors
    /// [`StoreError::Damaged`] if the rows do not match their checksum, or cannot be decoded.
    pub fn step(&self, bytes_max: u64) -> Result<Scrubbed, StoreError> {
        let step = self.check_next(bytes_max).map_err(|error| match error {
            StoreError::Io(error) if is_bad_sector(&error) => StoreError::Damaged(error.to_string()),
            other => other.of_own_file(),
        });
        self.has_found_damage.fetch_or(matches!(step, Err(StoreError::Damaged(_))), Ordering::Relaxed);
        step
    }

    fn check_next(&self, bytes_max: u64) -> Result<Scrubbed, StoreError> {
        let mut unchecked_files = lock(&self.unchecked_files);
        let below = unchecked_files.take();
        if below.is_none() && self.read_next(bytes_max)? == Scrubbed::Partly {
            return Ok(Scrubbed::Partly);
        }

        *unchecked_files = self.engine.check_file_below(below.unwrap_or(u64::MAX))?;
        Ok(if unchecked_files.is_some() { Scrubbed::Partly } else { Scrubbed::Completely })
    }

    fn read_next(&self, bytes_max: u64) -> Result<Scrubbed, StoreError> {
        let mut running = lock(&self.pass);
        let mut pass = running.take().unwrap_or_default();
        let snapshot = self.engine.uncached_snapshot()?;

        let after = pass.cursor.clone();
        let lower = if after.is_empty() { Bound::Unbounded } else { Bound::Excluded(&after[..]) };
        let mut bytes = 0;
        for row in snapshot.scan(lower, Bound::Unbounded, false)? {
            let (key, value) = row?;
            if key <= pass.cursor {
                return Err(StoreError::Damaged("its keys are out of order".into()));
            }
            if Sum::covers(&key) {
                pass.sum.add(&key, &value);
            }
            bytes += row_bytes(&key, &value);
            pass.cursor = key;
            if bytes >= bytes_max {
                *running = Some(pass);
                return Ok(Scrubbed::Partly);
            }
        }

        if pass.sum != Sum::stored(&*snapshot)? {
            return Err(StoreError::Damaged("its rows do not match their checksum".into()));
        }
        Ok(Scrubbed::Completely)
    }
}

impl Pass {
    /// Corrects the sum for rows that are about to replace those of `before`.
    fn follow(&mut self, before: &dyn Snapshot, rows: &[NewRow]) -> Result<(), StoreError> {
        for (key, value) in rows.iter().filter(|(key, _)| *key <= self.cursor && Sum::covers(key)) {
            if let Some(replaced) = before.get(key)? {
                self.sum.subtract(key, &replaced);
            }
            if let Some(value) = value {
                self.sum.add(key, value);
            }
        }
        Ok(())
    }
}

impl Engine for ScrubbedEngine {
    fn wrapped(&self) -> Option<&dyn Engine> {
        Some(&*self.engine)
    }

    fn snapshot(&self) -> Result<Arc<dyn Snapshot>, StoreError> {
        self.engine.snapshot()
    }

    fn write(&self, rows: &mut dyn Iterator<Item = NewRow>, sync: bool) -> Result<(), StoreError> {
        let mut running = lock(&self.pass);
        // A failed write ends the pass, since it is unknown which rows the file has then.
        let Some(mut pass) = running.take() else { return self.engine.write(rows, sync) };

        let rows: Vec<NewRow> = rows.collect();
        pass.follow(&*self.engine.snapshot()?, &rows)?;
        // The next step reads only synced rows.
        self.engine.write(&mut rows.into_iter(), true)?;
        *running = Some(pass);
        Ok(())
    }

    fn can_spill(&self) -> bool {
        self.engine.can_spill()
    }

    fn spill(&self, rows: &[(Bytes, Bytes)]) -> Result<bool, StoreError> {
        let _turn = lock(&self.pass);
        self.engine.spill(rows)
    }

    fn compact(&self, urgency: Urgency) -> Result<bool, StoreError> {
        // A copy would give the damaged rows valid checksums of their pages.
        if self.has_found_damage() {
            return Err(StoreError::Damaged("its file is not rewritten before it is repaired".into()));
        }
        let _turn = lock(&self.pass);
        self.engine.compact(urgency)
    }
}
