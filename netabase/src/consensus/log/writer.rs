//! The thread that writes the acceptor log. It commits all waiting requests in one synced transaction (D4).
//!
//! Invariants:
//! - A request succeeds only after its commit has returned.
//! - After a failed commit the thread ends, and all requests fail, current and future ones (D13).
//! - If only a write found the disk full, the thread waits for free space and continues (`pause`). A failed sync never
//!   counts as a full disk.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use libp2p::PeerId;
use redb::{Durability, ReadableTable};
use tokio::sync::mpsc::error::TrySendError;
use tokio::sync::mpsc::{self, Receiver};
use tokio::sync::{oneshot, watch};

use super::file::{LogFile, NotLogged};
use super::layout::{
    BALLOTS, CHOSEN, CountedVotes, ENTRIES, LastSeen, LastSeenUpdate, PEERS, SEEN, entry_row, read_entry_head,
};
use super::mirror::Mirror;
use super::size::LogSize;
use super::{open, pause};
use crate::collections::HashMap;
use crate::command::Entry;
use crate::consensus::id::{Ballot, Epoch, Round};
use crate::error::{Error, Result};
use crate::schema::codec;
use crate::tasks::time::Instant;
use crate::tasks::{self, time};
use crate::timing::Histogram;

/// Maximum number of waiting requests. A full queue refuses more: it is always safe not to vote.
const QUEUE_RECORDS: usize = 16_384;
/// Maximum number of requests in one commit.
const GROUP_RECORDS: usize = 4_096;
/// Maximum size of the entries in one commit.
const GROUP_BYTES: usize = 8 << 20;
/// Maximum delay of a commit in which no caller waits for any request.
pub(super) const LAZY_COMMIT_DELAY: Duration = Duration::from_millis(10);

/// An operation for the writer.
#[derive(Debug)]
pub(super) enum Op {
    Promise { ballot: Ballot, done: oneshot::Sender<()> },
    Accept { round: Round, ballot: Ballot, entry: Entry, done: oneshot::Sender<()> },
    Chosen { round: Round, entry: Entry },
    RecordCountedVote { peer: PeerId, row: CountedVotes, done: oneshot::Sender<()> },
    UpdateLastSeen { peer: PeerId, sight: LastSeenUpdate },
    Barrier { done: oneshot::Sender<()> },
    Prune { through: Round },
    Install { epoch: Epoch, through: Round, done: oneshot::Sender<()> },
    Enter { epoch: Epoch, seal: Round, done: oneshot::Sender<()> },
}

/// An operation and the epoch of the log handle that requested it.
#[derive(Debug)]
pub(super) struct Request {
    pub(super) epoch: u64,
    pub(super) op: Op,
}

/// The sending side of the bounded queue.
#[derive(Clone, Debug)]
pub(super) struct Queue {
    sender: mpsc::Sender<Request>,
    watch: Arc<WriterStatus>,
    ended: watch::Receiver<()>,
}

#[derive(Debug)]
struct WriterStatus {
    started: Instant,
    /// When the commit of the current group began, in milliseconds after `started`, plus one; 0 if the writer is idle.
    busy_since: AtomicU64,
    failure: Mutex<Option<Failure>>,
    /// The number of pauses so far.
    pauses: AtomicU64,
    commits: Histogram,
}

#[derive(Clone, Debug)]
struct Failure {
    error: Arc<Error>,
    kind: FailureKind,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum FailureKind {
    /// The disk is full, and the writer waits for free space.
    Paused,
    /// The disk was full, and the writer has stopped.
    Full,
    Failed,
}

impl WriterStatus {
    fn fail(&self, error: Error, kind: FailureKind) {
        *self.lock() = Some(Failure { error: Arc::new(error), kind });
    }

    fn pause(&self, error: Error) {
        self.fail(error, FailureKind::Paused);
        self.pauses.fetch_add(1, Ordering::Relaxed);
    }

    fn resume(&self) {
        *self.lock() = None;
    }

    fn lock(&self) -> MutexGuard<'_, Option<Failure>> {
        self.failure.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Queue {
    pub(super) fn send(&self, epoch: Epoch, op: Op) -> Result<(), NotLogged> {
        self.sender.try_send(Request { epoch: epoch.0, op }).map_err(|_| NotLogged)
    }

    /// Blocks while the queue is full: a chosen round must not be skipped. A node whose disk lags this far should not
    /// appear healthy anyway.
    pub(super) fn send_blocking(&self, epoch: Epoch, op: Op) -> Result<(), NotLogged> {
        let mut request = Request { epoch: epoch.0, op };
        loop {
            match self.sender.try_send(request) {
                Err(TrySendError::Full(unsent)) => request = unsent,
                sent => return sent.map_err(|_| NotLogged),
            }
            tasks::wait_for_progress();
        }
    }

    pub(super) fn busy_for(&self) -> Duration {
        match self.watch.busy_since.load(Ordering::Relaxed) {
            0 => Duration::ZERO,
            since => self.watch.started.elapsed().saturating_sub(Duration::from_millis(since - 1)),
        }
    }

    pub(super) fn failure(&self) -> Option<Arc<Error>> {
        self.watch.lock().as_ref().map(|failure| Arc::clone(&failure.error))
    }

    pub(super) fn is_full(&self) -> bool {
        self.watch.lock().as_ref().is_some_and(|failure| failure.kind != FailureKind::Failed)
    }

    pub(super) fn is_paused(&self) -> bool {
        self.watch.lock().as_ref().is_some_and(|failure| failure.kind == FailureKind::Paused)
    }

    pub(super) fn pauses(&self) -> u64 {
        self.watch.pauses.load(Ordering::Relaxed)
    }

    #[cfg(feature = "metrics")]
    pub(super) fn commits(&self) -> &Histogram {
        &self.watch.commits
    }

    /// Resolves when the writer has ended and closed the file.
    pub(super) fn ended(&self) -> impl Future<Output = ()> + Send + use<> {
        let mut ended = self.ended.clone();
        async move { while ended.changed().await.is_ok() {} }
    }
}

pub(super) fn spawn(file: LogFile, mirror: Arc<Mutex<Mirror>>, size: Arc<Mutex<LogSize>>) -> Result<Queue> {
    let (sender, mut receiver) = mpsc::channel(QUEUE_RECORDS);
    let watch = Arc::new(WriterStatus {
        started: Instant::now(),
        busy_since: AtomicU64::new(0),
        failure: Mutex::default(),
        pauses: AtomicU64::new(0),
        commits: Histogram::default(),
    });
    let (alive, ended) = watch::channel(());
    let epoch = mirror.lock().unwrap_or_else(PoisonError::into_inner).epoch;
    let writer = Writer { file, mirror, size, epoch, watch: Arc::clone(&watch) };
    tasks::spawn_thread("netabase-log", async move || {
        writer.run(&mut receiver).await;
        // Dropping the receiver would miss a request that is being sent, and its caller would wait forever.
        receiver.close();
        while receiver.recv().await.is_some() {}
        drop(alive);
    })?;
    Ok(Queue { sender, watch, ended })
}

pub(super) struct Writer {
    pub(super) file: LogFile,
    mirror: Arc<Mutex<Mirror>>,
    size: Arc<Mutex<LogSize>>,
    pub(super) epoch: u64,
    watch: Arc<WriterStatus>,
}

impl Writer {
    async fn run(mut self, receiver: &mut Receiver<Request>) {
        let mut group = Group::default();
        while group.gather(receiver).await {
            // Dropping requests of earlier epochs notifies their callers that nothing was logged.
            group.ops.retain(|request| request.epoch == self.epoch);
            let began = u64::try_from(self.watch.started.elapsed().as_millis()).unwrap_or(u64::MAX - 1);
            self.watch.busy_since.store(began + 1, Ordering::Relaxed);
            tasks::wait_for_disk().await;
            if let Err(source) = self.commit(&group.ops) {
                tracing::error!(%source, "the consensus log failed; this node stops voting");
                let full = pause::is_full(&source);
                if full && self.file.can_be_reopened() {
                    self.watch.pause(Error::storage(
                        "the disk is full, and this node does not vote: free some space, then it resumes automatically",
                        source,
                    ));
                    group.next = None;
                    match self.wait_for_space(receiver, &mut group.ops).await {
                        Ok(true) => {
                            tracing::info!("reopened the consensus log: the disk has free space again");
                            self.watch.busy_since.store(0, Ordering::Relaxed);
                            self.watch.resume();
                            continue;
                        }
                        Ok(false) => return,
                        Err(error) => {
                            tracing::error!(%error, "cannot reopen the consensus log; this node stops voting");
                            self.watch.fail(error, FailureKind::Failed);
                            return;
                        }
                    }
                }
                self.watch.fail(pause::write_error(source), if full { FailureKind::Full } else { FailureKind::Failed });
                // Dropping the group and the receiver notifies every caller that its request was not logged.
                return;
            }
            self.watch.busy_since.store(0, Ordering::Relaxed);
            if let Err(error) = self.publish(&mut group.ops) {
                tracing::error!(%error, "cannot read the consensus log; this node stops voting");
                self.watch.fail(error, FailureKind::Failed);
                return;
            }
        }
    }

    /// Writes the group in one transaction, with one sync.
    pub(super) fn commit(&self, group: &[Request]) -> Result<(), redb::Error> {
        let rounds = || group.iter().filter_map(|request| request.op.accepted_round());
        let _span =
            tracing::debug_span!("sync_log", first_round = rounds().min(), last_round = rounds().max()).entered();
        let _timer = self.watch.commits.start();
        let database = self.file.database().map_err(|error| redb::Error::Corrupted(error.to_string()))?;
        let mut transaction = database.begin_write()?;
        transaction.set_durability(Durability::Immediate)?;
        self.write(&transaction, group)?;
        Ok(transaction.commit()?)
    }

    fn write(&self, transaction: &redb::WriteTransaction, group: &[Request]) -> Result<(), redb::Error> {
        let mut entries = transaction.open_table(ENTRIES)?;
        let chosen = self.mirror.lock().unwrap_or_else(PoisonError::into_inner).chosen;
        let mut greatest = 0;
        let mut through = 0;
        let mut peers: HashMap<PeerId, CountedVotes> = HashMap::default();
        let mut newly_seen: HashMap<PeerId, LastSeen> = HashMap::default();
        for Request { op, .. } in group {
            match op {
                Op::Promise { ballot, .. } => greatest = greatest.max(*ballot),
                Op::Accept { round, ballot, entry, .. } => {
                    greatest = greatest.max(*ballot);
                    if *round <= chosen.max(through) {
                        continue; // A chosen row never changes (D10).
                    }
                    let stored = entries.get((self.epoch, *round))?.and_then(|row| read_entry_head(row.value()));
                    if stored.is_none_or(|(stored, _)| stored < *ballot) {
                        entries.insert((self.epoch, *round), entry_row(*ballot, entry).as_slice())?;
                    }
                }
                // D10, as above.
                Op::Chosen { round, .. } if *round <= chosen.max(through) => {}
                Op::Chosen { round, entry } => {
                    through = through.max(*round);
                    let stored = entries.get((self.epoch, *round))?.and_then(|row| read_entry_head(row.value()));
                    // This node did not accept this entry, or accepted another one that was not chosen.
                    if stored.is_none_or(|(_, id)| id != entry.id) {
                        let ballot = stored.map_or(0, |(ballot, _)| ballot);
                        entries.insert((self.epoch, *round), entry_row(ballot, entry).as_slice())?;
                    }
                }
                Op::RecordCountedVote { peer, row, .. } => {
                    let remembered = peers.get(peer).copied().or_else(|| self.remembered(peer));
                    peers.insert(*peer, CountedVotes::updated(remembered, *row));
                }
                Op::UpdateLastSeen { peer, sight } => {
                    let remembered = newly_seen.get(peer).copied().or_else(|| self.lock_mirror().seen(peer));
                    newly_seen.extend(LastSeen::updated(remembered, *sight).map(|seen| (*peer, seen)));
                }
                Op::Barrier { .. } => {}
                Op::Prune { through } => {
                    for epoch in self.epochs() {
                        entries.retain_in((epoch, 0)..=(epoch, *through), |_, _| false)?;
                    }
                }
                Op::Install { epoch, through: round, .. } => {
                    if epoch.0 == self.epoch {
                        through = through.max(*round);
                    }
                    raise(&mut transaction.open_table(CHOSEN)?, epoch.0, *round)?;
                    for epoch in self.epochs() {
                        entries.retain_in((epoch, 0)..=(epoch, *round), |_, _| false)?;
                    }
                }
                Op::Enter { epoch, seal, .. } => raise(&mut transaction.open_table(CHOSEN)?, epoch.0, *seal)?,
            }
        }
        for (peer, row) in peers {
            let row = codec::encode(&row).map_err(|e| redb::Error::Corrupted(e.to_string()))?;
            transaction.open_table(PEERS)?.insert(peer.to_bytes().as_slice(), row.as_slice())?;
        }
        for (peer, seen) in newly_seen {
            let row = codec::encode(&seen).map_err(|e| redb::Error::Corrupted(e.to_string()))?;
            transaction.open_table(SEEN)?.insert(peer.to_bytes().as_slice(), row.as_slice())?;
        }
        raise(&mut transaction.open_table(BALLOTS)?, self.epoch, greatest)?;
        raise(&mut transaction.open_table(CHOSEN)?, self.epoch, through)?;
        Ok(())
    }

    /// The epochs that have rows.
    fn epochs(&self) -> Vec<u64> {
        let mirror = self.mirror.lock().unwrap_or_else(PoisonError::into_inner);
        mirror.sealed.keys().copied().chain([self.epoch]).collect()
    }

    pub(super) fn lock_mirror(&self) -> MutexGuard<'_, Mirror> {
        self.mirror.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn remembered(&self, peer: &PeerId) -> Option<CountedVotes> {
        self.mirror.lock().unwrap_or_else(PoisonError::into_inner).peer(peer)
    }

    /// After the commit: updates the mirror, then notifies the callers.
    pub(super) fn publish(&mut self, group: &mut Vec<Request>) -> Result<()> {
        let mut waiters = Vec::with_capacity(group.len());
        {
            let mut mirror = self.mirror.lock().unwrap_or_else(PoisonError::into_inner);
            let mut size = self.size.lock().unwrap_or_else(PoisonError::into_inner);
            let mut through = 0;
            for Request { op, .. } in group.drain(..) {
                match op {
                    Op::Promise { ballot, done } => {
                        mirror.ballot = mirror.ballot.max(ballot);
                        waiters.push(done);
                    }
                    Op::Accept { round, ballot, entry, done } => {
                        mirror.accept(round, ballot, entry);
                        waiters.push(done);
                    }
                    Op::Chosen { round, entry } => {
                        if round > through.max(mirror.chosen) {
                            size.count_row(round, entry.body.len());
                        }
                        through = round.max(through);
                    }
                    Op::Install { epoch, through: round, done } => {
                        if epoch.0 == self.epoch {
                            through = round.max(through);
                        }
                        size.drop_through(round);
                        waiters.push(done);
                    }
                    Op::RecordCountedVote { peer, row, done } => {
                        let row = CountedVotes::updated(mirror.peer(&peer), row);
                        mirror.peers.insert(peer, row);
                        waiters.push(done);
                    }
                    Op::UpdateLastSeen { peer, sight } => {
                        let seen = LastSeen::updated(mirror.seen(&peer), sight);
                        mirror.seen.extend(seen.map(|seen| (peer, seen)));
                    }
                    Op::Barrier { done } => waiters.push(done),
                    Op::Prune { through } => size.drop_through(through),
                    Op::Enter { epoch, done, .. } => {
                        // This request is alone in its group, and its data was just committed.
                        *mirror = open::load(&*self.file.database()?, epoch.0)?;
                        self.epoch = epoch.0;
                        waiters.push(done);
                    }
                }
            }
            if through > 0 {
                mirror.choose(through);
            }
        }
        for waiter in waiters {
            let _ = waiter.send(());
        }
        Ok(())
    }
}

/// The requests that are committed together.
#[derive(Default)]
struct Group {
    ops: Vec<Request>,
    /// A request that arrived, but must be in the next group.
    next: Option<Request>,
    bytes: usize,
}

impl Group {
    /// Collects the waiting requests. Returns `false` if every sender is gone and nothing is left.
    ///
    /// If no caller waits for any request of the group, the commit is delayed a little: chosen rounds then share the
    /// next commit instead of needing a sync of their own. Entering an epoch is always a separate group.
    async fn gather(&mut self, receiver: &mut Receiver<Request>) -> bool {
        self.ops.clear();
        self.bytes = 0;
        let mut hold_until: Option<Instant> = None;
        if let Some(next) = self.next.take() {
            self.take(next);
        }
        loop {
            while !self.is_complete() {
                match receiver.try_recv() {
                    Ok(request) => self.take(request),
                    Err(_) => break,
                }
            }
            if self.is_complete() || self.ops.iter().any(|request| request.op.is_awaited()) {
                return true;
            }
            let received = if self.ops.is_empty() {
                Ok(receiver.recv().await)
            } else {
                let until = *hold_until.get_or_insert_with(|| Instant::now() + LAZY_COMMIT_DELAY);
                time::timeout_at(until, receiver.recv()).await
            };
            match received {
                Ok(Some(request)) => self.take(request),
                Ok(None) | Err(_) => return !self.ops.is_empty(),
            }
        }
    }

    fn take(&mut self, request: Request) {
        if matches!(request.op, Op::Enter { .. }) && !self.ops.is_empty() {
            self.next = Some(request);
            return;
        }
        self.bytes += request.op.bytes();
        self.ops.push(request);
    }

    fn is_complete(&self) -> bool {
        let enters = self.ops.first().is_some_and(|request| matches!(request.op, Op::Enter { .. }));
        self.next.is_some() || enters || self.ops.len() >= GROUP_RECORDS || self.bytes >= GROUP_BYTES
    }
}

impl Op {
    /// Whether a caller waits until the operation is durable.
    fn is_awaited(&self) -> bool {
        match self {
            Op::Promise { .. }
            | Op::Accept { .. }
            | Op::RecordCountedVote { .. }
            | Op::Barrier { .. }
            | Op::Install { .. }
            | Op::Enter { .. } => true,
            Op::Chosen { .. } | Op::UpdateLastSeen { .. } | Op::Prune { .. } => false,
        }
    }

    fn accepted_round(&self) -> Option<Round> {
        if let Op::Accept { round, .. } = self { Some(*round) } else { None }
    }

    fn bytes(&self) -> usize {
        match self {
            Op::Accept { entry, .. } | Op::Chosen { entry, .. } => entry.body.len(),
            _ => 0,
        }
    }
}

/// Stores the number if it is greater than the stored one: ballots and chosen rounds never decrease.
fn raise(table: &mut redb::Table<'_, u64, u64>, epoch: u64, number: u64) -> Result<(), redb::Error> {
    let stored = table.get(epoch)?.map_or(0, |stored| stored.value());
    if number > stored {
        table.insert(epoch, number)?;
    }
    Ok(())
}
