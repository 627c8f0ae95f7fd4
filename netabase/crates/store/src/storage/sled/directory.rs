//! The open files of a sled store, and its syncs. Its directory `rows` has sled's own `conf`, `db`, `blobs/` and `snap.*`.
//!
//! A new database gets its tree before `rows` gets its name. So if the tree is missing, the database has lost it. This
//! check is necessary because sled treats unreadable files as missing and silently creates a new database.
//!
//! sled's `flush` alone does not make data durable. On Linux, sled 0.34 calls `sync_file_range`, which writes neither
//! the length of the file nor the cache of the disk (sled issues 928, 1351 and 1452). It also never syncs `blobs/`,
//! which holds pages larger than 128 KiB. So every sync here flushes, then syncs the new blobs, then the file.

use std::fs::{self, File, OpenOptions};
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::time::{Duration, Instant};

use ::sled::{Config, Db, Tree};

use super::{closed_mark, from_sled};
use crate::storage::catch_panic::catch_panic;
use crate::storage::engine::StoreError;
use crate::storage::layout::ROWS_TABLE;
use crate::storage::store_directory::{self, StoreDirectory, sync_if_present};
use crate::system::sync_directory;

const LOG_TARGET: &str = "netabase::storage::sled::directory";

/// The smallest cache that sled accepts.
const CACHE_BYTES_MIN: usize = 256;

/// How long sled's threads may take to end after their database was dropped.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(5);

/// An open database, and the lock on its directory, which is released last.
pub(super) struct SledDirectory {
    open: Option<OpenDatabase>,
    /// A separate handle for sled's file. Syncing it also covers what sled wrote through its own handle.
    file: File,
    /// The name of a blob is its position in sled's log, which grows. All blobs up to this position are synced.
    blobs_synced: AtomicI64,
    /// Whether it is known to have only whole batches. It then gets a mark when it is closed.
    pub(super) is_whole: AtomicBool,
    directory: StoreDirectory,
}

struct OpenDatabase {
    tree: Tree,
    database: Db,
}

/// Opens the database. The lock on the directory excludes other processes. But a thread of sled may hold sled's own
/// lock for a moment after this process dropped the database, so this retries.
fn opened(rows: &Path, cache_bytes: usize) -> Result<Db, StoreError> {
    let deadline = Instant::now() + CLOSE_TIMEOUT;
    loop {
        match open_sled(rows, cache_bytes) {
            Err(StoreError::Locked) if Instant::now() < deadline => std::thread::yield_now(),
            opened => return opened,
        }
    }
}

impl SledDirectory {
    /// Opens the store in the directory at `path`, or creates it.
    pub(super) fn open(path: &Path, cache_bytes: usize) -> Result<Self, StoreError> {
        let directory = StoreDirectory::open(path, store_directory::SLED, |path| create(path, cache_bytes))?;
        remove_unfinished_snapshots(directory.files())?;
        let is_whole = closed_mark::take(directory.files())?;
        let open = catch_panic("opening the database", || {
            let database = opened(directory.files(), cache_bytes)?;
            if !database.tree_names().iter().any(|name| &name[..] == ROWS_TABLE.as_bytes()) {
                return Err(StoreError::Damaged(format!("its tree `{ROWS_TABLE}` is missing")));
            }
            let tree = database.open_tree(ROWS_TABLE).map_err(from_sled)?;
            Ok(OpenDatabase { tree, database })
        })?;
        let file = OpenOptions::new().read(true).write(true).open(directory.files().join("db"))?;
        sync_directory(directory.files())?;
        let blobs_synced = AtomicI64::new(i64::MIN);
        Ok(SledDirectory { open: Some(open), file, blobs_synced, is_whole: AtomicBool::new(is_whole), directory })
    }

    pub(super) fn tree(&self) -> &Tree {
        &self.sled().tree
    }

    fn sled(&self) -> &OpenDatabase {
        self.open.as_ref().expect("closed only when dropped")
    }

    /// Makes all writes so far durable.
    pub(super) fn sync(&self) -> Result<(), StoreError> {
        catch_panic("writing to the database", || self.sled().database.flush().map_err(from_sled))?;
        self.sync_blobs()?;
        Ok(self.file.sync_all()?)
    }

    fn sync_blobs(&self) -> Result<(), StoreError> {
        let folder = self.directory.files().join("blobs");
        let synced = self.blobs_synced.load(Ordering::Relaxed);
        let mut newest = synced;
        for entry in fs::read_dir(&folder)? {
            let name = entry?.file_name();
            let Some(number) = name.to_str().and_then(|name| name.parse::<i64>().ok()) else { continue };
            if number > synced {
                sync_if_present(&folder.join(&name))?;
                newest = newest.max(number);
            }
        }
        if newest > synced {
            sync_directory(&folder)?;
            self.blobs_synced.store(newest, Ordering::Relaxed);
        }
        Ok(())
    }
}

impl Drop for SledDirectory {
    /// sled writes while it is closed, and panics if it cannot.
    fn drop(&mut self) {
        let open = self.open.take();
        let closed = catch_panic("closing the database", || {
            drop(open);
            if self.is_whole.load(Ordering::Relaxed) {
                self.sync_blobs()?;
                self.file.sync_all()?;
                closed_mark::write(self.directory.files())?;
            }
            Ok(())
        });
        if let Err(error) = closed {
            tracing::error!(target: LOG_TARGET, %error, "closing a sled store failed");
        }
    }
}

/// sled writes a snapshot at each start. After a kill or on a full disk, it would take the unfinished file for its newest one.
fn remove_unfinished_snapshots(rows: &Path) -> Result<(), StoreError> {
    for entry in fs::read_dir(rows)? {
        let path = entry?.path();
        if path.extension().is_some_and(|extension| extension == "generating") {
            fs::remove_file(path)?;
        }
    }
    Ok(())
}

fn open_sled(path: &Path, cache_bytes: usize) -> Result<Db, StoreError> {
    let cache_bytes = cache_bytes.max(CACHE_BYTES_MIN) as u64;
    Config::new().path(path).cache_capacity(cache_bytes).open().map_err(from_sled)
}

/// Creates an empty database.
fn create(path: &Path, cache_bytes: usize) -> Result<(), StoreError> {
    catch_panic("creating the database", || {
        let database = open_sled(path, cache_bytes)?;
        database.open_tree(ROWS_TABLE).map_err(from_sled)?;
        database.flush().map(drop).map_err(from_sled)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The cache had 256 MiB, whatever the options said.
    #[test]
    fn the_cache_has_the_given_size() {
        let directory = tempfile::TempDir::new().expect("a temporary directory");
        for (cache_bytes, expected) in [(3 << 20, 3 << 20), (0, 256)] {
            let opened = SledDirectory::open(&directory.path().join("store.sled"), cache_bytes).expect("it opens");
            assert_eq!(opened.sled().database.context.cache_capacity, expected);
        }
    }
}
