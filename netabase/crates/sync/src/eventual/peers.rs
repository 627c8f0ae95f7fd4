//! The peers with which this node exchanges records, and how much of its writes the other nodes have.
//!
//! In a cluster, these are the other nodes, and the clients that keep a copy. A client has to ask first. Then it gets all new
//! writes, and this node fetches those that the client has made without a connection.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use libp2p::PeerId;

use super::full_copy::FullCopy;
use super::gossip::Gossip;
use super::row::Vector;
use crate::network::Network;
use crate::sync::lock;
use crate::tasks::time::Instant;

/// The maximum number of peers that are remembered: a private network may have had many.
const PEERS_MAX: usize = 1_024;
const ALONE_INTERVAL: Duration = Duration::from_secs(8);

/// The members of a cluster that have a copy of all records.
pub trait ClusterNodes: Debug + Send + Sync {
    fn contains(&self, peer: PeerId) -> bool;
    fn list(&self) -> Vec<PeerId>;
    /// Whether this peer is a client that may write.
    fn has_client(&self, peer: PeerId) -> bool;
}

#[derive(Debug)]
pub struct Peers {
    /// `None` if this node exchanges records with every connected peer.
    cluster: Option<Arc<dyn ClusterNodes>>,
    /// Whether clients of the cluster may keep a copy.
    clients_may_copy: bool,
    /// The clients that have asked for records and are connected.
    clients: Mutex<BTreeSet<PeerId>>,
    /// For each peer, how many of this node's writes it had when it last asked for more.
    received: Mutex<BTreeMap<PeerId, u64>>,
    /// For each node, a time up to which this one has all its writes.
    fetched: Mutex<BTreeMap<PeerId, Instant>>,
    pub(super) full_copy: Option<FullCopy>,
    /// Only in a private network.
    pub(super) gossip: Option<Gossip>,
    started: Instant,
}

impl Peers {
    /// Exchanges records with all other nodes of the cluster, and with clients that keep a copy.
    pub fn of_cluster(cluster: Arc<dyn ClusterNodes>, clients_may_copy: bool) -> Self {
        Peers { cluster: Some(cluster), clients_may_copy, ..Peers::all() }
    }

    /// Exchanges records with all connected peers: in a private network they have the key, and a client connects only to
    /// members.
    pub fn all() -> Self {
        Peers {
            cluster: None,
            clients_may_copy: false,
            clients: Mutex::default(),
            received: Mutex::default(),
            fetched: Mutex::default(),
            full_copy: None,
            gossip: None,
            started: Instant::now(),
        }
    }

    /// For a node of a private network.
    pub fn of_private_network() -> Self {
        Peers { gossip: Some(Gossip::default()), ..Peers::all() }
    }

    /// For a client with a copy of all records.
    pub fn of_full_copy() -> Self {
        Peers { full_copy: Some(FullCopy::default()), ..Peers::all() }
    }

    /// Whether this node is a member of a cluster.
    pub(super) fn is_cluster(&self) -> bool {
        self.cluster.is_some()
    }

    /// Returns the interval for regular work with peers. The only node of a cluster has none of that while nobody is connected.
    pub(super) fn interval(&self, usual: Duration, network: &Network) -> Duration {
        if self.is_alone(network) && self.started.elapsed() >= ALONE_INTERVAL { ALONE_INTERVAL } else { usual }
    }

    /// Whether this is the only node of a cluster, and has no connection to another one or to a client with a copy.
    pub(super) fn is_alone(&self, network: &Network) -> bool {
        let is_only_node = |cluster: &Arc<dyn ClusterNodes>| cluster.list().iter().all(|it| *it == network.peer_id());
        self.cluster.as_ref().is_some_and(is_only_node)
            && network.connected_peers().is_empty()
            && lock(&self.clients).is_empty()
    }

    /// Whether this peer may exchange records with this node.
    pub(super) fn contains(&self, peer: PeerId) -> bool {
        self.is_node(peer) || self.is_client(peer)
    }

    fn is_node(&self, peer: PeerId) -> bool {
        self.cluster.as_ref().is_none_or(|cluster| cluster.contains(peer))
    }

    /// Whether this peer is a client that may keep a copy.
    pub(super) fn is_client(&self, peer: PeerId) -> bool {
        self.clients_may_copy && self.cluster.as_ref().is_some_and(|cluster| cluster.has_client(peer))
    }

    /// Returns the connected nodes.
    pub(super) fn connected(&self, network: &Network) -> Vec<PeerId> {
        let mut connected = network.connected_peers();
        connected.retain(|peer| self.is_node(*peer));
        // The order must stay the same, since the peers are asked in turn.
        connected.sort_unstable();
        connected
    }

    /// Returns the connected nodes, and the connected clients with a copy.
    pub(super) fn receivers(&self, network: &Network) -> Vec<PeerId> {
        let mut clients = lock(&self.clients);
        clients.retain(|client| network.is_connected(*client) && self.is_client(*client));
        self.connected(network).into_iter().chain(clients.iter().copied()).collect()
    }

    /// Records that a peer has asked for records, so a client with a copy gets new ones.
    pub(super) fn note_request(&self, peer: PeerId) {
        if self.is_client(peer) {
            lock(&self.clients).insert(peer);
        }
    }

    pub(super) fn note_fetched(&self, peer: PeerId, began: Instant, network: &Network) {
        self.full_copy.iter().for_each(|copy| copy.on_fetched(began));
        let mut fetched = lock(&self.fetched);
        fetched.retain(|peer, _| network.is_connected(*peer));
        fetched.extend(self.is_node(peer).then_some((peer, began)));
    }

    pub(super) fn fetched_at(&self, peer: PeerId) -> Option<Instant> {
        lock(&self.fetched).get(&peer).copied()
    }

    pub(super) fn are_fetched(&self, since: Instant, network: &Network) -> bool {
        self.connected(network).iter().all(|peer| lock(&self.fetched).get(peer) >= Some(&since))
    }

    /// Records how many writes of this node another node has.
    pub(super) fn note_received(&self, peer: PeerId, writes: u64) {
        if !self.is_node(peer) {
            return;
        }
        let mut received = lock(&self.received);
        received.insert(peer, writes);
        if received.len() > PEERS_MAX {
            received.pop_first();
        }
    }

    /// Returns the peers, and for each one how many of the writes in `own` it lacked when it last fetched. `None` if it
    /// has not fetched since this node started.
    pub(super) fn missing(&self, own_vector: &Vector, network: &Network) -> BTreeMap<PeerId, Option<u64>> {
        let (received, writes) = (lock(&self.received), own_vector.count());
        let known: Vec<PeerId> = match &self.cluster {
            Some(cluster) => cluster.list(),
            None => network.connected_peers().into_iter().chain(received.keys().copied()).collect(),
        };
        let others = known.into_iter().filter(|peer| *peer != network.peer_id());
        others.map(|peer| (peer, received.get(&peer).map(|received| writes.saturating_sub(*received)))).collect()
    }

    pub(super) fn received_by(&self, peer: PeerId) -> u64 {
        lock(&self.received).get(&peer).copied().unwrap_or(0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A cluster with one node and one client that may write.
    #[derive(Debug)]
    struct TwoMembers {
        node: PeerId,
        client: PeerId,
    }

    impl ClusterNodes for TwoMembers {
        fn contains(&self, peer: PeerId) -> bool {
            peer == self.node
        }

        fn list(&self) -> Vec<PeerId> {
            vec![self.node]
        }

        fn has_client(&self, peer: PeerId) -> bool {
            peer == self.client
        }
    }

    #[test]
    fn records_are_exchanged_with_clients_only_if_there_are_no_rules_for_them() {
        let [node, client, stranger] = [(); 3].map(|()| PeerId::random());
        for clients_may_copy in [true, false] {
            let peers = Peers::of_cluster(Arc::new(TwoMembers { node, client }), clients_may_copy);
            assert!(peers.contains(node) && !peers.contains(stranger));
            assert_eq!(peers.contains(client), clients_may_copy);
        }
    }
}
