//! The limits of one allowed peer, shared by all its connections: which channels it may use, how many bytes it may have
//! in flight, and how fast it may send.
//!
//! When the access of a peer changes, its existing connections follow: no later request is accepted on a channel that
//! the peer may no longer use.

use std::collections::HashMap;
use std::{
    array,
    sync::{
        Arc, Mutex,
        atomic::{AtomicU64, Ordering},
    },
};

use libp2p::{Multiaddr, PeerId};

use crate::sync::lock;
use crate::tasks::time::Instant;

use super::bucket::TokenBucket;
use super::in_flight::InFlightLimit;
use super::limits::{
    BAD_MESSAGES_BURST, BAD_MESSAGES_PER_SECOND, NEW_CONNECTIONS_PER_SECOND, NEW_STREAMS_PER_SECOND, NetworkLimits,
    UNANSWERED_MAX,
};
use super::protocol::{Channel, PerChannel};

/// The channels that a peer may use, and whether its requests are rate-limited.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Access {
    /// A node: all channels, no rate limit.
    #[default]
    Node,
    /// A former node: all channels, rate-limited. It must still be able to learn that it was removed.
    Former,
    /// These channels, rate-limited.
    Only(&'static [Channel]),
    /// An identity that many clients use at the same time: their channel only, and each connection has its own limits.
    /// After its expiry it is a stranger.
    Shared { expires_at_ms: u64 },
}

#[derive(Debug)]
pub(super) struct PeerLimits {
    access: Mutex<Access>,
    pub(super) in_flight_limits: PerChannel<Arc<InFlightLimit>>,
    requests: Mutex<TokenBucket>,
    delayed_requests: AtomicU64,
    connections: Mutex<TokenBucket>,
    streams: Mutex<TokenBucket>,
    bad_messages: Mutex<TokenBucket>,
}

impl PeerLimits {
    pub(super) fn new(limits: &NetworkLimits, access: Access, now: Instant) -> Arc<Self> {
        let rate = limits.requests_per_second_max;
        let bytes_max = |channel| match channel {
            Channel::Client => limits.bytes_in_flight_max,
            _ => limits.queue_bytes_max,
        };
        Arc::new(PeerLimits {
            access: Mutex::new(access),
            in_flight_limits: array::from_fn(|channel| {
                InFlightLimit::new(UNANSWERED_MAX, bytes_max(Channel::ALL[channel]))
            }),
            requests: Mutex::new(TokenBucket::new(rate, rate, now)),
            delayed_requests: AtomicU64::new(0),
            connections: Mutex::new(TokenBucket::new(
                limits.connections_per_peer_max.saturating_mul(2),
                NEW_CONNECTIONS_PER_SECOND,
                now,
            )),
            streams: Mutex::new(TokenBucket::new(limits.streams_max, NEW_STREAMS_PER_SECOND, now)),
            bad_messages: Mutex::new(TokenBucket::new(BAD_MESSAGES_BURST, BAD_MESSAGES_PER_SECOND, now)),
        })
    }

    pub(super) fn set_access(&self, access: Access) {
        *lock(&self.access) = access;
    }

    pub(super) fn is_node(&self) -> bool {
        *lock(&self.access) == Access::Node
    }

    pub(super) fn is_shared(&self) -> bool {
        matches!(*lock(&self.access), Access::Shared { .. })
    }

    /// Returns the limits of a new connection. `None` if the peer may no longer connect.
    #[expect(clippy::disallowed_methods, reason = "refuses connections with an expired shared invite")]
    pub(super) fn for_connection(self: Arc<Self>, limits: &NetworkLimits) -> Option<Arc<Self>> {
        let access = *lock(&self.access);
        match access {
            Access::Shared { expires_at_ms } => {
                (crate::clock::now_ms() < expires_at_ms).then(|| PeerLimits::new(limits, access, Instant::now()))
            }
            _ => Some(self),
        }
    }

    pub(super) fn may_use(&self, channel: Channel) -> bool {
        match *lock(&self.access) {
            Access::Node | Access::Former => true,
            Access::Only(channels) => channels.contains(&channel),
            Access::Shared { .. } => channel == Channel::Client,
        }
    }

    /// Admits another request, or returns the time at which it may be admitted.
    pub(super) fn take_request(&self, now: Instant) -> Result<(), Instant> {
        if let Some(next_token) = lock(&self.bad_messages).next_token(now) {
            return Err(next_token);
        }
        if self.is_node() { Ok(()) } else { lock(&self.requests).take(now) }
    }

    pub(super) fn count_delayed_request(&self) {
        self.delayed_requests.fetch_add(1, Ordering::Relaxed);
    }

    pub(super) fn delayed_requests(&self) -> u64 {
        self.delayed_requests.load(Ordering::Relaxed)
    }

    /// Counts a bad message of this peer.
    pub(super) fn count_bad_message(&self, now: Instant) {
        lock(&self.bad_messages).force_take(now);
    }

    /// Admits another connection if the rate allows it. Nodes are always admitted, since they reconnect after failures.
    pub(super) fn take_connection(&self, now: Instant) -> bool {
        self.is_node() || lock(&self.connections).take(now).is_ok()
    }

    /// Admits another stream if the rate allows it.
    pub(super) fn take_stream(&self, now: Instant) -> bool {
        lock(&self.streams).take(now).is_ok()
    }
}

/// The peers that may connect, with the addresses at which to dial them.
pub(crate) type AllowedPeers = Vec<(PeerId, Vec<Multiaddr>)>;

/// The allowed peers that are not nodes, with what they may do.
pub type RestrictedPeers = HashMap<PeerId, Access>;
