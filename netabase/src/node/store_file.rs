//! Reads the file of a `Store`, or its directory if it uses sled or fjall.
//!
//! Invariants:
//! - No file of the store is created or changed.
//! - No `Store` has the file open while it is being read. Other readers may.

use std::fs::{File, TryLockError};
use std::io::{self, Read};
use std::path::Path;
use std::sync::Arc;

use super::store_copy::StoreCopy;
use crate::directory::LOCK;
use crate::error::{Error, Result};
use crate::machine::RoundSource;
use crate::storage::{Engine, FileLock, NamedFile, ReadOnlyFile, RedbEngine, StoreError, layout};
use crate::system::file_id;
use crate::system::lock::try_lock_shared;

const REDB_MAGIC: &[u8] = b"redb";

/// A `Store` that is open for reading.
#[derive(Debug)]
pub(crate) struct StoreFile {
    name: NamedFile,
    engine: Arc<dyn Engine>,
    /// `None` for redb. Must be dropped after the engine.
    copy: Option<StoreCopy>,
    _lock: FileLock,
}

impl StoreFile {
    /// Returns whether the path has the files of one of the engines.
    pub(crate) fn is_at(path: &Path) -> bool {
        // Reading from a pipe would consume its bytes.
        if path.is_file() { has_redb_magic(path).unwrap_or(false) } else { directory_engine(path).is_some() }
    }

    pub(crate) fn open(path: &Path) -> Result<Self> {
        let name = NamedFile::of_standalone(path);
        let failed = |error| name.open_error(error);

        let feature = directory_engine(path);
        let locked_path = if feature.is_some() { path.join(LOCK) } else { path.to_owned() };
        let lock = lock_shared(&locked_path).map_err(failed)?;

        let copy = feature.map(|feature| StoreCopy::open(&name, feature)).transpose()?;
        let engine = match &copy {
            Some(copy) => Arc::clone(&copy.engine),
            None => open_redb(path).map_err(failed)?,
        };
        let engine = NamedFile::of_standalone(path).wrap(engine);

        let round_source = engine.snapshot().and_then(|rows| rows.get(&layout::meta_key(layout::META_ROUND_SOURCE)));
        let problem = match round_source.map_err(failed)? {
            Some(source) if source == RoundSource::Standalone.name().as_bytes() => {
                return Ok(StoreFile { name, engine, copy, _lock: lock });
            }
            Some(_) => "belongs to a node, not to a `Store`: name the directory that contains it",
            None => "was not written by a `Store`: correct the path",
        };
        Err(Error::DataDirectory { reason: format!("`{}` {problem}", path.display()) })
    }

    /// Writes to this engine never reach the files of the store. Drop it before `self`.
    pub(crate) fn engine(&self) -> Arc<dyn Engine> {
        Arc::clone(&self.engine)
    }

    /// Compares every page of a redb file with its checksum. The other engines check what they read.
    pub(crate) fn check_pages(&self) -> Result<()> {
        if self.copy.is_some() {
            return Ok(());
        }
        let checked = ReadOnlyFile::open(&self.name.path).and_then(ReadOnlyFile::check_pages);
        checked.map_err(|error| self.name.open_error(error))
    }
}

/// Returns the cargo feature of the engine that has written a directory.
fn directory_engine(path: &Path) -> Option<&'static str> {
    let mut engines = [("sled", "rows"), ("fjall", "fjall")].into_iter();
    let (feature, _) = engines.find(|(_, folder)| path.join(folder).is_dir())?;
    path.join(LOCK).exists().then_some(feature)
}

fn has_redb_magic(path: &Path) -> io::Result<bool> {
    let mut start = Vec::new();
    File::open(path)?.take(REDB_MAGIC.len() as u64).read_to_end(&mut start)?;
    Ok(start == REDB_MAGIC)
}

fn open_redb(path: &Path) -> Result<Arc<dyn Engine>, StoreError> {
    if !has_redb_magic(path)? {
        return Err(StoreError::Explained(format!(
            "`{}` is not the file of a `Store`: correct the path. A backup needs `netabase restore` first, and a SQLite \
             file `netabase import`",
            path.display()
        )));
    }
    Ok(Arc::new(RedbEngine::open_backend(ReadOnlyFile::open(path)?)?))
}

fn lock_shared(path: &Path) -> Result<FileLock, StoreError> {
    let inode = || file_id(path).ok().flatten();
    let before = inode();
    let file = FileLock(File::open(path)?);
    match try_lock_shared(&file) {
        // A compaction may have replaced the file just before this process got the lock.
        Ok(()) if inode() == before => Ok(file),
        Ok(()) | Err(TryLockError::WouldBlock) => Err(StoreError::Locked),
        Err(TryLockError::Error(error)) => Err(error.into()),
    }
}
