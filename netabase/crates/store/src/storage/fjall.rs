//! The engine on fjall: an LSM tree in one directory, one keyspace with bytes as keys and values.
//!
//! ```text
//! small write ──> journal (synced) ──> memtable ──when full──┬─> table ──merged──> larger tables
//! large write ───────────────────────────────────────────────┘
//! ```
//! fjall has atomic batches and snapshots. This module adds what it lacks:
//! - fjall panics on some damaged files, so every call into it goes through `catch_panic`. After a panic during a write,
//!   or after an error or a panic in one of its own threads, fjall itself refuses further writes.
//! - fjall aborts the process on some others. The module `manifest` finds them first.
//! - fjall waits forever for its threads if they have stopped, such as on a full disk. `wait_for_memtables` prevents this.
//! - fjall accepts no keys of more than 65,535 bytes. The module `long_keys` stores such rows.
//!
//! If the journal is damaged, fjall drops the damaged write and all later ones. But it has no checksum for the sequence
//! numbers in it: a damaged one changes the order of the writes. The checksum of the state detects that.

mod long_keys;
mod manifest;
mod tables;

use std::fmt;
use std::io::{self, ErrorKind};
use std::ops::Bound;
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use ::fjall::compaction::Leveled;
use ::fjall::{Database, Keyspace, KeyspaceCreateOptions, LsmError, PersistMode, Readable};
use bytes::Bytes;

use self::long_keys::LongRows;
use super::catch_panic::catch_panic;
use super::cursor::{BoxedCursor, cursor_of};
use super::disk_full::DiskFullPolicy;
use super::engine::{Engine, Snapshot, StoreError, is_empty_range};
use super::layout::ROWS_TABLE;
use super::store_directory::{self, StoreDirectory};
use crate::sync::lock;

const LOG_TARGET: &str = "netabase::storage::fjall";

/// The size at which a memtable is full, which a write can exceed, and the size of the tables. The larger the tables,
/// the longer it takes to merge some, and closing the database waits for that. fjall stores both with the keyspace.
const MEMTABLE_BYTES: u64 = 16 << 20;
const TABLE_BYTES: u64 = 16 << 20;
/// How many full memtables may wait for fjall's threads when a write begins. Together with the two that the write can
/// fill, they remain below the number at which fjall waits itself.
const FULL_MEMTABLES_MAX: usize = 1;
const WAIT_INTERVAL: Duration = Duration::from_millis(1);

/// A write of this size skips the journal and the memtable.
const INGESTED_BYTES_MIN: usize = 4 << 20;
/// With this many tables that wait to be merged, all writes go through the journal: only there does fjall slow a writer down.
const UNMERGED_TABLES_MAX: usize = 16;

/// The size at which fjall flushes memtables early to remove old journals: the smallest value that it accepts.
const JOURNAL_BYTES: u64 = 64 << 20;

/// How many tables fjall keeps open. The process needs files for other things, too.
const OPEN_FILES_MAX: usize = 256;

/// One thread writes memtables, and the others merge tables. With only one of the latter, the first one would use a
/// whole CPU while it waits for it.
const THREADS: usize = 3;

/// Rows in a fjall database.
pub struct FjallEngine {
    database: Arc<OpenDatabase>,
    writer: Mutex<()>,
    /// Counts the written bytes.
    pub(crate) disk_full_policy: Arc<DiskFullPolicy>,
}

impl fmt::Debug for FjallEngine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("FjallEngine").finish_non_exhaustive()
    }
}

/// An open database, and the lock on its directory, which is released last.
struct OpenDatabase {
    open: Option<(Keyspace, Database)>,
    directory: StoreDirectory,
}

impl OpenDatabase {
    fn fjall(&self) -> &(Keyspace, Database) {
        self.open.as_ref().expect("closed only when dropped")
    }

    fn rows(&self) -> &Keyspace {
        &self.fjall().0
    }
}

impl Drop for OpenDatabase {
    /// fjall panics while it is closed if one of its threads has panicked.
    fn drop(&mut self) {
        let open = self.open.take();
        let closed = catch_panic("closing the database", || {
            drop(open);
            Ok(())
        });
        if let Err(error) = closed {
            tracing::error!(target: LOG_TARGET, %error, "closing a fjall store failed");
        }
    }
}

impl FjallEngine {
    /// Opens the store in the directory at `path`, or creates it.
    pub fn open_directory(path: &Path, cache_bytes: usize) -> Result<Self, StoreError> {
        let directory = StoreDirectory::open(path, store_directory::FJALL, |path| {
            catch_panic("creating the database", || {
                let tables = Leveled::default().with_table_target_size(TABLE_BYTES);
                let options = KeyspaceCreateOptions::default()
                    .max_memtable_size(MEMTABLE_BYTES)
                    .compaction_strategy(Arc::new(tables));
                open_fjall(path, cache_bytes)?.keyspace(ROWS_TABLE, || options).map(drop).map_err(from_fjall)
            })
        })?;
        manifest::check(directory.files())?;
        let open = catch_panic("opening the database", || {
            let database = open_fjall(directory.files(), cache_bytes)?;
            if !database.keyspace_exists(ROWS_TABLE) {
                return Err(StoreError::Damaged(format!("its keyspace `{ROWS_TABLE}` is missing")));
            }
            let rows = database.keyspace(ROWS_TABLE, KeyspaceCreateOptions::default).map_err(from_fjall)?;
            Ok((rows, database))
        })?;
        let database = Arc::new(OpenDatabase { open: Some(open), directory });
        Ok(FjallEngine { database, writer: Mutex::default(), disk_full_policy: Arc::default() })
    }

    /// Waits until fjall has written full memtables to disk, which also limits their memory. Fails if one of fjall's
    /// threads has failed.
    #[expect(
        clippy::disallowed_methods,
        reason = "polls the threads of fjall, which do not report when they have finished"
    )]
    fn wait_for_memtables(&self) -> Result<(), StoreError> {
        let (keyspace, database) = self.database.fjall();
        loop {
            // There is nothing to persist, but this reports the failure of a thread.
            database.persist(PersistMode::Buffer).map_err(from_fjall)?;
            if keyspace.sealed_memtable_count() <= FULL_MEMTABLES_MAX {
                return Ok(());
            }
            std::thread::sleep(WAIT_INTERVAL);
        }
    }
}

impl Engine for FjallEngine {
    fn step_bytes(&self) -> usize {
        INGESTED_BYTES_MIN
    }

    fn snapshot(&self) -> Result<Arc<dyn Snapshot>, StoreError> {
        // When a thread of fjall has written a table, it makes all earlier sequence numbers visible, also that of a batch that
        // is only partly inserted.
        let _writer = lock(&self.writer);
        let snapshot = catch_panic("reading the database", || Ok(self.database.fjall().1.snapshot()))?;
        Ok(Arc::new(FjallSnapshot { snapshot, database: Arc::clone(&self.database) }))
    }

    fn check_file_below(&self, number: u64) -> Result<Option<u64>, StoreError> {
        catch_panic("reading the database", || tables::check_below(&self.database, number))
    }

    fn write(&self, rows: &mut dyn Iterator<Item = (Bytes, Option<Bytes>)>, sync: bool) -> Result<(), StoreError> {
        // Protects the long rows, which are read, changed and written. fjall itself refuses writes after a panic.
        let _writer = lock(&self.writer);
        let (keyspace, database) = self.database.fjall();
        catch_panic("writing to the database", || {
            self.wait_for_memtables()?;
            let (mut stored, mut long_rows) = (Vec::with_capacity(rows.size_hint().0), LongRows::default());
            for (key, value) in rows {
                if long_keys::is_long(&key) {
                    long_rows.replace(&key, value, |head| keyspace.get(head).map_err(from_fjall))?;
                } else {
                    stored.push((key, value));
                }
            }
            stored.extend(long_rows.into_values().map(|(head, value)| (head, value.map(Bytes::from))));
            let bytes: usize = stored.iter().map(|(key, value)| key.len() + value.as_ref().map_or(0, Bytes::len)).sum();
            self.disk_full_policy.count_written(bytes);
            if bytes >= INGESTED_BYTES_MIN && keyspace.l0_table_count() < UNMERGED_TABLES_MAX {
                return ingest(keyspace, stored).map_err(from_fjall);
            }
            let mode = if sync { PersistMode::SyncAll } else { PersistMode::Buffer };
            if stored.is_empty() {
                // `commit` would not sync the earlier writes.
                return database.persist(mode).map_err(from_fjall);
            }
            let mut batch = database.batch().durability(Some(mode));
            for (key, value) in stored {
                match value {
                    Some(value) => batch.insert(keyspace, &key[..], &value[..]),
                    None => batch.remove(keyspace, &key[..]),
                }
            }
            batch.commit().map_err(from_fjall)
        })
    }
}

/// Writes the rows as new tables. fjall first writes its memtables, too, and then replaces its list of tables. So this is atomic,
/// and makes all earlier writes durable.
fn ingest(keyspace: &Keyspace, mut rows: Vec<(Bytes, Option<Bytes>)>) -> ::fjall::Result<()> {
    // Of several rows with one key, the last one counts.
    rows.sort_by(|(ours, _), (theirs, _)| ours.cmp(theirs));
    let mut rows = rows.into_iter().peekable();
    // fjall removes old journals only after a rotation that it was asked for.
    keyspace.rotate_memtable()?;
    let mut ingestion = keyspace.start_ingestion()?;
    while let Some((key, value)) = rows.next() {
        match value {
            _ if rows.peek().is_some_and(|(next, _)| *next == key) => {}
            Some(value) => ingestion.write(&key[..], &value[..])?,
            None => ingestion.write_tombstone(&key[..])?,
        }
    }
    ingestion.finish()
}

struct FjallSnapshot {
    snapshot: ::fjall::Snapshot,
    database: Arc<OpenDatabase>,
}

impl Snapshot for FjallSnapshot {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        catch_panic("reading the database", || {
            let value = self.snapshot.get(self.database.rows(), long_keys::head(key)).map_err(from_fjall)?;
            match value {
                Some(value) if long_keys::is_long(key) => long_keys::find(key, &value),
                value => Ok(value.map(|value| Bytes::copy_from_slice(&value))),
            }
        })
    }

    fn cursor(&self, lower: Bound<&[u8]>, upper: Bound<&[u8]>, reverse: bool) -> Result<BoxedCursor<'_>, StoreError> {
        if is_empty_range(lower, upper) {
            return Ok(cursor_of(Box::new(std::iter::empty())));
        }
        let range = (long_keys::bound(lower), long_keys::bound(upper));
        let rows =
            catch_panic("reading the database", || Ok(self.snapshot.range::<&[u8], _>(self.database.rows(), range)))?;
        let bounds = (lower.map(Bytes::copy_from_slice), upper.map(Bytes::copy_from_slice));
        Ok(cursor_of(Box::new(Scan { rows: Some(rows), long_rows: Vec::new(), bounds, reverse })))
    }
}

struct Scan {
    /// `None` at the end, and after an error.
    rows: Option<::fjall::Iter>,
    /// The long rows that come next, the next one last.
    long_rows: Vec<(Bytes, Bytes)>,
    bounds: (Bound<Bytes>, Bound<Bytes>),
    reverse: bool,
}

impl Scan {
    fn step(&mut self) -> Result<Option<(Bytes, Bytes)>, StoreError> {
        loop {
            if let Some(row) = self.long_rows.pop() {
                return Ok(Some(row));
            }
            let Some(rows) = &mut self.rows else { return Ok(None) };
            let reverse = self.reverse;
            let row = catch_panic("reading the database", || {
                let row = if reverse { rows.next_back() } else { rows.next() };
                row.map(::fjall::Guard::into_inner).transpose().map_err(from_fjall)
            })?;
            let Some((key, value)) = row else { return Ok(None) };
            if !long_keys::is_long(&key) {
                return Ok(Some((Bytes::copy_from_slice(&key), Bytes::copy_from_slice(&value))));
            }
            self.long_rows = long_keys::within(&self.bounds, &key, &value)?;
            if !reverse {
                self.long_rows.reverse();
            }
        }
    }
}

impl Iterator for Scan {
    type Item = Result<(Bytes, Bytes), StoreError>;

    fn next(&mut self) -> Option<Self::Item> {
        let row = self.step();
        if !matches!(row, Ok(Some(_))) {
            self.rows = None;
        }
        row.transpose()
    }
}

/// Opens the database at `path`, or creates it if there is none.
fn open_fjall(path: &Path, cache_bytes: usize) -> Result<Database, StoreError> {
    let database = Database::builder(path)
        .cache_size(cache_bytes as u64)
        .max_cached_files(Some(OPEN_FILES_MAX))
        .max_journaling_size(JOURNAL_BYTES)
        .worker_threads(THREADS);
    database.open().map_err(from_fjall)
}

fn from_fjall(error: ::fjall::Error) -> StoreError {
    use ::fjall::Error::{InvalidVersion, Io, KeyspaceDeleted, Locked, Poisoned, Storage};
    match error {
        Locked => StoreError::Locked,
        Io(error) | Storage(LsmError::Io(error)) => from_io(error),
        InvalidVersion(Some(version)) => StoreError::Foreign(format!("a fjall database of format {version}")),
        Poisoned => StoreError::Failed("an earlier write to the store failed: it accepts no more".to_owned()),
        error @ KeyspaceDeleted => StoreError::Failed(error.to_string()),
        // The others are failed checks of what was read.
        error => StoreError::Damaged(error.to_string()),
    }
}

/// Converts an error about a file of the database, whose directory exists.
fn from_io(error: io::Error) -> StoreError {
    match error.kind() {
        ErrorKind::NotFound | ErrorKind::AlreadyExists | ErrorKind::UnexpectedEof | ErrorKind::InvalidData => {
            StoreError::Damaged(format!("a file is missing, incomplete or invalid: {error}"))
        }
        _ => StoreError::Io(error),
    }
}

#[cfg(test)]
pub(super) mod tests;
