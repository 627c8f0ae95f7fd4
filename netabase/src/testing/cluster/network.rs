//! The network between the nodes of a cluster: in memory or over sockets.

use std::ops::Range;
use std::time::Duration;

use libp2p::{Multiaddr, PeerId};

use crate::cluster::{NetworkSource, TemporaryNetworks};
use crate::network::{Links, PartitionMode, Sockets};
use crate::testing::Fabric;

/// Forwards each fault to the kind of network that the cluster uses.
#[derive(Debug)]
pub(in crate::testing) enum TestNetwork {
    Memory(Fabric),
    Sockets(Links),
}

impl TestNetwork {
    /// Returns the network access for the next start of a peer.
    pub(super) fn network_source(&self, peer: PeerId, listens: bool) -> NetworkSource {
        match self {
            TestNetwork::Memory(fabric) => {
                if !listens {
                    fabric.add_client(peer);
                }
                let (network, events) = fabric.join(peer);
                NetworkSource::Joined(network, events)
            }
            TestNetwork::Sockets(links) => NetworkSource::Sockets {
                listen: if listens { Links::listen() } else { Vec::new() },
                sockets: Sockets::Faulty(links.clone()),
            },
        }
    }

    /// Returns what a node needs to connect to members under another identity.
    pub(in crate::testing) fn temporary_networks(&self) -> TemporaryNetworks {
        match self {
            TestNetwork::Memory(fabric) => crate::testing::temporary_networks(fabric),
            TestNetwork::Sockets(links) => TemporaryNetworks::Libp2p(Sockets::Faulty(links.clone())),
        }
    }

    /// Returns the addresses of a peer. In memory there are none, because all peers are connected.
    pub(super) fn addresses(&self, peer: PeerId) -> Vec<Multiaddr> {
        match self {
            TestNetwork::Memory(_) => Vec::new(),
            TestNetwork::Sockets(_) => vec![Links::address_of(peer)],
        }
    }

    pub(super) fn cut(&self, peer: PeerId) {
        match self {
            TestNetwork::Memory(fabric) => fabric.cut(peer),
            TestNetwork::Sockets(links) => links.cut(peer),
        }
    }

    pub(super) fn partition(&self, groups: &[&[PeerId]]) {
        match self {
            TestNetwork::Memory(fabric) => fabric.partition(groups),
            TestNetwork::Sockets(links) => links.partition(groups),
        }
    }

    pub(super) fn block(&self, from: PeerId, to: PeerId) {
        match self {
            TestNetwork::Memory(fabric) => fabric.block(from, to),
            TestNetwork::Sockets(links) => links.block(from, to),
        }
    }

    pub(super) fn set_partition_mode(&self, partition_mode: PartitionMode) {
        match self {
            TestNetwork::Memory(fabric) => fabric.set_partition_mode(partition_mode),
            TestNetwork::Sockets(links) => links.set_partition_mode(partition_mode),
        }
    }

    pub(super) fn heal(&self) {
        match self {
            TestNetwork::Memory(fabric) => fabric.heal(),
            TestNetwork::Sockets(links) => links.heal(),
        }
    }

    pub(super) fn set_delay(&self, delay: Range<Duration>) {
        match self {
            TestNetwork::Memory(fabric) => fabric.set_delay(delay),
            TestNetwork::Sockets(links) => links.set_delay(delay),
        }
    }

    pub(super) fn set_bandwidth(&self, bytes_per_second: Option<u64>) {
        match self {
            TestNetwork::Memory(fabric) => fabric.set_bandwidth(bytes_per_second),
            TestNetwork::Sockets(links) => links.set_bandwidth(bytes_per_second),
        }
    }

    /// Returns the network for faults of single messages. `None` over sockets, where there are only streams of bytes.
    pub(super) fn messages(&self) -> Option<&Fabric> {
        match self {
            TestNetwork::Memory(fabric) => Some(fabric),
            TestNetwork::Sockets(_) => None,
        }
    }

    /// Returns the network for faults of streams of bytes. `None` in memory, where there are only messages.
    pub(super) fn streams(&self) -> Option<&Links> {
        match self {
            TestNetwork::Memory(_) => None,
            TestNetwork::Sockets(links) => Some(links),
        }
    }

    pub(super) fn fabric(&self) -> &Fabric {
        self.messages().expect("the cluster runs in memory")
    }
}
