//! Connects nodes that are behind NATs: they meet at a relay, and then connect directly by hole punching (DCUtR).
//!
//! ```text
//!        ┌─ 1. "I see you at 203.0.113.7:5001" ─ relay ─ 1. the same for B ─┐
//!        ▼      2. A and B reserve a place at the relay                     ▼
//! NAT ── A ◀─── 3. "you can reach B through me"                             B ── NAT
//!        ├───── 4. a connection through the relay, encrypted end to end ────┤
//!        └───── 5. both dial the address of the other at the same time ─────┘
//! ```
//! Every node that listens is a relay for the nodes that are directly connected to it. No other peer can use it.
//!
//! | File | Task |
//! | --- | --- |
//! | `relay_info.rs` | What a relay tells the nodes that are connected to it (steps 1 and 3) |
//! | `relays.rs` | Decides at which relays this node reserves a place, and whom it dials through them |
//! | `relayed.rs` | Decides when to repeat steps 4 and 5, and when to close a relayed connection |
//! | `driver/nat.rs` | Dials and listens accordingly |
//!
//! `libp2p` has the protocols for steps 2, 4 and 5. Its protocols AutoNAT and identify are not used: the address that a relay
//! sees says whether there is a NAT, and identify reports a wrong port if the NAT changes ports.

mod relay_info;
mod relayed;
mod relays;

use std::{num::NonZeroU32, sync::Arc, time::Duration};

use libp2p::{
    Multiaddr, PeerId,
    core::{Transport as _, muxing::StreamMuxerBox, transport::Boxed, upgrade::Version},
    dcutr,
    relay::{self, client::Transport as RelayTransport},
    swarm::NetworkBehaviour,
};

use self::relay_info::RelayInfoExchange;
pub(super) use self::{
    relay_info::ReceivedInfo,
    relayed::{RelayedAction, RelayedConnections},
    relays::{RelayAction, Relays, through_relay},
};
#[cfg(feature = "websocket")]
use super::websocket::with_websocket;
use super::{directory::Directory, metered::MeteredNoise, muxer::Yamux, tcp::Tcp};

/// Nodes that can reserve a place at one relay.
const RESERVATIONS_MAX: usize = 256;
/// A reservation ends with its connection. So it need not expire before.
const RESERVATION_DURATION: Duration = Duration::from_secs(365 * 24 * 60 * 60);
/// Longer than the pause after which a node replaces its connection through the relay (`relayed.rs`).
const CIRCUIT_DURATION: Duration = Duration::from_secs(60 * 60);
/// Reservations, and connections through the relay, that one node can open in quick succession.
const REQUESTS_BURST: NonZeroU32 = NonZeroU32::new(64).expect("64 is not zero");
/// The time after which it can open one more.
const REQUEST_INTERVAL: Duration = Duration::from_secs(1);

#[derive(NetworkBehaviour)]
pub(super) struct NatBehaviour {
    relay: relay::Behaviour,
    client: relay::client::Behaviour,
    dcutr: dcutr::Behaviour,
    pub(super) info: RelayInfoExchange,
}

/// Returns the behaviour, and the transport that dials through relays.
pub(super) fn new(me: PeerId, directory: &Arc<Directory>) -> (RelayTransport, NatBehaviour) {
    let (transport, client) = relay::client::new(me);
    let mut relay = relay::Behaviour::new(me, relay_config(directory));
    relay.set_status(Some(relay::Status::Enable));
    let info = RelayInfoExchange::new(Arc::clone(directory));
    (transport, NatBehaviour { relay, client, dcutr: dcutr::Behaviour::new(me), info })
}

fn relay_config(directory: &Arc<Directory>) -> relay::Config {
    // Each connection through the relay is a stream of two other connections, which need the rest for their own messages.
    let circuits_max = directory.limits.streams_max as usize / 2;
    // The relay of libp2p refuses a connection only after a node has one more than this.
    let circuits_per_peer_max = circuits_max / 2 - 1;
    let only_nodes = || -> Box<dyn relay::RateLimiter> {
        let directory = Arc::clone(directory);
        Box::new(move |peer: PeerId, _: &Multiaddr, _: std::time::Instant| is_node(&directory, peer))
    };
    let config = relay::Config {
        max_reservations: RESERVATIONS_MAX,
        max_reservations_per_peer: 1,
        reservation_duration: RESERVATION_DURATION,
        reservation_rate_limiters: vec![only_nodes()],
        max_circuits: circuits_max,
        max_circuits_per_peer: circuits_per_peer_max,
        max_circuit_duration: CIRCUIT_DURATION,
        // Unlimited: nodes that cannot connect directly exchange all their records through the relay.
        max_circuit_bytes: 0,
        circuit_src_rate_limiters: vec![only_nodes()],
    };
    config
        .reservation_rate_per_peer(REQUESTS_BURST, REQUEST_INTERVAL)
        .circuit_src_per_peer(REQUESTS_BURST, REQUEST_INTERVAL)
}

/// Whether this peer is a node, and not a client, the holder of an invite or a former node.
fn is_node(directory: &Directory, peer: PeerId) -> bool {
    directory.peer_limits(peer).is_some_and(|peer_limits| peer_limits.is_node())
}

/// Returns TCP that also dials through relays. Both kinds of connections have the same encryption, so a relay cannot read
/// what it forwards.
pub(super) fn transport(
    tcp: Tcp,
    relayed: RelayTransport,
    noise: MeteredNoise,
    muxer: Yamux,
) -> Boxed<(PeerId, StreamMuxerBox)> {
    let tcp = tcp.with_port_reuse();
    #[cfg(feature = "websocket")]
    let tcp = with_websocket(tcp);
    let streams = relayed.or_transport(tcp).map_err(|error| error.map_left(std::io::Error::other).into_inner());
    streams.upgrade(Version::V1Lazy).authenticate(noise).multiplex(muxer).boxed()
}
