//! The read set of a transaction: noted while the transaction runs, and checked again in `apply`.
//!
//! Invariants:
//! - Everything that the closure could learn is noted, including what a refused write revealed.
//! - The same code produces the read set and checks it, so the two differ only if the rows differ.
//! - A record counts with the round of its last write: a record that was changed and changed back counts as changed.
//! - A record that had expired when it was read, and was therefore not returned, counts like a removed one. Its removal
//!   causes no conflict.
//! - The transaction's own writes are not noted.
//! - A query notes ranges in which each record of its result has a row. So no record can enter the result unnoticed.
//! - Ranges are those of stored rows, also during an upgrade: an old program checks them, too, and cannot convert a record. If an
//!   index may have other keys than its stored rows, the whole record type counts (`machine::quiet`).

mod found;

use std::collections::BTreeMap;
use std::ops::Bound;

use bytes::Bytes;

use self::found::{Attempt, Found};
use super::versions::Versions;
use crate::Error;
use crate::command::{Digest, HIDDEN_ROWS_MAX, RANGE_ROWS_MAX, RangeRead, Read, Refusal, Write};
use crate::level::Level;
use crate::schema::{After, IndexId, Plan, RecordId, RecordVtable};
use crate::storage::{
    Doomed, Lifetimes, MayRead, MixedIndex, ReadRange, Rows, RowsExt, TransactionView, as_slice, layout, own_range,
};

/// The reads of a transaction so far.
#[derive(Clone, Debug)]
pub(crate) struct ReadSet {
    records: BTreeMap<(RecordId, Bytes), SeenRecord>,
    ranges: Vec<RangeRead>,
    /// The round of the view, for each type of which every write is a conflict.
    whole_types: BTreeMap<RecordId, u64>,
    budget: RowBudget,
}

/// The state of one record when it was read.
#[derive(Clone, Copy, Debug)]
struct SeenRecord {
    /// The round of the last write, or 0 if there was no record.
    round: u64,
    /// Whether the record had expired, so that no read returned it.
    hidden: bool,
}

/// How many more rows the ranges may contain: returned ones, and expired ones that were skipped.
#[derive(Clone, Copy, Debug)]
struct RowBudget {
    shown: u64,
    hidden: u64,
}

impl RowBudget {
    const ALL: RowBudget = RowBudget { shown: RANGE_ROWS_MAX, hidden: HIDDEN_ROWS_MAX };
}

/// How much of a plan is read.
#[derive(Clone, Copy)]
pub struct Extent<'a> {
    pub may_read: Option<MayRead<'a>>,
    pub records_max: usize,
    /// The record that reaches this size of all values is the last one.
    pub bytes_max: usize,
}

impl Extent<'_> {
    pub(crate) const ALL: Self = Extent { may_read: None, records_max: usize::MAX, bytes_max: usize::MAX };
}

impl Default for ReadSet {
    fn default() -> Self {
        ReadSet { records: BTreeMap::new(), ranges: Vec::new(), whole_types: BTreeMap::new(), budget: RowBudget::ALL }
    }
}

impl ReadSet {
    /// Returns the stored value under `key`.
    pub(crate) fn get(
        &mut self,
        branch: &TransactionView,
        record: RecordId,
        vtable: &RecordVtable,
        key: &[u8],
    ) -> Result<Option<Bytes>, Error> {
        self.add_record(branch, record, Some(vtable), key)?;
        Ok(branch.record(record, vtable, key)?.map(|(_, value)| value))
    }

    /// Returns the stored values that the plan selects, and the position after which the next page starts, if there is
    /// one. Rows after that position are not noted.
    pub(crate) fn query(
        &mut self,
        branch: &TransactionView,
        plan: &Plan,
        vtable: &RecordVtable,
        extent: Extent<'_>,
    ) -> Result<(Vec<Bytes>, Option<After>), Error> {
        if let (Some(_), Some(After::Key(key))) = (plan.sorted_by(), &plan.after) {
            // The page starts at the position that this record has in the index.
            self.add_record(branch, plan.record, None, key)?;
        }
        if plan.limit == Some(0) {
            return Ok((Vec::new(), None));
        }
        let mixed = if plan.order.is_none() { MixedIndex::of(branch, plan, vtable)? } else { None };
        if let Some(index) = &mixed
            && may_get_other_keys(branch, plan.record, index)?
        {
            self.add_whole_type(branch, plan.record)?;
        }
        let is_whole = self.whole_types.contains_key(&plan.record);

        let budget = self.budget;
        let known = self.ranges.len();
        let mut refusal = None;
        for attempt in Attempt::all(plan, budget.shown) {
            let Some(found) = Found::read(branch, plan, vtable, extent, is_whole, attempt)? else { continue };
            match self.add_found(branch, plan, vtable, mixed.as_ref(), &found) {
                Ok(()) if plan.limit == Some(found.values.len()) => return Ok((found.values, None)),
                Ok(()) => return Ok((found.values, found.end)),
                Err(error @ Error::TransactionTooLarge { .. }) => refusal = Some(error),
                Err(error) => return Err(error),
            }
            self.budget = budget;
            self.ranges.truncate(known);
            // Any other choice has a row for each of these records, too.
            if found.values.len() as u64 > RANGE_ROWS_MAX {
                break;
            }
        }
        Err(refusal.unwrap_or_else(too_many_rows))
    }

    /// Notes what a query has read. If that is too much, it has noted only ranges.
    fn add_found(
        &mut self,
        branch: &TransactionView,
        plan: &Plan,
        vtable: &RecordVtable,
        mixed: Option<&MixedIndex>,
        found: &Found,
    ) -> Result<(), Error> {
        found.other_rows.iter().try_for_each(|range| self.add_range(branch, Range::of(range.clone(), None)))?;

        if !self.whole_types.contains_key(&plan.record) {
            let hides = Some((branch.read_at_ms().filter(|_| vtable.expires()).unwrap_or(0), vtable));
            match found.chosen.as_ref().map(|ranges| self.add_ranges(branch, ranges, hides)) {
                // The planner may have misjudged how soon the query ends among its own rows.
                None | Some(Err(Error::TransactionTooLarge { .. })) if plan.order.is_none() => {
                    let mut own = own_range(branch, plan, vtable)?;
                    found.end.iter().for_each(|end| own.end_at(end, plan.reverse));
                    match mixed {
                        Some(index) => self.add_mixed_range(branch, index, Range::of(own, hides))?,
                        None => self.add_range(branch, Range::of(own, hides))?,
                    }
                }
                added => added.unwrap_or(Ok(()))?,
            }
        }
        if self.budget.shown < found.spared_rows {
            return Err(too_many_rows());
        }

        found.targets.iter().try_for_each(|(record, key)| self.add_record(branch, *record, None, key))
    }

    /// Notes all of these ranges, or none.
    fn add_ranges(
        &mut self,
        branch: &TransactionView,
        ranges: &[ReadRange],
        hides: Option<(u64, &RecordVtable)>,
    ) -> Result<(), Error> {
        let budget = self.budget;
        let known = self.ranges.len();
        for range in ranges {
            // Each page of a sorted result has read the same rows.
            let is_same = |noted: &RangeRead| (&noted.lower, &noted.upper) == (&range.rows.0, &range.rows.1);
            if self.ranges[..known].iter().any(is_same) {
                continue;
            }
            if let Err(error) = self.add_range(branch, Range::of(range.clone(), hides)) {
                self.budget = budget;
                self.ranges.truncate(known);
                return Err(error);
            }
        }
        Ok(())
    }

    /// Notes what a refused write revealed, since the transaction may depend on it. `vtable` is that of the version in
    /// which records are written.
    pub(crate) fn refused(
        &mut self,
        branch: &TransactionView,
        write: &Write,
        refusal: &Refusal,
        vtable: &RecordVtable,
    ) -> Result<(), Error> {
        let record = write.record();
        let Ok(rows) = (vtable.rows)(write.payload()) else { return Ok(()) };
        match refusal {
            Refusal::AlreadyExists { .. } => self.add_record(branch, record, None, &rows.key),
            Refusal::UniqueViolation { index, .. } => {
                let position = vtable.indexes.iter().position(|known| IndexId::named(known.name) == *index);
                // The check also read whether this record already has the value.
                self.add_record(branch, record, None, &rows.key)?;
                let mut index_keys = position.and_then(|position| rows.index_keys.get(position)).into_iter().flatten();
                index_keys.try_for_each(|index_key| {
                    if vtable.before.is_some() {
                        self.add_index_key(branch, record, index.claims(), index_key)?;
                    }
                    self.add_index_key(branch, record, *index, index_key)
                })
            }
            _ => Ok(()),
        }
    }

    /// Notes all records of a type, in place of the ranges that follow. Has no effect below protocol level 3.
    pub(super) fn add_whole_type(&mut self, branch: &TransactionView, record: RecordId) -> Result<(), Error> {
        if has_quiet_periods(branch)? {
            self.whole_types.insert(record, branch.below().applied());
        }
        Ok(())
    }

    pub(crate) fn len(&self) -> usize {
        self.records.len() + self.ranges.len() + self.whole_types.len()
    }

    /// Returns everything that was read.
    pub(crate) fn into_reads(self) -> Vec<Read> {
        let records = self.records.into_iter().map(|((record, key), SeenRecord { round, hidden })| {
            if hidden { Read::Hidden { record, key, round } } else { Read::Record { record, key, round } }
        });
        let whole_types =
            self.whole_types.into_iter().map(|(record, round)| Read::WholeType { record, round, hold_rounds: 0 });
        records.chain(self.ranges.into_iter().map(Read::Range)).chain(whole_types).collect()
    }

    /// Notes the record under `key`. With `None` as `vtable`, an expired record counts as visible, because a refusal or
    /// a position revealed it.
    pub(super) fn add_record(
        &mut self,
        branch: &TransactionView,
        record: RecordId,
        vtable: Option<&RecordVtable>,
        key: &[u8],
    ) -> Result<(), Error> {
        let stored = branch.below().undoomed(record, key)?;
        let mut seen = SeenRecord { round: stored.as_ref().map_or(0, |(round, _)| *round), hidden: false };
        if let Some(((_, value), now_ms)) = stored.zip(branch.read_at_ms())
            && let Some(vtable) = vtable.filter(|vtable| vtable.expires())
        {
            seen.hidden = Lifetimes::of(branch, record, vtable)?.has_expired(branch.below(), key, &value, now_ms)?;
        }
        let place = (record, Bytes::copy_from_slice(key));
        seen.hidden &= self.records.get(&place).is_none_or(|before| before.hidden);
        self.records.insert(place, seen);
        Ok(())
    }

    /// Notes all records with this index key. Expired ones are included, since the write rules see them.
    pub(super) fn add_index_key(
        &mut self,
        branch: &TransactionView,
        record: RecordId,
        index: IndexId,
        index_key: &[u8],
    ) -> Result<(), Error> {
        let prefix = layout::index_key_prefix(record, index, index_key);
        let upper = layout::successor(&prefix);
        self.add_range(branch, Range { record, index: Some(index), lower: Bound::Included(prefix), upper, hides: None })
    }

    /// Notes the stored rows from which a range of this index comes.
    fn add_mixed_range(&mut self, branch: &TransactionView, index: &MixedIndex, range: Range<'_>) -> Result<(), Error> {
        let Range { record, lower, upper, hides, .. } = range;
        let prefix = layout::record_prefix(record);
        // Only records can show that a `From` keeps the keys.
        let is_unknown = index.may_have_other_keys() && branch.below().scan_prefix(&prefix)?.next().is_none();
        if !index.has_other_keys() && !is_unknown {
            return index.stored_bounds(&(lower, upper)).into_iter().try_for_each(|(index, (lower, upper))| {
                self.add_range(branch, Range { record, index: Some(index), lower, upper, hides })
            });
        }

        // A record with any stored key may belong into the range, so all records count.
        let lower = Bound::Included(Bytes::copy_from_slice(&prefix));
        let upper = layout::successor(&prefix);
        if self.ranges.iter().any(|noted| noted.lower == lower && noted.upper == upper) {
            return Ok(());
        }
        self.add_range(branch, Range { record, index: None, lower, upper, hides }).map_err(explain_changed_index)
    }

    fn add_range(&mut self, branch: &TransactionView, range: Range<'_>) -> Result<(), Error> {
        let mut budget = self.budget;
        let seen = digest(branch.below(), &range, &mut budget)?;
        let seen = seen.ok_or_else(too_many_rows)?;
        self.budget = budget;
        let Range { record, index, lower, upper, hides } = range;
        let hidden_by_ms = hides.map_or(0, |(now_ms, _)| now_ms);
        self.ranges.push(RangeRead { record, index, lower, upper, hidden_by_ms, seen });
        Ok(())
    }
}

/// Whether a record has other keys in the index than its stored rows show, or a concurrent write could store the first such
/// record. A range of stored rows would miss it.
fn may_get_other_keys(rows: &dyn Rows, record: RecordId, index: &MixedIndex) -> Result<bool, Error> {
    if !index.may_have_other_keys() {
        return Ok(false);
    }
    let versions = Versions::load(rows)?;
    let takes_old_values =
        versions.get(record).is_some_and(|stored| versions.oldest_writable(stored) < index.version());
    Ok(takes_old_values || index.has_other_keys())
}

fn has_quiet_periods(rows: &dyn Rows) -> Result<bool, Error> {
    Ok(rows.versions_of(RecordId::LEVEL)?.is_some_and(|(_, level)| Level::new(level) >= Level::THIRD))
}

/// Replaces the usual advice for a transaction that has read all records instead of an index.
pub fn explain_changed_index(error: Error) -> Error {
    let Error::TransactionTooLarge { .. } = error else { return error };
    let reason = format!(
        "an upgrade changes the keys of the index that it queries, so it reads all records of the type, and more than \
         {RANGE_ROWS_MAX} rows in all: finish the upgrade, or find the records with `db.query` and read them by their keys"
    );
    Error::TransactionTooLarge { reason }
}

fn too_many_rows() -> Error {
    Error::TransactionTooLarge {
        reason: format!(
            "its queries read more than {RANGE_ROWS_MAX} rows, or skip more than {HIDDEN_ROWS_MAX} expired ones, all of which \
             are checked again at commit: set a `limit`, or read them with `db.query`"
        ),
    }
}

/// Returns whether all reads are unchanged. `vtable_of` returns the vtable of the newest version of a record type.
///
/// Expiry is evaluated in the version in which a row is stored, so nodes with different newest versions decide the
/// same.
pub fn are_unchanged<'g>(
    rows: &dyn Rows,
    reads: &[Read],
    vtable_of: impl Fn(RecordId) -> Option<&'g RecordVtable>,
) -> Result<bool, Error> {
    let mut budget = RowBudget::ALL;
    for read in reads {
        let same = match read {
            // `apply` checks these itself, since that changes the state.
            Read::NextNumber { .. } | Read::WholeType { .. } => true,
            Read::Record { record, key, round } => last_write(rows, *record, key)? == *round,
            Read::Hidden { record, key, round } => [0, *round].contains(&last_write(rows, *record, key)?),
            Read::Range(RangeRead { record, index, lower, upper, hidden_by_ms, seen }) => {
                let (lower, upper) = (lower.clone(), upper.clone());
                let hides = vtable_of(*record).map(|vtable| (*hidden_by_ms, vtable));
                // One row more than noted is already a difference, so counting stops there.
                let mut most = RowBudget { shown: budget.shown.min(seen.rows), ..budget };
                budget.shown -= most.shown;
                let found = digest(rows, &Range { record: *record, index: *index, lower, upper, hides }, &mut most)?;
                budget.hidden = most.hidden;
                found.as_ref() == Some(seen)
            }
        };
        if !same {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Returns the round in which the record under `key` was last written, or 0 if there is none.
fn last_write(rows: &dyn Rows, record: RecordId, key: &[u8]) -> Result<u64, Error> {
    Ok(rows.undoomed(record, key)?.map_or(0, |(round, _)| round))
}

/// The rows between two bounds.
struct Range<'g> {
    record: RecordId,
    index: Option<IndexId>,
    lower: Bound<Bytes>,
    upper: Bound<Bytes>,
    /// Skips the records that had expired by this time, according to the vtable. `None` skips none.
    hides: Option<(u64, &'g RecordVtable)>,
}

impl<'g> Range<'g> {
    fn of(
        ReadRange { record, index, rows: (lower, upper) }: ReadRange,
        hides: Option<(u64, &'g RecordVtable)>,
    ) -> Self {
        Range { record, index, lower, upper, hides }
    }
}

/// Hashes the rows in key order, regardless of the direction in which they were read. `None` if there are more than
/// `budget` allows.
fn digest(rows: &dyn Rows, range: &Range<'_>, budget: &mut RowBudget) -> Result<Option<Digest>, Error> {
    let Range { record, index, lower, upper, hides } = range;
    let hides = match hides {
        // Usually no record has expired, and then no value is decoded.
        Some((now_ms, vtable)) if *now_ms > 0 => {
            let lifetimes = Lifetimes::of(rows, *record, vtable)?;
            lifetimes.is_due(rows, *now_ms)?.then_some((lifetimes, *now_ms))
        }
        _ => None,
    };
    let mut hasher = blake3::Hasher::new();
    let doomed = Doomed::of(rows)?;
    let mut count = 0;
    let mut scan = rows.scan(as_slice(lower), as_slice(upper), false)?;
    while let Some((row_key, row_value)) = scan.advance()? {
        let key = match index {
            None => row_key.get(layout::RECORD_PREFIX_BYTES..),
            Some(_) => layout::index_row_parts(row_key, row_value).map(|(_, key)| key),
        };
        let found;
        let stored = match (index, key) {
            (None, _) => layout::record_value_parts(row_value),
            (Some(_), Some(key)) => {
                found = rows.stored(*record, key)?.unwrap_or_default();
                Some((found.0, &found.1[..]))
            }
            (Some(_), None) => None,
        };
        let is_hidden = match (&key, &stored, &hides) {
            (Some(key), ..) if doomed.contains(rows, *record, key)? => true,
            (Some(key), Some((_, value)), Some((lifetimes, now_ms))) => {
                lifetimes.has_expired(rows, key, value, *now_ms)?
            }
            _ => false,
        };
        let kind = if is_hidden { &mut budget.hidden } else { &mut budget.shown };
        let Some(rest) = kind.checked_sub(1) else { return Ok(None) };
        *kind = rest;
        if is_hidden {
            continue;
        }
        count += 1;
        hasher.update(&(row_key.len() as u64).to_be_bytes()).update(row_key);
        // A damaged row has no round. `u64::MAX` makes it count as changed.
        hasher.update(&stored.map_or(u64::MAX, |(round, _)| round).to_be_bytes());
    }
    let mut hash = [0; 16];
    hasher.finalize_xof().fill(&mut hash);
    Ok(Some(Digest { rows: count, hash }))
}
