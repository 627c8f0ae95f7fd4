//! The status of a node and its cluster.

use std::time::Duration;

use libp2p::{Multiaddr, PeerId};

#[cfg(feature = "paxos")]
use crate::cluster::BackupStatus;
use crate::cluster::{Role, Stall};
use crate::eventual::SyncProgress;
use crate::memory::Memory;
use crate::network::{ClusterId, PeerConnection, Refused};
#[cfg(feature = "paxos")]
use crate::node::Recovery;
use crate::schema::{Catalog, RecordId};

mod calls;
#[cfg(feature = "client")]
pub(super) mod client;
#[cfg(feature = "paxos")]
pub(super) mod cluster;
mod memory;
#[cfg(feature = "native")]
pub(super) mod private_network;

pub use self::memory::{MemoryPart, MemoryStatus};

/// The current state of a node and its cluster, from the view of this node. Returned by
/// [`Netabase::status`](crate::Netabase::status).
///
/// On a client, the values are those of the member that it uses.
///
/// # What to monitor
///
/// | Field | Check it when |
/// | --- | --- |
/// | `failure` | it is set: the node has stopped. The text says what to do |
/// | `leader` | it stays `None`: no majority is connected. A leader without a majority still names itself, but its metric `has_leader` is 0 |
/// | `stalls` | it is not empty: see [stalls](crate::docs::monitoring#stalls) |
/// | `role` | a voter reports `Learner`: it has lost its vote for now |
/// | `lag` | it grows: this node is too slow, or fetches old rounds |
/// | `members` | a member is not `connected`, or its `round_trip` grows |
/// | `damage` | it is not empty: the node has found [damage in its files](crate::docs::recovery#damaged-files). Follow the remedy in the text |
/// | `backups` | its `failure` is set: a [scheduled backup](crate::docs::backups) has failed or is overdue |
/// | `differs` | it is set: no majority has the same records. Compare `db.state_hash()`, and `rebuild` the wrong nodes |
/// | `refused` | it grows: unknown peers try to connect, or a peer exceeds [a limit](crate::docs::limits#peers) |
/// | `records`, `unread_records` | `missing` members, unconvertible (`stuck`) records or unread ones remain long after [a migration](crate::docs::migrations) |
/// | `sync_progress` | `done` stays below `total`: a fetch of eventually consistent records was interrupted |
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize)]
#[non_exhaustive]
pub struct Status {
    /// The id of this node or client.
    pub peer_id: PeerId,
    /// The id of the cluster or of the private network. Each has its own.
    pub cluster: String,
    /// The role of this node or client. In a private network, every node is a [`Role::Learner`]: it has a copy of all
    /// records and no vote.
    pub role: Role,
    /// Why this node has stopped by itself, and what to do. `None` while it runs. A stopped node has no vote, no leader and no
    /// connections, and the other values are its last ones.
    pub failure: Option<String>,
    /// The [damage](crate::docs::recovery#damaged-files) that this node has found in its files since it started, each with its remedy. Empty on
    /// a client.
    ///
    /// If a node finds a damaged eventually consistent write, it reports that and serves no more stored records to other nodes. It
    /// still sends its new writes.
    ///
    /// If `changes.redb` is damaged, missing or older, the start only logs a warning, and no record is lost. If `node` or `node.copy`
    /// is, the node writes it again from the other one, and logs an error for `node`.
    ///
    /// # What the checks miss
    /// - **A directory that is exactly as it once was.** A node cannot tell that from a crash at that moment, and only its peers may
    ///   notice. That includes an older journal, if its redb file has had no commit since then. If a peer notices, the node reports
    ///   damage and stops voting.
    /// - **Large files and other engines, at the start.** A start checks the pages of the log, and those of other redb files up to
    ///   256 MiB. For larger ones, fjall and sled, the check in the background covers records, indexes and the roster, but not
    ///   sessions, request ids or changes for watches.
    /// - **Damage under the cache of sled**, under the page cache of macOS or Windows, or under that of a hypervisor or ZFS, until
    ///   the page is read from the disk again. The checks do detect damage under the caches of redb, fjall and Linux.
    /// - **Some damage until the next start**: changed bytes in the log, `node`, `identity.key` or `changes.redb`; a deleted
    ///   `changes.redb`; fjall's journal and its list of tables; a file of sled other than `db`; and on Windows, a replaced file.
    /// - **Some damaged eventually consistent records can still spread.** The times of plain fields and the vectors have no
    ///   checksum. A device does not check its uploads. An update of a damaged record is a new, valid write. The checksum of the rows
    ///   covers records and indexes, but not their timestamps or contributions. So the background check, a backup and the check
    ///   before an audit miss damage to those.
    /// - **An `eventual.redb` that was copied after the last start**. In a private network, a missing or older file looks like that
    ///   of a node that was offline. The node fetches what the others have.
    pub damage: Vec<String>,
    /// The nodes that run, but [do not take part in writes](crate::docs::monitoring#stalls), each with the cause. Includes those that
    /// the voters report to this node. Empty on a client.
    pub stalls: Vec<Stall>,
    /// The memory budget and its use. On a client, it is that of the client.
    pub memory: MemoryStatus,
    /// The [scheduled backups](crate::Start::backups) of this node. `None` without that option, and on a client.
    #[cfg(feature = "paxos")]
    pub backups: Option<BackupStatus>,
    /// The leader; `None` if this node follows none. Writes then wait.
    pub leader: Option<PeerId>,
    /// The voters, in the order in which the cluster numbers them, and then the learners. A new voter is a learner until
    /// it has its vote. Clients are not listed.
    pub members: Vec<MemberStatus>,
    /// How often the list of voters has changed.
    pub epoch: u64,
    /// The protocol level of the cluster: the rules under which its log is applied. A directory of an earlier release gets the level of
    /// this one as soon as the cluster has a leader. In a private network, it is the level of this program.
    ///
    /// The guide [Upgrades](crate::docs::rollouts) has the procedure.
    pub protocol_level: u8,
    /// The addresses on which this node listens: public ones first, bridges of containers last. Empty on a client.
    pub listen_addresses: Vec<Multiaddr>,
    /// The nodes to which this node or client is connected, or tries to connect. Each entry says whether the connection is direct,
    /// and what went wrong at each address.
    ///
    /// ```no_run
    /// use netabase::{Netabase, Schema};
    ///
    /// async fn print_connections<S: Schema>(db: &Netabase<S>) -> netabase::Result<()> {
    ///     for connection in db.status().await?.connections {
    ///         match connection.route {
    ///             Some(route) => println!("{}: {route}", connection.peer_id), // "direct" or "relayed"
    ///             None => println!("{}: not connected", connection.peer_id),
    ///         }
    ///         for error in connection.errors {
    ///             println!("  {}: {}", error.address, error.cause);
    ///         }
    ///     }
    ///     Ok(())
    /// }
    /// ```
    pub connections: Vec<PeerConnection>,
    /// The full addresses of this node in the distributed hash table, for `Discovery::global` on other nodes. Empty on a
    /// client, and without that option.
    pub dht_addresses: Vec<Multiaddr>,
    /// The number of other nodes of the distributed hash table that this node knows. In a large one, it knows only some. 0 on
    /// a client, and without `Discovery::global`.
    pub dht_nodes: usize,
    /// Whether the distributed hash table has the current version of all records with `#[netabase(publish)]` that this node
    /// has to publish. The nodes of a cluster share this task, so all records are there when every node returns `true`.
    /// A node checks regularly that the table has not lost them: every 4 seconds per node that it knows, and at least every 5 minutes.
    pub published: bool,
    /// The last round that is applied here. Local reads return all writes up to this round.
    pub applied_round: u64,
    /// The number of rounds that this node lacks. While others write, a few are normal. `None` if there is no leader,
    /// since the number is then unknown.
    pub lag: Option<u64>,
    /// The last round in the synced store. Later rounds are in the log.
    pub durable_round: u64,
    /// The number of refusals to peers since this node started. All zero on a client.
    pub refused: Refused,
    /// How often the consensus engine was restarted from its log since the node started. More than a few restarts
    /// indicate a fault.
    pub paxos_restarts: u64,
    /// The result of [`Start::recover_alone`](crate::Start::recover_alone), if this node founded its cluster that
    /// way. Only this node reports it, for as long as its directory exists.
    #[cfg(feature = "paxos")]
    pub recovery: Option<Recovery>,
    /// The last round at which the voters held different records without a majority for any version, so that it is
    /// unknown which are right. `None` if that never happened. If a majority agrees, a node with other records stops
    /// instead, with [`Error::Quarantined`](crate::Error::Quarantined).
    pub differs: Option<u64>,
    /// The nodes with which this node exchanges eventually consistent records. Empty if the schema has none, and on a
    /// client.
    pub peers: Vec<PeerStatus>,
    /// The number of eventually consistent records that a program with other record types or versions has written. This
    /// node stores them and sends them to others, but cannot read them until it runs such a program. Always 0 on a client.
    pub unread_records: u64,
    /// The result of [`Netabase::sync_progress`](crate::Netabase::sync_progress). On a client, it is about its own copy.
    pub sync_progress: Option<SyncProgress>,
    /// The record types of this program, sorted by name, each with its version. See
    /// [upgrades](crate::NetabaseSchema#versions).
    pub records: Vec<RecordStatus>,
    /// The [migration steps](crate::Migrations) of this program, in their order. Empty on a client.
    pub migrations: Vec<MigrationStatus>,
}

impl Status {
    /// Returns a status with these values, and no others.
    fn empty(peer_id: PeerId, cluster: ClusterId, role: Role, level: u8, memory: &Memory) -> Self {
        Status {
            peer_id,
            cluster: cluster.to_string(),
            role,
            failure: None,
            damage: Vec::new(),
            stalls: Vec::new(),
            memory: MemoryStatus::of(memory),
            #[cfg(feature = "paxos")]
            backups: None,
            leader: None,
            members: Vec::new(),
            epoch: 0,
            protocol_level: level,
            listen_addresses: Vec::new(),
            connections: Vec::new(),
            dht_addresses: Vec::new(),
            dht_nodes: 0,
            published: false,
            applied_round: 0,
            lag: None,
            durable_round: 0,
            refused: Refused::default(),
            paxos_restarts: 0,
            #[cfg(feature = "paxos")]
            recovery: None,
            differs: None,
            peers: Vec::new(),
            unread_records: 0,
            sync_progress: None,
            records: Vec::new(),
            migrations: Vec::new(),
        }
    }

    /// Returns the members that vote.
    pub fn voters(&self) -> impl Iterator<Item = &MemberStatus> {
        self.members.iter().filter(|member| member.role == Role::Voter)
    }
}

/// The version in which a record type is written, and why it is not the newest one.
///
/// To upgrade, restart one member after the other with the new program. While some member cannot read the new version,
/// the cluster writes the old one, and you can roll back. After that, it writes the new version, refuses old programs,
/// and converts the stored records in the background.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize)]
#[non_exhaustive]
pub struct RecordStatus {
    /// The stored name of the record type.
    pub name: String,
    /// The newest version that this program knows.
    pub newest: u8,
    /// The version that the cluster writes. `None` if some member does not know the record type, so it cannot be
    /// written yet, and after the records of a retired type were removed.
    pub active: Option<u8>,
    /// The oldest version of the stored records. Equal to `active` when all are converted. `None` on a client.
    pub oldest: Option<u8>,
    /// The members that cannot read the newest version, or that still use a retired type. Empty on a client.
    pub missing: Vec<PeerId>,
    /// The number of records that cannot be converted, and for the first one its key, the cause and the remedy. The
    /// cluster tries again as soon as that record is corrected, and every 30 seconds. `None` if there are none, while it
    /// tries, and on a client.
    ///
    /// For an [eventually consistent type](crate::docs::old_apps#stuck-records), it counts up to 1,000.
    ///
    /// | Call | With such a record |
    /// | --- | --- |
    /// | `get_record`, `update_record` | fail with `Error::Codec`. A node tells an authenticated user that there is no record |
    /// | `check_upgrade`, `finish_upgrade` | fail with `Error::ConversionStuck` if that node has it. The old program can still read it |
    /// | `insert_record` | fails with `Error::AlreadyExists` |
    /// | `netabase export` | fails at its end, and names it |
    pub stuck: Option<(u64, String)>,
}

/// The progress of a [migration step](crate::Migrations).
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize)]
#[non_exhaustive]
pub struct MigrationStatus {
    /// The name of the step.
    pub name: String,
    /// The stored name of the record type that it visits. Empty for a step that runs once.
    pub source: String,
    /// How far it is.
    pub state: MigrationState,
    /// The number of records that it has visited. 0 once it is done.
    pub visited_records: u64,
    /// The current number of records of its source. 0 once it is done.
    pub records: u64,
    /// The members whose program lacks this pending step.
    pub missing: Vec<PeerId>,
    /// The key and the cause, if it has failed.
    pub failure: Option<String>,
}

/// The state of a [migration step](crate::Migrations).
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize)]
#[non_exhaustive]
pub enum MigrationState {
    /// It waits for other members, the switch, or an earlier step.
    Waiting,
    /// The leader runs it.
    Running,
    /// Its last attempt or rehearsal has failed. The leader tries again after 30 seconds, or after ten times as long as a rehearsal took.
    Failed,
    /// It has visited all records, or the database was created with it.
    Done,
}

/// The state of a member, as reported by this node.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize)]
#[non_exhaustive]
pub struct MemberStatus {
    /// The id of the member.
    pub peer_id: PeerId,
    /// The role of the member.
    pub role: Role,
    /// Whether this node is connected to the member. `true` for this node itself.
    pub connected: bool,
    /// The measured round trip to it, including the time in queues. `None` while it is not connected or not measured, and for this node itself.
    pub round_trip: Option<Duration>,
    /// The last round that the member reported to have applied. Members report to the leader only, so it is `None` on
    /// other nodes, except for the node itself.
    pub applied_round: Option<u64>,
}

/// A node with which this one exchanges eventually consistent records.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize)]
#[non_exhaustive]
pub struct PeerStatus {
    /// The id of the other node.
    pub peer_id: PeerId,
    /// Whether this node is connected to it.
    pub connected: bool,
    /// The measured round trip to it, including the time in queues. `None` while it is not connected or not measured.
    pub round_trip: Option<Duration>,
    /// The number of writes that this node has and the other one lacked when it last asked for them. A connected node
    /// asks within seconds of a write. `None` if it has not asked since this node started.
    pub missing_writes: Option<u64>,
}

/// Returns the voters, and then the other nodes as learners.
#[cfg(feature = "client")]
fn with_roles(voters: &[PeerId], nodes: &[PeerId]) -> Vec<(PeerId, Role)> {
    let learners = nodes.iter().filter(|node| !voters.contains(node)).map(|node| (*node, Role::Learner));
    voters.iter().map(|voter| (*voter, Role::Voter)).chain(learners).collect()
}

fn known(catalog: &Catalog) -> impl Iterator<Item = (RecordId, String, u8)> {
    let mut known: Vec<_> =
        catalog.records().map(|(record, vtable)| (record, vtable.name.to_owned(), vtable.version)).collect();
    known.sort_unstable_by(|one, other| one.1.cmp(&other.1));
    known.into_iter()
}
