//! Finds the connections that have died without notice. Nodes of a cluster ping each other often. All others do so rarely, so that
//! their radios can sleep.
//!
//! This is the ping protocol of libp2p. Its implementation does not report the first failure, and cannot ping on demand.

mod handler;

use std::collections::VecDeque;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use libp2p::core::{Endpoint, transport::PortUse};
use libp2p::swarm::behaviour::ConnectionEstablished;
use libp2p::swarm::{
    ConnectionDenied, ConnectionId, FromSwarm, ListenFailure, NetworkBehaviour, NotifyHandler, ToSwarm,
};
use libp2p::{Multiaddr, PeerId};

pub(super) use self::handler::PingResult;
use self::handler::{Doubt, PingHandler};
use super::directory::Directory;

/// Proxies often close a connection after a silent minute.
const DIALER_REST: Duration = Duration::from_secs(50);
/// Each ping of the dialer begins this time again, so only one side pings while the connection works.
const LISTENER_REST: Duration = Duration::from_secs(55);

#[derive(Debug)]
pub(super) struct PingEvent {
    pub(super) peer: PeerId,
    pub(super) connection: ConnectionId,
    pub(super) result: PingResult,
}

pub(super) struct Pings {
    directory: Arc<Directory>,
    /// Short: the swarm takes all actions before it delivers the next event.
    actions: VecDeque<ToSwarm<PingEvent, Doubt>>,
}

impl Pings {
    pub(super) fn new(directory: Arc<Directory>) -> Self {
        Pings { directory, actions: VecDeque::new() }
    }

    /// Ends the rest of a peer that does not answer requests.
    pub(super) fn on_silent(&mut self, peer: PeerId) {
        self.doubt(peer, Doubt::Silent, None);
    }

    fn doubt(&mut self, peer_id: PeerId, event: Doubt, except: Option<ConnectionId>) {
        // Each connection of a shared invite belongs to another client.
        if self.directory.peer_limits(peer_id).is_none_or(|limits| limits.is_shared()) {
            return;
        }
        for connection in self.directory.connections_of(peer_id) {
            if Some(connection) != except {
                self.actions.push_back(ToSwarm::NotifyHandler {
                    peer_id,
                    handler: NotifyHandler::One(connection),
                    event,
                });
            }
        }
    }

    fn handler(&self, peer: PeerId, rest: Duration) -> PingHandler {
        let limits = self.directory.limits;
        let is_client = self.directory.peer_limits(peer).is_some_and(|peer| !peer.is_node());
        let rests = limits.is_resting || self.directory.is_private || is_client;
        PingHandler::new(limits, rests.then_some(rest))
    }
}

impl NetworkBehaviour for Pings {
    type ConnectionHandler = PingHandler;
    type ToSwarm = PingEvent;

    fn handle_established_inbound_connection(
        &mut self,
        _connection: ConnectionId,
        peer: PeerId,
        _local: &Multiaddr,
        _remote: &Multiaddr,
    ) -> Result<PingHandler, ConnectionDenied> {
        Ok(self.handler(peer, LISTENER_REST))
    }

    fn handle_established_outbound_connection(
        &mut self,
        _connection: ConnectionId,
        peer: PeerId,
        _remote: &Multiaddr,
        _role: Endpoint,
        _port: PortUse,
    ) -> Result<PingHandler, ConnectionDenied> {
        Ok(self.handler(peer, DIALER_REST))
    }

    fn on_swarm_event(&mut self, event: FromSwarm<'_>) {
        // A refused connection counts, too: dead ones may occupy all places of the peer.
        if let FromSwarm::ConnectionEstablished(ConnectionEstablished { peer_id, connection_id, .. })
        | FromSwarm::ListenFailure(ListenFailure { peer_id: Some(peer_id), connection_id, .. }) = event
        {
            self.doubt(peer_id, Doubt::Reconnected, Some(connection_id));
        }
    }

    fn on_connection_handler_event(&mut self, peer: PeerId, connection: ConnectionId, result: PingResult) {
        self.actions.push_back(ToSwarm::GenerateEvent(PingEvent { peer, connection, result }));
    }

    /// The driver polls the swarm after each change, so no waker is needed.
    fn poll(&mut self, _: &mut Context<'_>) -> Poll<ToSwarm<PingEvent, Doubt>> {
        self.actions.pop_front().map_or(Poll::Pending, Poll::Ready)
    }
}
