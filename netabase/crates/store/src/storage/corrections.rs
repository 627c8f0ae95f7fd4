//! How an index differs from its stored rows, while records are stored in another version than a query's.
//!
//! ```text
//! first query ─▶ convert each old record ─▶ keys equal to the stored ones? ─ no ─▶ keep its right rows
//! later query ─▶ the same, but only for the records that were written in between
//! ```
//! Most conversions leave most indexes alone. Then the corrections are empty, and queries read the stored rows.
//!
//! Invariants:
//! - Only readers run the user's code. The writer just notes which record rows a round has written. The change table would not
//!   do: it lacks conversions, and a `Store` has none.
//! - Nothing is noted before the first such query, or after the last record is converted, unless an old client still asks.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Bound;
use std::sync::{Arc, Mutex};

use bytes::Bytes;

use super::as_written::as_written;
use super::engine::StoreError;
use super::layout;
use super::scratch::ScratchMap;
use super::select::{RowsExt, as_slice, damaged};
use super::store_memory::StoreMemory;
use super::view::{Pending, Rows, View};
use crate::batch_size::batch_size;
use crate::error::Result;
use crate::schema::{IndexKeys, LazyKeys, Lookup, RecordId, RecordVtable, ValueVersion, codec};
use crate::sync::lock;

/// After more writes between two queries, the second one examines all records again.
const WRITTEN_KEYS_MAX: usize = 65_536;
/// Begins the key of the row that lists the right rows of a record. No index row begins like that.
const SPACE_CORRECTED: &[u8] = &[layout::SPACE_RECORD];

/// The index keys of a record whose stored rows do not count, or why it has none.
type RightKeys = Result<Vec<Bytes>, String>;

/// An index whose keys may differ from the stored ones.
pub(super) struct Comparison<'v> {
    pub(super) record: RecordId,
    pub(super) newest: &'v RecordVtable,
    /// The version of the query.
    pub(super) version: u8,
    pub(super) index: Lookup,
    /// The prefix of the corrected rows.
    pub(super) prefix: &'v [u8],
    /// The stored index of each version in which the keys may differ. `None` if that version has none.
    pub(super) stored: &'v BTreeMap<u8, Option<Lookup>>,
}

impl Comparison<'_> {
    fn row_key(&self, index_key: &[u8], key: &[u8]) -> Bytes {
        [self.prefix, index_key, key].concat().into()
    }

    /// Returns the right keys of a record, if it is stored with other ones. `written` differs from `value` only in a copy.
    fn other_keys(&self, value: &[u8], written: &[u8]) -> Result<Option<IndexKeys>, String> {
        let Some(stored) = ValueVersion::of(value).number().and_then(|version| self.stored.get(&version)) else {
            return Ok(None);
        };
        let right = LazyKeys::new(self.newest, written).take(self.index)?;
        let stored = stored.map_or(Ok(IndexKeys::new()), |stored| LazyKeys::new(self.newest, value).take(stored))?;
        Ok((right != stored).then_some(right))
    }
}

/// The corrections of one index as of one view. Cheap to clone.
#[derive(Clone, Default)]
pub(super) struct Corrections {
    /// The right index rows, and the [`RightKeys`] of their records.
    rows: ScratchMap,
    moved_records: usize,
    failed_records: usize,
}

impl Corrections {
    pub(super) fn of<R: Rows + ?Sized>(rows: &R, comparison: &Comparison<'_>) -> Result<Corrections> {
        let Some(view) = rows.view_below() else { return Corrections::of_all(rows, comparison) };
        let corrections = view.corrections.as_of(view, comparison)?;
        let own_writes = rows.pending().into_iter().flat_map(|pending| written_keys(pending, comparison.record));
        corrections.updated(rows, comparison, own_writes, None)
    }

    pub(super) fn is_empty(&self) -> bool {
        !self.has_moved_records() && !self.has_failed_records()
    }

    /// Whether some record is known to have other keys.
    pub(super) fn has_moved_records(&self) -> bool {
        self.moved_records > 0
    }

    /// Whether some record cannot be converted.
    pub(super) fn has_failed_records(&self) -> bool {
        self.failed_records > 0
    }

    /// Returns `None` if the stored rows of this record are right.
    pub(super) fn right_keys(&self, key: &[u8]) -> Result<Option<RightKeys>> {
        if self.is_empty() {
            return Ok(None);
        }
        let row = self.rows.get(&[SPACE_CORRECTED, key].concat()).map_err(StoreError::into_error)?;
        row.map(|row| codec::decode(&row).map_err(|_| damaged("a temporary row cannot be read"))).transpose()
    }

    /// Returns the first right row of a moved record in a range of the index, or the last one.
    pub(super) fn first_row(
        &self,
        range: (Bound<&[u8]>, Bound<&[u8]>),
        reverse: bool,
    ) -> Result<Option<(Bytes, Bytes)>> {
        self.rows.first(range, reverse).map_err(StoreError::into_error)
    }

    fn of_all<R: Rows + ?Sized>(rows: &R, comparison: &Comparison<'_>) -> Result<Corrections> {
        let mut corrections = Corrections::default();
        for row in rows.scan_prefix(&layout::record_prefix(comparison.record))? {
            let (row_key, row_value) = row?;
            rows.on_rows(1)?;
            let record = layout::split_record_key(&row_key).zip(layout::split_record_value(&row_value));
            let (key, (_, value)) = record.ok_or_else(|| damaged("a record row is too short"))?;
            corrections.examine(rows, comparison, &key, value)?;
            if let Some(view) = rows.view_below() {
                corrections.rows.fit_into(&view.memory);
            }
        }
        Ok(corrections)
    }

    /// Only the newest corrections of the cache get `memory`, and so may move rows to their file.
    fn updated<R: Rows + ?Sized>(
        mut self,
        rows: &R,
        comparison: &Comparison<'_>,
        written: impl IntoIterator<Item = Bytes>,
        memory: Option<&StoreMemory>,
    ) -> Result<Corrections> {
        for key in written {
            self.forget(comparison, &key)?;
            if let Some((_, value)) = rows.stored(comparison.record, &key)? {
                self.examine(rows, comparison, &key, value)?;
            }
            if let Some(memory) = memory {
                self.rows.fit_into(memory);
            }
        }
        Ok(self)
    }

    fn forget(&mut self, comparison: &Comparison<'_>, key: &[u8]) -> Result<()> {
        match self.right_keys(key)? {
            Some(Ok(index_keys)) => {
                self.moved_records -= 1;
                index_keys.iter().for_each(|index_key| self.rows.set(comparison.row_key(index_key, key), None));
            }
            Some(Err(_)) => self.failed_records -= 1,
            None => return Ok(()),
        }
        self.rows.set([SPACE_CORRECTED, key].concat().into(), None);
        Ok(())
    }

    fn examine<R: Rows + ?Sized>(
        &mut self,
        rows: &R,
        comparison: &Comparison<'_>,
        key: &[u8],
        value: Bytes,
    ) -> Result<()> {
        let written = as_written(rows, comparison.record, comparison.newest, key, value.clone())?;
        let Some(index_keys) = comparison.other_keys(&value, &written).transpose() else { return Ok(()) };
        let right_keys: RightKeys = index_keys.map(|keys| keys.into_iter().map(Bytes::from).collect());
        for index_key in right_keys.iter().flatten() {
            self.rows.set(comparison.row_key(index_key, key), Some(layout::index_value(index_key)));
        }

        let row = codec::encode(&right_keys).map_err(|_| damaged("a temporary row cannot be written"))?;
        self.rows.set([SPACE_CORRECTED, key].concat().into(), Some(row.into()));
        self.moved_records += usize::from(right_keys.is_ok());
        self.failed_records += usize::from(right_keys.is_err());
        Ok(())
    }
}

pub(super) fn written_keys(pending: &Pending, record: RecordId) -> impl Iterator<Item = Bytes> {
    let prefix = layout::record_prefix(record);
    let (lower, upper) = layout::prefix_range(&prefix);
    pending
        .range::<[u8], _>((lower, as_slice(&upper)))
        .filter_map(|(row_key, _)| layout::split_record_key(&row_key.to_bytes()))
}

/// The newest corrections of each index. All views of one store share it.
#[derive(Default)]
pub(super) struct CorrectionCache(Mutex<Followed>);

#[derive(Default)]
struct Followed {
    /// The last round that was installed.
    round: u64,
    types: BTreeMap<RecordId, FollowedType>,
}

#[derive(Default)]
struct FollowedType {
    /// The newest version of a query.
    version: u8,
    /// `written` has all writes after this round.
    since_round: u64,
    written: VecDeque<(u64, Bytes)>,
    /// Each has its own lock, so that the writer never waits for a reader that examines records.
    indexes: BTreeMap<Lookup, Arc<Mutex<Cached>>>,
}

#[derive(Clone, Default)]
enum Cached {
    #[default]
    Nothing,
    AsOf(u64, Corrections),
}

impl CorrectionCache {
    /// Notes the writes of a round, before any view has them.
    pub(super) fn on_round(&self, round: u64, pending: &Pending) {
        let mut followed = lock(&self.0);
        followed.round = round;
        followed.types.retain(|record, followed| {
            followed.written.extend(written_keys(pending, *record).map(|key| (round, key)));
            let surplus = followed.written.len().saturating_sub(batch_size(WRITTEN_KEYS_MAX));
            if let Some((dropped_round, _)) = followed.written.drain(..surplus).next_back() {
                followed.since_round = dropped_round;
            }

            let Some(row) = pending.get(&layout::version_key(*record)[..]) else { return true };
            row.as_ref().and_then(|row| layout::split_versions(row)).is_some_and(|(floor, _)| floor < followed.version)
        });
    }

    fn as_of(&self, view: &View, comparison: &Comparison<'_>) -> Result<Corrections> {
        let entry = self.follow(comparison);
        let mut cached = lock(&entry);
        // The view of a transaction may be older than that of the last query.
        let is_newest = !matches!(*cached, Cached::AsOf(round, _) if round >= view.applied);
        // After an error, the file of the newest corrections may have rows that they lack. So they leave the cache meanwhile.
        let known = if is_newest { std::mem::take(&mut *cached) } else { cached.clone() };

        let corrections = match known {
            Cached::Nothing => Corrections::of_all(view, comparison)?,
            Cached::AsOf(round, known) => match self.written_between(comparison.record, round, view.applied) {
                Some(written) => known.updated(view, comparison, written, is_newest.then_some(&view.memory))?,
                None => {
                    drop(known);
                    Corrections::of_all(view, comparison)?
                }
            },
        };
        if is_newest {
            *cached = Cached::AsOf(view.applied, corrections.clone());
        }
        Ok(corrections)
    }

    fn follow(&self, comparison: &Comparison<'_>) -> Arc<Mutex<Cached>> {
        let Followed { round, types } = &mut *lock(&self.0);
        let new = || FollowedType { since_round: *round, ..FollowedType::default() };
        let followed = types.entry(comparison.record).or_insert_with(new);
        followed.version = followed.version.max(comparison.version);
        Arc::clone(followed.indexes.entry(comparison.index).or_default())
    }

    /// Returns the keys of the records in which the views of two rounds may differ. `None` if they were not all noted.
    fn written_between(&self, record: RecordId, one: u64, other: u64) -> Option<BTreeSet<Bytes>> {
        let all = lock(&self.0);
        let followed = all.types.get(&record).filter(|it| one == other || it.since_round <= one.min(other))?;
        let end_of = |round: u64| followed.written.partition_point(|(written, _)| *written <= round);
        let written = followed.written.range(end_of(one.min(other))..end_of(one.max(other)));
        Some(written.map(|(_, key)| key.clone()).collect())
    }
}
