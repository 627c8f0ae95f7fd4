//! The client server: serves handles that hold no data and work through this member.
//!
//! ```text
//! client ─▶ network ─▶ ClientServer (own thread) ─┬─▶ views, hub: reads, watches
//!                                                 ├─▶ leases: read snapshots, transactions
//!                                                 ├─▶ relay, read queue: as for this node's own requests
//!                                                 └─▶ this node's eventually consistent records
//! ```
//!
//! Invariants:
//! - No request of a client causes a panic, unbounded memory or a delay of the consensus.
//! - A peer that is no client of the cluster gets no information.
//! - A client gets and changes only the records that the rules of the application allow (`access.rs`).
//! - An answer is at least as new as what the client has already seen.
//! - Watches and writes keep no state here between two requests, so a client can continue at any other member. Only
//!   eventually consistent records belong to this member alone.
//!
//! The node starts the client server last, and stops it first. A program without nodes has only the messages and the limits.

pub(crate) mod message;
mod permission;
pub(crate) mod tool_message;

#[cfg(feature = "paxos")]
mod access;
#[cfg(feature = "paxos")]
mod backup;
#[cfg(feature = "paxos")]
mod cancel;
#[cfg(feature = "paxos")]
mod lease;
#[cfg(feature = "paxos")]
mod read;
#[cfg(feature = "paxos")]
mod serve;
#[cfg(feature = "paxos")]
mod submit;
#[cfg(all(test, feature = "paxos"))]
mod tests;
#[cfg(feature = "paxos")]
mod tools;
#[cfg(feature = "paxos")]
mod transact;
#[cfg(feature = "paxos")]
mod watch;
#[cfg(feature = "paxos")]
mod write;

pub(crate) use self::permission::Permission;
#[cfg(feature = "paxos")]
pub(crate) use self::{
    access::{Rules, User},
    serve::{ClientServer, ClientServerParts},
    tools::{ManagedNode, NodeSlot, WriteBackup},
};

/// The most bytes of rows or changes in one answer. The last of them may exceed it by any size.
pub(crate) const PAGE_BYTES: usize = crate::storage::PAGE_BYTES;
/// Returns the largest frame of channel `Client`, given the largest value of a record. The largest messages are a change
/// with both values of a record after other changes, and a batch of commands whose last one fills an entry.
pub(crate) const fn frame_bytes_max(value_bytes_max: usize) -> usize {
    const HEADS_BYTES: usize = 1 << 20;
    2 * crate::command::entry_bytes_max(value_bytes_max) + PAGE_BYTES + HEADS_BYTES
}

/// The most leases of one client.
pub(crate) const LEASES_MAX: usize = 64;
/// The most writes to eventually consistent records that one client may have in progress.
pub(crate) const WRITES_MAX: usize = 64;
/// The most commands of one client that may be in progress at a member.
pub(crate) const COMMANDS_IN_PROGRESS_MAX: usize = 4_096;
/// The most unanswered requests of one client. The network has the same limit.
pub(crate) const REQUESTS_MAX: usize = 512;
