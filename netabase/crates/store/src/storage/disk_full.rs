//! A store's file that survives a full disk: writes that fail for lack of space stay in memory and are written later.
//!
//! redb accepts no more writes after one has failed, and reopening the file would end all reads from it. So redb is not
//! told that the disk is full. Only a sync waits for space, which happens on the thread of a flush; readers never wait.
//!
//! Invariants:
//! - A sync returns `Ok` only after everything before it was written to the file and synced.
//! - Reads prefer the blocks in memory to those in the file.
//! - An error of the sync itself is returned as [`FailedSync`], never as a full disk: it is unknown what was lost.
//! - The blocks in memory are at most the pages that one flush changes.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::ops::Bound;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Condvar, Mutex, PoisonError};
use std::time::Duration;

use redb::{BackendError, StorageBackend};

use super::file_lock::FileLock;
use super::pacer::SyncPacer;
use crate::error::is_disk_full;
use crate::sync::lock;

const LOG_TARGET: &str = "netabase::storage::disk_full";

/// How often to check whether there is space again.
const RETRY_INTERVAL: Duration = Duration::from_millis(500);
const BLOCK_BYTES: usize = 4_096;
const BLOCK: u64 = BLOCK_BYTES as u64;

/// A sync failed, for any reason. Linux then drops the unsynced writes, but may still return them from its cache, and
/// reports no error for later syncs. So the file must not be trusted again, even after it was reopened.
#[derive(Debug, thiserror::Error)]
#[error("fsync failed: {0}")]
pub(super) struct FailedSync(io::Error);

impl FailedSync {
    fn error(cause: io::Error) -> io::Error {
        io::Error::other(FailedSync(cause))
    }

    pub(super) fn is_cause_of(error: &io::Error) -> bool {
        error.get_ref().is_some_and(|cause| cause.is::<FailedSync>())
    }
}

/// Whether a sync waits for space when the disk is full. Off by default. Also counts the open files and their writes,
/// and keeps a lock on the directory until all of them are closed.
#[derive(Debug, Default)]
pub struct DiskFullPolicy {
    state: Mutex<State>,
    changed: Condvar,
    written_bytes: AtomicU64,
}

#[derive(Debug, Default)]
struct State {
    waits: bool,
    open_files: usize,
    directory_lock: Option<FileLock>,
}

impl DiskFullPolicy {
    /// Sets whether syncs wait for space. `false` also ends the syncs that are waiting.
    pub fn set_waits_for_space(&self, waits: bool) {
        lock(&self.state).waits = waits;
        self.changed.notify_all();
    }

    fn waits_for_space(&self) -> bool {
        lock(&self.state).waits
    }

    /// Waits until the next attempt is due. Returns whether syncs still may wait.
    fn wait(&self) -> bool {
        let waited = self.changed.wait_timeout_while(lock(&self.state), RETRY_INTERVAL, |state| state.waits);
        waited.unwrap_or_else(PoisonError::into_inner).0.waits
    }

    /// Returns how much the stores have written since the start.
    pub fn written_bytes(&self) -> u64 {
        self.written_bytes.load(Ordering::Relaxed)
    }

    pub(super) fn count_written(&self, bytes: usize) {
        self.written_bytes.fetch_add(bytes as u64, Ordering::Relaxed);
    }

    /// Returns whether a file is open, so that they cannot be reopened yet.
    pub(crate) fn has_open_files(&self) -> bool {
        lock(&self.state).open_files > 0
    }

    /// Keeps this file, and the lock on it, until all counted files are closed.
    pub(crate) fn set_directory_lock(&self, file: FileLock) {
        lock(&self.state).directory_lock = Some(file);
    }

    /// Counts as an open file until the returned guard is dropped.
    pub(crate) fn count_open_file(self: &Arc<Self>) -> OpenFileGuard {
        lock(&self.state).open_files += 1;
        OpenFileGuard(Arc::clone(self))
    }
}

/// Counts as one open file until it is dropped.
#[derive(Debug)]
pub(crate) struct OpenFileGuard(Arc<DiskFullPolicy>);

impl Drop for OpenFileGuard {
    fn drop(&mut self) {
        let mut state = lock(&self.0.state);
        state.open_files = state.open_files.saturating_sub(1);
        if state.open_files == 0 {
            state.directory_lock = None;
        }
    }
}

/// A file that hides a full disk from redb.
#[derive(Debug)]
pub struct OverflowFile<B> {
    file: B,
    /// Must be dropped after the file.
    _open: OpenFileGuard,
    disk_full_policy: Arc<DiskFullPolicy>,
    /// If the file is not in use, it does not wait for space: its writes fail, and the copy is abandoned.
    in_use: Arc<AtomicBool>,
    buffered: Mutex<BTreeMap<u64, Vec<u8>>>,
    /// Whether there are blocks in memory. Lets readers skip the lock.
    has_buffered: AtomicBool,
    pacer: Option<SyncPacer>,
}

impl<B: StorageBackend> OverflowFile<B> {
    pub fn new(file: B, disk_full_policy: Arc<DiskFullPolicy>) -> Self {
        Self::with_in_use_flag(file, disk_full_policy, Arc::new(AtomicBool::new(true)))
    }

    /// Creates the file for a copy that may replace the file in use later.
    pub(crate) fn with_in_use_flag(file: B, disk_full_policy: Arc<DiskFullPolicy>, in_use: Arc<AtomicBool>) -> Self {
        let open = disk_full_policy.count_open_file();
        OverflowFile {
            file,
            _open: open,
            disk_full_policy,
            in_use,
            buffered: Mutex::default(),
            has_buffered: AtomicBool::new(false),
            pacer: None,
        }
    }

    /// Lets a file that is written often and in bulk be synced in small steps.
    pub(crate) fn paced(self) -> Self {
        OverflowFile { pacer: Some(SyncPacer::default()), ..self }
    }

    /// Stores the data in memory, in blocks of a fixed size, because later writes may overlap it with other lengths.
    fn buffer(&self, buffered: &mut BTreeMap<u64, Vec<u8>>, offset: u64, data: &[u8]) -> io::Result<()> {
        self.has_buffered.store(true, Ordering::SeqCst);
        let mut done = 0;
        while done < data.len() {
            let at = offset + done as u64;
            let (block, within) = (at / BLOCK, (at % BLOCK) as usize);
            let bytes = match buffered.entry(block) {
                std::collections::btree_map::Entry::Occupied(there) => there.into_mut(),
                std::collections::btree_map::Entry::Vacant(free) => free.insert(self.block(block)?),
            };
            if within >= bytes.len() {
                return Err(io::Error::new(ErrorKind::UnexpectedEof, "a write beyond the end of the file"));
            }
            let now = (bytes.len() - within).min(data.len() - done);
            bytes[within..within + now].copy_from_slice(&data[done..done + now]);
            done += now;
        }
        Ok(())
    }

    /// Reads a block from the file. The last block may be shorter.
    fn block(&self, block: u64) -> io::Result<Vec<u8>> {
        let left = self.file.len()?.saturating_sub(block * BLOCK).min(BLOCK);
        let mut bytes = vec![0; left as usize];
        self.file.read(block * BLOCK, &mut bytes)?;
        Ok(bytes)
    }

    /// Writes the blocks in memory to the file.
    fn write_buffered(&self) -> io::Result<()> {
        let mut buffered = lock(&self.buffered);
        while let Some(block) = buffered.first_entry() {
            self.file.write(block.key() * BLOCK, block.get())?;
            block.remove();
        }
        self.has_buffered.store(false, Ordering::SeqCst);
        Ok(())
    }
}

impl<B: StorageBackend> StorageBackend for OverflowFile<B> {
    fn len(&self) -> io::Result<u64> {
        self.file.len()
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        if !self.has_buffered.load(Ordering::SeqCst) {
            return self.file.read(offset, out);
        }
        // Holds the lock during both reads. Otherwise a block could be written and dropped from memory between them.
        let buffered = lock(&self.buffered);
        self.file.read(offset, out)?;
        let end = offset + out.len() as u64;
        for (block, bytes) in buffered.range(offset / BLOCK..end.div_ceil(BLOCK)) {
            let start = block * BLOCK;
            let (from, to) = (start.max(offset), (start + bytes.len() as u64).min(end));
            if from < to {
                out[(from - offset) as usize..(to - offset) as usize]
                    .copy_from_slice(&bytes[(from - start) as usize..(to - start) as usize]);
            }
        }
        Ok(())
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        let mut buffered = lock(&self.buffered);
        self.file.set_len(len)?;
        buffered.split_off(&len.div_ceil(BLOCK));
        // The block in which the file ends, or ended before: it must be exactly as long as the rest of the file.
        if let Some(mut last) = buffered.last_entry() {
            let left = (len - last.key() * BLOCK).min(BLOCK) as usize;
            last.get_mut().resize(left, 0);
        }
        Ok(())
    }

    fn write(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        if let Some(pacer) = &self.pacer {
            pacer.before_write(data.len(), || self.file.sync_data()).map_err(FailedSync::error)?;
        }
        let mut buffered = lock(&self.buffered);
        if buffered.is_empty() {
            match self.file.write(offset, data) {
                Err(error)
                    if is_disk_full(&error)
                        && self.in_use.load(Ordering::SeqCst)
                        && self.disk_full_policy.waits_for_space() =>
                {
                    tracing::error!(target: LOG_TARGET, %error, "the disk is full: the store waits for free space");
                }
                written => return written.map(|()| self.disk_full_policy.count_written(data.len())),
            }
        }
        self.buffer(&mut buffered, offset, data)
    }

    fn sync_data(&self) -> io::Result<()> {
        let (mut waited, mut waits) = (false, true);
        while let Err(error) = self.write_buffered() {
            if !is_disk_full(&error) || !waits {
                return Err(error);
            }
            // Try once more even if waiting was switched off, because there may be space since the last attempt.
            waits = self.disk_full_policy.wait();
            waited = true;
        }
        if waited {
            tracing::info!(target: LOG_TARGET, "the disk has space again: the store continues");
        }
        let paced = self.pacer.as_ref().map_or(Ok(()), SyncPacer::before_sync);
        paced.and_then(|()| self.file.sync_data()).map_err(FailedSync::error)
    }

    fn close(&self) -> io::Result<()> {
        self.file.close()
    }

    fn try_lock_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<bool, BackendError> {
        self.file.try_lock_range(start, end)
    }

    fn try_lock_shared_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<bool, BackendError> {
        self.file.try_lock_shared_range(start, end)
    }

    fn lock_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<(), BackendError> {
        self.file.lock_range(start, end)
    }

    fn lock_shared_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<(), BackendError> {
        self.file.lock_shared_range(start, end)
    }

    fn unlock_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<(), BackendError> {
        self.file.unlock_range(start, end)
    }

    fn query_lock_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<bool, BackendError> {
        self.file.query_lock_range(start, end)
    }
}

#[cfg(test)]
mod tests;
