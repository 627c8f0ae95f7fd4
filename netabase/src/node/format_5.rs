//! Directories and clusters of metadata format 5, which the release 12c9215 wrote.
//!
//! ```text
//! start ─▶ `node` gets today's format ─▶ each node announces a new incarnation ─▶ a seal names it
//! ```
//!
//! Format 5 has no incarnations of the founders, and a node cannot find out those of the others by itself. So on every
//! node, the genesis configuration has [`Incarnation::UNKNOWN`] for all founders. The log then begins with the same roster
//! as in that release, which names no vote logs. Until a seal names the vote log of a founder, D14 holds in this way:
//! - A peer counts only the incarnation that it met first in the epoch, as that release did (`consensus::context`).
//! - A directory that was created after the migration has no vote ([`resets_of_new_directory`]).
//!
//! The release ad177f5b treats `Incarnation::UNKNOWN` as a real incarnation. It migrates only the directory of a sole
//! founder, and keeps its incarnation in the genesis configuration. If it has migrated that directory of a larger cluster,
//! that node has another publisher id than the others.
//!
//! Invariants:
//! - Decoding depends on the bytes alone. The only write is the atomic replacement of `node` that every start makes, so a
//!   kill leaves a valid directory in one of the two formats.
//! - The rows of the store and of the consensus log are not converted.

use std::collections::BTreeMap;

use libp2p::PeerId;
use serde::Deserialize;

use super::metadata::{NodeMetadata, Recovery};
use super::volume::Volume;
use crate::cluster::{Epoch, Founder, Genesis, Incarnation, Round};
use crate::consensus::Installation;
use crate::error::Result;
use crate::network::{ClusterId, Identity, IdentityInternal as _};
use crate::schema::{Fingerprint, RecordId, codec};

#[cfg(feature = "dht")]
mod publisher;

#[cfg(feature = "dht")]
pub(super) use self::publisher::{ClusterPublisher, agree_on_publisher};

/// The name that the reserve file had. It has 32 MiB.
const RESERVE_FILE: &str = "ballast";

/// The file `node`, after its magic bytes and its checksum.
#[derive(Deserialize)]
struct Metadata {
    format: u32,
    founders: Vec<String>,
    /// The cluster id was derived from the founders and these two.
    _salt: [u8; 16],
    _schema: Fingerprint,
    records: BTreeMap<RecordId, u8>,
    cluster: ClusterId,
    incarnation: Incarnation,
    peer: String,
    peers: Vec<(String, Vec<String>)>,
    resets: u32,
    reset_votes: Option<String>,
    departed: bool,
    recovery: Option<Recovery>,
    quarantine: Option<u64>,
}

/// The file `install` during the installation of a snapshot, after its checksum.
#[derive(Deserialize)]
struct InstallationMarker {
    round: Round,
    epoch: Epoch,
    chosen: Round,
    ballot: u64,
    kind: String,
}

/// Returns `None` if these are not the contents of a file `node` of format 5.
pub(super) fn decode_metadata(body: &[u8]) -> Option<NodeMetadata> {
    let old = codec::decode::<Metadata>(body).ok().filter(|old| old.format == 5)?;
    let founder = |peer: &String| Some(Founder { peer: peer.parse().ok()?, incarnation: Incarnation::UNKNOWN });
    let founders = old.founders.iter().map(founder).collect::<Option<_>>()?;
    let genesis = Genesis { cluster: old.cluster, founders, records: old.records };
    let parsed = |(peer, addresses): &(String, Vec<String>)| {
        Some((peer.parse().ok()?, addresses.iter().filter_map(|address| address.parse().ok()).collect()))
    };
    let (peer, peers): (PeerId, _) = (old.peer.parse().ok()?, old.peers.iter().filter_map(parsed).collect());
    Some(NodeMetadata {
        resets: old.resets,
        reset_votes: old.reset_votes,
        departed: old.departed,
        left: old.recovery.iter().filter_map(|recovery| ClusterId::parse(&recovery.left)).collect(),
        recovery: old.recovery,
        quarantine: old.quarantine,
        ..NodeMetadata::new(genesis, old.incarnation, peer, peers)
    })
}

/// Returns the installation that a marker of format 5 describes, and the name of the store's kind.
pub(super) fn decode_installation(body: &[u8]) -> Option<(Installation, String)> {
    let InstallationMarker { round, epoch, chosen, ballot, kind } = codec::decode(body).ok()?;
    // That release never kept the replaced store.
    Some((Installation { round, epoch, chosen, ballot, rebuilds: false }, kind))
}

pub(super) fn remove_reserve_file(volume: &dyn Volume) -> Result<()> {
    volume.reserve_file().map_or(Ok(()), |file| file.remove_named(RESERVE_FILE).map(drop))
}

/// Returns the incarnation that a directory announces. One of format 5 is purely random, but members can recall a node
/// only by an incarnation that was made with its key. So such a directory derives a second one, the same at every start.
pub(super) fn announced_incarnation(metadata: &NodeMetadata, identity: &Identity) -> Incarnation {
    if metadata.genesis.has_incarnations() {
        return metadata.incarnation;
    }
    // For a directory that was created after the migration, this results in its stored incarnation.
    Incarnation(identity.make_incarnation(std::array::from_fn(|at| metadata.incarnation.0[at])))
}

/// Returns the `resets` with which a new directory begins. A founder whose vote log no seal has named votes only with 0.
/// A new directory is never the one with which it founded the cluster, so it gets another number (D14).
pub(super) fn resets_of_new_directory(genesis: &Genesis) -> u32 {
    u32::from(!genesis.has_incarnations())
}
