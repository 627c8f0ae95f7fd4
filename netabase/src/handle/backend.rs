//! The untyped core under all handles. Typed calls, JSON, HTTP and the tools encode their records, and work out what an edit
//! has changed. They read and write only through these traits.
//!
//! ```text
//!                member   client   private node   stopped node
//! Backend          x        x           x              x         reads, through a `RecordSource`
//! Running          x        x           x                        the network, the eventually consistent copy
//! InCluster        x        x                                    agreed writes, transactions
//! ```
//! Invariants:
//! - A read of records in this process goes directly to a view. It completes without waiting, unless it is a long one, or
//!   the node is not fresh (`consensus/reads/freshness.rs`).
//! - Everything here works on bytes.

#[cfg(feature = "client")]
mod client;
#[cfg(feature = "client")]
pub(super) mod cluster;
mod eventual;
pub(super) mod local;
#[cfg(feature = "paxos")]
mod member;
mod outages;
#[cfg(feature = "native")]
mod private_node;
mod reads;
#[cfg(feature = "tools")]
mod stopped_node;

use std::any::Any;
use std::fmt::Debug;
use std::sync::Arc;

use futures::future::BoxFuture;

pub(super) use self::reads::{Reads, RecordSource};
use super::{Origin, Status};
use crate::cluster::Event;
use crate::error::{HandleKind, Result};
use crate::event::EventBus;
use crate::eventual::ExchangedRecords;
use crate::memory::Memory;
use crate::network::Network;
use crate::schema::{Plan, RecordId, RecordVtable};

/// A node or a client whose records can be read.
pub(crate) trait Backend: Any + Debug + Send + Sync {
    /// Returns where the records of this type are read.
    fn records(&self, vtable: &RecordVtable) -> &dyn RecordSource;

    /// Returns the version in which records of this type are written. `None` if they cannot be written yet.
    fn active(&self, record: RecordId) -> Result<Option<u8>>;

    /// Returns the version in which reads return the records of an eventually consistent type. Each copy has that of its program.
    #[cfg(feature = "json")]
    fn version_of_copy(&self, _: RecordId, ours: &RecordVtable) -> Option<u8> {
        Some(ours.version)
    }

    /// Returns the same backend with reads that need no majority. `None` if they never do.
    #[cfg(feature = "client")]
    fn stale(&self) -> Option<Origin> {
        None
    }

    /// Returns the running node or client, which `call` needs.
    #[cfg_attr(not(feature = "json"), allow(dead_code, reason = "a typed handle always has one"))]
    fn running(self: Arc<Self>, call: &'static str) -> Result<Origin>;
}

/// A backend with a network.
pub(crate) trait Running: Backend {
    /// Returns the main network.
    fn network(&self) -> Network;

    fn event_bus(&self) -> &EventBus<Event>;

    fn record_bytes_max(&self) -> usize;

    fn memory(&self) -> &Memory;

    /// Returns the eventually consistent records in this process, and their exchange with other nodes. Fails on a client without
    /// a copy, which cannot do what `call` does.
    fn exchanged(&self, call: &'static str) -> Result<ExchangedRecords>;

    fn status(&self) -> BoxFuture<'_, Result<Status>>;

    /// Stops the node, or disconnects the client.
    fn shut_down(&self) -> BoxFuture<'_, Result<()>>;

    /// Returns the hash of the token, if this is a client.
    fn token_hash(&self) -> Option<[u8; 32]> {
        None
    }

    fn is_client(&self) -> bool {
        false
    }

    /// If this is a client with a copy of these records, waits until it has those of its member.
    fn sync_copy_of(&self, _: RecordId) -> BoxFuture<'_, Result<()>> {
        Box::pin(async { Ok(()) })
    }

    /// Fails if the rules for clients refuse the removal of an eventually consistent record that the plan selects.
    fn check_removable<'a>(&'a self, _: &'a Plan) -> BoxFuture<'a, Result<()>> {
        Box::pin(async { Ok(()) })
    }

    /// Fails on a node of a private network, which cannot do what `call` does.
    #[cfg(feature = "client")]
    fn in_cluster(&self, call: &'static str) -> Result<&dyn cluster::InCluster> {
        Err(HandleKind::InCluster.needed_by(call))
    }

    /// Returns the key pair with which all members of the network sign what they publish. Fails with `NoQuorum` while the members
    /// have yet to agree on it.
    #[cfg(feature = "dht")]
    fn publisher(&self) -> Result<&crate::network::Publisher> {
        Err(HandleKind::Node.needed_by("publisher_id"))
    }
}

impl dyn Backend {
    /// Returns the backend if it is a `B`, for calls that only one kind of backend has.
    pub(crate) fn downcast<B: Backend>(&self) -> Option<&B> {
        (self as &dyn Any).downcast_ref()
    }
}
