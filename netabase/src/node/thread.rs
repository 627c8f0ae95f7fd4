//! The node's own thread: one runtime that runs the member and all its tasks.
//!
//! Invariants:
//! - Every owner of the `Node` can stop it. The node stops in order by itself when its last owner drops it.
//! - A failed node keeps the reason of its failure.

mod run;

use std::sync::{Arc, Mutex, OnceLock, PoisonError, RwLock};
use std::time::Duration;

use futures::TryFutureExt;
use libp2p::PeerId;
use tokio::sync::{mpsc, oneshot, watch};

use self::run::run;
use super::assemble::{NodeParts, SharedParts};
use super::damage::{DamageHandler, DamageReports};
use super::metadata::Recovery;
use super::volume::Volume;
use crate::backup::ScheduledBackups;
use crate::client_server::NodeSlot;
use crate::cluster::{Event, Round, Submitter};
use crate::consensus::{Addresses, Control, LocalStatus, ReadQueue, Replica};
use crate::directory::{CLOSE_TIMEOUT, wait_until_closed};
use crate::error::{Error, NodeFailure, Result};
use crate::event::{EventBus, Hub};
use crate::eventual::{EventualStore, ExchangedRecords};
use crate::machine::WriteRules;
#[cfg(feature = "dht")]
use crate::network::Publisher;
use crate::network::{ClusterId, Identity, Network};
use crate::rights::{LargeRemovals, Turns};
use crate::schema::{Catalog, RecordVtable};
use crate::storage::{DiskFullPolicy, View, Views};
use crate::sync::lock;
use crate::tasks;

/// The capacity of the queue of requests to the member.
const CONTROL_MAX: usize = 16;

/// A running node.
#[derive(Debug)]
pub(crate) struct Node {
    pub(crate) peer_id: PeerId,
    pub(crate) identity: Identity,
    pub(crate) cluster: ClusterId,
    pub(super) is_trial: bool,
    /// Signs what the members publish. Empty until the first use if the genesis configuration has no secret for it.
    #[cfg(feature = "dht")]
    pub(super) publisher: OnceLock<Publisher>,
    /// The round that the cluster had reached when it admitted this node; 0 if the node was a member before this start.
    pub(super) admitted: Round,
    pub(crate) recovery: Option<Recovery>,
    pub(crate) damage: Arc<DamageReports>,
    pub(super) erasure_failure: super::eraser::ErasureFailure,
    pub(crate) backups: ScheduledBackups,
    pub(crate) submitter: Arc<Submitter>,
    pub(crate) reads: ReadQueue,
    /// Delivers changes to watchers; closed when the node's thread ends.
    pub(crate) hub: Arc<Hub>,
    /// `None` if the schema has no eventually consistent records.
    eventual: Option<Arc<EventualStore>>,
    /// Publishes events; closed when the node's thread ends.
    pub(crate) event_bus: Arc<EventBus<Event>>,
    /// The open files; `None` after shutdown.
    files: RwLock<Option<OpenFiles>>,
    /// Whether `shut_down` was called.
    shutting_down: watch::Sender<bool>,
    /// Reports when the store's files are closed.
    disk_full_policy: Arc<DiskFullPolicy>,
    pub(crate) network: Network,
    pub(crate) record_bytes_max: usize,
    /// How a write changes rows; transactions use it to read their own writes.
    pub(crate) write_rules: WriteRules,
    #[cfg(feature = "http")]
    pub(crate) client_rules: Option<Arc<crate::rights::Rules>>,
    pub(crate) first_sync: crate::rights::FirstSync,
    removal_turns: Arc<Turns>,
    pub(crate) catalog: Catalog,
    local_status: watch::Receiver<LocalStatus>,
    pub(super) control: mpsc::Sender<Control>,
    pub(super) addresses: Addresses,
    pub(super) request_timeout: Duration,
    failure: Arc<OnceLock<NodeFailure>>,
    /// Closed when the node has ended and its failure, if any, is stored.
    ended: watch::Receiver<()>,
    #[cfg_attr(not(any(test, feature = "testing")), expect(dead_code, reason = "only tests crash a node"))]
    killed: watch::Sender<bool>,
    thread: Mutex<Option<tasks::Thread>>,
}

impl Node {
    /// Starts a node. Returns when its log is replayed and its network listens; the only voter of a cluster must also
    /// have become leader. Does not wait for other members.
    pub(crate) async fn start(node_parts: NodeParts) -> Result<Arc<Node>> {
        // Before anything is created: the schema may have an unsupported combination.
        node_parts.catalog.only_eventual()?;
        node_parts.client_rules.as_ref().map(|rules| rules.check()).transpose()?;
        let (ready, started) = oneshot::channel();
        let (control, control_requests) = mpsc::channel(CONTROL_MAX);
        let (killed, kill) = watch::channel(false);
        let failure = Arc::new(OnceLock::new());
        let peer_id = node_parts.identity.peer_id();
        let (identity, request_timeout) = (node_parts.identity.clone(), node_parts.tuning.cluster.request_timeout);
        let is_trial = node_parts.tuning.upgrade_trial;
        let disk_full_policy = node_parts.volume.disk_full_policy();
        let record_bytes_max = node_parts.limits.record_bytes();
        let catalog = node_parts.catalog.clone();
        #[cfg(feature = "http")]
        let client_rules = node_parts.client_rules.clone();
        let reason = Arc::clone(&failure);
        let (running, ended) = watch::channel(());
        let event_bus = EventBus::new();
        let close_on_drop = CloseEventsOnDrop(Arc::clone(&event_bus));
        let damage = DamageReports::new(&event_bus);
        let found = DamageHandler { reports: Arc::clone(&damage), control: control.downgrade() };
        let thread = tasks::spawn_thread("netabase-node", async move || {
            run(node_parts, ready, control_requests, kill, &close_on_drop.0, &reason, found).await;
            drop(close_on_drop);
            drop(running);
        })?;
        let (shared, hub, eventual, slot) = started.await.map_err(|_| Error::ShutDown)??;
        let SharedParts { replica, views, volume, genesis, .. } = shared;
        let node = Arc::new(Node {
            peer_id,
            identity,
            cluster: genesis.cluster,
            is_trial,
            #[cfg(feature = "dht")]
            publisher: genesis.publisher_secret().map(Publisher::from_secret).map(OnceLock::from).unwrap_or_default(),
            admitted: shared.admitted,
            recovery: shared.recovery,
            damage,
            erasure_failure: shared.erasure_failure,
            backups: ScheduledBackups::default(),
            submitter: shared.submitter,
            reads: shared.reads,
            first_sync: shared.first_sync,
            removal_turns: shared.removal_turns,
            hub,
            eventual,
            event_bus,
            shutting_down: watch::Sender::new(false),
            files: RwLock::new(Some(OpenFiles { replica, views, volume })),
            disk_full_policy,
            network: shared.network,
            record_bytes_max,
            write_rules: WriteRules::new(&catalog),
            #[cfg(feature = "http")]
            client_rules,
            catalog,
            local_status: shared.local_status,
            control,
            addresses: shared.addresses,
            request_timeout,
            failure,
            ended,
            killed,
            thread: Mutex::new(Some(thread)),
        });
        slot.get_or_init(|| Arc::<Node>::downgrade(&node));
        // Not a node that lost its votes: it can only follow.
        if node.local_status().votes && node.replica()?.roster().voters.len() == 1 {
            node.wait_until_leader().await?;
            if let Err(error) = node.wait_until_upgraded().and_then(|()| node.wait_for_begun_steps()).await {
                // The caller may open the directory again at once. The first error is the cause.
                let _ = node.shut_down().await;
                return Err(error);
            }
            node.restart_stuck_conversions().await?;
            node.settle_upgrade().await?;
        }
        Ok(node)
    }

    pub(crate) fn local_status(&self) -> LocalStatus {
        self.local_status.borrow().clone()
    }

    /// Returns a receiver of the member's status.
    pub(crate) fn follow(&self) -> watch::Receiver<LocalStatus> {
        self.local_status.clone()
    }

    /// Returns the newest view of the records.
    pub(crate) fn view(&self) -> Result<View> {
        self.with_files(|files| files.views.view())
    }

    pub(crate) fn large_removals(self: &Arc<Self>) -> LargeRemovals {
        let node = Arc::clone(self);
        LargeRemovals::new(
            self.catalog.clone(),
            self.record_bytes_max,
            Arc::new(move || node.view()),
            Arc::clone(&self.submitter),
            self.reads.clone(),
            Arc::clone(&self.removal_turns),
        )
    }

    /// Returns the newest view of the records of this type.
    pub(crate) fn view_of(&self, vtable: &RecordVtable) -> Result<View> {
        if vtable.eventual {
            self.with_files(|_| self.eventual.as_ref().ok_or(Error::ShutDown)?.view())?
        } else {
            self.view()
        }
    }

    /// Returns the hub that delivers the changes of the records of this type, and the id of the log that numbers them.
    pub(crate) fn changes_of(&self, vtable: &RecordVtable) -> (Arc<Hub>, ClusterId) {
        match &self.eventual {
            Some(eventual) if vtable.eventual => eventual.changes(),
            _ => (Arc::clone(&self.hub), self.cluster),
        }
    }

    /// Returns the eventually consistent records. `None` if the schema has no such record type.
    pub(crate) fn eventual(&self) -> Result<Option<ExchangedRecords>> {
        self.with_files(|_| self.exchanged())?
    }

    fn exchanged(&self) -> Result<Option<ExchangedRecords>> {
        self.eventual.as_deref().map(EventualStore::exchanged).transpose()
    }

    /// Resolves when later local reads include every write that any node acknowledged before the call.
    pub(crate) async fn confirm_reads(&self) -> Result<()> {
        match self.reads.wait().await {
            Some(result) => result,
            None => Err(self.reason_of_end().await),
        }
    }

    /// Waits until the node has ended, and returns why. The member's channels close before its failure is stored.
    pub(super) async fn reason_of_end(&self) -> Error {
        self.ended().await;
        self.failure().unwrap_or(Error::ShutDown)
    }

    /// Returns whether the files are open and the node has not failed.
    pub(crate) fn is_open(&self) -> bool {
        self.with_files(|_| ()).is_ok() && self.failure.get().is_none()
    }

    /// Resolves when the node has ended.
    pub(crate) async fn ended(&self) {
        let mut ended = self.ended.clone();
        while ended.changed().await.is_ok() {}
    }

    /// Returns the replicated state.
    pub(crate) fn replica(&self) -> Result<Arc<Replica>> {
        self.with_files(|files| Arc::clone(&files.replica))
    }

    pub(crate) fn volume(&self) -> Result<Arc<dyn Volume>> {
        self.with_files(|files| Arc::clone(&files.volume))
    }

    /// Returns the replica and the eventually consistent records, even if their records must no longer be read.
    pub(crate) fn status_sources(&self) -> Result<(Arc<Replica>, Option<ExchangedRecords>)> {
        let files = self.files.read().unwrap_or_else(PoisonError::into_inner);
        Ok((Arc::clone(&files.as_ref().ok_or(Error::ShutDown)?.replica), self.exchanged()?))
    }

    fn with_files<T>(&self, look: impl FnOnce(&OpenFiles) -> T) -> Result<T> {
        if let Some(failure) = self.failure.get().filter(|failure| failure.invalidates_records()) {
            return Err(failure.to_error());
        }
        self.files.read().unwrap_or_else(PoisonError::into_inner).as_ref().map(look).ok_or(Error::ShutDown)
    }

    /// Returns why the node stopped by itself; `None` if it has not.
    pub(crate) fn failure(&self) -> Option<Error> {
        self.failure.get().map(NodeFailure::to_error)
    }

    /// Makes everything durable and stops. Resolves when the node's thread has ended and its files are closed, so that
    /// another node can open the directory.
    pub(crate) async fn shut_down(&self) -> Result<()> {
        self.backups.stop().await;
        self.shutting_down.send_replace(true);
        let (done, stopped) = oneshot::channel();
        let _ = self.control.send(Control::ShutDown(done)).await;
        tasks::answer(&self.control, stopped).await;
        self.join().await;
        self.close_files().await;
        self.failure().map_or(Ok(()), Err)?;

        self.backups.close().await
    }

    /// Resolves when a shutdown has begun.
    pub(crate) async fn shutting_down(&self) {
        // Cannot fail, since `self` holds the sender.
        let _ = self.shutting_down.subscribe().wait_for(|has_begun| *has_begun).await;
    }

    /// Stops immediately, like a crash: makes nothing durable.
    #[cfg(any(test, feature = "testing"))]
    pub(crate) async fn kill(&self) {
        self.killed.send_replace(true);
        self.join().await;
    }

    async fn close_files(&self) {
        let files = self.files.write().unwrap_or_else(PoisonError::into_inner).take();
        if let Some(OpenFiles { replica, views, volume }) = files {
            let closed = replica.log_closed();
            drop((replica, views, volume));
            self.eventual.iter().for_each(|eventual| eventual.release());
            // A read that still runs in another task can keep the file open for longer than this timeout.
            let _ = tasks::time::timeout(CLOSE_TIMEOUT, closed).await;
            // The last dropped store closes its file on a thread of its own.
            wait_until_closed(&self.disk_full_policy).await;
        }
    }

    async fn join(&self) {
        let thread = lock(&self.thread).take();
        if let Some(thread) = thread {
            thread.ended().await;
        }
    }
}

/// The open files of a running node.
#[derive(Debug)]
struct OpenFiles {
    replica: Arc<Replica>,
    views: Views,
    volume: Arc<dyn Volume>,
}

type Started = (SharedParts, Arc<Hub>, Option<Arc<EventualStore>>, NodeSlot);

/// Closes the event bus when the thread ends, even after a panic.
struct CloseEventsOnDrop(Arc<EventBus<Event>>);

impl Drop for CloseEventsOnDrop {
    fn drop(&mut self) {
        self.0.close();
    }
}
