//! The handle: how a program uses a running node, or a cluster to which it is connected as a client.
//!
//! ```text
//! Netabase<S> ── types to bytes ─▶ Origin ─┬─ reads ─▶ a view of the local records, or the node of a client
//!                                          ├─ writes ─▶ Submitter ─▶ log
//!                                          └─ eventually consistent writes ─▶ the local copy, or the node of a client
//! ```
//!
//! `backend.rs` has the traits behind an `Origin`.
//!
//! Invariants:
//! - A write returns after it is applied where the handle reads, so a handle always reads its own writes.
//! - A local read on a node completes without waiting.
//! - Methods that are generic over a record type return [`Answer`] instead of being `async`. The compiler then reports
//!   an unmet bound once instead of twice.

mod answer;
pub(crate) mod backend;
mod bulk;
mod bulk_update;
mod change;
mod content_hash;
mod create;
mod editor;
mod encode;
mod events;
mod import;
#[cfg(feature = "json")]
mod json;
mod live;
mod moves;
mod origin;
mod pipeline;
mod placeholder;
mod read;
mod refused;
mod removal;
mod save;
mod save_changes;
mod status;
mod stream;
mod trash;
mod typed;
mod undo;
mod undo_step;
mod watch;
mod write;

#[cfg(feature = "client")]
mod agreed_write;
#[cfg(feature = "client")]
mod connect;
#[cfg(feature = "client")]
mod copy;
#[cfg(feature = "client")]
mod idempotent;
#[cfg(feature = "client")]
mod linearizable;
#[cfg(feature = "client")]
mod login;
#[cfg(feature = "client")]
mod request;
#[cfg(feature = "client")]
mod scopes;
#[cfg(feature = "client")]
mod stale;
#[cfg(feature = "client")]
mod stored_result;
#[cfg(feature = "client")]
mod transaction;
#[cfg(feature = "client")]
mod tx;
#[cfg(feature = "client")]
mod updates;

#[cfg(feature = "native")]
mod audit;
#[cfg(feature = "discovery")]
mod discover;
#[cfg(feature = "native")]
mod node_network;
#[cfg(feature = "dht")]
mod published;
#[cfg(feature = "native")]
mod start;

#[cfg(feature = "paxos")]
mod backup;
#[cfg(feature = "paxos")]
mod client_rules;
#[cfg(all(test, feature = "paxos"))]
mod expiry;
#[cfg(feature = "paxos")]
mod member;
#[cfg(feature = "metrics")]
mod metrics;
#[cfg(feature = "paxos")]
mod state_hash;
#[cfg(feature = "paxos")]
mod upgrade;

use std::marker::PhantomData;
#[cfg(feature = "paxos")]
use std::sync::Arc;

use libp2p::PeerId;

pub use self::answer::Answer;
pub use self::change::{Change, Cursor};
pub use self::content_hash::ContentHash;
use self::editor::OpenEditors;
pub use self::editor::{TextEditor, TextEvent};
pub use self::events::Events;
#[cfg(feature = "tools")]
pub use self::json::CheckedRecord;
#[cfg(all(feature = "json", target_family = "wasm"))]
pub use self::json::JsonLiveEdits;
#[cfg(all(feature = "json", any(target_family = "wasm", feature = "testing")))]
pub use self::json::PageSave;
#[cfg(feature = "http")]
pub(crate) use self::json::{Caller, CallerChanges, Condition, Operation, OperationKind, Rejection, Written};
#[cfg(feature = "json")]
pub use self::json::{
    JsonChange, JsonChanges, JsonEntry, JsonIndex, JsonLive, JsonQuery, JsonRecords, JsonTotals, JsonType, JsonWrite,
    typescript,
};
pub use self::live::Live;
pub(crate) use self::origin::Origin;
#[cfg(feature = "dht")]
pub use self::published::PublishedRecords;
pub use self::refused::RefusedWrite;
pub use self::status::{
    MemberStatus, MemoryPart, MemoryStatus, MigrationState, MigrationStatus, PeerStatus, RecordStatus, Status,
};
pub use self::stream::Records;
pub use self::undo::RemovedRecord;
pub use self::undo_step::UndoStep;
pub use self::watch::{Changes, Watch};
#[cfg(feature = "paxos")]
pub use self::{
    backup::Backup,
    client_rules::{AgreedRecords, ClientRules},
    state_hash::StateHash,
};
#[cfg(feature = "client")]
pub use self::{connect::Connect, idempotent::Idempotent, linearizable::Linearizable, scopes::ScopeStatus, tx::Tx};
#[cfg(feature = "native")]
pub use self::{node_network::NodeNetwork, start::Start};
#[cfg(feature = "paxos")]
use crate::backup::BackupEncryption;
use crate::error::Result;
pub(crate) use crate::read::{Page, PageToken, QueryPlan};
pub(crate) use crate::receipt::Receipt;
use crate::schema::Schema;

/// A handle to a running node, or to a cluster through a client.
///
/// A handle is cheap to clone, and all clones use the same node. The node stops when you call
/// [`shutdown`](Self::shutdown), or when the last clone is dropped.
///
/// ```
/// use netabase::prelude::*;
/// use serde::{Deserialize, Serialize};
///
/// #[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
/// struct Account {
///     #[netabase(key)]
///     id: u64,
///     #[netabase(index)]
///     city: String,
/// }
///
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> netabase::Result<()> {
/// # let directory = tempfile::tempdir().expect("a temporary directory");
/// let db = Netabase::<Account>::start().data_dir(directory.path()).await?;
/// db.put_record(Account { id: 7, city: "Paris".into() }).await?;
/// assert_eq!(db.query(Account::by_city("Paris")).await?.len(), 1);
/// db.shutdown().await
/// # }
/// ```
///
/// # Where to find what
///
/// [`start`](Self::start) returns the handle of a node, and [`connect`](Self::connect) that of a client.
/// [Ways to run Netabase](crate::docs::ways_to_run) compares the kinds of handles. On a handle that lacks a call, that call fails
/// with [`Error::InvalidCall`](crate::Error::InvalidCall), whose reason names the right kind.
///
/// ## On every handle
///
/// | Task | Methods |
/// | --- | --- |
/// | read by key | [`get_record`](Self::get_record), [`get_records`](Self::get_records) |
/// | read a query | [`query`](Self::query), [`first`](Self::first), [`page`](Self::page), [`stream`](Self::stream) |
/// | read records with those that they refer to | [`load`](Self::load) |
/// | count and sum | [`count`](Self::count), [`count_by`](Self::count_by), [`totals`](Self::totals), [`totals_by`](Self::totals_by) |
/// | check an index | [`explain`](Self::explain), [`wait_for_index`](Self::wait_for_index) |
/// | store a record | [`put_record`](Self::put_record), [`insert_record`](Self::insert_record), [`create_record`](Self::create_record) |
/// | change or remove a record | [`update_record`](Self::update_record), [`remove_record`](Self::remove_record) |
/// | write many records | [`put_records`](Self::put_records), [`create_records`](Self::create_records), [`update_records`](Self::update_records), [`remove_records`](Self::remove_records) |
/// | edit [`Eventual`](crate::Eventual) records | [`open_text`](Self::open_text), [`save_changes`](Self::save_changes), [`import_records`](Self::import_records) |
/// | give one of those another key | [`move_record`](Self::move_record) |
/// | bring a removed one back | [`trash`](Self::trash), [`restore_from_trash`](Self::restore_from_trash), [`take_record`](Self::take_record), [`restore_record`](Self::restore_record) |
/// | undo a user's click, except on a client without a copy | [`undo_step`](Self::undo_step) |
/// | follow changes | [`watch`](Self::watch), [`live`](Self::live) |
/// | work without the Rust types | `json` and `inspector`, with the cargo features `json` and `tools` |
/// | observe and stop the handle | [`status`](Self::status), [`events`](Self::events), [`failure`](Self::failure), [`sync_progress`](Self::sync_progress), [`peer_id`](Self::peer_id), [`shutdown`](Self::shutdown) |
///
/// ## In a cluster, on a node or a client
///
/// | Task | Methods |
/// | --- | --- |
/// | change several records at once | [`transaction`](Self::transaction), [`try_transaction`](Self::try_transaction) |
/// | read the latest writes of all nodes | [`linearizable`](Self::linearizable), [`caught_up`](Self::caught_up) |
/// | read without a majority | [`stale`](Self::stale) |
/// | repeat a write safely | [`request_id`](Self::request_id) |
/// | take locks and numbers | `lock`, `try_lock` and `next_ids`, with the cargo feature `coordination` |
/// | compare the replicated data | [`state_hash`](Self::state_hash) |
///
/// ## On a node
///
/// | Task | Methods | Also in a private network |
/// | --- | --- | --- |
/// | manage the members | [`invite`](Self::invite), [`shared_invite`](Self::shared_invite), [`revoke`](Self::revoke), [`remove_member`](Self::remove_member), [`move_leader`](Self::move_leader) | no |
/// | upgrade the schema | [`upgrade_plan`](Self::upgrade_plan), [`check_upgrade`](Self::check_upgrade), [`finish_upgrade`](Self::finish_upgrade), [`wait_for_migrations`](Self::wait_for_migrations) | no |
/// | erase removed records | [`forget_history`](Self::forget_history) | no |
/// | monitor it | `metrics`, with that cargo feature | no |
/// | back it up | [`backup`](Self::backup), [`backup_to`](Self::backup_to) | yes |
/// | manage its connections | [`network`](Self::network) | yes |
/// | check its eventually consistent records | [`audit`](Self::audit), [`content_hash`](Self::content_hash) | yes |
/// | publish in the DHT | `publisher_id`, `start_providing` and `stop_providing`, with the cargo feature `dht` | yes |
///
/// With that feature, `published_by` and `providers` read the DHT, also on a client.
///
/// ## On a client
///
/// | Task | Methods | The client needs |
/// | --- | --- | --- |
/// | renew its login | [`set_token`](Self::set_token) | nothing |
/// | replace its invite | [`set_invite`](Self::set_invite) | a shared invite or a copy |
/// | follow the sync | [`synced`](Self::synced), [`sync_status`](Self::sync_status), [`sync_status_after`](Self::sync_status_after) | a copy |
/// | pause the sync | [`pause_sync`](Self::pause_sync), [`resume_sync`](Self::resume_sync) | a copy |
/// | check its copy | [`audit`](Self::audit), [`content_hash`](Self::content_hash) | a full copy |
/// | choose its scopes | [`subscribe`](Self::subscribe), [`unsubscribe`](Self::unsubscribe), [`scopes`](Self::scopes) | to be a device |
/// | handle refused writes | [`refused_writes`](Self::refused_writes), [`retry_refused_write`](Self::retry_refused_write), [`dismiss_refused_write`](Self::dismiss_refused_write) | to be a device |
///
/// ## Without a handle
///
/// [`restore`](Self::restore) and [`restore_with`](Self::restore_with) create a data
/// directory from a backup. [`erase_copy`](Self::erase_copy) deletes the copy of a client.
///
/// # Which writes a read returns
///
/// A read on a node uses the node's own copy and sends nothing. It returns everything that this handle wrote, and each write of
/// other nodes that is older than a few seconds. A node that is cut off for longer fails its reads, except [`stale`](Self::stale) ones.
/// [`linearizable`](Self::linearizable) reads miss nothing, and cost a round trip.
pub struct Netabase<S: Schema> {
    pub(crate) origin: Origin,
    /// How far this node has published its records in the DHT. `None` if it does not publish any.
    #[cfg(feature = "dht")]
    publishing: Option<published::Progress>,
    editors: OpenEditors,
    /// `None` if this node writes no backups, since its files are encrypted.
    #[cfg(feature = "paxos")]
    backup_encryption: Option<Arc<BackupEncryption>>,
    schema: PhantomData<fn() -> S>,
}

impl<S: Schema> Clone for Netabase<S> {
    fn clone(&self) -> Self {
        Netabase {
            #[cfg(feature = "dht")]
            publishing: self.publishing.clone(),
            origin: self.origin.clone(),
            editors: self.editors.clone(),
            #[cfg(feature = "paxos")]
            backup_encryption: self.backup_encryption.clone(),
            schema: PhantomData,
        }
    }
}

impl<S: Schema> std::fmt::Debug for Netabase<S> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Netabase").field("peer_id", &self.peer_id()).finish_non_exhaustive()
    }
}

impl<S: Schema> Netabase<S> {
    pub(crate) fn of(origin: impl Into<Origin>) -> Self {
        Netabase {
            origin: origin.into(),
            #[cfg(feature = "dht")]
            publishing: None,
            editors: OpenEditors::default(),
            #[cfg(feature = "paxos")]
            backup_encryption: Some(Arc::default()),
            schema: PhantomData,
        }
    }

    /// Returns the id of this node or client. It is derived from the key pair, so it stays the same as long as the key
    /// does.
    #[must_use]
    pub fn peer_id(&self) -> PeerId {
        self.origin.network().peer_id()
    }

    /// Writes everything to disk and stops the node, or disconnects the client. All clones of this handle stop working.
    ///
    /// [Editors](Self::open_text) save their edits first. Then new writes are refused. Writes in progress get up to half a second. In this time, a leader hands its
    /// leadership over to another node, so that writes elsewhere continue almost without a pause. Before that, a node that
    /// publishes records gets up to three seconds to send the last changes to the DHT. So does a running scheduled backup.
    /// A transaction whose closure still runs returns [`Error::ShutDown`](crate::Error::ShutDown).
    ///
    /// ```
    /// # use netabase::prelude::*;
    /// # use serde::{Deserialize, Serialize};
    /// # #[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
    /// # struct Account { #[netabase(key)] id: u64 }
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> netabase::Result<()> {
    /// # let directory = tempfile::tempdir().expect("a temporary directory");
    /// # let db = Netabase::<Account>::start().data_dir(directory.path()).await?;
    /// let clone = db.clone();
    /// db.shutdown().await?;
    /// assert!(matches!(clone.put_record(Account { id: 7 }).await, Err(Error::ShutDown)));
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Cancel safety
    /// Once the future was polled, a task completes the shutdown, also if you drop the future.
    ///
    /// # Errors
    /// No acknowledged write is lost, whatever the error:
    /// - [`Error::Storage`](crate::Error::Storage) if the node had failed, or could not write its last rows. They are
    ///   in the log, from which the next start applies them.
    /// - [`Error::Removed`](crate::Error::Removed) if the node had stopped because it was removed from the cluster. The
    ///   same applies to [`Error::Quarantined`](crate::Error::Quarantined),
    ///   [`Error::Superseded`](crate::Error::Superseded) and [`Error::SchemaMismatch`](crate::Error::SchemaMismatch).
    /// - That of [`TextEditor::saved`] if an editor could not save its last edits.
    pub async fn shutdown(self) -> Result<()> {
        shut_down(
            self.origin,
            self.editors,
            #[cfg(feature = "dht")]
            self.publishing,
        )
        .await
    }
}

/// The box of the answer keeps the code of the task in this crate.
fn shut_down(
    origin: Origin,
    editors: OpenEditors,
    #[cfg(feature = "dht")] publishing: Option<published::Progress>,
) -> Answer<()> {
    // In a task, so that the files are also closed if the caller is cancelled.
    let task = crate::tasks::spawn(async move {
        let saved = editors.saved().await;
        #[cfg(feature = "dht")]
        if let Some(publishing) = &publishing {
            publishing.finish_changes().await;
        }
        #[cfg(feature = "dht")]
        if let Some(dht) = origin.network().dht() {
            dht.close().await;
        }
        origin.shut_down().await.and(saved)
    });
    Answer::pending(async move { task.await.unwrap_or(Err(crate::Error::ShutDown)) })
}
