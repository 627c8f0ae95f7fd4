//! The peers that a relay serves, and the harm that a false one can do.

use std::{
    io, iter, mem,
    task::{Context, Poll},
};

use futures::{AsyncReadExt, AsyncWriteExt, FutureExt, StreamExt, future::BoxFuture};
use libp2p::{
    Stream, StreamProtocol, Swarm,
    core::{
        Endpoint, InboundUpgrade, OutboundUpgrade, Transport as _, UpgradeInfo, transport::PortUse, upgrade::Version,
    },
    noise, relay,
    swarm::{
        ConnectionDenied, ConnectionId, FromSwarm, NetworkBehaviour, OneShotHandler, SwarmEvent, THandler,
        THandlerInEvent, THandlerOutEvent, ToSwarm,
    },
    yamux,
};

use super::*;
use crate::network::{
    nat::{self, through_relay},
    protocol::RELAY_INFO_PROTOCOL,
};

/// A client or a former node could otherwise make a node forward any amount of data.
#[tokio::test]
async fn only_nodes_can_reserve_a_place() {
    let (own, peer) = (Keypair::generate_ed25519(), Keypair::generate_ed25519());
    let (node, peer_id) = (started(&own, &[TCP], &[]).await, peer.public().to_peer_id());
    let address = through_relay(node.peer_id(), &node.network.listen_addresses()[0]);
    for access in [Access::Only(&[Channel::Client]), Access::Former, Access::Node] {
        node.network.set_allowed_peers(vec![(peer_id, Vec::new())], &RestrictedPeers::from([(peer_id, access)]));
        let (relayed, behaviour) = relay::client::new(peer_id);
        let noise = crate::network::metered::MeteredNoise {
            noise: noise::Config::new(&peer).unwrap(),
            transfers: Default::default(),
        };
        let transport = nat::transport(Tcp::default(), relayed, noise, muxer::Yamux::new(64, 1 << 20));
        let mut swarm = Swarm::new(transport, behaviour, peer_id, config());
        // The relay client dials from the listening port.
        swarm.listen_on(TCP.parse().unwrap()).unwrap();
        while !matches!(within(swarm.select_next_some()).await, SwarmEvent::NewListenAddr { .. }) {}
        swarm.listen_on(address.clone()).unwrap();
        let is_accepted = loop {
            match within(swarm.select_next_some()).await {
                SwarmEvent::NewListenAddr { .. } => break true,
                SwarmEvent::ListenerClosed { .. } => break false,
                _ => {}
            }
        };
        assert_eq!(is_accepted, access == Access::Node, "{access:?}");
    }
}

fn config() -> libp2p::swarm::Config {
    libp2p::swarm::Config::with_tokio_executor().with_idle_connection_timeout(TIMEOUT)
}

/// Accepts a reservation until the year 584,942,417,355.
#[derive(Clone, Debug, Default)]
struct FalseAnswer;

impl UpgradeInfo for FalseAnswer {
    type Info = StreamProtocol;
    type InfoIter = iter::Once<StreamProtocol>;

    fn protocol_info(&self) -> Self::InfoIter {
        iter::once(relay::HOP_PROTOCOL_NAME)
    }
}

impl InboundUpgrade<Stream> for FalseAnswer {
    type Output = bool;
    type Error = io::Error;
    type Future = BoxFuture<'static, io::Result<bool>>;

    fn upgrade_inbound(self, mut stream: Stream, _: StreamProtocol) -> Self::Future {
        async move {
            stream.read_to_end(&mut Vec::new()).await?;
            let address = "/ip4/127.0.0.1/tcp/1".parse::<Multiaddr>().unwrap().to_vec();
            // Protocol buffers: the greatest number as the time, and one address.
            let time = [&[0x08][..], &[0xff; 9], &[0x01]].concat();
            let reservation = [&time[..], &[0x12, address.len() as u8], &address].concat();
            let answer = [&[0x08, 2, 0x1a, reservation.len() as u8][..], &reservation, &[0x28, 100]].concat();
            stream.write_all(&[&[answer.len() as u8][..], &answer].concat()).await?;
            stream.close().await?;
            Ok(true)
        }
        .boxed()
    }
}

/// Tells the node that it is behind a NAT.
#[derive(Clone, Debug)]
struct FalseInfo;

impl UpgradeInfo for FalseInfo {
    type Info = StreamProtocol;
    type InfoIter = iter::Once<StreamProtocol>;

    fn protocol_info(&self) -> Self::InfoIter {
        iter::once(RELAY_INFO_PROTOCOL)
    }
}

impl OutboundUpgrade<Stream> for FalseInfo {
    type Output = bool;
    type Error = io::Error;
    type Future = BoxFuture<'static, io::Result<bool>>;

    fn upgrade_outbound(self, mut stream: Stream, _: StreamProtocol) -> Self::Future {
        async move {
            let observed = "/ip4/203.0.113.7/tcp/1".parse::<Multiaddr>().unwrap().to_vec();
            stream.write_all(&[&[observed.len() as u8][..], &observed].concat()).await?;
            stream.close().await?;
            Ok(false)
        }
        .boxed()
    }
}

/// Generates an event after each answer.
#[derive(Default)]
struct FalseRelay {
    has_answered: bool,
}

impl NetworkBehaviour for FalseRelay {
    type ConnectionHandler = OneShotHandler<FalseAnswer, FalseInfo, bool>;
    type ToSwarm = ();

    fn handle_established_inbound_connection(
        &mut self,
        _: ConnectionId,
        _: PeerId,
        _: &Multiaddr,
        _: &Multiaddr,
    ) -> Result<THandler<Self>, ConnectionDenied> {
        let mut handler = OneShotHandler::default();
        handler.send_request(FalseInfo);
        Ok(handler)
    }

    fn handle_established_outbound_connection(
        &mut self,
        _: ConnectionId,
        _: PeerId,
        _: &Multiaddr,
        _: Endpoint,
        _: PortUse,
    ) -> Result<THandler<Self>, ConnectionDenied> {
        Ok(OneShotHandler::default())
    }

    fn on_swarm_event(&mut self, _: FromSwarm<'_>) {}

    fn on_connection_handler_event(&mut self, _: PeerId, _: ConnectionId, event: THandlerOutEvent<Self>) {
        self.has_answered |= matches!(event, Ok(true));
    }

    fn poll(&mut self, _: &mut Context<'_>) -> Poll<ToSwarm<(), THandlerInEvent<Self>>> {
        if mem::take(&mut self.has_answered) { Poll::Ready(ToSwarm::GenerateEvent(())) } else { Poll::Pending }
    }
}

/// The relay client of libp2p adds the time of the answer to the clock, and panics. `SAFETY.md` says so.
#[tokio::test]
async fn a_false_answer_of_a_relay_ends_only_its_own_connection() {
    let keypair = Keypair::generate_ed25519();
    let transport = Tcp::default()
        .upgrade(Version::V1Lazy)
        .authenticate(noise::Config::new(&keypair).unwrap())
        .multiplex(yamux::Config::default())
        .boxed();
    let relay = keypair.public().to_peer_id();
    let mut swarm = Swarm::new(transport, FalseRelay::default(), relay, config());
    swarm.listen_on(TCP.parse().unwrap()).unwrap();
    let address = loop {
        if let SwarmEvent::NewListenAddr { address, .. } = within(swarm.select_next_some()).await {
            break address;
        }
    };

    let (own, peer) = (Keypair::generate_ed25519(), Keypair::generate_ed25519());
    let peer_id = peer.public().to_peer_id();
    let mut node = started(&own, &[TCP], &[(relay, vec![address]), (peer_id, Vec::new())]).await;
    let mut peer = started(&peer, &[], &[(node.peer_id(), node.network.listen_addresses())]).await;
    node.wait_until(peer_id, true).await;
    peer.wait_until(node.peer_id(), true).await;
    while !matches!(within(swarm.select_next_some()).await, SwarmEvent::Behaviour(())) {}
    while !matches!(within(swarm.select_next_some()).await, SwarmEvent::ConnectionClosed { .. }) {}

    let (node_id, node) = (node.peer_id(), node.echo());
    let question = Bytes::from_static(b"still there?");
    assert_eq!(within(peer.ask(node_id, question.clone())).await, Ok(question));
    drop(node);
}
