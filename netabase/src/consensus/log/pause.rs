//! The log writer while the disk is full: it waits for free space, reopens the file as after a restart, and continues
//! (D13).
//!
//! Invariants:
//! - Waiting callers are notified that their requests were not logged, as after any failed commit.
//! - Chosen entries that were not durable yet are kept in order and written first, so that the log has no gap.

use std::time::Duration;

use tokio::sync::mpsc::Receiver;

use super::open;
use super::request::{Op, Request};
use super::writer::Writer;
use crate::error::{Error, ErrorInternal as _, Result, is_disk_full};
use crate::sync::lock;
use crate::tasks::time;
use crate::tasks::time::Instant;

/// Interval at which the writer tries to reopen the file.
const TRY_EVERY: Duration = Duration::from_millis(500);

/// The reason why the file could not be reopened.
enum ReopenError {
    /// The disk is still full, or a reader still uses the old file: try again.
    TryAgain,
    Failed(Error),
}

pub(super) fn is_full(error: &redb::Error) -> bool {
    matches!(error, redb::Error::Io(error) if is_disk_full(error))
}

pub(super) fn write_error(source: redb::Error) -> Error {
    Error::storage(
        "cannot write the consensus log: check the disk and free some space, remount it or reboot so that no lost \
         writes stay in the cache, then start this node again",
        source,
    )
}

impl Writer {
    /// Waits until the disk has free space. Of `group` and the requests that arrive meanwhile, only those for which
    /// `must_keep` holds are kept and written. Returns `Ok(false)` if the log is no longer needed.
    pub(super) async fn wait_for_space(
        &mut self,
        receiver: &mut Receiver<Request>,
        group: Vec<Request>,
    ) -> Result<bool> {
        // The barrier needs a commit of redb, which shows whether there is space.
        let mut unwritten = vec![Request { epoch: self.epoch, op: Op::Barrier, done: None }];
        unwritten.extend(group.into_iter().filter(must_keep));
        loop {
            let until = Instant::now() + TRY_EVERY;
            while let Ok(request) = time::timeout_at(until, receiver.recv()).await {
                let Some(request) = request else { return Ok(false) };
                // Dropping all other requests notifies their callers.
                unwritten.extend(Some(request).filter(must_keep).filter(|request| request.epoch == self.epoch));
            }
            match self.resume_writing(&mut unwritten).await {
                Ok(()) => return Ok(true),
                Err(ReopenError::TryAgain) => {}
                Err(ReopenError::Failed(error)) => return Err(error),
            }
        }
    }

    async fn resume_writing(&mut self, unwritten: &mut Vec<Request>) -> Result<(), ReopenError> {
        let (database, journal) = self.file.reopen().map_err(ReopenError::Failed)?.ok_or(ReopenError::TryAgain)?;
        // Only the content of the files counts: the failed commit may have been written after all.
        let (mirror, journal) = open::recover(&database, journal, self.epoch)
            .map_err(|error| if error.is_disk_full() { ReopenError::TryAgain } else { ReopenError::Failed(error) })?;
        drop(database);
        (*lock(&self.mirror), self.journal) = (mirror, journal);
        match self.commit(unwritten).await {
            Ok(committed) => self.publish(committed, std::mem::take(unwritten)).map_err(ReopenError::Failed),
            Err(error) if is_full(&error) => Err(ReopenError::TryAgain),
            Err(error) => Err(ReopenError::Failed(write_error(error))),
        }
    }
}

/// Whether a request must not be lost, although no caller waits for it: a chosen entry, or the progress of a peer.
fn must_keep(request: &Request) -> bool {
    matches!(request.op, Op::Chosen { .. } | Op::UpdateLastSeen { .. })
}
