//! A file that redb uses while its engine keeps a handle, too. On Windows, a second handle could not read a locked file.

use std::io;
use std::ops::Bound;
use std::sync::Arc;

use redb::{BackendError, StorageBackend};

use crate::memory::{Memory, Part, Share};

#[derive(Debug)]
pub struct SharedFile {
    file: Arc<dyn StorageBackend>,
    cache: Option<Cache>,
}

#[derive(Debug)]
struct Cache {
    bytes_max: usize,
    /// An estimate, which is too high if the same pages are written again and again.
    used: Share,
}

impl SharedFile {
    pub fn new(file: Arc<dyn StorageBackend>) -> Self {
        SharedFile { file, cache: None }
    }

    /// Counts the pages that pass between the file and redb's cache, which tells neither its size nor its evictions.
    pub(super) fn metered(self, cache_bytes: usize, memory: &Memory) -> Self {
        SharedFile { cache: Some(Cache { bytes_max: cache_bytes, used: memory.share(Part::Cache) }), ..self }
    }

    fn count(&self, bytes: usize) {
        let Some(Cache { bytes_max, used }) = &self.cache else { return };
        used.set_used_bytes(used.used_bytes().saturating_add(bytes).min(*bytes_max));
        used.memory().on_allocated(bytes);
    }
}

impl StorageBackend for SharedFile {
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
        if let Some(Cache { used, .. }) = &self.cache {
            // The cache cannot have more than the file.
            let file_bytes = self.file.len().ok().and_then(|bytes| usize::try_from(bytes).ok());
            used.set_used_bytes(used.used_bytes().min(file_bytes.unwrap_or(usize::MAX)));
        }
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
