//! `Network`, through which a node sends requests, and `Transport`, its interface to libp2p or to the in-memory network
//! of the tests.
//!
//! `request` queues the request immediately, in the order of the calls; the future only waits for the answer. It always
//! resolves: with the answer, when the connection is lost, or at the timeout.

use std::{
    fmt,
    ops::Deref,
    sync::{Arc, Mutex},
    time::Duration,
};

use bytes::Bytes;
use libp2p::{Multiaddr, PeerId};
use tokio::sync::{mpsc, oneshot};

#[cfg(feature = "dht")]
use super::discovery::DhtHandle;
use super::estimate::{LinkEstimate, LinkMeter};
use super::inbound::NetworkEvent;
use super::limits::{ROUTE_QUEUE_MAX, TRANSFER_TIME_MAX};
use super::peer_limits::{Access, AllowedPeers, RestrictedPeers};
use super::pending::PendingAnswer;
use super::protocol::Channel;
use super::reachability::PeerConnection;
use super::refused::{RefusalCounters, RefusalReason};
use crate::sync::lock;
use crate::tasks::time::{self, Instant};

/// No peer counts as silent before so many round trips.
const SILENCE_ROUND_TRIPS: u32 = 3;
/// How long a late answer to a heartbeat or a probe still counts.
const LATE_ANSWER_MAX: Duration = Duration::from_secs(10);

/// Why a request has no answer. `NotConnected`, `TooLarge` and `QueueFull` mean that the peer has not received the
/// request. After any other error the peer may have processed it.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum RequestError {
    #[error("not connected to the peer: nothing was sent")]
    NotConnected,
    #[error("the request timed out: the peer may have processed it")]
    Timeout,
    #[error("the connection was lost before the answer arrived: the peer may have processed the request")]
    ConnectionLost,
    #[error("the message has {bytes} bytes, the channel's limit is {bytes_max}: nothing was sent")]
    TooLarge { bytes: usize, bytes_max: usize },
    #[error("the queue to the peer is full: nothing was sent")]
    QueueFull,
    #[error("the peer refused the request: {0}")]
    Refused(String),
}

pub(crate) type RequestResult = Result<Bytes, RequestError>;

/// Carries requests to peers. No method may block.
pub trait Transport: Send + Sync {
    /// Queues a request. If the sender of the returned channel is dropped, the request ended in `ConnectionLost`. At
    /// `deadline` the caller stops waiting: a request that is still queued then need not be sent.
    fn send(
        &self,
        to: PeerId,
        channel: Channel,
        payload: Bytes,
        deadline: Instant,
    ) -> Result<oneshot::Receiver<RequestResult>, RequestError>;
    /// Returns the bound addresses, with the assigned port where port 0 was configured. The best one comes first.
    fn listen_addresses(&self) -> Vec<Multiaddr>;
    /// A peer with another protocol number does not count as connected, from the first request in either direction on.
    fn is_connected(&self, peer: PeerId) -> bool;
    fn connected_peers(&self) -> Vec<PeerId>;
    /// Returns the nodes that are connected or should be, sorted by their ids.
    fn connections(&self) -> Vec<PeerConnection>;
    /// Returns when the peer has last completed a handshake, even if it hung up then. That is now while it is connected.
    fn answered_at(&self, peer: PeerId) -> Option<Instant>;
    /// Returns the counters of the messages and connections that this node has refused since it started.
    fn refusals(&self) -> &RefusalCounters;
    /// Counts a bad message of this peer. A peer that sends too many of them is read slowly.
    fn report_bad_message(&self, peer: &PeerId, reason: RefusalReason);
    /// Returns when a part of a message last crossed the link to this peer, in either direction (`transfer.rs`).
    fn moved_at(&self, peer: PeerId) -> Option<Instant>;
    /// Returns the measurements of the link to this peer. `None` if the peer may not connect.
    fn meter(&self, peer: PeerId) -> Option<Arc<Mutex<LinkMeter>>>;
    /// Records whether the peer has answered a request in time. A connection that brings no answers is replaced.
    fn record_answer(&self, peer: &PeerId, answered: bool);
    /// From now on, puts the requests of this channel into this queue. Before, they arrive with all other requests.
    fn route(&self, channel: Channel, queue: mpsc::Sender<NetworkEvent>);
    /// From now on, the connections of clients run on the current runtime, which serves their requests.
    fn adopt_clients(&self) {}
    /// Replaces the list of peers that may connect. Those with addresses are dialled. All of them are nodes, except
    /// those in `restricted`.
    fn set_allowed_peers(&self, allowed_peers: AllowedPeers, restricted: &RestrictedPeers);
    /// Changes that list for one peer that is not dialled. `None` removes it.
    fn set_access(&self, peer: PeerId, access: Option<Access>);
    /// Dials a peer at this address, too, until it is removed. Returns whether the address is new, or `None` if the peer may
    /// not connect.
    fn add_address(&self, peer: PeerId, address: Multiaddr) -> Option<bool>;
    fn remove_address(&self, peer: PeerId, address: &Multiaddr);
    /// A paused network has no connections, and does not dial. `false` also replaces the connections and dials that exist,
    /// since they may belong to a network that the machine has left.
    fn set_paused(&self, is_paused: bool);
    fn is_paused(&self) -> bool;
    /// Ends a long pause between two dials.
    fn dial_soon(&self);
}

/// Sends requests to peers. Cheap to clone; usable from any thread of a tokio runtime.
///
/// It dereferences to its `Transport`, which knows the connections.
#[derive(Clone)]
pub struct Network {
    peer_id: PeerId,
    transport: Arc<dyn Transport>,
    /// `None` without a DHT.
    #[cfg(feature = "dht")]
    pub(super) dht: Option<DhtHandle>,
}

impl Network {
    pub fn new(peer_id: PeerId, transport: Arc<dyn Transport>) -> Self {
        Network {
            peer_id,
            transport,
            #[cfg(feature = "dht")]
            dht: None,
        }
    }

    /// Queues a request immediately. The future resolves after `timeout` at the latest. Dropping it does not cancel the
    /// request.
    pub fn request(
        &self,
        to: PeerId,
        channel: Channel,
        payload: Bytes,
        timeout: Duration,
    ) -> impl Future<Output = RequestResult> + Send + use<> {
        let pending = PendingAnswer::send(&self.transport, to, channel, payload, timeout);
        async move { pending?.until_deadline().await }
    }

    /// Like [`request`](Self::request), but waits while messages are crossing a slow link, for `TRANSFER_TIME_MAX` at most. With
    /// a long round trip, the link may be silent for longer.
    pub fn request_until_silent(
        &self,
        to: PeerId,
        channel: Channel,
        payload: Bytes,
        silence_max: Duration,
    ) -> impl Future<Output = RequestResult> + Send + use<> {
        let pending = PendingAnswer::send(&self.transport, to, channel, payload, TRANSFER_TIME_MAX.max(silence_max));
        let meter = self.transport.meter(to).unwrap_or_default();
        let silence_max = move || silence_max.max(lock(&meter).estimate().round_trips(SILENCE_ROUND_TRIPS));
        async move { pending?.until(|moved_at| moved_at + silence_max()).await }
    }

    /// Like [`request_until_silent`](Self::request_until_silent), for a request that needs the disk of the peer. It also waits while
    /// the peer answers [measured](Self::measure) requests, for up to `work_max` after the last bytes have moved.
    pub fn request_while_answering(
        &self,
        to: PeerId,
        channel: Channel,
        payload: Bytes,
        silence_max: Duration,
        work_max: Duration,
    ) -> impl Future<Output = RequestResult> + Send + use<> {
        let pending = PendingAnswer::send(&self.transport, to, channel, payload, TRANSFER_TIME_MAX);
        let meter = self.transport.meter(to).unwrap_or_default();
        let give_up_at = move |moved_at: Instant| {
            let link = lock(&meter).estimate();
            let alive_at = link.unanswered_since.unwrap_or_else(time::now).clamp(moved_at, moved_at + work_max);
            alive_at + silence_max.max(link.round_trips(SILENCE_ROUND_TRIPS))
        };
        async move { pending?.until(give_up_at).await }
    }

    /// Queues a request on the heartbeat channel that the peer answers at once, and measures the round trip with it. An answer
    /// after `expected_within` still counts.
    pub fn measure(
        &self,
        to: PeerId,
        payload: Bytes,
        expected_within: Duration,
    ) -> impl Future<Output = RequestResult> + Send + use<> {
        let timeout = expected_within.max(LATE_ANSWER_MAX);
        let pending = PendingAnswer::send(&self.transport, to, Channel::Heartbeat, payload, timeout);
        async move { pending?.round_trip(expected_within).await }
    }

    pub fn link(&self, peer: PeerId) -> LinkEstimate {
        self.transport.meter(peer).map(|meter| lock(&meter).estimate()).unwrap_or_default()
    }

    /// Returns the round trip to a connected peer, once it is measured.
    pub fn round_trip(&self, peer: PeerId) -> Option<Duration> {
        if self.is_connected(peer) { self.link(peer).round_trip } else { None }
    }

    /// Returns the measured round trips to the connected nodes, sorted by their ids.
    pub fn round_trips(&self) -> Vec<(PeerId, Duration)> {
        let mut nodes = self.connected_peers();
        nodes.sort_unstable();
        nodes.into_iter().filter_map(|node| Some((node, self.round_trip(node)?))).collect()
    }

    /// Returns since when a peer has neither answered a [measured](Self::measure) request nor moved bytes. `None` if it owes no answer.
    pub fn silent_since(&self, peer: PeerId) -> Option<Instant> {
        let asked_at = self.link(peer).unanswered_since?;
        Some(asked_at).max(self.transport.moved_at(peer))
    }

    /// Returns whether a part of a message has crossed the link to this peer within this time.
    pub fn has_moved_within(&self, peer: PeerId, time: Duration) -> bool {
        self.transport.moved_at(peer).is_some_and(|at| time::now() - at < time)
    }

    pub fn peer_id(&self) -> PeerId {
        self.peer_id
    }

    /// Returns the full addresses at which this node belongs to the DHT.
    pub fn dht_addresses(&self) -> Vec<Multiaddr> {
        #[cfg(feature = "dht")]
        if let Some(dht) = &self.dht {
            return dht.addresses();
        }
        Vec::new()
    }

    /// Returns how many other nodes of the DHT this one knows.
    pub fn dht_nodes(&self) -> usize {
        #[cfg(feature = "dht")]
        if let Some(dht) = &self.dht {
            return dht.known_nodes();
        }
        0
    }

    /// Returns the DHT node of this program. `None` without `Discovery::global`.
    #[cfg(feature = "dht")]
    pub fn dht(&self) -> Option<&DhtHandle> {
        self.dht.as_ref()
    }

    /// Returns the queue in which the requests of this channel arrive from now on. Must be called only once per channel.
    pub fn serve(&self, channel: Channel) -> mpsc::Receiver<NetworkEvent> {
        let (queue, requests) = mpsc::channel(ROUTE_QUEUE_MAX);
        self.transport.route(channel, queue);
        requests
    }

    /// Replaces the list of peers that may connect. Those with addresses are dialled. The list may contain this node
    /// itself. All peers in it are nodes, except those in `restricted`.
    pub fn set_allowed_peers(&self, mut allowed_peers: AllowedPeers, restricted: &RestrictedPeers) {
        allowed_peers.retain(|(peer, _)| *peer != self.peer_id);
        self.transport.set_allowed_peers(allowed_peers, restricted);
    }
}

impl Deref for Network {
    type Target = dyn Transport;

    fn deref(&self) -> &Self::Target {
        &*self.transport
    }
}

impl fmt::Debug for Network {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Network").field("peer_id", &self.peer_id).finish_non_exhaustive()
    }
}
