//! Locks the data directory, so that only one node at a time has it open.
//!
//! Invariants:
//! - Two nodes never remove each other's files.
//! - The lock is released only after every file in the directory is closed.

use std::fs::{File, OpenOptions, TryLockError};
use std::path::Path;
use std::time::Duration;

use tokio::time::Instant;

use crate::storage::StoreError;

/// The name of the locked file.
pub(crate) const LOCK: &str = "lock";
/// How long another node, or a process that is ending, may take to close the directory.
const UNLOCK_TIMEOUT: Duration = Duration::from_secs(5);
const CHECK_INTERVAL: Duration = Duration::from_millis(10);

/// Locks the directory until the returned file is closed.
pub(super) fn lock(directory: &Path) -> Result<File, StoreError> {
    let file = OpenOptions::new().read(true).write(true).create(true).truncate(false).open(directory.join(LOCK))?;
    match file.try_lock() {
        Ok(()) => Ok(file),
        Err(TryLockError::WouldBlock) => Err(StoreError::Locked),
        Err(TryLockError::Error(error)) => Err(error.into()),
    }
}

/// Waits until the directory is unlocked, or until a timeout.
pub(crate) async fn wait_until_unlocked(directory: &Path) {
    let deadline = Instant::now() + UNLOCK_TIMEOUT;
    while matches!(lock(directory), Err(StoreError::Locked)) && Instant::now() < deadline {
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
}
