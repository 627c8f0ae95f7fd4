//! Builds the libp2p swarm: transports, encryption, limits, and all behaviours.

use std::{num::NonZeroU8, sync::Arc, time::Duration};

#[cfg(feature = "quic")]
use libp2p::quic;
#[cfg(feature = "nat")]
use libp2p::swarm::behaviour::toggle::Toggle;
use libp2p::{
    PeerId, Swarm,
    core::{
        Transport as _,
        muxing::StreamMuxerBox,
        transport::{Boxed, timeout::TransportTimeout},
        upgrade::Version,
    },
    identity::Keypair,
    noise,
    swarm::NetworkBehaviour,
};
use tokio::sync::mpsc;

use super::behaviour::PaxosBehaviour;
use super::directory::Directory;
use super::inbound::NetworkEvent;
use super::key::NetworkKey;
use super::limits::NetworkLimits;
use super::metered::MeteredNoise;
use super::muxer::Yamux;
#[cfg(feature = "nat")]
use super::nat::{self, NatBehaviour};
use super::pings::Pings;
use super::sockets::Sockets;
#[cfg(feature = "websocket")]
use super::websocket::with_websocket;
#[cfg(not(target_family = "wasm"))]
use super::{connection_task::ConnectionTask, resolve::Resolving, tcp::Tcp};
use crate::Error;

/// NATs may drop a silent UDP flow after 30 s. A resting device sends a request every 25 s, and so needs no keep-alive.
#[cfg(feature = "quic")]
const QUIC_KEEP_ALIVE: Duration = Duration::from_secs(28);
/// The lower timeout of both sides applies.
#[cfg(feature = "quic")]
const QUIC_IDLE_TIMEOUT_MS: u32 = 40_000;

#[derive(NetworkBehaviour)]
pub(super) struct Behaviour {
    /// Comes first, so that a stranger is denied before another behaviour handles it.
    paxos: PaxosBehaviour,
    pub(super) ping: Pings,
    /// Disabled if this node does not listen.
    #[cfg(feature = "nat")]
    pub(super) nat: Toggle<NatBehaviour>,
}

impl Behaviour {
    fn new(directory: Arc<Directory>, events: mpsc::Sender<NetworkEvent>) -> Self {
        let ping = Pings::new(Arc::clone(&directory));
        Behaviour {
            paxos: PaxosBehaviour::new(directory, events),
            ping,
            #[cfg(feature = "nat")]
            nat: Toggle::from(None),
        }
    }
}

#[cfg_attr(not(feature = "nat"), expect(unused_variables, reason = "only hole punching depends on `listens`"))]
pub(super) fn build(
    keypair: &Keypair,
    key: Option<&NetworkKey>,
    sockets: &Sockets,
    listens: bool,
    directory: Arc<Directory>,
    events: mpsc::Sender<NetworkEvent>,
) -> Result<Swarm<Behaviour>, Error> {
    let limits = directory.limits;
    let me = keypair.public().to_peer_id();
    let noise = noise::Config::new(keypair).map_err(|error| Error::Network {
        reason: format!("the identity key of this node does not work with noise: {error}").into(),
    })?;
    let noise = match key {
        Some(key) => noise.with_prologue(key.prologue()),
        None => noise,
    };
    let noise = MeteredNoise { noise, transfers: Arc::clone(&directory.new_transfers) };
    let muxer = Yamux::new(limits.streams_max as usize, limits.window_growth_bytes());
    #[cfg_attr(not(feature = "nat"), expect(unused_mut, reason = "only hole punching adds a behaviour"))]
    let mut behaviour = Behaviour::new(directory.clone(), events);
    let transport = match sockets {
        #[cfg(any(test, feature = "testing"))]
        Sockets::Faulty(links) => links.transport(me, noise, muxer, limits.handshake_timeout),
        #[cfg(feature = "nat")]
        _ if listens => {
            let (relayed, nat) = nat::new(me, &directory);
            behaviour.nat = Toggle::from(Some(nat));
            system_transport(
                nat::transport(Tcp::new(&directory.handshakes), relayed, noise, muxer),
                keypair,
                key,
                &limits,
            )
        }
        #[cfg(target_family = "wasm")]
        _ => super::browser::transport(noise, muxer, limits.handshake_timeout),
        #[cfg(not(target_family = "wasm"))]
        _ => {
            let tcp = Tcp::new(&directory.handshakes);
            #[cfg(feature = "websocket")]
            let tcp = with_websocket(tcp);
            let tcp = tcp.upgrade(Version::V1Lazy).authenticate(noise).multiplex(muxer).boxed();
            system_transport(tcp, keypair, key, &limits)
        }
    };
    #[cfg(target_family = "wasm")]
    let config = libp2p::swarm::Config::with_wasm_executor();
    #[cfg(not(target_family = "wasm"))]
    let config = libp2p::swarm::Config::with_executor(ConnectionTask::spawn);
    let config = config
        // Our handler keeps connections alive. This covers the moment before it runs.
        .with_idle_connection_timeout(Duration::from_secs(60))
        // All addresses of a peer at the same time: one that does not answer must not delay another.
        .with_dial_concurrency_factor(NonZeroU8::MAX)
        .with_max_negotiating_inbound_streams(limits.streams_max as usize);
    Ok(Swarm::new(transport, behaviour, me, config))
}

/// Adds QUIC if the program and the network support it, and the resolver of host names.
#[cfg(not(target_family = "wasm"))]
#[cfg_attr(not(feature = "quic"), expect(unused_variables, reason = "only QUIC needs the keys"))]
fn system_transport(
    tcp: Boxed<(PeerId, StreamMuxerBox)>,
    keypair: &Keypair,
    key: Option<&NetworkKey>,
    limits: &NetworkLimits,
) -> Boxed<(PeerId, StreamMuxerBox)> {
    // The TLS handshake of QUIC has no prologue, so any peer could enter a private network.
    #[cfg(feature = "quic")]
    let tcp = match key {
        Some(_) => tcp,
        None => with_quic(tcp, keypair, limits),
    };
    TransportTimeout::new(Resolving::new(tcp), limits.handshake_timeout).boxed()
}

/// Adds QUIC for addresses that name it.
#[cfg(feature = "quic")]
fn with_quic(
    tcp: Boxed<(PeerId, StreamMuxerBox)>,
    keypair: &Keypair,
    limits: &NetworkLimits,
) -> Boxed<(PeerId, StreamMuxerBox)> {
    let mut config = quic::Config::new(keypair);
    config.handshake_timeout = limits.handshake_timeout;
    config.keep_alive_interval = QUIC_KEEP_ALIVE;
    config.max_idle_timeout = QUIC_IDLE_TIMEOUT_MS;
    config.max_concurrent_stream_limit = limits.streams_max;
    let quic = quic::tokio::Transport::new(config).map(|(peer, connection), _| (peer, StreamMuxerBox::new(connection)));
    quic.or_transport(tcp)
        .map(|either, _| either.into_inner())
        .map_err(|error| error.map_left(std::io::Error::other).into_inner())
        .boxed()
}
