//! A libp2p peer that has the handshake of a node, and then sends any bytes that a test wants.

use std::{
    convert::Infallible,
    task::{Context, Poll},
};

use futures::StreamExt;
use libp2p::{
    Multiaddr, PeerId, Stream, Swarm,
    core::{
        Endpoint, Transport as _,
        transport::PortUse,
        upgrade::{ReadyUpgrade, Version},
    },
    identity::Keypair,
    noise,
    swarm::{
        ConnectionDenied, ConnectionHandler, ConnectionHandlerEvent, ConnectionId, FromSwarm, NetworkBehaviour,
        StreamProtocol, SubstreamProtocol, SwarmEvent, THandler, THandlerInEvent, ToSwarm,
        handler::{ConnectionEvent, FullyNegotiatedInbound, FullyNegotiatedOutbound},
    },
    yamux,
};
use tokio::sync::mpsc;

use super::{Channel, Tcp, within};

/// An event of the raw peer.
#[derive(Debug)]
pub(super) enum RawEvent {
    Connected,
    Closed,
    /// A substream that the raw peer opened.
    Opened(Stream),
    /// A substream that the node opened.
    Accepted(Stream),
    Unopened,
}

/// Opens one substream on each of its connections. Runs until its events are no longer received.
pub(super) struct Raw {
    pub(super) peer_id: PeerId,
    pub(super) events: mpsc::Receiver<RawEvent>,
}

impl Raw {
    /// Listens on a free port and dials `dial`.
    pub(super) async fn start(keypair: &Keypair, dial: Option<Multiaddr>) -> Raw {
        Raw::start_on(Channel::Paxos, keypair, dial).await
    }

    /// Like `start`, with a substream of this channel.
    pub(super) async fn start_on(channel: Channel, keypair: &Keypair, dial: Option<Multiaddr>) -> Raw {
        Raw::start_with(channel.protocol().clone(), false, keypair, dial).await
    }

    /// Like `start_on`, but opens one substream after the other.
    pub(super) async fn start_repeating(channel: Channel, keypair: &Keypair, dial: Option<Multiaddr>) -> Raw {
        Raw::start_with(channel.protocol().clone(), true, keypair, dial).await
    }

    pub(super) async fn start_with(
        name: StreamProtocol,
        repeats: bool,
        keypair: &Keypair,
        dial: Option<Multiaddr>,
    ) -> Raw {
        let (sender, events) = mpsc::channel(1024);
        let behaviour = RawBehaviour { name, repeats, events: sender.clone() };
        let transport = Tcp::default()
            .upgrade(Version::V1Lazy)
            .authenticate(noise::Config::new(keypair).unwrap())
            .multiplex(yamux::Config::default())
            .boxed();
        let peer_id = keypair.public().to_peer_id();
        let mut swarm = Swarm::new(transport, behaviour, peer_id, libp2p::swarm::Config::with_tokio_executor());
        swarm.listen_on("/ip4/127.0.0.1/tcp/0".parse().unwrap()).unwrap();
        let mut listening = false;
        while !listening {
            listening = matches!(within(swarm.select_next_some()).await, SwarmEvent::NewListenAddr { .. });
        }
        if let Some(address) = dial {
            swarm.dial(address).unwrap();
        }
        tokio::spawn(async move {
            loop {
                let event = tokio::select! {
                    event = swarm.select_next_some() => event,
                    () = sender.closed() => return,
                };
                let event = match event {
                    SwarmEvent::ConnectionEstablished { .. } => RawEvent::Connected,
                    SwarmEvent::ConnectionClosed { .. } => RawEvent::Closed,
                    _ => continue,
                };
                if sender.send(event).await.is_err() {
                    return;
                }
            }
        });
        Raw { peer_id: keypair.public().to_peer_id(), events }
    }

    pub(super) async fn next(&mut self) -> RawEvent {
        within(self.events.recv()).await.expect("the raw peer runs")
    }

    /// Returns the first substream that the raw peer could open.
    pub(super) async fn opened(&mut self) -> Stream {
        loop {
            if let RawEvent::Opened(stream) = self.next().await {
                return stream;
            }
        }
    }

    pub(super) async fn accepted(&mut self) -> Stream {
        loop {
            if let RawEvent::Accepted(stream) = self.next().await {
                return stream;
            }
        }
    }

    pub(super) async fn closed(&mut self) {
        while !matches!(self.next().await, RawEvent::Closed) {}
    }
}

struct RawBehaviour {
    name: StreamProtocol,
    repeats: bool,
    events: mpsc::Sender<RawEvent>,
}

impl NetworkBehaviour for RawBehaviour {
    type ConnectionHandler = RawHandler;
    type ToSwarm = Infallible;

    fn handle_established_inbound_connection(
        &mut self,
        _: ConnectionId,
        _: PeerId,
        _: &Multiaddr,
        _: &Multiaddr,
    ) -> Result<THandler<Self>, ConnectionDenied> {
        Ok(RawHandler { name: self.name.clone(), repeats: self.repeats, events: self.events.clone(), requested: false })
    }

    fn handle_established_outbound_connection(
        &mut self,
        _: ConnectionId,
        _: PeerId,
        _: &Multiaddr,
        _: Endpoint,
        _: PortUse,
    ) -> Result<THandler<Self>, ConnectionDenied> {
        Ok(RawHandler { name: self.name.clone(), repeats: self.repeats, events: self.events.clone(), requested: false })
    }

    fn on_swarm_event(&mut self, _: FromSwarm<'_>) {}

    fn on_connection_handler_event(&mut self, _: PeerId, _: ConnectionId, event: Infallible) {
        match event {}
    }

    fn poll(&mut self, _: &mut Context<'_>) -> Poll<ToSwarm<Infallible, THandlerInEvent<Self>>> {
        Poll::Pending
    }
}

struct RawHandler {
    name: StreamProtocol,
    repeats: bool,
    events: mpsc::Sender<RawEvent>,
    requested: bool,
}

impl ConnectionHandler for RawHandler {
    type FromBehaviour = Infallible;
    type ToBehaviour = Infallible;
    type InboundProtocol = ReadyUpgrade<StreamProtocol>;
    type OutboundProtocol = ReadyUpgrade<StreamProtocol>;
    type InboundOpenInfo = ();
    type OutboundOpenInfo = ();

    fn listen_protocol(&self) -> SubstreamProtocol<Self::InboundProtocol> {
        SubstreamProtocol::new(ReadyUpgrade::new(self.name.clone()), ())
    }

    fn connection_keep_alive(&self) -> bool {
        true
    }

    fn poll(
        &mut self,
        _: &mut Context<'_>,
    ) -> Poll<ConnectionHandlerEvent<Self::OutboundProtocol, (), Self::ToBehaviour>> {
        if std::mem::replace(&mut self.requested, true) {
            return Poll::Pending;
        }
        Poll::Ready(ConnectionHandlerEvent::OutboundSubstreamRequest { protocol: self.listen_protocol() })
    }

    fn on_behaviour_event(&mut self, event: Infallible) {
        match event {}
    }

    fn on_connection_event(&mut self, event: ConnectionEvent<'_, Self::InboundProtocol, Self::OutboundProtocol>) {
        let event = match event {
            ConnectionEvent::FullyNegotiatedInbound(FullyNegotiatedInbound { protocol, .. }) => {
                RawEvent::Accepted(protocol)
            }
            ConnectionEvent::FullyNegotiatedOutbound(FullyNegotiatedOutbound { protocol, .. }) => {
                self.requested &= !self.repeats;
                RawEvent::Opened(protocol)
            }
            ConnectionEvent::DialUpgradeError(_) => RawEvent::Unopened,
            _ => return,
        };
        self.events.try_send(event).expect("the test reads the events");
    }
}
