//! Compacts a store's file while it is in use: makes a copy, which replaces the file when it is complete.
//!
//! ```text
//! flush ──▶ file in use, synced ──▶ rows up to the cursor: copy        copier: rows after the cursor ──▶ copy
//!                  cursor at the end: the next flush syncs the copy, renames it over the file, and continues with it
//! ```
//! This is necessary because a redb file does not shrink: after random overwrites it stays as long as it ever was.
//!
//! Invariants:
//! - Whenever the lock is free, the copy has exactly the rows of the file in use up to the cursor.
//! - At the rename both files hold the same rows, synced. So it does not matter which one is left after a power cut.
//! - After the rename nothing is written to the old file. Existing snapshots still read it.
//! - Before the rename, an error of the copy ends the copy but never a flush. If the rename itself fails, it is unknown
//!   which file has the name, and the engine accepts no more writes.

use std::fmt;
use std::ops::Bound;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError, Weak};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use bytes::Bytes;

use super::cursor::BoxedCursor;
use super::engine::{Engine, Rows, Snapshot, StoreError};
use super::redb::row_bytes;
use super::view::EngineKeepAlive;
use crate::sync::lock;

const LOG_TARGET: &str = "netabase::storage::compact";

#[cfg(all(test, unix))]
mod growth;
#[cfg(test)]
mod tests;

/// After a copy, rows of this fraction of the file must be replaced or removed before the next one. So copying costs
/// little compared with the changes, even if a copy does not make the file shorter.
const REPLACED_PART: u64 = 4;
/// The delay after a failed copy before the next attempt.
const RETRY_DELAY: Duration = Duration::from_secs(600);
/// After each chunk the copier pauses for as long as the chunk took, within these limits. This leaves half of the
/// disk's time to others.
const PAUSE_MIN: Duration = Duration::from_millis(5);
const PAUSE_MAX: Duration = Duration::from_secs(1);

/// The files of a store: the one in use, and the copy that may replace it.
pub trait CompactionFiles: fmt::Debug + Send + Sync {
    /// Returns how much disk space the file in use takes. `None` if unknown; then the file is never compacted.
    fn file_bytes(&self) -> Option<u64>;
    /// Whether the disk has space for this many bytes and still enough for everything else.
    fn has_free_bytes(&self, bytes: u64) -> bool;
    /// Creates an empty engine for the copy, next to the file in use. Replaces an earlier copy.
    fn create_copy(&self) -> Result<Arc<dyn Engine>, StoreError>;
    /// Durably renames the copy, which is synced, over the file in use.
    fn install_copy(&self) -> Result<(), StoreError>;
    /// Removes an unwanted copy.
    fn remove(&self);
}

/// When a file is copied, and in which steps.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// Smaller files are never compacted. A busy store needs up to about 200 MiB for its change table and its flushes, however
    /// few records it has. With a lower limit, it would grow back at once and be copied all the time.
    pub file_bytes_min: u64,
    /// The file is copied if it takes more than this many times its live bytes. With a smaller factor, the copy would
    /// soon be as long again: rows at random keys leave pages a third empty, and each flush needs new pages for those
    /// that it changes.
    pub excess_factor: u64,
    /// How much is copied at a time. Flushes wait meanwhile.
    pub chunk_bytes: u64,
    /// The copy is synced after this many bytes, because redb reuses freed pages only after a sync.
    pub sync_bytes: u64,
}

impl Default for Limits {
    fn default() -> Self {
        Limits { file_bytes_min: 512 << 20, excess_factor: 2, chunk_bytes: 4 << 20, sync_bytes: 32 << 20 }
    }
}

/// An engine that compacts its file when that makes the file much shorter.
pub struct CompactingEngine {
    shared: Arc<Shared>,
    copier: Mutex<Option<JoinHandle<()>>>,
}

struct Shared {
    files: Box<dyn CompactionFiles>,
    limits: Limits,
    /// Flushes and the copier take turns with this lock.
    state: Mutex<State>,
    /// Signalled when the engine closes.
    closing: Condvar,
    /// The same as `State::closed`, readable without the lock in the middle of a chunk.
    closed: AtomicBool,
    /// Whether the copy is complete, so that the next flush finishes the compaction.
    complete: AtomicBool,
}

struct State {
    engine: Arc<dyn Engine>,
    /// Empty while `engine` is in use. Snapshots hold it, because they end with their engine.
    keep_alive: EngineKeepAlive,
    copy: Option<Copy>,
    /// The bytes of the rows that were replaced or removed since the last copy. `None` before the first one.
    replaced: Option<u64>,
    retry_at: Option<Instant>,
    /// Set if it is unknown which file has the store's name.
    failed: bool,
    closed: bool,
}

struct Copy {
    engine: Arc<dyn Engine>,
    /// The last key that was copied. Ignored once the copy is complete.
    cursor: Option<Bytes>,
    complete: bool,
    unsynced: u64,
    begun: Instant,
}

impl Copy {
    fn has_copied(&self, key: &[u8]) -> bool {
        self.complete || self.cursor.as_ref().is_some_and(|cursor| key <= &cursor[..])
    }
}

impl CompactingEngine {
    /// Wraps an engine. Removes what is left of an earlier copy.
    pub fn new(engine: Arc<dyn Engine>, files: Box<dyn CompactionFiles>, limits: Limits) -> Arc<Self> {
        files.remove();
        let (keep_alive, copy, replaced, retry_at) = (EngineKeepAlive::default(), None, None, None);
        let state = State { engine, keep_alive, copy, replaced, retry_at, failed: false, closed: false };
        let (closed, complete) = (AtomicBool::new(false), AtomicBool::new(false));
        let shared = Shared { files, limits, state: Mutex::new(state), closing: Condvar::new(), closed, complete };
        Arc::new(CompactingEngine { shared: Arc::new(shared), copier: Mutex::new(None) })
    }

    /// Stops compaction for good, because another store is about to replace the file. Reads and writes still work.
    pub fn close(&self) {
        self.shared.closed.store(true, Ordering::SeqCst);
        {
            let mut state = self.shared.lock();
            state.closed = true;
            self.shared.discard_copy(&mut state);
            self.shared.closing.notify_all();
        }
        // The copier's thread holds the engine, which keeps the file locked.
        if let Some(copier) = lock(&self.copier).take() {
            let _ = copier.join();
        }
    }

    fn start_copier(&self) {
        let mut copier = lock(&self.copier);
        let runs = copier.as_ref().is_some_and(|copier| !copier.is_finished());
        if runs || self.shared.closed.load(Ordering::SeqCst) {
            return;
        }
        let shared = Arc::clone(&self.shared);
        let spawned = std::thread::Builder::new().name("netabase-compact".to_owned()).spawn(move || shared.run());
        match spawned {
            Ok(thread) => *copier = Some(thread),
            Err(error) => tracing::warn!(
                target: LOG_TARGET,
                %error, "cannot start the thread that compacts the store's file"
            ),
        }
    }
}

impl Drop for CompactingEngine {
    fn drop(&mut self) {
        self.close();
    }
}

impl Engine for CompactingEngine {
    fn snapshot(&self) -> Result<Arc<dyn Snapshot>, StoreError> {
        self.shared.snapshot()
    }

    fn write(&self, rows: &mut dyn Iterator<Item = (Bytes, Option<Bytes>)>, sync: bool) -> Result<(), StoreError> {
        let mut state = self.shared.lock();
        self.shared.write(&mut state, rows, sync)?;
        let due = sync && self.shared.is_due(&state);
        drop(state);
        if due {
            self.start_copier();
        }
        Ok(())
    }

    fn uncached_snapshot(&self) -> Result<Arc<dyn Snapshot>, StoreError> {
        self.shared.lock().engine.uncached_snapshot()
    }

    fn live_bytes(&self) -> Option<u64> {
        self.shared.lock().engine.live_bytes()
    }

    fn awaits_write(&self) -> bool {
        self.shared.complete.load(Ordering::SeqCst)
    }
}

impl Shared {
    /// If a thread panicked with the lock, the copy may lack rows of the file in use. So it is discarded.
    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(|poisoned| {
            self.state.clear_poison();
            let mut state = poisoned.into_inner();
            self.discard_copy(&mut state);
            state
        })
    }

    fn snapshot(&self) -> Result<Arc<dyn Snapshot>, StoreError> {
        let state = self.lock();
        Ok(Arc::new(SnapshotWithEngine {
            snapshot: state.engine.snapshot()?,
            _keep_alive: Arc::clone(&state.keep_alive),
        }))
    }

    fn write(
        &self,
        state: &mut State,
        rows: &mut dyn Iterator<Item = (Bytes, Option<Bytes>)>,
        sync: bool,
    ) -> Result<(), StoreError> {
        if state.failed {
            return Err(StoreError::Failed("a copy of the store could not replace its file".to_owned()));
        }
        let before = state.engine.live_bytes().unwrap_or_default();
        let (mut written, mut rows_to_copy) = (0, Vec::new());
        let mut rows = rows.inspect(|(key, value)| {
            written += value.as_ref().map_or(0, |value| row_bytes(key, value));
            if state.copy.as_ref().is_some_and(|copy| copy.has_copied(key)) {
                rows_to_copy.push((key.clone(), value.clone()));
            }
        });
        if let Err(error) = state.engine.write(&mut rows, sync) {
            self.discard_copy(state);
            return Err(error);
        }
        if let Some(replaced) = &mut state.replaced {
            let after = state.engine.live_bytes().unwrap_or_default();
            *replaced += (before + written).saturating_sub(after);
        }
        let Some(copy) = &state.copy else { return Ok(()) };
        let ends = copy.complete && sync;
        if let Err(error) = copy.engine.write(&mut rows_to_copy.into_iter(), sync) {
            self.abort_copy(state, &error);
            return Ok(());
        }
        if ends { self.finish(state) } else { Ok(()) }
    }

    /// Replaces the file by the copy. Both hold the same rows, synced.
    fn finish(&self, state: &mut State) -> Result<(), StoreError> {
        let before = self.files.file_bytes();
        // Set first: if `install_copy` fails or panics, it is unknown which file has the name. Then write to neither.
        state.failed = true;
        self.files.install_copy()?;
        state.failed = false;
        self.complete.store(false, Ordering::SeqCst);
        let Some(copy) = state.copy.take() else { return Ok(()) };
        let engine = std::mem::replace(&mut state.engine, copy.engine);
        let _ = std::mem::take(&mut state.keep_alive).set(engine);
        state.replaced = Some(0);
        let after = self.files.file_bytes().unwrap_or_default();
        let (before, ms) = (before.unwrap_or_default(), copy.begun.elapsed().as_millis());
        let live = state.engine.live_bytes();
        tracing::info!(target: LOG_TARGET, before, after, live, ms, "compacted the store's file");
        Ok(())
    }

    /// Whether the file is much longer than necessary.
    fn is_due(&self, state: &State) -> bool {
        let waits = state.retry_at.is_some_and(|until| Instant::now() < until);
        if state.closed || state.copy.is_some() || waits {
            return false;
        }
        let (Some(file_bytes), Some(live_bytes)) = (self.files.file_bytes(), state.engine.live_bytes()) else {
            return false;
        };
        file_bytes >= self.limits.file_bytes_min
            && file_bytes > self.limits.excess_factor.saturating_mul(live_bytes)
            && state.replaced.is_none_or(|replaced| replaced >= file_bytes / REPLACED_PART)
    }

    fn discard_copy(&self, state: &mut State) {
        self.complete.store(false, Ordering::SeqCst);
        if state.copy.take().is_some() {
            self.files.remove();
        }
    }

    fn abort_copy(&self, state: &mut State, error: &StoreError) {
        tracing::warn!(target: LOG_TARGET, %error, "cannot compact the store's file now, trying again later");
        state.retry_at = Some(Instant::now() + RETRY_DELAY);
        self.discard_copy(state);
    }

    /// The main function of the copier's thread.
    fn run(&self) {
        let mut state = self.lock();
        if !self.is_due(&state) {
            return;
        }
        match self.begin_if_possible(&mut state) {
            Ok(true) => {}
            Ok(false) => return,
            Err(error) => return self.abort_copy(&mut state, &error),
        }
        drop(state);
        while self.step().is_some_and(|took| self.pause(took)) {}
    }

    /// Starts a copy if the disk has space for it.
    fn begin_if_possible(&self, state: &mut State) -> Result<bool, StoreError> {
        let live_bytes = state.engine.live_bytes().unwrap_or(u64::MAX);
        if !self.files.has_free_bytes(self.limits.excess_factor.saturating_mul(live_bytes)) {
            tracing::info!(target: LOG_TARGET, live_bytes, "the disk has no space to compact the store's file");
            state.retry_at = Some(Instant::now() + RETRY_DELAY);
            return Ok(false);
        }
        self.begin(state).map(|()| true)
    }

    fn begin(&self, state: &mut State) -> Result<(), StoreError> {
        let engine = self.files.create_copy()?;
        let begun = Instant::now();
        state.copy = Some(Copy { engine, cursor: None, complete: false, unsynced: 0, begun });
        Ok(())
    }

    /// Copies a chunk and returns how long that took. Returns `None` if there is nothing left to do.
    fn step(&self) -> Option<Duration> {
        let mut state = self.lock();
        let began = Instant::now();
        match self.copy_chunk(&mut state) {
            Ok(true) => Some(began.elapsed()),
            Ok(false) => None,
            Err(error) => {
                self.abort_copy(&mut state, &error);
                None
            }
        }
    }

    /// Copies the next rows. Returns whether there are more.
    fn copy_chunk(&self, state: &mut State) -> Result<bool, StoreError> {
        let Some(copy) = state.copy.as_mut().filter(|copy| !copy.complete) else { return Ok(false) };
        if !self.files.has_free_bytes(2 * self.limits.chunk_bytes) {
            return Err(StoreError::Failed("the disk is nearly full".to_owned()));
        }
        let after = copy.cursor.clone();
        let lower = after.as_ref().map_or(Bound::Unbounded, |after| Bound::Excluded(&after[..]));
        let (mut rows, mut bytes, mut complete) = (Vec::new(), 0, true);
        // A new snapshot for every chunk: redb cannot reuse old pages while a snapshot needs them.
        let snapshot = state.engine.snapshot()?;
        for row in snapshot.scan(lower, Bound::Unbounded, false)? {
            if self.closed.load(Ordering::SeqCst) {
                // `close` discards the copy.
                return Ok(false);
            }
            let (key, value) = row?;
            bytes += row_bytes(&key, &value);
            rows.push((key, Some(value)));
            if bytes >= self.limits.chunk_bytes {
                complete = false;
                break;
            }
        }
        copy.cursor = rows.last().map(|(key, _)| key.clone()).or(after);
        copy.unsynced += bytes;
        let sync = complete || copy.unsynced >= self.limits.sync_bytes;
        copy.engine.write(&mut rows.into_iter(), sync)?;
        if sync {
            copy.unsynced = 0;
        }
        copy.complete = complete;
        self.complete.store(complete, Ordering::SeqCst);
        Ok(!complete)
    }

    /// Leaves the disk and the lock to others for a while. Returns whether to continue.
    fn pause(&self, took: Duration) -> bool {
        let state = self.lock();
        let pause = took.clamp(PAUSE_MIN, PAUSE_MAX);
        let waited = self.closing.wait_timeout_while(state, pause, |state| !state.closed);
        let (state, _) = waited.unwrap_or_else(PoisonError::into_inner);
        !state.closed
    }
}

impl fmt::Debug for CompactingEngine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Compacting").field("site", &self.shared.files).finish_non_exhaustive()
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

    fn scan<'a>(&'a self, lower: Bound<&[u8]>, upper: Bound<&[u8]>, reverse: bool) -> Result<Rows<'a>, StoreError> {
        self.snapshot.scan(lower, upper, reverse)
    }

    fn cursor<'a>(
        &'a self,
        lower: Bound<&[u8]>,
        upper: Bound<&[u8]>,
        reverse: bool,
    ) -> Result<BoxedCursor<'a>, StoreError> {
        self.snapshot.cursor(lower, upper, reverse)
    }
}

/// Refers to the engine that has the store's file open. Used to stop its compaction before another store is installed.
#[derive(Debug, Default)]
pub struct CurrentEngine(Mutex<Weak<CompactingEngine>>);

impl CurrentEngine {
    pub fn set(&self, engine: &Arc<CompactingEngine>) {
        *lock(&self.0) = Arc::downgrade(engine);
    }

    /// Stops the compaction: the engine renames no files from now on.
    pub fn close(&self) {
        let engine = lock(&self.0).upgrade();
        if let Some(engine) = engine {
            engine.close();
        }
    }
}
