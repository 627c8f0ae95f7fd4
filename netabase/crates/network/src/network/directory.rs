//! The peers that may connect, and their connections. Shared by the handle, the behaviour and the driver.
//!
//! The handle puts a request directly into the queue of the connection that will write it. That avoids a detour through
//! the task of the swarm. A connection is listed from the moment it is established until it is closed.

mod outbound;
mod peer_table;

#[cfg(not(target_family = "wasm"))]
use std::sync::OnceLock;
use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard},
    time::Duration,
};

use bytes::Bytes;
use libp2p::{Multiaddr, PeerId, swarm::ConnectionId};
use tokio::sync::{Notify, mpsc, oneshot, watch};

pub(super) use self::outbound::{OutboundQueues, OutboundReceivers, Outgoing};
pub(super) use self::peer_table::Dismissed;
use self::peer_table::PeerTable;
use super::peer_limits::{AllowedPeers, RestrictedPeers};
use super::{
    estimate::LinkMeter,
    handle::{RequestError, RequestResult, Transport},
    handshakes::OpenHandshakes,
    inbound::{NetworkEvent, Routes},
    limits::NetworkLimits,
    peer_limits::{Access, PeerLimits},
    protocol::Channel,
    reachability::{AddressError, DialFailure, DialResults, PeerConnection},
    refused::{RefusalCounters, RefusalReason},
    strangers::StrangerLimits,
    transfer::NewTransfers,
};
use crate::network::NetworkLimitsInternal as _;
use crate::sync::lock;
use crate::tasks::time::{self, Instant};

/// After this long and two round trips without an answer from a peer, a new connection to it is opened next to the old one. After a network
/// cut the kernel retransmits at growing intervals, so the old connection may stay silent for as long again as the cut
/// lasted.
const SILENCE_MAX: Duration = Duration::from_secs(2);

/// The state of an allowed peer.
#[derive(Debug)]
struct Peer {
    /// Oldest first. Requests use the newest: an older connection may have died unnoticed.
    connections: Vec<(ConnectionId, OutboundQueues)>,
    peer_limits: Arc<PeerLimits>,
    /// The time of the first timeout since the last answer; `None` if the peer answers.
    silent_since: Mutex<Option<Instant>>,
    meter: Arc<Mutex<LinkMeter>>,
}

impl Peer {
    fn new(limits: &NetworkLimits, access: Access) -> Self {
        let peer_limits = PeerLimits::new(limits, access, Instant::now());
        Peer { connections: Vec::new(), peer_limits, silent_since: Mutex::default(), meter: Arc::default() }
    }

    fn newest_open(&self) -> Option<&(ConnectionId, OutboundQueues)> {
        self.connections.iter().rev().find(|(_, outbound)| outbound.carries_requests())
    }

    /// Returns why this peer does not count as connected, although it has a connection.
    fn protocol_error(&self) -> Option<AddressError> {
        if self.newest_open().is_some() {
            return None;
        }
        let address = self.connections.iter().find_map(|(_, outbound)| outbound.other_protocol_at.as_ref())?;
        Some(AddressError::new(address, DialFailure::OtherProtocol))
    }

    fn is_silent(&self, now: Instant) -> bool {
        let silence_max = SILENCE_MAX + lock(&self.meter).estimate().round_trips(2);
        let is_old = |at: Instant| now.saturating_duration_since(at) >= silence_max;
        // Requests use this connection. Another one that works must not hide that it is dead.
        let moved_at = self.newest_open().and_then(|(_, outbound)| outbound.transfer.moved_at());
        lock(&self.silent_since).is_some_and(is_old) && moved_at.is_none_or(is_old)
    }

    /// All connections count, since they share the link.
    fn moved_at(&self) -> Option<Instant> {
        self.connections.iter().filter_map(|(_, outbound)| outbound.transfer.moved_at()).max()
    }
}

#[derive(Debug)]
pub(super) struct Directory {
    pub(super) limits: NetworkLimits,
    /// Whether every peer may connect whose handshake succeeds: it has the key of this private network.
    pub(super) is_private: bool,
    /// Allowed peers only: a stranger leaves no entry.
    peers: RwLock<PeerTable>,
    pub(super) has_dismissed: Notify,
    /// The runtime that serves clients.
    #[cfg(not(target_family = "wasm"))]
    pub(super) client_runtime: OnceLock<tokio::runtime::Handle>,
    /// The latest list of allowed peers, for the driver.
    allowed_peers: watch::Sender<AllowedPeers>,
    /// The addresses that the program has added, for the driver.
    added_addresses: watch::Sender<Vec<(PeerId, Multiaddr)>>,
    /// Each notification ends all connections and dials.
    pub(super) is_paused: watch::Sender<bool>,
    /// Ends a long pause between dials.
    pub(super) needs_connection: Notify,
    listen_addresses: RwLock<Vec<Multiaddr>>,
    refusals: RefusalCounters,
    pub(super) strangers: StrangerLimits,
    pub(super) new_transfers: Arc<NewTransfers>,
    pub(super) handshakes: Arc<OpenHandshakes>,
    pub(super) routes: Arc<Routes>,
    pub(super) dial_results: DialResults,
}

impl Directory {
    pub(super) fn new(limits: NetworkLimits, is_private: bool, allowed: impl IntoIterator<Item = PeerId>) -> Arc<Self> {
        let mut peers = PeerTable::default();
        allowed.into_iter().for_each(|id| peers.allow(id, Access::Node, &limits));
        Arc::new(Directory {
            limits,
            is_private,
            peers: RwLock::new(peers),
            has_dismissed: Notify::new(),
            #[cfg(not(target_family = "wasm"))]
            client_runtime: OnceLock::new(),
            allowed_peers: watch::Sender::new(Vec::new()),
            added_addresses: watch::Sender::default(),
            is_paused: watch::Sender::default(),
            needs_connection: Notify::new(),
            listen_addresses: RwLock::default(),
            refusals: RefusalCounters::default(),
            strangers: StrangerLimits::new(limits.strangers_per_second_max, Instant::now()),
            new_transfers: Arc::default(),
            handshakes: Arc::default(),
            routes: Arc::default(),
            dial_results: DialResults::default(),
        })
    }

    /// Returns a receiver for the lists of allowed peers that are set after this call.
    pub(super) fn subscribe_allowed_peers(&self) -> watch::Receiver<AllowedPeers> {
        self.allowed_peers.subscribe()
    }

    /// Returns a receiver for the addresses that the program adds.
    pub(super) fn subscribe_added_addresses(&self) -> watch::Receiver<Vec<(PeerId, Multiaddr)>> {
        self.added_addresses.subscribe()
    }

    /// Returns the limits of a peer that has connected; `None` for a stranger.
    pub(super) fn admit(&self, peer: PeerId) -> Option<Arc<PeerLimits>> {
        if self.is_private && self.peer_limits(peer).is_none() {
            self.peers_mut().allow(peer, Access::Node, &self.limits);
        }
        self.peer_limits(peer)
    }

    /// Removes a peer that is not connected.
    pub(super) fn forget(&self, peer: PeerId) {
        let mut peers = self.peers_mut();
        if peers.get(&peer).is_some_and(|state| state.connections.is_empty()) {
            peers.remove(&peer);
        }
    }

    pub(super) fn nodes(&self) -> Vec<PeerId> {
        self.peers().nodes().collect()
    }

    pub(super) fn take_dismissed(&self) -> Vec<Dismissed> {
        self.peers_mut().take_dismissed()
    }

    /// Returns the limits of the peer; `None` for a stranger.
    pub(super) fn peer_limits(&self, peer: PeerId) -> Option<Arc<PeerLimits>> {
        self.peers().get(&peer).map(|peer| Arc::clone(&peer.peer_limits))
    }

    /// Counts the peers that are not nodes.
    pub(super) fn count_restricted<'a>(&self, peers: impl Iterator<Item = &'a PeerId>) -> usize {
        let known = self.peers();
        peers.filter(|peer| known.get(peer).is_none_or(|peer| !peer.peer_limits.is_node())).count()
    }

    pub(super) fn add_connection(&self, peer: PeerId, connection: ConnectionId, outbound: OutboundQueues) {
        if let Some(peer) = self.peers_mut().get_mut(&peer) {
            peer.connections.push((connection, outbound));
        }
    }

    pub(super) fn remove_connection(&self, peer: PeerId, connection: ConnectionId) {
        if let Some(peer) = self.peers_mut().get_mut(&peer) {
            peer.connections.retain(|(id, _)| *id != connection);
        }
    }

    pub(super) fn remove_connections(&self) {
        self.peers_mut().remove_connections();
    }

    /// Records that the program at the other end of this connection has another protocol number.
    pub(super) fn set_other_protocol(&self, peer: PeerId, connection: ConnectionId, address: Multiaddr) {
        if let Some(peer) = self.peers_mut().get_mut(&peer)
            && let Some((_, outbound)) = peer.connections.iter_mut().find(|(id, _)| *id == connection)
        {
            outbound.other_protocol_at = Some(address);
        }
    }

    /// Unlike `is_connected`, this counts the connections to a program with another protocol number.
    pub(super) fn has_connection(&self, peer: PeerId) -> bool {
        self.peers().get(&peer).is_some_and(|peer| peer.connections.iter().any(|(_, outbound)| outbound.is_open()))
    }

    /// Returns the connection that carries the requests to the peer.
    pub(super) fn newest_connection(&self, peer: PeerId) -> Option<ConnectionId> {
        self.peers().get(&peer)?.newest_open().map(|(id, _)| *id)
    }

    pub(super) fn is_open(&self, peer: PeerId, connection: ConnectionId) -> bool {
        let is_this =
            |(id, outbound): &(ConnectionId, OutboundQueues)| *id == connection && outbound.carries_requests();
        self.peers().get(&peer).is_some_and(|peer| peer.connections.iter().any(is_this))
    }

    /// Returns the connections of the peer, without those that are being closed.
    pub(super) fn connections_of(&self, peer: PeerId) -> Vec<ConnectionId> {
        self.peers().get(&peer).map_or_else(Vec::new, |peer| peer.connections.iter().map(|(id, _)| *id).collect())
    }

    /// Whether a ping may be waiting behind a message that crosses this connection.
    pub(super) fn delays_pings(&self, peer: PeerId, connection: ConnectionId, now: Instant) -> bool {
        let is_busy = |(id, outbound): &(ConnectionId, OutboundQueues)| {
            *id == connection && outbound.transfer.has_moved_within(self.limits.ping_timeout, now)
        };
        self.peers().get(&peer).is_some_and(|peer| peer.connections.iter().any(is_busy))
    }

    /// Whether the peer has answered nothing for `SILENCE_MAX`, and no message is crossing the link.
    pub(super) fn is_silent(&self, peer: PeerId, now: Instant) -> bool {
        // A new connection would start the transfer of a phone over.
        let may_continue = |peer: &Peer| {
            self.limits.is_resting && peer.moved_at().is_some_and(|at| now < at + super::pending::PAUSE_MAX)
        };
        self.peers().get(&peer).is_some_and(|peer| peer.is_silent(now) && !may_continue(peer))
    }

    /// If the peer is silent, removes all its connections but the new one. Returns them to be closed.
    pub(super) fn take_silent_connections(&self, peer: PeerId, new: ConnectionId, now: Instant) -> Vec<ConnectionId> {
        let mut peers = self.peers_mut();
        let Some(peer) = peers.get_mut(&peer).filter(|peer| peer.is_silent(now)) else { return Vec::new() };
        *lock(&peer.silent_since) = None;
        peer.connections
            .extract_if(.., |(connection, _)| *connection != new)
            .map(|(connection, _)| connection)
            .collect()
    }

    pub(super) fn set_listen_addresses(&self, addresses: Vec<Multiaddr>) {
        *self.listen_addresses.write().unwrap_or_else(PoisonError::into_inner) = addresses;
    }

    fn peers(&self) -> RwLockReadGuard<'_, PeerTable> {
        self.peers.read().unwrap_or_else(PoisonError::into_inner)
    }

    fn peers_mut(&self) -> RwLockWriteGuard<'_, PeerTable> {
        self.peers.write().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Transport for Directory {
    fn send(
        &self,
        to: PeerId,
        channel: Channel,
        payload: Bytes,
        deadline: Instant,
    ) -> Result<oneshot::Receiver<RequestResult>, RequestError> {
        let (bytes, bytes_max) = (payload.len(), self.limits.payload_bytes_max(channel));
        if bytes > bytes_max {
            return Err(RequestError::TooLarge { bytes, bytes_max });
        }
        let peers = self.peers();
        let peer = peers.get(&to).ok_or(RequestError::NotConnected)?;
        let (_, outbound) = peer.newest_open().ok_or(RequestError::NotConnected)?;
        let is_narrow = channel.carries_log() && lock(&peer.meter).estimate().is_narrow();
        let (queue, queued) = outbound.reserve(channel, bytes)?;
        let (requester, response) = oneshot::channel();
        let outgoing = Outgoing { payload, is_narrow, deadline, requester, _queued: queued };

        #[cfg(not(target_family = "wasm"))]
        if channel == Channel::Client
            && let Some(task) = outbound.task.get().cloned()
        {
            // The connection takes this lock, too.
            let queue = queue.clone();
            drop(peers);
            return task.send_now(|| outgoing.enter(&queue)).map(|()| response);
        }
        outgoing.enter(queue).map(|()| response)
    }

    #[cfg(not(target_family = "wasm"))]
    fn adopt_clients(&self) {
        // A node has one client server.
        let _ = self.client_runtime.set(tokio::runtime::Handle::current());
    }

    fn listen_addresses(&self) -> Vec<Multiaddr> {
        self.listen_addresses.read().unwrap_or_else(PoisonError::into_inner).clone()
    }

    fn is_connected(&self, peer: PeerId) -> bool {
        self.newest_connection(peer).is_some()
    }

    fn connected_peers(&self) -> Vec<PeerId> {
        let peers = self.peers();
        peers.nodes().filter(|id| peers.get(id).and_then(Peer::newest_open).is_some()).collect()
    }

    fn connections(&self) -> Vec<PeerConnection> {
        let mut errors: BTreeMap<_, _> = self.dial_results.errors().into_iter().collect();
        let peers = self.peers();
        for id in peers.nodes() {
            let errors = errors.entry(id).or_default();
            errors.extend(peers.get(&id).and_then(Peer::protocol_error));
        }

        let route = |id| peers.get(&id)?.newest_open().map(|(_, outbound)| outbound.route);
        errors.into_iter().map(|(peer_id, errors)| PeerConnection { peer_id, route: route(peer_id), errors }).collect()
    }

    fn answered_at(&self, peer: PeerId) -> Option<Instant> {
        if self.has_connection(peer) { Some(time::now()) } else { self.dial_results.answered_at(peer) }
    }

    fn refusals(&self) -> &RefusalCounters {
        &self.refusals
    }

    fn report_bad_message(&self, peer: &PeerId, reason: RefusalReason) {
        self.refusals.count(reason);
        if let Some(peer_limits) = self.peer_limits(*peer) {
            peer_limits.count_bad_message(time::now());
        }
    }

    fn moved_at(&self, peer: PeerId) -> Option<Instant> {
        self.peers().get(&peer)?.moved_at()
    }

    fn meter(&self, peer: PeerId) -> Option<Arc<Mutex<LinkMeter>>> {
        self.peers().get(&peer).map(|peer| Arc::clone(&peer.meter))
    }

    fn record_answer(&self, peer: &PeerId, answered: bool) {
        if let Some(peer) = self.peers().get(peer) {
            let mut since = lock(&peer.silent_since);
            *since = if answered { None } else { since.or_else(|| Some(time::now())) };
        }
    }

    /// Removes the connections of peers that are no longer allowed, so that they get no further requests. The driver
    /// closes them.
    fn set_allowed_peers(&self, allowed_peers: AllowedPeers, restricted: &RestrictedPeers) {
        let allowed = allowed_peers.iter().map(|(id, _)| (*id, restricted.get(id).copied().unwrap_or_default()));
        self.peers_mut().replace(allowed.collect(), &self.limits);
        self.has_dismissed.notify_one();
        self.allowed_peers.send_replace(allowed_peers);
    }

    fn set_access(&self, peer: PeerId, access: Option<Access>) {
        if let Some(access) = access {
            self.peers_mut().allow(peer, access, &self.limits);
        } else {
            self.peers_mut().dismiss(peer);
            self.has_dismissed.notify_one();
        }
    }

    fn add_address(&self, peer: PeerId, address: Multiaddr) -> Option<bool> {
        let is_allowed = self.is_private || self.peer_limits(peer).is_some();
        is_allowed.then(|| {
            self.added_addresses.send_if_modified(|added| {
                let is_new = !added.contains(&(peer, address.clone()));
                added.extend(is_new.then_some((peer, address)));
                is_new
            })
        })
    }

    fn remove_address(&self, peer: PeerId, address: &Multiaddr) {
        self.added_addresses.send_modify(|added| added.retain(|(of, other)| *of != peer || other != address));
    }

    fn set_paused(&self, is_paused: bool) {
        // The next request must not use them, even before the driver has closed them.
        self.remove_connections();
        self.is_paused.send_replace(is_paused);
    }

    fn is_paused(&self) -> bool {
        *self.is_paused.borrow()
    }

    fn dial_soon(&self) {
        self.needs_connection.notify_one();
    }

    fn route(&self, channel: Channel, queue: mpsc::Sender<NetworkEvent>) {
        self.routes.open(channel, queue);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::network::Network;

    /// While closing hangs, a connection still has its queues. Only its removal from the list counts.
    #[test]
    fn requests_use_the_newest_listed_connection() {
        let (peer, stranger) = (PeerId::random(), PeerId::random());
        let directory = Directory::new(NetworkLimits::default(), false, [peer]);
        let send = |to| directory.send(to, Channel::Paxos, Bytes::new(), Instant::now()).map(drop);
        let ids = [1, 2].map(ConnectionId::new_unchecked);
        let mut queues = ids.map(|id| {
            let (outbound, queues) = OutboundQueues::open(&directory.limits);
            directory.add_connection(peer, id, outbound);
            directory.add_connection(stranger, id, OutboundQueues::open(&directory.limits).0);
            queues
        });
        assert_eq!((send(peer), send(stranger)), (Ok(()), Err(RequestError::NotConnected)));
        assert!(queues[0][0].try_recv().is_err() && queues[1][0].try_recv().is_ok());
        directory.remove_connection(peer, ids[1]);
        assert_eq!(send(peer), Ok(()));
        assert!(queues[0][0].try_recv().is_ok());
        directory.remove_connection(peer, ids[0]);
        assert_eq!(send(peer), Err(RequestError::NotConnected));
        assert!(!directory.is_connected(peer));
    }

    /// After ten seconds, this node fails the requests on a dead connection. That once counted as an answer of the peer,
    /// so the node stopped dialling it for three seconds.
    #[tokio::test]
    async fn only_answers_of_the_peer_end_its_silence() {
        let peer = PeerId::random();
        let directory = Directory::new(NetworkLimits::default(), false, [peer]);
        let network = Network::new(PeerId::random(), directory.clone());
        let (outbound, mut queues) = OutboundQueues::open(&directory.limits);
        directory.add_connection(peer, ConnectionId::new_unchecked(1), outbound);
        directory.record_answer(&peer, false);
        for (result, is_silent) in [(Err(RequestError::ConnectionLost), true), (Ok(Bytes::new()), false)] {
            let answer = network.request(peer, Channel::Heartbeat, Bytes::new(), SILENCE_MAX);
            let request = queues[Channel::Heartbeat.index()].try_recv().expect("the request is queued");
            request.requester.send(result.clone()).expect("the requester waits");
            assert_eq!(answer.await, result);
            assert_eq!(directory.is_silent(peer, Instant::now() + SILENCE_MAX), is_silent);
        }
    }
}
