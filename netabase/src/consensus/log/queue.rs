//! The queue to the log's writer, and the state of the writer as its senders see it.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::sync::mpsc::error::TrySendError;
use tokio::sync::{mpsc, oneshot, watch};

use super::file::NotLogged;
use super::request::{Inbox, Op, Request};
use crate::collections::Recent;
use crate::consensus::id::Epoch;
use crate::error::Error;
use crate::sync::lock;
use crate::tasks::time::Instant;
use crate::tasks::{self, SharedTask};
use crate::timing::Histogram;

/// Maximum number of waiting requests. A full queue refuses more: it is always safe not to vote.
const QUEUE_RECORDS: usize = 16_384;
/// A sender writes by itself only after this many commits that took at most about this long. A slow disk would gain nothing.
const FAST_COMMITS_MIN: u64 = 16;
const FAST_COMMIT_MS: u64 = 2;
/// A longer commit counts as this one among the recent ones, so that one hang does not hide the next.
const RECENT_COMMIT_MAX: Duration = Duration::from_secs(5);

/// The durations of the last commits.
pub(crate) type RecentCommits = Recent<Duration, 9>;

/// The sending side of the bounded queue.
#[derive(Clone, Debug)]
pub(super) struct Queue {
    sender: mpsc::Sender<Request>,
    urgent: mpsc::Sender<()>,
    watch: Arc<WriterStatus>,
    ended: watch::Receiver<()>,
}

#[derive(Debug)]
pub(super) struct WriterStatus {
    started: Instant,
    /// When the commit of the current group began, in milliseconds after `started`, plus one; 0 if the writer is idle.
    busy_since: AtomicU64,
    failure: Mutex<Option<Failure>>,
    /// The number of pauses so far.
    pauses: AtomicU64,
    pub(super) commits: Histogram,
    pub(super) task: Arc<SharedTask>,
    /// How many of the last commits were fast, without a slow one between them.
    fast_commits: AtomicU64,
    recent_commits: Mutex<RecentCommits>,
}

#[derive(Clone, Debug)]
struct Failure {
    error: Arc<Error>,
    kind: FailureKind,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum FailureKind {
    /// The disk is full, and the writer waits for free space.
    Paused,
    /// The disk was full, and the writer has stopped.
    Full,
    Failed,
}

impl WriterStatus {
    pub(super) fn set_busy(&self, is_busy: bool) {
        let now = || u64::try_from(self.started.elapsed().as_millis()).unwrap_or(u64::MAX - 1);
        let since = self.busy_since.swap(if is_busy { now() + 1 } else { 0 }, Ordering::Relaxed);
        if !is_busy {
            let took = Duration::from_millis((now() + 1).saturating_sub(since));
            lock(&self.recent_commits).push(took.min(RECENT_COMMIT_MAX));

            let before = self.fast_commits.load(Ordering::Relaxed);
            self.fast_commits.store(if now() < since + FAST_COMMIT_MS { before + 1 } else { 0 }, Ordering::Relaxed);
        }
    }

    pub(super) fn fail(&self, error: Error, kind: FailureKind) {
        *lock(&self.failure) = Some(Failure { error: Arc::new(error), kind });
    }

    pub(super) fn pause(&self, error: Error) {
        self.fail(error, FailureKind::Paused);
        self.pauses.fetch_add(1, Ordering::Relaxed);
    }

    pub(super) fn resume(&self) {
        *lock(&self.failure) = None;
    }
}

impl Queue {
    /// Also returns the parts of the writer. It drops the `watch::Sender` when it has closed the files.
    pub(super) fn new() -> (Queue, Inbox, Arc<WriterStatus>, watch::Sender<()>) {
        let ((sender, requests), (urgent, urgency)) = (mpsc::channel(QUEUE_RECORDS), mpsc::channel(1));
        let status = Arc::new(WriterStatus {
            started: Instant::now(),
            busy_since: AtomicU64::new(0),
            failure: Mutex::default(),
            pauses: AtomicU64::new(0),
            commits: Histogram::default(),
            task: Arc::default(),
            fast_commits: AtomicU64::new(0),
            recent_commits: Mutex::default(),
        });
        let (alive, ended) = watch::channel(());
        (Queue { sender, urgent, watch: Arc::clone(&status), ended }, Inbox::new(requests, urgency), status, alive)
    }

    /// Without `done`, the writer may delay the operation a little.
    pub(super) fn send(&self, epoch: Epoch, op: Op, done: Option<oneshot::Sender<()>>) -> Result<(), NotLogged> {
        let is_urgent = done.is_some();
        self.sender.try_send(Request { epoch: epoch.0, op, done }).map_err(|_| NotLogged)?;
        if is_urgent {
            self.wake_writer();
        }
        Ok(())
    }

    /// Calls `send`, and then blocks for the sync if the writer is idle and the disk is fast. That saves two waits for a thread.
    pub(super) fn send_and_write<T>(&self, send: impl FnOnce() -> T) -> T {
        let is_fast = self.watch.fast_commits.load(Ordering::Relaxed) >= FAST_COMMITS_MIN;
        if is_fast && self.busy_for().is_zero() { self.watch.task.as_guest(send) } else { send() }
    }

    /// Returns a sender that does not keep the writer running.
    pub(super) fn downgrade(&self) -> mpsc::WeakSender<Request> {
        self.sender.downgrade()
    }

    fn wake_writer(&self) {
        // If this fails, the writer has yet to handle an earlier call, or has ended.
        let _ = self.urgent.try_send(());
    }

    /// Blocks while the queue is full: a chosen round must not be skipped. A node whose disk lags this far should not
    /// appear healthy anyway.
    pub(super) fn send_blocking(&self, epoch: Epoch, op: Op) -> Result<(), NotLogged> {
        let mut request = Request { epoch: epoch.0, op, done: None };
        loop {
            match self.sender.try_send(request) {
                Err(TrySendError::Full(unsent)) => request = unsent,
                sent => return sent.map_err(|_| NotLogged),
            }
            self.wake_writer();
            tasks::wait_for_progress();
        }
    }

    pub(super) fn busy_for(&self) -> Duration {
        match self.watch.busy_since.load(Ordering::Relaxed) {
            0 => Duration::ZERO,
            since => self.watch.started.elapsed().saturating_sub(Duration::from_millis(since - 1)),
        }
    }

    pub(super) fn recent_commits(&self) -> RecentCommits {
        *lock(&self.watch.recent_commits)
    }

    pub(super) fn failure(&self) -> Option<Arc<Error>> {
        lock(&self.watch.failure).as_ref().map(|failure| Arc::clone(&failure.error))
    }

    pub(super) fn is_full(&self) -> bool {
        lock(&self.watch.failure).as_ref().is_some_and(|failure| failure.kind != FailureKind::Failed)
    }

    pub(super) fn is_paused(&self) -> bool {
        lock(&self.watch.failure).as_ref().is_some_and(|failure| failure.kind == FailureKind::Paused)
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
