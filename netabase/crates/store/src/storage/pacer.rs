//! Syncs a file in small steps while a commit writes it.
//!
//! A disk finishes one sync before the next. So the votes of a node wait for as long as the largest sync on its disk takes.
//!
//! Invariant: after one of these syncs has failed, every write and sync of the file fails. redb ignores the errors of some writes, and the
//! operating system reports lost pages only once.

use std::io;
use std::sync::{Mutex, OnceLock};

use crate::sync::lock;

const STEP_BYTES: usize = 512 << 10;

#[derive(Debug, Default)]
pub(super) struct SyncPacer {
    unsynced_bytes: Mutex<usize>,
    failure: OnceLock<String>,
}

impl SyncPacer {
    /// Counts a write, and syncs the earlier ones if they fill a step.
    pub(super) fn before_write(&self, bytes: usize, sync: impl FnOnce() -> io::Result<()>) -> io::Result<()> {
        let mut unsynced_bytes = lock(&self.unsynced_bytes);
        if *unsynced_bytes >= STEP_BYTES {
            *unsynced_bytes = 0;
            if let Err(error) = sync() {
                self.failure.get_or_init(|| error.to_string());
            }
        }
        *unsynced_bytes += bytes;
        self.check()
    }

    pub(super) fn before_sync(&self) -> io::Result<()> {
        *lock(&self.unsynced_bytes) = 0;
        self.check()
    }

    fn check(&self) -> io::Result<()> {
        self.failure.get().map_or(Ok(()), |failure| Err(io::Error::other(failure.clone())))
    }
}

#[cfg(test)]
mod tests {
    use redb::StorageBackend;

    use super::STEP_BYTES;
    use crate::storage::{OverflowFile, StoreError};
    use crate::testing::ForgetfulDisk;

    #[test]
    fn a_failed_step_fails_the_sync_of_the_commit() {
        let disk = ForgetfulDisk::new();
        let file = OverflowFile::new(disk.clone(), Default::default()).paced();
        let write = || file.write(0, &vec![1; STEP_BYTES / 2]);
        (0..5).for_each(|_| write().unwrap());
        assert_eq!(disk.syncs(), 2);
        disk.fail_syncs(true);
        assert!(write().is_ok() && write().is_err());
        disk.fail_syncs(false);
        assert!(StoreError::from(file.sync_data().unwrap_err()).is_failed_sync());
    }
}
