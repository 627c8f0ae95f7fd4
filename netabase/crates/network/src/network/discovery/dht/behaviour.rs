//! Builds the swarm of a DHT node.

use libp2p::{
    PeerId, Swarm,
    connection_limits::{self, ConnectionLimits},
    core::{Transport as _, transport::timeout::TransportTimeout, upgrade::Version},
    identify,
    identity::Keypair,
    kad::{self, Mode, StoreInserts},
    noise,
    swarm::NetworkBehaviour,
};

use super::{
    dial_limit::DialLimit,
    limits::{
        CONNECTION_BYTES_MAX, CONNECTIONS_PER_PEER_MAX, DIAL_CONCURRENCY, DIALS_MAX, HANDSHAKE_TIMEOUT, IDLE_TIMEOUT,
        MESSAGE_BYTES_MAX, OUTGOING_MAX, PROVIDER_LIFETIME, QUERY_TIMEOUT, STREAMS_MAX,
    },
    origins::Origins,
    store::DhtStore,
};
use crate::{
    Error,
    network::{
        muxer::Yamux,
        protocol::{DHT_PROTOCOL, IDENTIFY_PROTOCOL},
        read_limit::ReadLimit,
        tcp::Tcp,
    },
};

#[derive(NetworkBehaviour)]
pub(super) struct Behaviour {
    /// Limits the incoming connections, and `limits` those that this node opens.
    pub(super) origins: Origins,
    limits: connection_limits::Behaviour,
    pub(super) kad: DialLimit<kad::Behaviour<DhtStore>>,
    identify: identify::Behaviour,
}

/// A node that does not listen is a client of the DHT: others do not send it requests.
pub(super) fn build_swarm(keypair: &Keypair, listens: bool) -> Result<Swarm<Behaviour>, Error> {
    let me = keypair.public().to_peer_id();
    let noise = noise::Config::new(keypair).map_err(|error| Error::Network {
        reason: format!("the key of the DHT node does not work with noise: {error}").into(),
    })?;
    let tcp = Tcp::default()
        .map(|stream, _| ReadLimit::new(stream, CONNECTION_BYTES_MAX))
        .upgrade(Version::V1Lazy)
        .authenticate(noise)
        .multiplex(Yamux::new(STREAMS_MAX, CONNECTION_BYTES_MAX));
    let transport = TransportTimeout::new(tcp.boxed(), HANDSHAKE_TIMEOUT).boxed();

    let limits = ConnectionLimits::default()
        .with_max_pending_outgoing(Some(DIALS_MAX))
        .with_max_established_outgoing(Some(OUTGOING_MAX))
        .with_max_established_per_peer(Some(CONNECTIONS_PER_PEER_MAX));
    let identify = identify::Config::new(IDENTIFY_PROTOCOL.into(), keypair.public())
        .with_cache_size(0)
        // Strangers get ports, but no addresses of local networks.
        .with_hide_listen_addrs(true);
    let behaviour = Behaviour {
        origins: Origins::new(),
        limits: connection_limits::Behaviour::new(limits),
        kad: DialLimit(kademlia(me, listens)),
        identify: identify::Behaviour::new(identify),
    };
    let config = libp2p::swarm::Config::with_tokio_executor()
        .with_idle_connection_timeout(IDLE_TIMEOUT)
        .with_dial_concurrency_factor(DIAL_CONCURRENCY)
        .with_max_negotiating_inbound_streams(STREAMS_MAX);
    Ok(Swarm::new(transport, behaviour, me, config))
}

fn kademlia(me: PeerId, listens: bool) -> kad::Behaviour<DhtStore> {
    let mut config = kad::Config::new(DHT_PROTOCOL);
    config
        .set_query_timeout(QUERY_TIMEOUT)
        .set_max_packet_size(MESSAGE_BYTES_MAX)
        .set_substreams_timeout(HANDSHAKE_TIMEOUT)
        // `DhtNode` decides which nodes, provider records and values are stored.
        .set_kbucket_inserts(kad::BucketInserts::Manual)
        .set_record_filtering(StoreInserts::FilterBoth)
        .set_provider_record_ttl(Some(PROVIDER_LIFETIME))
        // Each search repeats the provider record, and publishers repeat their records in small steps. The periodic jobs of
        // libp2p copy the whole store into memory (rust-libp2p#4817).
        // Each value contains its own.
        .set_record_ttl(None)
        .set_provider_publication_interval(None)
        .set_replication_interval(None)
        .set_publication_interval(None)
        .set_caching(kad::Caching::Disabled);
    let mut kad = kad::Behaviour::with_config(me, DhtStore::default(), config);
    kad.set_mode(Some(if listens { Mode::Server } else { Mode::Client }));
    kad
}
