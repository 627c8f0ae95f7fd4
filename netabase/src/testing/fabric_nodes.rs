//! Connects nodes to the network in memory.

use std::sync::Arc;

use super::Fabric;
use crate::cluster::{JoinInMemory, TemporaryNetworks};

/// Returns what a node needs to join the network under another identity.
pub(crate) fn temporary_networks(fabric: &Fabric) -> TemporaryNetworks {
    let fabric = fabric.clone();
    TemporaryNetworks::InMemory(JoinInMemory(Arc::new(move |peer| fabric.join(peer))))
}

/// Returns the parts of a node in this network, with default options.
#[cfg(test)]
pub(crate) fn node_parts(
    fabric: &Fabric,
    catalog: crate::schema::Catalog,
    identity: crate::network::Identity,
    volume: Arc<dyn crate::node::Volume>,
) -> crate::node::NodeParts {
    let (network, events) = fabric.join(identity.peer_id());
    crate::node::NodeParts {
        catalog,
        steps: Vec::new(),
        rehearsals: crate::machine::Rehearsals::Needed,
        identity,
        bootstrap_options: crate::node::BootstrapOptions::default(),
        rebuild: None,
        observers: Default::default(),
        volume,
        network_source: crate::cluster::NetworkSource::Joined(network, events),
        temporary_networks: temporary_networks(fabric),
        announced: Vec::new(),
        store: crate::storage::StoreKind::Redb,
        limits: crate::node::Limits::default(),
        network_limits: crate::NetworkLimits::default(),
        tuning: crate::node::Tuning::default(),
        client_rules: None,
        is_open_to_clients: false,
        announces_recall_secret: false,
    }
}
