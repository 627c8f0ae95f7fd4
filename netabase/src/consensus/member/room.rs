//! Behaviour while the disk is full: this node sends nothing that it would have to remember, and resumes once there is
//! room.
//!
//! Invariants:
//! - While the log is paused, no vote, read confirmation or heartbeat is sent, and nothing is applied, because the log
//!   could not record it (D13).
//! - Afterwards, a new Paxos instance starts from the log, as after a restart (D7). The old one has made promises that
//!   were never logged.
//! - Operations that cannot be rolled back wait for free space: a flush, and the installation of a snapshot.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use super::{ConsensusTask, copy_error};
use crate::consensus::log::{Log, NotLogged};
use crate::error::Result;
use crate::tasks;
use crate::tasks::time::Instant;

/// Pause between attempts while the disk is full.
const PAUSE: Duration = Duration::from_millis(100);

/// The state of the log's disk, as far as the consensus task has handled it.
#[derive(Debug, Default)]
pub(super) struct DiskSpace {
    /// The number of pauses of the log that were handled.
    pauses: u64,
    full: bool,
}

impl DiskSpace {
    pub(super) fn is_full(&self) -> bool {
        self.full
    }
}

impl ConsensusTask {
    /// Stops consensus when the log is paused, and restarts it when the log has resumed.
    pub(super) async fn handle_disk_full(&mut self) -> Result<()> {
        let (log, pauses) = (self.context.log.clone(), self.context.log.pauses());
        if self.room.pauses != pauses {
            (self.room.pauses, self.room.full) = (pauses, true);
            self.suspend();
            if let Some(reason) = log.failure() {
                tracing::error!(%reason, "the disk is full: this node is paused until there is free space");
                self.submitter.hold(Some(Arc::new(move || copy_error(&reason))));
            }
        }
        if self.room.full && !log.is_paused() {
            self.room.full = false;
            self.submitter.hold(None);
            if !self.is_replacing_state() {
                self.start_instance().await?;
            }
        }
        Ok(())
    }

    /// Stops the Paxos instance and gives up leadership.
    fn suspend(&mut self) {
        self.stop_instance();
        self.context.open_gate();
        self.leadership.on_lost(Instant::now());
        self.submitter.resend_all();
    }
}

/// Repeats a log operation until the log accepts it. Returns `false` if the log failed or the node is stopping.
///
/// `log` must return the log handle of the current epoch: the writer drops requests of earlier ones.
pub(super) async fn logged<D>(log: impl Fn() -> Log, leaving: &AtomicBool, take: impl Fn(&Log) -> D) -> bool
where
    D: Future<Output = Result<(), NotLogged>>,
{
    loop {
        let log = log();
        if take(&log).await.is_ok() {
            return true;
        }
        let fails = log.failure().is_some() && !log.is_paused();
        if fails || leaving.load(Ordering::Relaxed) {
            return false;
        }
        tokio::time::sleep(PAUSE).await;
    }
}

/// Repeats a disk operation while the disk is full. The operation must be repeatable after a partial failure.
pub(super) async fn written<T: Send + 'static>(
    leaving: &AtomicBool,
    write: impl Fn() -> Result<T> + Clone + Send + 'static,
) -> Result<T> {
    loop {
        let written = tasks::spawn_blocking(write.clone()).await?;
        match written {
            Err(error) if error.is_disk_full() && !leaving.load(Ordering::Relaxed) => {
                tracing::error!(%error, "the disk is full: waiting for free space");
                tokio::time::sleep(PAUSE).await;
            }
            written => return written,
        }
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
        let leaving = AtomicBool::new(false);
        let durable = tokio::time::timeout(Duration::from_secs(10), logged(log, &leaving, Log::barrier)).await;
        assert_eq!(durable, Ok(true));
        assert_eq!(asked.into_inner(), 2, "the log handle of the old epoch accepts nothing");
    }
}
