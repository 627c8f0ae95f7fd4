//! The engine on sled: one directory, one tree with bytes as keys and values.
//!
//! sled has atomic batches but no snapshots. The module `revision` builds snapshots from undo rows. For them, these
//! invariants must hold:
//! - The undo rows of a batch exist before the batch is applied.
//! - A reader looks for undo rows *after* it has read a row from the tree, and prefers them. So readers can run while a
//!   batch is applied.
//!
//! A failed write may be partly in the tree. Its undo rows stay, so no reader sees it, and there are no more writes
//! until the store is reopened.
//!
//! sled panics on damaged files and full disks, so every call into it goes through `catch_panic`. That does not cover
//! sled's own threads: a panic there ends the thread, and then sled no longer cleans up its file. The module
//! `directory` makes writes durable.

mod closed_mark;
mod directory;
mod revision;

use std::fmt;
use std::io::ErrorKind;
use std::ops::Bound;
use std::path::Path;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, PoisonError, RwLock};

use ::sled::{Batch, IVec};
use bytes::Bytes;

use self::directory::SledDirectory;
use self::revision::{Before, Revision, comes_before};
use super::catch_panic::catch_panic;
use super::cursor::{BoxedCursor, cursor_of};
use super::disk_full::DiskFullPolicy;
use super::engine::{Engine, Snapshot, StoreError, is_empty_range};
use super::select::as_slice;
use super::{Store, Sum};
use crate::sync::lock;

/// Rows in a sled database.
pub struct SledEngine {
    directory: Arc<SledDirectory>,
    /// Whether a write has failed. It is locked during a write.
    ///
    /// Both locks protect values that are replaced as a whole, so they are intact after a panic.
    has_failed: Mutex<bool>,
    now: RwLock<Arc<Revision>>,
    /// Counts the written bytes.
    pub(crate) disk_full_policy: Arc<DiskFullPolicy>,
}

impl fmt::Debug for SledEngine {
    /// Not derived, because sled's own output has every row.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SledEngine").finish_non_exhaustive()
    }
}

impl SledEngine {
    /// Opens the store in the directory at `path`, or creates it.
    pub fn open_directory(path: &Path, cache_bytes: usize) -> Result<Self, StoreError> {
        let directory = Arc::new(SledDirectory::open(path, cache_bytes)?);
        Ok(SledEngine {
            directory,
            has_failed: Mutex::default(),
            now: RwLock::default(),
            disk_full_policy: Arc::default(),
        })
    }

    /// For a store without a log that could repair it. Unless it was closed properly, this compares all rows with their checksum.
    pub fn open_checked(path: &Path, cache_bytes: usize) -> Result<Arc<dyn Engine>, StoreError> {
        let engine = Arc::new(SledEngine::open_directory(path, cache_bytes)?);
        let is_whole = &engine.directory.is_whole;
        if !is_whole.load(Ordering::Relaxed) {
            let unreadable = |error: crate::Error| StoreError::Explained(error.to_string());
            let view = Store::open_for_reading(engine.clone()).map_err(unreadable)?.view();
            if Sum::of_view(&view, &|| true).map_err(unreadable)? != view.sum() {
                return Err(StoreError::Damaged("a part of a write is missing, as after a power cut".to_owned()));
            }
            is_whole.store(true, Ordering::Relaxed);
        }
        Ok(engine)
    }

    fn now(&self) -> Arc<Revision> {
        Arc::clone(&self.now.read().unwrap_or_else(PoisonError::into_inner))
    }
}

impl Engine for SledEngine {
    fn snapshot(&self) -> Result<Arc<dyn Snapshot>, StoreError> {
        Ok(Arc::new(SledSnapshot { directory: Arc::clone(&self.directory), revision: self.now() }))
    }

    fn write(&self, rows: &mut dyn Iterator<Item = (Bytes, Option<Bytes>)>, sync: bool) -> Result<(), StoreError> {
        let mut has_failed = lock(&self.has_failed);
        if *has_failed {
            return Err(StoreError::Failed("an earlier write to the store failed: it accepts no more".to_owned()));
        }
        let (mut batch, mut before) = (Batch::default(), Before::new());
        for (key, value) in rows {
            self.disk_full_policy.count_written(key.len() + value.as_ref().map_or(0, Bytes::len));
            match value {
                Some(value) => batch.insert(&key[..], &value[..]),
                None => batch.remove(&key[..]),
            }
            let old = read(&self.directory, &key)?;
            before.insert(key, old);
        }
        *has_failed = true;
        let next = self.now().end(before);
        catch_panic("writing to the database", || self.directory.tree().apply_batch(batch).map_err(from_sled))?;
        if sync {
            self.directory.sync()?;
        }
        *has_failed = false;
        *self.now.write().unwrap_or_else(PoisonError::into_inner) = next;
        Ok(())
    }
}

struct SledSnapshot {
    directory: Arc<SledDirectory>,
    revision: Arc<Revision>,
}

impl Snapshot for SledSnapshot {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        let row = read(&self.directory, key)?;
        Ok(self.revision.get(key).cloned().unwrap_or(row))
    }

    fn cursor(&self, lower: Bound<&[u8]>, upper: Bound<&[u8]>, reverse: bool) -> Result<BoxedCursor<'_>, StoreError> {
        if is_empty_range(lower, upper) {
            return Ok(cursor_of(Box::new(std::iter::empty())));
        }
        let tree = catch_panic("reading the database", || Ok(self.directory.tree().range::<&[u8], _>((lower, upper))))?;
        let (lower, upper) = (lower.map(Bytes::copy_from_slice), upper.map(Bytes::copy_from_slice));
        Ok(cursor_of(Box::new(Scan { revision: &self.revision, tree: Some(tree), read: None, lower, upper, reverse })))
    }
}

/// The tree, merged with the undo rows of all writes since the snapshot, including writes that begin during the scan.
struct Scan<'a> {
    revision: &'a Revision,
    /// `None` at the end of the tree, and after an error.
    tree: Option<::sled::Iter>,
    /// A row that was read from the tree but not yielded yet.
    read: Option<(Bytes, Bytes)>,
    /// The range that remains to be scanned.
    lower: Bound<Bytes>,
    upper: Bound<Bytes>,
    reverse: bool,
}

impl Scan<'_> {
    fn read(&mut self) -> Result<(), StoreError> {
        if let (None, Some(tree)) = (&self.read, &mut self.tree) {
            let reverse = self.reverse;
            let row = catch_panic("reading the database", || {
                let row = if reverse { tree.next_back() } else { tree.next() };
                row.transpose().map_err(from_sled)
            })?;
            match row {
                Some((key, value)) => self.read = Some((bytes(&key), bytes(&value))),
                None => self.tree = None,
            }
        }
        Ok(())
    }

    /// Excludes everything up to this key from the rest of the scan.
    fn pass(&mut self, key: &Bytes) {
        let passed = Bound::Excluded(key.clone());
        if self.reverse { self.upper = passed } else { self.lower = passed }
    }

    fn step(&mut self) -> Result<Option<(Bytes, Bytes)>, StoreError> {
        loop {
            self.read()?;
            // Look for undo rows after reading the row, and again for a row that an earlier step read.
            let (lower, upper) = (as_slice(&self.lower), as_slice(&self.upper));
            let written = self.revision.first(lower, upper, self.reverse);
            let row = self.read.take();
            let turn = |key: &Bytes| row.as_ref().is_none_or(|row| !comes_before(&row.0, key, self.reverse));
            let Some((key, value)) = written.filter(|(key, _)| turn(key)) else {
                if let Some((key, _)) = &row {
                    self.pass(key);
                }
                return Ok(row);
            };
            self.pass(key);
            // If the undo row has the same key, discard the row from the tree. Otherwise keep it for a later step.
            self.read = row.filter(|row| row.0 != *key);
            if let Some(value) = value {
                return Ok(Some((key.clone(), value.clone())));
            }
        }
    }
}

impl Iterator for Scan<'_> {
    type Item = Result<(Bytes, Bytes), StoreError>;

    fn next(&mut self) -> Option<Self::Item> {
        let row = self.step();
        if row.is_err() {
            // End the scan, including the undo rows.
            (self.tree, self.read) = (None, None);
            (self.lower, self.upper) = (Bound::Excluded(Bytes::new()), Bound::Excluded(Bytes::new()));
        }
        row.transpose()
    }
}

/// Returns the current row in the tree.
fn read(directory: &SledDirectory, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
    catch_panic("reading the database", || Ok(directory.tree().get(key).map_err(from_sled)?.as_ref().map(bytes)))
}

fn bytes(row: &IVec) -> Bytes {
    Bytes::copy_from_slice(row)
}

fn from_sled(error: ::sled::Error) -> StoreError {
    use ::sled::Error::{CollectionNotFound, Corruption, Io, ReportableBug, Unsupported};
    match error {
        Io(error) if error.kind() == ErrorKind::UnexpectedEof => {
            StoreError::Damaged("a file is shorter than its header says".to_owned())
        }
        // sled reports a failed file lock like this, with the cause as text.
        Io(error) if error.kind() == ErrorKind::Other && error.to_string().contains("acquire lock") => {
            StoreError::Locked
        }
        Io(error) => StoreError::Io(error),
        Unsupported(what) => StoreError::Foreign(what),
        error @ (Corruption { .. } | ReportableBug(_) | CollectionNotFound(_)) => {
            StoreError::Damaged(error.to_string())
        }
    }
}

#[cfg(test)]
pub(super) mod tests;
