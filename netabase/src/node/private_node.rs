//! A node of a private network. It has no cluster, and exchanges its records with all nodes that have the same key.
//!
//! Invariants:
//! - Every owner of the `PrivateNode` can stop it. It stops by itself when its last owner drops it.
//! - When a shutdown returns, another node can open the directory.

use std::sync::{Arc, Mutex, PoisonError};

use libp2p::{Multiaddr, PeerId};
use tokio::sync::{mpsc, oneshot};

use super::node_events::publish_refusals;
use super::options::Limits;
use super::{space, twin};
use crate::cluster::{Event, NetworkSource};
use crate::command::RECORD_BYTES_CEILING;
use crate::directory::Disk;
use crate::error::{Error, Result};
use crate::event::EventBus;
use crate::eventual::{EventualParts, EventualStore, MESSAGE_BYTES_MAX, Peers, StopOnDrop};
#[cfg(feature = "dht")]
use crate::network::Publisher;
use crate::network::{ClusterId, Identity, Network, NetworkEvent, NetworkKey, NetworkLimits};
use crate::schema::Catalog;
use crate::tasks;

/// The configuration and the dependencies of the node.
#[derive(Debug)]
pub(crate) struct PrivateNodeParts {
    /// Has eventually consistent record types only.
    pub(crate) catalog: Catalog,
    pub(crate) identity: Identity,
    pub(crate) key: NetworkKey,
    pub(crate) peers: Vec<(PeerId, Vec<Multiaddr>)>,
    pub(crate) network_source: NetworkSource,
    pub(crate) disk: Arc<dyn Disk>,
    pub(crate) limits: Limits,
    pub(crate) network_limits: NetworkLimits,
}

/// A running node.
#[derive(Debug)]
pub(crate) struct PrivateNode {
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
    pub(crate) eventual: Arc<EventualStore>,
    /// The node stops when this is dropped.
    running: Mutex<Option<oneshot::Sender<()>>>,
}

impl PrivateNode {
    /// Starts the node. Returns when its records are open and its network listens.
    pub(crate) async fn start(parts: PrivateNodeParts) -> Result<Arc<PrivateNode>> {
        let PrivateNodeParts { catalog, key, limits, .. } = &parts;
        let network_id = key.network_id();
        #[cfg(feature = "dht")]
        let publisher = Publisher::from_secret(key.publisher_secret());
        let (catalog, record_bytes_max) = (catalog.clone(), limits.record_bytes());
        let event_bus = EventBus::new();
        let (ready, started) = oneshot::channel();
        let (stop, stopped) = oneshot::channel();
        let bus = Arc::clone(&event_bus);
        tasks::spawn_thread("netabase-node", async move || {
            run(parts, network_id, ready, stopped, &bus).await;
            bus.close();
        })?;
        let (network, eventual) = started.await.map_err(|_| Error::ShutDown)??;
        Ok(Arc::new(PrivateNode {
            network_id,
            #[cfg(feature = "dht")]
            publisher,
            catalog,
            record_bytes_max,
            network,
            event_bus,
            eventual,
            running: Mutex::new(Some(stop)),
        }))
    }

    /// Stops the node. Resolves when its files are closed.
    pub(crate) async fn shut_down(&self) {
        // Dropping the sender stops the thread.
        drop(self.running.lock().unwrap_or_else(PoisonError::into_inner).take());
        self.eventual.close().await;
    }
}

type Started = Result<(Network, Arc<EventualStore>)>;

async fn run(
    parts: PrivateNodeParts,
    network_id: ClusterId,
    ready: oneshot::Sender<Started>,
    stopped: oneshot::Receiver<()>,
    event_bus: &Arc<EventBus<Event>>,
) {
    let disk = Arc::clone(&parts.disk);
    match open(parts, network_id, event_bus).await {
        Ok((network, events, eventual)) => {
            let eventual = StopOnDrop(eventual);
            tasks::spawn_local(publish_refusals(network.clone(), Arc::clone(event_bus)));
            tasks::spawn_local(space::watch(disk, |_| (), Arc::clone(event_bus)));
            let _ = ready.send(Ok((network, Arc::clone(&eventual.0))));
            tokio::select! {
                biased;
                _ = stopped => {}
                () = publish_connections(events, event_bus) => {}
            }
            eventual.0.stop().await;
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
) -> Result<(Network, mpsc::Receiver<NetworkEvent>, Arc<EventualStore>)> {
    let PrivateNodeParts { catalog, identity, key, peers, network_source, disk, network_limits, .. } = parts;
    if let NetworkSource::Sockets { listen, .. } = &network_source {
        twin::check(identity.peer_id(), &key, &peers, listen).await?;
    }
    let limits = NetworkLimits { sync_bytes_max: MESSAGE_BYTES_MAX, ..network_limits };
    let (network, events, driver) = network_source.start(&identity, peers, Some(key), limits).await?;
    let eventual = EventualStore::open(EventualParts {
        cluster: network_id,
        catalog,
        record_bytes_max: RECORD_BYTES_CEILING,
        engine: disk.open_eventual_store()?,
        disk,
        network: network.clone(),
        peers: Peers::all(),
        event_bus: Arc::clone(event_bus),
    })?;
    tasks::spawn_local(driver);
    Ok((network, events, eventual))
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
