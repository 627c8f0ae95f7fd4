//! The founders of a cluster in which some voters are real nodes and the others are fake voters.

use std::sync::Arc;

use libp2p::PeerId;

use crate::consensus::genesis::{Admission, Founder, Genesis};
use crate::consensus::id::{Epoch, Incarnation, Voters};
use crate::consensus::message::Greeting;
use crate::network::Identity;
use crate::node::{BootstrapOptions, Limits, NodeMetadata, NodeParts, StoredMetadata, Volume};
use crate::schema::Catalog;
use crate::testing::Fabric;
use crate::testing::fixture::Item;

pub(crate) struct Founders {
    /// In the order of the voters' positions.
    identities: Vec<Identity>,
    genesis: Genesis,
    catalog: Catalog,
}

impl Founders {
    /// Founds a cluster of `count` voters. `volume_at` returns a volume for each position that a real node takes.
    pub(crate) fn new(count: usize, volume_at: impl Fn(usize) -> Option<Arc<dyn Volume>>) -> Founders {
        let mut identities: Vec<Identity> = (0..count).map(|_| Identity::generate()).collect();
        let voters = Voters::new(identities.iter().map(Identity::peer_id).collect());
        identities.sort_by_key(|identity| voters.position(&identity.peer_id()));

        let founder = |(position, identity): (usize, &Identity)| match volume_at(position) {
            Some(volume) => StoredMetadata::founder(&*volume, identity).unwrap(),
            None => Founder { peer: identity.peer_id(), incarnation: Founders::fake_incarnation(position) },
        };
        let catalog = Catalog::of::<Item>().unwrap();
        let genesis = Genesis::new(identities.iter().enumerate().map(founder).collect(), &catalog);
        Founders { identities, genesis, catalog }
    }

    /// Returns the incarnation with which the fake voter at this position founded the cluster.
    pub(crate) fn fake_incarnation(position: usize) -> Incarnation {
        Incarnation([u8::try_from(position).unwrap() + 100; 16])
    }

    pub(crate) fn identity(&self, position: usize) -> &Identity {
        &self.identities[position]
    }

    pub(crate) fn peer(&self, position: usize) -> PeerId {
        self.identities[position].peer_id()
    }

    pub(crate) fn voters(&self) -> Voters {
        self.genesis.voters()
    }

    /// Returns the greeting that a voter with this incarnation sends.
    pub(crate) fn greeting(&self, incarnation: Incarnation) -> Greeting {
        Greeting {
            cluster: self.genesis.cluster,
            epoch: Epoch(0),
            incarnation,
            start: 7,
            schema: self.catalog.summary(),
            is_eventual: Default::default(),
            record_bytes_max: Limits::default().record_bytes() as u64,
            counted: 0,
            remembered: None,
            seen: None,
            applied: 0,
            has_rules: false,
        }
    }

    /// Returns the arguments with which the real node at this position starts or restarts.
    pub(crate) fn node_parts(&self, position: usize, fabric: &Fabric, volume: Arc<dyn Volume>) -> NodeParts {
        let is_new = NodeMetadata::read(&*volume).unwrap().is_none();
        let admission = is_new.then(|| Admission { genesis: self.genesis.clone(), peers: Vec::new(), applied: 0 });
        let founders = self.identities.iter().map(|identity| (identity.peer_id(), Vec::new())).collect();
        NodeParts {
            bootstrap_options: BootstrapOptions { admission, ..BootstrapOptions::founded(founders) },
            ..crate::testing::node_parts(fabric, self.catalog.clone(), self.identities[position].clone(), volume)
        }
    }
}
