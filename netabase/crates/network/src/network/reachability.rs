//! Why a peer is not connected: the result of the last dial at each of its addresses.

use std::{collections::HashMap, error::Error as StdError, fmt, io, sync::Mutex};

use libp2p::{
    Multiaddr, PeerId,
    core::transport::{TransportError, timeout::TransportTimeoutError},
    multiaddr::Protocol,
    noise,
    swarm::DialError,
};
use serde::{Deserialize, Serialize};

use super::listen::causes;
use crate::sync::lock;
use crate::tasks::time::Instant;

/// The connection of a node or client to one node, or why there is none.
///
/// A node dials an absent peer forever, with pauses of up to 0.75 s in a cluster, and 15 s in a private network. A node
/// without any address is never dialled, so it has no errors, and no route until it connects by itself.
///
/// # Dead connections
///
/// A machine that sleeps or changes its network does not close its connections. Pings find them:
///
/// | Connection | A ping |
/// | --- | --- |
/// | between the nodes of a cluster, and from a client without a copy | every 3 s |
/// | of a device or a copy, to a client, and in a private network | every 50 to 55 s, and every 3 s while requests get no answer |
/// | an earlier one of a peer that connects again, except with a shared invite | at once |
///
/// A connection is closed if its ping has no answer within 20 s, or 5 s in the last case. It stays open while a large
/// message is crossing it. Over QUIC, a connection also gets a keep-alive after 28 silent seconds, and ends after 40.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct PeerConnection {
    /// The id of that node.
    pub peer_id: PeerId,
    /// `None` while it is not connected.
    pub route: Option<Route>,
    /// The addresses at which the last dial has failed. A connected node can have some, too.
    pub errors: Vec<AddressError>,
}

/// The way that the messages to a connected node take.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Route {
    /// No other node is in between.
    Direct,
    /// Another node forwards them, because both are behind NATs.
    Relayed,
}

/// An address at which a node could not be reached.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct AddressError {
    /// The address, without the id of the node.
    pub address: Multiaddr,
    /// What happened there.
    pub cause: DialFailure,
}

/// Why a dial has failed. Its text names the usual reason.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum DialFailure {
    /// The name has no IP address, or none of the requested version.
    ///
    /// The usual reason is a typing error, or `/dns4` for a name that has only an IPv6 address. Correct the address.
    #[error("the name does not resolve")]
    UnknownName,
    /// The machine answers, but no program listens on the port.
    ///
    /// The node is down, or listens on another port or only on 127.0.0.1. Compare the address with its
    /// `Status::listen_addresses`.
    #[error("refused: nothing listens on this port")]
    Refused,
    /// No answer has arrived in time.
    ///
    /// The machine is off, or behind a firewall or a NAT. Open the port, or use a relay.
    #[error("timed out: the machine is off, or a firewall or NAT drops the packets")]
    TimedOut,
    /// This machine or a router has no route to the address.
    ///
    /// The address belongs to another network or IP version. Let that node `announce` an address that this machine
    /// reaches.
    #[error("there is no route to this address")]
    NoRoute,
    /// The node with this id runs at the address.
    ///
    /// The node has a new key, another node has its address now, or a node of a cluster dials a DHT port. Dial the main
    /// port. Use the id in the error only if you expect that node.
    #[error("another peer answers there: {0}")]
    OtherPeer(PeerId),
    /// The node belongs to another private network, or only one side is in a private network.
    ///
    /// The two nodes have different `NetworkKey`s, or a node of a private network dials a cluster or a DHT port. Give
    /// both the same key, and dial the main port.
    #[error("the peer has another network key, or is another kind of node")]
    OtherKey,
    /// The node has closed the connection right after the handshake.
    ///
    /// That node has not admitted this one, or the invite was revoked. Read the warning in its log.
    #[error("the peer hangs up: it has not admitted this one, or has too many connections")]
    HangsUp,
    /// The node answers, but its release of Netabase has other messages. Neither side serves or sends a request.
    ///
    /// Netabase 0.1 and 0.2 cannot talk to each other. Build all nodes, clients and tools with one release.
    #[error("the peer runs a release of Netabase with another protocol: build both programs with the same release")]
    OtherProtocol,
    /// Any other failure, with its message.
    #[error("{0}")]
    Other(String),
}

impl DialFailure {
    fn of(error: &TransportError<io::Error>) -> Self {
        match error {
            TransportError::MultiaddrNotSupported(_) => {
                DialFailure::Other("this program cannot dial such an address: check its cargo features".into())
            }
            TransportError::Other(error) => causes(error).find_map(DialFailure::of_cause).unwrap_or_else(|| {
                DialFailure::Other(causes(error).last().map(ToString::to_string).unwrap_or_default())
            }),
        }
    }

    fn of_cause(cause: &(dyn StdError + 'static)) -> Option<Self> {
        if let Some(failure) = cause.downcast_ref::<DialFailure>() {
            return Some(failure.clone());
        }
        if let Some(TransportTimeoutError::<io::Error>::Timeout) = cause.downcast_ref() {
            return Some(DialFailure::TimedOut);
        }
        if let Some(error) = cause.downcast_ref::<noise::Error>() {
            let is_closed = matches!(error, noise::Error::Io(error) if error.kind() != io::ErrorKind::InvalidData);
            return (!is_closed).then_some(DialFailure::OtherKey);
        }
        match cause.downcast_ref::<io::Error>()?.kind() {
            io::ErrorKind::ConnectionRefused => Some(DialFailure::Refused),
            io::ErrorKind::TimedOut => Some(DialFailure::TimedOut),
            io::ErrorKind::HostUnreachable | io::ErrorKind::NetworkUnreachable => Some(DialFailure::NoRoute),
            _ => None,
        }
    }
}

impl AddressError {
    /// Returns none if the dial has ended on this node.
    pub(super) fn of_dial(error: &DialError) -> Vec<Self> {
        match error {
            DialError::Transport(errors) => AddressError::of_all(errors),
            DialError::WrongPeerId { obtained, address } => {
                vec![AddressError::new(address, DialFailure::OtherPeer(*obtained))]
            }
            _ => Vec::new(),
        }
    }

    pub(super) fn of_all(errors: &[(Multiaddr, TransportError<io::Error>)]) -> Vec<Self> {
        let mut errors: Vec<_> =
            errors.iter().map(|(address, error)| AddressError::new(address, DialFailure::of(error))).collect();
        // They arrive in the order in which they have failed, which changes from dial to dial.
        errors.sort_by(|one, other| one.address.cmp(&other.address));
        errors
    }

    pub(crate) fn new(address: &Multiaddr, cause: DialFailure) -> Self {
        AddressError { address: without_peer(address), cause }
    }
}

fn without_peer(address: &Multiaddr) -> Multiaddr {
    let mut shorter = address.clone();
    if let Some(Protocol::P2p(_)) = shorter.pop() { shorter } else { address.clone() }
}

impl fmt::Display for AddressError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ({})", self.address, self.cause)
    }
}

impl fmt::Display for Route {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Route::Direct => "direct",
            Route::Relayed => "relayed",
        })
    }
}

/// Lists these addresses of a peer for a message, each with its failure if it has one in `connections`.
pub fn describe_addresses(connections: &[PeerConnection], peer: PeerId, addresses: &[Multiaddr]) -> String {
    let errors = connections.iter().filter(|known| known.peer_id == peer).flat_map(|known| &known.errors);
    // The peer may have dialled, from an address that is not in the list.
    if let Some(error) = errors.clone().find(|error| error.cause == DialFailure::OtherProtocol) {
        return error.to_string();
    }

    let describe = |address: &Multiaddr| {
        let error = errors.clone().find(|error| error.address == without_peer(address));
        error.map_or_else(|| address.to_string(), ToString::to_string)
    };
    let described: Vec<String> = addresses.iter().map(describe).collect();
    if described.is_empty() { "any address".to_owned() } else { described.join(", ") }
}

/// The results for the peers that the driver dials.
#[derive(Debug, Default)]
pub(super) struct DialResults(Mutex<HashMap<PeerId, Results>>);

#[derive(Debug, Default)]
struct Results {
    errors: Vec<AddressError>,
    answered_at: Option<Instant>,
}

impl DialResults {
    /// Stores the errors of a dial that has failed at all addresses. Returns those that are new.
    pub(super) fn on_failed(&self, peer: PeerId, errors: Vec<AddressError>) -> Vec<AddressError> {
        let mut peers = lock(&self.0);
        let known = &mut peers.entry(peer).or_default().errors;
        let new = errors.iter().filter(|error| !known.contains(error)).cloned().collect();
        *known = errors;
        new
    }

    /// A dial was given up. It does not tell which of its addresses were silent, so earlier errors stay.
    pub(super) fn on_given_up(&self, peer: PeerId, addresses: &[Multiaddr]) {
        let mut peers = lock(&self.0);
        let known = &mut peers.entry(peer).or_default().errors;
        let error = |address| {
            let timed_out = AddressError::new(address, DialFailure::TimedOut);
            known.iter().find(|error| error.address == timed_out.address).cloned().unwrap_or(timed_out)
        };
        *known = addresses.iter().map(error).collect();
    }

    /// The handshake has succeeded, after these errors at other addresses.
    pub(super) fn on_answered(&self, peer: PeerId, errors: Vec<AddressError>, now: Instant) {
        lock(&self.0).insert(peer, Results { errors, answered_at: Some(now) });
    }

    pub(super) fn on_hung_up(&self, peer: PeerId, address: &Multiaddr) {
        let error = AddressError::new(address, DialFailure::HangsUp);
        if let Some(results) = lock(&self.0).get_mut(&peer) {
            results.errors.retain(|other| other.address != error.address);
            results.errors.push(error);
        }
    }

    /// Returns when the last dial has completed a handshake.
    pub(super) fn answered_at(&self, peer: PeerId) -> Option<Instant> {
        lock(&self.0).get(&peer)?.answered_at
    }

    pub(super) fn errors(&self) -> Vec<(PeerId, Vec<AddressError>)> {
        lock(&self.0).iter().map(|(peer, results)| (*peer, results.errors.clone())).collect()
    }

    pub(super) fn retain(&self, is_dialled: impl Fn(PeerId) -> bool) {
        lock(&self.0).retain(|peer, _| is_dialled(*peer));
    }
}
