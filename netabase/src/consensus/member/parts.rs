//! The parts from which the consensus task is built.

use std::sync::Arc;

use crate::command::{EntryIds, VoteLogId};
use crate::consensus::addresses::Addresses;
use crate::consensus::context::EpochContext;
use crate::consensus::id::Round;
use crate::consensus::leadership::Timing;
use crate::consensus::message::Recall;
use crate::consensus::reads::ReadInbox;
use crate::consensus::snapshot_files::SnapshotFiles;
use crate::consensus::submit::Submitter;
use crate::error::Result;
use crate::machine::Surroundings;
use crate::schema::Summary;

/// Durable facts about this node, kept in the node metadata file.
pub(crate) trait IdentityStore: Send {
    /// Records that this node no longer votes with its previous vote log. The reason is kept for the user.
    fn reset_votes(&self, vote_log: VoteLogId, reason: &str) -> Result<()>;
    /// Tells the operator that this node continues without its vote.
    fn report_lost_vote(&self, reason: &str);
    /// Records that a majority of the voters held other records at this round: this node must be rebuilt before it
    /// starts again.
    fn quarantine(&self, round: Round) -> Result<()>;
    /// Ends the quarantine: the records were replaced by those of another node.
    fn release(&self) -> Result<()>;
    /// Records that this node left the cluster.
    fn depart(&self) -> Result<()>;
    /// Handles a recall: members of another cluster, which accepts writes, say that this node belongs there.
    ///
    /// The node leaves its cluster only if it founded that cluster alone, has not left the other one, and was a member
    /// there, which the incarnation in the recall proves. Returns the place where its current records will be kept, or
    /// `None` if the node stays.
    fn supersede(&self, recall: &Recall) -> Result<Option<String>>;
    /// Records a start of this node that its directory did not contain, because it is an older copy.
    fn record_start(&self, start: u64) -> Result<()>;
}

/// Measures the disk and the watches, for the pruning of the history.
pub(crate) type MeasureSurroundings = Arc<dyn Fn() -> Surroundings + Send + Sync>;

/// The parts from which the consensus task is built.
pub(crate) struct ConsensusTaskParts {
    pub(crate) context: Arc<EpochContext>,
    pub(crate) submitter: Arc<Submitter>,
    pub(crate) readers: ReadInbox,
    pub(crate) timing: Timing,
    pub(crate) addresses: Addresses,
    pub(crate) ids: EntryIds,
    /// The record types, as greetings describe them.
    pub(crate) schema: Summary,
    pub(crate) vote_log: VoteLogId,
    /// The start numbers that the directory contains, including the current one.
    pub(crate) starts: Vec<u64>,
    /// The last round that the cluster had reached when it admitted this node. Before that round, this node's roster is
    /// outdated.
    pub(crate) admitted: Round,
    /// Whether the node was just admitted. If its log says that it left the cluster, that was earlier.
    pub(crate) just_admitted: bool,
    /// Whether the store survives a restart. If not, the log must keep all rows.
    pub(crate) store_is_durable: bool,
    /// The round of the snapshot with which an in-memory store began.
    pub(crate) snapshot_round: Round,
    pub(crate) snapshot_files: Arc<dyn SnapshotFiles>,
    /// Maximum size of the log rows that are kept for members that lag.
    pub(crate) log_bytes_max: u64,
    pub(crate) surroundings: MeasureSurroundings,
    /// Measures the disk space of `log.redb`.
    pub(crate) log_file_bytes: Arc<dyn Fn() -> u64 + Send + Sync>,
    /// Returns whether the file of the store was deleted or replaced.
    pub(crate) has_lost_store: Arc<dyn Fn() -> bool + Send + Sync>,
    /// Whether this node must replace all its records with a snapshot from a peer.
    pub(crate) rebuilding: bool,
    pub(crate) identity_store: Box<dyn IdentityStore>,
}
