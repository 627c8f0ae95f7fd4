//! The kinds of sockets that a network can use.

use super::cluster_id::ClusterId;
#[cfg(feature = "dht")]
use super::discovery::Rendezvous;
#[cfg(feature = "discovery")]
use super::discovery::RunningDiscovery;

/// The sockets that carry the bytes.
#[derive(Clone, Debug)]
pub enum Sockets {
    /// The sockets of the operating system.
    System,
    /// The same. Peers are also dialled at the addresses that discovery has found.
    #[cfg(feature = "discovery")]
    Discovering(RunningDiscovery),
    /// TCP on loopback with injected faults; peers are found by their peer id.
    #[cfg(any(test, feature = "testing"))]
    Faulty(super::links::Links),
}

impl Sockets {
    /// Finds the members of this cluster also beyond the local network, if the discovery can.
    #[cfg_attr(not(feature = "dht"), expect(unused_variables, reason = "only the DHT searches for a cluster"))]
    pub fn search_for(&self, cluster: ClusterId) {
        #[cfg(feature = "dht")]
        if let Sockets::Discovering(discovery) = self {
            discovery.search_for(Rendezvous::of_cluster(cluster));
        }
    }
}
