//! A file with records, and the copy that compaction writes next to it.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use redb::backends::FileBackend;

use super::space::room_for_copy;
use super::{CHANGES, Directory, WatchedFiles};
use crate::memory::{Memory, SMALL_CACHE_BYTES};
use crate::sealing::Encryption;
use crate::storage::{
    CompactLimits, CompactingEngine, CompactionFiles, DiskFullPolicy, Engine, OverflowFile, RedbEngine, StoreError,
    file_backend, open_or_make,
};
use crate::sync::lock;
use crate::system::file_id;
use crate::system::replace::{FileInUse, OldFile, Target};
use crate::system::space::{allocated_bytes, free_bytes};

/// A redb file in a directory that only this process has open.
#[derive(Clone, Debug)]
pub(super) struct DirectoryCompactionFiles {
    name: String,
    pub(super) target: Target,
    watched: Arc<WatchedFiles>,
    disk_full_policy: Arc<DiskFullPolicy>,
    memory: Memory,
    pub(super) encryption: Encryption,
    cache_bytes: usize,
    limits: CompactLimits,
}

#[derive(Debug)]
struct OpenFiles {
    files: DirectoryCompactionFiles,
    file: Mutex<FileInUse>,
    /// Set once the latest copy has replaced the file.
    in_use: Mutex<Arc<AtomicBool>>,
}

impl DirectoryCompactionFiles {
    pub(super) fn new(directory: &Directory, [file, copy]: [&str; 2]) -> Self {
        DirectoryCompactionFiles {
            name: file.to_owned(),
            target: Target::closed(directory.file(file), directory.file(copy)),
            watched: Arc::clone(&directory.watched),
            disk_full_policy: Arc::clone(&directory.disk_full_policy),
            memory: directory.memory.clone(),
            encryption: directory.encryption.clone(),
            // Spilled changes are mostly read once, when they are pruned.
            cache_bytes: if file == CHANGES { SMALL_CACHE_BYTES } else { directory.memory.budget().cache_bytes() },
            limits: directory.compact_limits,
        }
    }

    pub(super) fn open(self) -> Result<Arc<CompactingEngine>, StoreError> {
        let engine = self.engine_in(
            open_or_make(&self.target.path, &self.encryption)?,
            Arc::new(AtomicBool::new(true)),
            self.cache_bytes,
        )?;
        // A start does not need the spilled changes.
        if self.name != CHANGES {
            self.watched.watch(&self.name);
        }

        let old = OldFile::Open(file_id(&self.target.path)?);
        let file = Mutex::new(FileInUse::new(Target { old, ..self.target.clone() }));
        let limits = self.limits;
        Ok(CompactingEngine::new(engine, Box::new(OpenFiles { files: self, file, in_use: Mutex::default() }), limits))
    }

    fn engine_in(
        &self,
        file: FileBackend,
        in_use: Arc<AtomicBool>,
        cache_bytes: usize,
    ) -> Result<Arc<dyn Engine>, StoreError> {
        let file = OverflowFile::with_in_use_flag(file, Arc::clone(&self.disk_full_policy), in_use);
        let file = if self.name == CHANGES { file.paced() } else { file };
        Ok(Arc::new(RedbEngine::open_cached(file, cache_bytes, &self.memory, &self.encryption)?))
    }
}

impl CompactionFiles for OpenFiles {
    fn file_bytes(&self) -> Option<u64> {
        allocated_bytes(&self.files.target.path)
    }

    fn has_free_bytes(&self, bytes: u64) -> bool {
        // If the file is gone, `create_copy` reports that.
        let path = &self.files.target.path;
        free_bytes(path).map_or_else(|| !path.exists(), |free| bytes < room_for_copy(free))
    }

    fn create_copy(&self) -> Result<Arc<dyn Engine>, StoreError> {
        let file = lock(&self.file).create_copy()?;
        let in_use = Arc::new(AtomicBool::new(false));
        *lock(&self.in_use) = Arc::clone(&in_use);
        self.files.engine_in(file_backend(file)?, in_use, SMALL_CACHE_BYTES.min(self.files.cache_bytes))
    }

    fn reopen_copy(&self, copy: Arc<dyn Engine>) -> Result<Arc<dyn Engine>, StoreError> {
        drop(copy);
        let file = file_backend(lock(&self.file).open_copy()?)?;
        let in_use = Arc::clone(&lock(&self.in_use));
        self.files.engine_in(file, in_use, self.files.cache_bytes)
    }

    fn install_copy(&self) -> Result<(), StoreError> {
        Ok(self.files.watched.replace(&self.files.name, || lock(&self.file).install_copy(), |id| *id).map(drop)?)
    }

    fn sync_name(&self) -> Result<(), StoreError> {
        lock(&self.file).sync_name()?;
        lock(&self.in_use).store(true, Ordering::SeqCst);
        Ok(())
    }

    fn remove(&self) {
        lock(&self.file).remove_copy();
    }
}
