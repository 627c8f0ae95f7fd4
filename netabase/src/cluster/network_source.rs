//! The networks of nodes and clients: libp2p, or one in memory for tests.

#[cfg(any(test, feature = "testing"))]
use std::sync::Arc;

use futures::future::{Either, pending};
use libp2p::{Multiaddr, PeerId};
use tokio::sync::mpsc;

use crate::error::Result;
use crate::network::{
    self, ClusterId, Identity, Network, NetworkConfig, NetworkEvent, NetworkKey, NetworkLimits, Sockets,
};

/// The network that carries messages between nodes.
#[derive(Debug)]
pub(crate) enum NetworkSource {
    /// A libp2p network that this node starts.
    Sockets { listen: Vec<Multiaddr>, sockets: Sockets },
    /// A network that is already running.
    Joined(Network, mpsc::Receiver<NetworkEvent>),
}

impl NetworkSource {
    /// Returns a libp2p network that does not listen.
    pub(crate) fn dialling(sockets: Sockets) -> Self {
        NetworkSource::Sockets { listen: Vec::new(), sockets }
    }

    /// Returns what another network of the same program needs. `None` if this one is already running.
    #[cfg(feature = "client")]
    pub(crate) fn sockets(&self) -> Option<Sockets> {
        match self {
            NetworkSource::Sockets { sockets, .. } => Some(sockets.clone()),
            NetworkSource::Joined(..) => None,
        }
    }

    /// Starts the network, or returns the one that is already running. The caller must poll the future, which drives it.
    pub(crate) async fn start(
        self,
        identity: &Identity,
        peers: Vec<(PeerId, Vec<Multiaddr>)>,
        key: Option<NetworkKey>,
        limits: NetworkLimits,
    ) -> Result<(Network, mpsc::Receiver<NetworkEvent>, impl Future<Output = ()> + use<>)> {
        let (network, events, driver) = match self {
            NetworkSource::Sockets { listen, sockets } => {
                let config = NetworkConfig { keypair: identity.keypair().clone(), listen, peers, key, limits, sockets };
                let (network, events, driver) = network::start(config).await?;
                (network, events, Some(driver))
            }
            NetworkSource::Joined(network, events) => (network, events, None),
        };
        Ok((network, events, driver.map_or_else(|| Either::Left(pending()), Either::Right)))
    }
}

/// Creates networks under other identities.
#[derive(Clone, Debug)]
pub(crate) enum TemporaryNetworks {
    Libp2p(Sockets),
    /// Joins a new in-memory network for each identity.
    #[cfg(any(test, feature = "testing"))]
    InMemory(JoinInMemory),
}

/// Joins an in-memory network as this peer.
#[cfg(any(test, feature = "testing"))]
#[derive(Clone)]
pub(crate) struct JoinInMemory(pub(crate) Arc<dyn Fn(PeerId) -> (Network, mpsc::Receiver<NetworkEvent>) + Send + Sync>);

#[cfg(any(test, feature = "testing"))]
impl std::fmt::Debug for JoinInMemory {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Joining")
    }
}

impl TemporaryNetworks {
    /// Returns whether a peer with these addresses can be reached. In memory, every peer can.
    pub(crate) fn can_reach(&self, addresses: &[Multiaddr]) -> bool {
        match self {
            TemporaryNetworks::Libp2p(_) => !addresses.is_empty(),
            #[cfg(any(test, feature = "testing"))]
            TemporaryNetworks::InMemory(_) => true,
        }
    }

    /// Finds the members of this cluster also beyond the local network, if the discovery can.
    pub(crate) fn search_for(&self, cluster: ClusterId) {
        match self {
            TemporaryNetworks::Libp2p(sockets) => sockets.search_for(cluster),
            #[cfg(any(test, feature = "testing"))]
            TemporaryNetworks::InMemory(_) => {}
        }
    }

    /// Returns a network for this peer.
    #[cfg_attr(
        not(any(test, feature = "testing")),
        expect(unused_variables, reason = "sockets are not bound to a peer")
    )]
    pub(crate) fn open(&self, peer: PeerId) -> NetworkSource {
        match self {
            TemporaryNetworks::Libp2p(sockets) => NetworkSource::dialling(sockets.clone()),
            #[cfg(any(test, feature = "testing"))]
            TemporaryNetworks::InMemory(JoinInMemory(join)) => {
                let (network, events) = join(peer);
                NetworkSource::Joined(network, events)
            }
        }
    }
}
