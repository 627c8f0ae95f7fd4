//! Copies the rows of the journal to redb, and prunes the log, on another thread. Votes continue in the journal meanwhile.
//!
//! A copy leaves the journal as it is. Replaying records whose rows redb already has changes nothing.

use std::sync::Arc;

use futures::FutureExt;
use futures::future::BoxFuture;
use redb::Database;
use tokio::sync::mpsc;

use super::mirror::Mirror;
use super::request::{Op, Request};
use super::tables;
use crate::consensus::id::Round;
use crate::error::Result;
use crate::storage::journal::JournalMark;
use crate::tasks;

/// Runs one copy at a time. No other commit of redb may begin during one.
pub(super) struct Copier {
    writer: mpsc::WeakSender<Request>,
    running: Option<BoxFuture<'static, Result<Result<Round, redb::Error>>>>,
}

impl Copier {
    pub(super) fn new(writer: mpsc::WeakSender<Request>) -> Self {
        Copier { writer, running: None }
    }

    pub(super) fn is_running(&self) -> bool {
        self.running.is_some()
    }

    pub(super) fn start(&mut self, database: Arc<Database>, mirror: Mirror, prune: Option<Round>, mark: JournalMark) {
        let (writer, epoch) = (self.writer.clone(), mirror.epoch);
        let copy = move || {
            let prune = prune.map(|through| Op::Prune { through });
            let copied = tables::commit(&database, mirror, prune.iter(), mark);
            if let Some(writer) = writer.upgrade().filter(|_| copied.is_err()) {
                // An idle writer must learn of the failure, too (D13).
                let _ = writer.try_send(Request { epoch, op: Op::Barrier, done: None });
            }
            copied.map(|copied| copied.chosen)
        };
        self.running = Some(tasks::spawn_blocking(copy).boxed());
    }

    /// Waits for the copy, and returns the last chosen round that redb has now. `None` if no copy runs.
    pub(super) async fn finish(&mut self) -> Result<Option<Round>, redb::Error> {
        let Some(running) = &mut self.running else { return Ok(None) };
        let copied = running.await;
        self.running = None;
        copied.map_err(|_| redb::Error::Corrupted("copying the journal has panicked".into()))?.map(Some)
    }
}
