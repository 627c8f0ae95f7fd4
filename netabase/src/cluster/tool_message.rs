//! The requests of tools, which have no record types, and of nodes to each other on channel `Client`.

use std::ops::RangeInclusive;
use std::time::Duration;

use bytes::Bytes;
use libp2p::PeerId;
use serde::{Deserialize, Serialize};

use super::client_message::{Request, ServerError};
use super::rpc::requests;
use crate::cluster::{BackupStatus, Role, Round, Stall};
use crate::command::InviteHash;
use crate::machine::{PlannedChange, RemovalRounds, UndoReport};
use crate::network::PeerConnection;
use crate::schema::{Descriptor, RecordId, Summary};

/// Releasing this lease ends the client's backup, and its requests for it.
pub(crate) const BACKUP_LEASE: u64 = 0;

requests! {
    /// The requests that no user of the rules may send.
    enum ToolRequest { Admin(AdminRequest) } as Request::Tool;

    /// The schema of the member's program.
    Describe {} -> Description;
    HasCheck { record: RecordId } -> bool;
    /// Other nodes may send only this request and the next two.
    Report {} -> Health;
    /// Whether the first sync of the node is complete.
    HasSynced {} -> bool;
    /// Only from a node that removes this one: begins, renews or ends a pause of its eventually consistent writes.
    PauseWrites { id: u64, seconds: u8 } -> ();
}

requests! {
    /// The requests that only an admin may send.
    enum AdminRequest {} as of_admin;

    /// Creates an invite, which is shared if it has a duration.
    CreateInvite { role: Role, shared_for_s: Option<u64> } -> String;
    Revoke { invite: InviteHash } -> ();
    RemoveMember { member: PeerId } -> ();
    MoveLeader { to: PeerId } -> ();
    /// Checks all records and indexes of this member, and returns the first damage.
    Verify {} -> Option<String>;
    /// Starts a backup, and returns its round.
    BeginBackup {
        /// A node with encrypted files refuses the backup unless the admin has chosen how to store it.
        has_chosen_encryption: bool,
    } -> Round;
    /// The next bytes of this client's backup. `None` after the last ones.
    BackupChunk {} -> Option<Bytes>;
    /// Checks a schema upgrade, or finishes it.
    Upgrade { finishes: bool } -> ();
    UpgradePlan {} -> Vec<PlannedChange>;
    ForgetHistory {} -> ();
    ListRemovals { removed: RemovedRecords, limit: u32 } -> Vec<RemovalRounds>;
    UndoRemoval {
        removed: RemovedRecords,
        rounds: RangeInclusive<Round>,
        /// Whether the history may lack a part of the removal.
        accepts_part: bool,
        is_plan: bool,
    } -> UndoReport;
}

fn of_admin(request: AdminRequest) -> Request {
    Request::Tool(ToolRequest::Admin(request))
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RemovedRecords {
    pub(crate) record: RecordId,
    /// `None` for all records of the type.
    pub(crate) key: Option<Bytes>,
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
#[derive(Clone, Debug, Serialize, Deserialize)]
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
    pub(crate) connections: Vec<PeerConnection>,
    pub(crate) round_trips: Vec<(PeerId, Duration)>,
    /// Those that it has detected, or that others have reported to it.
    pub(crate) stalls: Vec<Stall>,
    /// The doctor needs the other fields also if a damaged store cannot tell this one.
    pub(crate) stuck: Result<Vec<StuckRecords>, ServerError>,
    /// The names of the files that were deleted or replaced.
    pub(crate) lost_files: Vec<String>,
    /// `None` without a schedule.
    pub(crate) backups: Option<BackupStatus>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct PeerHealth {
    pub(crate) peer: PeerId,
    pub(crate) is_connected: bool,
    /// The last start and the last synced round of the peer that this node has recorded.
    pub(crate) seen: Option<(u64, Round)>,
}
