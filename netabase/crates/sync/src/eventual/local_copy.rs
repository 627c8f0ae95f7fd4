//! This node's copy of the eventually consistent records: applies its own writes and those of others.
//!
//! Invariants:
//! - A row of another node changes the copy only if its timestamp is greater than that of the current write to the key, or
//!   if it has a later change to a field (`local_copy/fields.rs`). Only an audit replaces a damaged value of the same write.
//! - A key has one timestamp row and one write row, also after its record was removed: the tombstone. So a late write
//!   cannot bring the record back.
//! - If this node has received a write, and has neither that write nor a later one to its key, the record was removed and
//!   the tombstone was dropped. Otherwise the disk has lost the row, and an audit restores it (`local_copy/repair.rs`).
//! - A write of this node has a greater timestamp than the write that it replaces, whatever the clocks say. So no row is
//!   refused here for its time.
//! - An author has one contribution to a record, that of its greatest sequence.
//! - Every write is stored and sent as its writer made it, also if this program cannot read it.

mod checksums;
mod convert;
mod device;
mod effect;
mod fetch;
mod fetch_state;
mod fields;
mod finish;
mod folds;
mod gap;
mod generations;
mod in_order;
mod join;
#[cfg(any(test, feature = "testing"))]
mod lost;
mod merged;
mod own_writes;
mod pages;
mod range_sums;
mod received;
mod recent_joins;
mod removal;
mod repair;
mod requests;
mod retired;
mod rights;
mod scope_pages;
mod scope_sizes;
mod scope_writers;
mod stored;
mod stuck;
mod tombstones;
mod unread;
mod uploads;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;

use bytes::Bytes;

pub(super) use self::device::{Subscription, refused_after, subscriptions};
use self::effect::Effect;
pub(super) use self::fetch::Received;
use self::fetch_state::{Fetch, Finish};
use self::folds::FoldKey;
use self::gap::Gap;
pub(super) use self::generations::revived_records;
#[cfg(any(test, feature = "testing"))]
pub use self::lost::lose_records;
pub use self::merged::MERGED_BYTES_MAX;
pub(super) use self::pages::{load_dropped, load_vector, load_vector_and_rest, page, start_session};
pub(super) use self::range_sums::{LEVELS, compare_sums, covered_rows, lacking_rows, other_rows, range_sums};
use self::recent_joins::RecentJoins;
pub use self::removal::REMOVAL_KEYS_MAX;
pub use self::rights::{Rights, UserRights};
pub(super) use self::scope_pages::{scope_names, scope_page, scope_vector};
use self::scope_sizes::ScopeSizes;
pub use self::scope_writers::CopyRole;
use self::scope_writers::ScopeWriters;
use self::stored::{contribution_by, current_write, damaged};
pub use self::stuck::{check_not_stuck, stuck_records};
#[cfg(any(test, feature = "testing"))]
pub use self::tombstones::keep_tombstones;
pub(super) use self::tombstones::tombstones_kept;
pub(super) use self::unread::load_unread;
pub use self::uploads::UploadRules;
use super::layout;
use super::row::{Content, CurrentWrite, DroppedTombstones, Row, Vector, WriterId};
use super::scopes::ScopeId;
use crate::error::Result;
use crate::machine::{RoundSource, Versions, WriteRules, bind_schema};
use crate::network::ClusterId;
use crate::schema::{Catalog, RecordId};
use crate::storage::{
    Draft, Engine, Flush, FlushDone, PatchedEngine, Rows, Store, StoreError, View, Views, WriteSet,
    layout as store_layout,
};
use crate::{clock, entropy};

/// The maximum number of batches in a flush.
const FLUSH_BATCHES_MAX: u64 = 16;
/// The maximum size of these batches. The last one may exceed it.
const FLUSH_BYTES_MAX: usize = 8 << 20;
/// The maximum number and the maximum size of the rows that one step of a long change reads. The last one may exceed it.
const STEP_ROWS: usize = 1_000;
const STEP_BYTES: usize = 4 << 20;

/// The name of the meta row with the id of the copy.
const META_ID: &str = "copy";

pub(super) struct LocalCopy {
    id: ClusterId,
    store: Store,
    catalog: Catalog,
    write_rules: WriteRules,
    versions: Versions,
    record_bytes_max: usize,
    writer: WriterId,
    vector: Vector,
    dropped: DroppedTombstones,
    /// The session in which this node receives pages.
    fetch: Option<Fetch>,
    /// The session whose pages have all arrived.
    finish: Option<Finish>,
    /// The round of the last batch.
    round: u64,
    /// The number of batches since the start of the last flush.
    unflushed: u64,
    /// The greatest sequence of each writer in a write row, for the writers that were looked up.
    last_stored: BTreeMap<WriterId, u64>,
    recent_joins: RecentJoins,
    fold_key: Option<FoldKey>,
    /// Whether the copy may have rows with field times.
    has_field_times: bool,
    scopes: ScopeWriters,
    scope_sizes: ScopeSizes,
    /// Whether this device may have rows of a scope that it no longer stores.
    is_clearing: bool,
}

/// Why a row of another node was refused. Nothing of it was stored.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum RefusedRow {
    #[error("an earlier release wrote it more than a minute in the future: compare the clocks, or upgrade that node")]
    FromFuture,
    #[error("it takes {bytes} bytes, and {bytes_max} are allowed: raise `Limits::record_bytes_max` on every node")]
    TooLarge { bytes: usize, bytes_max: usize },
    #[error("it is invalid: {0}")]
    Invalid(String),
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
            catalog: catalog.clone(),
            write_rules: WriteRules::new(catalog),
            versions: Versions::of_program(catalog),
            record_bytes_max,
            writer,
            vector: load_vector(&view)?,
            dropped: load_dropped(&view)?,
            fetch: None,
            finish: None,
            round: store.applied(),
            unflushed: 0,
            last_stored: BTreeMap::new(),
            recent_joins: RecentJoins::default(),
            fold_key: FoldKey::load(&store)?,
            has_field_times: view.scan_prefix(&layout::field_times_prefix())?.next().is_some(),
            scopes: ScopeWriters::load(&view)?,
            scope_sizes: ScopeSizes::default(),
            is_clearing: subscriptions(&view)?.iter().any(Subscription::is_clearing),
            store,
        };
        copy.convert(&stored_versions)?;
        copy.retry_stuck()?;
        copy.finish = Finish::load(&copy.store.view())?;
        Ok(copy)
    }

    /// Sets what this copy does for scopes. Without this call, it is a [`CopyRole::Peer`].
    pub(super) fn with_role(mut self, role: CopyRole) -> Self {
        self.scopes.set_role(role);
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
        self.fetch.is_some() || self.is_finishing()
    }

    /// Returns whether the next batches must finish a session, see [`Batch::finish_step`].
    pub(super) fn is_finishing(&self) -> bool {
        self.finish.is_some()
    }

    /// Returns whether the next batches must remove the rows of a scope, see [`Batch::clear_step`].
    pub(super) fn is_clearing(&self) -> bool {
        self.is_clearing
    }

    /// Returns the scopes that may have new durable writes since the last call.
    pub(super) fn take_changed_scopes(&mut self) -> BTreeSet<ScopeId> {
        let is_durable = self.is_durable();
        self.scopes.take_changed(is_durable)
    }

    /// Returns whether [`Batch::store_folds`] would store one.
    pub(super) fn has_new_folds(&self) -> bool {
        self.recent_joins.has_new_folds()
    }

    /// Starts a batch of changes. If a changed batch is dropped, the copy must be dropped, too: its vector may already
    /// cover discarded rows.
    pub(super) fn begin(&mut self) -> Batch<'_> {
        self.begin_at(clock::now_ms())
    }

    /// Starts a batch whose writes are made at this time.
    pub(super) fn begin_at(&mut self, now_ms: u64) -> Batch<'_> {
        Batch {
            now_ms,
            draft: self.store.draft(),
            round: &mut self.round,
            unflushed: &mut self.unflushed,
            last_stored: &mut self.last_stored,
            recent_joins: &mut self.recent_joins,
            fold_key: &mut self.fold_key,
            has_field_times: &mut self.has_field_times,
            scopes: &mut self.scopes,
            scope_sizes: &mut self.scope_sizes,
            is_clearing: &mut self.is_clearing,
            catalog: &self.catalog,
            write_rules: &self.write_rules,
            versions: &self.versions,
            record_bytes_max: self.record_bytes_max,
            writer: self.writer,
            vector: &mut self.vector,
            dropped: &mut self.dropped,
            fetch: &mut self.fetch,
            finish: &mut self.finish,
            own_rows: Vec::new(),
            unjoined: BTreeSet::new(),
            is_changed: false,
            gap: Gap::default(),
            rights: None,
        }
    }

    /// Returns whether all installed batches are durable.
    pub(super) fn is_durable(&self) -> bool {
        self.store.applied() == self.store.durable_round()
    }

    /// Returns whether a flush must start before the next batch is installed.
    pub(super) fn must_flush(&self) -> bool {
        self.unflushed >= FLUSH_BATCHES_MAX || self.store.overlay_bytes() >= FLUSH_BYTES_MAX
    }

    /// Starts to make all installed batches durable. Batches can be installed while the flush runs.
    pub(super) fn begin_flush(&mut self) -> Option<Flush> {
        self.unflushed = 0;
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

/// Changes that become visible and durable together.
pub(super) struct Batch<'c> {
    now_ms: u64,
    draft: Draft<'c>,
    round: &'c mut u64,
    unflushed: &'c mut u64,
    last_stored: &'c mut BTreeMap<WriterId, u64>,
    recent_joins: &'c mut RecentJoins,
    fold_key: &'c mut Option<FoldKey>,
    has_field_times: &'c mut bool,
    scopes: &'c mut ScopeWriters,
    scope_sizes: &'c mut ScopeSizes,
    is_clearing: &'c mut bool,
    catalog: &'c Catalog,
    write_rules: &'c WriteRules,
    versions: &'c Versions,
    record_bytes_max: usize,
    writer: WriterId,
    vector: &'c mut Vector,
    dropped: &'c mut DroppedTombstones,
    fetch: &'c mut Option<Fetch>,
    finish: &'c mut Option<Finish>,
    /// The writes of this node in this batch.
    own_rows: Vec<Row>,
    /// The records with merged fields that other nodes have changed since they were last joined.
    unjoined: BTreeSet<(RecordId, Bytes)>,
    is_changed: bool,
    /// Of timestamp rows.
    gap: Gap,
    /// Those of the user whose change is being made.
    rights: Rights,
}

impl Batch<'_> {
    /// Returns the round in which this batch will be installed.
    fn next_round(&self) -> u64 {
        *self.round + 1
    }

    pub(super) fn put_meta(&mut self, name: &str, value: Bytes) {
        self.set_row(store_layout::meta_key(name), Some(value));
    }

    /// Stores or removes a single row.
    fn set_row(&mut self, row_key: Bytes, row: Option<Bytes>) {
        self.draft.write(WriteSet { rows: vec![(row_key, row)], ..WriteSet::default() });
        self.is_changed = true;
    }

    /// Publishes the changes to readers, if there are any, and returns the writes of this node.
    pub(super) fn install(mut self) -> Result<Vec<Row>> {
        self.join_changed()?;
        if !self.is_changed {
            return Ok(Vec::new());
        }
        self.confirm_folds();
        *self.round = self.next_round();
        *self.unflushed += 1;
        self.draft.install(*self.round)?;
        Ok(self.own_rows)
    }

    /// Returns the current write to a key, which may have removed the record.
    fn current(&self, record: RecordId, key: &[u8]) -> Result<Option<CurrentWrite>> {
        current_write(&self.draft, record, key)
    }

    /// Returns the write that this one replaces if it is later: a contribution replaces that of the same author.
    fn replaced_by(&mut self, row: &Row) -> Result<Option<CurrentWrite>> {
        let Content::Contribution(_) = row.content else {
            let stored = self.gap.get(&self.draft, &layout::timestamp_key(row.record, &row.key))?;
            return stored.map(|stored| layout::split_timestamp_value(&stored).ok_or_else(damaged)).transpose();
        };
        let stored = contribution_by(&self.draft, row.record, &row.key, row.author().0)?;
        Ok(stored.map(|Row { timestamp, sequence, author, .. }| CurrentWrite {
            timestamp,
            sequence,
            generation: None,
            original: None,
            author,
        }))
    }

    /// Adds the rows of a write to the changes that it causes, and makes them.
    fn store(&mut self, row: &Row, replaced: Option<CurrentWrite>, mut effect: Effect) {
        if let Some(write) = &replaced {
            effect.changes.remove(layout::checksum_key(write.position()));
        }
        effect.changes.put(layout::checksum_key(row.position()), checksums::checksum_of(row));
        self.store_keeping_checksum(row, replaced, effect);
    }

    /// The same for a write that was read from this copy. A new checksum would hide its damage.
    fn store_keeping_checksum(&mut self, row: &Row, replaced: Option<CurrentWrite>, effect: Effect) {
        let Effect { mut changes, original, stuck } = effect;
        self.store_times(row, replaced.as_ref(), &mut changes);
        let Row { record, key, timestamp, sequence, content, .. } = row;
        let (record, sequence, writer) = (*record, *sequence, timestamp.writer);
        if let Content::Contribution(contribution) = content {
            let (author, made) = row.author();
            changes.put(layout::contribution_key(record, key, author), layout::contribution_value(made, contribution));
            if let Some(relayed) = replaced.as_ref().filter(|write| write.author.is_some()) {
                changes.remove(layout::relay_key(record, key, author));
                changes.remove(layout::author_key(relayed.position()));
            }
            if row.author.is_some() {
                changes.put(layout::relay_key(record, key, author), layout::relay_value(row.position()));
                changes.put(layout::author_key(row.position()), layout::number_value(author.0));
            }
            if self.fold_key.is_some() {
                changes.remove(layout::fold_key(record, key));
            }
        } else {
            let write = CurrentWrite {
                timestamp: *timestamp,
                sequence,
                generation: content.generation(),
                original,
                author: None,
            };
            let row_key = layout::timestamp_key(record, key);
            self.gap.fill(&row_key);
            changes.put(row_key, layout::timestamp_value(&write));
            if let Some(mark) = stuck {
                changes.put(layout::stuck_key(record, key), mark);
            } else if replaced.as_ref().is_some_and(|write| write.original.is_some()) && self.can_be_stuck(record) {
                changes.remove(layout::stuck_key(record, key));
            }
        }
        if let Some(write) = replaced {
            changes.remove(layout::write_key(write.timestamp.writer, write.sequence));
        }
        changes.put(layout::write_key(writer, sequence), layout::write_value(record, key));
        if let Some(scope) = self.scopes.note_stored(row) {
            let before = changes.change.as_ref().and_then(|change| change.before.as_ref());
            self.scope_sizes.note_stored(scope, row, before.map_or(0, |(_, value)| value.len()));
        }
        self.draft.write(changes);
        self.is_changed = true;
    }

    fn raise(&mut self, writer: WriterId, sequence: u64) -> bool {
        let is_raised = self.vector.raise(writer, sequence);
        if is_raised {
            self.set_row(layout::vector_key(writer), Some(layout::vector_value(sequence)));
            self.scopes.note_raised(writer);
        }
        is_raised
    }
}

/// Rows in key order, and the last one of them if there may be more.
type NextRows = (Vec<(Bytes, Bytes)>, Option<Bytes>);

/// Returns the next rows with this prefix, after the row `after`.
fn next_rows(rows: &dyn Rows, prefix: &[u8], after: Option<&Bytes>) -> Result<NextRows> {
    let lower = after.map_or(Bound::Included(prefix), |after| Bound::Excluded(&after[..]));
    let upper = store_layout::successor(prefix);
    let (mut next, mut bytes) = (Vec::new(), 0);
    for row in rows.scan(lower, upper.as_ref().map(|upper| &upper[..]), false)? {
        let (row_key, row) = row?;
        bytes += row.len();
        next.push((row_key, row));
        if next.len() == STEP_ROWS || bytes >= STEP_BYTES {
            let last = next.last().map(|(row_key, _)| row_key.clone());
            return Ok((next, last));
        }
    }
    Ok((next, None))
}
