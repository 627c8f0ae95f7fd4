//! `PaxosBehaviour` gives each allowed connection a handler, closes the connections of peers that break the
//! protocol, and reports peers with another protocol number.
//!
//! A stranger gets no handler: libp2p then closes its connection, right after the handshake that revealed its peer id.
//! Only a counter remains of it.

use std::{
    collections::{HashMap, HashSet, VecDeque},
    convert::Infallible,
    sync::Arc,
    task::{Context, Poll},
};

use libp2p::{
    Multiaddr, PeerId,
    core::{Endpoint, transport::PortUse},
    swarm::{
        CloseConnection, ConnectionClosed, ConnectionDenied, ConnectionId, DialFailure, FromSwarm, ListenFailure,
        NetworkBehaviour, THandler, THandlerInEvent, ToSwarm, behaviour::ConnectionEstablished,
    },
};
use tokio::sync::mpsc;

use super::{
    bucket::TokenBucket,
    directory::{Directory, OutboundQueues},
    handle::Transport,
    handler::{Handler, Report, ViolationKind},
    inbound::NetworkEvent,
    protocol::{Channel, PROTOCOL_NUMBER},
    reachability::Route,
    refused::RefusalReason,
    stranger_warnings::StrangerWarnings,
};
use crate::tasks::time::Instant;

const LOG_TARGET: &str = "netabase::network::behaviour";

/// How many times `connections_per_peer_max` a node may have if its closing connections are included.
const CLOSING_FACTOR: usize = 4;
/// The warnings about peers with another protocol number, at once and then per second.
const WARNINGS_BURST: u32 = 16;
const WARNINGS_PER_SECOND: u32 = 1;

pub(super) struct PaxosBehaviour {
    directory: Arc<Directory>,
    events: mpsc::Sender<NetworkEvent>,
    /// Queues of connections that have a handler, but that another behaviour may still deny.
    opening: HashMap<ConnectionId, OutboundQueues>,
    /// Established connections, including those that are closing, with the address of the peer.
    established: HashMap<ConnectionId, (PeerId, Multiaddr)>,
    /// The handshakes in progress. libp2p's `connection_limits` would keep an entry for each peer that has ever connected.
    incoming: HashSet<ConnectionId>,
    outgoing: HashSet<ConnectionId>,
    /// Actions for the swarm. At most three per connection, since a handler sends each report once.
    actions: VecDeque<ToSwarm<Unusable, Infallible>>,
    stranger_warnings: StrangerWarnings,
    protocol_warnings: TokenBucket,
}

/// A connection of this peer carries no more requests. The peer has another protocol number, or it broke the protocol and the
/// connection is being closed.
#[derive(Debug)]
pub(super) struct Unusable(pub(super) PeerId);

impl PaxosBehaviour {
    pub(super) fn new(directory: Arc<Directory>, events: mpsc::Sender<NetworkEvent>) -> Self {
        PaxosBehaviour {
            directory,
            events,
            opening: HashMap::new(),
            established: HashMap::new(),
            incoming: HashSet::new(),
            outgoing: HashSet::new(),
            actions: VecDeque::new(),
            stranger_warnings: StrangerWarnings::default(),
            protocol_warnings: TokenBucket::new(WARNINGS_BURST, WARNINGS_PER_SECOND, Instant::now()),
        }
    }

    /// Creates the handler of a new connection, or denies the connection. `from` is the address of the peer if the peer
    /// dialled, else `None`.
    fn handler(
        &mut self,
        peer: PeerId,
        connection: ConnectionId,
        from: Option<&Multiaddr>,
    ) -> Result<Handler, ConnectionDenied> {
        let (limits, transfer) = (&self.directory.limits, self.directory.new_transfers.take(peer));
        let Some(peer_limits) = self.directory.admit(peer).and_then(|admitted| admitted.for_connection(limits)) else {
            let refused = self.directory.refusals().count(RefusalReason::Stranger);
            if let Some(from) = from {
                self.directory.strangers.count(from, Instant::now());
            }
            if self.stranger_warnings.on_refused(peer, Instant::now()) {
                tracing::warn!(
                    target: LOG_TARGET,
                    %peer, refused, "refused a connection: the peer does not belong to the cluster"
                );
            }
            return Err(ConnectionDenied::new(DenyReason::Stranger(peer)));
        };
        let established = self.established.values().filter(|(other, _)| *other == peer).count();
        let clients_max = limits.connections_max as usize;
        let crowded = || {
            self.established.len() >= clients_max
                && self.directory.count_restricted(self.established.values().map(|(peer, _)| peer)) >= clients_max
        };
        let per_peer_max = limits.connections_per_peer_max as usize;
        // The old connections of a node that was cut off may take long to close. They must not keep out its new ones.
        let is_full = match peer_limits.is_node() {
            true => {
                self.directory.connections_of(peer).len() >= per_peer_max
                    || established >= CLOSING_FACTOR * per_peer_max
            }
            // Leaves room for other clients, and for nodes that join.
            false if peer_limits.is_shared() => 2 * established >= clients_max,
            false => established >= per_peer_max,
        };
        if is_full || !peer_limits.take_connection(Instant::now()) || !peer_limits.is_node() && crowded() {
            self.directory.refusals().count(RefusalReason::Connections);
            if let Some(from) = from.filter(|_| !peer_limits.is_node()) {
                // This handshake has cost as much as that of a stranger.
                self.directory.strangers.count(from, Instant::now());
            }
            return Err(ConnectionDenied::new(DenyReason::Connections(peer)));
        }
        let (mut outbound, queues) = OutboundQueues::open(&self.directory.limits);
        outbound.transfer = transfer;
        let handler = Handler::new(peer, &self.directory, peer_limits, &outbound, queues, &self.events);
        self.opening.insert(connection, outbound);
        Ok(handler)
    }

    fn on_violation(&mut self, peer: PeerId, connection: ConnectionId, channel: Channel, error: &ViolationKind) {
        let refused = self.directory.refusals().count(error.reason());
        if refused.is_power_of_two() {
            tracing::warn!(
                target: LOG_TARGET,
                %peer, ?channel, %error, refused, "closed a connection: the peer broke the protocol"
            );
        }
        self.directory.remove_connection(peer, connection);
        let connection = CloseConnection::One(connection);
        self.actions.push_back(ToSwarm::CloseConnection { peer_id: peer, connection });
    }

    fn on_other_protocol(&mut self, peer: PeerId, connection: ConnectionId) {
        let Some((_, address)) = self.established.get(&connection) else { return };
        self.directory.set_other_protocol(peer, connection, address.clone());
        self.directory.refusals().count(RefusalReason::OtherProtocol);

        if self.protocol_warnings.take(Instant::now()).is_ok() {
            tracing::warn!(
                target: LOG_TARGET,
                %peer, %address, protocol = PROTOCOL_NUMBER,
                "refused a peer whose release of Netabase has another protocol, such as 0.1: \
                 build all nodes, clients and tools with the same release"
            );
        }
    }

    fn end_handshake(&mut self, connection: ConnectionId) -> Option<OutboundQueues> {
        self.incoming.remove(&connection);
        self.outgoing.remove(&connection);
        self.opening.remove(&connection)
    }
}

impl NetworkBehaviour for PaxosBehaviour {
    type ConnectionHandler = Handler;
    type ToSwarm = Unusable;

    fn handle_pending_inbound_connection(
        &mut self,
        connection: ConnectionId,
        _local: &Multiaddr,
        remote: &Multiaddr,
    ) -> Result<(), ConnectionDenied> {
        if self.directory.strangers.is_blocked(remote, Instant::now()) {
            self.directory.refusals().count(RefusalReason::Barred);
            return Err(ConnectionDenied::new(DenyReason::Barred));
        }
        if self.incoming.len() >= self.directory.limits.pending_incoming_max as usize {
            self.directory.refusals().count(RefusalReason::Connections);
            return Err(ConnectionDenied::new(DenyReason::Handshakes));
        }
        self.incoming.insert(connection);
        Ok(())
    }

    fn handle_pending_outbound_connection(
        &mut self,
        connection: ConnectionId,
        _peer: Option<PeerId>,
        _addresses: &[Multiaddr],
        _role: Endpoint,
    ) -> Result<Vec<Multiaddr>, ConnectionDenied> {
        if self.outgoing.len() >= self.directory.limits.pending_outgoing_max as usize {
            return Err(ConnectionDenied::new(DenyReason::Handshakes));
        }
        self.outgoing.insert(connection);
        Ok(Vec::new())
    }

    fn handle_established_inbound_connection(
        &mut self,
        connection: ConnectionId,
        peer: PeerId,
        _local: &Multiaddr,
        remote: &Multiaddr,
    ) -> Result<THandler<Self>, ConnectionDenied> {
        self.handler(peer, connection, Some(remote))
    }

    fn handle_established_outbound_connection(
        &mut self,
        connection: ConnectionId,
        peer: PeerId,
        _remote: &Multiaddr,
        _role: Endpoint,
        _port: PortUse,
    ) -> Result<THandler<Self>, ConnectionDenied> {
        self.handler(peer, connection, None)
    }

    fn on_swarm_event(&mut self, event: FromSwarm<'_>) {
        match event {
            FromSwarm::ConnectionEstablished(ConnectionEstablished { peer_id, connection_id, endpoint, .. }) => {
                self.established.insert(connection_id, (peer_id, endpoint.get_remote_address().clone()));
                if let Some(mut outbound) = self.end_handshake(connection_id) {
                    outbound.route = if endpoint.is_relayed() { Route::Relayed } else { Route::Direct };
                    self.directory.add_connection(peer_id, connection_id, outbound);
                }
            }
            FromSwarm::ConnectionClosed(ConnectionClosed { peer_id, connection_id, .. }) => {
                self.established.remove(&connection_id);
                self.directory.remove_connection(peer_id, connection_id);
            }
            FromSwarm::ListenFailure(ListenFailure { connection_id, .. })
            | FromSwarm::DialFailure(DialFailure { connection_id, .. }) => {
                self.end_handshake(connection_id);
            }
            _ => {}
        }
    }

    fn on_connection_handler_event(&mut self, peer: PeerId, connection: ConnectionId, report: Report) {
        match report {
            Report::Violation { channel, error } => self.on_violation(peer, connection, channel, &error),
            Report::OtherProtocol => self.on_other_protocol(peer, connection),
        }
        self.actions.push_back(ToSwarm::GenerateEvent(Unusable(peer)));
    }

    /// The swarm polls this after each event that it delivers, so no waker is needed.
    fn poll(&mut self, _: &mut Context<'_>) -> Poll<ToSwarm<Self::ToSwarm, THandlerInEvent<Self>>> {
        self.actions.pop_front().map_or(Poll::Pending, Poll::Ready)
    }
}

/// Why a connection was denied.
#[derive(Debug, thiserror::Error)]
pub(super) enum DenyReason {
    #[error("the peer {0} does not belong to this cluster")]
    Stranger(PeerId),
    #[error("too many connections of the peer {0} or of all clients")]
    Connections(PeerId),
    #[error("too many strangers connect from this address")]
    Barred,
    #[error("too many handshakes are in progress")]
    Handshakes,
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::network::{NetworkLimits, peer_limits::Access};

    #[test]
    fn handshakes_are_limited_while_they_are_in_progress() {
        let limits = NetworkLimits { pending_incoming_max: 1, ..NetworkLimits::default() };
        let mut behaviour = PaxosBehaviour::new(Directory::new(limits, false, []), mpsc::channel(1).0);
        let [first, second] = [1, 2].map(ConnectionId::new_unchecked);
        let address = Multiaddr::empty();

        assert!(behaviour.handle_pending_inbound_connection(first, &address, &address).is_ok());
        assert!(behaviour.handle_pending_inbound_connection(second, &address, &address).is_err());
        behaviour.end_handshake(first);
        assert!(behaviour.handle_pending_inbound_connection(second, &address, &address).is_ok());
    }

    /// A node that was cut off twice within seconds was once refused after the second cut.
    #[test]
    fn closing_connections_of_a_node_do_not_count() {
        let (node, client) = (PeerId::random(), PeerId::random());
        let limits = NetworkLimits::default();
        let directory = Directory::new(limits, false, []);
        let peers = [node, client].map(|peer| (peer, Vec::new())).to_vec();
        directory.set_allowed_peers(peers, &[(client, Access::Only(&[Channel::Client]))].into());
        let mut behaviour = PaxosBehaviour::new(Arc::clone(&directory), mpsc::channel(1).0);
        let ids: Vec<_> = (0..limits.connections_per_peer_max as usize).map(ConnectionId::new_unchecked).collect();
        let next = ConnectionId::new_unchecked(ids.len());
        for (peer, is_accepted) in [(node, true), (client, false)] {
            for id in &ids {
                behaviour.established.insert(*id, (peer, Multiaddr::empty()));
                directory.add_connection(peer, *id, OutboundQueues::open(&limits).0);
            }
            assert!(behaviour.handler(peer, next, None).is_err(), "the limit of open connections");
            ids.iter().for_each(|id| directory.remove_connection(peer, *id));
            assert_eq!(behaviour.handler(peer, next, None).is_ok(), is_accepted);
        }
    }
}
