//! A node of a private network. It has no cluster, and exchanges its records with all nodes that have the same key.
//!
//! Invariants:
//! - Every owner of the `PrivateNode` can stop it. It stops by itself when its last owner drops it.
//! - When a shutdown returns, another node can open the directory.

use std::sync::{Arc, Mutex, PoisonError, RwLock};

use libp2p::{Multiaddr, PeerId};
use tokio::sync::{mpsc, oneshot};

use super::node_events::publish_refusals;
use super::options::Limits;
use super::{eventual, space, twin};
use crate::cluster::Event;
use crate::command::RECORD_BYTES_CEILING;
use crate::directory::{Disk, wait_until_closed};
use crate::error::{Error, Result};
use crate::event::{EventBus, Hub};
use crate::eventual::{EventualThreads, ExchangedRecords, MESSAGE_BYTES_MAX, Peers};
#[cfg(feature = "dht")]
use crate::network::Publisher;
use crate::network::{
    self, ClusterId, Identity, Network, NetworkConfig, NetworkEvent, NetworkKey, NetworkLimits, Sockets,
};
use crate::schema::Catalog;
use crate::storage::DiskFullPolicy;
use crate::tasks;

/// The configuration and the dependencies of the node.
#[derive(Debug)]
pub(crate) struct PrivateNodeParts {
    /// Has eventually consistent record types only.
    pub(crate) catalog: Catalog,
    pub(crate) identity: Identity,
    pub(crate) key: NetworkKey,
    pub(crate) listen: Vec<Multiaddr>,
    pub(crate) peers: Vec<(PeerId, Vec<Multiaddr>)>,
    pub(crate) sockets: Sockets,
    pub(crate) disk: Arc<dyn Disk>,
    pub(crate) limits: Limits,
    pub(crate) network_limits: NetworkLimits,
}

/// A running node.
#[derive(Debug)]
pub(crate) struct PrivateNode {
    pub(crate) peer_id: PeerId,
    /// The id of the private network.
    pub(crate) network_id: ClusterId,
    /// Signs what the nodes of the network publish.
    #[cfg(feature = "dht")]
    pub(crate) publisher: Publisher,
    pub(crate) catalog: Catalog,
    pub(crate) record_bytes_max: usize,
    pub(crate) network: Network,
    /// Closed when the node's thread ends.
    pub(crate) event_bus: Arc<EventBus<Event>>,
    /// Delivers changes to watchers; closed when the node's thread ends.
    pub(crate) hub: Arc<Hub>,
    /// The id of the log that numbers the changes.
    pub(crate) copy: ClusterId,
    /// `None` after shutdown.
    exchanged: RwLock<Option<ExchangedRecords>>,
    /// Reports when the files are closed.
    disk_full_policy: Arc<DiskFullPolicy>,
    /// The node stops when this is dropped.
    running: Mutex<Option<oneshot::Sender<()>>>,
}

impl PrivateNode {
    /// Starts the node. Returns when its records are open and its network listens.
    pub(crate) async fn start(parts: PrivateNodeParts) -> Result<Arc<PrivateNode>> {
        let PrivateNodeParts { catalog, identity, key, disk, limits, .. } = &parts;
        let (peer_id, network_id) = (identity.peer_id(), key.network_id());
        #[cfg(feature = "dht")]
        let publisher = Publisher::from_secret(key.publisher_secret());
        let (catalog, record_bytes_max) = (catalog.clone(), limits.record_bytes());
        let disk_full_policy = disk.disk_full_policy();
        let event_bus = EventBus::new();
        let (ready, started) = oneshot::channel();
        let (stop, stopped) = oneshot::channel();
        let bus = Arc::clone(&event_bus);
        tasks::spawn_thread("netabase-node", async move || {
            run(parts, network_id, ready, stopped, &bus).await;
            bus.close();
        })?;
        let (network, exchanged) = started.await.map_err(|_| Error::ShutDown)??;
        Ok(Arc::new(PrivateNode {
            peer_id,
            network_id,
            #[cfg(feature = "dht")]
            publisher,
            catalog,
            record_bytes_max,
            network,
            event_bus,
            hub: Arc::clone(exchanged.records.hub()),
            copy: exchanged.records.copy(),
            exchanged: RwLock::new(Some(exchanged)),
            disk_full_policy,
            running: Mutex::new(Some(stop)),
        }))
    }

    pub(crate) fn exchanged(&self) -> Result<ExchangedRecords> {
        self.exchanged.read().unwrap_or_else(PoisonError::into_inner).clone().ok_or(Error::ShutDown)
    }

    /// Stops the node. Resolves when its files are closed.
    pub(crate) async fn shut_down(&self) {
        // Dropping the sender stops the thread.
        drop(self.running.lock().unwrap_or_else(PoisonError::into_inner).take());
        drop(self.exchanged.write().unwrap_or_else(PoisonError::into_inner).take());
        wait_until_closed(&self.disk_full_policy).await;
    }
}

type Started = Result<(Network, ExchangedRecords)>;

async fn run(
    parts: PrivateNodeParts,
    network_id: ClusterId,
    ready: oneshot::Sender<Started>,
    stopped: oneshot::Receiver<()>,
    event_bus: &Arc<EventBus<Event>>,
) {
    let disk = Arc::clone(&parts.disk);
    match open(parts, network_id, event_bus).await {
        Ok((network, events, threads)) => {
            tasks::spawn_local(publish_refusals(network.clone(), Arc::clone(event_bus)));
            tasks::spawn_local(space::watch(Arc::clone(&disk), |_| (), Arc::clone(event_bus)));
            let _ = ready.send(Ok((network, threads.records().clone())));
            tokio::select! {
                biased;
                _ = stopped => {}
                () = publish_connections(events, event_bus) => {}
            }
            eventual::close(threads, &*disk).await;
        }
        Err(error) => {
            // Close the directory first: the caller may try again as soon as it receives the error.
            drop(disk);
            let _ = ready.send(Err(error));
        }
    }
}

async fn open(
    parts: PrivateNodeParts,
    network_id: ClusterId,
    event_bus: &Arc<EventBus<Event>>,
) -> Result<(Network, mpsc::Receiver<NetworkEvent>, EventualThreads)> {
    let PrivateNodeParts { catalog, identity, key, listen, peers, sockets, disk, network_limits, .. } = parts;
    twin::check(identity.peer_id(), &key, &peers, &listen).await?;
    let config = NetworkConfig {
        keypair: identity.keypair().clone(),
        listen,
        peers,
        key: Some(key),
        limits: NetworkLimits { sync_bytes_max: MESSAGE_BYTES_MAX, ..network_limits },
        sockets,
    };
    let (network, events, driver) = network::start(config).await?;
    let threads = eventual::open(disk, (catalog, RECORD_BYTES_CEILING), network_id, &network, Peers::all(), event_bus)?;
    tasks::spawn_local(driver);
    Ok((network, events, threads))
}

/// Publishes which peers connect and disconnect.
async fn publish_connections(mut events: mpsc::Receiver<NetworkEvent>, event_bus: &EventBus<Event>) {
    while let Some(event) = events.recv().await {
        match event {
            NetworkEvent::Connected(peer) => event_bus.publish(&Event::Connected { peer }),
            NetworkEvent::Disconnected(peer) => event_bus.publish(&Event::Disconnected { peer }),
            NetworkEvent::Request(request) => request.reply.refuse("this node has no cluster"),
        }
    }
}
