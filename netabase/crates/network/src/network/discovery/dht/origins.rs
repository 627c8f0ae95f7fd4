//! Limits the incoming connections, in total and per IP address, and tells from which address a peer is connected.

use std::{
    collections::HashMap,
    convert::Infallible,
    net::IpAddr,
    task::{Context, Poll},
};

use libp2p::{
    Multiaddr, PeerId,
    core::{Endpoint, transport::PortUse},
    swarm::{
        ConnectionClosed, ConnectionDenied, ConnectionId, FromSwarm, ListenFailure, NetworkBehaviour, THandler,
        THandlerInEvent, ToSwarm, behaviour::ConnectionEstablished, dummy,
    },
};
use tokio::time::Instant;

use super::limits::{CONNECTIONS_PER_ADDRESS_MAX, HANDSHAKES_PER_SECOND, INCOMING_MAX};
use crate::network::{
    address::{host_prefix, ip_of},
    strangers::StrangerLimits,
};

pub(super) struct Origins {
    /// Connections with their remote address, also those whose handshake is in progress.
    connections: HashMap<ConnectionId, Origin>,
    handshakes: StrangerLimits,
}

struct Origin {
    ip: IpAddr,
    is_incoming: bool,
    /// `None` during the handshake.
    peer: Option<PeerId>,
}

impl Origins {
    pub(super) fn new() -> Self {
        let handshakes = StrangerLimits::new(HANDSHAKES_PER_SECOND, Instant::now());
        Origins { connections: HashMap::new(), handshakes }
    }

    pub(super) fn ip_of_connection(&self, connection: ConnectionId) -> Option<IpAddr> {
        self.connections.get(&connection).map(|origin| origin.ip)
    }

    pub(super) fn ip_of_peer(&self, peer: PeerId) -> Option<IpAddr> {
        self.connections.values().find(|origin| origin.peer == Some(peer)).map(|origin| origin.ip)
    }

    pub(super) fn is_incoming(&self, connection: ConnectionId) -> bool {
        self.connections.get(&connection).is_some_and(|origin| origin.is_incoming)
    }

    /// Whether a limit forbids another incoming connection from this address.
    fn is_full(&self, ip: IpAddr) -> bool {
        let incoming = || self.connections.values().filter(|origin| origin.is_incoming);
        let same_host = incoming().filter(|origin| host_prefix(origin.ip) == host_prefix(ip));
        incoming().count() >= INCOMING_MAX || same_host.count() >= CONNECTIONS_PER_ADDRESS_MAX
    }
}

impl NetworkBehaviour for Origins {
    type ConnectionHandler = dummy::ConnectionHandler;
    type ToSwarm = Infallible;

    fn handle_pending_inbound_connection(
        &mut self,
        connection: ConnectionId,
        _: &Multiaddr,
        remote: &Multiaddr,
    ) -> Result<(), ConnectionDenied> {
        let (now, ip) = (Instant::now(), ip_of(remote).ok_or_else(|| ConnectionDenied::new(TooMany))?);
        if self.handshakes.is_blocked(remote, now) || self.is_full(ip) {
            return Err(ConnectionDenied::new(TooMany));
        }
        self.handshakes.count(remote, now);
        self.connections.insert(connection, Origin { ip, is_incoming: true, peer: None });
        Ok(())
    }

    fn handle_established_inbound_connection(
        &mut self,
        _: ConnectionId,
        _: PeerId,
        _: &Multiaddr,
        _: &Multiaddr,
    ) -> Result<THandler<Self>, ConnectionDenied> {
        Ok(dummy::ConnectionHandler)
    }

    fn handle_established_outbound_connection(
        &mut self,
        _: ConnectionId,
        _: PeerId,
        _: &Multiaddr,
        _: Endpoint,
        _: PortUse,
    ) -> Result<THandler<Self>, ConnectionDenied> {
        Ok(dummy::ConnectionHandler)
    }

    fn on_swarm_event(&mut self, event: FromSwarm<'_>) {
        match event {
            FromSwarm::ConnectionEstablished(ConnectionEstablished { peer_id, connection_id, endpoint, .. }) => {
                if let Some(ip) = ip_of(endpoint.get_remote_address()) {
                    let origin = Origin { ip, is_incoming: endpoint.is_listener(), peer: Some(peer_id) };
                    self.connections.insert(connection_id, origin);
                }
            }
            FromSwarm::ConnectionClosed(ConnectionClosed { connection_id, .. })
            | FromSwarm::ListenFailure(ListenFailure { connection_id, .. }) => {
                self.connections.remove(&connection_id);
            }
            _ => {}
        }
    }

    fn on_connection_handler_event(&mut self, _: PeerId, _: ConnectionId, event: Infallible) {
        match event {}
    }

    fn poll(&mut self, _: &mut Context<'_>) -> Poll<ToSwarm<Infallible, THandlerInEvent<Self>>> {
        Poll::Pending
    }
}

#[derive(Debug, thiserror::Error)]
#[error("too many connections, or too many from this address")]
struct TooMany;
