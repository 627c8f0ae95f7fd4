//! Tells each directly connected node from which address this node sees it, and which nodes it can reach through this one.
//!
//! A node gets the message once per connection, and again when other nodes have become reachable.

mod message;

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

use libp2p::{
    Multiaddr, PeerId,
    core::{ConnectedPoint, Endpoint, transport::PortUse},
    multiaddr::Protocol,
    swarm::{
        CloseConnection, ConnectionClosed, ConnectionDenied, ConnectionId, FromSwarm, NetworkBehaviour, NotifyHandler,
        OneShotHandler, THandler, THandlerInEvent, THandlerOutEvent, ToSwarm, behaviour::ConnectionEstablished,
    },
};
use tokio::time::Instant;

use self::message::{Incoming, RelayInfo};
use super::{RESERVATIONS_MAX, is_node};
use crate::network::{directory::Directory, handle::Transport, refused::RefusalReason};

/// The pause between two messages on one connection. The peer limits how often it may get one.
const PAUSE: Duration = Duration::from_secs(1);

pub(in crate::network) struct RelayInfoExchange {
    directory: Arc<Directory>,
    /// All direct connections, with their endpoints.
    connections: BTreeMap<ConnectionId, (PeerId, ConnectedPoint)>,
    /// Connections whose peer does not have the latest information.
    outdated: BTreeSet<ConnectionId>,
    /// The nodes that have reserved a place at this one.
    reachable: BTreeSet<PeerId>,
    /// When to tell all connected nodes that others have become reachable. `None` if they have the latest list.
    tell_at: Option<Instant>,
    /// Short: the swarm takes all actions before it delivers the next event.
    actions: VecDeque<ToSwarm<ReceivedInfo, RelayInfo>>,
}

/// The message of a directly connected node.
#[derive(Debug)]
pub(in crate::network) struct ReceivedInfo {
    pub(in crate::network) relay: PeerId,
    pub(in crate::network) connection: ConnectionId,
    /// The address of the node, without its peer id.
    pub(in crate::network) address: Multiaddr,
    /// The address from which it sees this node. `None` if it has dialled this one.
    pub(in crate::network) observed: Option<Multiaddr>,
    /// Whether this node has dialled from the port on which it listens.
    pub(in crate::network) uses_listening_port: bool,
    /// The nodes that this node can reach through it.
    pub(in crate::network) reachable: Vec<PeerId>,
}

impl RelayInfoExchange {
    pub(super) fn new(directory: Arc<Directory>) -> Self {
        RelayInfoExchange {
            directory,
            connections: BTreeMap::new(),
            outdated: BTreeSet::new(),
            reachable: BTreeSet::new(),
            tell_at: None,
            actions: VecDeque::new(),
        }
    }

    /// The node has reserved a place, so others can reach it.
    pub(in crate::network) fn add_reachable(&mut self, peer: PeerId, now: Instant) {
        if self.reachable.len() < RESERVATIONS_MAX && self.reachable.insert(peer) {
            self.tell_at.get_or_insert(now + PAUSE);
        }
    }

    /// Tells all connected nodes about new reachable ones. The driver calls this regularly.
    pub(in crate::network) fn tell(&mut self, now: Instant) {
        if self.tell_at.take_if(|tell_at| *tell_at <= now).is_some() {
            self.outdated.extend(self.connections.keys());
        }
    }

    /// Reports an address at which peers may reach this node if both dial at the same time.
    pub(in crate::network) fn add_own_address(&mut self, address: Multiaddr) {
        self.actions.push_back(ToSwarm::NewExternalAddrCandidate(address));
    }

    fn on_message(&mut self, relay: PeerId, connection: ConnectionId, info: RelayInfo) {
        let Some((_, endpoint)) = self.connections.get(&connection) else { return };
        let Some(peer_limits) = self.directory.peer_limits(relay).filter(|peer_limits| peer_limits.is_node()) else {
            return;
        };
        if !peer_limits.take_stream(Instant::now()) {
            self.directory.refusals().count(RefusalReason::Streams);
            let connection = CloseConnection::One(connection);
            self.actions.push_back(ToSwarm::CloseConnection { peer_id: relay, connection });
            return;
        }
        let address = endpoint.get_remote_address().iter();
        self.actions.push_back(ToSwarm::GenerateEvent(ReceivedInfo {
            relay,
            connection,
            address: address.take_while(|part| !matches!(part, Protocol::P2p(_))).collect(),
            observed: info.observed.filter(|_| endpoint.is_dialer()),
            uses_listening_port: matches!(endpoint, ConnectedPoint::Dialer { port_use: PortUse::Reuse, .. }),
            reachable: info.reachable,
        }));
    }

    /// Returns the next message, and the connection that gets it.
    fn next_message(&mut self) -> Option<(PeerId, ConnectionId, RelayInfo)> {
        while let Some(connection) = self.outdated.pop_first() {
            let Some((peer, endpoint)) = self.connections.get(&connection) else { continue };
            if !is_node(&self.directory, *peer) {
                continue;
            }
            let observed = match endpoint {
                ConnectedPoint::Listener { send_back_addr, .. } => Some(send_back_addr.clone()),
                ConnectedPoint::Dialer { .. } => None,
            };
            let reachable = self.reachable.iter().filter(|other| *other != peer).copied().collect();
            return Some((*peer, connection, RelayInfo { observed, reachable }));
        }
        None
    }
}

impl NetworkBehaviour for RelayInfoExchange {
    type ConnectionHandler = OneShotHandler<Incoming, RelayInfo, Option<RelayInfo>>;
    type ToSwarm = ReceivedInfo;

    fn handle_established_inbound_connection(
        &mut self,
        _connection: ConnectionId,
        _peer: PeerId,
        _local: &Multiaddr,
        _remote: &Multiaddr,
    ) -> Result<THandler<Self>, ConnectionDenied> {
        Ok(OneShotHandler::default())
    }

    fn handle_established_outbound_connection(
        &mut self,
        _connection: ConnectionId,
        _peer: PeerId,
        _remote: &Multiaddr,
        _role: Endpoint,
        _port: PortUse,
    ) -> Result<THandler<Self>, ConnectionDenied> {
        Ok(OneShotHandler::default())
    }

    fn on_swarm_event(&mut self, event: FromSwarm<'_>) {
        match event {
            FromSwarm::ConnectionEstablished(ConnectionEstablished { peer_id, connection_id, endpoint, .. })
                if !endpoint.is_relayed() =>
            {
                self.connections.insert(connection_id, (peer_id, endpoint.clone()));
                self.outdated.insert(connection_id);
            }
            FromSwarm::ConnectionClosed(ConnectionClosed { peer_id, connection_id, .. }) => {
                self.connections.remove(&connection_id);
                if !self.connections.values().any(|(peer, _)| *peer == peer_id) {
                    self.reachable.remove(&peer_id);
                }
            }
            _ => {}
        }
    }

    fn on_connection_handler_event(&mut self, peer: PeerId, connection: ConnectionId, event: THandlerOutEvent<Self>) {
        // An error means that the peer was built without the cargo feature `nat`.
        if let Ok(Some(info)) = event {
            self.on_message(peer, connection, info);
        }
    }

    /// The driver polls the swarm after each change, so no waker is needed.
    fn poll(&mut self, _: &mut Context<'_>) -> Poll<ToSwarm<ReceivedInfo, THandlerInEvent<Self>>> {
        if let Some(action) = self.actions.pop_front() {
            return Poll::Ready(action);
        }
        let Some((peer_id, connection, event)) = self.next_message() else { return Poll::Pending };
        Poll::Ready(ToSwarm::NotifyHandler { peer_id, handler: NotifyHandler::One(connection), event })
    }
}
