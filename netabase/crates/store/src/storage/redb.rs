//! The engine on redb: one file, with the rows in the blocks of one table.
//!
//! Invariants:
//! - A new file gets its name only after it is complete and synced, and its directory entry is synced, too. So a
//!   process that is killed while it creates the file leaves no half-written database.
//! - redb panics on some damaged files. Every call that reads or writes the file goes through `catch_panic`, which
//!   turns a panic into an error. After a panic, the transaction is dropped, a scan ends, and redb itself refuses
//!   further writes.
//!
//! The caller creates the directory and passes a path, or a backend (in tests of power cuts).

use std::fs::{self, File, OpenOptions};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use redb::backends::FileBackend;
use redb::{Builder, Database, DatabaseError, Durability, ReadableDatabase, StorageBackend, StorageError};

use self::block::Packer;
pub use self::newest_commit::prefer_newest_commit;
pub use self::shared_file::SharedFile;
use self::snapshot::RedbSnapshot;
pub(super) use self::tables::row_bytes;
pub use self::unchecked::UncheckedDatabase;
use super::catch_panic::{catch_page_panic, catch_panic};
use super::disk_full::OverflowFile;
use super::engine::{Engine, NewRow, Snapshot, StoreError, Usage};
use super::file_lock::{lock_file, lock_until_closed};
use super::read_only::ReadOnlyFile;
use super::scratch::UnsyncedFile;
use super::sealed::{Contents, change_key, read_start};
use crate::memory::{LOG_CACHE_BYTES, Memory, SMALL_CACHE_BYTES};
use crate::sealing::{Encryption, Head};
use crate::sync::lock;
use crate::system::lock::STD_HAS_LOCKS;
use crate::system::replace::follow_links;
use crate::system::sync_entry;

type Slice = &'static [u8];

/// After a smaller write, freeing the replaced pages is not worth two more syncs.
const ROWS_UNTIL_FREED: usize = 256;

/// How a write ends.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Commit {
    Unsynced,
    /// Durable with one fsync. If it is the last commit before a kill, the next open reads the whole file to find its free pages.
    #[cfg(target_family = "wasm")]
    Synced,
    /// Also stores the free pages, which takes a second fsync. Reading a large file instead would take seconds to minutes, during
    /// which the cluster lacks a voter.
    WithQuickRepair,
}

/// What a read returns for a changed part of an encrypted file, once redb has repaired that file.
#[derive(Clone, Copy, PartialEq)]
enum ChangedPart {
    /// redb then refuses each further access.
    Error,
    /// redb fails at such a page, but reads the others.
    Zeros,
}

/// Rows in a redb database.
#[derive(Debug)]
pub struct RedbEngine {
    database: Database,
    /// As it is stored.
    file: Arc<dyn StorageBackend>,
    encryption: Encryption,
    /// How many rows were written since pages were last freed.
    written: AtomicUsize,
    /// As of the last commit.
    usage: Mutex<Usage>,
    /// That of the last write, whose memory the next one reuses.
    packer: Mutex<Packer>,
}

/// Returns the backend for a file. Fails if another process has the file open.
pub fn file_backend(file: File) -> Result<FileBackend, StoreError> {
    FileBackend::new(file).map_err(from_database)
}

/// Opens a database that does not hold rows, and compares every page that is in use with its checksum. By itself, redb
/// does that only after a crash. Panics on damaged files become errors here, too.
pub fn open_database(backend: impl StorageBackend, encryption: &Encryption) -> Result<Database, StoreError> {
    // With the default policy, writes to a full disk fail. The wrapper only tells them from failed syncs.
    let file: Arc<dyn StorageBackend> = Arc::new(OverflowFile::new(backend, Arc::default()).paced());
    catch_page_panic(|| {
        open_contents(&file, encryption, ChangedPart::Error, |contents| {
            let mut builder = Builder::new();
            builder.set_cache_size(LOG_CACHE_BYTES).set_check_integrity_on_open(true);
            builder.create_with_backend(contents)
        })
    })
}

/// Passes the contents of a file to redb.
fn open_contents(
    file: &Arc<dyn StorageBackend>,
    encryption: &Encryption,
    changed_part: ChangedPart,
    open: impl FnOnce(SharedFile) -> Result<Database, DatabaseError>,
) -> Result<Database, StoreError> {
    let contents = Contents::open_intact(Arc::clone(file), encryption)?;
    // redb would take an encrypted file for a foreign one. It reports an unreadable or a locked one itself.
    if !encryption.is_on()
        && let Ok(start) = read_start(&**file)
    {
        Head::read(&start, encryption)?;
    }

    let database = open(SharedFile::new(Arc::clone(&contents.file))).map_err(|error| match from_database(error) {
        StoreError::Foreign(what) if encryption.is_on() => StoreError::Damaged(what),
        other => other,
    })?;
    if changed_part == ChangedPart::Error {
        contents.make_strict();
    }
    if encryption.is_on() {
        // Only now, since redb has locked the file.
        change_key(&**file, encryption)?;
    }
    Ok(database)
}

impl RedbEngine {
    /// Opens the database at `path`, or creates it, to fill it or to read a few rows.
    pub fn open_file(path: &Path, memory: &Memory, encryption: &Encryption) -> Result<Self, StoreError> {
        Self::open_cached(open_or_make(path, encryption)?, SMALL_CACHE_BYTES, memory, encryption)
    }

    /// Opens the database in `backend`, or creates it if the backend is empty. It has a budget of its own.
    pub fn open_backend(backend: impl StorageBackend, encryption: &Encryption) -> Result<Self, StoreError> {
        let memory = Memory::default();
        Self::open_cached(backend, memory.budget().cache_bytes(), &memory, encryption)
    }

    /// Like `open_backend`, with a cache of this size within a budget.
    pub fn open_cached(
        backend: impl StorageBackend,
        cache_bytes: usize,
        memory: &Memory,
        encryption: &Encryption,
    ) -> Result<Self, StoreError> {
        Self::open(Arc::new(backend), cache_bytes, memory, encryption, ChangedPart::Error)
    }

    /// Opens a file for the tools. A damaged page does not keep them from the other pages.
    pub fn open_read_only(file: ReadOnlyFile, encryption: &Encryption) -> Result<Self, StoreError> {
        let memory = Memory::default();
        Self::open(Arc::new(file), memory.budget().cache_bytes(), &memory, encryption, ChangedPart::Zeros)
    }

    fn open(
        file: Arc<dyn StorageBackend>,
        cache_bytes: usize,
        memory: &Memory,
        encryption: &Encryption,
        changed_part: ChangedPart,
    ) -> Result<Self, StoreError> {
        catch_page_panic(|| {
            let database = open_contents(&file, encryption, changed_part, |contents| {
                Builder::new().set_cache_size(cache_bytes).create_with_backend(contents.metered(cache_bytes, memory))
            })?;
            let usage = tables::read_usage(&database.begin_read().map_err(from_redb)?)?;
            if usage.is_none() {
                let mut writing = database.begin_write().map_err(from_redb)?;
                writing.set_quick_repair(true);
                tables::create(&writing).map_err(from_redb)?;
                writing.commit().map_err(from_redb)?;
            }
            Ok(RedbEngine {
                database,
                file,
                encryption: encryption.clone(),
                written: AtomicUsize::new(0),
                usage: Mutex::new(usage.unwrap_or_default()),
                packer: Mutex::default(),
            })
        })
    }

    fn is_plain(&self) -> bool {
        lock(&self.usage).is_plain
    }
}

impl Engine for RedbEngine {
    fn snapshot(&self) -> Result<Arc<dyn Snapshot>, StoreError> {
        Ok(Arc::new(RedbSnapshot::of(&self.database, self.is_plain())?))
    }

    fn write(&self, rows: &mut dyn Iterator<Item = (Bytes, Option<Bytes>)>, sync: bool) -> Result<(), StoreError> {
        self.commit(rows, if sync { Commit::WithQuickRepair } else { Commit::Unsynced })
    }

    fn uncached_snapshot(&self) -> Result<Arc<dyn Snapshot>, StoreError> {
        Ok(Arc::new(RedbSnapshot::owning(
            UncheckedDatabase::open(Arc::clone(&self.file), &self.encryption)?,
            self.is_plain(),
        )?))
    }

    fn usage(&self) -> Option<Usage> {
        Some(*lock(&self.usage))
    }
}

impl RedbEngine {
    pub(super) fn commit(&self, rows: &mut dyn Iterator<Item = NewRow>, commit: Commit) -> Result<(), StoreError> {
        if commit != Commit::Unsynced && self.written.swap(0, Ordering::Relaxed) >= ROWS_UNTIL_FREED {
            // redb frees the pages that the last write replaced only at the end of a later commit, because the snapshot
            // before that write needed them. So commit without rows first: then this write reuses these pages instead
            // of making the file longer.
            self.write_rows(&mut std::iter::empty(), commit)?;
        }
        self.write_rows(rows, commit)
    }

    fn write_rows(&self, rows: &mut dyn Iterator<Item = NewRow>, commit: Commit) -> Result<(), StoreError> {
        catch_panic("writing to the database", || {
            let mut writing = self.database.begin_write().map_err(from_redb)?;
            let durability = if commit == Commit::Unsynced { Durability::None } else { Durability::Immediate };
            writing.set_durability(durability).map_err(from_redb)?;
            writing.set_quick_repair(commit == Commit::WithQuickRepair);

            let before = *lock(&self.usage);
            let mut written = 0;
            // After an error it may still have rows, so it is not put back then.
            let mut packer = std::mem::take(&mut *lock(&self.packer));
            let usage = tables::write(&writing, rows.inspect(|_| written += 1), before, &mut packer)?;
            *lock(&self.packer) = packer;
            writing.commit().map_err(from_redb)?;
            self.written.fetch_add(written, Ordering::Relaxed);
            *lock(&self.usage) = usage;
            Ok(())
        })
    }
}

pub(crate) fn open_or_make(path: &Path, encryption: &Encryption) -> Result<FileBackend, StoreError> {
    if path.is_dir() {
        return Err(StoreError::Foreign("a directory exists in place of the redb file".to_owned()));
    }
    if !path.try_exists()? {
        create_file(&follow_links(path)?, encryption)?;
    }
    exclusive_backend(OpenOptions::new().read(true).write(true).open(path)?)
}

/// Also locks the file where redb would silently do without a lock.
pub(super) fn exclusive_backend(file: File) -> Result<FileBackend, StoreError> {
    if !STD_HAS_LOCKS {
        lock_until_closed(&file)?;
    }
    file_backend(file)
}

/// Creates a complete database next to `path`, then renames it to `path`. File and directory are synced before anyone
/// can rely on them.
///
/// redb writes its magic number last, and refuses a file that has content but no magic number. Two processes may start
/// in one directory at the same time. The lock on the unfinished file, and the second check of `path` after it is
/// locked, prevent them from replacing each other's database.
fn create_file(path: &Path, encryption: &Encryption) -> Result<(), StoreError> {
    let unfinished = unfinished_path(path);
    let file = lock_file(&unfinished)?;
    if path.try_exists()? {
        return Ok(());
    }
    file.set_len(0)?;
    // On Windows, the locks of redb would conflict with the one above.
    drop(RedbEngine::open_backend(UnsyncedFile(file_backend(file.try_clone()?)?), encryption)?);
    file.sync_all()?;
    fs::rename(&unfinished, path)?;
    Ok(sync_entry(path)?)
}

fn unfinished_path(path: &Path) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(".unfinished");
    PathBuf::from(name)
}

fn from_database(error: DatabaseError) -> StoreError {
    match error {
        DatabaseError::DatabaseAlreadyOpen | DatabaseError::LockProtocolMismatch => StoreError::Locked,
        DatabaseError::UpgradeRequired(version) => {
            StoreError::Foreign(format!("a redb file of the older format {version}"))
        }
        DatabaseError::Storage(StorageError::Io(error)) if error.kind() == io::ErrorKind::InvalidData => {
            StoreError::Foreign(error.to_string())
        }
        other => from_redb(other),
    }
}

fn from_redb(error: impl Into<redb::Error>) -> StoreError {
    match error.into() {
        redb::Error::Corrupted(what) => StoreError::Damaged(what),
        // A read beyond the end: the file was truncated.
        redb::Error::Io(error) if error.kind() == io::ErrorKind::UnexpectedEof => {
            StoreError::Damaged("the file is shorter than its header says".to_owned())
        }
        redb::Error::Io(error) => error.into(),
        // A view has outlived its store.
        redb::Error::DatabaseClosed => StoreError::Closed,
        redb::Error::PreviousIo => {
            StoreError::Failed("an earlier read or write of the store failed: it accepts no more".to_owned())
        }
        error @ (redb::Error::TableTypeMismatch { .. }
        | redb::Error::TableIsMultimap(_)
        | redb::Error::TypeDefinitionChanged { .. }) => StoreError::Foreign(error.to_string()),
        other => StoreError::Failed(other.to_string()),
    }
}

mod block;
mod block_cursor;
#[cfg(test)]
mod block_tests;
mod block_writer;
#[cfg(test)]
mod damage;
#[cfg(all(test, unix))]
mod growth;
mod newest_commit;
mod recent_blocks;
mod shared_file;
mod snapshot;
mod tables;
mod unchecked;
