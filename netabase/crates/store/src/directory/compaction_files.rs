//! A file with records, and the copy that compaction writes next to it.

use std::fs;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use super::space::LOW_WATER_BYTES;
use super::{Directory, WatchedFiles};
use crate::storage::{CompactionFiles, DiskFullPolicy, Engine, OverflowFile, RedbEngine, StoreError, file_backend};
use crate::sync::lock;
use crate::system::access::create_private_file;
use crate::system::space::{allocated_bytes, free_bytes};
use crate::system::{CAN_REPLACE_OPEN_FILES, sync_directory, sync_file};

/// A redb file in a directory that only this process has open.
#[derive(Debug)]
pub(super) struct DirectoryCompactionFiles {
    directory: PathBuf,
    name: String,
    file: PathBuf,
    copy: PathBuf,
    watched: Arc<WatchedFiles>,
    disk_full_policy: Arc<DiskFullPolicy>,
    cache_bytes: usize,
    /// Set once the latest copy has replaced the file.
    in_use: Mutex<Arc<AtomicBool>>,
}

impl DirectoryCompactionFiles {
    pub(super) fn new(directory: &Directory, [file, copy]: [&str; 2]) -> Self {
        DirectoryCompactionFiles {
            directory: directory.path.clone(),
            name: file.to_owned(),
            file: directory.file(file),
            copy: directory.file(copy),
            watched: Arc::clone(&directory.watched),
            disk_full_policy: Arc::clone(&directory.disk_full_policy),
            cache_bytes: directory.cache_bytes,
            in_use: Mutex::default(),
        }
    }
}

impl CompactionFiles for DirectoryCompactionFiles {
    fn file_bytes(&self) -> Option<u64> {
        // A failed rename of the copy would stop the node.
        allocated_bytes(&self.file).filter(|_| CAN_REPLACE_OPEN_FILES)
    }

    /// Also requires the free space below which the node refuses new writes: a copy must not cause that.
    fn has_free_bytes(&self, bytes: u64) -> bool {
        free_bytes(&self.directory).is_some_and(|free| free >= bytes.saturating_add(LOW_WATER_BYTES))
    }

    fn create_copy(&self) -> Result<Arc<dyn Engine>, StoreError> {
        self.remove();
        let file = create_private_file(&self.copy)?;
        let in_use = Arc::new(AtomicBool::new(false));
        *lock(&self.in_use) = Arc::clone(&in_use);
        let file = OverflowFile::with_in_use_flag(file_backend(file)?, Arc::clone(&self.disk_full_policy), in_use);
        Ok(Arc::new(RedbEngine::open_cached(file, self.cache_bytes)?))
    }

    fn install_copy(&self) -> Result<(), StoreError> {
        sync_file(&self.copy)?;
        self.watched.forget(&self.name);
        fs::rename(&self.copy, &self.file)?;
        self.watched.watch(&self.name);
        sync_directory(&self.directory)?;
        lock(&self.in_use).store(true, Ordering::SeqCst);
        Ok(())
    }

    fn remove(&self) {
        // If this fails, the copy is removed at the next start or before the next copy.
        let _ = fs::remove_file(&self.copy);
    }
}
