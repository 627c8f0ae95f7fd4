//! Runs query plans on the rows of a view.
//!
//! ```text
//! plan ─▶ planner ─┬─ its own range, in its order ─────────┐
//!                  ├─ other rows, merged in its order ─────┼─▶ judge ─▶ offset, limit ─▶ records
//!                  ├─ an index, with its ties sorted ──────┤
//!                  └─ other rows, sorted in memory ────────┘
//! ```
//! Invariant: the records, their order and their positions follow from the plan alone, whichever rows are read.

mod candidates;
mod count;
mod cover;
mod explain;
mod groups;
mod judge;
mod links;
mod merged;
mod mixed;
mod neighbours;
mod own_rows;
mod pages;
mod planner;
mod probes;
mod race;
mod readings;
mod records;
mod row_bounds;
mod sort_buffer;
mod sorted;
mod tally;
mod ties;
mod totals;
mod unsorted;

use bytes::Bytes;

pub use self::count::count;
pub use self::explain::Explained;
pub use self::groups::{Group, groups, groups_of_values};
pub use self::judge::MayRead;
pub(crate) use self::links::Followed;
pub use self::mixed::MixedIndex;
use self::mixed::PlanRows;
pub(crate) use self::pages::PAGE_SKIPPED_MAX;
pub use self::pages::{PAGE_BYTES, PAGE_ROWS, Pages};
pub(super) use self::readings::Readings;
pub(crate) use self::records::RowsRead;
pub use self::records::Select;
pub(super) use self::row_bounds::from_successor;
pub(crate) use self::row_bounds::{ReadRange, RowBounds, as_slice};
pub use self::totals::{records_to_total, totals, totals_of_values};
use super::as_written::{EarlierReader, as_written};
use super::conversion_pass::ConversionPass;
use super::engine::StoreError;
use super::inline_key::InlineKey;
use super::layout;
use super::lifetimes::Lifetimes;
use super::marks::Doomed;
use super::view::Rows;
use crate::Error;
use crate::schema::{After, IndexId, Plan, RecordId, RecordVtable, Selector};

/// Finding a row by its key takes about as long as reading this many rows in order.
const ROWS_PER_SEEK: usize = 12;
/// A query reports its work, and asks its planner, after it has passed at most this many rows in one run.
const RUN_ROWS_MAX: usize = 256;

/// A record that a plan selected, in encoded form.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Row {
    pub key: Bytes,
    /// The index key by which the record is sorted; `None` if the plan is in the order of the keys.
    pub index_key: Option<Bytes>,
    /// The round of the record's last write.
    pub round: u64,
    /// The stored value, as `Record::__decode` expects it.
    pub value: Bytes,
}

/// The result of looking at one more row.
enum Step {
    Selected(Row),
    Skipped,
    End,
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
        self.get(&InlineKey::of_record(record, key))?.map(round_and_value).transpose()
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
        Select::new(self, plan, self.selector(plan, vtable)?)
    }

    /// Returns how many records the plan selects. Does not read the records if every row counts.
    fn count(&self, plan: &Plan, vtable: &RecordVtable) -> Result<u64, Error> {
        count(self, plan, vtable, None)
    }

    /// Scans the rows that the plan names: those of the record type, or of its index.
    fn scan_plan(&self, plan: &Plan, vtable: &RecordVtable) -> Result<PlanRows<'_, Self>, Error> {
        let mixed = MixedIndex::of(self, plan, vtable)?;
        let (lower, upper) = own_range(self, plan, vtable)?.rows;
        match mixed {
            Some(mixed) => mixed.scan(self, (lower, upper), plan.reverse),
            None => self.scan(as_slice(&lower), as_slice(&upper), plan.reverse).map(PlanRows::Stored),
        }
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

    /// Returns the version in which records are written, if the meaning of the plan depends on it. Fails if a newer program
    /// writes them without a field that the plan needs.
    fn version_for(&self, plan: &Plan, vtable: &RecordVtable) -> Result<Option<u8>, Error> {
        if vtable.eventual && plan.indexes().next().is_some() {
            let gap = super::version_gap(self, plan.record, vtable)?;
            gap.check_query(plan).map_err(|reason| Error::Codec { record: vtable.name.to_owned(), reason })?;
        }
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

    /// Returns the oldest version that a stored record may have.
    fn floor_of(&self, record: RecordId, vtable: &RecordVtable) -> Result<u8, Error> {
        let versions = if vtable.before.is_some() { self.versions_of(record)? } else { None };
        Ok(versions.map_or(vtable.version, |(floor, _)| floor))
    }

    /// Returns the position after which the plan starts. It has an index key if the plan is sorted by one.
    fn start_of(&self, plan: &Plan, vtable: &RecordVtable) -> Result<Option<After>, Error> {
        let key = match (&plan.after, plan.sorted_by()) {
            (Some(After::Key(key)), Some(_)) => key.clone(),
            (Some(After::Row { key, .. }), None) => return Ok(Some(After::Key(key.clone()))),
            (after, _) => return Ok(after.clone()),
        };

        let index_key = match self.stored(plan.record, &key)? {
            Some((_, value)) if EarlierReader::of(plan, vtable).is_some() => {
                self.selector(plan, vtable)?.counted_row(&as_written(self, plan.record, vtable, &key, value)?)?
            }
            Some((_, value)) => self.selector(plan, vtable)?.counted_row(&value)?,
            None => None,
        };
        // Without the record, its key does not determine a position in the index.
        Ok(Some(After::Row { index_key: index_key.ok_or_else(|| not_in_index(vtable))?, key }))
    }
}

impl<R: Rows + ?Sized> RowsExt for R {}

#[inline]
fn round_and_value(row: Bytes) -> Result<(u64, Bytes), Error> {
    layout::into_record_value(row).ok_or_else(|| damaged("a record row is too short"))
}

/// Returns the rows that a plan without an `order` names.
pub(crate) fn own_range<R: Rows + ?Sized>(rows: &R, plan: &Plan, vtable: &RecordVtable) -> Result<ReadRange, Error> {
    Ok(ReadRange::of(plan.record, plan.index, &plan.bounds(), rows.start_of(plan, vtable)?.as_ref(), plan.reverse))
}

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

pub(super) fn damaged(what: &str) -> Error {
    StoreError::Damaged(what.to_owned()).into_error()
}

#[cfg(test)]
mod tests;
