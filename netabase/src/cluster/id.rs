//! The basic types of consensus: epoch, ballot, round and incarnation.
//!
//! - A *round* is a slot of the replicated log. Outside paxakos, its number is global and never reused.
//! - A *ballot* orders leaders. paxakos calls it coordination number. `ballot % voters` is the position of the voter
//!   that owns the ballot.
//! - An *epoch* is a period with a fixed list of voters.

use std::fmt;
use std::sync::Arc;

use data_encoding::HEXLOWER;
use libp2p::PeerId;
use serde::{Deserialize, Serialize};

use crate::network::{Identity, IdentityInternal as _};

/// A slot of the replicated log, counted from 1. 0 means "no round yet".
pub(crate) type Round = u64;

/// A ballot number. paxakos reserves 0 for polls, which Netabase does not use.
pub(crate) type Ballot = u64;

/// The number of an epoch, counted from 0.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub(crate) struct Epoch(pub(crate) u64);

/// Identifies a data directory. It is drawn at random when the directory is created, so that peers detect a replaced
/// directory.
///
/// The second half is a *mark* that only the holder of the node's key can make. A member that names the incarnation of
/// a node proves in this way that it belongs to a cluster of that node (see `node::recall`).
#[derive(Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(crate) struct Incarnation(pub(crate) [u8; 16]);

/// The voters of an epoch, sorted by peer id. The index of a voter is its position. Cheap to clone.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Voters(Arc<[PeerId]>);

impl Voters {
    pub(crate) fn new(mut peers: Vec<PeerId>) -> Self {
        peers.sort_unstable_by_key(|peer| peer.to_bytes());
        peers.dedup();
        Voters(peers.into())
    }

    pub(crate) fn position(&self, peer: &PeerId) -> Option<usize> {
        self.0.iter().position(|voter| voter == peer)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &PeerId> {
        self.0.iter()
    }

    pub(crate) fn len(&self) -> usize {
        self.0.len()
    }

    /// Returns how many voters make a majority.
    pub(crate) fn majority(&self) -> usize {
        self.0.len() / 2 + 1
    }

    /// Returns the voter that owns a ballot. In a cluster of one, the voter and its disk share the ballots (D3), so
    /// this does not apply there.
    pub(crate) fn owner(&self, ballot: Ballot) -> Option<&PeerId> {
        let voters = u64::try_from(self.0.len()).ok().filter(|&voters| voters > 0)?;
        self.0.get(usize::try_from(ballot % voters).ok()?)
    }
}

impl Incarnation {
    /// Stands for the incarnation of a founder in a cluster of metadata format 5, which recorded none.
    pub(crate) const UNKNOWN: Incarnation = Incarnation([0; 16]);

    /// Draws a new incarnation for the node with this key. No other node can make it.
    pub(crate) fn new(identity: &Identity) -> Self {
        Incarnation(identity.make_incarnation(crate::entropy::bytes()))
    }
}

impl fmt::Debug for Incarnation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&HEXLOWER.encode(&self.0))
    }
}
