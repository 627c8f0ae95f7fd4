//! Locks the data directory, so that only one node at a time has it open.
//!
//! Invariants:
//! - Two nodes never remove each other's files.
//! - The lock is released only after every file in the directory is closed.

use std::path::Path;
use std::time::Duration;

use crate::storage::{FileLock, StoreError, lock_file};
use crate::tasks::time;

/// The name of the locked file.
pub const LOCK: &str = "lock";
/// How long another node, or a process that is ending, may take to close the directory.
const UNLOCK_TIMEOUT: Duration = Duration::from_secs(5);
const CHECK_INTERVAL: Duration = Duration::from_millis(10);

/// Locks the directory until the result is dropped.
pub(super) fn lock(directory: &Path) -> Result<FileLock, StoreError> {
    lock_file(&directory.join(LOCK))
}

/// Waits until the directory is unlocked, or until a timeout.
pub async fn wait_until_unlocked(directory: &Path) {
    let deadline = time::now() + UNLOCK_TIMEOUT;
    while matches!(lock(directory), Err(StoreError::Locked)) && time::now() < deadline {
        time::sleep(CHECK_INTERVAL).await;
    }
}
