//! A node of a private network. It has no cluster, and exchanges its records with all nodes that have the same key.
//!
//! Invariants:
//! - Every owner of the `PrivateNode` can stop it. It stops by itself when its last owner drops it.
//! - When a shutdown returns, another node can open the directory.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use libp2p::{Multiaddr, PeerId};
use tokio::sync::{mpsc, oneshot};

use super::damage::{DamageReports, scrub_eventual, watch_files};
use super::node_events::publish_refusals;
use super::options::Limits;
use super::{space, twin};
use crate::cluster::{Event, NetworkSource};
use crate::command::RECORD_BYTES_CEILING;
use crate::directory::Disk;
use crate::error::{Error, Result};
use crate::event::EventBus;
use crate::eventual::{EventualParts, EventualStore, MESSAGE_BYTES_MAX, Peers, StopOnDrop};
use crate::memory::{Memory, Part};
use crate::network::NetworkLimitsInternal as _;
#[cfg(feature = "dht")]
use crate::network::Publisher;
use crate::network::{Channel, NetworkKeyInternal as _};
use crate::network::{ClusterId, Identity, Network, NetworkEvent, NetworkKey, NetworkLimits};
use crate::schema::Catalog;
use crate::storage::PruningRule;
use crate::sync::lock;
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
    pub(crate) scrub_interval: Duration,
    pub(crate) history: PruningRule,
    #[cfg(feature = "paxos")]
    pub(crate) observers: crate::backup::RowObservers,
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
    pub(crate) memory: Memory,
    pub(crate) network: Network,
    /// Closed when the node's thread ends.
    pub(crate) event_bus: Arc<EventBus<Event>>,
    pub(crate) eventual: Arc<EventualStore>,
    pub(crate) damage: Arc<DamageReports>,
    #[cfg(feature = "paxos")]
    pub(crate) backups: crate::backup::ScheduledBackups,
    #[cfg(feature = "paxos")]
    pub(super) disk: std::sync::Weak<dyn Disk>,
    /// The node stops when this is dropped.
    running: Mutex<Option<oneshot::Sender<()>>>,
}

impl PrivateNode {
    /// Starts the node. Returns when its records are open and its network listens.
    pub(crate) async fn start(parts: PrivateNodeParts) -> Result<Arc<PrivateNode>> {
        let (ready, started) = oneshot::channel();
        tasks::spawn_thread("netabase-node", async move || {
            let event_bus = EventBus::new();
            run(parts, ready, &event_bus).await;
            event_bus.close();
        })?;
        started.await.map_err(|_| Error::ShutDown)?.map(Arc::new)
    }

    /// Stops the node. Resolves when its files are closed.
    pub(crate) async fn shut_down(&self) -> Result<()> {
        #[cfg(feature = "paxos")]
        self.backups.stop().await;
        // Dropping the sender stops the thread.
        drop(lock(&self.running).take());
        self.eventual.close().await;
        #[cfg(feature = "paxos")]
        self.backups.close().await?;
        Ok(())
    }
}

async fn run(parts: PrivateNodeParts, ready: oneshot::Sender<Result<PrivateNode>>, event_bus: &Arc<EventBus<Event>>) {
    let (stop, stopped) = oneshot::channel();
    // After an error, the directory is closed: the caller may try again as soon as it receives the error.
    let (node, events) = match open(parts, stop, event_bus).await {
        Ok(opened) => opened,
        Err(error) => return drop(ready.send(Err(error))),
    };
    let eventual = StopOnDrop(Arc::clone(&node.eventual));
    let _ = ready.send(Ok(node));
    tokio::select! {
        biased;
        _ = stopped => {}
        () = publish_connections(events, &eventual.0, event_bus) => {}
    }
    eventual.0.stop().await;
}

/// Opens the network and the records, and starts the tasks of the node.
async fn open(
    parts: PrivateNodeParts,
    stop: oneshot::Sender<()>,
    event_bus: &Arc<EventBus<Event>>,
) -> Result<(PrivateNode, mpsc::Receiver<NetworkEvent>)> {
    let PrivateNodeParts {
        catalog,
        identity,
        key,
        peers,
        network_source,
        disk,
        limits,
        network_limits,
        scrub_interval,
        history,
        #[cfg(feature = "paxos")]
        observers,
    } = parts;
    if let NetworkSource::Sockets { listen, .. } = &network_source {
        twin::check(identity.peer_id(), &key, &peers, listen).await?;
    }
    let network_limits = network_limits.with_payload_bytes_max(Channel::Sync, MESSAGE_BYTES_MAX);
    let network_limits = network_limits.with_queue_bytes_max(disk.memory().budget().bytes_of(Part::Queues));
    let (network, events, driver) = network_source.start(&identity, peers, Some(key.clone()), network_limits).await?;
    let eventual = EventualStore::open(EventualParts {
        cluster: key.network_id(),
        catalog: catalog.clone(),
        record_bytes_max: RECORD_BYTES_CEILING,
        engine: disk.open_eventual_store()?,
        history,
        history_room: crate::storage::SharedRoom::default(),
        #[cfg(feature = "paxos")]
        observer: observers.eventual,
        #[cfg(not(feature = "paxos"))]
        observer: None,
        memory: disk.memory().clone(),
        disk: Arc::clone(&disk),
        network: network.clone(),
        peers: Peers::of_private_network(),
        event_bus: Arc::clone(event_bus) as _,
    })?;
    tasks::spawn_local(driver);
    tasks::spawn_local(publish_refusals(network.clone(), Arc::clone(event_bus)));
    tasks::spawn_local(space::watch(
        Arc::clone(&disk),
        |free| free < crate::directory::LOW_WATER_BYTES,
        Arc::clone(event_bus),
    ));
    let damage = DamageReports::new(event_bus);
    scrub_eventual(&eventual.exchanged()?.records, scrub_interval, Arc::clone(&damage));
    watch_files(&*disk, scrub_interval, Arc::clone(&damage));
    let node = PrivateNode {
        memory: disk.memory().clone(),
        damage,
        network_id: key.network_id(),
        #[cfg(feature = "dht")]
        publisher: Publisher::from_secret(key.publisher_secret()),
        catalog,
        record_bytes_max: limits.record_bytes(),
        network,
        event_bus: Arc::clone(event_bus),
        eventual,
        #[cfg(feature = "paxos")]
        backups: Default::default(),
        #[cfg(feature = "paxos")]
        disk: Arc::downgrade(&disk),
        running: Mutex::new(Some(stop)),
    };
    Ok((node, events))
}

/// Publishes which peers connect and disconnect. A new connection also starts a comparison.
async fn publish_connections(
    mut events: mpsc::Receiver<NetworkEvent>,
    eventual: &EventualStore,
    event_bus: &EventBus<Event>,
) {
    while let Some(event) = events.recv().await {
        match event {
            NetworkEvent::Connected(peer) => {
                if let Ok(exchanged) = eventual.exchanged() {
                    exchanged.on_connected(peer);
                }
                event_bus.publish(&Event::Connected { peer });
            }
            NetworkEvent::Disconnected(peer) => event_bus.publish(&Event::Disconnected { peer }),
            NetworkEvent::Request(request) => request.reply.refuse("this node has no cluster"),
        }
    }
}
