//! Eventually consistent records: each node stores its writes at once, and the nodes exchange them afterwards.
//!
//! ```text
//! handle ── writes ─▶ Committer (thread) ─▶ LocalCopy ─▶ eventual.redb ─▶ views, hub: reads, watches
//!                         ▲          └─ own writes ─▶ Exchange (thread) ── pushes ─▶ other nodes
//!                         └─ writes of other nodes ─── Exchange ◀─ pushes, pages ─── other nodes
//! ```
//! A *writer* is one start of a node. It numbers its writes: these are its *sequences*. The *vector* of a node says for
//! each writer up to which sequence the node has every write, or a later one to the same key.
//!
//! The write that removes a record is its *tombstone*. Each node drops it after 30 days. From then on, a node that lacks the
//! removal finds out in a *complete* session, in which the sender names all its rows (`local_copy/replication/fetch.rs`).
//!
//! If a disk loses a row, the vector still covers it. An *audit* compares the rows of two nodes, and restores it (`audit.rs`).
//!
//! A *device* stores only some scopes of the records, and the members check its writes (`scopes.rs`).
//!
//! Invariants:
//! - A write is on disk before its call returns, and before another node sees it.
//! - All nodes end with the same write to a key, in whatever order they arrive (`local_copy/precedence.rs`).
//! - A node adopts the vector of another one only after it has stored all rows that the vector covers.
//! - Nothing that a peer sends causes a panic, and a refused row changes nothing.
//! - Whether a row is refused does not depend on the record types of the program (`local_copy/versions/unread.rs`).
//!
//! `tests/tests/simulation/sync_model.rs` checks a separate model of the protocol, with three peers and up to three writes. The
//! model has no scopes, checkpoints, audits or merged fields.

mod adopt;
mod audit;
mod basis;
mod checkpoint;
mod committer;
mod content_hash;
mod copy_status;
mod current_version;
mod downloaded;
mod events;
mod exchange;
mod fetch_error;
mod fetch_vectors;
mod fetcher;
mod field_times;
mod forms;
mod full_copy;
#[cfg(feature = "testing")]
pub mod fuzz;
mod gossip;
mod layout;
mod local_copy;
mod message;
mod patches;
mod peers;
mod progress;
mod pushes;
mod pushing;
mod retired;
mod round_trips;
mod row;
mod schemas;
mod scopes;
mod session;
mod sketch;
mod store;
mod sync_goal;
#[cfg(test)]
mod tests;
mod texts;
mod upgrades;
mod write_pauses;
mod write_refusal;

pub use self::adopt::adopt_records;
pub use self::audit::Audit;
pub use self::basis::{Basis, RecordFacts, RecordIdentity};
pub use self::committer::{Author, EventualRecords, UndoLog};
pub use self::copy_status::CopyStatus;
pub use self::events::{SyncEvent, SyncEvents};
pub use self::local_copy::{
    MERGED_BYTES_MAX, REMOVAL_KEYS_MAX, Rights, TrashPage, TrashQuery, TrashedRecord, UploadRules, UserRights,
    check_not_stuck, reset_pending_versions, stuck_reasons, stuck_records,
};
#[cfg(any(test, feature = "testing"))]
pub use self::local_copy::{keep_tombstones, lose_records};
pub use self::peers::{ClusterNodes, Peers};
pub use self::progress::SyncProgress;
pub use self::scopes::{Device, DeviceUser, MemberLink, Refused, ScopeAccess, ScopeId, ScopeState, serve_device};
pub use self::store::{EventualParts, EventualStore, ExchangedRecords, MESSAGE_BYTES_MAX, StopOnDrop};
pub use self::sync_goal::SyncGoal;
pub use self::texts::{RecordVersion, TextField, TextOutcome, TextRead, TextSave, TextSaved, TextStock};
pub use self::write_refusal::WriteRefusal;

/// The messages between a device and a member, for tests that play a device against a real cluster.
pub mod device_protocol {
    pub use super::row::{Content, Contribution, Generation, HybridTime, Row, Timestamp, Vector, WriterId};
    pub use super::scopes::{
        Answer, Decision, Known, ListChanges, Request, Slot, Standing, Upload, Wanted, WriterSecret,
    };
}
