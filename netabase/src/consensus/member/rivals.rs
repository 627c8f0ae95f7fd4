//! Keeps one list of founders from serving as several clusters, as it would if a backup were restored on each of them.
//!
//! Invariant: a node that has met a listed founder of another cluster takes no writes, unless its own cluster has most founders.

use std::collections::BTreeMap;
use std::sync::Arc;

use libp2p::PeerId;

use crate::cluster::{Stall, StallCause};
use crate::consensus::addresses::Addresses;
use crate::consensus::context::EpochContext;
use crate::consensus::member_id;
use crate::consensus::submit::{ErrorFactory, Submitter};
use crate::error::Error;
use crate::network::ClusterId;

/// The listed founders that belong to another cluster. One that has stopped stays here, since it may have accepted writes.
#[derive(Default)]
pub(super) struct Rivals(BTreeMap<PeerId, ClusterId>);

impl Rivals {
    pub(super) fn on_greeting(
        &mut self,
        context: &EpochContext,
        addresses: &Addresses,
        peer: PeerId,
        cluster: ClusterId,
    ) {
        let is_other = cluster != context.config.cluster && !addresses.left_clusters.contains(&cluster);
        if is_other && addresses.listed.contains(&peer) && !context.replica.roster().has_left(&member_id(&peer)) {
            self.0.insert(peer, cluster);
        } else {
            self.0.remove(&peer);
        }
    }

    /// Refuses writes or accepts them again. Returns the stall of this node in the first case.
    pub(super) fn enforce(
        &self,
        context: &EpochContext,
        addresses: &Addresses,
        submitter: &Submitter,
    ) -> Option<Stall> {
        let rival = self.0.iter().next().filter(|_| addresses.lacks_most_founders(&context.replica.roster()));
        submitter.refuse_writes(rival.map(|(peer, cluster)| error(*peer, *cluster)));
        rival.map(|_| Stall { node: context.config.me, cause: StallCause::OtherCluster })
    }
}

fn error(peer: PeerId, cluster: ClusterId) -> ErrorFactory {
    Arc::new(move || Error::Configuration {
        option: "founders",
        reason: format!(
            "this node takes no writes, since the founder {peer} runs as another cluster, {cluster}. {}",
            StallCause::ONE_CLUSTER
        ),
    })
}
