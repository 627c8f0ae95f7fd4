//! A running member of a cluster. Each longer task has a type of its own, which borrows the node and the state that it needs.
//!
//! Invariant: every owner of the `Node` can stop it.

use std::sync::Arc;
use std::time::Duration;

use futures::TryFutureExt;
use libp2p::PeerId;
use tokio::sync::watch;

use super::assemble::{NodeParts, SharedParts};
use super::damage::DamageReports;
use super::eraser::{ErasureFailure, forget_history};
#[cfg(feature = "dht")]
use super::format_5::ClusterPublisher;
use super::membership::Membership;
use super::metadata::Recovery;
use super::ready::Readiness;
use super::stores::{OpenFiles, Stores};
use super::thread::NodeThread;
use super::upgrade::Upgrades;
use super::volume::Volume;
use crate::backup::ScheduledBackups;
use crate::cluster::{Event, Round, Submitter};
use crate::command::Action;
use crate::consensus::{Addresses, LocalStatus, ReadQueue, Replica};
use crate::error::{Error, NodeFailure, Result};
use crate::event::{EventBus, Hub};
use crate::eventual::{EventualStore, ExchangedRecords};
use crate::machine::WriteRules;
use crate::network::{ClusterId, Identity, Network};
use crate::rights::{FirstSync, LargeRemovals, Turns};
use crate::schema::{Catalog, RecordVtable};
use crate::storage::View;
use crate::tasks::time;

#[derive(Debug)]
pub(crate) struct Node {
    identity: Identity,
    cluster: ClusterId,
    program: Program,
    #[cfg(feature = "dht")]
    publisher: ClusterPublisher,
    /// The round that the cluster had reached when it admitted this node; 0 if the node was a member before this start.
    admitted: Round,
    recovery: Option<Recovery>,
    damage: Arc<DamageReports>,
    erasure_failure: ErasureFailure,
    backups: ScheduledBackups,
    submitter: Arc<Submitter>,
    reads: ReadQueue,
    /// Delivers changes to watchers; closed when the node's thread ends.
    hub: Arc<Hub>,
    /// `None` if the schema has no eventually consistent records.
    eventual: Option<Arc<EventualStore>>,
    /// Closed when the node's thread ends.
    event_bus: Arc<EventBus<Event>>,
    stores: Stores,
    network: Network,
    first_sync: FirstSync,
    removal_turns: Arc<Turns>,
    local_status: watch::Receiver<LocalStatus>,
    addresses: Addresses,
    thread: NodeThread,
}

/// What the program of a node has chosen at its start. It never changes.
#[derive(Debug)]
pub(crate) struct Program {
    pub(crate) catalog: Catalog,
    /// How a write changes rows; transactions use it to read their own writes.
    pub(crate) write_rules: WriteRules,
    pub(crate) record_bytes_max: usize,
    #[cfg(feature = "http")]
    pub(crate) client_rules: Option<Arc<crate::rights::Rules>>,
    pub(super) is_trial: bool,
    pub(super) request_timeout: Duration,
}

impl Program {
    fn of(parts: &NodeParts) -> Self {
        Program {
            catalog: parts.catalog.clone(),
            write_rules: WriteRules::new(&parts.catalog),
            record_bytes_max: parts.limits.record_bytes(),
            #[cfg(feature = "http")]
            client_rules: parts.client_rules.clone(),
            is_trial: parts.tuning.upgrade_trial,
            request_timeout: parts.tuning.cluster.request_timeout,
        }
    }
}

impl Node {
    /// Starts a node. Returns when its log is replayed and its network listens; the only voter of a cluster must also
    /// have become leader. Does not wait for other members.
    pub(crate) async fn start(parts: NodeParts) -> Result<Arc<Node>> {
        // Before anything is created: the schema may have an unsupported combination.
        parts.catalog.only_eventual()?;
        parts.client_rules.as_ref().map(|rules| rules.check()).transpose()?;

        let identity = parts.identity.clone();
        let program = Program::of(&parts);
        let event_bus = EventBus::new();
        let damage = DamageReports::new(&event_bus);
        let (thread, (shared, hub, eventual, slot)) = NodeThread::start(parts, &event_bus, &damage).await?;
        let SharedParts { replica, views, volume, genesis, .. } = shared;
        let node = Arc::new(Node {
            identity,
            cluster: genesis.cluster,
            program,
            #[cfg(feature = "dht")]
            publisher: ClusterPublisher::of(&genesis),
            admitted: shared.admitted,
            recovery: shared.recovery,
            damage,
            erasure_failure: shared.erasure_failure,
            backups: ScheduledBackups::default(),
            submitter: shared.submitter,
            reads: shared.reads,
            hub,
            eventual,
            event_bus,
            stores: Stores::new(OpenFiles { replica, views, volume }),
            network: shared.network,
            first_sync: shared.first_sync,
            removal_turns: shared.removal_turns,
            local_status: shared.local_status,
            addresses: shared.addresses,
            thread,
        });
        slot.get_or_init(|| Arc::<Node>::downgrade(&node));

        // Not a node that lost its votes: it can only follow.
        if node.local_status().votes && node.replica()?.roster().voters.len() == 1 {
            node.readiness().leads_alone().await?;
        }
        Ok(node)
    }

    pub(crate) fn readiness(&self) -> Readiness<'_> {
        Readiness { node: self, admitted: self.admitted, addresses: &self.addresses }
    }

    pub(crate) fn membership(&self) -> Membership<'_> {
        Membership { node: self, identity: &self.identity, addresses: &self.addresses, thread: &self.thread }
    }

    pub(crate) fn upgrades(&self) -> Upgrades<'_> {
        Upgrades { node: self }
    }

    pub(crate) async fn forget_history(&self) -> Result<()> {
        forget_history(self, &self.erasure_failure).await
    }

    pub(crate) fn large_removals(self: &Arc<Self>) -> LargeRemovals {
        let node = Arc::clone(self);
        LargeRemovals::new(
            self.program.catalog.clone(),
            self.program.record_bytes_max,
            Arc::new(move || node.view()),
            Arc::clone(&self.submitter),
            self.reads.clone(),
            Arc::clone(&self.removal_turns),
        )
    }

    /// Returns the key pair with which the members sign what they publish.
    #[cfg(feature = "dht")]
    pub(crate) fn agreed_publisher(&self) -> Result<&crate::network::Publisher> {
        self.publisher.get(|| self.replica())
    }

    pub(crate) fn peer_id(&self) -> PeerId {
        self.network.peer_id()
    }

    pub(crate) fn cluster(&self) -> ClusterId {
        self.cluster
    }

    pub(crate) fn program(&self) -> &Program {
        &self.program
    }

    pub(crate) fn network(&self) -> &Network {
        &self.network
    }

    pub(crate) fn submitter(&self) -> &Arc<Submitter> {
        &self.submitter
    }

    pub(crate) fn reads(&self) -> &ReadQueue {
        &self.reads
    }

    pub(crate) fn event_bus(&self) -> &EventBus<Event> {
        &self.event_bus
    }

    pub(crate) fn first_sync(&self) -> &FirstSync {
        &self.first_sync
    }

    pub(crate) fn backups(&self) -> &ScheduledBackups {
        &self.backups
    }

    pub(crate) fn recovery(&self) -> Option<&Recovery> {
        self.recovery.as_ref()
    }

    /// Returns the damage that the node has found in its files.
    pub(crate) fn damage(&self) -> Vec<String> {
        self.damage.to_vec()
    }

    #[cfg(any(test, feature = "testing"))]
    pub(crate) fn watchers(&self) -> usize {
        self.hub.watchers()
    }

    pub(crate) fn local_status(&self) -> LocalStatus {
        self.local_status.borrow().clone()
    }

    /// Returns a receiver of the member's status.
    pub(crate) fn follow(&self) -> watch::Receiver<LocalStatus> {
        self.local_status.clone()
    }

    /// Waits for a state of this node. Fails if the node stops first.
    pub(super) async fn wait_until<T>(
        &self,
        mut state: watch::Receiver<T>,
        timeout: Duration,
        is_done: impl FnMut(&T) -> bool,
    ) -> Result<()> {
        match time::timeout(timeout, state.wait_for(is_done).map_ok(drop)).await {
            Ok(Ok(())) => Ok(()),
            Ok(Err(_)) => Err(self.reason_of_end().await),
            Err(_) => Err(Error::Timeout),
        }
    }

    /// Resolves when the action is applied here.
    pub(super) async fn submit(&self, action: Action) -> Result<()> {
        Arc::clone(&self.submitter).submit(action).await.map(drop)
    }

    /// Resolves when later local reads include every write that any node acknowledged before the call.
    pub(crate) async fn confirm_reads(&self) -> Result<()> {
        match self.reads.wait().await {
            Some(result) => result,
            None => Err(self.reason_of_end().await),
        }
    }

    /// Resolves when the agreed records of this node are recent enough for a plain read.
    #[cfg(feature = "http")]
    pub(crate) async fn until_fresh(&self) -> Result<()> {
        if self.reads.freshness().is_fresh() { Ok(()) } else { self.confirm_reads().await }
    }

    /// Returns the newest view of the records.
    pub(crate) fn view(&self) -> Result<View> {
        self.with_files(|files| files.views.view())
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
        self.with_files(|_| self.exchanged_records())?
    }

    fn exchanged_records(&self) -> Result<Option<ExchangedRecords>> {
        self.eventual.as_deref().map(EventualStore::exchanged).transpose()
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
        self.stores.with_files(|files| Ok((Arc::clone(&files.replica), self.exchanged_records()?)))?
    }

    fn with_files<T>(&self, look: impl FnOnce(&OpenFiles) -> T) -> Result<T> {
        if let Some(failure) = self.thread.failure().filter(|failure| failure.invalidates_records()) {
            return Err(failure.to_error());
        }
        self.stores.with_files(look)
    }

    /// Returns whether the files are open and the node has not failed.
    pub(crate) fn is_open(&self) -> bool {
        self.with_files(|_| ()).is_ok() && self.thread.failure().is_none()
    }

    /// Returns why the node stopped by itself; `None` if it has not.
    pub(crate) fn failure(&self) -> Option<Error> {
        self.thread.failure().map(NodeFailure::to_error)
    }

    /// Waits until the node has ended, and returns why. The member's channels close before its failure is stored.
    pub(crate) async fn reason_of_end(&self) -> Error {
        self.thread.ended().await;
        self.failure().unwrap_or(Error::ShutDown)
    }

    /// Makes everything durable and stops. Resolves when the node's thread has ended and its files are closed, so that
    /// another node can open the directory.
    pub(crate) async fn shut_down(&self) -> Result<()> {
        self.backups.stop().await;
        self.thread.stop().await;
        self.stores.close(self.eventual.as_deref()).await;
        self.failure().map_or(Ok(()), Err)?;

        self.backups.close().await
    }

    /// Resolves when a shutdown has begun.
    pub(crate) async fn shutting_down(&self) {
        self.thread.shutting_down().await;
    }

    /// Stops immediately, like a crash: makes nothing durable.
    #[cfg(any(test, feature = "testing"))]
    pub(crate) async fn kill(&self) {
        self.thread.kill().await;
    }
}
