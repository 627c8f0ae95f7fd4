//! Reads the file of a `Store`, or its directory if it uses sled or fjall.
//!
//! Invariants:
//! - No file of the store is created or changed.
//! - No `Store` has the file open while it is being read. Other readers may.

use std::fs::{File, TryLockError};
use std::path::Path;
use std::sync::Arc;

use super::store_copy::StoreCopy;
use crate::directory::LOCK;
use crate::error::{Error, KeyProblem, Result, key_error};
use crate::machine::RoundSource;
use crate::sealing::{Encryption, Form};
use crate::storage::archive::RandomAccessFile;
use crate::storage::{
    Engine, FileLock, NamedFile, ReadOnlyFile, RedbEngine, StoreError, layout, read_file, read_start,
};
use crate::system::file_id;
use crate::system::lock::try_lock_shared;

const REDB_MAGIC: &[u8] = b"redb";

/// A `Store` that is open for reading.
#[derive(Debug)]
pub(crate) struct StoreFile {
    name: NamedFile,
    engine: Arc<dyn Engine>,
    /// Must be dropped after the engine.
    files: Files,
    /// `None` for a store in a backup.
    _lock: Option<FileLock>,
}

#[derive(Debug)]
enum Files {
    Redb { stored: RandomAccessFile, encryption: Encryption },
    Other { _copy: StoreCopy },
}

impl StoreFile {
    /// Returns whether the path has the files of one of the engines.
    pub(crate) fn is_at(path: &Path) -> bool {
        // Reading from a pipe would consume its bytes.
        if path.is_file() {
            start_of(path).is_ok_and(|start| StoreFile::begins(&start))
        } else {
            directory_engine(path).is_some()
        }
    }

    /// Returns whether these first bytes of a file can be those of a store.
    pub(super) fn begins(start: &[u8]) -> bool {
        start.starts_with(REDB_MAGIC) || Form::of_large_file(start) == Form::Encrypted
    }

    /// Also opens a plain store if the encryption is on.
    pub(super) fn open_any(path: &Path, encryption: &Encryption) -> Result<Self> {
        let is_encrypted =
            path.is_file() && start_of(path).is_ok_and(|start| Form::of_large_file(&start) == Form::Encrypted);
        StoreFile::open(path, if is_encrypted { encryption } else { &Encryption::OFF })
    }

    pub(crate) fn open(path: &Path, encryption: &Encryption) -> Result<Self> {
        let name = NamedFile::of_standalone(path);
        let failed = |error| name.open_error(error);

        let feature = directory_engine(path);
        let locked_path = if feature.is_some() { path.join(LOCK) } else { path.to_owned() };
        let lock = lock_shared(&locked_path).map_err(failed)?;

        let opened = match feature {
            Some(_) if encryption.is_on() => return Err(key_error(path, KeyProblem::NotEncrypted)),
            Some(feature) => {
                let copy = StoreCopy::open(&name, feature)?;
                StoreFile::checked(path, Arc::clone(&copy.engine), Files::Other { _copy: copy })?
            }
            None => StoreFile::open_redb(path, read_file(path).map_err(failed)?, encryption)?,
        };
        Ok(StoreFile { _lock: Some(lock), ..opened })
    }

    /// Opens a store that a backup or a stream contains. It may be plain even if the encryption is on.
    pub(super) fn of_contents(path: &Path, stored: RandomAccessFile, encryption: &Encryption) -> Result<Self> {
        let is_encrypted = read_start(&*stored).is_ok_and(|start| Form::of_large_file(&start) == Form::Encrypted);
        StoreFile::open_redb(path, stored, if is_encrypted { encryption } else { &Encryption::OFF })
    }

    fn open_redb(path: &Path, stored: RandomAccessFile, encryption: &Encryption) -> Result<Self> {
        let open = || {
            if !StoreFile::begins(&read_start(&*stored)?) {
                return Err(StoreError::Explained(format!(
                    "`{}` is not the file of a `Store`: correct the path. A backup needs `netabase restore` first, and a SQLite \
                     file `netabase import`",
                    path.display()
                )));
            }
            RedbEngine::open_read_only(ReadOnlyFile::not_empty(Arc::clone(&stored), encryption)?, encryption)
        };
        let engine = open().map_err(|error| NamedFile::of_standalone(path).open_error(error))?;
        StoreFile::checked(path, Arc::new(engine), Files::Redb { stored, encryption: encryption.clone() })
    }

    fn checked(path: &Path, engine: Arc<dyn Engine>, files: Files) -> Result<Self> {
        let name = NamedFile::of_standalone(path);
        let engine = NamedFile::of_standalone(path).wrap(engine);

        let round_source = engine.snapshot().and_then(|rows| rows.get(&layout::meta_key(layout::META_ROUND_SOURCE)));
        let file = StoreFile { name, engine, files, _lock: None };
        let problem = match round_source.map_err(|error| file.name.open_error(error))? {
            Some(source) if source == RoundSource::Standalone.name().as_bytes() => return Ok(file),
            Some(_) => "belongs to a node, not to a `Store`: name the directory that contains it",
            None => "was not written by a `Store`: correct the path",
        };
        Err(Error::DataDirectory { reason: format!("`{}` {problem}", path.display()).into() })
    }

    /// Writes to this engine never reach the files of the store. Drop it before `self`.
    pub(crate) fn engine(&self) -> Arc<dyn Engine> {
        Arc::clone(&self.engine)
    }

    /// Compares every page of a redb file with its checksum. The other engines check what they read.
    pub(crate) fn check_pages(&self) -> Result<()> {
        let Files::Redb { stored, encryption } = &self.files else { return Ok(()) };
        let checked = ReadOnlyFile::new(Arc::clone(stored)).and_then(|file| file.check_pages(encryption));
        checked.map_err(|error| self.name.open_error(error))
    }
}

/// Returns the cargo feature of the engine that has written a directory.
fn directory_engine(path: &Path) -> Option<&'static str> {
    let mut engines = [("sled", "rows"), ("fjall", "fjall")].into_iter();
    let (feature, _) = engines.find(|(_, folder)| path.join(folder).is_dir())?;
    path.join(LOCK).exists().then_some(feature)
}

fn start_of(path: &Path) -> Result<Vec<u8>, StoreError> {
    Ok(read_start(&*read_file(path)?)?)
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
