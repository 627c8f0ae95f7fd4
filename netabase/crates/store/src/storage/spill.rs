//! Moves the change rows of a busy node to a file of their own, ahead of the flush of their rounds.
//!
//! ```text
//! Store ─┬─ flush: records, and the change rows that are still in memory ─▶ engine       ─┬─▶ one merged snapshot
//!        └─ spill: change rows, packed into chunks ─────────────────────────▶ changes.redb ─┘
//! ```
//! Changes take more bytes than their records, and are rarely read. Next to the records, they would fill the write buffer and the
//! cache. A node with few writes never creates the file.
//!
//! Invariants:
//! - Readers get the rows as if all of them were in the engine.
//! - A flush names the last chunk that belongs to it, which was synced before. A start ignores later chunks.
//! - A chunk is removed only after a flush has stored a floor above it.
//! - Without the file, a store loses only its oldest changes: its floor rises.
//! - The file is opened and checked before the first write or read of a change, but not by the start.

mod chunk;
mod early;
#[cfg(test)]
mod tests;

use std::fmt::Debug;
use std::ops::Bound;
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use self::early::EarlySnapshot;
use super::change::ChangePosition;
use super::changes::{self, Floor};
use super::cursor::{BoxedCursor, cursor_of};
use super::engine::{Engine, NewRow, Rows, Snapshot, StoreError, Urgency, is_empty_range};
use super::layout;
use crate::schema::codec;
use crate::sync::lock;

const LOG_TARGET: &str = "netabase::storage::spill";

/// The file of the chunks.
pub trait SpillFile: Send + Sync + Debug {
    /// Opens the file, or creates it with a durable name.
    fn open(&self) -> Result<Arc<dyn Engine>, StoreError>;
    fn remove(&self) -> Result<(), StoreError>;
}

/// The last row that was spilled. The meta row [`layout::META_SPILLED`] has that of the last flush.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct LastRow {
    pub(super) position: ChangePosition,
    /// The bytes that the change table had ever held, with this row.
    pub(super) written: u64,
}

impl LastRow {
    pub(super) fn stored(rows: &dyn Snapshot) -> Result<Option<LastRow>, StoreError> {
        let row = rows.get(&layout::meta_key(layout::META_SPILLED))?;
        let last = row.map(|row| codec::decode(&row)).transpose();
        last.map_err(|error| StoreError::Damaged(format!("the position of the last spill: {error}")))
    }
}

/// An engine, and the chunks that belong to it.
#[derive(Debug)]
pub struct SpillingEngine {
    /// The only snapshot until the file is open. It must be dropped before the engine.
    early: Mutex<Option<Arc<EarlySnapshot>>>,
    engine: Arc<dyn Engine>,
    file: Box<dyn SpillFile>,
    state: Mutex<Option<Spilled>>,
}

#[derive(Clone, Debug)]
struct Spilled {
    chunks: Arc<dyn Engine>,
    last: LastRow,
}

impl SpillingEngine {
    pub fn open(engine: Arc<dyn Engine>, file: Box<dyn SpillFile>) -> Result<Arc<dyn Engine>, StoreError> {
        let rows = engine.snapshot()?;
        let has_spilled = LastRow::stored(&*rows)?.is_some();
        let spilling = Arc::new_cyclic(|spilling| {
            let early = Arc::new(EarlySnapshot::new(rows, spilling.clone()));
            SpillingEngine { early: Mutex::new(Some(early)), engine, file, state: Mutex::new(None) }
        });
        if !has_spilled {
            spilling.open_file()?;
        }
        Ok(spilling)
    }

    /// Opens the file, or removes it if it is damaged or not needed. Later calls do nothing.
    fn open_file(&self) -> Result<(), StoreError> {
        let mut unopened = lock(&self.early);
        let Some(early) = &*unopened else { return Ok(()) };

        let rows = self.engine.snapshot()?;
        let mut spilled = None;
        if let Some(last) = LastRow::stored(&*rows)? {
            spilled = open_chunks(&*self.file, last, Floor::stored(&*rows)?)?;
            if spilled.is_none() {
                forget_through(&*self.engine, last)?;
            }
        }
        if spilled.is_none() {
            // No stored row refers to the file. It may belong to a store that a snapshot has replaced.
            self.file.remove()?;
        }

        early.on_file_opened(self.snapshot_with(spilled.clone())?);
        *lock(&self.state) = spilled;
        *unopened = None;
        Ok(())
    }

    fn snapshot_with(&self, spilled: Option<Spilled>) -> Result<Arc<dyn Snapshot>, StoreError> {
        let rows = self.engine.snapshot()?;
        let Some(Spilled { chunks, last }) = spilled else { return Ok(rows) };
        let (first, last) = (Floor::stored(&*rows)?.key(), layout::change_key(last.position));
        Ok(Arc::new(MergedSnapshot { rows, chunks: chunks.snapshot()?, first, last }))
    }

    fn spilled(&self) -> Option<Spilled> {
        lock(&self.state).clone()
    }
}

/// Returns `None` if no chunk is needed, or if the file lacks the last one.
fn open_chunks(file: &dyn SpillFile, last: LastRow, floor: Floor) -> Result<Option<Spilled>, StoreError> {
    if last.position.round < floor.round {
        return Ok(None);
    }
    let opened = file.open().and_then(|chunks| {
        let is_complete = chunks.snapshot()?.get(&layout::change_key(last.position))?.is_some();
        Ok(is_complete.then_some(Spilled { chunks, last }))
    });
    match opened {
        Ok(None) | Err(StoreError::Damaged(_) | StoreError::Foreign(_)) => {
            let round = last.position.round;
            tracing::warn!(
                target: LOG_TARGET,
                round, "`changes.redb` is missing or damaged: watches cannot resume from before this round"
            );
            Ok(None)
        }
        opened => opened,
    }
}

/// Prunes the change table up to the last spilled row, so that the engine needs no chunks.
fn forget_through(engine: &dyn Engine, last: LastRow) -> Result<(), StoreError> {
    let (snapshot, floor) = (engine.snapshot()?, Floor { round: last.position.round + 1, dropped: last.written });
    let mut rows = Vec::new();
    if Floor::stored(&*snapshot)?.round < floor.round {
        rows.push(floor.row());
        for row in snapshot.scan(Bound::Included(&layout::change_bounds().0), Bound::Excluded(&floor.key()), false)? {
            rows.push((row?.0, None));
        }
    }
    rows.push((layout::meta_key(layout::META_SPILLED), None));
    engine.write(&mut rows.into_iter(), true)
}

/// Removes the rows below the floor from the chunk that also has later ones.
fn cut_first_chunk(chunks: &dyn Engine, floor: Floor) -> Result<(), StoreError> {
    let (snapshot, first) = (chunks.snapshot()?, floor.key());
    let Some(chunk) = snapshot.scan(Bound::Included(&first), Bound::Unbounded, false)?.next() else { return Ok(()) };
    let kept = chunk::scan(&*snapshot, Bound::Included(&first), Bound::Included(&chunk?.0), false)?;
    chunk::write(chunks, &kept.collect::<Result<Vec<_>, _>>()?)
}

impl Engine for SpillingEngine {
    fn wrapped(&self) -> Option<&dyn Engine> {
        Some(&*self.engine)
    }

    fn snapshot(&self) -> Result<Arc<dyn Snapshot>, StoreError> {
        if let Some(early) = lock(&self.early).clone() {
            return Ok(early);
        }
        self.snapshot_with(self.spilled())
    }

    /// After a spill, a write must contain the rest of every spilled round, and is always synced.
    fn write(&self, rows: &mut dyn Iterator<Item = NewRow>, sync: bool) -> Result<(), StoreError> {
        self.open_file()?;
        let Some(Spilled { chunks, last }) = self.spilled() else { return self.engine.write(rows, sync) };
        let last = codec::encode(&last).map_err(|error| StoreError::Failed(error.to_string()))?;
        self.engine.write(&mut rows.chain([(layout::meta_key(layout::META_SPILLED), Some(last.into()))]), true)?;
        let floor = Floor::stored(&*self.engine.snapshot()?)?;
        chunk::remove(&*chunks, Bound::Unbounded, Bound::Excluded(&floor.key()))
    }

    fn can_spill(&self) -> bool {
        true
    }

    fn spill(&self, rows: &[(Bytes, Bytes)]) -> Result<bool, StoreError> {
        self.open_file()?;
        let Some((key, row)) = rows.last() else { return Ok(false) };
        let last = LastRow { position: changes::place_of(key)?, written: changes::written_before(row)? };
        let (chunks, after) = match self.spilled() {
            Some(Spilled { chunks, last }) => (chunks, layout::change_key(last.position)),
            None => match self.file.open() {
                Ok(chunks) => (chunks, Bytes::new()),
                Err(error) => {
                    tracing::debug!(target: LOG_TARGET, %error, "`changes.redb` cannot be created");
                    return Ok(false);
                }
            },
        };
        // Removes the chunks that no flush had named before a crash.
        chunk::remove(&*chunks, Bound::Excluded(&after), Bound::Unbounded)?;
        chunk::write(&*chunks, rows)?;
        *lock(&self.state) = Some(Spilled { chunks, last });
        Ok(true)
    }

    /// Lacks the spilled rows.
    fn uncached_snapshot(&self) -> Result<Arc<dyn Snapshot>, StoreError> {
        // Opening the file may write to the engine, which must not happen during this snapshot.
        self.open_file()?;
        self.engine.uncached_snapshot()
    }

    fn compact(&self, urgency: Urgency) -> Result<bool, StoreError> {
        self.open_file()?;
        let Some(Spilled { chunks, last }) = self.spilled() else { return self.engine.compact(urgency) };
        if urgency == Urgency::Erase {
            chunk::remove(&*chunks, Bound::Excluded(&layout::change_key(last.position)), Bound::Unbounded)?;
            cut_first_chunk(&*chunks, Floor::stored(&*self.engine.snapshot()?)?)?;
        }
        Ok(chunks.compact(urgency)? | self.engine.compact(urgency)?)
    }

    fn awaits_write(&self) -> bool {
        self.engine.awaits_write() || self.spilled().is_some_and(|spilled| spilled.chunks.awaits_write())
    }
}

struct MergedSnapshot {
    rows: Arc<dyn Snapshot>,
    chunks: Arc<dyn Snapshot>,
    /// Only the rows from `first` through `last` of the chunks count.
    first: Bytes,
    last: Bytes,
}

impl MergedSnapshot {
    fn spilled_bounds(&self) -> (Bound<&[u8]>, Bound<&[u8]>) {
        (Bound::Included(&self.first), Bound::Included(&self.last))
    }

    fn has_spilled(&self, lower: Bound<&[u8]>, upper: Bound<&[u8]>) -> bool {
        let (first, last) = self.spilled_bounds();
        !(is_empty_range(first, upper) || is_empty_range(lower, last) || is_empty_range(first, last))
    }
}

impl Snapshot for MergedSnapshot {
    fn cursor(&self, lower: Bound<&[u8]>, upper: Bound<&[u8]>, reverse: bool) -> Result<BoxedCursor<'_>, StoreError> {
        if self.has_spilled(lower, upper) {
            self.scan(lower, upper, reverse).map(cursor_of)
        } else {
            self.rows.cursor(lower, upper, reverse)
        }
    }

    /// Does not find spilled rows: the change table is only scanned.
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        self.rows.get(key)
    }

    fn scan<'a>(&'a self, lower: Bound<&[u8]>, upper: Bound<&[u8]>, reverse: bool) -> Result<Rows<'a>, StoreError> {
        let rows = self.rows.scan(lower, upper, reverse)?;
        if !self.has_spilled(lower, upper) {
            return Ok(rows);
        }
        let (first, last) = self.spilled_bounds();
        let lower = if is_empty_range(lower, first) { lower } else { first };
        let upper = if is_empty_range(last, upper) { upper } else { last };
        // A copy of all rows has the spilled ones, so it must not also refer to the file.
        let named = layout::meta_key(layout::META_SPILLED);
        let mut rows = rows.filter(move |row| !matches!(row, Ok((key, _)) if *key == named)).peekable();
        let mut spilled = chunk::scan(&*self.chunks, lower, upper, reverse)?.peekable();
        let mut has_failed = false;
        Ok(Box::new(std::iter::from_fn(move || {
            let is_spilled = match (rows.peek(), spilled.peek()) {
                _ if has_failed => return None,
                (Some(Ok((stored, _))), Some(Ok((spilled, _)))) => (spilled < stored) != reverse,
                (None | Some(Ok(_)), Some(_)) => true,
                (Some(Err(_)), _) | (_, None) => false,
            };
            let row = if is_spilled { spilled.next() } else { rows.next() };
            has_failed = matches!(row, Some(Err(_)));
            row
        })))
    }
}
