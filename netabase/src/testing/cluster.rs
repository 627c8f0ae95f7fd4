//! Clusters in one process, for tests. Their network has faults on demand, and their disks lose unsynced writes in a
//! crash.
//!
//! Invariants:
//! - After a crash, a node has exactly what its disks had synced.
//! - The functions wait for a condition with a deadline, never for a fixed time.
//! - Every test that runs in memory also runs over sockets.

mod clients;
mod damage;
mod devices;
mod faults;
mod forgery;
mod network;
mod random_faults;
mod setup;
mod upgrade;
mod waiting;

use std::sync::Arc;

use libp2p::{Multiaddr, PeerId};

pub use self::damage::Damage;
pub use self::devices::Device;
use self::network::TestNetwork;
pub use self::setup::Setup;
use super::Fabric;
use super::volume::Disks;
use super::{ForgetfulDisk, Unsynced, note};
use crate::backup::{BackedUpNode, BackupOptions, RowObservers};
use crate::cluster::{Admission, Event, Genesis, Invite, Role};
use crate::error::{Error, Result};
use crate::event::ReadItem;
use crate::handle::Netabase;
use crate::handle::Origin;
use crate::network::{Identity, NetworkLimits};
use crate::node::{
    BootstrapOptions, Limits, Node, NodeMetadata, NodeParts, RECALL_WAIT, Tuning, Volume, apply_invite, leave_cluster,
};
use crate::rights::Rules;
use crate::schema::{Catalog, Schema};
use crate::simulated::{Host, World};
use crate::storage::StoreKind;

/// A cluster in this process, with faults on demand. Most methods take the index of a node, from 0.
///
/// ```
/// use netabase::prelude::*;
/// use netabase::testing::Cluster;
/// # use serde::{Deserialize, Serialize};
/// # #[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
/// # struct Account { #[netabase(key)] id: u64, balance: i64 }
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> netabase::Result<()> {
/// let mut cluster = Cluster::<Account>::start(3).await?;
/// cluster.node(0).put_record(Account { id: 1, balance: 10 }).await?;
/// cluster.crash(0).await;                    // unsynced writes are lost
/// cluster.restart(0).await?;
/// cluster.converged().await?;
/// assert_eq!(cluster.node(0).get_record::<Account>(1).await?.map(|account| account.balance), Some(10));
/// # cluster.shutdown().await
/// # }
/// ```
///
/// # Cancel safety
/// The methods that take `&mut self` are not cancel safe: if you drop one, a node may be half started or stopped. Drop the
/// cluster then. Dropping the future of any other method leaves the cluster usable.
#[derive(Debug)]
pub struct Cluster<S: Schema> {
    pub(super) catalog: Catalog,
    steps: crate::migrations::StepList,
    pub(super) network: TestNetwork,
    tuning: Tuning,
    memory_bytes: usize,
    store: StoreKind,
    client_rules: Option<Arc<Rules>>,
    pub(super) hosts: Vec<NodeHost>,
    /// The configuration with which the founders start the cluster.
    genesis: Genesis,
    /// Whether a random fault was caused since the last repair.
    has_faults: bool,
    /// Whether the network has a partition or a cut.
    is_partitioned: bool,
    backups: BackupOptions,
    schema: std::marker::PhantomData<fn() -> S>,
}

/// The identity and the disks of a node, and the node itself while it runs.
#[derive(Debug)]
pub(super) struct NodeHost {
    identity: Identity,
    /// The invite with which the node joins. `None` for a founder.
    pub(super) invite: Option<Invite>,
    disks: Disks,
    /// The files as they were before the last start.
    older_disks: Disks,
    /// Whether a file was damaged since the last repair.
    is_damaged: bool,
    machine: Host,
    /// Whether the node has ever run. A founder without disks that has run before has lost them.
    has_run: bool,
    node: Option<Arc<Node>>,
    /// All handles of a node share their queues, as the clones in a program do.
    origin: Option<Origin>,
}

/// A copy of a node's directory, made by [`Cluster::copy_directory`].
#[derive(Debug)]
pub struct DirectoryCopy(Disks);

impl NodeHost {
    fn take_node(&mut self) -> Option<Arc<Node>> {
        self.origin = None;
        self.node.take()
    }

    fn new(invite: Option<Invite>) -> Self {
        NodeHost {
            identity: Identity::generate(),
            invite,
            disks: Disks::new(),
            older_disks: Disks::new(),
            is_damaged: false,
            machine: Host::default(),
            has_run: false,
            node: None,
            origin: None,
        }
    }
}

impl<S: Schema> Cluster<S> {
    /// Starts a cluster of `voters` nodes and waits until all follow one leader. Set options before the `.await`.
    ///
    /// # Errors
    /// The error of a node's start, or [`Error::Timeout`] if no node leads in time.
    pub fn start(voters: usize) -> Setup<S> {
        Setup::new(voters)
    }

    /// Returns the handle of a running node.
    ///
    /// # Panics
    /// If the node is not running.
    #[must_use]
    pub fn node(&self, host: usize) -> Netabase<S> {
        self.node_with(host)
    }

    /// Returns the ids and addresses of these nodes.
    fn known<'a>(&self, hosts: impl Iterator<Item = &'a NodeHost>) -> Vec<(PeerId, Vec<Multiaddr>)> {
        let known = |host: &NodeHost| {
            let peer = host.identity.peer_id();
            (peer, self.network.addresses(peer))
        };
        hosts.map(known).collect()
    }

    /// Admits a peer to the cluster, through any running node.
    pub(crate) async fn admit(&self, peer: PeerId, role: Role) -> Result<()> {
        let node = self.hosts.iter().find_map(|host| host.node.as_ref()).ok_or(Error::ShutDown)?;
        node.membership().admit(peer, role).await
    }

    #[cfg(test)]
    pub(crate) fn local_status(&self, host: usize) -> crate::consensus::LocalStatus {
        self.running(host).local_status()
    }

    pub(crate) fn running(&self, host: usize) -> &Arc<Node> {
        self.hosts[host].node.as_ref().expect("the node is running: restart it first")
    }

    /// Returns how many nodes the cluster has, running or not.
    #[must_use]
    pub fn len(&self) -> usize {
        self.hosts.len()
    }

    /// Returns whether the cluster has no nodes.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.hosts.is_empty()
    }

    /// Returns whether the node is running.
    #[must_use]
    pub fn is_running(&self, host: usize) -> bool {
        self.hosts[host].node.is_some()
    }

    /// Returns the id of a node.
    #[must_use]
    pub fn peer_id(&self, host: usize) -> PeerId {
        self.hosts[host].identity.peer_id()
    }

    /// Returns the disk of a node's consensus log, to add faults to it.
    #[must_use]
    pub fn log_disk(&self, host: usize) -> ForgetfulDisk {
        self.hosts[host].disks.log()
    }

    /// Returns the disk of a node's records, to add faults to it.
    #[must_use]
    pub fn store_disk(&self, host: usize) -> ForgetfulDisk {
        self.hosts[host].disks.store()
    }

    /// Crashes a node like a power cut: unsynced writes are lost.
    pub async fn crash(&mut self, host: usize) {
        self.crash_leaving(host, Unsynced::Lost).await;
    }

    /// Crashes a node. `unsynced` decides what happens to unsynced writes.
    pub async fn crash_leaving(&mut self, host: usize, unsynced: Unsynced) {
        self.cut_power(host, unsynced);
        if let Some(node) = self.hosts[host].take_node() {
            node.kill().await;
        }
    }

    /// Cuts the power of all nodes at the same time.
    pub async fn crash_all(&mut self, unsynced: Unsynced) {
        for host in 0..self.len() {
            self.cut_power(host, unsynced);
        }
        for host in 0..self.len() {
            if let Some(node) = self.hosts[host].take_node() {
                node.kill().await;
            }
        }
    }

    fn cut_power(&mut self, host: usize, unsynced: Unsynced) {
        // The node runs until it is killed, and would report that its disk has failed.
        if let Some(node) = &self.hosts[host].node {
            node.event_bus().close();
            note(format_args!("node {host} loses its power"));
        }
        self.network.cut(self.peer_id(host));
        self.hosts[host].disks.power_cut(unsynced);
    }

    /// Shuts a node down, as [`Netabase::shutdown`] does: a leader first hands its leadership over.
    ///
    /// # Errors
    /// The error of the node's shutdown.
    pub async fn stop(&mut self, host: usize) -> Result<()> {
        let Some(node) = self.hosts[host].take_node() else { return Ok(()) };
        let stopped = node.shut_down().await;
        self.network.cut(self.peer_id(host));
        stopped
    }

    /// Deletes a node's consensus log. The node must not be running.
    pub fn lose_log(&mut self, host: usize) {
        self.hosts[host].disks.lose_log();
    }

    /// Deletes a node's directory. The node must not be running.
    pub fn lose_directory(&mut self, host: usize) {
        self.hosts[host].disks = Disks::new();
    }

    /// Copies a node's directory. The node must not be running.
    #[must_use]
    pub fn copy_directory(&self, host: usize) -> DirectoryCopy {
        DirectoryCopy(self.hosts[host].disks.duplicate())
    }

    /// Replaces a node's directory by a copy, which may be an old one. The node must not be running.
    pub fn put_back(&mut self, host: usize, copy: DirectoryCopy) {
        self.hosts[host].disks = copy.0;
    }

    #[cfg(test)]
    pub(crate) fn disks(&self, host: usize) -> &Disks {
        &self.hosts[host].disks
    }

    /// Returns the replica of a running node.
    #[cfg(test)]
    pub(crate) fn replica(&self, host: usize) -> Arc<crate::consensus::Replica> {
        self.running(host).replica().expect("the node is running")
    }

    pub(crate) fn fabric(&self) -> &Fabric {
        self.network.fabric()
    }

    /// Starts a node again from its disks. Does nothing if it is running.
    ///
    /// # Errors
    /// The error of the node's start.
    pub async fn restart(&mut self, host: usize) -> Result<()> {
        self.restart_as(host, None).await
    }

    /// Starts a node again from its disks and fetches all its records again, as
    /// [`Start::rebuild`](crate::Start::rebuild) does.
    ///
    /// # Errors
    /// The error of the node's start.
    pub async fn rebuild(&mut self, host: usize) -> Result<()> {
        let metadata = NodeMetadata::read(&self.hosts[host].disks.mount())?;
        let round = metadata.map_or(1, |metadata| metadata.quarantine.unwrap_or(metadata.rebuilt + 1));
        self.restart_as(host, Some(round)).await?;
        self.running(host).readiness().rebuilt().await
    }

    async fn restart_as(&mut self, host: usize, rebuild: Option<u64>) -> Result<()> {
        if self.hosts[host].node.is_some() {
            return Ok(());
        }
        let node = self.prepare_start(host, rebuild).await?.await?;
        self.add_running(host, node);
        Ok(())
    }

    /// Keeps a node that has started. A simulation gets its events for the timeline.
    fn add_running(&mut self, host: usize, node: Arc<Node>) {
        if World::current().is_some() {
            note(format_args!("node {host} has started"));
            let mut events = node.event_bus().read();
            drop(crate::tasks::spawn(async move {
                while let Some(item) = std::future::poll_fn(|context| events.poll_next(context)).await {
                    match item {
                        ReadItem::Event(Event::Connected { .. } | Event::Disconnected { .. }) => {}
                        ReadItem::Event(Event::LeaderChanged { .. }) | ReadItem::Missed(_) => {}
                        ReadItem::Event(Event::MembersChanged { epoch, voters }) => {
                            note(format_args!("node {host}: epoch {epoch} with {} voters", voters.len()));
                        }
                        ReadItem::Event(event) => note(format_args!("node {host}: {event:?}")),
                    }
                }
            }));
        }
        self.hosts[host].origin = Some(Arc::clone(&node).into());
        self.hosts[host].node = Some(node);
    }

    /// Starts these nodes in parallel and waits for all. Founders without directories must start together.
    ///
    /// # Errors
    /// The first error of a start. The other nodes are running.
    pub async fn restart_together(&mut self, hosts: &[usize]) -> Result<()> {
        let mut starts = Vec::new();
        for &host in hosts {
            if self.hosts[host].node.is_none() {
                let start = self.prepare_start(host, None).await?;
                starts.push(async move { (host, start.await) });
            }
        }
        let mut result = Ok(());
        for (host, started) in futures::future::join_all(starts).await {
            match started {
                Ok(node) => self.add_running(host, node),
                Err(error) => result = result.and(Err(error)),
            }
        }
        result
    }

    /// Returns the start of a node, which runs on its machine.
    async fn prepare_start(
        &mut self,
        host: usize,
        rebuild: Option<u64>,
    ) -> Result<impl Future<Output = Result<Arc<Node>>> + use<S>> {
        let plan = self.backups.plan(None, Some(Default::default()), self.tuning.cluster.backup_delay)?;
        let node_parts =
            NodeParts { observers: RowObservers::of(plan.as_ref()), ..self.node_parts(host, rebuild).await? };
        Ok(self.hosts[host].machine.clone().run(async move {
            let node = Node::start(node_parts).await?;
            if let Some(plan) = plan {
                node.backups().start(plan, BackedUpNode::new(&node)).await?;
            }
            Ok(node)
        }))
    }

    /// Returns the arguments with which a node starts.
    async fn node_parts(&mut self, host: usize, rebuild: Option<u64>) -> Result<NodeParts> {
        let memory = self.tuning.memory(Some(self.memory_bytes), Limits::default(), &self.catalog)?;
        let volume = self.hosts[host].disks.mount().with_memory(memory);
        self.hosts[host].older_disks = self.hosts[host].disks.duplicate();
        let has_run = std::mem::replace(&mut self.hosts[host].has_run, true);
        let identity = self.hosts[host].identity.clone();
        let founders = self.known(self.hosts.iter().filter(|host| host.invite.is_none()));
        let mut bootstrap_options =
            BootstrapOptions { recall_wait: RECALL_WAIT, ..BootstrapOptions::founded(founders) };
        if let Some(invite) = &self.hosts[host].invite {
            let (temporary_networks, me, limit) =
                (self.network.temporary_networks(), identity.peer_id(), Limits::default().record_bytes());
            apply_invite(&mut bootstrap_options, &temporary_networks, invite, me, &self.catalog, limit, &volume)
                .await?;
            bootstrap_options.founders = Vec::new();
        } else if !has_run {
            // The founders have already agreed on the genesis configuration.
            bootstrap_options.admission =
                Some(Admission { genesis: self.genesis.clone(), peers: Vec::new(), applied: 0 });
        }
        Ok(NodeParts {
            catalog: self.catalog.clone(),
            steps: self.steps.steps.clone(),
            rehearsals: crate::machine::Rehearsals::Needed,
            identity,
            bootstrap_options,
            rebuild,
            volume: Arc::new(volume),
            network_source: self.network.network_source(self.peer_id(host), true),
            temporary_networks: self.network.temporary_networks(),
            announced: Vec::new(),
            store: self.store,
            limits: Limits::default(),
            network_limits: NetworkLimits::default(),
            tuning: self.tuning,
            client_rules: self.client_rules.clone(),
            is_open_to_clients: false,
            observers: RowObservers::default(),
            announces_recall_secret: true,
        })
    }

    /// Invites a new node through `inviter`, starts it, and waits until it has this role. Returns its index.
    ///
    /// # Errors
    /// The error of the invite or of the node's start.
    pub async fn join(&mut self, inviter: usize, role: Role) -> Result<usize> {
        let host = self.join_later(inviter, role).await?;
        self.restart(host).await?;
        self.running(host).readiness().joined(role).await?;
        Ok(host)
    }

    /// Invites a new node, which joins when [`restart`](Cluster::restart) starts it. Returns the index of the new node.
    ///
    /// # Errors
    /// The error of the invite.
    pub async fn join_later(&mut self, inviter: usize, role: Role) -> Result<usize> {
        let invite = self.running(inviter).membership().invite(role).await?;
        self.hosts.push(NodeHost::new(Some(invite)));
        Ok(self.hosts.len() - 1)
    }

    /// Starts a node again from its disks as a new cluster of one, as
    /// [`Start::recover_alone`](crate::Start::recover_alone) does. The node must not be running. The other nodes still
    /// belong to the old cluster.
    ///
    /// # Errors
    /// The error of the recovery or of the node's start.
    pub async fn recover_alone(&mut self, host: usize) -> Result<()> {
        let volume: Arc<dyn Volume> = Arc::new(self.hosts[host].disks.mount());
        let left = NodeMetadata::read(&*volume)?.map(|metadata| metadata.cluster().to_string()).unwrap_or_default();
        let temporary_networks = self.network.temporary_networks();
        leave_cluster(&volume, &self.hosts[host].identity, &self.catalog, self.store, &left, &temporary_networks)
            .await?;
        self.restart(host).await
    }

    /// Shuts all running nodes down, one after the other.
    ///
    /// # Errors
    /// The first error of a shutdown. The other nodes are shut down, too.
    pub async fn shutdown(mut self) -> Result<()> {
        let mut stopped = Ok(());
        for host in &mut self.hosts {
            if let Some(node) = host.take_node() {
                stopped = stopped.and(node.shut_down().await);
            }
        }
        stopped
    }
}

#[cfg(test)]
mod tests;
