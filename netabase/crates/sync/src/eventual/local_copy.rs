//! This node's copy of the eventually consistent records: applies its own writes and those of others.
//!
//! ```text
//! Batch ─┬─▶ Fetching: the session with a node ─────┐    ┌─▶ OwnWriters: numbers, times ─┐
//!        ├─▶ Subscriber: the scopes of a device ────┼────┼─▶ Merges: joins ──────────────┤
//!        └─▶ own writes, uploads, repair, cleanup ──┘    └───────────────────────────────┴─▶ Writes ─▶ CopyDraft
//! ```
//! Each type owns its state, and gets those to its right as arguments. The operations in the last line are functions without
//! state. [`Writes`] has the vector, the dropped tombstones, the folds and the declared scopes.
//!
//! Invariants:
//! - A row of another node changes the copy only if its timestamp is greater than that of the current write to the key, or
//!   if it wins for another reason (`local_copy/precedence.rs`). Only an audit replaces a damaged value of the same write.
//! - A key has one timestamp row and one write row, also after its record was removed: the tombstone. So a late write
//!   cannot bring the record back.
//! - If this node has received a write, and has neither that write nor a later one to its key, the record was removed and
//!   the tombstone was dropped. Otherwise the disk has lost the row, and an audit restores it (`local_copy/replication/repair.rs`).
//! - A write of this node has a greater timestamp than the write that it replaces, whatever the clocks say. So no row is
//!   refused here for its time.
//! - An author has one contribution to a record, that of its greatest sequence.
//! - Every write is stored and sent as its writer made it, also if this program cannot read it.

mod batch;
mod checksums;
mod device;
mod draft;
mod effect;
mod gap;
mod in_order;
#[cfg(any(test, feature = "testing"))]
mod lost;
mod merged;
mod moves;
mod own_writers;
mod own_writes;
mod parts;
mod precedence;
mod program;
mod removal;
mod replication;
mod requests;
mod rights;
mod scopes;
mod stored;
mod tombstones;
mod trash_pages;
mod undo;
mod versions;
mod writes;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

pub(super) use self::batch::Batch;
pub(super) use self::device::corrected_forms::FormCheck;
pub(super) use self::device::doubts::doubted_since_ms;
pub(super) use self::device::later_writes::rows_without_form;
pub(super) use self::device::recovery::Recovery;
pub(super) use self::device::refused::{check_retry, refused_after, to_store_again};
use self::device::subscriber::Subscriber;
pub(super) use self::device::subscription::{Subscription, subscriptions};
use self::draft::{CopyDraft, Rounds};
#[cfg(any(test, feature = "testing"))]
pub use self::lost::lose_records;
pub use self::merged::MERGED_BYTES_MAX;
use self::merged::{ChangedRecords, Merges};
pub(super) use self::merged::{record_version, returned_records};
pub(super) use self::moves::MoveSource;
use self::own_writers::OwnWriters;
use self::parts::Parts;
use self::program::Program;
pub use self::removal::REMOVAL_KEYS_MAX;
use self::replication::Fetching;
#[cfg(test)]
pub(super) use self::replication::RowOutcome;
pub(super) use self::replication::{
    LEVELS, PushOutcome, Received, RefusedRow, compare_sums, covered_rows, lacking_rows, load_dropped, load_vector,
    load_vector_and_rest, other_rows, page, range_sums, start_session,
};
pub use self::rights::{Rights, UserRights};
pub(crate) use self::scopes::CopyRole;
pub use self::scopes::UploadRules;
pub(super) use self::scopes::{scope_names, scope_page, scope_vector};
use self::stored::next_rows;
pub(super) use self::stored::{stored_contribution, stored_times};
#[cfg(any(test, feature = "testing"))]
pub use self::tombstones::keep_tombstones;
pub(super) use self::tombstones::tombstones_kept;
pub use self::trash_pages::{TrashPage, TrashQuery, TrashedRecord};
pub(super) use self::undo::Undoable;
pub(super) use self::versions::load_unread;
use self::versions::{
    Conversion, META_MARKED, apply_next_fates, begin_conversion, can_be_stuck, convert_rows, log_stuck,
    remove_index_rows, retry_next,
};
pub use self::versions::{check_not_stuck, reset_pending_versions, stuck_reasons, stuck_records};
use self::writes::Writes;
use super::layout;
use super::row::WriterId;
use super::scopes::ScopeId;
use crate::error::Result;
use crate::machine::{RoundSource, Versions, bind_schema};
use crate::memory::Memory;
use crate::network::ClusterId;
use crate::schema::Catalog;
use crate::storage::{
    Engine, Flush, FlushDone, PatchedEngine, ScratchFolder, Store, StoreError, View, Views, layout as store_layout,
};
use crate::{clock, entropy};

/// The maximum number of batches in a flush.
const FLUSH_BATCHES_MAX: u64 = 16;

/// The name of the meta row with the id of the copy.
const META_ID: &str = "copy";
/// The name of the meta row that exists once the stored records follow their fates.
const META_FATES: &str = "fates";

pub(super) struct LocalCopy {
    id: ClusterId,
    store: Store,
    /// The size of the batches in a flush. The last one may exceed it.
    flush_bytes_max: usize,
    program: Program,
    rounds: Rounds,
    writes: Writes,
    merges: Merges,
    own: OwnWriters,
    fetching: Fetching,
    subscriber: Subscriber,
}

impl LocalCopy {
    /// Opens the copy. It refuses larger records of other nodes than `record_bytes_max`.
    pub(super) fn open(engine: Arc<dyn Engine>, catalog: &Catalog, record_bytes_max: usize) -> Result<Self> {
        LocalCopy::open_as(WriterId::new(), engine, catalog, record_bytes_max)
    }

    /// Opens the copy for a writer that has written nothing yet.
    pub(super) fn open_as(
        writer: WriterId,
        engine: Arc<dyn Engine>,
        catalog: &Catalog,
        record_bytes_max: usize,
    ) -> Result<Self> {
        let engine = PatchedEngine::open(engine, layout::patched_prefixes(catalog)).map_err(StoreError::into_error)?;
        let mut store = Store::open(engine)?;
        // A retired type stays readable and writable here, until the cluster has agreed to remove it.
        let newest = catalog.records().map(|(record, vtable)| (record, vtable.version)).collect();
        versions::reset_corrected_conversions(&mut store, catalog)?;
        let stored_versions = bind_schema(&mut store, catalog, RoundSource::Eventual, &newest)?;

        let view = store.view();
        let id = match store.meta(META_ID)?.as_deref().and_then(|id| id.try_into().ok()) {
            Some(id) => ClusterId(id),
            None => {
                let id = ClusterId(entropy::bytes());
                store.set_meta(META_ID, Bytes::copy_from_slice(&id.0))?;
                id
            }
        };

        let mut copy = LocalCopy {
            id,
            flush_bytes_max: view.memory().budget().batch_bytes(),
            program: Program::new(catalog, record_bytes_max),
            rounds: Rounds::after(store.applied()),
            writes: Writes::load(&store, writer)?,
            merges: Merges::default(),
            own: OwnWriters::new(writer),
            fetching: Fetching::load(&view)?,
            subscriber: Subscriber::load(&view)?,
            store,
        };
        copy.convert(&stored_versions)?;
        copy.retry_stuck()?;
        copy.apply_fates()?;
        copy.drop_unused_rows()?;
        Ok(copy)
    }

    /// Some of these rows of 0.1.x have the values of removed records.
    fn drop_unused_rows(&mut self) -> Result<()> {
        for space in layout::UNUSED_SPACES {
            loop {
                let (rows, _) = next_rows(&self.store.view(), &[space], None)?;
                if rows.is_empty() {
                    break;
                }
                self.step(|parts| {
                    rows.into_iter().for_each(|(row_key, _)| parts.draft.set_row(row_key, None));
                    Ok(())
                })?;
            }
        }
        Ok(())
    }

    /// A copy of 0.1.3 has stored the fates of newer peers without applying them.
    fn apply_fates(&mut self) -> Result<()> {
        let has_merged_fields = self.program.catalog().records().any(|(_, vtable)| vtable.merged.is_some());
        if !has_merged_fields || self.store.meta(META_FATES)?.is_some() {
            return Ok(());
        }

        let mut after = None;
        while let Some(last) = self.step(|parts| apply_next_fates(&mut parts.draft, parts.writes, after.as_ref()))? {
            after = Some(last);
        }
        self.store.set_meta(META_FATES, Bytes::new())
    }

    /// Converts the record types whose stored version is not the one of this program.
    fn convert(&mut self, stored: &Versions) -> Result<()> {
        let conversion = Conversion::plan(&self.store.view(), self.program.catalog(), stored)?;
        if conversion.is_downgrade {
            // The stored changes have values that this program cannot read, so no watch may continue there.
            self.id = ClusterId(entropy::bytes());
            self.store.set_meta(META_ID, Bytes::copy_from_slice(&self.id.0))?;
        }

        for record in conversion.records {
            self.step(|parts| begin_conversion(&mut parts.draft, record))?;
            while self.step(|parts| remove_index_rows(&mut parts.draft, record))? {}

            let mut after = None;
            while let Some(last) = self.step(|parts| convert_rows(parts, record, after.as_ref()))? {
                after = Some(last);
            }

            let vtable = self.program.catalog().record(record);
            let versions = vtable.map(|vtable| Versions::value_of((vtable.version, vtable.version))).transpose()?;
            self.store.write_rows_at_open(vec![(store_layout::version_key(record), versions)])?;
        }
        Ok(())
    }

    /// Shows the stuck records that this program can convert, and logs the others.
    fn retry_stuck(&mut self) -> Result<()> {
        self.retry_keys(&layout::stuck_prefix())?;

        let versioned: Vec<_> = self.program.catalog().records().filter(|(_, vtable)| can_be_stuck(vtable)).collect();
        if !versioned.is_empty() && self.store.meta(META_MARKED)?.is_none() {
            for (record, _) in &versioned {
                self.retry_keys(&layout::timestamp_key(*record, &[]))?;
            }
            self.store.set_meta(META_MARKED, Bytes::from_static(&[1]))?;
        }

        versioned.into_iter().try_for_each(|(record, vtable)| log_stuck(&self.store.view(), record, vtable))
    }

    /// Retries the keys of the marks or the timestamp rows with this prefix.
    fn retry_keys(&mut self, prefix: &[u8]) -> Result<()> {
        let mut after = None;
        while let Some(last) = self.step(|parts| retry_next(&mut parts.draft, parts.writes, prefix, after.as_ref()))? {
            after = Some(last);
        }
        Ok(())
    }

    /// Makes a step of a conversion in a batch of its own, and makes that durable.
    fn step<T>(&mut self, step: impl FnOnce(&mut Parts<'_>) -> Result<T>) -> Result<T> {
        let mut batch = self.begin();
        let result = batch.convert(step)?;
        batch.install()?;
        self.flush()?;
        Ok(result)
    }

    /// Sets what this copy does for scopes. Without this call, it is a [`CopyRole::Peer`].
    pub(super) fn with_role(mut self, role: CopyRole) -> Self {
        self.writes.scopes_mut().set_role(role);
        self
    }

    /// Lets this copy drop deleted text for all others. A client may have no right to such writes.
    pub(super) fn drop_deleted_text(&mut self) {
        self.writes.track_changed_records(ChangedRecords::default());
    }

    /// Returns whether deleted text waits for the next pass of [`Batch::drop_old`].
    pub(super) fn take_due_text_pass(&mut self) -> bool {
        self.writes.changed_records().is_some_and(ChangedRecords::take_due_pass)
    }

    /// Returns the time until the next [`Batch::drop_rested_text`], if there may be work for it.
    pub(super) fn text_rest(&mut self) -> Option<Duration> {
        self.writes.changed_records().filter(|changed| changed.has_work()).map(|_| ChangedRecords::REST)
    }

    /// Moves the copy into the budget of its node or client.
    pub(super) fn with_memory(mut self, memory: &Memory, scratch_folder: Option<ScratchFolder>) -> Self {
        self.store.set_memory(memory, scratch_folder);
        self.flush_bytes_max = memory.budget().batch_bytes();
        self.merges.set_memory(memory);
        self.writes.scopes_mut().waiting_mut().set_memory(memory);
        self
    }

    /// Returns the random id of this copy.
    pub(super) fn id(&self) -> ClusterId {
        self.id
    }

    /// Returns the engine, to check its rows.
    pub(super) fn scrubbed(&self) -> std::sync::Weak<crate::storage::ScrubbedEngine> {
        self.store.scrubbed()
    }

    pub(super) fn views(&self) -> Views {
        self.store.views()
    }

    /// Returns the rows that a restart would find.
    pub(super) fn durable_view(&self) -> View {
        self.store.durable_view()
    }

    /// Returns whether this node is in a session in which it receives pages.
    pub(super) fn is_fetching(&self) -> bool {
        self.fetching.is_active()
    }

    /// Returns whether the next batches must finish a session, see [`Batch::finish_step`].
    pub(super) fn is_finishing(&self) -> bool {
        self.fetching.is_finishing()
    }

    /// Returns whether the next batches must remove the rows of a scope, see [`Batch::clear_step`].
    pub(super) fn is_clearing(&self) -> bool {
        self.subscriber.is_clearing()
    }

    /// Returns the scopes that may have new durable writes since the last call.
    pub(super) fn take_changed_scopes(&mut self) -> BTreeSet<ScopeId> {
        let is_durable = self.is_durable();
        self.writes.scopes_mut().take_changed(is_durable)
    }

    /// Returns whether [`Batch::store_folds`] would store one.
    pub(super) fn has_new_folds(&self) -> bool {
        self.merges.has_new_folds()
    }

    /// Starts a batch of changes. If a changed batch is dropped, the copy must be dropped, too: its vector may already
    /// cover discarded rows.
    #[expect(
        clippy::disallowed_methods,
        reason = "the last write wins by the clocks, but a write always has a greater time than the one that it replaces"
    )]
    pub(super) fn begin(&mut self) -> Batch<'_> {
        self.begin_at(clock::now_ms())
    }

    /// Starts a batch whose writes are made at this time.
    pub(super) fn begin_at(&mut self, now_ms: u64) -> Batch<'_> {
        let draft = CopyDraft::new(self.store.draft(), &self.program, &mut self.rounds, now_ms);
        let parts =
            Parts { draft, writes: &mut self.writes, merges: &mut self.merges, own: &mut self.own, recorder: None };
        Batch::new(parts, &mut self.fetching, &mut self.subscriber)
    }

    /// Returns whether all installed batches are durable.
    pub(super) fn is_durable(&self) -> bool {
        self.store.applied() == self.store.durable_round()
    }

    /// For the upkeep of its file and its history.
    pub(super) fn store(&mut self) -> &mut Store {
        &mut self.store
    }

    /// Returns whether a flush must start before the next batch is installed.
    pub(super) fn must_flush(&self) -> bool {
        self.rounds.unflushed() >= FLUSH_BATCHES_MAX || self.store.overlay_bytes() >= self.flush_bytes_max
    }

    /// Starts to make all installed batches durable. Batches can be installed while the flush runs.
    pub(super) fn begin_flush(&mut self) -> Option<Flush> {
        self.rounds.on_flush();
        self.store.begin_flush()
    }

    /// Ends a flush. After an error, the copy must be dropped.
    pub(super) fn end_flush(&mut self, done: Result<FlushDone>) -> Result<()> {
        let done = done.inspect_err(|_| self.store.discard_flush())?;
        drop(self.store.end_flush(done)?);
        Ok(())
    }

    /// Makes all installed batches durable. After an error, the copy must be dropped.
    pub(super) fn flush(&mut self) -> Result<()> {
        let Some(flush) = self.begin_flush() else { return Ok(()) };
        self.end_flush(flush.run([]))
    }
}
