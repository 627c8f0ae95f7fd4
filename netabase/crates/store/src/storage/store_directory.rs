//! The directory of a store whose engine writes several files: its lock, and its creation.
//!
//! ```text
//! lock               locked by the one engine that is open
//! <name>/            the engine's own files: `rows` for sled, `fjall` for fjall
//! <name>.unfinished/ left by a process that was killed during the first start; removed
//! ```
//! Invariant: `<name>` gets its name only after it is a complete empty database and is synced. So a process that is
//! killed while it creates the files leaves no half-written database, and a database without its table is damaged.

use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use super::engine::StoreError;
use super::file_lock::{FileLock, lock_file};
use crate::system::access::{create_private_directories, create_private_directory};
use crate::system::{sync_directory, sync_entry, sync_file};

const LOCK: &str = "lock";

/// The engines with a directory, including those that this program was built without.
const ENGINES: [&str; 2] = [SLED, FJALL];
pub(super) const SLED: &str = "rows";
pub(super) const FJALL: &str = "fjall";

/// A directory that only this engine has open. Dropping it releases the lock.
pub(super) struct StoreDirectory {
    files: PathBuf,
    _lock: FileLock,
}

impl StoreDirectory {
    /// Opens the directory at `path`. If there is none, `create` makes an empty database at the path that it gets, and
    /// closes it.
    pub(super) fn open(
        path: &Path,
        engine: &str,
        create: impl FnOnce(&Path) -> Result<(), StoreError>,
    ) -> Result<Self, StoreError> {
        check_contents(path, engine)?;
        create_private_directories(path)?;
        let lock = lock_file(&path.join(LOCK))?;
        let files = path.join(engine);
        if !files.try_exists()? {
            let unfinished = path.join(format!("{engine}.unfinished"));
            match fs::remove_dir_all(&unfinished) {
                Err(error) if error.kind() != ErrorKind::NotFound => return Err(error.into()),
                _ => {}
            }
            // The engine creates its files with the default mode, so this directory protects them.
            create_private_directory(&unfinished)?;
            create(&unfinished)?;
            sync_all(&unfinished)?;
            fs::rename(&unfinished, &files)?;
            sync_directory(path)?;
            sync_entry(path)?;
        }
        Ok(StoreDirectory { files, _lock: lock })
    }

    /// Returns whether the directory is being removed. That begins with its lock.
    #[cfg(feature = "fjall")]
    pub(super) fn is_removed(&self) -> bool {
        !self.files.with_file_name(LOCK).exists()
    }

    /// The path of the engine's own files.
    pub(super) fn files(&self) -> &Path {
        &self.files
    }
}

/// Refuses a path that exists, is not an empty directory, and is not a store of this engine. Writes nothing.
fn check_contents(path: &Path, engine: &str) -> Result<(), StoreError> {
    let entries = match fs::read_dir(path) {
        Ok(entries) => entries,
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
        Err(error) if error.kind() == ErrorKind::NotADirectory => {
            return Err(StoreError::Foreign("a file exists in place of the directory".to_owned()));
        }
        Err(error) => return Err(error.into()),
    };
    if entries.count() > 0 && !path.join(LOCK).try_exists()? {
        return Err(StoreError::Foreign("the directory holds other files".to_owned()));
    }
    for other in ENGINES.iter().filter(|other| **other != engine) {
        if path.join(other).try_exists()? {
            return Err(StoreError::Foreign("the directory holds a store of another engine".to_owned()));
        }
    }
    Ok(())
}

/// Syncs everything in a directory.
fn sync_all(directory: &Path) -> Result<(), StoreError> {
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        if entry.file_type()?.is_dir() { sync_all(&entry.path())? } else { sync_if_present(&entry.path())? }
    }
    Ok(sync_directory(directory)?)
}

/// Syncs a file. If the engine has removed it in the meantime, there is nothing to sync.
pub(super) fn sync_if_present(path: &Path) -> Result<(), StoreError> {
    match sync_file(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        synced => Ok(synced?),
    }
}

#[cfg(test)]
mod tests;
