//! The way to the copy of a node or a client: [`EventualRecords`] reads it, and queues changes for the thread that owns it
//! (`committer/thread.rs`). [`Committer`] starts and ends that thread.

mod pruner;
mod refused;
mod texts;
mod thread;
mod undo_log;
mod unsent;

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::{mpsc, oneshot, watch};

use self::pruner::{FreeBytes, Pruner};
use self::thread::{Apply, CommitterThread, DiskRefusal, QUEUE_MAX, Request, RequestKind};
pub use self::undo_log::UndoLog;
pub(super) use self::unsent::Unsent;
use super::basis::{Basis, RecordFacts};
use super::checkpoint::META_CHECKPOINTS;
use super::content_hash;
use super::layout::{self, WriteKind};
use super::local_copy::{
    Batch, FormCheck, LocalCopy, MoveSource, PushOutcome, Received, Rights, TrashPage, TrashQuery, load_unread,
};
use super::message::Page;
use super::row::{Row, Vector};
use super::scopes::EarlierForms;
use super::scopes::{Served, Waiters};
use super::upgrades::Upgrades;
use super::write_pauses::WritePauses;
use crate::command::{Applied, Outcome, Write, WriteRequest};
use crate::error::{Error, Result};
use crate::event::Hub;
use crate::machine::ArchiveSource;
use crate::memory::Memory;
use crate::network::ClusterId;
use crate::schema::evolution::{Upgrade, Writer};
use crate::schema::{Catalog, Plan, RecordId, RecordVtable};
use crate::storage::{Engine, Rows, View, Views};
use crate::tasks::{self, Thread};
use crate::timing::Histogram;

const LOG_TARGET: &str = "netabase::eventual::committer";

/// The copy, for the handle and the exchange. Cheap to clone.
#[derive(Clone)]
pub struct EventualRecords {
    copy: ClusterId,
    catalog: Catalog,
    upgrades: Upgrades,
    views: Views,
    memory: Memory,
    pub scrubbed: std::sync::Weak<crate::storage::ScrubbedEngine>,
    /// Whether a write was damaged when it was read for another node.
    pub has_read_damage: watch::Sender<bool>,
    /// Delivers changes to watchers; closed when the thread ends.
    hub: Arc<Hub>,
    requests: mpsc::Sender<Request>,
    /// Without the rows that a power cut could undo.
    durable: Views,
    durable_rounds: watch::Receiver<u64>,
    /// The requests of devices that wait for durable writes.
    pub(super) waiters: Arc<Waiters>,
    pub(super) served: Arc<Served>,
    pub(super) pauses: Arc<WritePauses>,
    /// The durations of the writes of this node and of its clients.
    pub writes: Arc<Histogram>,
}

/// The client for which a member writes. The default is the program of the copy itself.
#[derive(Clone, Default)]
pub struct Author {
    pub rights: Rights,
    /// The version of the record type in its program, if the copy has a later one.
    pub older_version: Option<u8>,
    /// Gets what an undo of the write needs.
    pub undo_log: Option<UndoLog>,
}

pub(super) type PushResult = Result<PushOutcome>;

impl EventualRecords {
    /// The maximum number of writes that share a commit.
    pub const BATCH_WRITES_MAX: usize = QUEUE_MAX;

    /// Returns the newest view of the records.
    pub fn view(&self) -> View {
        self.views.view()
    }

    /// Returns whether a fetch or the check in the background has found damaged rows.
    pub fn is_damaged(&self) -> bool {
        *self.has_read_damage.borrow() || self.scrubbed.upgrade().is_some_and(|engine| engine.has_found_damage())
    }

    /// Records that rows for another node could not be read.
    pub(super) fn on_read_error(&self, error: &Error) {
        if matches!(error, Error::DataDirectory { .. }) {
            self.has_read_damage.send_replace(true);
        }
    }

    /// Returns the random id of this copy, which cursors of watches contain.
    pub fn copy(&self) -> ClusterId {
        self.copy
    }

    pub fn hub(&self) -> &Arc<Hub> {
        &self.hub
    }

    pub fn memory(&self) -> &Memory {
        &self.memory
    }

    pub fn catalog(&self) -> &Catalog {
        &self.catalog
    }

    /// Makes later writes follow the versions of a cluster.
    pub fn follow_rollout(&self, source: impl Fn(RecordId) -> Option<Upgrade> + Send + Sync + 'static) {
        self.upgrades.follow(Box::new(source));
    }

    /// Stores or removes a record, if the rights of its author allow it. Returns when that is durable here. With a request id, does this
    /// once: repetitions change nothing and return the outcome of the first call.
    pub async fn write(
        &self,
        author: Author,
        request: Option<WriteRequest>,
        basis: Basis,
        write: Write,
    ) -> Result<Outcome> {
        self.write_or_retry(author, request, basis, write, None).await
    }

    /// `retried` is the id of the refused write that this one repeats.
    async fn write_or_retry(
        &self,
        author: Author,
        request: Option<WriteRequest>,
        basis: Basis,
        mut write: Write,
        retried: Option<u64>,
    ) -> Result<Outcome> {
        let _timer = self.writes.start();
        let vtable = self.catalog.record(write.record());
        let older_version = author.older_version;
        let writer = match vtable.map(|vtable| self.upgrades.convert(vtable, &basis, &mut write)).transpose() {
            Ok(converted) => older_version.map(Writer::OlderProgram).or(converted.flatten()),
            Err(refusal) => return Ok(Err(refusal)),
        };

        let kind = if write.value().is_none() { RequestKind::Removal } else { RequestKind::Write };
        let pauses = Arc::clone(&self.pauses);
        let make = move |batch: &mut Batch<'_>| {
            if let Some(error) = batch.scope_error(&basis, &write)? {
                return Ok(Err(error));
            }
            let write_kind = WriteKind::of(&write);
            if let Err(error) = pauses.check() {
                // After an error, a client would repeat a stored write at another node.
                let earlier = request.map(|request| batch.earlier_result(request, write_kind)).transpose()?;
                return Ok(earlier.flatten().ok_or(error));
            }

            let store = |batch: &mut Batch<'_>, basis: &Basis, write: &Write| match writer {
                Some(writer) => batch.write_in_part(writer, basis, write),
                None => batch.write(basis, write),
            };
            let apply = |batch: &mut Batch<'_>| match (retried, &basis) {
                (Some(id), _) => batch.retry_refused(id, write, store),
                (None, Basis::Move { key, stored }) => {
                    let source = MoveSource { record: write.record(), key, stored, older_version };
                    batch.move_record(&source, |batch| store(batch, &basis, &write))
                }
                (None, _) => store(batch, &basis, &write),
            };
            if let Some(request) = request { batch.once(request, write_kind, apply) } else { apply(batch) }.map(Ok)
        };
        self.result(self.queue(kind, |batch| batch.with_author(author, make)).await?).await?
    }

    /// Returns the facts of a record for a program with this version of its type. `None` if the key has never had one.
    pub fn facts(&self, record: RecordId, key: &[u8], version: u8) -> Result<Option<RecordFacts>> {
        let view = self.view();
        let row = Rows::get(&view, &layout::timestamp_key(record, key))?;
        let write = row.and_then(|row| layout::split_timestamp_value(&row));
        write.map(|write| RecordFacts::of(&view, write, version)).transpose()
    }

    /// Returns the next records in the trash that a user may read.
    pub async fn trash_page(&self, rights: Rights, query: TrashQuery, vtable: RecordVtable) -> Result<TrashPage> {
        let read = move |batch: &mut Batch<'_>| batch.with_rights(rights, |batch| batch.trash_page(&query, &vtable));
        self.result(self.queue(RequestKind::Read, read).await?).await?
    }

    /// Stores a removed record again. This program shows the value of the write, and other nodes get its `later` fields.
    pub async fn write_with_later_fields(
        &self,
        author: Author,
        basis: Basis,
        write: Write,
        later: Bytes,
    ) -> Result<Applied> {
        let _timer = self.writes.start();
        let make = move |batch: &mut Batch<'_>| {
            if let Some(error) = batch.scope_error(&basis, &write)? {
                return Ok(Err(error));
            }
            let outcome = batch.write(&basis, &write)?;
            if outcome.is_ok() {
                batch.add_later_fields(&write, later)?;
            }
            Ok(Ok(outcome))
        };
        self.change(|batch| batch.with_author(author, make))
            .await??
            .map_err(|refusal| refusal.into_error(&self.catalog))
    }

    /// Makes a step of a removal by query: see `Batch::remove_selected`.
    pub async fn remove_selected(
        &self,
        author: Author,
        plan: Plan,
        vtable: RecordVtable,
        keys: Vec<Bytes>,
    ) -> Result<Applied> {
        let _timer = self.writes.start();
        let pauses = Arc::clone(&self.pauses);
        let remove = move |batch: &mut Batch<'_>| match pauses.check() {
            Ok(()) => batch.remove_selected(&plan, &vtable, keys),
            Err(error) => Ok(Err(error)),
        };
        self.result(self.queue(RequestKind::Removal, |batch| batch.with_author(author, remove)).await?).await?
    }

    /// Refuses the writes of apps and devices for this time from now, which replaces the time of an earlier call with this id.
    /// Returns when the accepted ones are durable.
    pub async fn pause_writes(&self, id: u64, duration: Duration) -> Result<()> {
        self.pauses.set(id, duration);
        self.result(self.queue(RequestKind::Removal, |_| Ok(())).await?).await
    }

    /// Drops the history before this round, durably.
    pub async fn forget_changes_before(&self, round: u64) -> Result<()> {
        self.result(self.queue(RequestKind::ForgetChangesBefore(round), |_| Ok(())).await?).await
    }

    /// Empties the trash, and erases the merged fields of all removed records, durably. Other writes continue between its steps.
    pub async fn erase_removed_fields(&self) -> Result<()> {
        // On a node, each one is a removed record.
        for refused in self.refused()? {
            self.dismiss(refused.id).await?;
        }
        while self.change(|batch| batch.erase_removed_values()).await? {}

        let mut after = None;
        loop {
            let step = self.queue(RequestKind::Removal, move |batch| batch.erase_next(after.as_ref())).await?;
            after = self.result(step).await?;
            if after.is_none() {
                return Ok(());
            }
        }
    }

    /// Stores a meta row.
    pub async fn put_meta(&self, name: &'static str, value: Bytes) -> Result<()> {
        let put = move |batch: &mut Batch<'_>| {
            batch.put_meta(name, value);
            Ok(())
        };
        self.change(put).await
    }

    /// Queues the new writes of another node. The receiver gets the result of [`Batch::push`].
    pub(super) async fn push(&self, rows: Vec<Row>) -> Result<oneshot::Receiver<PushResult>> {
        self.queue(RequestKind::Write, move |batch| batch.push(&rows)).await
    }

    /// Starts to receive pages. Returns the vector of this node, and that of its dropped tombstones.
    pub(super) async fn begin_fetch(&self) -> Result<(Vector, Vector)> {
        let reason = "the last session is not finished: retry later".to_owned();
        self.change(|batch| Ok(batch.begin_fetch())).await?.ok_or(Error::Storage { reason, source: None })
    }

    /// Lets a peer convert stored rows again, in case its `into` was corrected.
    pub(super) async fn check_forms<E: From<Error>, F: Future<Output = Result<EarlierForms, E>>>(
        &self,
        ask: impl Fn(Vec<Row>) -> F,
    ) -> Result<(), E> {
        let mut check = FormCheck::new(&self.view(), self.catalog())?;
        loop {
            let rows = check.next_rows(&self.view())?;
            if rows.is_empty() {
                return Ok(());
            }

            let forms = ask(rows.clone()).await?;
            if self.change(move |batch| batch.correct_forms(&rows, &forms)).await? {
                check.include_all();
            }
        }
    }

    /// Stores a page of another node, and with the last one its vector. Stores the row `checkpoints` unless a row is
    /// refused. With `can_wait`, returns before the page is durable.
    pub(super) async fn receive(
        &self,
        page: Page,
        forms: EarlierForms,
        checkpoints: Option<Bytes>,
        can_wait: bool,
    ) -> Result<Received> {
        let receive = move |batch: &mut Batch<'_>| {
            batch.note_forms(&page.rows, &forms)?;
            let received = batch.receive(&page)?;
            if let Some(row) = checkpoints.filter(|_| received.refused.is_none()) {
                batch.put_meta(META_CHECKPOINTS, row);
            }
            Ok(received)
        };
        let kind = if can_wait { RequestKind::EarlyPage } else { RequestKind::Write };
        self.result(self.queue(kind, receive).await?).await
    }

    /// Ends a fetch, whether or not all pages have arrived.
    pub(super) async fn end_fetch(&self) -> Result<()> {
        let end = |batch: &mut Batch<'_>| {
            batch.end_fetch();
            Ok(())
        };
        self.change(end).await
    }

    /// Stores rows again that this node has lost: see [`Batch::repair`].
    pub(super) async fn repair(&self, rows: Vec<Row>, theirs: Vector) -> Result<Option<u64>> {
        self.change(move |batch| batch.repair(&rows, &theirs)).await
    }

    /// Returns how many records need another program.
    pub fn unread(&self) -> Result<u64> {
        load_unread(&self.view())
    }

    /// Returns the durable rows, for a backup.
    pub fn durable_state(&self) -> ArchiveSource {
        self.durable_view().into_eventual_backup()
    }

    /// Opens the records of a restored backup once, so that an error shows before a node uses them.
    pub fn check(engine: Arc<dyn Engine>, catalog: &Catalog) -> Result<()> {
        LocalCopy::open(engine, catalog, usize::MAX).map(drop)
    }

    /// Returns a hash of all records.
    pub fn content_hash(&self) -> Result<[u8; 32]> {
        content_hash::of(&self.view())
    }

    /// Returns the newest view without the rows that a power cut could undo.
    pub fn durable_view(&self) -> View {
        self.durable.view()
    }

    /// Returns the round of the newest durable view. Its sender is dropped when the thread ends.
    pub(super) fn durable_rounds(&self) -> watch::Receiver<u64> {
        self.durable_rounds.clone()
    }

    /// Makes a change in the next batch, and returns its result when that is durable. An error of `change` ends the thread.
    pub(super) async fn change<T: Send + 'static>(
        &self,
        change: impl FnOnce(&mut Batch<'_>) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        self.result(self.queue(RequestKind::Write, change).await?).await
    }

    async fn result<T>(&self, result: oneshot::Receiver<Result<T>>) -> Result<T> {
        tasks::answer(&self.requests, result).await.ok_or(Error::ConnectionLost)?
    }

    async fn queue<T: Send + 'static>(
        &self,
        kind: RequestKind,
        change: impl FnOnce(&mut Batch<'_>) -> Result<T> + Send + 'static,
    ) -> Result<oneshot::Receiver<Result<T>>> {
        let (done, result) = oneshot::channel();
        let apply: Apply = Box::new(move |batch| {
            let changed = match batch {
                Ok(batch) => Ok(change(batch)?),
                Err(refusal) => Err(refusal),
            };
            let not_durable = |source: &Error| Error::NotDurable {
                source: Box::new(Error::Storage { reason: source.to_string(), source: None }),
            };
            // The caller may have stopped waiting.
            Ok(Box::new(move |failure| _ = done.send(failure.map_or(changed, |source| Err(not_durable(source))))))
        });
        // An error means that the thread has ended: the node stops, or its disk has failed.
        let sent = self.requests.send(Request { kind, apply }).await;
        sent.map(|()| result).map_err(|_| self.hub.failure().unwrap_or(Error::ShutDown))
    }
}

impl fmt::Debug for EventualRecords {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("EventualRecords").field("views", &self.views).finish_non_exhaustive()
    }
}

/// The running thread.
#[derive(Debug)]
pub(super) struct Committer {
    records: EventualRecords,
    _open: oneshot::Sender<()>,
    thread: Thread,
}

impl Committer {
    /// Opens the copy and starts the thread.
    pub(super) fn open(
        copy: LocalCopy,
        refusal: DiskRefusal,
        free_bytes: FreeBytes,
        unsent: Unsent,
        catalog: Catalog,
    ) -> Result<Committer> {
        let (views, id) = (copy.views(), copy.id());
        let scrubbed = copy.scrubbed();
        let durable = Views::new(copy.durable_view());
        let (durable_round, durable_rounds) = watch::channel(durable.view().applied());
        let (requests, queue) = mpsc::channel(QUEUE_MAX);
        let (open, closed) = oneshot::channel();
        let hub = Hub::new(durable.clone(), durable_rounds.clone());
        let waiters = Arc::<Waiters>::default();
        let pruner = Pruner::new(Arc::clone(&hub), free_bytes);
        let thread =
            CommitterThread::new(copy, refusal, pruner, durable.clone(), durable_round, Arc::clone(&waiters), unsent);
        let hub_to_close = Arc::clone(&hub);
        let thread = tasks::spawn_thread("netabase-commits", async move || {
            let failure = thread.run(queue, closed).await.err();
            if let Some(error) = &failure {
                tracing::error!(target: LOG_TARGET, %error, "eventually consistent records can no longer be written");
            }
            hub_to_close.close(failure.as_ref());
        })?;
        let memory = views.view().memory().clone();
        let records = EventualRecords {
            copy: id,
            catalog,
            upgrades: Upgrades::default(),
            views,
            scrubbed,
            has_read_damage: watch::Sender::new(false),
            hub,
            requests,
            durable,
            durable_rounds,
            waiters,
            served: Arc::new(Served::new(&memory)),
            memory,
            pauses: Arc::default(),
            writes: Arc::default(),
        };
        Ok(Committer { records, _open: open, thread })
    }

    pub(super) fn records(&self) -> &EventualRecords {
        &self.records
    }

    /// Ends the thread, and waits until it has released the file.
    pub(super) async fn close(self) {
        let Committer { records, _open, thread } = self;
        drop((records, _open));
        // A panic of the thread was reported when it happened.
        thread.ended().await;
    }
}
