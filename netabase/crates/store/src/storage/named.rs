//! Errors that name a file and the remedy, and an engine that returns them. A tool reads a file without checking its pages first.

use std::io::ErrorKind;
use std::ops::Bound;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;

use super::catch_panic::catch_panic;
use super::cursor::{BoxedCursor, IsSkipped, RowCursor};
use super::engine::{Engine, NewRow, Snapshot, StoreError};
use crate::error::{Error, ErrorInternal as _, repair_advice};

/// A file of records, and what to do if it is damaged.
#[derive(Debug)]
pub struct NamedFile {
    pub path: PathBuf,
    pub advice: String,
}

impl NamedFile {
    /// The file of a store without a node.
    pub fn of_standalone(path: &Path) -> Self {
        let advice = "Check the disk, keep the damaged store, and open a copy of a backup instead. Without one, try \
                      `netabase --dir PATH export`, whose records may be wrong";
        NamedFile { path: path.to_owned(), advice: advice.to_owned() }
    }

    /// Returns the error for a file that cannot be opened.
    pub fn open_error(&self, error: StoreError) -> Error {
        let path = self.path.display();
        match self.explain(error) {
            StoreError::Locked => Error::DataDirectory {
                reason: format!(
                    "`{path}` is open in another process, or in this one: close it there. Within a process, clone the `Store`"
                ).into(),
            },
            StoreError::Io(error) => {
                let advice = match error.kind() {
                    ErrorKind::PermissionDenied | ErrorKind::ReadOnlyFilesystem => {
                        "check its owner and its mode, and those of its directory"
                    }
                    ErrorKind::NotFound | ErrorKind::NotADirectory | ErrorKind::AlreadyExists => "correct the path",
                    _ => "check the disk and its free space",
                };
                Error::storage(format!("`{path}` cannot be opened ({error}): {advice}"), error)
            }
            explained @ StoreError::Explained(_) => explained.into_error(),
            other => self.add_path(other.into_error()),
        }
    }

    /// Names the file in an error about it, and replaces the advice for a damaged node by that for this file.
    pub fn add_path(&self, mut error: Error) -> Error {
        let named = |text: &str| format!("`{}`: {}", self.path.display(), text.replace(&repair_advice(), &self.advice));
        match &mut error {
            Error::DataDirectory { reason } => *reason = reason.with_text(named(reason)),
            Error::Storage { reason, .. } | Error::EncryptionKey { reason, .. } => *reason = named(reason),
            _ => {}
        }
        error
    }

    pub fn explain(&self, error: StoreError) -> StoreError {
        let StoreError::Damaged(what) = error else { return error };
        StoreError::Explained(format!("`{}` is damaged ({what}). {}", self.path.display(), self.advice))
    }

    pub fn wrap(self, engine: Arc<dyn Engine>) -> Arc<dyn Engine> {
        Arc::new(NamedEngine { engine: Some(engine), file: Arc::new(self) })
    }
}

#[derive(Debug)]
struct NamedEngine {
    engine: Option<Arc<dyn Engine>>,
    file: Arc<NamedFile>,
}

impl NamedEngine {
    fn engine(&self) -> &dyn Engine {
        self.engine.as_deref().expect("only `drop` takes the engine")
    }
}

impl Engine for NamedEngine {
    fn wrapped(&self) -> Option<&dyn Engine> {
        Some(self.engine())
    }

    fn snapshot(&self) -> Result<Arc<dyn Snapshot>, StoreError> {
        let snapshot = self.engine().snapshot().map_err(|error| self.file.explain(error))?;
        Ok(Arc::new(NamedSnapshot { snapshot, file: Arc::clone(&self.file) }))
    }

    fn write(&self, rows: &mut dyn Iterator<Item = NewRow>, sync: bool) -> Result<(), StoreError> {
        self.engine().write(rows, sync).map_err(|error| self.file.explain(error))
    }
}

impl Drop for NamedEngine {
    fn drop(&mut self) {
        // redb commits when it closes, and that can panic on damaged pages.
        let _ = catch_panic("closing the database", || {
            drop(self.engine.take());
            Ok(())
        });
    }
}

struct NamedSnapshot {
    snapshot: Arc<dyn Snapshot>,
    file: Arc<NamedFile>,
}

impl Snapshot for NamedSnapshot {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        self.snapshot.get(key).map_err(|error| self.file.explain(error))
    }

    fn cursor(&self, lower: Bound<&[u8]>, upper: Bound<&[u8]>, reverse: bool) -> Result<BoxedCursor<'_>, StoreError> {
        let cursor = self.snapshot.cursor(lower, upper, reverse).map_err(|error| self.file.explain(error))?;
        Ok(Box::new(NamedCursor { cursor, file: &self.file }))
    }
}

struct NamedCursor<'a> {
    cursor: BoxedCursor<'a>,
    file: &'a NamedFile,
}

impl RowCursor for NamedCursor<'_> {
    fn advance(&mut self) -> Result<(), StoreError> {
        self.cursor.advance().map_err(|error| self.file.explain(error))
    }

    fn advance_past(&mut self, is_skipped: IsSkipped<'_>) -> Result<(), StoreError> {
        self.cursor.advance_past(is_skipped).map_err(|error| self.file.explain(error))
    }

    fn row(&self) -> Option<(&[u8], &[u8])> {
        self.cursor.row()
    }

    fn owned_row(&self) -> Option<(Bytes, Bytes)> {
        self.cursor.owned_row()
    }
}
