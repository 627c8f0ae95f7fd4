//! Counts the pages that pass between a file and redb's cache, which tells neither its size nor its evictions.

use std::io;
use std::ops::Bound;

use redb::{BackendError, StorageBackend};

use super::SharedFile;
use crate::memory::{Memory, Part, Share};

#[derive(Debug)]
pub(super) struct MeteredFile {
    file: SharedFile,
    cache_bytes: usize,
    /// An estimate, which is too high if the same pages are written again and again.
    cached: Share,
}

impl MeteredFile {
    pub(super) fn new(file: SharedFile, cache_bytes: usize, memory: &Memory) -> Self {
        MeteredFile { file, cache_bytes, cached: memory.share(Part::Cache) }
    }

    fn count(&self, bytes: usize) {
        self.cached.set_used_bytes(self.cached.used_bytes().saturating_add(bytes).min(self.cache_bytes));
        self.cached.memory().on_allocated(bytes);
    }
}

impl StorageBackend for MeteredFile {
    fn len(&self) -> io::Result<u64> {
        self.file.len()
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        self.count(out.len());
        self.file.read(offset, out)
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.file.set_len(len)
    }

    fn sync_data(&self) -> io::Result<()> {
        self.file.sync_data()?;
        // The cache cannot have more than the file.
        let file_bytes = self.file.len().ok().and_then(|bytes| usize::try_from(bytes).ok());
        self.cached.set_used_bytes(self.cached.used_bytes().min(file_bytes.unwrap_or(usize::MAX)));
        Ok(())
    }

    fn write(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        self.count(data.len());
        self.file.write(offset, data)
    }

    fn close(&self) -> io::Result<()> {
        self.file.close()
    }

    fn try_lock_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<bool, BackendError> {
        self.file.try_lock_range(start, end)
    }

    fn try_lock_shared_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<bool, BackendError> {
        self.file.try_lock_shared_range(start, end)
    }

    fn lock_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<(), BackendError> {
        self.file.lock_range(start, end)
    }

    fn lock_shared_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<(), BackendError> {
        self.file.lock_shared_range(start, end)
    }

    fn unlock_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<(), BackendError> {
        self.file.unlock_range(start, end)
    }

    fn query_lock_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<bool, BackendError> {
        self.file.query_lock_range(start, end)
    }
}
