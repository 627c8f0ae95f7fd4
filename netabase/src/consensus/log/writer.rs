//! The thread that writes the acceptor log. It makes all waiting requests durable with one commit (D4): in the journal if that
//! can hold them, and otherwise in redb.
//!
//! Invariants:
//! - A request succeeds only after its commit has returned.
//! - The journal has only acceptances and chosen entries. redb has the greatest ballot, and everything before a barrier.
//! - A sole voter may append to the journal on its own thread (`Queue::send_and_write`). Commits of redb stay on this one.
//! - After a failed commit the thread ends, and all requests fail, current and future ones (D13).
//! - If only a write found the disk full, the thread waits for free space and continues (`pause`). A failed sync never
//!   counts as a full disk.

use std::sync::{Arc, Mutex};

use futures::FutureExt;
use redb::Database;
use tracing::Instrument as _;

use super::copier::Copier;
use super::file::LogFile;
use super::layout::{JournalGroup, JournalRecord};
use super::mirror::Mirror;
use super::queue::{FailureKind, Queue, WriterStatus};
use super::request::{Inbox, Op, Request};
use super::size::LogSize;
use super::{open, pause, tables};
use crate::consensus::id::Round;
use crate::error::{Error, ErrorInternal as _, Result};
use crate::storage::journal::Journal;
use crate::sync::lock;
use crate::tasks;

/// A larger group goes to redb at once: writing it twice would cost more than a commit of redb.
const JOURNALED_BYTES_MAX: usize = 512 << 10;

pub(super) fn spawn(
    file: LogFile,
    journal: Journal,
    mirror: Arc<Mutex<Mirror>>,
    size: Arc<Mutex<LogSize>>,
) -> Result<Queue> {
    let (queue, mut inbox, status, alive) = Queue::new();
    let copier = Copier::new(queue.downgrade());
    let epoch = lock(&mirror).epoch;
    let writer = Writer { copier, journal, payload: Vec::new(), file, mirror, size, epoch, status };
    let shared = Arc::clone(&writer.status.task);
    let task = async move {
        writer.run(&mut inbox).await;
        // Dropping the receiver would miss a request that is being sent, and its caller would wait forever.
        inbox.next = None;
        inbox.requests.close();
        while inbox.requests.recv().await.is_some() {}
        drop(alive);
    };
    // If its budget ran out on a guest, tokio would hold the wake-up back until that guest yields.
    tasks::spawn_thread("netabase-log", || shared.run(tokio::task::coop::unconstrained(task)))?;
    Ok(queue)
}

pub(super) struct Writer {
    copier: Copier,
    pub(super) journal: Journal,
    /// That of the last group in the journal. The next one reuses its memory.
    payload: Vec<u8>,
    pub(super) file: LogFile,
    pub(super) mirror: Arc<Mutex<Mirror>>,
    pub(super) size: Arc<Mutex<LogSize>>,
    pub(super) epoch: u64,
    status: Arc<WriterStatus>,
}

/// What a commit has made durable.
pub(super) enum Committed {
    InJournal(Vec<JournalRecord>),
    InDatabase(Box<Mirror>),
}

impl Writer {
    async fn run(mut self, inbox: &mut Inbox) {
        while let Some(mut group) = inbox.gather().await {
            // Dropping requests of earlier epochs notifies their callers that nothing was logged.
            group.retain(|request| request.epoch == self.epoch);
            self.status.set_busy(true);
            tasks::wait_for_disk().await;
            let committed = match self.commit(&group).await {
                Ok(committed) => committed,
                Err(source) => {
                    if self.survives(source, inbox, group).await {
                        continue;
                    }
                    // Dropping the group and the receiver notifies every caller that its request was not logged.
                    return;
                }
            };
            self.status.set_busy(false);
            let rewrites = Vec::from_iter(group.extract_if(.., |request| matches!(request.op, Op::Rewrite)));
            if let Err(error) = self.publish(committed, group) {
                tracing::error!(%error, "cannot read the consensus log; this node stops voting");
                self.status.fail(error, FailureKind::Failed);
                return;
            }

            for done in rewrites.into_iter().filter_map(|request| request.done) {
                match self.rewrite().await {
                    Ok(true) => _ = done.send(()),
                    Ok(false) => {}
                    Err(source) => {
                        if !self.survives(source, inbox, Vec::new()).await {
                            return;
                        }
                    }
                }
            }
        }
        if let Err(error) = self.close().await {
            tracing::warn!(%error, "cannot close the consensus log: the next start needs `log.journal`");
        }
    }

    /// Handles a failed commit. Returns whether the writer continues, which it does only after a full disk.
    async fn survives(&mut self, source: redb::Error, inbox: &mut Inbox, group: Vec<Request>) -> bool {
        tracing::error!(%source, "the consensus log failed; this node stops voting");
        let full = pause::is_full(&source);
        // The copy holds the file open. If its sync has failed, too, the disk is not merely full.
        let full = self.copier.finish().await.err().is_none_or(|error| pause::is_full(&error)) && full;
        if !full || !self.file.can_be_reopened() {
            self.status.fail(pause::write_error(source), if full { FailureKind::Full } else { FailureKind::Failed });
            return false;
        }
        self.status.pause(Error::storage(
            "the disk is full, and this node does not vote: free some space, then it resumes automatically",
            source,
        ));
        inbox.next = None;
        match self.wait_for_space(&mut inbox.requests, group).await {
            Ok(true) => {
                tracing::info!("reopened the consensus log: the disk has free space again");
                self.status.set_busy(false);
                self.status.resume();
                true
            }
            Ok(false) => false,
            Err(error) => {
                tracing::error!(%error, "cannot reopen the consensus log; this node stops voting");
                self.status.fail(error, FailureKind::Failed);
                false
            }
        }
    }

    /// Makes the group durable.
    pub(super) async fn commit(&mut self, group: &[Request]) -> Result<Committed, redb::Error> {
        let rounds = || group.iter().filter_map(|request| request.op.accepted_round());
        let span = tracing::debug_span!("sync_log", first_round = rounds().min(), last_round = rounds().max());
        let status = Arc::clone(&self.status);
        let _timer = status.commits.start();
        self.write(group).instrument(span).await
    }

    async fn write(&mut self, group: &[Request]) -> Result<Committed, redb::Error> {
        let has_copied = self.finish_copy().now_or_never().transpose()? == Some(true);
        // After a copy, few rows remain, so restart the ring now.
        if !(has_copied && self.journal.is_half_full())
            && let Some(journaled) = self.journal_group(group)
            && self.journal.append(journaled.encode(&mut self.payload)?)?
        {
            self.copy_if_due(group.iter().filter_map(|request| request.op.pruned_round()).max())?;
            return Ok(Committed::InJournal(journaled.records));
        }
        self.finish_copy().await?;
        self.status.task.return_to_own_thread().await;
        let mirror = self.commit_to_database(group, true)?;
        Ok(Committed::InDatabase(Box::new(mirror)))
    }

    /// Returns `None` if the group must go to redb.
    fn journal_group(&self, group: &[Request]) -> Option<JournalGroup> {
        let mirror = lock(&self.mirror);
        let mut records = Vec::with_capacity(group.len());
        // The last round in which an acceptance of this group may replace the one in the mirror.
        let mut replaced_through = 0;
        for Request { op, .. } in group {
            records.push(match op {
                Op::Accept { round, ballot, entry } if *ballot <= mirror.ballot => {
                    if mirror.accepted.contains_key(round) {
                        replaced_through = replaced_through.max(*round);
                    }
                    JournalRecord::Accepted { round: *round, ballot: *ballot, entry: entry.clone() }
                }
                Op::Chosen { round, entry } => match mirror.accepted.get(round) {
                    Some((_, accepted)) if accepted.id == entry.id && *round > replaced_through => {
                        JournalRecord::ChosenAsAccepted { round: *round }
                    }
                    _ => JournalRecord::Chosen { round: *round, entry: entry.clone() },
                },
                Op::Prune { .. } if !self.copier.is_running() => continue,
                _ => return None,
            });
        }
        Some(JournalGroup { epoch: self.epoch, records }).filter(|group| group.body_bytes() <= JOURNALED_BYTES_MAX)
    }

    /// Copies the rows from before the current group.
    fn copy_if_due(&mut self, prune: Option<Round>) -> Result<(), redb::Error> {
        let is_due = prune.is_some() || (self.journal.is_half_full() && !self.copier.is_running());
        if is_due {
            self.copier.start(self.database()?, lock(&self.mirror).clone(), prune, self.journal.mark());
        }
        Ok(())
    }

    /// Waits for the copy. Returns `false` if none was running.
    pub(super) async fn finish_copy(&mut self) -> Result<bool, redb::Error> {
        let Some(copied) = self.copier.finish().await? else { return Ok(false) };
        lock(&self.mirror).journaled.retain(|row| row.round > copied);
        Ok(true)
    }

    pub(super) fn commit_to_database(&mut self, group: &[Request], stays_open: bool) -> Result<Mirror, redb::Error> {
        let before = lock(&self.mirror).clone();
        let database = self.database()?;
        let ops = group.iter().map(|request| &request.op);
        self.journal.restart(stays_open, |mark| tables::commit(&database, before, ops, mark))
    }

    pub(super) fn database(&self) -> Result<Arc<Database>, redb::Error> {
        self.file.database().map_err(|error| redb::Error::Corrupted(error.to_string()))
    }

    /// After the commit: updates the mirror, then notifies the callers.
    pub(super) fn publish(&mut self, committed: Committed, group: Vec<Request>) -> Result<()> {
        {
            let mut mirror = lock(&self.mirror);
            lock(&self.size).count(mirror.chosen, group.iter().map(|request| &request.op));
            match (committed, group.first()) {
                // This request is alone in its group.
                (_, Some(Request { op: Op::Enter { epoch, .. }, .. })) => {
                    *mirror = open::load(&*self.file.database()?, epoch.0)?;
                    self.epoch = epoch.0;
                }
                (Committed::InJournal(records), _) => open::replay(&mut mirror, records)?,
                (Committed::InDatabase(committed), _) => *mirror = *committed,
            }
        }
        for done in group.into_iter().filter_map(|request| request.done) {
            let _ = done.send(());
        }
        Ok(())
    }

    /// Moves the journal into redb, so that a closed log is one file. If that fails, the next start reads the journal.
    async fn close(mut self) -> Result<(), redb::Error> {
        self.finish_copy().await?;
        if self.journal.mark().is_open {
            self.commit_to_database(&[], false)?;
        }
        Ok(())
    }
}
