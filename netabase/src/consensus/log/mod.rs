//! The acceptor log: the promises, acceptances and chosen entries of this node, in a redb file of its own with a journal
//! in front of it.
//!
//! ```text
//! requests ─▶ bounded queue ─▶ writer thread ─┬─ entries ──▶ journal ─┬─▶ mirror (in memory) ─▶ callers
//!                                             │                 ▼ copy │
//!                                             └─ all else ──▶ redb ────┘
//! ```
//!
//! Invariants:
//! - A caller receives `Ok` only after its request was synced (D1, D2).
//! - Requests become durable in the order in which they were made.
//! - The mirror never contains more than the files (D4).
//! - After a failed commit, no request succeeds any more (D13).
//! - A chosen row never changes (D10).
//! - After a later epoch was entered, nothing of an earlier one is logged.

mod copier;
mod file;
#[cfg(test)]
mod fixture;
mod format_2;
#[cfg(feature = "fuzzing")]
pub(crate) mod fuzz;
#[cfg(test)]
mod journal_tests;
mod layout;
mod mirror;
mod open;
mod pause;
mod queue;
mod request;
mod rewrite;
mod room;
mod salvage;
mod size;
#[cfg(all(test, unix))]
mod size_tests;
mod tables;
#[cfg(test)]
mod tests;
mod writer;

use std::sync::{Arc, Mutex};
use std::time::Duration;

use libp2p::PeerId;
use tokio::sync::oneshot;

use self::file::LogFile;
pub(crate) use self::file::{LogFiles, LogInUse, LogSite, NewLog, NotLogged};
use self::layout::META_JOURNAL;
pub(crate) use self::layout::{Accepted, CountedVotes, LastSeen, LastSeenUpdate};
pub(crate) use self::mirror::Mirror;
pub(crate) use self::open::LogOwner;
#[cfg(feature = "encryption")]
pub(crate) use self::open::close_log;
use self::queue::Queue;
use self::request::Op;
use self::room::LogRoom;
pub(crate) use self::salvage::{SalvagedEntry, SalvagedLog};
use self::size::LogSize;
use crate::command::Entry;
use crate::consensus::id::{Ballot, Epoch, Round};
use crate::error::{Error, Result};
use crate::memory::STEP_BYTES;
use crate::storage::catch_panic;
use crate::storage::journal::JournalMark;
use crate::sync::lock;

/// A handle of the acceptor log for one epoch. Clones are cheap and share one writer, which ignores requests of earlier
/// epochs.
#[derive(Clone, Debug)]
pub(crate) struct Log {
    epoch: Epoch,
    queue: Queue,
    mirror: Arc<Mutex<Mirror>>,
    size: Arc<Mutex<LogSize>>,
    file: LogFile,
}

impl Log {
    /// Like [`open`](Self::open), but creates a log in empty files.
    pub(crate) fn open_or_create(files: LogFiles, owner: LogOwner) -> Result<Self> {
        open::create_if_empty(&files.database, &files.journal, owner)?;
        Log::open(files, owner)
    }

    /// Opens the log of `owner`, in the epoch that was entered last, and starts its writer thread.
    ///
    /// # Errors
    /// [`Error::DataDirectory`] if the log is missing or damaged, has another format, or belongs to another cluster or directory.
    pub(crate) fn open(LogFiles { database, journal }: LogFiles, owner: LogOwner) -> Result<Self> {
        let (mirror, journal) = open::open_existing(&database, journal, owner)?;
        let epoch = mirror.epoch();
        let file = LogFile::new(database);
        let mirror = Arc::new(Mutex::new(mirror));
        let size = Arc::new(Mutex::new(LogSize::default()));
        let queue = writer::spawn(file.clone(), journal, Arc::clone(&mirror), Arc::clone(&size))?;
        Ok(Log { epoch, queue, mirror, size, file })
    }

    /// Sets how the file is reopened. With this, the writer waits for free space when the disk is full; without it, the
    /// log fails.
    pub(crate) fn reopened_with(self, site: Box<dyn LogSite>) -> Self {
        self.file.reopen_with(site);
        self
    }

    /// Enters a later epoch, which begins after the round of `seal`, and returns the handle for it. All earlier
    /// requests are durable when this resolves. Later requests of the old handle are not logged.
    ///
    /// # Errors
    /// [`NotLogged`] if the log failed.
    pub(crate) async fn enter(&self, epoch: Epoch, seal: Round) -> Result<Log, NotLogged> {
        self.submit(Op::Enter { epoch, seal }).await?;
        Ok(Log { epoch, ..self.clone() })
    }

    /// The epoch of this handle.
    pub(crate) fn epoch(&self) -> Epoch {
        self.epoch
    }

    /// Reads the mirror, which contains only durable data.
    pub(crate) fn durable<T>(&self, look: impl FnOnce(&Mirror) -> T) -> T {
        look(&lock(&self.mirror))
    }

    /// Resolves when the promise is durable: this node then accepts no ballot below this one.
    pub(crate) fn promise(&self, ballot: Ballot) -> Durable {
        self.submit(Op::Promise { ballot })
    }

    /// Resolves when the acceptance is durable. Each round keeps only the entry with the greatest ballot.
    pub(crate) fn accept(&self, round: Round, ballot: Ballot, entry: Entry) -> Durable {
        self.submit(Op::Accept { round, ballot, entry })
    }

    /// Like [`accept`](Self::accept), for a node that has nothing to do meanwhile: this may block for the sync.
    pub(crate) fn accept_here(&self, round: Round, ballot: Ballot, entry: Entry) -> Durable {
        self.queue.send_and_write(|| self.accept(round, ballot, entry))
    }

    /// Records that `entry` was chosen in `round`, which must follow the last chosen round. It becomes durable with the
    /// next commit, after a few milliseconds at most.
    pub(crate) fn chosen(&self, round: Round, entry: Entry) -> Result<(), NotLogged> {
        self.queue.send_blocking(self.epoch, Op::Chosen { round, entry })
    }

    /// Resolves when all earlier requests are durable in redb. So the store is never ahead of that file.
    pub(crate) fn barrier(&self) -> Durable {
        self.submit(Op::Barrier)
    }

    /// Begins a generation that no earlier copy of this log has, and returns it. `None` if the log cannot be written.
    pub(crate) async fn next_generation(&self) -> Option<u64> {
        self.barrier().await.ok()?;
        let mark: JournalMark = open::meta(&*self.file.database().ok()?, META_JOURNAL).ok()??;
        Some(mark.generation)
    }

    /// Resolves when it is durable that a vote of this peer was counted.
    pub(crate) fn record_counted_vote(&self, peer: PeerId, row: CountedVotes) -> Durable {
        self.submit(Op::RecordCountedVote { peer, row })
    }

    /// Records the progress of a peer. It becomes durable before any later request of this node.
    pub(crate) fn update_last_seen(&self, peer: PeerId, sight: LastSeenUpdate) -> Result<(), NotLogged> {
        self.queue.send(self.epoch, Op::UpdateLastSeen { peer, sight }, None)
    }

    /// Removes the chosen rows up to and including `through`. The caller ensures that no node needs them.
    pub(crate) fn prune(&self, through: Round) -> Result<(), NotLogged> {
        self.queue.send(self.epoch, Op::Prune { through }, None)
    }

    /// Resolves when the files have no free pages, and no remains of the rounds that were pruned before. Needs memory for all rows.
    pub(crate) fn rewrite(&self) -> Durable {
        self.submit(Op::Rewrite)
    }

    /// Records that the store contains everything up to `round`, a round of `epoch`, and removes the rows up to there.
    /// Promises stay, and so do acceptances after `round` (D8, D10). Resolves when that is durable. If `epoch` is later
    /// than the one of this log, the caller enters it afterwards.
    pub(crate) fn install(&self, epoch: Epoch, round: Round) -> Durable {
        self.submit(Op::Install { epoch, through: round })
    }

    /// Returns the chosen rows of any epoch, from `from` on and without a gap: as many as fit into `bytes_max`, but at
    /// least one.
    ///
    /// # Errors
    /// [`Error::Storage`] if the file cannot be read.
    pub(crate) fn read_chosen(&self, from: Round, bytes_max: usize) -> Result<Vec<Accepted>> {
        let chosen = self.durable(|log| log.chosen_from(from, bytes_max));
        if chosen.spans.is_empty() && chosen.journaled.is_empty() {
            return Ok(Vec::new());
        }
        let database = self.file.database()?;
        catch_panic("reading `log.redb`", || Ok(open::read_rows(&database, chosen, bytes_max)))
            .map_err(open::damaged)?
    }

    /// Measures the rows that existed before the start. Reads the whole log, so it needs a thread of its own.
    ///
    /// # Errors
    /// [`Error::Storage`] if the file cannot be read.
    pub(crate) fn check_health(&self) -> Result<()> {
        let mut older = LogSize::default();
        let journaled = self.durable(|log| log.journaled.first().map(|row| row.round));
        let stored = open::first_round(&*self.file.database()?)?;
        let Some(mut from) = stored.into_iter().chain(journaled).min() else { return Ok(()) };
        loop {
            let rows = self.read_chosen(from, STEP_BYTES)?;
            let Some(last) = rows.last() else { break };
            from = last.round + 1;
            rows.iter().for_each(|row| older.count_row(row.round, row.entry.body.len()));
        }
        lock(&self.size).prepend(older);
        Ok(())
    }

    /// The approximate size of the chosen rows after `round`.
    pub(crate) fn bytes_above(&self, round: Round) -> u64 {
        lock(&self.size).bytes_above(round)
    }

    /// Compares the rows with the disk space of `log.redb`.
    pub(crate) fn room(&self, file_bytes: u64) -> LogRoom {
        lock(&self.size).room(file_bytes)
    }

    /// Returns the round up to which rows must be removed to fit `bytes_max`; 0 if they fit.
    pub(crate) fn round_to_prune(&self, bytes_max: u64) -> Round {
        lock(&self.size).round_to_prune(bytes_max)
    }

    /// Returns how far towards `wanted` a single commit may prune without delaying votes for long.
    pub(crate) fn prune_step(&self, wanted: Round) -> Round {
        lock(&self.size).step(wanted)
    }

    /// Whether the current commit has taken `at_least`, and far longer than the recent ones. A leader then steps down (D13).
    pub(crate) fn hangs(&self, at_least: Duration) -> bool {
        /// A commit of redb has more fsyncs than one of the journal.
        const FACTOR: u32 = 4;
        self.queue.busy_for() > at_least.max(FACTOR * self.recent_commits().max().unwrap_or_default())
    }

    pub(crate) fn recent_commits(&self) -> queue::RecentCommits {
        self.queue.recent_commits()
    }

    /// The durations of the synced commits.
    #[cfg(feature = "metrics")]
    pub(crate) fn commits(&self) -> &crate::timing::Histogram {
        self.queue.commits()
    }

    /// The reason why the writer stopped or is paused; `None` if it works.
    pub(crate) fn failure(&self) -> Option<Arc<Error>> {
        self.queue.failure()
    }

    /// Whether the writer is waiting for free disk space.
    pub(crate) fn is_paused(&self) -> bool {
        self.queue.is_paused()
    }

    /// The number of pauses so far. Requests that were made before or during a pause may have been dropped.
    pub(crate) fn pauses(&self) -> u64 {
        self.queue.pauses()
    }

    /// Whether the writer is paused, or stopped, only because the disk is full.
    pub(crate) fn is_full(&self) -> bool {
        self.queue.is_full()
    }

    /// Resolves when the file is closed, which happens after the last clone of this log is dropped.
    pub(crate) fn closed(&self) -> impl Future<Output = ()> + Send + use<> {
        self.queue.ended()
    }

    /// Drops this handle, and resolves when the file is closed.
    pub(crate) async fn close(self) {
        let closed = self.closed();
        drop(self);
        closed.await;
    }

    fn submit(&self, op: Op) -> Durable {
        let (done, durable) = oneshot::channel();
        match self.queue.send(self.epoch, op, Some(done)) {
            Ok(()) => Durable(Some(durable)),
            Err(NotLogged) => Durable(None),
        }
    }
}

/// Resolves when a request is durable, or with [`NotLogged`] if it never will be.
#[derive(Debug)]
pub(crate) struct Durable(Option<oneshot::Receiver<()>>);

impl Durable {
    /// Returns at once whether the writer has received the request.
    pub(crate) fn queued(self) -> Result<(), NotLogged> {
        self.0.map(drop).ok_or(NotLogged)
    }
}

impl Future for Durable {
    type Output = Result<(), NotLogged>;

    fn poll(mut self: std::pin::Pin<&mut Self>, cx: &mut std::task::Context<'_>) -> std::task::Poll<Self::Output> {
        match &mut self.0 {
            Some(done) => std::pin::Pin::new(done).poll(cx).map(|done| done.map_err(|_| NotLogged)),
            None => std::task::Poll::Ready(Err(NotLogged)),
        }
    }
}
