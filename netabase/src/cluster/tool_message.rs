//! The requests of tools, which have no record types, and their answers. The rules of `client_message.rs` apply.

use std::ops::RangeInclusive;

use bytes::Bytes;
use libp2p::PeerId;
use serde::{Deserialize, Serialize};

use crate::cluster::{Role, Round};
use crate::command::InviteHash;
use crate::schema::{After, Descriptor, Plan, RecordId, Summary};

/// Releasing this lease ends the client's backup, and its requests for it.
pub(crate) const BACKUP_LEASE: u64 = 0;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum ToolRequest {
    /// The first page of the records that a plan selects, with their keys: [`Entries`].
    Entries { seen: Round, plan: Plan },
    /// The newest changes of a record type or of one record, the newest first: `Vec<WatchedChange>`.
    History { seen: Round, record: RecordId, key: Option<Bytes>, limit: u32 },
    /// The schema of the member's program: [`Description`].
    Describe,
    /// The key of each value, or why it cannot be decoded: `Vec<Result<Bytes, String>>`. Ends early if the answer is full.
    Keys { record: RecordId, values: Vec<Bytes> },
    /// [`Health`]. Other nodes may send only this request, `Stuck`, `Connections`, `Stalls`, `RoundTrips`, `Backups`, `AllBackups`, `LostFiles`, `FirstSync`
    /// and `PauseWrites`.
    Health,
    /// A request that only an admin may send.
    Admin(AdminRequest),
    /// Like `Keys`, but the stored value for each draft. From protocol level 2 on.
    Complete { record: RecordId, values: Vec<Bytes> },
    /// A made-up value that this version accepts: `Option<Bytes>`. From protocol level 2 on.
    Example { record: RecordId, version: u8 },
    /// The records that cannot be converted: `Vec<StuckRecords>`. From protocol level 3 on.
    Stuck,
    /// The connections to the other nodes: `Vec<PeerConnection>`. From protocol level 3 on.
    Connections,
    /// Continues `History`. From protocol level 4 on.
    HistoryBefore {
        seen: Round,
        record: RecordId,
        key: Option<Bytes>,
        before: crate::storage::ChangePosition,
        limit: u32,
    },
    /// The stalls that the member has detected, or that others have reported to it: `Vec<Stall>`. From protocol level 5 on.
    Stalls,
    /// The round trips to the other nodes: `Vec<(PeerId, Duration)>`. From protocol level 5 on.
    RoundTrips,
    /// `Vec<FullBackups>`, which is empty without a schedule. From protocol level 5 on.
    Backups,
    /// The oldest round with all its changes to a record type: `u64`. From protocol level 5 on.
    HistoryStart { record: RecordId },
    /// The names of the files that were deleted or replaced: `Vec<String>`. From protocol level 5 on.
    LostFiles,
    /// Whether the first sync of the node is complete: `bool`. From protocol level 5 on.
    FirstSync,
    /// Only from a node that removes this one: begins, renews or ends a pause of its eventually consistent writes: `()`. From
    /// protocol level 5 on.
    PauseWrites { id: u64, seconds: u8 },
    /// Like `Backups`, but `Vec<BackupStatus>`. From protocol level 6 on.
    AllBackups,
    /// Whether the record type has a check: `bool`. From protocol level 6 on, like the next one.
    HasCheck { record: RecordId },
    /// Like `Keys`, but empty bytes for each value that the check accepts.
    Check { record: RecordId, values: Vec<Bytes> },
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum AdminRequest {
    /// Creates an invite, which is shared if it has a duration: `String`.
    Invite { role: Role, shared_for_s: Option<u64> },
    /// `()`
    Revoke { invite: InviteHash },
    /// `()`
    Remove { member: PeerId },
    /// Checks all records and indexes of this member: `Option<String>`, the first damage.
    Verify,
    /// Starts a backup: its `Round`.
    BeginBackup,
    /// The next write to the file of this client's backup: `Option<(u64, Bytes)>`, with its offset. `None` after the last one.
    BackupChunk,
    /// Checks a schema upgrade, or finishes it: `()`. From protocol level 3 on.
    Upgrade { finishes: bool },
    /// `Vec<PlannedChange>`. From protocol level 4 on.
    UpgradePlan,
    /// From protocol level 4 on.
    ForgetHistory,
    /// `()`. From protocol level 5 on.
    MoveLeader { to: PeerId },
    /// `Vec<RemovalRounds>`. From protocol level 5 on.
    Removals { removed: RemovedRecords, limit: u32 },
    /// `UndoReport`. From protocol level 5 on.
    Undo(UndoRequest),
    /// Like `BeginBackup`, which a node with encrypted files refuses. The admin has chosen how to store the backup. From protocol level 6 on.
    BeginChosenBackup,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RemovedRecords {
    pub(crate) record: RecordId,
    /// `None` for all records of the type.
    pub(crate) key: Option<Bytes>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct UndoRequest {
    pub(crate) removed: RemovedRecords,
    pub(crate) rounds: RangeInclusive<Round>,
    /// Whether the history may lack a part of the removal.
    pub(crate) accepts_part: bool,
    pub(crate) is_plan: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Entries {
    pub(crate) applied: Round,
    /// The position of each record, which contains its key, and its value.
    pub(crate) rows: Vec<(After, Bytes)>,
    pub(crate) has_more: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Description {
    pub(crate) descriptor: Descriptor,
    /// The record types with `consistency = "eventual"`.
    pub(crate) eventual: Vec<RecordId>,
}

/// The records of one type that cannot be converted to its next version.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct StuckRecords {
    pub(crate) name: String,
    pub(crate) records: u64,
    /// The key of the first one, the cause, and the remedy.
    pub(crate) reason: String,
}

/// The report of a node about itself.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Health {
    pub(crate) clock_ms: u64,
    /// Whether it is the leader, and a majority answers it.
    pub(crate) leads: bool,
    /// Whether it leads in that way, or follows a leader.
    pub(crate) has_leader: bool,
    pub(crate) votes: bool,
    pub(crate) applied: Round,
    /// The round at which the voters' records differed without a majority, or the current one if its own rows are damaged.
    pub(crate) differs: Option<Round>,
    /// Whether it refuses writes for lack of space.
    pub(crate) is_disk_full: bool,
    pub(crate) free_bytes: Option<u64>,
    pub(crate) store_bytes: u64,
    pub(crate) log_bytes: u64,
    pub(crate) schema: Summary,
    /// The other nodes.
    pub(crate) peers: Vec<PeerHealth>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct PeerHealth {
    pub(crate) peer: PeerId,
    pub(crate) is_connected: bool,
    /// The last start and the last synced round of the peer that this node has recorded.
    pub(crate) seen: Option<(u64, Round)>,
}
