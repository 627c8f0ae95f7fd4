//! The writer of the store: adds applied rounds to the overlays and moves them to the engine in flushes.
//!
//! Readers see the round `applied`; a restart finds the round `durable`; the overlays hold the rounds in between.
//! Rounds are installed in order, and a flush holds whole rounds. Only the machine calls this module.

use std::fmt;
use std::ops::Bound;
use std::sync::{Arc, Weak};

use bytes::Bytes;

use super::archive::ArchiveSource;
use super::branch::BranchEngine;
use super::changes::{ChangeTable, Surroundings};
use super::counts::RecordCounts;
use super::draft::{Draft, ROW_OVERHEAD_BYTES, Unflushed};
use super::engine::{Engine, Snapshot, StoreError, Urgency, Usage};
use super::flush::{Flush, FlushDone, RetiredRows};
use super::flush::{Spill, SpillDone};
use super::gaps::Gaps;
use super::inline_key::InlineKey;
use super::layout::{ROUND_MAX, applied_row};
use super::observer::RowObserver;
use super::overlay::Overlay;
use super::pruning::{PruningRule, SharedRoom};
use super::scratch::ScratchFolder;
use super::scrub::ScrubbedEngine;
use super::store_memory::StoreMemory;
use super::sum::Sum;
use super::view::{EngineKeepAlive, Layers, Pending, Rows, View, Views};
use super::{PatchedEngine, layout};
use crate::Error;
use crate::memory::Memory;

/// Rows in an engine, with the applied rounds on top.
pub struct Store {
    engine: Arc<ScrubbedEngine>,
    views: Views,
    changes: ChangeTable,
    history_room: SharedRoom,
    unflushed: Unflushed,
    flushing_bytes: usize,
    durable: u64,
    /// The rows as of the round `durable`. The base of the newest view may have later change rows.
    durable_base: Arc<dyn Snapshot>,
    /// The checksum of the rows as of the round `durable`.
    durable_sum: Sum,
    durable_counts: Arc<RecordCounts>,
    keeps_removed_numbers: bool,
    usage: Option<Usage>,
    observer: Option<Arc<dyn RowObserver>>,
}

impl Store {
    /// Opens the store in an engine. An empty engine becomes a store at round 0.
    pub fn open(engine: Arc<dyn Engine>) -> Result<Store, Error> {
        let mut store = Store::open_with(engine, PruningRule::HISTORY.bytes_max)?;
        // A recovery or a conversion must not shorten a history that was written with a higher cap.
        store.changes.rule.bytes_max = store.changes.rule.bytes_max.max(store.history_bytes());
        Ok(store)
    }

    /// Opens the store with another size limit for the change table. With 0 there is no change table, and nothing can be watched.
    pub fn open_with(engine: Arc<dyn Engine>, change_bytes_max: u64) -> Result<Store, Error> {
        let mut store = Store::open_for_reading(engine)?;
        let changes = ChangeTable::open(&*store.durable_base, store.durable, change_bytes_max);
        store.changes = changes.map_err(StoreError::into_error)?;
        Ok(store)
    }

    /// Opens a store that applies no more rounds. Reads only meta rows, so a damaged page of records or changes does not prevent
    /// the export of the others.
    pub fn open_for_reading(engine: Arc<dyn Engine>) -> Result<Store, Error> {
        let engine = PatchedEngine::open_if_needed(engine).map_err(StoreError::into_error)?;
        let base = snapshot_or_create(&*engine).map_err(StoreError::into_error)?;
        let (applied, sum) = read_applied_state(&*base).map_err(StoreError::into_error)?;
        let counts = Arc::new(RecordCounts::load(&*base, sum).map_err(StoreError::into_error)?);
        Store::with_state(engine, base, applied, sum, counts)
    }

    /// Opens a branch at the round of its view. It keeps no history.
    pub fn open_branch(engine: &Arc<BranchEngine>) -> Result<Store, Error> {
        let View { applied, sum, counts, memory, .. } = engine.below();
        let base = engine.snapshot().map_err(StoreError::into_error)?;
        let mut store = Store::with_state(engine.clone(), base, *applied, *sum, Arc::clone(counts))?;
        store.set_memory(&memory.memory, memory.scratch_folder.clone());
        store.keeps_removed_numbers = true;
        Ok(store)
    }

    fn with_state(
        engine: Arc<dyn Engine>,
        base: Arc<dyn Snapshot>,
        applied: u64,
        sum: Sum,
        counts: Arc<RecordCounts>,
    ) -> Result<Store, Error> {
        let layers = Layers {
            active: Overlay::default(),
            flushing: None,
            gaps: Gaps::default(),
            base: Arc::clone(&base),
            keep_alive: EngineKeepAlive::default(),
        };
        let has_removal = layers.get(layout::REMOVAL_KEY)?.is_some();
        let views = Views::new(View {
            layers,
            applied,
            sum,
            counts: Arc::clone(&counts),
            has_removal,
            corrections: Arc::default(),
            memory: Arc::new(StoreMemory::new(&Memory::default(), None)),
            taken_at_ms: None,
            pace: None,
        });
        Ok(Store {
            usage: engine.usage(),
            engine: ScrubbedEngine::new(engine),
            views,
            changes: ChangeTable::frozen(),
            history_room: SharedRoom::default(),
            unflushed: Unflushed::default(),
            flushing_bytes: 0,
            durable: applied,
            durable_base: base,
            durable_sum: sum,
            durable_counts: counts,
            keeps_removed_numbers: false,
            observer: None,
        })
    }

    pub fn view(&self) -> View {
        self.views.view()
    }

    /// Returns a view without the rounds that are not durable yet.
    pub fn durable_view(&self) -> View {
        let (base, keep_alive) = (Arc::clone(&self.durable_base), Arc::clone(&self.views.read().layers.keep_alive));
        let layers = Layers { active: Overlay::default(), flushing: None, gaps: Gaps::default(), base, keep_alive };
        let has_removal = !matches!(layers.get(layout::REMOVAL_KEY), Ok(None));
        let corrections = Arc::clone(&self.views.read().corrections);
        let memory = Arc::clone(&self.views.read().memory);
        View {
            layers,
            has_removal,
            corrections,
            memory,
            applied: self.durable,
            sum: self.durable_sum,
            counts: Arc::clone(&self.durable_counts),
            taken_at_ms: None,
            pace: None,
        }
    }

    pub fn views(&self) -> Views {
        self.views.clone()
    }

    /// Returns the engine, to check and compact its rows. The handle does not keep the file open.
    pub fn scrubbed(&self) -> Weak<ScrubbedEngine> {
        Arc::downgrade(&self.engine)
    }

    /// Returns the checksum of the rows as of the last installed round.
    pub fn sum(&self) -> Sum {
        self.views.read().sum
    }

    /// Returns the last installed round.
    pub fn applied(&self) -> u64 {
        self.views.read().applied
    }

    /// Returns the round that a restart finds.
    pub fn durable_round(&self) -> u64 {
        self.durable
    }

    /// Approximate memory of the rounds that are not durable yet. Callers use it to decide when to flush.
    pub fn overlay_bytes(&self) -> usize {
        self.unflushed.memory + self.flushing_bytes
    }

    pub fn unflushed(&self) -> Unflushed {
        self.unflushed
    }

    /// As of the last flush.
    pub fn usage(&self) -> Option<Usage> {
        self.usage
    }

    pub fn history_bytes(&self) -> u64 {
        self.changes.bytes()
    }

    /// Also counts the changes that were dropped.
    pub fn history_bytes_ever(&self) -> u64 {
        self.changes.written
    }

    /// Moves the store into a budget, before it is used. Queries may put temporary files into the folder.
    pub fn set_memory(&mut self, memory: &Memory, scratch_folder: Option<ScratchFolder>) {
        self.views.write().memory = Arc::new(StoreMemory::new(memory, scratch_folder));
    }

    fn report_memory(&self, newest: &View) {
        newest.memory.unflushed.set_used_bytes(self.unflushed.memory);
        newest.memory.flushing.set_used_bytes(self.flushing_bytes);
    }

    pub fn set_history_rule(&mut self, rule: PruningRule) {
        self.changes.rule = rule;
    }

    pub fn history_room(&self) -> &SharedRoom {
        &self.history_room
    }

    pub fn set_history_room(&mut self, room: SharedRoom) {
        self.history_room = room;
    }

    /// Drops the changes that the rule does not keep, and returns whether there were any. The next flush stores that.
    pub fn prune_history(&mut self, surroundings: Surroundings) -> Result<bool, Error> {
        let bytes_before = self.history_bytes();
        let rows = self.changes.apply_rule(surroundings, &self.history_room, &self.views.read().layers)?;
        self.add_unflushed(rows);
        Ok(self.history_bytes() < bytes_before)
    }

    /// Drops the oldest changes, until at most `bytes_max` are left or those of `round` come first. The next flush stores that.
    pub fn trim_history(&mut self, bytes_max: u64, round: u64) -> Result<(), Error> {
        let rows = self.changes.trim(bytes_max, round, &self.views.read().layers)?;
        self.add_unflushed(rows);
        Ok(())
    }

    fn add_unflushed(&mut self, rows: Pending) {
        self.unflushed.add(&mut self.views.write().layers.active, rows);
    }

    /// Whether a compaction has replaced a file, which takes space until the next flush.
    pub fn has_replaced_file(&self) -> bool {
        self.engine.awaits_write()
    }

    /// Makes a step of a compaction, if one is due. Returns whether another one should follow. A failure only ends the copy.
    pub fn compact(&self, urgency: Urgency) -> bool {
        self.engine.compact(urgency).unwrap_or(false)
    }

    /// Returns how many flushes must end until all rows are durable. A running one lacks the later rows.
    pub fn flushes_needed(&self) -> u64 {
        u64::from(self.views.read().layers.flushing.is_some()) + u64::from(self.unflushed.memory > 0)
    }

    pub fn needs_flush(&self) -> bool {
        self.applied() != self.durable || self.unflushed.memory > 0 || self.has_replaced_file()
    }

    /// Starts a new round. Readers see nothing of it before it is installed. Dropping the draft discards it.
    pub fn draft(&mut self) -> Draft<'_> {
        Draft::new(
            &self.views,
            &mut self.changes,
            &mut self.unflushed,
            self.observer.as_deref(),
            self.keeps_removed_numbers,
        )
    }

    /// Reports all later rounds. Call it when the store is open, and all its rounds are durable.
    pub fn set_observer(&mut self, observer: Option<Arc<dyn RowObserver>>) {
        self.observer = observer;
        self.report_replaced();
    }

    fn report_replaced(&self) {
        if let Some(observer) = &self.observer {
            observer.on_replaced(&self.view());
        }
    }

    /// Sets whether later rounds raise the counter of a record type to the keys that they remove.
    pub fn keep_removed_numbers(&mut self, keeps: bool) {
        self.keeps_removed_numbers = keeps;
    }

    /// Moves the rounds that are applied but not durable into a flush. Returns `None` if there is nothing to do or a
    /// flush is running. The flush may hold no rows, if the engine awaits a write.
    pub fn begin_flush(&mut self) -> Option<Flush> {
        let due = self.needs_flush();
        let mut newest = self.views.write();
        if !due || newest.layers.flushing.is_some() {
            return None;
        }
        let rows = std::mem::take(&mut newest.layers.active);
        newest.layers.flushing = Some(rows.clone());
        self.flushing_bytes = std::mem::take(&mut self.unflushed).memory;
        self.report_memory(&newest);
        Some(Flush::new(self.engine.clone(), rows, &newest))
    }

    /// Lets readers find the flushed rows in the engine. Drop the returned value on another thread, because it may be
    /// the last handle to a large map.
    pub fn end_flush(&mut self, done: FlushDone) -> Result<RetiredRows, Error> {
        let FlushDone { base, usage, round, sum, counts } = done;
        let mut newest = self.views.write();
        let Some(flushed) = newest.layers.flushing.take() else {
            return Err(StoreError::Failed("`end_flush` was called without a running flush".to_owned()).into_error());
        };
        newest.layers.base = Arc::clone(&base);
        let before = std::mem::replace(&mut self.durable_base, base);
        newest.layers.gaps = Gaps::default();
        self.flushing_bytes = 0;
        self.usage = usage;
        (self.durable, self.durable_sum) = (round, sum);
        self.durable_counts = counts;
        self.report_memory(&newest);
        drop(newest);

        if let Some(observer) = &self.observer {
            observer.on_durable(round);
        }
        Ok(RetiredRows { _rows: flushed, _base: before })
    }

    /// Makes all installed rounds durable, on this thread.
    pub fn flush(&mut self) -> Result<(), Error> {
        let Some(flush) = self.begin_flush() else { return Ok(()) };
        self.end_flush(flush.run([])?).map(drop)
    }

    /// Returns the change rows that are in memory, if the engine can store them ahead of their rounds. No flush may run until
    /// `end_spill`.
    pub fn begin_spill(&mut self) -> Option<Spill> {
        let newest = self.views.read();
        if newest.layers.flushing.is_some() || !self.engine.can_spill() {
            return None;
        }
        let (lower, upper) = layout::change_bounds();
        let rows = newest.layers.active.range(Bound::Included(&lower), Bound::Excluded(&upper), false);
        let rows = rows.filter_map(|(key, row)| Some((key.to_bytes(), row.clone()?))).collect();
        self.unflushed.changes = 0;
        Some(Spill { engine: self.engine.clone(), rows })
    }

    /// Returns a spill without rows if the file of earlier spills is not open yet. Running it opens and checks that file.
    pub fn begin_opening_spill(&self) -> Option<Spill> {
        self.views.read().layers.base.without_unopened_file()?;
        Some(Spill { engine: self.engine.clone(), rows: Vec::new() })
    }

    /// Lets readers find the spilled rows in the engine.
    pub fn end_spill(&mut self, SpillDone { base, rows }: SpillDone) {
        let mut newest = self.views.write();
        newest.layers.base = base;
        for (key, row) in rows {
            let (bytes, key) = (key.len() + row.len() + ROW_OVERHEAD_BYTES, InlineKey::new(key));
            // If the row was pruned meanwhile, its removal must stay.
            if newest.layers.active.get(&key).is_some_and(Option::is_some) {
                newest.layers.active.remove(&key);
                self.unflushed.memory -= bytes;
            }
        }
    }

    /// Call this after a failed flush: readers return to the last durable round.
    pub fn discard_flush(&mut self) {
        let mut newest = self.views.write();
        (newest.layers.active, newest.layers.flushing) = (Overlay::default(), None);
        newest.layers.base = Arc::clone(&self.durable_base);
        (newest.applied, newest.sum) = (self.durable, self.durable_sum);
        newest.counts = Arc::clone(&self.durable_counts);
        newest.corrections = Arc::default();
        newest.layers.gaps = Gaps::default();
        (self.unflushed, self.flushing_bytes) = (Unflushed::default(), 0);
        drop(newest);
        self.report_replaced();
    }

    /// Returns the rows as a restart would find them.
    pub fn durable_state(&self) -> ArchiveSource {
        self.durable_view().archive_source()
    }

    /// Replaces this store by another one of a later round. Existing `Views` then return views of the new store. Must
    /// not be called during a flush, which could not be ended any more. Drop the returned view on another thread.
    pub fn replace_with(&mut self, mut next: Store) -> View {
        debug_assert!(next.applied() >= self.applied(), "readers never return to an earlier round");
        let views = self.views.clone();
        let newest = View { memory: Arc::clone(&views.read().memory), ..next.views.read().clone() };
        next.report_memory(&newest);
        let before = std::mem::replace(&mut *views.write(), newest);
        // Views of the old store stay readable, and the last of them closes its files.
        let _ = before.layers.keep_alive.set(self.engine.clone());
        next.set_history_rule(self.changes.rule);
        let history_room = std::mem::take(&mut self.history_room);
        *self = Store { views, history_room, observer: self.observer.take(), ..next };
        self.report_replaced();
        before
    }

    /// Returns a meta row as it is in the engine.
    pub fn meta(&self, name: &str) -> Result<Option<Bytes>, Error> {
        self.views.read().layers.base.get(&layout::meta_key(name)).map_err(StoreError::into_error)
    }

    /// Writes a meta row durably. Only for use while the store is being opened; must not be called during a flush.
    pub fn set_meta(&mut self, name: &str, value: Bytes) -> Result<(), Error> {
        self.write_rows_at_open(vec![(layout::meta_key(name), Some(value))])
    }

    /// Writes rows that are not part of the checksum, durably. Only for use while the store is being opened; must not
    /// be called during a flush.
    pub fn write_rows_at_open(&mut self, rows: Vec<(Bytes, Option<Bytes>)>) -> Result<(), Error> {
        self.engine.write(&mut rows.into_iter(), true).map_err(StoreError::into_error)?;
        self.durable_base = self.engine.snapshot().map_err(StoreError::into_error)?;
        self.views.write().layers.base = Arc::clone(&self.durable_base);
        Ok(())
    }
}

impl fmt::Debug for Store {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Store")
            .field("engine", &self.engine)
            .field("applied", &self.applied())
            .field("durable", &self.durable)
            .field("overlay_bytes", &self.overlay_bytes())
            .finish_non_exhaustive()
    }
}

/// Returns a snapshot of the engine. An empty engine first gets the rows of a store at round 0.
fn snapshot_or_create(engine: &dyn Engine) -> Result<Arc<dyn Snapshot>, StoreError> {
    let snapshot = engine.snapshot()?;
    let rows = snapshot.without_unopened_file().unwrap_or(&*snapshot);
    // From the end, where the meta rows are. The first page has records, and may be damaged.
    if rows.scan(Bound::Unbounded, Bound::Unbounded, true)?.next().transpose()?.is_some() {
        return Ok(snapshot);
    }
    let format = (layout::meta_key(layout::META_FORMAT), Some(Bytes::copy_from_slice(&layout::FORMAT.to_be_bytes())));
    engine.write(&mut [format, applied_row(0), Sum::default().row()].into_iter(), true)?;
    engine.snapshot()
}

/// Checks the format of a store, and returns its applied round and its checksum.
fn read_applied_state(base: &dyn Snapshot) -> Result<(u64, Sum), StoreError> {
    let Some(format) = base.get(&layout::meta_key(layout::META_FORMAT))? else {
        return Err(StoreError::Foreign("another program wrote its rows".to_owned()));
    };
    if format[..] != layout::FORMAT.to_be_bytes() {
        return Err(StoreError::Foreign(format!("its format is {format:?}, this version reads {}", layout::FORMAT)));
    }
    let applied = base
        .get(&layout::meta_key(layout::META_APPLIED))?
        .and_then(|row| Some(u64::from_be_bytes(row[..].try_into().ok()?)))
        .filter(|round| *round <= ROUND_MAX)
        .ok_or_else(|| StoreError::Damaged("the row with the applied round is missing or invalid".to_owned()))?;
    Ok((applied, Sum::stored(base)?))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::{ChangePosition, MemoryEngine, RedbEngine, WriteSet};
    use crate::testing::ForgetfulDisk;

    fn open(disk: &ForgetfulDisk) -> Store {
        Store::open(Arc::new(
            RedbEngine::open_backend(disk.clone(), &crate::sealing::Encryption::OFF).expect("a database"),
        ))
        .expect("a store")
    }

    /// A store that was reopened, so that no page of it is in memory.
    fn store(round: u64) -> Store {
        let disk = ForgetfulDisk::new();
        let mut store = open(&disk);
        let mut rows = WriteSet::default();
        for row in 0..=u8::MAX {
            rows.put(Bytes::from(vec![1, row]), Bytes::from(vec![round as u8; 1_000]));
        }
        let mut draft = store.draft();
        draft.write(rows);
        draft.install(round).expect("the rows can be read");
        let flush = store.begin_flush().expect("something to write");
        let done = flush.run([]).expect("it is written");
        drop(store.end_flush(done).expect("a flush is running"));
        drop(store);
        open(&disk)
    }

    /// Regression test: a damaged row of the history prevented the export of all records.
    #[test]
    fn a_store_with_a_damaged_change_row_opens_for_reading() {
        let engine: Arc<dyn Engine> = Arc::new(MemoryEngine::default());
        drop(Store::open(Arc::clone(&engine)).expect("a new store"));
        let record = (Bytes::from_static(&[1, 7]), Some(Bytes::from_static(b"record")));
        let too_short = (layout::change_key(ChangePosition::start_of(0)), Some(Bytes::from_static(&[0])));
        engine.write(&mut [record.clone(), too_short].into_iter(), true).expect("memory takes rows");

        assert!(Store::open(Arc::clone(&engine)).is_err());
        let store = Store::open_for_reading(engine).expect("the meta rows are intact");
        assert_eq!(store.view().get(&record.0).expect("the record is intact"), record.1);
    }

    /// Regression test: redb ends the reads of a database that is dropped.
    #[test]
    fn a_view_stays_readable_after_the_store_is_replaced() {
        let mut store = store(3);
        let (views, view) = (store.views(), store.view());
        let before = store.replace_with(self::store(9));
        drop(before);
        for row in 0..=u8::MAX {
            assert_eq!(view.get(&[1, row]).expect("the rows can be read").map(|value| value[0]), Some(3));
            assert_eq!(views.view().get(&[1, row]).expect("the rows can be read").map(|value| value[0]), Some(9));
        }
        assert_eq!((store.applied(), store.durable_round(), views.view().applied()), (9, 9, 9));
    }
}
