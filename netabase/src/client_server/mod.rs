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
//! - A client gets and changes only the records that the rules of the application allow (the module `rights`).
//! - An answer is at least as new as what the client has already seen.
//! - A client can continue its watches and writes at any other member. Only eventually consistent records belong to this member
//!   alone, and the earlier rights of a watch (`watch_table.rs`).
//!
//! The node starts the client server last, and stops it first. `cluster/client_message.rs` has the messages and the limits.

mod authorize;
mod backup;
mod cancel;
mod client;
mod greeting;
mod in_use;
mod lease;
mod logins;
mod managed_node;
mod older_clients;
mod parts;
mod quota;
mod read;
mod recent_writes;
mod replica_status;
mod scopes;
mod serve;
mod submission;
mod submit;
#[cfg(test)]
mod tests;
mod tools;
mod transact;
mod transaction_run;
mod undo;
mod upgrading;
mod vtables;
mod watch;
mod watch_table;
mod write;

pub(crate) use self::managed_node::{ManagedNode, NodeSlot, Spool, WriteBackup};
#[cfg(feature = "http")]
pub(crate) use self::parts::CATCH_UP_TIMEOUT;
pub(crate) use self::parts::ClientServerParts;
pub(crate) use self::replica_status::ReplicaStatus;
pub(crate) use self::serve::ClientServer;
