//! The genesis configuration of a cluster, and the answer to a node that was admitted.

use std::collections::BTreeMap;

use libp2p::{Multiaddr, PeerId};
use serde::{Deserialize, Serialize};

use super::id::{Incarnation, Round};
use crate::machine::with_level;
use crate::network::ClusterId;
use crate::schema::{Catalog, RecordId};

/// The genesis configuration. The founders agree on it once, and every member stores it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Genesis {
    /// A random id, so that two clusters of the same founders differ.
    pub(crate) cluster: ClusterId,
    /// The voters of the first epoch.
    pub(crate) founders: Vec<Founder>,
    /// The record types of the founders, each with its version, and the protocol level. Some clusters of 0.1 lack that.
    pub(crate) records: BTreeMap<RecordId, u8>,
}

/// A founder. It votes only with the data directory that it had when the cluster was founded.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Founder {
    pub(crate) peer: PeerId,
    pub(crate) incarnation: Incarnation,
}

impl Genesis {
    /// Creates the configuration of a new cluster.
    pub(crate) fn new(founders: Vec<Founder>, schema: &Catalog) -> Self {
        Genesis { cluster: ClusterId::random(), founders, records: with_level(schema.founding_versions()) }
    }

    /// Returns `false` for a cluster that was founded with metadata format 5 (see `node::format_5`).
    pub(crate) fn has_incarnations(&self) -> bool {
        self.founders.iter().all(|founder| founder.incarnation != Incarnation::UNKNOWN)
    }

    /// Returns the secret with which all members sign what they publish. Clients do not have it: they know the cluster id, but not
    /// the founders. Without their incarnations, there is no such secret here.
    #[cfg(feature = "dht")]
    pub(crate) fn publisher_secret(&self) -> Option<[u8; 32]> {
        let mut hasher = blake3::Hasher::new_derive_key("netabase publisher of a cluster v1");
        hasher.update(&self.cluster.0);
        for founder in &self.founders {
            hasher.update(&founder.peer.to_bytes()).update(&founder.incarnation.0);
        }
        self.has_incarnations().then(|| *hasher.finalize().as_bytes())
    }

    #[cfg(any(test, feature = "fuzzing"))]
    pub(crate) fn voters(&self) -> super::id::Voters {
        super::id::Voters::new(self.founders.iter().map(|founder| founder.peer).collect())
    }
}

/// The answer to a node or client that was admitted.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Admission {
    pub(crate) genesis: Genesis,
    /// The members and their addresses.
    pub(crate) peers: Vec<(PeerId, Vec<Multiaddr>)>,
    /// The last decided round that the answering member knows of. The new node has caught up once it reaches this
    /// round.
    pub(crate) applied: Round,
}
