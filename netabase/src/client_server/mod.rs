//! The client server: serves the clients that work through this member.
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
//! - A client gets and changes only the records that the rules of the application allow (`access.rs`, `limited.rs`).
//! - An answer is at least as new as what the client has already seen.
//! - A client can continue its watches and writes at any other member. Only eventually consistent records belong to this member
//!   alone, and the earlier rights of a watch (`watch_table.rs`).
//!
//! The node starts the client server last, and stops it first. `cluster/client_message.rs` has the messages and the limits.

mod access;
mod authorize;
mod backup;
mod cancel;
mod greeting;
mod lease;
mod limited;
mod managed_node;
mod older_clients;
mod read;
mod recent_writes;
mod removal;
mod scope_limits;
mod scope_rule;
mod scopes;
mod serve;
mod submit;
#[cfg(test)]
mod tests;
mod tools;
mod transact;
mod transaction_run;
mod unseen_fields;
mod upgrading;
mod vtables;
mod watch;
mod watch_rights;
mod watch_table;
mod write;
mod write_rule;

pub(crate) use self::access::{Access, Rules, User};
pub(crate) use self::managed_node::{ManagedNode, NodeSlot, WriteBackup};
pub(crate) use self::removal::LargeRemovals;
pub use self::scope_limits::ScopeLimits;
pub(crate) use self::scope_rule::ScopeRule;
pub(crate) use self::serve::{ClientServer, ClientServerParts};
pub(crate) use self::write_rule::{RuleRecords, WriteRule};
#[cfg(feature = "http")]
pub(crate) use self::{
    limited::{readable_count, readable_rows},
    serve::CATCH_UP_TIMEOUT,
    watch_rights::{Selection, WatchRights},
};
