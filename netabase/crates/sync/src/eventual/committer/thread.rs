//! The thread that changes the copy of a node or a client. It commits all writes that wait in one batch, with one disk
//! sync. While no request waits, it drops old tombstones and requests, and stores folds. In a web page, it is a task.
//!
//! Invariants:
//! - A call returns after its batch is durable. Only pages of another node may wait for the next ones: after a power cut,
//!   this node fetches them again.
//! - Watchers and other nodes get only durable rows. So they need not forget anything after a power cut.
//! - After a failed disk write, the thread ends, and readers see the last durable state.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use tokio::sync::{mpsc, oneshot, watch};

use super::pruner::Pruner;
use super::unsent::Unsent;
use crate::error::Cause;
use crate::error::{Error, Result};
use crate::eventual::local_copy::{Batch, LocalCopy, tombstones_kept};
use crate::eventual::row::Row;
use crate::eventual::scopes::Waiters;
use crate::storage::{FlushDone, Urgency, Views};
use crate::tasks::time::{self, Instant};
use crate::tasks::{self, Linger, spawn_blocking};

/// The maximum number of requests that wait for the thread.
///
/// A web page has one thread, which waits for each commit of redb. With random keys, 1,000 writes change most pages of a small file,
/// and redb copies each of them. A larger batch copies them once for more writes, and leaves fuller blocks.
pub(super) const QUEUE_MAX: usize = if cfg!(target_family = "wasm") { 16_384 } else { 1_024 };
/// How soon the thread tries again to drop old rows, after a fetch or a full disk has prevented it.
const DROP_RETRY: Duration = Duration::from_secs(1);
/// The thread stores folds when it ends, and after this long without a request: an app may be killed.
const FOLD_DELAY: Duration = Duration::from_secs(3);
/// The minimum time between two such pauses. The fold of a text is at least as large as the text.
const FOLD_INTERVAL: Duration = Duration::from_secs(60);
/// The time from a batch to the check whether the file is too long, and the most batches that a quiet copy makes meanwhile.
const COMPACTION_DELAY: Duration = Duration::from_secs(5);
const QUIET_BATCHES_MAX: u32 = 5;

/// Returns why no write may be stored at the moment, if there is a reason. Gets the space that removals have left in the file.
pub(in crate::eventual) type DiskRefusal = Box<dyn Fn(u64) -> Option<String> + Send>;

/// A request to the thread.
pub(super) struct Request {
    pub(super) kind: RequestKind,
    pub(super) apply: Apply,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum RequestKind {
    Write,
    /// It may be answered before its changes are durable: a later page makes them durable.
    EarlyPage,
    /// A nearly full disk takes it, like the next one.
    Removal,
    ForgetChangesBefore(u64),
    /// Even a full disk takes it.
    Read,
}

/// Makes a change in a batch, or gets the reason why there is no batch. An error means that the rows cannot be read.
pub(super) type Apply = Box<dyn FnOnce(Result<&mut Batch<'_>>) -> Result<Answer> + Send>;

/// Sends the result of an applied request. The argument is the error if the batch did not become durable.
pub(super) type Answer = Box<dyn FnOnce(Option<&Error>)>;

pub(super) struct CommitterThread {
    copy: LocalCopy,
    refusal: DiskRefusal,
    pruner: Pruner,
    durable: Views,
    durable_round: watch::Sender<u64>,
    waiters: Arc<Waiters>,
    unsent: Unsent,
    /// The flush that runs in the background.
    flushing: Option<BoxFuture<'static, Result<FlushDone>>>,
}

impl CommitterThread {
    pub(super) fn new(
        copy: LocalCopy,
        refusal: DiskRefusal,
        pruner: Pruner,
        durable: Views,
        durable_round: watch::Sender<u64>,
        waiters: Arc<Waiters>,
        unsent: Unsent,
    ) -> Self {
        CommitterThread { copy, refusal, pruner, durable, durable_round, waiters, unsent, flushing: None }
    }

    /// Serves requests until the committer is closed, or the disk fails.
    pub(super) async fn run(mut self, queue: mpsc::Receiver<Request>, closed: oneshot::Receiver<()>) -> Result<()> {
        let served = self.serve(queue, closed).await;
        if let Some(flushing) = self.flushing.take() {
            // It has the file open. `served` has the error that came first.
            let _ = flushing.await;
        }
        served
    }

    async fn serve(&mut self, mut queue: mpsc::Receiver<Request>, mut closed: oneshot::Receiver<()>) -> Result<()> {
        let mut requests = Vec::new();
        let mut pass = CleanupPass { next: None, due: Instant::now() };
        let mut linger = Linger::default();
        let mut next_fold = Instant::now();
        let mut texts_due = None;
        let mut compaction = Some(Compaction::after(COMPACTION_DELAY));
        loop {
            if let Some(due) = compaction.take_if(|it| it.due <= Instant::now()) {
                compaction = self.compact(due).await?;
            }
            if texts_due.take_if(|due| *due <= Instant::now()).is_some() {
                self.drop_rested_text().await?;
                if self.copy.take_due_text_pass() {
                    pass = CleanupPass { next: None, due: Instant::now() };
                }
            }
            texts_due = texts_due.or_else(|| Some(Instant::now() + self.copy.text_rest()?));
            let fold_due = next_fold.max(Instant::now() + FOLD_DELAY);
            let pruning_due = self.pruner.due(self.copy.store());
            let has_steps = self.copy.is_finishing() || self.copy.is_clearing();
            tokio::select! {
                // First, since there may always be more requests.
                biased;
                _ = &mut closed => break,
                received = queue.recv_many(&mut requests, QUEUE_MAX) => if received == 0 { break },
                // An empty batch makes the next step. Between two steps, a web page handles its events.
                () = time::sleep(Duration::ZERO), if has_steps && self.refusal().is_none() => {}
                () = time::sleep_until(compaction.map_or(pass.due, |it| it.due)), if compaction.is_some() => continue,
                () = time::sleep_until(texts_due.unwrap_or(pass.due)), if texts_due.is_some() => continue,
                () = time::sleep_until(pass.due) => {
                    self.clean_up(&mut pass).await?;
                    continue;
                }
                () = time::sleep_until(pruning_due.unwrap_or(pass.due)), if pruning_due.is_some() => {
                    self.pruner.postpone();
                    if !self.is_disk_full() && self.pruner.prune(self.copy.store()) {
                        self.flush(Vec::new()).await?;
                        compaction.get_or_insert(Compaction::after(COMPACTION_DELAY));
                    }
                    continue;
                }
                () = time::sleep_until(fold_due), if self.copy.has_new_folds() => {
                    next_fold = Instant::now() + FOLD_INTERVAL;
                    self.store_folds().await?;
                    continue;
                }
            }
            if let Some(reason) = self.refusal() {
                let is_full = self.is_disk_full();
                let needs_room = |it: &mut Request| match it.kind {
                    RequestKind::Write | RequestKind::EarlyPage => true,
                    RequestKind::Removal | RequestKind::ForgetChangesBefore(_) => is_full,
                    RequestKind::Read => false,
                };
                for request in requests.extract_if(.., needs_room) {
                    (request.apply)(Err(Error::Storage {
                        reason: reason.clone(),
                        source: Some(Box::new(Cause::LackOfSpace)),
                    }))?(None);
                }
                if requests.is_empty() {
                    continue;
                }
            }
            self.commit(&mut requests).await?;
            compaction.get_or_insert(Compaction::after(COMPACTION_DELAY)).batches += 1;
            linger.until(|| !queue.is_empty());
        }
        self.store_folds().await
    }

    fn refusal(&mut self) -> Option<String> {
        (self.refusal)(self.copy.store().usage().unwrap_or_default().reusable_bytes())
    }

    /// Whether even removals are refused.
    fn is_disk_full(&self) -> bool {
        (self.refusal)(u64::MAX).is_some()
    }

    /// Makes a step if the file is too long. Returns the next one.
    async fn compact(&mut self, Compaction { batches, .. }: Compaction) -> Result<Option<Compaction>> {
        let began = Instant::now();
        let is_busy = batches > QUIET_BATCHES_MAX || self.copy.is_fetching();
        if self.copy.store().compact(if is_busy { Urgency::Busy } else { Urgency::Quiet }) {
            // The copy takes its space only for a while, which is no reason to shorten the history.
            self.pruner.postpone();
            return Ok(Some(Compaction::after(began.elapsed())));
        }
        if self.copy.store().has_replaced_file() {
            self.flush(Vec::new()).await?;
        }
        Ok(is_busy.then(|| Compaction::after(COMPACTION_DELAY)))
    }

    /// Stores the new folds unless the disk is full, and makes all installed batches durable.
    async fn store_folds(&mut self) -> Result<()> {
        if self.copy.has_new_folds() && self.refusal().is_none() {
            let mut batch = self.copy.begin();
            batch.store_folds();
            batch.install()?;
        }
        self.flush(Vec::new()).await
    }

    async fn commit(&mut self, requests: &mut Vec<Request>) -> Result<()> {
        let can_wait = !requests.is_empty() && requests.iter().all(|request| request.kind == RequestKind::EarlyPage);
        for request in requests.iter() {
            if let RequestKind::ForgetChangesBefore(round) = request.kind {
                self.copy.store().trim_history(0, round)?;
            }
        }

        let mut batch = self.copy.begin();
        batch.finish_step()?;
        batch.clear_step()?;
        let mut answers = Vec::with_capacity(requests.len());
        for request in requests.drain(..) {
            answers.push((request.apply)(Ok(&mut batch))?);
        }
        let own_rows = batch.install()?;
        self.pruner.on_batch(self.copy.store());
        let flushed =
            if can_wait && own_rows.is_empty() { self.flush_in_background().await } else { self.flush(own_rows).await };
        answers.into_iter().for_each(|answer| answer(flushed.as_ref().err()));
        flushed
    }

    /// Makes all installed batches durable, and then sends the writes of this node to the others.
    async fn flush(&mut self, own_rows: Vec<Row>) -> Result<()> {
        if !self.copy.store().needs_flush() {
            return Ok(());
        }
        self.end_flush().await?;
        tasks::wait_for_disk().await;
        self.copy.flush()?;
        self.publish();
        self.unsent.add(own_rows);
        Ok(())
    }

    /// Starts a flush if there are many batches. Waits only for the one before it.
    async fn flush_in_background(&mut self) -> Result<()> {
        if self.copy.must_flush() {
            self.end_flush().await?;
            let Some(flush) = self.copy.begin_flush() else { return Ok(()) };
            let done = spawn_blocking(move || flush.run([]));
            self.flushing = Some(Box::pin(async { done.await? }));
        }
        Ok(())
    }

    /// Waits for the flush in the background.
    async fn end_flush(&mut self) -> Result<()> {
        let Some(flushing) = self.flushing.take() else { return Ok(()) };
        self.copy.end_flush(flushing.await)?;
        self.publish();
        Ok(())
    }

    /// Shows the durable rows to watchers and other nodes.
    fn publish(&mut self) {
        let view = self.copy.durable_view();
        let round = view.applied();
        self.durable.replace(view);
        self.durable_round.send_replace(round);
        self.copy.take_changed_scopes().into_iter().for_each(|scope| self.waiters.wake(scope));
    }

    async fn drop_rested_text(&mut self) -> Result<()> {
        if self.copy.is_fetching() || self.refusal().is_some() {
            return Ok(());
        }
        let mut batch = self.copy.begin();
        batch.drop_rested_text()?;
        let own_rows = batch.install()?;
        self.flush(own_rows).await
    }

    /// Makes the next step of a pass over all rows.
    async fn clean_up(&mut self, pass: &mut CleanupPass) -> Result<()> {
        if self.copy.is_fetching() || self.refusal().is_some() {
            pass.due = Instant::now() + DROP_RETRY;
            return Ok(());
        }
        let mut batch = self.copy.begin();
        pass.next = batch.drop_old(pass.next.take())?;
        let own_rows = batch.install()?;
        self.flush(own_rows).await?;
        if pass.next.is_none() {
            // Once a day if they are kept for a month.
            pass.due = Instant::now() + tombstones_kept() / 30;
        }
        Ok(())
    }
}

/// The next step of a compaction, and the batches since the last one.
#[derive(Clone, Copy)]
struct Compaction {
    due: Instant,
    batches: u32,
}

impl Compaction {
    fn after(delay: Duration) -> Self {
        Compaction { due: Instant::now() + delay, batches: 0 }
    }
}

/// A pass over all rows that drops the old tombstones and requests. There is one after each start, and then regularly.
struct CleanupPass {
    /// The row after which the next step starts. `None` at the start of a pass.
    next: Option<Bytes>,
    due: Instant,
}
