//! Starts the network: its configuration, and the function that binds the listen addresses.

use libp2p::{Multiaddr, PeerId, identity::Keypair};
use tokio::sync::mpsc;

#[cfg(feature = "dht")]
use super::discovery::Rendezvous;
use super::sockets::Sockets;
use super::{
    directory::Directory, driver::Driver, handle::Network, inbound::NetworkEvent, key::NetworkKey,
    limits::EVENT_QUEUE_MAX, limits::NetworkLimits, swarm,
};
use crate::Error;

#[derive(Debug)]
pub struct NetworkConfig {
    pub keypair: Keypair,
    /// `/ip4/…/tcp/…` or `/ip4/…/udp/…/quic-v1`, or the same with `ip6`. Port 0 selects any free port.
    pub listen: Vec<Multiaddr>,
    /// The peers that may connect, until `Network::set_allowed_peers` replaces the list. This node dials those with an
    /// address until they are connected. May contain this node itself, which is skipped.
    pub peers: Vec<(PeerId, Vec<Multiaddr>)>,
    /// The key of a private network: every peer that has the same key may connect, and no other peer.
    pub key: Option<NetworkKey>,
    pub limits: NetworkLimits,
    pub sockets: Sockets,
}

/// Starts the network. When it returns, every listen address is bound. The caller spawns the returned driver on its
/// tokio runtime. The network ends when the driver or the receiver is dropped.
///
/// # Errors
/// `Error::Configuration` for `listen`: which address cannot be bound, why, and what to do.
/// `Error::Network` if the identity cannot be used.
pub async fn start(
    config: NetworkConfig,
) -> Result<(Network, mpsc::Receiver<NetworkEvent>, impl Future<Output = ()> + Send + 'static), Error> {
    let NetworkConfig { keypair, listen, mut peers, key, limits, sockets } = config;
    let local = PeerId::from(keypair.public());
    peers.retain(|(peer, _)| *peer != local);
    let (events, receiver) = mpsc::channel(EVENT_QUEUE_MAX);
    let directory = Directory::new(limits, key.is_some(), peers.iter().map(|(peer, _)| *peer));
    let swarm = swarm::build(&keypair, key.as_ref(), &sockets, !listen.is_empty(), directory.clone(), events.clone())?;
    let mut driver = Driver::new(swarm, directory.clone(), peers, events);
    #[cfg_attr(not(feature = "dht"), expect(unused_mut, reason = "only the DHT is added"))]
    let mut network = Network::new(local, directory);
    #[cfg(feature = "discovery")]
    if let Sockets::Discovering(discovery) = sockets {
        #[cfg(feature = "dht")]
        {
            key.iter().for_each(|key| discovery.search_for(Rendezvous::of_private_network(key)));
            network.dht = discovery.dht();
        }
        driver.discovery = Some(discovery);
    }
    driver.listen(&listen).await?;
    Ok((network, receiver, driver.run()))
}
