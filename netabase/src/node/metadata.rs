//! The node metadata file (`node`): to which node and cluster a directory belongs.
//!
//! ```text
//! no file ─▶ New: an incarnation, no cluster ─▶ NodeMetadata: a member of a cluster
//!    └─────▶ Restoring ────────────────────────────▲
//! ```
//!
//! Invariants:
//! - The file names a cluster only once everything else in the directory exists. So a directory without a cluster has
//!   never voted.
//! - The file is replaced atomically and synced.
//! - A file that cannot be read is damaged. It is never treated as a new directory.

use libp2p::{Multiaddr, PeerId};
use serde::{Deserialize, Serialize};

use super::format_5;
use super::volume::Volume;
use crate::cluster::{Admission, Genesis, Incarnation};
use crate::command::VoteLogId;
use crate::consensus::{LogOwner, OwnIncarnations};
use crate::entropy;
use crate::error::{Error, ErrorInternal as _, Result, damaged_directory};
use crate::network::{ClusterId, Identity};
use crate::schema::codec;

const MAGIC: &[u8; 8] = b"netabase";
const HASH_BYTES: usize = 32;
/// Must be raised with every change of [`StoredMetadata`], and of the log: an older program takes a newer log for a lost one,
/// and skips the entries that it cannot decode.
const FORMAT: u32 = 9;
/// These differ only in the log next to them, except that 6 and 7 lack the last three fields of [`NodeMetadata`].
const EARLIER_FORMATS: [u8; 3] = [6, 7, 8];
/// How many starts are remembered. A peer that last saw an older start takes the directory for an old copy, and the
/// node loses its vote for one epoch.
const STARTS_MAX: usize = 1_024;

/// The contents of the file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum StoredMetadata {
    /// A new directory. Other nodes may already know its incarnation, so a restart keeps it, and the cluster to rejoin.
    New {
        incarnation: Incarnation,
        rejoins: Option<Admission>,
    },
    /// A backup is being restored to this directory.
    Restoring,
    Used(Box<NodeMetadata>),
}

/// The metadata of a directory that belongs to a cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct NodeMetadata {
    pub(crate) genesis: Genesis,
    pub(crate) incarnation: Incarnation,
    pub(crate) peer: PeerId,
    /// The addresses of the other nodes when the directory was created; used until the log names them.
    pub(crate) peers: Vec<(PeerId, Vec<Multiaddr>)>,
    /// A random number for each start of the node in this directory, the latest one last. An old copy lacks some.
    pub(crate) starts: Vec<u64>,
    /// Changes whenever this node loses its vote state (D9). `reset_votes` is the reason for the last time.
    pub(crate) resets: u32,
    pub(crate) reset_votes: Option<String>,
    /// Whether this node left the cluster.
    pub(crate) departed: bool,
    /// The clusters that this directory has left. `recover_alone` does not leave them again, and neither their invites
    /// nor their members bring this node back.
    pub(crate) left: Vec<ClusterId>,
    /// The recovered part of the data, if this cluster was created from the directory of another one.
    pub(crate) recovery: Option<Recovery>,
    /// The round at which a majority of the voters held other records than this node. It must not start with its own
    /// ones.
    pub(crate) quarantine: Option<u64>,
    /// The round through which records were fetched again at the operator's request.
    pub(crate) rebuilt: u64,
    /// The cluster to which this node belongs instead. The next start sets the files of this cluster aside, and
    /// rejoins.
    pub(crate) superseded: Option<Admission>,
    /// How many starts `eventual.redb` has counted at least.
    pub(crate) eventual_starts: u64,
    /// The generation of the log at the last start.
    pub(crate) log_generation: u64,
    /// Whether the directory had an `identity.key` at the last start.
    pub(crate) has_key_file: bool,
}

impl StoredMetadata {
    pub(crate) fn read(volume: &dyn Volume) -> Result<Option<StoredMetadata>> {
        volume.read_metadata()?.map(|bytes| StoredMetadata::decode(&bytes)).transpose()
    }

    /// Writes the metadata of a new directory for a test, and returns its founder entry.
    #[cfg(any(test, feature = "testing"))]
    pub(crate) fn founder(volume: &dyn Volume, identity: &Identity) -> Result<crate::cluster::Founder> {
        let incarnation = Incarnation::new(identity);
        volume.write_metadata(&StoredMetadata::New { incarnation, rejoins: None }.encode()?)?;
        Ok(crate::cluster::Founder { peer: identity.peer_id(), incarnation })
    }

    /// Returns the magic bytes, a checksum of the rest, and the rest.
    pub(crate) fn encode(&self) -> Result<Vec<u8>> {
        let body = codec::encode(&(FORMAT, self))
            .map_err(|error| Error::storage("the file `node` cannot be encoded", error))?;
        Ok([MAGIC.as_slice(), blake3::hash(&body).as_bytes(), &body].concat())
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Self> {
        let Some(body) = checked_body(bytes) else {
            return Err(damaged_directory("its file `node` is damaged, or was not written by Netabase"));
        };
        let decode = |body: &[u8]| codec::decode::<(u32, StoredMetadata)>(body).ok();
        // bincode encodes the format as one byte, and each 0 and `false` of the missing fields.
        let stored = if body.first().is_some_and(|format| EARLIER_FORMATS.contains(format)) {
            decode(body).or_else(|| decode(&[body, &[0; 3]].concat()))
        } else {
            decode(body).filter(|(format, _)| *format == FORMAT)
        };
        stored.map(|(_, stored)| stored)
            .or_else(|| format_5::decode_metadata(body).map(|metadata| StoredMetadata::Used(Box::new(metadata))))
            .ok_or_else(|| Error::DataDirectory {
                reason: "its file `node` has a format that this program cannot read: use the version of Netabase that wrote it".into(),
            })
    }
}

/// Returns the contents after the checksum, if they match it.
pub(super) fn checked_body(file: &[u8]) -> Option<&[u8]> {
    let (hash, body) = file.strip_prefix(MAGIC)?.split_first_chunk::<HASH_BYTES>()?;
    (blake3::hash(body).as_bytes() == hash).then_some(body)
}

/// Returns the file `node`, or else its copy. If a crash has left the copy one write behind, the node had not acted on that write.
pub(crate) fn intact_metadata(file: Option<Vec<u8>>, copy: Option<Vec<u8>>) -> Option<Vec<u8>> {
    let Some(copy) = copy else { return file };
    if file.as_deref().is_some_and(|file| checked_body(file).is_some() && !is_before(file, &copy)) {
        return file;
    }
    tracing::error!("the file `node` is missing, damaged or old, so its copy is used: check the disk");
    Some(copy)
}

/// Returns whether `later` has recorded a start of the same directory that `file` lacks.
fn is_before(file: &[u8], later: &[u8]) -> bool {
    let Ok(later) = NodeMetadata::decode(later) else { return false };
    match StoredMetadata::decode(file) {
        Ok(StoredMetadata::New { incarnation, .. }) => incarnation == later.incarnation,
        Ok(StoredMetadata::Used(file)) => {
            let has_last_start = later.starts.last().is_none_or(|start| file.starts.contains(start));
            later.left.contains(&file.cluster()) || (file.incarnation == later.incarnation && !has_last_start)
        }
        Ok(StoredMetadata::Restoring) | Err(_) => false,
    }
}

impl NodeMetadata {
    pub(crate) fn new(
        genesis: Genesis,
        incarnation: Incarnation,
        peer: PeerId,
        peers: Vec<(PeerId, Vec<Multiaddr>)>,
    ) -> Self {
        NodeMetadata {
            genesis,
            incarnation,
            peer,
            peers,
            starts: Vec::new(),
            resets: 0,
            reset_votes: None,
            departed: false,
            left: Vec::new(),
            recovery: None,
            quarantine: None,
            rebuilt: 0,
            superseded: None,
            eventual_starts: 0,
            log_generation: 0,
            has_key_file: false,
        }
    }

    /// Reads the metadata of a directory. Returns `None` if it belongs to no cluster.
    pub(crate) fn read(volume: &dyn Volume) -> Result<Option<NodeMetadata>> {
        Ok(StoredMetadata::read(volume)?.and_then(|stored| match stored {
            StoredMetadata::Used(metadata) => Some(*metadata),
            StoredMetadata::New { .. } | StoredMetadata::Restoring => None,
        }))
    }

    pub(crate) fn write(&self, volume: &dyn Volume) -> Result<()> {
        volume.write_metadata(&self.encode()?)
    }

    pub(crate) fn encode(&self) -> Result<Vec<u8>> {
        StoredMetadata::Used(Box::new(self.clone())).encode()
    }

    /// Decodes the output of [`NodeMetadata::encode`].
    pub(crate) fn decode(bytes: &[u8]) -> Result<Self> {
        match StoredMetadata::decode(bytes)? {
            StoredMetadata::Used(metadata) => Ok(*metadata),
            StoredMetadata::New { .. } | StoredMetadata::Restoring => {
                Err(Error::DataDirectory { reason: "its file `node` names no cluster: start the node again".into() })
            }
        }
    }

    pub(crate) fn cluster(&self) -> ClusterId {
        self.genesis.cluster
    }

    pub(crate) fn log_owner(&self) -> LogOwner {
        LogOwner { cluster: self.cluster(), incarnation: self.incarnation, generation_min: self.log_generation }
    }

    /// Returns the id of the vote log in which this node votes.
    pub(crate) fn vote_log(&self) -> VoteLogId {
        VoteLogId { incarnation: self.incarnation.0, resets: self.resets }
    }

    /// Returns the incarnations by which other nodes may know this directory.
    pub(crate) fn incarnations(&self, identity: &Identity) -> OwnIncarnations {
        OwnIncarnations { stored: self.incarnation, announced: format_5::announced_incarnation(self, identity) }
    }

    /// Records that the vote state was lost, and that the node votes in `vote_log` from now on.
    pub(crate) fn votes_reset(mut self, vote_log: VoteLogId, reason: &str) -> Self {
        self.resets = vote_log.resets;
        self.log_generation = 0;
        self.reset_votes = Some(reason.to_owned());
        self
    }

    /// Records one more start, with a new number.
    pub(crate) fn with_new_start(self) -> Self {
        self.with_start(u64::from_be_bytes(entropy::bytes()))
    }

    /// Records the start with this number.
    pub(crate) fn with_start(mut self, start: u64) -> Self {
        let surplus = (self.starts.len() + 1).saturating_sub(STARTS_MAX);
        self.starts.drain(..surplus);
        self.starts.push(start);
        self
    }

    /// Records that all records were fetched again.
    pub(crate) fn rebuilt(mut self) -> Self {
        self.rebuilt = self.quarantine.take().unwrap_or_default().max(self.rebuilt);
        self
    }

    /// Returns whether a `rebuild` through this round is still to be done.
    pub(crate) fn needs_rebuild(&self, round: u64) -> bool {
        self.quarantine.map_or(self.rebuilt < round, |quarantine| quarantine <= round)
    }

    /// Records that this cluster was created from the directory of another one, whose metadata was `before`.
    pub(crate) fn recovered(mut self, before: &NodeMetadata, recovery: Recovery) -> Self {
        self.left = before.left.iter().copied().chain([before.cluster()]).collect();
        self.recovery = Some(recovery);
        self.eventual_starts = before.eventual_starts;
        self.rebuilt = before.quarantine.unwrap_or_default().max(before.rebuilt);
        self
    }

    pub(crate) fn has_left(&self, cluster: &str) -> bool {
        self.left.iter().any(|left| left.to_string() == cluster)
    }
}

/// Reports that this cluster was created from one node of another cluster, which had lost its majority: see
/// [`Start::recover_alone`](crate::Start::recover_alone).
///
/// It cannot list the writes that the lost nodes had decided without this node. A majority stores each acknowledged
/// write, and this node need not have been part of that majority.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Recovery {
    /// The id of the old cluster.
    pub left: String,
    /// The last round that this node knew to be decided. All rounds up to it were kept.
    pub agreed: u64,
    /// How many later rounds were kept although it is unknown whether they were decided: this node had accepted them.
    /// Their writes may have been acknowledged, may have failed, or may still have been in progress.
    pub unconfirmed: u64,
    /// How many rounds this node had accepted but could not keep, because an earlier round was missing or because the
    /// list of voters was about to change.
    pub dropped: u64,
    /// The greatest round that this node had accepted or knew of. The lost nodes may have decided later ones.
    pub heard: u64,
    /// Whether the consensus log was missing or damaged. Its valid rounds were kept up to the first gap. Later writes are lost,
    /// even acknowledged ones.
    pub without_log: bool,
}

impl Recovery {
    /// Returns the first round that was not kept. The rounds from it through [`heard`](Self::heard) are missing, and there may
    /// have been later ones.
    #[must_use]
    pub fn first_missing_round(&self) -> u64 {
        self.agreed + self.unconfirmed + 1
    }
}

pub(super) fn partly_restored() -> Error {
    Error::DataDirectory {
        reason: "a backup was only partly restored to it: restore it again, to the same directory".into(),
    }
}
