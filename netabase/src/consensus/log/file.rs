//! The log's files. They are replaced when they are reopened after a full disk.

use std::fmt;
use std::sync::{Arc, OnceLock, PoisonError, RwLock};

use redb::Database;

use crate::error::{Error, Result};
use crate::machine::RandomAccessFile;

/// The open files of a log.
#[derive(Debug)]
pub(crate) struct LogFiles {
    pub(crate) database: Database,
    pub(crate) journal: RandomAccessFile,
}

/// The log did not accept the request: it failed, is closed, or its queue is full. The vote must not be sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the acceptor log did not accept the request")]
pub(crate) struct NotLogged;

/// Reopens the log's files. Returns `None` if that is not possible yet, because the disk is full or a reader still uses
/// the old file.
pub(crate) type Reopen = Box<dyn Fn() -> Result<Option<LogFiles>> + Send + Sync>;

/// A shared handle of the database. Only the writer reopens it.
#[derive(Clone)]
pub(super) struct LogFile(Arc<Inner>);

struct Inner {
    database: RwLock<Option<Arc<Database>>>,
    reopen: OnceLock<Reopen>,
}

impl LogFile {
    pub(super) fn new(database: Database) -> Self {
        LogFile(Arc::new(Inner { database: RwLock::new(Some(Arc::new(database))), reopen: OnceLock::new() }))
    }

    /// Sets how the file is reopened. Without this, a full disk is a permanent failure.
    pub(super) fn reopen_with(&self, reopen: Reopen) {
        let _ = self.0.reopen.set(reopen);
    }

    pub(super) fn can_be_reopened(&self) -> bool {
        self.0.reopen.get().is_some()
    }

    /// # Errors
    /// [`Error::Storage`] while the file is being reopened.
    pub(super) fn database(&self) -> Result<Arc<Database>> {
        let database = self.0.database.read().unwrap_or_else(PoisonError::into_inner).clone();
        database.ok_or_else(|| Error::Storage { reason: "the consensus log is being reopened".into(), source: None })
    }

    /// Closes the file and reopens it. Returns `None` if that is not possible yet; the file then stays closed until the
    /// next call.
    pub(super) fn reopen(&self) -> Result<Option<(Arc<Database>, RandomAccessFile)>> {
        let Some(reopen) = self.0.reopen.get() else { return Ok(None) };
        let mut file = self.0.database.write().unwrap_or_else(PoisonError::into_inner);
        // If a read is in progress, the file is still locked: `reopen` fails, and the writer calls this again.
        drop(file.take());
        let Some(LogFiles { database, journal }) = reopen()? else { return Ok(None) };
        Ok(Some((Arc::clone(file.insert(Arc::new(database))), journal)))
    }
}

impl fmt::Debug for LogFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LogFile").finish_non_exhaustive()
    }
}
