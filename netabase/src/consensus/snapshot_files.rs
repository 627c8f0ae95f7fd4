//! The file operations that catch-up by snapshot needs. The node implements them. They are slow, so the member calls
//! them on other threads.
//!
//! ```text
//! export ─▶ served in chunks      receive ─▶ part file ─▶ build: a second store ─▶ install ─▶ finish
//! ```
//!
//! Invariants (D8, D10):
//! - Until `install`, the node's own store does not change, and a crash leaves only files that can be removed.
//! - Once the marker of `install` is durable, the next start completes the installation.

use std::fmt::Debug;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::id::{Ballot, Epoch, Round};
use crate::error::Error;
use crate::machine::{ArchiveSource, Machine, SnapshotId};

/// The size of a chunk. Only the last chunk of a snapshot is shorter.
pub(crate) use crate::machine::CHUNK_BYTES;

/// A snapshot that this node serves to its peers.
#[derive(Clone, Debug)]
pub(crate) struct ExportedSnapshot {
    pub(crate) id: SnapshotId,
    /// The blake3 hash of each chunk when it was first read.
    pub(crate) chunks: Arc<[[u8; 32]]>,
    pub(crate) content: Arc<dyn Outgoing>,
}

/// The bytes of a snapshot that is being served.
pub(crate) trait Outgoing: Debug + Send + Sync {
    fn read_at(&self, offset: u64, out: &mut [u8]) -> Result<(), Error>;
}

/// Returns whether these bytes are the chunk of the snapshot at offset `here`, and match the hash that was sent with
/// them.
pub(crate) fn is_next_chunk(id: SnapshotId, here: u64, bytes: &[u8], hash: &[u8; 32]) -> bool {
    let expected = id.bytes.saturating_sub(here).min(CHUNK_BYTES as u64);
    bytes.len() as u64 == expected && blake3::hash(bytes).as_bytes() == hash
}

/// A snapshot that is being received in chunks.
pub(crate) trait Incoming: Debug + Send {
    /// Returns the number of bytes received so far.
    fn received(&self) -> u64;

    /// Appends the next chunk. The file is synced from time to time, so that a restart can continue.
    fn append(&mut self, piece: &[u8]) -> Result<(), Error>;
}

/// The marker of an installation, with the state of the log when it began. It is durable before the store is replaced,
/// and is removed once the log has followed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Installation {
    /// The round of the snapshot.
    pub(crate) round: Round,
    /// The epoch, chosen round and ballot of the log at that time. If a later start finds less in the log, the log is
    /// an older copy (D9).
    pub(crate) epoch: Epoch,
    pub(crate) chosen: Round,
    pub(crate) ballot: Ballot,
    /// Whether the old records are wrong. They are then kept for analysis.
    pub(crate) rebuilds: bool,
}

/// Why a received snapshot cannot be used.
#[derive(Debug, thiserror::Error)]
pub(crate) enum SnapshotError {
    /// The content does not match what the peer announced, or belongs to another cluster. The snapshot is discarded.
    #[error("{0}")]
    Invalid(String),
    /// The snapshot is valid, but from a round that is too early for this program, for the given reason.
    #[error("{0}")]
    TooEarly(String),
    /// The disk of this node cannot store it now.
    #[error("{0}")]
    Disk(Error),
}

/// The snapshot files of this node.
pub(crate) trait SnapshotFiles: Debug + Send + Sync {
    /// Makes the reads of this state fail before holding it fills the disk. Does not block.
    fn limit_view(&self, state: &ArchiveSource);

    /// Reads a state once, for its hashes. It may be copied to a file. There is only one such file, so the previous export must be
    /// withdrawn first.
    fn export(&self, state: &ArchiveSource) -> Result<ExportedSnapshot, Error>;

    /// Removes that file.
    fn withdraw(&self) -> Result<(), Error>;

    /// Continues the file of this snapshot, or starts it in place of another one.
    fn receive(&self, id: SnapshotId) -> Result<Box<dyn Incoming>, Error>;

    /// Returns how much free space the disk needs to install this snapshot, if it has less.
    fn lacks_room(&self, id: SnapshotId, received_bytes: u64) -> Option<u64>;

    /// Removes the received file.
    fn discard(&self) -> Result<(), Error>;

    /// Checks a complete snapshot and builds a second store from it.
    fn build(&self, id: SnapshotId) -> Result<(), SnapshotError>;

    /// Replaces the current store with the new one. After an error, the node must be restarted.
    fn install(&self, installation: Installation) -> Result<Machine, Error>;

    /// Completes the installation, once the log has followed.
    fn finish(&self) -> Result<(), Error>;

    /// Sets whether a flush waits for space or fails when the disk is full.
    fn set_waits_for_space(&self, waits: bool);

    /// Makes long operations return early, because the node stops.
    fn close(&self);
}
