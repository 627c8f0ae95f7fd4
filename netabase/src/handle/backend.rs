//! The untyped core under all handles. Typed calls, JSON, HTTP and the tools encode their records, and work out what an edit
//! has changed. They read and write only through these traits.
//!
//! ```text
//!                member   client   private node   stopped node
//! Backend          x        x           x              x         reads, through a `RecordSource`
//! Running          x        x           x                        the network, eventually consistent writes
//! InCluster        x        x                                    agreed writes, transactions
//! ```
//! Invariants:
//! - A read of records in this process goes directly to a view. It completes without waiting, unless it is a long one.
//! - Everything here works on bytes.

#[cfg(feature = "client")]
mod client;
#[cfg(feature = "client")]
pub(super) mod cluster;
pub(super) mod local;
#[cfg(feature = "paxos")]
mod member;
#[cfg(feature = "native")]
mod private_node;
mod reads;
#[cfg(feature = "tools")]
mod stopped_node;

use std::any::Any;
use std::fmt::Debug;
use std::sync::Arc;

use bytes::Bytes;
use futures::future::BoxFuture;

pub(super) use self::reads::{Reads, RecordSource};
use super::{Origin, Status};
use crate::cluster::Event;
use crate::command::{Applied, RequestId, Write};
use crate::error::{HandleKind, Result};
use crate::event::EventBus;
use crate::eventual::{Author, Basis, ExchangedRecords, RecordVersion, TextField, TextRead, TextSave, TextSaved};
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

    /// `None` for a copy outside the members: it has all that was read from it, and no read rules.
    #[cfg(feature = "json")]
    fn kept_stamps(&self, _: RecordId) -> Option<super::json::KeptStamps> {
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

    /// Makes a write to an eventually consistent record. Repetitions with the same request id count once in each copy.
    fn write_eventual(&self, request: Option<RequestId>, basis: Basis, write: Write) -> BoxFuture<'_, Result<Applied>> {
        Box::pin(write_to_copy(self, request, basis, write))
    }

    /// Reads a text for an editor, unless its record still has the version `last`.
    fn read_text(&self, field: TextField, last: Option<RecordVersion>) -> BoxFuture<'_, Result<TextRead>> {
        Box::pin(async move { self.exchanged("open_text")?.records.read_text(None, field, last).await })
    }

    /// Stores the edits of an editor.
    fn save_text(&self, request: Option<RequestId>, save: TextSave) -> BoxFuture<'_, Result<TextSaved>> {
        Box::pin(save_text_in_copy(self, request, save))
    }

    /// Returns the plain fields of an eventually consistent record, if a program with a later version has written them.
    fn later_fields(&self, record: RecordId, key: Bytes) -> BoxFuture<'_, Result<Option<Bytes>>> {
        Box::pin(later_fields_in_copy(self, record, key))
    }

    /// If this is a client with a copy of these records, waits until it has those of its member.
    fn sync_copy_of(&self, _: RecordId) -> BoxFuture<'_, Result<()>> {
        Box::pin(async { Ok(()) })
    }

    /// Fails if the rules for clients refuse the removal of an eventually consistent record that the plan selects.
    fn check_removable<'a>(&'a self, _: &'a Plan) -> BoxFuture<'a, Result<()>> {
        Box::pin(async { Ok(()) })
    }

    /// Removes those of these eventually consistent records that the plan still selects, and adds their number to `removed`.
    fn remove_selected<'a>(
        &'a self,
        plan: &'a Plan,
        vtable: &'a RecordVtable,
        keys: Vec<Bytes>,
        removed: &'a mut u64,
    ) -> BoxFuture<'a, Result<()>> {
        Box::pin(remove_from_copy(self, plan, vtable, keys, removed))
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

async fn write_to_copy(
    backend: &(impl Running + ?Sized),
    request: Option<RequestId>,
    basis: Basis,
    write: Write,
) -> Result<Applied> {
    let records = backend.exchanged("write")?.records;
    let outcome = records.write(Author::default(), request, basis, write).await?;
    outcome.map_err(|refusal| refusal.into_error(records.catalog()))
}

async fn save_text_in_copy(
    backend: &(impl Running + ?Sized),
    request: Option<RequestId>,
    save: TextSave,
) -> Result<TextSaved> {
    let records = backend.exchanged("open_text")?.records;
    records.save_text(None, request, save).await?.map_err(|refusal| refusal.into_error(records.catalog()))
}

async fn later_fields_in_copy(
    backend: &(impl Running + ?Sized),
    record: RecordId,
    key: Bytes,
) -> Result<Option<Bytes>> {
    backend.exchanged("take_record")?.records.later_fields(record, &key)
}

async fn remove_from_copy(
    backend: &(impl Running + ?Sized),
    plan: &Plan,
    vtable: &RecordVtable,
    keys: Vec<Bytes>,
    removed: &mut u64,
) -> Result<()> {
    let records = backend.exchanged("remove_records")?.records;
    *removed += records.remove_selected(None, plan.clone(), *vtable, keys).await?.number.unwrap_or(0);
    Ok(())
}
