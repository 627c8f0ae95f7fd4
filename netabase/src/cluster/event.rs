//! The events of a node or a client.

use libp2p::PeerId;

use crate::eventual::{SyncEvent, WriteRefusal};

/// Something that happened to this node or to its cluster, as this node sees it.
///
/// Read events with `db.events()`. The current state is in `db.status()`.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize)]
#[non_exhaustive]
pub enum Event {
    /// This node is connected to another one.
    Connected {
        /// The other node.
        peer: PeerId,
    },
    /// This node is no longer connected to another one.
    Disconnected {
        /// The other node.
        peer: PeerId,
    },
    /// The leader changed. While there is none, writes wait.
    LeaderChanged {
        /// The new leader; `None` if this node knows of none.
        leader: Option<PeerId>,
    },
    /// This node was elected leader.
    BecameLeader,
    /// This node is no longer the leader.
    LostLeadership,
    /// The list of voters changed.
    MembersChanged {
        /// The number of the new list (the epoch), counted from 0.
        epoch: u64,
        /// The new voters.
        voters: Vec<PeerId>,
    },
    /// This node no longer votes, because its consensus log was lost or is unreliable. It still receives all records.
    LostVote,
    /// This node votes again.
    GainedVote,
    /// This node lags: it has not applied the latest rounds yet, so local reads return old records.
    FellBehind {
        /// The number of missing rounds, as far as this node knows.
        rounds: u64,
    },
    /// This node no longer lags.
    CaughtUp {
        /// The round that it has reached.
        round: u64,
    },
    /// The voters hold different records, and no majority of them agrees, so it is unknown which are right. All voters
    /// continue. Compare them with [`Netabase::state_hash`](crate::Netabase::state_hash) or with data that you know to
    /// be right, and start the wrong ones with [`Start::rebuild`](crate::Start::rebuild).
    StatesDiffer {
        /// The round at which the difference was detected.
        round: u64,
    },
    /// A majority of the voters holds other records than this node, which therefore stops.
    /// [`Error::Quarantined`](crate::Error) says what to do.
    Quarantined {
        /// The round at which the difference was detected.
        round: u64,
    },
    /// This node cannot store a record of another node. It asks for it again until it can, and stores all other records.
    /// If the other program has changed a struct without a new version, this node takes none of its records. Reported once per
    /// minute at most.
    RecordsRefused {
        /// The node that sent the record.
        peer: PeerId,
        /// Why the record was refused, and what to do.
        reason: String,
    },
    /// This node had lost eventually consistent records, or its disk had damaged them. An [audit](crate::Netabase::audit) has
    /// restored them from another node. Check the disk of this one.
    RecordsRepaired {
        /// The node that still had the records.
        peer: PeerId,
        /// The number of restored records.
        records: u64,
    },
    /// This node or client is fetching many eventually consistent records. Reported four times per second at most, and at the
    /// end. [`SyncProgress`](crate::SyncProgress) has the details.
    SyncProgressed {
        /// The node or client that sends the records.
        peer: PeerId,
        /// The writes that have arrived. Equal to `total` at the end.
        done: u64,
        /// The writes that were missing.
        total: u64,
        /// The approximate size of the records that have arrived.
        bytes: u64,
    },
    /// This node refused peers that do not belong to its cluster or private network.
    StrangersRefused {
        /// The number of refusals since the node started.
        total: u64,
    },
    /// This client sends more requests per second than its member allows, so they have to wait. Raise
    /// `NetworkLimits::requests_per_second_max` on the nodes, or read more records with each call.
    SlowedDown {
        /// The number of delayed requests since the last such event.
        requests: u64,
    },
    /// The disk is nearly full. This node refuses new writes; everything else continues.
    DiskNearlyFull {
        /// The free space in bytes.
        free_bytes: u64,
    },
    /// The disk has free space again, and this node accepts writes.
    DiskHasRoom {
        /// The free space in bytes.
        free_bytes: u64,
    },
    /// The disk is full, so this node cannot make its votes durable. It neither votes nor applies anything until there
    /// is free space, and then continues by itself.
    DiskFull,
    /// The disk has free space again, and this node continues.
    DiskWritable,
    /// The node has failed and stopped. Its records can still be read. This is the last event.
    Failed {
        /// The cause, and the advice to the operator.
        reason: String,
    },
    /// The reader was too slow, so older events were dropped.
    Missed {
        /// The number of dropped events.
        events: u64,
    },
    /// The state of a scope of this device may have changed, or its number of unsent writes: read `db.scopes()`.
    ScopesChanged,
    /// This device has undone a write. `db.refused_writes()` has it, also after a restart.
    WriteRefused {
        /// The name of the record type.
        record: String,
        /// The cause.
        reason: WriteRefusal,
    },
    /// This node has found damage in its files. `Status::damage` also has what it found during its start.
    DamageFound {
        /// The problem, and the advice to the operator.
        reason: String,
    },
}

#[doc(hidden)]
impl From<SyncEvent> for Event {
    fn from(event: SyncEvent) -> Event {
        match event {
            SyncEvent::RecordsRefused { peer, reason } => Event::RecordsRefused { peer, reason },
            SyncEvent::RecordsRepaired { peer, records } => Event::RecordsRepaired { peer, records },
            SyncEvent::SyncProgressed { peer, done, total, bytes } => {
                Event::SyncProgressed { peer, done, total, bytes }
            }
            SyncEvent::ScopesChanged => Event::ScopesChanged,
            SyncEvent::WriteRefused { record, reason } => Event::WriteRefused { record, reason },
        }
    }
}
