//! Resolves the names of bootstrap nodes.

use std::collections::HashMap;

use libp2p::{Multiaddr, PeerId, multiaddr::Protocol};

use super::limits::LOOKUP_TIMEOUT;

const LOG_TARGET: &str = "netabase::network::discovery::dht::node";

/// Nodes of the DHT with their addresses. The order is random: if there are too many to dial, others come next time.
pub(super) type Nodes = HashMap<PeerId, Vec<Multiaddr>>;

/// Resolves the names in these addresses, here and not in the transport: strangers could make that look up any name.
pub(super) async fn resolve(nodes: Vec<(PeerId, Multiaddr)>) -> Nodes {
    let mut resolved = Nodes::new();
    for (peer, address) in nodes {
        let addresses = resolved.entry(peer).or_default();
        let Some(Protocol::Dns(name) | Protocol::Dns4(name) | Protocol::Dns6(name)) = address.iter().next() else {
            addresses.push(address);
            continue;
        };
        match tokio::time::timeout(LOOKUP_TIMEOUT, tokio::net::lookup_host((&*name, 0))).await {
            Ok(Ok(found)) => addresses.extend(found.filter_map(|at| address.replace(0, |_| Some(at.ip().into())))),
            Ok(Err(error)) => tracing::warn!(
                target: LOG_TARGET,
                %name, %error, "cannot resolve the name of a bootstrap node"
            ),
            Err(_) => tracing::warn!(target: LOG_TARGET, %name, "the name of a bootstrap node is not resolved in time"),
        }
    }
    resolved
}
