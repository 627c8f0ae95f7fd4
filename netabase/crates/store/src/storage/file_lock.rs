//! Locks on files, which keep two processes out of one directory.

use std::fs::{File, TryLockError};
use std::ops::Deref;
use std::path::Path;
use std::time::Duration;

use super::engine::StoreError;
use crate::system::access::private_file;
use crate::system::lock::{try_lock, unlock};

/// Together 5 seconds, which a node also waits for its directory.
const LOCK_RETRIES: u32 = 250;
const LOCK_RETRY_INTERVAL: Duration = Duration::from_millis(20);

/// A file that is unlocked when it is dropped.
///
/// Closing it is not enough: while another thread starts a child process, that process shares all open files, with their locks.
#[derive(Debug)]
pub struct FileLock(pub File);

/// Opens or creates a file, and locks it.
pub(crate) fn lock_file(path: &Path) -> Result<FileLock, StoreError> {
    let file = private_file().create(true).truncate(false).open(path)?;
    lock_until_closed(&file)?;
    Ok(FileLock(file))
}

pub(super) fn lock_until_closed(file: &File) -> Result<(), StoreError> {
    try_lock(file).map_err(|error| match error {
        TryLockError::WouldBlock => StoreError::Locked,
        TryLockError::Error(error) => error.into(),
    })
}

/// Repeats the call while its file is locked, since a process that is ending needs a moment.
#[expect(clippy::disallowed_methods, reason = "polls a file lock, which has no wait with a timeout")]
pub fn retry_while_locked<T>(mut open: impl FnMut() -> Result<T, StoreError>) -> Result<T, StoreError> {
    for _ in 0..LOCK_RETRIES {
        match open() {
            Err(StoreError::Locked) => std::thread::sleep(LOCK_RETRY_INTERVAL),
            opened => return opened,
        }
    }
    open()
}

impl Deref for FileLock {
    type Target = File;

    fn deref(&self) -> &File {
        &self.0
    }
}

impl Drop for FileLock {
    fn drop(&mut self) {
        // After an error, the lock ends when the file is closed.
        let _ = unlock(&self.0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Regression test: a node found its new directory locked while another thread was starting a process.
    #[test]
    fn a_copy_of_the_open_file_does_not_keep_a_dropped_lock() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("lock");
        let lock = lock_file(&path).unwrap();
        let _inherited = lock.try_clone().unwrap();
        assert!(matches!(lock_file(&path), Err(StoreError::Locked)));
        drop(lock);
        lock_file(&path).unwrap();
    }
}
