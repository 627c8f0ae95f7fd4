//! Runs query plans on the rows of a view: over a range of a record type, or of one of its indexes.
//!
//! Keys and index keys are prefix-free. So "all rows with index key k" is one byte prefix, and a bound on an index key
//! becomes a bound on rows that includes or excludes everything with that prefix.

mod groups;
mod mixed;
mod pages;

use std::collections::BTreeMap;
use std::ops::Bound;

use bytes::Bytes;

pub use self::groups::{Group, groups, groups_of_values};
pub use self::mixed::MixedIndex;
use self::mixed::PlanRows;
pub(crate) use self::pages::PAGE_SKIPPED_MAX;
pub use self::pages::{PAGE_BYTES, PAGE_ROWS, PageKeys, Pages};
use super::as_written::{EarlierReader, as_written};
use super::conversion_pass::ConversionPass;
use super::engine::StoreError;
use super::layout;
use super::lifetimes::Lifetimes;
use super::marks::Doomed;
use super::view::Rows;
use crate::Error;
use crate::batch_size::batch_size;
use crate::schema::{After, IndexId, Plan, RecordId, RecordVtable, Selector};

/// A query remembers the counted row of this many records, if they have this size.
const REMEMBERED_MAX: usize = 16_384;
const REMEMBERED_BYTES_MIN: usize = 512;

/// A record that a plan selected, in encoded form.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Row {
    pub key: Bytes,
    /// The index key under which the record was found; `None` if the plan does not use an index.
    pub index_key: Option<Bytes>,
    /// The round of the record's last write.
    pub round: u64,
    /// The stored value, as `Record::__decode` expects it.
    pub value: Bytes,
}

impl Row {
    /// The position after which the plan continues once it has returned this row. It is the position of the row,
    /// because the record may have moved or been removed by then.
    pub fn place(&self) -> After {
        let key = self.key.to_vec();
        match &self.index_key {
            None => After::Key(key),
            Some(index_key) => After::Row { index_key: index_key.to_vec(), key },
        }
    }
}

/// Queries by plan on any source of rows: a view, a round that is being applied, a transaction.
pub trait RowsExt: Rows {
    /// Returns the record under `key` and the round of its last write; `None` if there is none or it has expired.
    /// `vtable` is that of the record type.
    fn record(&self, record: RecordId, vtable: &RecordVtable, key: &[u8]) -> Result<Option<(u64, Bytes)>, Error> {
        let Some((round, value)) = self.undoomed(record, key)? else { return Ok(None) };
        let has_expired = match self.read_at_ms().filter(|_| vtable.expires()) {
            Some(now_ms) => Lifetimes::of(self, record, vtable)?.has_expired(self, key, &value, now_ms)?,
            None => false,
        };
        Ok((!has_expired).then_some((round, value)))
    }

    /// Returns the record under `key` even if it has expired, but not if it is doomed.
    fn undoomed(&self, record: RecordId, key: &[u8]) -> Result<Option<(u64, Bytes)>, Error> {
        if Doomed::of(self)?.contains(self, record, key)? { Ok(None) } else { self.stored(record, key) }
    }

    /// Returns the record under `key`, even if it has expired or is doomed.
    fn stored(&self, record: RecordId, key: &[u8]) -> Result<Option<(u64, Bytes)>, Error> {
        let Some(row) = self.get(&layout::record_key(record, key))? else {
            return Ok(None);
        };
        layout::split_record_value(&row).map(Some).ok_or_else(|| damaged("a record row is too short"))
    }

    /// Returns the expiry clock, in milliseconds since 1970: all records that had expired by then are removed.
    fn clock_ms(&self) -> Result<u64, Error> {
        Ok(self.clock_and_backlog()?.0)
    }

    /// Returns the expiry clock, and the last step of the removal if that has left expired records.
    fn clock_and_backlog(&self) -> Result<(u64, Option<layout::ExpiryBacklog>), Error> {
        let Some(row) = self.get(&layout::clock_key())? else { return Ok((0, None)) };
        layout::split_clock_row(&row).ok_or_else(|| damaged("the expiry clock cannot be decoded"))
    }

    /// Returns the time of the read if records of this type that have expired by then are still stored, and so must be
    /// hidden. Usually all expired records are removed already, and then no value has to be decoded.
    fn expiry_cutoff(&self, record: RecordId, vtable: &RecordVtable) -> Result<Option<u64>, Error> {
        let Some(now_ms) = self.read_at_ms().filter(|_| vtable.expires()) else { return Ok(None) };
        Ok(Lifetimes::of(self, record, vtable)?.is_due(self, now_ms)?.then_some(now_ms))
    }

    /// Returns the records that the plan selects, in its order. `vtable` is that of the record type.
    fn select(&self, plan: &Plan, vtable: &RecordVtable) -> Result<Select<'_, Self>, Error> {
        let expiry = match self.expiry_cutoff(plan.record, vtable)? {
            Some(now_ms) => Some(Box::new((Lifetimes::of(self, plan.record, vtable)?, now_ms))),
            None => None,
        };
        Ok(Select {
            source: self,
            rows: self.scan_plan(plan, vtable)?,
            record: plan.record,
            over_index: plan.index.is_some(),
            selector: self.selector(plan, vtable)?,
            is_from_start: plan.after.is_none(),
            first_index_key: None,
            counted_rows: BTreeMap::new(),
            expiry,
            reader: EarlierReader::of(plan, vtable),
            doomed: Doomed::of(self)?,
            left: plan.limit.unwrap_or(usize::MAX),
            skipped_left: usize::MAX,
            cut: None,
        })
    }

    /// Returns how many records the plan selects. Does not read the records if every row counts.
    fn count(&self, plan: &Plan, vtable: &RecordVtable) -> Result<u64, Error> {
        let mut count = 0;
        let mut selected = self.select(plan, vtable)?;
        if selected.may_skip() {
            for row in selected {
                row?;
                count += 1;
            }
            return Ok(count);
        }
        for row in selected.rows.by_ref().take(selected.left) {
            row?;
            count += 1;
        }
        Ok(count)
    }

    /// Scans the rows that the plan reads: those of the record type, or of its index.
    fn scan_plan(&self, plan: &Plan, vtable: &RecordVtable) -> Result<PlanRows<'_, Self>, Error> {
        let mixed = MixedIndex::of(self, plan, vtable)?;
        let (lower, upper) = self.plan_bounds(plan, vtable)?;
        match mixed {
            Some(mixed) => mixed.scan(self, (lower, upper), plan.reverse),
            None => self.scan(as_slice(&lower), as_slice(&upper), plan.reverse).map(PlanRows::Stored),
        }
    }

    /// Returns the bounds of the rows that the plan reads.
    fn plan_bounds(&self, plan: &Plan, vtable: &RecordVtable) -> Result<RowBounds, Error> {
        Ok(match plan.index {
            None => record_bounds(plan),
            Some(index) => index_bounds(plan, index, self.row_to_resume_after(plan, index, vtable)?),
        })
    }

    /// Returns an error if the index does not hold every record yet. That happens with an index that only some versions
    /// have.
    fn check_index_complete(&self, record: RecordId, index: IndexId, vtable: &RecordVtable) -> Result<(), Error> {
        if vtable.before.is_none() {
            return Ok(());
        }
        let Some((floor, active)) = self.versions_of(record)? else { return Ok(()) };
        if vtable.is_index_complete(index, floor, active) {
            return Ok(());
        }
        super::Preparation::check_not_stuck(self)?;
        let pass = self.get(&layout::version_key(record))?.and_then(|row| ConversionPass::decode(row.get(2..)?));
        match pass {
            Some(pass) if pass.is_stuck(self, record, active)? => Err(Error::ConversionStuck {
                record: vtable.name.to_owned(),
                records: pass.stuck,
                reason: pass.reason.unwrap_or_default(),
            }),
            _ => Err(not_ready(vtable, index)),
        }
    }

    fn selector(&self, plan: &Plan, vtable: &RecordVtable) -> Result<Selector, Error> {
        Selector::with_active(plan, vtable, self.version_for(plan, vtable)?)
    }

    /// Returns the version in which records are written, if the meaning of the plan depends on it.
    fn version_for(&self, plan: &Plan, vtable: &RecordVtable) -> Result<Option<u8>, Error> {
        if plan.version.is_some() || vtable.before.is_none() || plan.indexes().next().is_none() {
            return Ok(None);
        }
        Ok(self.versions_of(plan.record)?.map(|(_, active)| active))
    }

    /// Returns the oldest and the newest version in which rows of a record type may be stored; `None` if the type is
    /// not written.
    fn versions_of(&self, record: RecordId) -> Result<Option<(u8, u8)>, Error> {
        let row = self.get(&layout::version_key(record))?;
        row.map(|row| layout::split_versions(&row).ok_or_else(|| damaged("a record type's versions are damaged")))
            .transpose()
    }

    /// Returns the index row after which the plan continues.
    fn row_to_resume_after(&self, plan: &Plan, index: IndexId, vtable: &RecordVtable) -> Result<Option<Bytes>, Error> {
        let row = |index_key: &[u8], key: &[u8]| Some(layout::index_key(plan.record, index, index_key, key));
        match &plan.after {
            None => Ok(None),
            Some(After::Row { index_key, key }) => Ok(row(index_key, key)),
            Some(After::Key(key)) => {
                let index_key = match self.stored(plan.record, key)? {
                    Some((_, value)) if EarlierReader::of(plan, vtable).is_some() => {
                        self.selector(plan, vtable)?.counted_row(&as_written(self, plan.record, vtable, key, value)?)?
                    }
                    Some((_, value)) => self.selector(plan, vtable)?.counted_row(&value)?,
                    None => None,
                };
                // Without the record, its key does not determine a position in the index.
                let index_key = index_key.ok_or_else(|| not_in_index(vtable))?;
                Ok(row(&index_key, key))
            }
        }
    }
}

impl<R: Rows + ?Sized> RowsExt for R {}

pub fn not_in_index(vtable: &RecordVtable) -> Error {
    let reason = format!(
        "no `{}` with this key is in the index now, so the query cannot continue after it: use `after_record(&last)`",
        vtable.name
    );
    Error::InvalidCall { call: "after", reason }
}

pub fn not_ready(vtable: &RecordVtable, index: IndexId) -> Error {
    let name = vtable.newest_with_index(index).and_then(|vtable| vtable.index(index)).map_or("?", |index| index.name);
    Error::IndexNotReady { record: vtable.name.to_owned(), index: name.to_owned() }
}

/// The records that a plan selects. Ends after the first error.
pub struct Select<'a, R: ?Sized> {
    source: &'a R,
    rows: PlanRows<'a, R>,
    record: RecordId,
    over_index: bool,
    selector: Selector,
    is_from_start: bool,
    first_index_key: Option<Bytes>,
    /// The rows at which large records count, by their keys. Such a record may have thousands of rows.
    counted_rows: BTreeMap<Bytes, Option<Vec<u8>>>,
    /// With the time of the read, if expired records are still stored and must be hidden.
    expiry: Option<Box<(Lifetimes, u64)>>,
    reader: Option<EarlierReader>,
    doomed: Doomed,
    left: usize,
    /// How many more rows the query may skip.
    skipped_left: usize,
    cut: Option<After>,
}

impl<R: Rows + ?Sized> Select<'_, R> {
    /// Limits how many rows the query skips, because the reader of a page waits for them, too.
    pub(crate) fn limited_to_page(self) -> Self {
        self.skipping_at_most(batch_size(PAGE_SKIPPED_MAX))
    }

    /// Includes the doomed records. For a watch, each of them exists until the round that reports its removal.
    pub(crate) fn with_doomed(self) -> Self {
        Select { doomed: Doomed::NONE, ..self }
    }

    pub(crate) fn skipping_at_most(self, rows: usize) -> Self {
        Select { skipped_left: rows, ..self }
    }

    /// The position after which to continue, if the query ended because of that limit.
    pub fn cut(&self) -> Option<&After> {
        self.cut.as_ref()
    }

    fn may_skip(&self) -> bool {
        self.expiry.is_some()
            || self.reader.is_some_and(EarlierReader::may_lack_records)
            || self.doomed.may_exist()
            || self.selector.has_conditions()
            || self.selector.has_repeats()
    }

    /// Whether the row has a record that has not expired, counts at this row, and meets the conditions.
    fn counts(&mut self, row: &Row) -> Result<bool, Error> {
        if let Some((lifetimes, now_ms)) = self.expiry.as_deref()
            && lifetimes.has_expired(self.source, &row.key, &row.value, *now_ms)?
        {
            return Ok(false);
        }
        if self.reader.is_some_and(|reader| !reader.can_read(&self.selector.vtable, &row.value)) {
            return Ok(false);
        }
        if self.doomed.contains(self.source, self.record, &row.key)? {
            return Ok(false);
        }
        if let Some(index_key) = row.index_key.as_ref().filter(|_| self.selector.has_repeats()) {
            // No record has a row before those of the first index key, so these need no decoding.
            let is_first =
                self.is_from_start && self.first_index_key.get_or_insert_with(|| index_key.clone()) == index_key;
            if !is_first && self.counted_row(row)?.as_deref() != Some(index_key) {
                return Ok(false);
            }
        }
        self.selector.meets_conditions(&row.key, &row.value)
    }

    fn counted_row(&mut self, row: &Row) -> Result<Option<Vec<u8>>, Error> {
        if let Some(known) = self.counted_rows.get(&row.key) {
            return Ok(known.clone());
        }
        let counted = self.selector.counted_row(&row.value)?;
        if row.value.len() >= REMEMBERED_BYTES_MIN && self.counted_rows.len() < REMEMBERED_MAX {
            self.counted_rows.insert(row.key.clone(), counted.clone());
        }
        Ok(counted)
    }

    fn row(&self, row_key: &Bytes, row_value: &Bytes) -> Result<Row, Error> {
        let mut row = self.stored_row(row_key, row_value)?;
        if self.reader.is_some() {
            row.value = as_written(self.source, self.record, &self.selector.vtable, &row.key, row.value)?;
        }
        Ok(row)
    }

    fn stored_row(&self, row_key: &Bytes, row_value: &Bytes) -> Result<Row, Error> {
        if !self.over_index {
            let key = layout::split_record_key(row_key).ok_or_else(|| damaged("a record key is too short"))?;
            let (round, value) =
                layout::split_record_value(row_value).ok_or_else(|| damaged("a record row is too short"))?;
            return Ok(Row { key, index_key: None, round, value });
        }
        let (index_key, key) =
            layout::split_index_row(row_key, row_value).ok_or_else(|| damaged("an index row is too short"))?;
        let (round, value) =
            self.source.stored(self.record, &key)?.ok_or_else(|| damaged("an index row refers to a missing record"))?;
        Ok(Row { key, index_key: Some(index_key), round, value })
    }
}

impl<R: Rows + ?Sized> Iterator for Select<'_, R> {
    type Item = Result<Row, Error>;

    fn next(&mut self) -> Option<Self::Item> {
        self.left = self.left.checked_sub(1)?;
        loop {
            let row = self.rows.next()?.and_then(|(key, value)| self.row(&key, &value));
            match row.and_then(|row| Ok((self.counts(&row)?, row))) {
                Ok((true, row)) => return Some(Ok(row)),
                Ok((false, row)) => {
                    self.skipped_left -= 1;
                    if self.skipped_left == 0 {
                        (self.left, self.cut) = (0, Some(row.place()));
                        return None;
                    }
                }
                Err(error) => {
                    self.left = 0;
                    return Some(Err(error));
                }
            }
        }
    }
}

/// The bounds of a scan.
pub(crate) type RowBounds = (Bound<Bytes>, Bound<Bytes>);

fn record_bounds(plan: &Plan) -> RowBounds {
    let prefix = layout::record_prefix(plan.record);
    let row = |key: &Vec<u8>| layout::record_key(plan.record, key);
    let mut lower = match &plan.lower {
        Bound::Unbounded => Bound::Included(Bytes::copy_from_slice(&prefix)),
        bound => bound.as_ref().map(row),
    };
    let mut upper = match &plan.upper {
        Bound::Unbounded => layout::successor(&prefix),
        bound => bound.as_ref().map(row),
    };
    if let Some(After::Key(key) | After::Row { key, .. }) = &plan.after {
        start_after(row(key), plan.reverse, &mut lower, &mut upper);
    }
    (lower, upper)
}

fn index_bounds(plan: &Plan, index: IndexId, after: Option<Bytes>) -> RowBounds {
    let prefix = layout::index_prefix(plan.record, index);
    let rows_with = |index_key: &Vec<u8>| layout::index_key_prefix(plan.record, index, index_key);
    let mut lower = match &plan.lower {
        Bound::Unbounded => Bound::Included(Bytes::copy_from_slice(&prefix)),
        Bound::Included(index_key) => Bound::Included(rows_with(index_key)),
        // Above every row with this index key, whatever the primary key.
        Bound::Excluded(index_key) => from_successor(&rows_with(index_key)),
    };
    let mut upper = match &plan.upper {
        Bound::Unbounded => layout::successor(&prefix),
        Bound::Included(index_key) => layout::successor(&rows_with(index_key)),
        Bound::Excluded(index_key) => Bound::Excluded(rows_with(index_key)),
    };
    if let Some(row) = after {
        start_after(row, plan.reverse, &mut lower, &mut upper);
    }
    (lower, upper)
}

/// Returns the lower bound that excludes everything that begins with `prefix`.
pub(super) fn from_successor(prefix: &[u8]) -> Bound<Bytes> {
    match layout::successor(prefix) {
        Bound::Excluded(above) => Bound::Included(above),
        other => other,
    }
}

/// Makes the scan start after `row`, unless it starts later anyway.
fn start_after(row: Bytes, reverse: bool, lower: &mut Bound<Bytes>, upper: &mut Bound<Bytes>) {
    let bound = if reverse { upper } else { lower };
    let moves = match &*bound {
        Bound::Unbounded => true,
        Bound::Included(at) | Bound::Excluded(at) if reverse => row <= *at,
        Bound::Included(at) | Bound::Excluded(at) => row >= *at,
    };
    if moves {
        *bound = Bound::Excluded(row);
    }
}

pub(crate) fn as_slice(bound: &Bound<Bytes>) -> Bound<&[u8]> {
    bound.as_ref().map(|bytes| &bytes[..])
}

pub(super) fn damaged(what: &str) -> Error {
    StoreError::Damaged(what.to_owned()).into_error()
}

#[cfg(test)]
mod tests;
