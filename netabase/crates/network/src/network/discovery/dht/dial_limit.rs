//! Limits the addresses that one dial tries. An answer of the DHT can name hundreds of them for one node, and libp2p would
//! connect to all.

use std::task::{Context, Poll};

use libp2p::{
    Multiaddr, PeerId,
    core::{Endpoint, transport::PortUse},
    swarm::{
        ConnectionDenied, ConnectionId, FromSwarm, NetworkBehaviour, THandler, THandlerInEvent, THandlerOutEvent,
        ToSwarm,
    },
};

use super::limits::ADDRESSES_PER_DIAL_MAX;

pub(super) struct DialLimit<B>(pub(super) B);

impl<B: NetworkBehaviour> NetworkBehaviour for DialLimit<B> {
    type ConnectionHandler = B::ConnectionHandler;
    type ToSwarm = B::ToSwarm;

    fn handle_pending_outbound_connection(
        &mut self,
        connection: ConnectionId,
        peer: Option<PeerId>,
        addresses: &[Multiaddr],
        role: Endpoint,
    ) -> Result<Vec<Multiaddr>, ConnectionDenied> {
        let mut added = self.0.handle_pending_outbound_connection(connection, peer, addresses, role)?;
        added.truncate(ADDRESSES_PER_DIAL_MAX);
        Ok(added)
    }

    fn handle_pending_inbound_connection(
        &mut self,
        connection: ConnectionId,
        local: &Multiaddr,
        remote: &Multiaddr,
    ) -> Result<(), ConnectionDenied> {
        self.0.handle_pending_inbound_connection(connection, local, remote)
    }

    fn handle_established_inbound_connection(
        &mut self,
        connection: ConnectionId,
        peer: PeerId,
        local: &Multiaddr,
        remote: &Multiaddr,
    ) -> Result<THandler<Self>, ConnectionDenied> {
        self.0.handle_established_inbound_connection(connection, peer, local, remote)
    }

    fn handle_established_outbound_connection(
        &mut self,
        connection: ConnectionId,
        peer: PeerId,
        remote: &Multiaddr,
        role: Endpoint,
        port: PortUse,
    ) -> Result<THandler<Self>, ConnectionDenied> {
        self.0.handle_established_outbound_connection(connection, peer, remote, role, port)
    }

    fn on_swarm_event(&mut self, event: FromSwarm<'_>) {
        self.0.on_swarm_event(event);
    }

    fn on_connection_handler_event(&mut self, peer: PeerId, connection: ConnectionId, event: THandlerOutEvent<Self>) {
        self.0.on_connection_handler_event(peer, connection, event);
    }

    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<ToSwarm<Self::ToSwarm, THandlerInEvent<Self>>> {
        self.0.poll(cx)
    }
}

#[cfg(test)]
mod tests {
    use libp2p::kad::{self, store::MemoryStore};

    use super::*;

    #[test]
    fn a_dial_tries_few_addresses() {
        let [me, peer] = [(); 2].map(|()| PeerId::random());
        let mut kad = kad::Behaviour::new(me, MemoryStore::new(me));
        for port in 1..=100 {
            kad.add_address(&peer, format!("/ip4/10.0.0.1/tcp/{port}").parse().unwrap());
        }
        let connection = ConnectionId::new_unchecked(1);
        let dial = DialLimit(kad).handle_pending_outbound_connection(connection, Some(peer), &[], Endpoint::Dialer);
        assert_eq!(dial.unwrap().len(), ADDRESSES_PER_DIAL_MAX);
    }
}
