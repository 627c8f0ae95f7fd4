//! The log's files. They are replaced when they are reopened after a full disk, and by a rewrite.

use std::sync::{Arc, OnceLock, PoisonError, RwLock};
use std::{fmt, io};

use redb::Database;

use crate::error::{Error, Result};
use crate::storage::StoreError;
use crate::storage::journal::JournalFile;

/// The open files of a log.
#[derive(Debug)]
pub(crate) struct LogFiles {
    pub(crate) database: Database,
    pub(crate) journal: JournalFile,
}

/// The log did not accept the request: it failed, is closed, or its queue is full. The vote must not be sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the acceptor log did not accept the request")]
pub(crate) struct NotLogged;

/// Where the log's files are.
pub(crate) trait LogSite: Send + Sync {
    /// Returns `None` if that is not possible yet, because the disk is full or a reader still uses the old file.
    fn reopen(&self) -> Result<Option<LogFiles>>;
    /// Fails if `log.redb` cannot be replaced now.
    fn create_new(&self) -> Result<Box<dyn NewLog>>;
}

/// An empty file that can replace `log.redb`.
pub(crate) trait NewLog: Send {
    /// Replaces the file of `old` by one with these contents, atomically and durably. After an error, neither file may be written.
    fn install(self: Box<Self>, old: Database, bytes: &[u8]) -> io::Result<LogInUse>;
}

/// The database that has the name `log.redb` after a rewrite.
pub(crate) enum LogInUse {
    New(Database),
    /// With the reason why it stays.
    Old(Database, StoreError),
}

/// A shared handle of the database. Only the writer reopens it.
#[derive(Clone)]
pub(super) struct LogFile(Arc<Inner>);

struct Inner {
    database: RwLock<Option<Arc<Database>>>,
    site: OnceLock<Box<dyn LogSite>>,
}

impl LogFile {
    pub(super) fn new(database: Database) -> Self {
        LogFile(Arc::new(Inner { database: RwLock::new(Some(Arc::new(database))), site: OnceLock::new() }))
    }

    /// Sets how the file is reopened. Without this, a full disk is a permanent failure.
    pub(super) fn reopen_with(&self, site: Box<dyn LogSite>) {
        let _ = self.0.site.set(site);
    }

    pub(super) fn can_be_reopened(&self) -> bool {
        self.0.site.get().is_some()
    }

    /// # Errors
    /// [`Error::Storage`] while the file is being reopened.
    pub(super) fn database(&self) -> Result<Arc<Database>> {
        let database = self.0.database.read().unwrap_or_else(PoisonError::into_inner).clone();
        database.ok_or_else(|| Error::Storage { reason: "the consensus log is being reopened".into(), source: None })
    }

    /// Closes the file and reopens it. Returns `None` if that is not possible yet; the file then stays closed until the
    /// next call.
    pub(super) fn reopen(&self) -> Result<Option<(Arc<Database>, JournalFile)>> {
        let Some(site) = self.0.site.get() else { return Ok(None) };
        let mut file = self.0.database.write().unwrap_or_else(PoisonError::into_inner);
        // If a read is in progress, the file is still locked: `reopen` fails, and the writer calls this again.
        drop(file.take());
        let Some(LogFiles { database, journal }) = site.reopen()? else { return Ok(None) };
        Ok(Some((Arc::clone(file.insert(Arc::new(database))), journal)))
    }

    /// Returns `None` if the file cannot be replaced now.
    pub(super) fn create_new(&self) -> Option<Box<dyn NewLog>> {
        let new = self.0.site.get()?.create_new();
        new.inspect_err(|error| tracing::debug!(%error, "cannot rewrite the consensus log")).ok()
    }

    /// Replaces the file by one with the same rows, and returns whether it did. After an error, the file is closed.
    pub(super) fn replace(&self, new: Box<dyn NewLog>, bytes: &[u8]) -> io::Result<bool> {
        let mut file = self.0.database.write().unwrap_or_else(PoisonError::into_inner);
        let unread = file.take_if(|database| Arc::strong_count(database) == 1);
        let Some(old) = unread.and_then(Arc::into_inner) else { return Ok(false) };

        match new.install(old, bytes)? {
            LogInUse::New(database) => {
                *file = Some(Arc::new(database));
                Ok(true)
            }
            LogInUse::Old(database, error) => {
                tracing::debug!(%error, "cannot rewrite the consensus log");
                *file = Some(Arc::new(database));
                Ok(false)
            }
        }
    }
}

impl fmt::Debug for LogFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LogFile").finish_non_exhaustive()
    }
}
