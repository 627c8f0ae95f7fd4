//! Carries bounded messages between the nodes of a cluster. It does not interpret their payload.
//!
//! ```text
//! node -> Network::request ---> connection's handler ---> one substream per channel ---> peer
//! node <- NetworkEvent <------- connection's handler <--- one substream per channel <--- peer
//!                  ^- driver (swarm: listens, dials, refuses strangers)
//! ```
//! With the cargo feature `discovery`, the driver also dials at addresses that were found on the local network. With the
//! feature `nat`, it also connects nodes that are behind NATs (`nat.rs`).
//!
//! A *stranger* is a peer that is not on the list of allowed peers.
//!
//! Invariants, whatever a peer sends:
//! - Nothing panics, except in the relay client of libp2p (`SAFETY.md`, "Relays").
//! - Memory stays bounded.
//! - Other peers are not delayed.

mod address;
#[cfg(any(test, feature = "testing"))]
mod bandwidth;
mod behaviour;
#[cfg(target_family = "wasm")]
mod browser;
mod bucket;
mod checked_text;
mod cluster_id;
mod codec;
mod compression;
#[cfg(not(target_family = "wasm"))]
mod connection_task;
mod dialer;
mod directory;
#[cfg(feature = "discovery")]
mod discovery;
mod driver;
mod estimate;
#[cfg(any(test, feature = "testing"))]
mod faults;
#[cfg(feature = "testing")]
pub mod fuzz;
mod handle;
mod handler;
mod handshakes;
mod identity;
mod in_flight;
mod inbound;
mod inlet;
mod interfaces;
mod key;
mod limits;
#[cfg(any(test, feature = "testing"))]
mod links;
mod listen;
mod metered;
mod muxer;
#[cfg(feature = "nat")]
mod nat;
mod outlet;
mod peer_limits;
mod pending;
mod pings;
mod protocol;
mod reachability;
#[cfg(any(feature = "dht", feature = "websocket"))]
mod read_limit;
mod refused;
#[cfg(not(target_family = "wasm"))]
mod resolve;
mod sockets;
mod start;
mod stranger_warnings;
mod strangers;
mod substream;
mod swarm;
#[cfg(not(target_family = "wasm"))]
mod tcp;
mod transfer;
#[cfg(feature = "websocket")]
mod websocket;
mod woken;

#[cfg(feature = "dht")]
pub use discovery::PublisherId;
#[cfg(feature = "discovery")]
pub use discovery::{Discovery, DiscoveryInternal};
pub use identity::{Identity, IdentityInternal};
pub use key::{NetworkKey, NetworkKeyInternal};
pub use limits::{NetworkLimits, NetworkLimitsInternal};
pub use reachability::{AddressError, DialFailure, PeerConnection, Route};
pub use refused::Refused;

pub use address::{parse_announced_address, parse_peer_address};
pub use cluster_id::ClusterId;
#[cfg(feature = "dht")]
pub use discovery::{
    CONTENT_BYTES_MAX, DhtHandle, Neighbours, Publisher, RunningDiscovery, SignedValue, Unsigned, ValueKey,
};
pub use estimate::LinkEstimate;
pub use handle::{Network, RequestError};
pub use inbound::{Inbound, NetworkEvent, Reply};
pub use interfaces::Reach;
pub use peer_limits::{Access, RestrictedPeers};
pub use protocol::{Channel, PROTOCOL_NUMBER};
pub use reachability::describe_addresses;
pub use refused::RefusalReason;
pub use sockets::Sockets;
pub use start::{NetworkConfig, start};
#[cfg(not(target_family = "wasm"))]
pub use tcp::{Tcp, TcpStream};

#[cfg(feature = "dht")]
pub use protocol::{DHT_PROTOCOL, IDENTIFY_PROTOCOL};
/// For tests: fault injection on sockets, and the types that the in-memory transport of `testing` needs.
#[cfg(any(test, feature = "testing"))]
pub use {bandwidth::Pacer, faults::PartitionMode, links::Links};
#[cfg(any(test, feature = "testing"))]
pub(crate) use {
    compression::compress,
    estimate::LinkMeter,
    faults::Faults,
    handle::{RequestResult, Transport},
    inbound::{Answer, ReplyPath, Routes},
    limits::EVENT_QUEUE_MAX,
    peer_limits::AllowedPeers,
    refused::RefusalCounters,
};

#[cfg(test)]
mod tests;
