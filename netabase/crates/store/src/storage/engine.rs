//! The interface between the store and an engine: one ordered map of rows, atomic writes, snapshots.
//!
//! An engine does not interpret its rows: records, rounds and sessions are bytes to it. It has one writer (a flush) and
//! any number of readers, each with a snapshot that later writes do not change. Damaged files cause a [`StoreError`],
//! never a panic.

use std::fmt::Debug;
use std::io;
use std::ops::Bound;
use std::sync::Arc;

use bytes::Bytes;

use super::cursor::{BoxedCursor, rows_of};
use super::disk_full::FailedSync;
use super::layout::SPACE_SESSION;
use super::sealed::WrongTag;
use crate::error::{Cause, Reason};
use crate::error::{Error, ErrorInternal as _, KeyProblem, REPAIR_EVENTUAL, damaged_directory, store_advice};
use crate::memory::STEP_BYTES;

/// One ordered map of rows, on disk or in memory.
pub trait Engine: Send + Sync + Debug {
    /// Returns the rows as of the last write. The cost does not grow with their number.
    fn snapshot(&self) -> Result<Arc<dyn Snapshot>, StoreError>;

    /// Returns the engine to which this one passes its rows. By default, the optional methods go to that engine. Those that read or
    /// spill rows do not, since this one may store the rows in another form.
    fn wrapped(&self) -> Option<&dyn Engine> {
        None
    }

    /// Returns the synced rows as the file has them, if the engine can bypass its cache. Drop them before the next write.
    fn uncached_snapshot(&self) -> Result<Arc<dyn Snapshot>, StoreError> {
        self.snapshot()
    }

    /// For an engine with numbered files that never change: compares the last one below this number with its checksum, and returns its
    /// number. May run during a write.
    fn check_file_below(&self, number: u64) -> Result<Option<u64>, StoreError> {
        self.wrapped().map_or(Ok(None), |engine| engine.check_file_below(number))
    }

    /// Writes all rows or none; `None` removes a row. With `sync`, these rows and those of all earlier writes are durable
    /// when this returns. Fastest when the rows are sorted by key. Keys have at least one byte.
    fn write(&self, rows: &mut dyn Iterator<Item = (Bytes, Option<Bytes>)>, sync: bool) -> Result<(), StoreError>;

    /// Returns the size of the rows that a copy writes to this engine at a time.
    fn step_bytes(&self) -> usize {
        self.wrapped().map_or(STEP_BYTES, Engine::step_bytes)
    }

    /// Whether [`spill`](Self::spill) is worth a call.
    fn can_spill(&self) -> bool {
        false
    }

    /// Stores the next change rows ahead of the other rows of their rounds. Later snapshots have them, but a restart finds them
    /// only after the next write. Returns `false` if nothing was stored.
    fn spill(&self, _rows: &[(Bytes, Bytes)]) -> Result<bool, StoreError> {
        Ok(false)
    }

    /// Returns `None` if the engine does not count its rows.
    fn usage(&self) -> Option<Usage> {
        self.wrapped()?.usage()
    }

    /// Makes a step of a compaction, if one is due. Returns whether another one should follow.
    fn compact(&self, urgency: Urgency) -> Result<bool, StoreError> {
        self.wrapped().map_or(Ok(false), |engine| engine.compact(urgency))
    }

    /// Whether the engine needs a write even if there are no rows to write: only new snapshots release a replaced file.
    fn awaits_write(&self) -> bool {
        self.wrapped().is_some_and(Engine::awaits_write)
    }
}

/// How much reason there is for a compaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Urgency {
    /// There are many writes, so a small file would grow back at once.
    Busy,
    Quiet,
    /// Begins a new copy in any case. When the following steps have ended it, no file has a row that was removed before.
    Erase,
}

/// The disk space that rows need, with the overhead of their engine. The sums saturate, since a damaged file may have wrong ones.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Usage {
    pub live_bytes: u64,
    /// The part of the records and their index rows.
    pub record_bytes: u64,
    /// The most that they have taken in this file. New records reuse the difference.
    pub record_bytes_peak: u64,
    /// Whether the rows are not in blocks.
    pub is_plain: bool,
}

impl Usage {
    pub(super) fn add(&mut self, key: &[u8], bytes: u64) {
        self.live_bytes = self.live_bytes.saturating_add(bytes);
        if key.first() < Some(&SPACE_SESSION) {
            self.record_bytes = self.record_bytes.saturating_add(bytes);
            self.record_bytes_peak = self.record_bytes_peak.max(self.record_bytes);
        }
    }

    pub(super) fn subtract(&mut self, key: &[u8], bytes: u64) {
        self.live_bytes = self.live_bytes.saturating_sub(bytes);
        if key.first() < Some(&SPACE_SESSION) {
            self.record_bytes = self.record_bytes.saturating_sub(bytes);
        }
    }

    pub fn reusable_bytes(self) -> u64 {
        self.record_bytes_peak.saturating_sub(self.record_bytes)
    }
}

/// The rows of an engine as of one write.
pub trait Snapshot: Send + Sync {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, StoreError>;

    /// Lends the rows between the bounds in key order, or in reverse. There are none if the bounds cross.
    fn cursor(&self, lower: Bound<&[u8]>, upper: Bound<&[u8]>, reverse: bool) -> Result<BoxedCursor<'_>, StoreError>;

    /// Like `cursor`, but returns owned rows.
    fn scan<'a>(&'a self, lower: Bound<&[u8]>, upper: Bound<&[u8]>, reverse: bool) -> Result<Rows<'a>, StoreError> {
        self.cursor(lower, upper, reverse).map(rows_of)
    }

    /// If the file with the spilled changes is not open yet, returns the other rows. Reading them does not open it.
    fn without_unopened_file(&self) -> Option<&dyn Snapshot> {
        None
    }
}

/// A row to write. `None` removes it.
pub(crate) type NewRow = (Bytes, Option<Bytes>);

/// The rows of a scan. Ends after the first error.
pub(super) type Rows<'a> = Box<dyn Iterator<Item = Result<(Bytes, Bytes), StoreError>> + 'a>;

/// Whether no key can lie between the bounds. Check this before calling `range` on an ordered map: some maps panic if
/// the bounds cross.
pub(super) fn is_empty_range(lower: Bound<&[u8]>, upper: Bound<&[u8]>) -> bool {
    match (lower, upper) {
        (Bound::Unbounded, _) | (_, Bound::Unbounded) => false,
        (Bound::Included(lower), Bound::Included(upper)) => lower > upper,
        (Bound::Included(lower) | Bound::Excluded(lower), Bound::Included(upper) | Bound::Excluded(upper)) => {
            lower >= upper
        }
    }
}

/// An error of an engine. Users get it as [`Error::DataDirectory`] or [`Error::Storage`].
#[derive(Debug, thiserror::Error)]
pub enum StoreError {
    #[error("another process has the database open")]
    Locked,
    #[error("the database is damaged: {0}")]
    Damaged(String),
    /// A journal and its database are not of the same time.
    #[error("the database is damaged: {0}")]
    OldCopy(String),
    /// Damage, with the name of the file and the remedy.
    #[error("{0}")]
    Explained(String),
    #[error("this version of Netabase did not write the database: {0}")]
    Foreign(String),
    #[error("{0}")]
    Key(#[from] KeyProblem),
    #[error("{0}")]
    Io(#[source] io::Error),
    #[error("the database is closed")]
    Closed,
    #[error("{0}")]
    Failed(String),
}

impl From<io::Error> for StoreError {
    fn from(error: io::Error) -> Self {
        if WrongTag::is_cause_of(&error) { StoreError::Damaged(error.to_string()) } else { StoreError::Io(error) }
    }
}

impl StoreError {
    pub fn into_io(self) -> io::Error {
        match self {
            StoreError::Io(error) => error,
            other => io::Error::other(other),
        }
    }

    /// Only a node writes the files of its directory, so one that redb does not recognise is damaged.
    pub(crate) fn of_own_file(self) -> Self {
        match self {
            StoreError::Foreign(what) | StoreError::OldCopy(what) => StoreError::Damaged(what),
            other => other,
        }
    }

    /// Like [`into_error`](Self::into_error), with the advice for the store of a member.
    pub fn in_replicated_store(self) -> Error {
        self.with_advice("the store", &store_advice())
    }

    /// The same for `eventual.redb`.
    pub fn in_eventual_store(self) -> Error {
        self.with_advice("`eventual.redb`", REPAIR_EVENTUAL)
    }

    fn with_advice(self, name: &str, advice: &str) -> Error {
        match self {
            StoreError::Damaged(what) => Error::DataDirectory {
                reason: Reason::new(Cause::Damaged, format!("{name} is damaged ({what}). {advice}")),
            },
            other => other.into_error(),
        }
    }

    /// Whether a sync of the file failed, so that it must not be trusted again.
    pub fn is_failed_sync(&self) -> bool {
        matches!(self, StoreError::Io(error) if FailedSync::is_cause_of(error))
    }

    /// Converts to the public error, with advice. Not a `From` implementation: with another `From` than the
    /// reflexive one, the compiler could not infer the error type of `?` in a user's `async` block.
    pub fn into_error(self) -> Error {
        match self {
            StoreError::Locked => Error::DataDirectory {
                reason:
                    "another process, or another node in this process, has this directory open: stop it, or give this \
                         node its own directory"
                        .into(),
            },
            StoreError::Damaged(what) | StoreError::OldCopy(what) => {
                damaged_directory(&format!("the store is damaged ({what})"))
            }
            StoreError::Foreign(what) => Error::DataDirectory {
                reason: format!(
                    "the data was not written by this version of Netabase ({what}): correct the path, or open it \
                     with the program that wrote it"
                )
                .into(),
            },
            StoreError::Io(error) => {
                let advice = match error.kind() {
                    io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded | io::ErrorKind::FileTooLarge => {
                        "the disk or quota is full: free some space, then start this node again"
                    }
                    io::ErrorKind::PermissionDenied | io::ErrorKind::ReadOnlyFilesystem => {
                        "this process may not write there: check the owner and the mode of the data directory"
                    }
                    io::ErrorKind::NotFound => "the data directory is missing: check that its disk is mounted",
                    _ if FailedSync::is_cause_of(&error) => {
                        "the disk failed: check it and its free space, remount it or reboot so that no lost writes \
                         stay in the cache, then start this node again"
                    }
                    _ => "the disk failed: check it and the system log, then start this node again",
                };
                Error::storage(format!("{advice} ({error})"), error)
            }
            StoreError::Explained(text) => Error::DataDirectory { reason: Reason::new(Cause::Damaged, text) },
            StoreError::Key(problem) => Error::EncryptionKey { problem, reason: problem.to_string() },
            StoreError::Closed => Error::ShutDown,
            StoreError::Failed(reason) => Error::Storage {
                reason: format!("{reason}: start this node again, and check the disk if it fails again"),
                source: None,
            },
        }
    }
}
