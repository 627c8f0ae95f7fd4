//! Errors of the disk, and retries while it is full.
//!
//! Operations that cannot be rolled back wait for free space: a flush, and the installation of a snapshot.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use crate::consensus::log::{Log, NotLogged};
use crate::error::{Error, ErrorInternal as _, Result};
use crate::tasks;

/// Pause between attempts while the disk is full.
const PAUSE: Duration = Duration::from_millis(100);

/// Repeats a log operation until the log accepts it. Returns `false` if the log failed or the node is stopping.
///
/// `log` must return the log handle of the current epoch: the writer drops requests of earlier ones.
pub(super) async fn retry_log_write<D>(log: impl Fn() -> Log, stopping: &AtomicBool, write: impl Fn(&Log) -> D) -> bool
where
    D: Future<Output = Result<(), NotLogged>>,
{
    loop {
        let log = log();
        if write(&log).await.is_ok() {
            return true;
        }
        let fails = log.failure().is_some() && !log.is_paused();
        if fails || stopping.load(Ordering::Relaxed) {
            return false;
        }
        tokio::time::sleep(PAUSE).await;
    }
}

/// Repeats a disk operation while the disk is full. The operation must be repeatable after a partial failure.
pub(super) async fn retry_disk_write<T: Send + 'static>(
    stopping: &AtomicBool,
    write: impl Fn() -> Result<T> + Clone + Send + 'static,
) -> Result<T> {
    loop {
        let written = tasks::spawn_blocking(write.clone()).await?;
        match written {
            Err(error) if error.is_disk_full() && !stopping.load(Ordering::Relaxed) => {
                tracing::error!(%error, "the disk is full: waiting for free space");
                tokio::time::sleep(PAUSE).await;
            }
            written => return written,
        }
    }
}

/// Returns the reason why the log refused a request.
pub(super) fn log_error(log: &Log) -> Error {
    log.failure().map_or(Error::ShutDown, |failure| copy_error(&failure))
}

/// Copies an error for another receiver. Its source is not cloneable, so it becomes part of the text.
pub(super) fn copy_error(error: &Arc<Error>) -> Error {
    match &**error {
        Error::Storage { reason, source } => Error::Storage {
            reason: match source {
                Some(source) => format!("{reason} ({source})"),
                None => reason.clone(),
            },
            source: None,
        },
        Error::ShutDown => Error::ShutDown,
        Error::SchemaMismatch { ours, theirs } => Error::SchemaMismatch { ours: ours.clone(), theirs: theirs.clone() },
        other => Error::Storage { reason: other.to_string(), source: None },
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::AtomicUsize;

    use super::*;
    use crate::consensus::fixture::open_log;
    use crate::consensus::id::Epoch;
    use crate::testing::ForgetfulDisk;

    /// A flush that began before a seal kept writing to the log handle of the old epoch. It never ended, and once 64
    /// MiB of rows had gathered, the leader accepted no more writes.
    #[tokio::test]
    async fn a_flush_survives_an_epoch_change() {
        let before = open_log(&ForgetfulDisk::new());
        let after = before.enter(Epoch(1), 0).await.expect("the disk works");
        let asked = AtomicUsize::new(0);
        let log = || if asked.fetch_add(1, Ordering::Relaxed) == 0 { before.clone() } else { after.clone() };
        let stopping = AtomicBool::new(false);
        let durable =
            tokio::time::timeout(Duration::from_secs(10), retry_log_write(log, &stopping, Log::barrier)).await;
        assert_eq!(durable, Ok(true));
        assert_eq!(asked.into_inner(), 2, "the log handle of the old epoch accepts nothing");
    }
}
