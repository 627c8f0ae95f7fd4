//! The file of a store without a node. Its user has chosen its place and its permissions.

#[cfg(unix)]
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use super::{CompactingEngine, CompactionFiles, Limits};
use crate::memory::{Memory, SMALL_CACHE_BYTES};
use crate::sealing::Encryption;
use crate::storage::redb::{exclusive_backend, open_or_make};
use crate::storage::{Engine, RedbEngine, StoreError, free_bytes_in};
use crate::sync::lock;
use crate::system::file_id;
use crate::system::replace::{FileInUse, Manager, OldFile, Target, recover};

#[derive(Debug)]
struct OwnFile {
    path: PathBuf,
    file: Mutex<FileInUse>,
    memory: Memory,
    encryption: Encryption,
}

/// Opens or creates a redb file that can be compacted.
pub fn open_own_file(path: &Path, memory: &Memory, encryption: &Encryption) -> Result<Arc<dyn Engine>, StoreError> {
    recover(path)?;
    let inode = || file_id(path).ok().flatten();
    let before = inode();
    let engine = Arc::new(RedbEngine::open_cached(
        open_or_make(path, encryption)?,
        memory.budget().cache_bytes(),
        memory,
        encryption,
    )?);
    let opened = inode();
    // Another process may have replaced the file just before this one got the lock.
    if before.is_some() && before != opened {
        return Err(StoreError::Locked);
    }

    let path = path.canonicalize()?;
    let mut copy = path.clone().into_os_string();
    copy.push(".netabase-copy");
    let target =
        Target { path: path.clone(), temporary: copy.into(), old: OldFile::Open(opened), manager: Manager::User };
    if encryption.is_on() {
        // What a crash has left may be a plain copy, or have an earlier key.
        target.remove_temporary()?;
    }
    let file = Mutex::new(FileInUse::new(target));
    let files = OwnFile { path, file, memory: memory.clone(), encryption: encryption.clone() };
    Ok(CompactingEngine::new(engine, Box::new(files), Limits::default()))
}

impl CompactionFiles for OwnFile {
    #[cfg(unix)]
    fn file_bytes(&self) -> Option<u64> {
        self.path.metadata().ok().map(|file| file.blocks() * 512)
    }

    #[cfg(not(unix))]
    fn file_bytes(&self) -> Option<u64> {
        self.path.metadata().ok().map(|file| file.len())
    }

    /// If the free space is unknown, a full disk ends the copy.
    fn has_free_bytes(&self, bytes: u64) -> bool {
        free_bytes_in(&self.path).is_none_or(|free| free >= bytes)
    }

    fn create_copy(&self) -> Result<Arc<dyn Engine>, StoreError> {
        let file = lock(&self.file).create_copy()?;
        Ok(Arc::new(RedbEngine::open_cached(
            exclusive_backend(file)?,
            SMALL_CACHE_BYTES,
            &self.memory,
            &self.encryption,
        )?))
    }

    fn reopen_copy(&self, copy: Arc<dyn Engine>) -> Result<Arc<dyn Engine>, StoreError> {
        drop(copy);
        let file = exclusive_backend(lock(&self.file).open_copy()?)?;
        Ok(Arc::new(RedbEngine::open_cached(file, self.memory.budget().cache_bytes(), &self.memory, &self.encryption)?))
    }

    fn install_copy(&self) -> Result<(), StoreError> {
        lock(&self.file).install_copy()?;
        Ok(())
    }

    fn sync_name(&self) -> Result<(), StoreError> {
        Ok(lock(&self.file).sync_name()?)
    }

    fn remove(&self) {
        lock(&self.file).remove_copy();
    }
}
