//! A private network in memory, for the simulations of Netabase itself.

use std::sync::Arc;

use super::Fabric;
use super::volume::Disks;
use crate::cluster::NetworkSource;
use crate::error::Result;
use crate::handle::Netabase;
use crate::network::{Identity, NetworkKey, NetworkLimits, PartitionMode};
use crate::node::{Limits, PrivateNode, PrivateNodeParts, Tuning};
use crate::schema::{Catalog, Schema};

/// Nodes with the same key, each connected to all others. It has no stable interface.
#[derive(Debug)]
pub struct PrivateNetwork<S: Schema> {
    /// Causes the faults, and counts the traffic. A partition closes connections, and a blocked link is silent.
    pub fabric: Fabric,
    /// The running nodes.
    pub nodes: Vec<Netabase<S>>,
}

impl<S: Schema> PrivateNetwork<S> {
    /// Starts this many nodes without records.
    ///
    /// # Errors
    /// If the schema is invalid.
    pub async fn start(count: usize) -> Result<Self> {
        let fabric = Fabric::new(0);
        fabric.set_partition_mode(PartitionMode::Closed);

        let key = NetworkKey::generate()?;
        let tuning = Tuning::default();
        let mut nodes = Vec::new();
        for _ in 0..count {
            let identity = Identity::generate();
            let (network, events) = fabric.join(identity.peer_id());
            let parts = PrivateNodeParts {
                catalog: Catalog::of::<S>()?,
                identity,
                key: key.clone(),
                peers: Vec::new(),
                network_source: NetworkSource::Joined(network, events),
                disk: Arc::new(Disks::new().mount()),
                limits: Limits::default(),
                network_limits: NetworkLimits::default(),
                scrub_interval: tuning.scrub_interval,
                history: tuning.history,
                observers: Default::default(),
            };
            nodes.push(Netabase::of(PrivateNode::start(parts).await?));
        }
        Ok(PrivateNetwork { fabric, nodes })
    }
}
