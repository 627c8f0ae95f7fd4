//! Compacts a store's file while it is in use: makes a copy, which replaces the file when it is complete.
//!
//! ```text
//! flush ──▶ file in use ──▶ rows up to the cursor: copy        step: rows after the cursor ──▶ copy
//!                                       cursor at the end: the step syncs the copy, renames it, and continues with it
//! ```
//! This is necessary because a redb file does not shrink: after random overwrites it stays as long as it ever was. The copy also has
//! no remains of removed rows, and has its rows in blocks.
//!
//! Invariants:
//! - Whenever the lock is free, the copy has exactly the rows of the file in use up to the cursor.
//! - At the rename both files hold all synced rows. So it does not matter which one is left after a power cut.
//! - After the rename nothing is written to the old file. Existing snapshots still read it.
//! - An error of the copy ends the copy but never a flush. If the new name cannot be synced, it is unknown which file has it,
//!   and the engine accepts no more writes.

#[cfg(all(test, unix))]
mod growth;
pub(super) mod own_file;
#[cfg(test)]
mod tests;

use std::fmt;
use std::ops::Bound;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, Weak};

use bytes::Bytes;

use super::cursor::BoxedCursor;
use super::engine::{Engine, NewRow, Snapshot, StoreError, Urgency, Usage};
use super::redb::row_bytes;
use super::view::EngineKeepAlive;
use crate::memory::STEP_BYTES;
use crate::sync::lock;

const LOG_TARGET: &str = "netabase::storage::compact";

/// After a failed copy, this many steps do nothing. Each further failure doubles that, since its cause may last.
const RETRY_STEPS_MIN: u32 = 120;
/// About a day on a node.
const RETRY_STEPS_MAX: u32 = RETRY_STEPS_MIN << 7;

/// The files of a store: the one in use, and the copy that may replace it.
pub trait CompactionFiles: fmt::Debug + Send + Sync {
    /// Returns how much disk space the file in use takes. `None` if unknown; then the file is never compacted.
    fn file_bytes(&self) -> Option<u64>;
    /// Whether the disk has space for this many bytes and still enough for everything else.
    fn has_free_bytes(&self, bytes: u64) -> bool;
    /// Creates an empty engine for the copy, next to the file in use. Replaces an earlier copy.
    fn create_copy(&self) -> Result<Arc<dyn Engine>, StoreError>;
    /// Prepares the complete copy for its use. It gets its whole cache only now, since the file in use needs its own until then.
    fn reopen_copy(&self, copy: Arc<dyn Engine>) -> Result<Arc<dyn Engine>, StoreError> {
        Ok(copy)
    }
    /// Renames the copy, which is synced, over the file in use. After an error, both have their old names.
    fn install_copy(&self) -> Result<(), StoreError>;
    /// Makes that rename durable.
    fn sync_name(&self) -> Result<(), StoreError>;
    /// Removes an unwanted copy.
    fn remove(&self);
}

/// When a file is copied, and in which steps.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// A copy must save this much. A busy store needs up to about 200 MiB for its change table and its flushes, however few
    /// records it has.
    pub busy_saving_min: u64,
    pub quiet_saving_min: u64,
    /// How much is copied at a time. Flushes wait meanwhile.
    pub chunk_bytes: u64,
    /// The copy is synced after this many bytes, because redb reuses freed pages only after a sync.
    pub sync_bytes: u64,
}

impl Default for Limits {
    fn default() -> Self {
        Limits {
            busy_saving_min: 256 << 20,
            quiet_saving_min: 2 << 20,
            chunk_bytes: STEP_BYTES as u64,
            sync_bytes: 32 << 20,
        }
    }
}

/// An engine that compacts its file when that makes the file much shorter.
pub struct CompactingEngine {
    files: Box<dyn CompactionFiles>,
    limits: Limits,
    /// Writes and steps take turns with this lock.
    state: Mutex<State>,
    /// Whether the file was replaced since the last write.
    is_replaced: AtomicBool,
}

struct State {
    engine: Arc<dyn Engine>,
    /// Empty while `engine` is in use. Snapshots hold it, because they end with their engine.
    keep_alive: EngineKeepAlive,
    copy: Option<Copy>,
    /// The size of the last copy, in percent of its live bytes. Rows of some sizes fill their pages badly.
    copied_percent: u64,
    must_erase: bool,
    idle_steps: u32,
    /// What `idle_steps` becomes after the next failure.
    retry_steps: u32,
    /// Set if it is unknown which file has the store's name.
    failed: bool,
    closed: bool,
}

struct Copy {
    engine: Arc<dyn Engine>,
    /// The last key that was copied. No key is empty.
    cursor: Bytes,
    unsynced: u64,
}

impl CompactingEngine {
    /// Wraps an engine. Removes what is left of an earlier copy.
    pub fn new(engine: Arc<dyn Engine>, files: Box<dyn CompactionFiles>, limits: Limits) -> Arc<Self> {
        files.remove();
        let state = State {
            engine,
            keep_alive: EngineKeepAlive::default(),
            copy: None,
            copied_percent: 100,
            must_erase: false,
            idle_steps: 0,
            retry_steps: RETRY_STEPS_MIN,
            failed: false,
            closed: false,
        };
        Arc::new(CompactingEngine { files, limits, state: Mutex::new(state), is_replaced: AtomicBool::new(false) })
    }

    /// Stops compaction for good, because another store is about to replace the file. Reads and writes still work.
    pub fn close(&self) {
        let mut state = self.lock();
        state.closed = true;
        self.discard_copy(&mut state);
    }

    /// If a thread panicked with the lock, the copy may lack rows of the file in use. So it is discarded.
    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(|poisoned| {
            self.state.clear_poison();
            let mut state = poisoned.into_inner();
            self.discard_copy(&mut state);
            state
        })
    }

    fn discard_copy(&self, state: &mut State) {
        if state.copy.take().is_some() {
            self.files.remove();
        }
    }

    fn abort_copy(&self, state: &mut State, error: &StoreError) {
        tracing::warn!(target: LOG_TARGET, %error, "cannot compact the store's file now, trying again later");
        state.idle_steps = state.retry_steps;
        state.retry_steps = (state.retry_steps * 2).min(RETRY_STEPS_MAX);
        state.copy = None;
        self.files.remove();
    }

    /// Returns whether to begin a copy. Fails if an erasure has no room for one.
    fn is_due(&self, state: &mut State, urgency: Urgency) -> Result<bool, StoreError> {
        let usage = state.engine.usage().unwrap_or_default();
        let needed = usage.live_bytes.saturating_mul(state.copied_percent) / 100;
        let has_room = || self.files.has_free_bytes(needed.saturating_add(needed / 4));
        if state.must_erase {
            return if has_room() { Ok(true) } else { Err(no_room()) };
        }

        state.idle_steps = state.idle_steps.saturating_sub(1);
        let Some(file_bytes) = self.files.file_bytes().filter(|_| state.idle_steps == 0) else { return Ok(false) };
        let saving_min = match urgency {
            Urgency::Busy => self.limits.busy_saving_min.max(needed),
            Urgency::Quiet | Urgency::Erase => self.limits.quiet_saving_min.max(needed / 3),
        };
        Ok((usage.is_plain || file_bytes.saturating_sub(needed) >= saving_min) && has_room())
    }

    fn step(&self, state: &mut State, urgency: Urgency) -> Result<bool, StoreError> {
        let mut copy = match state.copy.take() {
            Some(copy) => copy,
            None if !self.is_due(state, urgency)? => return Ok(false),
            None => Copy { engine: self.files.create_copy()?, cursor: Bytes::new(), unsynced: 0 },
        };
        let has_more = self.copy_chunk(&*state.engine, &mut copy)?;
        if has_more {
            state.copy = Some(copy);
        } else {
            self.finish(state, self.files.reopen_copy(copy.engine)?)?;
        }
        Ok(has_more)
    }

    /// Copies the next rows. Returns whether there may be more.
    fn copy_chunk(&self, engine: &dyn Engine, copy: &mut Copy) -> Result<bool, StoreError> {
        // A new snapshot for every chunk: redb cannot reuse old pages while a snapshot needs them.
        let snapshot = engine.snapshot()?;
        let mut scan = snapshot.scan(Bound::Excluded(&copy.cursor), Bound::Unbounded, false)?;
        let (mut rows, mut bytes) = (Vec::new(), 0);
        while bytes < self.limits.chunk_bytes
            && let Some((key, value)) = scan.next().transpose()?
        {
            if key <= copy.cursor {
                return Err(StoreError::Damaged("its keys are out of order".into()));
            }
            bytes += row_bytes(&key, &value);
            copy.cursor = key.clone();
            rows.push((key, Some(value)));
        }
        if !self.files.has_free_bytes(bytes) {
            return Err(no_room());
        }

        let has_more = bytes >= self.limits.chunk_bytes;
        let sync = !has_more || copy.unsynced + bytes >= self.limits.sync_bytes;
        copy.unsynced = if sync { 0 } else { copy.unsynced + bytes };
        copy.engine.write(&mut rows.into_iter(), sync)?;
        Ok(has_more)
    }

    fn finish(&self, state: &mut State, copy: Arc<dyn Engine>) -> Result<(), StoreError> {
        let before = self.files.file_bytes();
        self.files.install_copy()?;
        state.failed = true;
        self.files.sync_name()?;
        state.failed = false;

        let live = copy.usage().unwrap_or_default().live_bytes;
        let replaced = std::mem::replace(&mut state.engine, copy);
        let _ = std::mem::take(&mut state.keep_alive).set(replaced);
        self.is_replaced.store(true, Ordering::SeqCst);

        let after = self.files.file_bytes().unwrap_or_default();
        state.copied_percent = (after * 100 / live.max(self.limits.quiet_saving_min / 2).max(1)).max(100);
        state.must_erase = false;
        state.idle_steps = 0;
        state.retry_steps = RETRY_STEPS_MIN;
        tracing::info!(target: LOG_TARGET, before, after, live, "compacted the store's file");
        Ok(())
    }
}

fn no_room() -> StoreError {
    StoreError::Explained("the disk has no room for a copy of the store: free some space".to_owned())
}

impl Drop for CompactingEngine {
    fn drop(&mut self) {
        self.close();
    }
}

impl Engine for CompactingEngine {
    fn snapshot(&self) -> Result<Arc<dyn Snapshot>, StoreError> {
        let state = self.lock();
        Ok(Arc::new(SnapshotWithEngine {
            snapshot: state.engine.snapshot()?,
            _keep_alive: Arc::clone(&state.keep_alive),
        }))
    }

    fn write(&self, rows: &mut dyn Iterator<Item = NewRow>, sync: bool) -> Result<(), StoreError> {
        let state = &mut *self.lock();
        if state.failed {
            return Err(StoreError::Failed("a copy of the store could not replace its file".to_owned()));
        }
        self.is_replaced.store(false, Ordering::SeqCst);
        let Some(copy) = &state.copy else { return state.engine.write(rows, sync) };

        let mut copied = Vec::new();
        let mut rows = rows.inspect(|row| copied.extend((row.0 <= copy.cursor).then(|| row.clone())));
        if let Err(error) = state.engine.write(&mut rows, sync) {
            self.discard_copy(state);
            return Err(error);
        }
        if let Err(error) = copy.engine.write(&mut copied.into_iter(), sync) {
            self.abort_copy(state, &error);
        }
        Ok(())
    }

    fn uncached_snapshot(&self) -> Result<Arc<dyn Snapshot>, StoreError> {
        self.lock().engine.uncached_snapshot()
    }

    fn usage(&self) -> Option<Usage> {
        self.lock().engine.usage()
    }

    fn compact(&self, urgency: Urgency) -> Result<bool, StoreError> {
        let state = &mut *self.lock();
        if state.closed || state.failed {
            return Err(StoreError::Closed);
        }
        if urgency == Urgency::Erase {
            self.discard_copy(state);
            state.must_erase = true;
        }
        self.step(state, urgency).inspect_err(|error| self.abort_copy(state, error))
    }

    fn awaits_write(&self) -> bool {
        self.is_replaced.load(Ordering::SeqCst)
    }
}

impl fmt::Debug for CompactingEngine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Compacting").field("site", &self.files).finish_non_exhaustive()
    }
}

/// A snapshot that stays readable after its engine was replaced.
struct SnapshotWithEngine {
    snapshot: Arc<dyn Snapshot>,
    /// Must follow the snapshot, because the engine must be dropped last.
    _keep_alive: EngineKeepAlive,
}

impl Snapshot for SnapshotWithEngine {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        self.snapshot.get(key)
    }

    fn cursor(&self, lower: Bound<&[u8]>, upper: Bound<&[u8]>, reverse: bool) -> Result<BoxedCursor<'_>, StoreError> {
        self.snapshot.cursor(lower, upper, reverse)
    }
}

/// Refers to the engines that have the store's files open. Used to stop their compaction before another store is installed.
#[derive(Debug, Default)]
pub struct CurrentEngine(Mutex<Vec<Weak<CompactingEngine>>>);

impl CurrentEngine {
    pub fn add(&self, engine: &Arc<CompactingEngine>) {
        lock(&self.0).push(Arc::downgrade(engine));
    }

    /// Stops the compaction: the engines rename no files from now on.
    pub fn close(&self) {
        let engines = std::mem::take(&mut *lock(&self.0));
        engines.iter().filter_map(Weak::upgrade).for_each(|engine| engine.close());
    }
}
