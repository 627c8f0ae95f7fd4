//! The input and the result of the search for a cluster (`bootstrap.rs`).

use std::time::Duration;

use libp2p::{Multiaddr, PeerId};

use crate::cluster::{Admission, Incarnation, Invite, Voters};
use crate::network::ClusterId;

/// How a new directory finds or founds its cluster.
#[derive(Clone, Debug, Default)]
pub(crate) struct BootstrapOptions {
    /// The founders of a new cluster in order, including this node. Empty if this node founds none.
    pub(crate) founders: Vec<PeerId>,
    /// The addresses of founders and other members.
    pub(crate) known_peers: Vec<(PeerId, Vec<Multiaddr>)>,
    /// The invite that a new directory presents.
    pub(crate) invite: Option<Invite>,
    /// The answer of the cluster that has admitted this node.
    pub(crate) admission: Option<Admission>,
    /// A cluster to which this node must not return, although it is a member there.
    pub(crate) cluster_to_leave: Option<ClusterId>,
    /// How long to wait for members of an earlier cluster to recall this node, before it founds a new one.
    pub(crate) recall_wait: Duration,
}

impl BootstrapOptions {
    /// Founds a cluster of this node alone.
    #[cfg(test)]
    pub(crate) fn alone(me: PeerId) -> Self {
        BootstrapOptions { founders: vec![me], ..BootstrapOptions::default() }
    }

    /// Founds a cluster of these nodes.
    pub(crate) fn founded(founders: Vec<(PeerId, Vec<Multiaddr>)>) -> Self {
        let voters = Voters::new(founders.iter().map(|(peer, _)| *peer).collect());
        BootstrapOptions {
            founders: voters.iter().copied().collect(),
            known_peers: founders,
            ..BootstrapOptions::default()
        }
    }
}

/// The cluster to which a new directory belongs from now on.
#[derive(Debug)]
pub(super) struct BootstrapResult {
    pub(super) incarnation: Incarnation,
    pub(super) admission: Admission,
}
