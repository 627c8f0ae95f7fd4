//! The owner of the eventually consistent records of a node or a client: opens them, runs their two threads, and closes them.
//!
//! ```text
//! open ─▶ running ── stop ─▶ readable ── release ─▶ closed
//! ```

use std::collections::BTreeMap;
use std::sync::{Arc, PoisonError, RwLock};

use bytes::Bytes;
use libp2p::PeerId;
use tokio::sync::{Mutex, mpsc, oneshot};

use super::audit::{Audit, AuditQueue, AuditedReturns};
use super::committer::{Committer, EventualRecords, Unsent};
use super::exchange::{Exchange, ExchangeParts};
use super::local_copy::{CopyRole, LocalCopy, load_vector, returned_records};
use super::peers::Peers;
use super::progress::{Progress, SyncProgress};
use super::row::Row;
use super::scopes::{Device, MemberLink, States};
use crate::command::RECORD_BYTES_CEILING;
#[cfg(feature = "native")]
use crate::directory::{Disk, wait_until_closed, write_refusal};
use crate::error::{Error, Result};
use crate::event::Hub;
use crate::eventual::SyncEvents;
use crate::memory::Memory;
use crate::network::{ClusterId, Network};
use crate::schema::{Catalog, RecordVtable};
#[cfg(feature = "native")]
use crate::storage::DiskFullPolicy;
use crate::storage::{Engine, PruningRule, SharedRoom, View};
use crate::tasks::{self, time::Instant};

/// The size of a message that fits the largest record that any node can write, with its key and the rest of a page.
pub const MESSAGE_BYTES_MAX: usize = 2 * RECORD_BYTES_CEILING + (1 << 20);

/// The parts of a node or a client that the store uses.
pub struct EventualParts {
    /// The id of the cluster or of the private network.
    pub cluster: ClusterId,
    /// The eventually consistent record types.
    pub catalog: Catalog,
    /// The largest record of a peer that fits into the messages of this node. Its own writes may have a lower limit.
    pub record_bytes_max: usize,
    pub engine: Arc<dyn Engine>,
    pub history: PruningRule,
    pub history_room: SharedRoom,
    pub observer: Option<Arc<dyn crate::storage::RowObserver>>,
    pub memory: Memory,
    /// The disk that has the engine's file.
    #[cfg(feature = "native")]
    pub disk: Arc<dyn Disk>,
    pub network: Network,
    pub peers: Peers,
    pub event_bus: Arc<dyn SyncEvents>,
}

/// The open records. The threads end when this is dropped.
#[derive(Debug)]
pub struct EventualStore {
    /// The id of the log that numbers the changes.
    id: ClusterId,
    role: CopyRole,
    hub: Arc<Hub>,
    /// `None` after `release`.
    records: RwLock<Option<ExchangedRecords>>,
    /// `None` after `stop`. Locked while the threads end, and while meta rows are stored.
    threads: Mutex<Option<Threads>>,
    /// Reports when the files are closed.
    #[cfg(feature = "native")]
    disk_full_policy: Arc<DiskFullPolicy>,
}

#[derive(Debug)]
struct Threads {
    exchange: Exchange,
    committer: Committer,
}

/// Ends the threads of a store without waiting for them, if the thread of its node panics.
pub struct StopOnDrop(pub Arc<EventualStore>);

impl Drop for StopOnDrop {
    fn drop(&mut self) {
        // Otherwise another task is ending them.
        if let Ok(mut threads) = self.0.threads.try_lock() {
            *threads = None;
        }
    }
}

/// The records, and their exchange with other nodes. Cheap to clone.
#[derive(Clone, Debug)]
pub struct ExchangedRecords {
    pub records: EventualRecords,
    pub(super) peers: Arc<Peers>,
    audits: AuditQueue,
    audited_returns: Arc<AuditedReturns>,
    progress: Arc<Progress>,
    /// Only on a device.
    pub(super) device_states: Option<Arc<States>>,
}

impl ExchangedRecords {
    /// Returns the nodes with which this one exchanges records, and for each one how many writes of this copy it lacked
    /// when it last asked. `None` if it has not asked yet, or if only an audit can tell.
    pub fn missing_writes(&self, network: &Network) -> Result<BTreeMap<PeerId, Option<u64>>> {
        let view = self.records.durable_view();
        let (missing, (_, last_return)) = (self.peers.missing(&load_vector(&view)?, network), returned_records(&view)?);
        let is_known = |peer| self.audited_returns.covers(peer, last_return);
        Ok(missing.iter().map(|(peer, writes)| (*peer, writes.filter(|_| is_known(*peer)))).collect())
    }

    /// Returns whether this copy has all writes that the connected nodes had at that time.
    pub fn has_fetched_all(&self, since: Instant, network: &Network) -> bool {
        self.peers.are_fetched(since, network)
    }

    /// Returns a time up to which this copy has all writes of this connected node.
    pub fn fetched_at(&self, peer: PeerId) -> Option<Instant> {
        self.peers.fetched_at(peer)
    }

    /// Returns the number of all writes that this copy has stored, whoever has made them.
    pub fn writes(&self) -> Result<u64> {
        Ok(load_vector(&self.records.durable_view())?.count())
    }

    /// Returns how many of those writes a node had when it last asked.
    pub fn writes_received_by(&self, peer: PeerId) -> u64 {
        self.peers.received_by(peer)
    }

    /// Returns the progress of the last fetch that had several pages.
    pub fn progress(&self) -> Option<SyncProgress> {
        self.progress.get()
    }

    /// Returns `None` if this copy has all records.
    pub fn device(self) -> Option<Device> {
        Some(Device { records: self.records, states: self.device_states? })
    }

    /// Compares the records with those of all connected nodes, one after the other.
    pub async fn audit(&self) -> Result<Audit> {
        let (done, result) = oneshot::channel();
        self.audits.send(done).await.map_err(|_| Error::ShutDown)?;
        tasks::answer(&self.audits, result).await.ok_or(Error::ShutDown)
    }
}

impl EventualStore {
    /// Opens the records, and starts to exchange all of them with the peers.
    pub fn open(parts: EventualParts) -> Result<Arc<Self>> {
        let role = if parts.peers.is_cluster() { CopyRole::Member } else { CopyRole::Peer };
        let (cluster, network, event_bus) = (parts.cluster, parts.network.clone(), Arc::clone(&parts.event_bus));
        Self::start(parts, role, |exchanged, own_rows, audit_requests| {
            let exchange_parts = ExchangeParts {
                cluster,
                network,
                peers: Arc::clone(&exchanged.peers),
                records: exchanged.records.clone(),
                pushers: Default::default(),
                pushing: Default::default(),
                may_lack_forms: (role == CopyRole::Peer).into(),
                round_trips: Default::default(),
                audited_returns: Arc::clone(&exchanged.audited_returns),
                reads: Arc::default(),
                has_news: Default::default(),
                row_check: Default::default(),
                progress: Arc::clone(&exchanged.progress),
                event_bus,
            };
            Exchange::open(exchange_parts, own_rows, audit_requests)
        })
    }

    /// Opens the records of a device, and starts to exchange its scopes through `link`.
    pub fn open_device(parts: EventualParts, link: impl MemberLink + Send + 'static) -> Result<Arc<Self>> {
        let event_bus = Arc::clone(&parts.event_bus);
        Self::start(parts, CopyRole::Device, |exchanged, _, _| {
            let states = Arc::new(States::new(link.has_member(), Arc::clone(&exchanged.progress), event_bus));
            exchanged.device_states = Some(Arc::clone(&states));
            Exchange::open_device(link, exchanged.records.clone(), states)
        })
    }

    /// `exchange` gets the durable writes of this copy, and the requests for audits.
    fn start(
        parts: EventualParts,
        role: CopyRole,
        exchange: impl FnOnce(
            &mut ExchangedRecords,
            mpsc::Receiver<Vec<Row>>,
            mpsc::Receiver<oneshot::Sender<Audit>>,
        ) -> Result<Exchange>,
    ) -> Result<Arc<Self>> {
        let EventualParts { catalog, record_bytes_max, engine, history, peers, .. } = parts;
        #[cfg(feature = "native")]
        let disk_full_policy = parts.disk.disk_full_policy();
        #[cfg(feature = "native")]
        let free_bytes = {
            let disk = Arc::clone(&parts.disk);
            Box::new(move || disk.free_bytes())
        };
        #[cfg(not(feature = "native"))]
        let free_bytes = Box::new(|| None);
        #[cfg(feature = "native")]
        let scratch_folder = parts.disk.scratch_folder();
        #[cfg(not(feature = "native"))]
        let scratch_folder = None;
        #[cfg(feature = "native")]
        let refusal = Box::new(move |reusable| write_refusal(parts.disk.free_bytes()?, reusable));
        #[cfg(not(feature = "native"))]
        let refusal = Box::new(|_| None);
        // The next request waits until the running audit ends.
        let (audits, audit_requests) = mpsc::channel(1);
        let copy = LocalCopy::open(engine, &catalog, record_bytes_max)?.with_memory(&parts.memory, scratch_folder);
        let mut copy = copy.with_role(role);
        copy.store().set_history_rule(history);
        copy.store().set_history_room(parts.history_room);
        copy.store().set_observer(parts.observer);

        let peers = Arc::new(peers);
        if peers.is_cluster() || peers.gossip.is_some() {
            copy.drop_deleted_text();
        }
        let (unsent, own_rows) = {
            let peers = Arc::clone(&peers);
            let network = parts.network.clone();
            Unsent::channel(move || peers.is_alone(&network))
        };
        let committer = Committer::open(copy, refusal, free_bytes, unsent, catalog)?;

        let records = committer.records().clone();
        let mut exchanged = ExchangedRecords {
            records,
            peers,
            audits,
            audited_returns: Arc::default(),
            progress: Arc::default(),
            device_states: None,
        };
        let exchange = exchange(&mut exchanged, own_rows, audit_requests)?;
        Ok(Arc::new(EventualStore {
            id: exchanged.records.copy(),
            role,
            hub: Arc::clone(exchanged.records.hub()),
            records: RwLock::new(Some(exchanged)),
            threads: Mutex::new(Some(Threads { exchange, committer })),
            #[cfg(feature = "native")]
            disk_full_policy,
        }))
    }

    /// Returns whether this copy stores the records of a type. A device stores only those with a scope.
    pub fn stores(&self, vtable: &RecordVtable) -> bool {
        vtable.eventual && (self.role != CopyRole::Device || vtable.scope.is_some())
    }

    pub fn exchanged(&self) -> Result<ExchangedRecords> {
        self.with_records(ExchangedRecords::clone)
    }

    /// Returns the newest view of the records.
    pub fn view(&self) -> Result<View> {
        self.with_records(|exchanged| exchanged.records.view())
    }

    fn with_records<T>(&self, read: impl FnOnce(&ExchangedRecords) -> T) -> Result<T> {
        self.records.read().unwrap_or_else(PoisonError::into_inner).as_ref().map(read).ok_or(Error::ShutDown)
    }

    /// Returns the hub that delivers the changes, and the id of the log that numbers them.
    pub fn changes(&self) -> (Arc<Hub>, ClusterId) {
        (Arc::clone(&self.hub), self.id)
    }

    /// Stores meta rows by their names. A shutdown waits for this.
    pub async fn put_meta(&self, rows: impl IntoIterator<Item = (&'static str, Bytes)>) -> Result<()> {
        let _running = self.threads.lock().await;
        for (name, row) in rows {
            self.exchanged()?.records.put_meta(name, row).await?;
        }
        Ok(())
    }

    /// Ends both threads, and waits until they have released the file. The records stay readable.
    pub async fn stop(&self) {
        self.end_threads(&mut *self.threads.lock().await).await;
    }

    async fn end_threads(&self, threads: &mut Option<Threads>) {
        let Some(Threads { exchange, committer }) = threads.take() else { return };
        // Otherwise a write that waits for free space would delay the end.
        #[cfg(feature = "native")]
        self.disk_full_policy.set_waits_for_space(false);
        exchange.close().await;
        committer.close().await;
    }

    /// Drops the views. Later calls fail with `ShutDown`.
    pub fn release(&self) {
        drop(self.records.write().unwrap_or_else(PoisonError::into_inner).take());
    }

    /// Releases the records and ends the threads. Resolves when all files of the disk are closed.
    pub async fn close(&self) {
        let mut threads = self.threads.lock().await;
        self.release();
        self.end_threads(&mut threads).await;
        drop(threads);
        #[cfg(feature = "native")]
        wait_until_closed(&self.disk_full_policy).await;
    }
}
