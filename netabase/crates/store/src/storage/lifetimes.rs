//! When the records of a type expire. Readers and `apply` both ask here, and neither runs the user's conversions.
//!
//! A `ttl` is a constraint: the old one holds for all records until the switch of an upgrade, and the new one from then on. So
//! the check stores the new expiry time of each record as a claim (`machine::claims`), which counts until its conversion.
//!
//! | The record | Expires at the time in |
//! | --- | --- |
//! | has the active version, or no switch has changed the `ttl` | its value, and its row in the expiry index |
//! | awaits its conversion | its claim. Without one, it never expires |
//! | is unchecked, since a switch has left it behind | its value, and its row in the expiry index |

use std::ops::Bound;

use bytes::Bytes;

use super::layout::{self, UpgradeRow};
use super::preparation::{Preparation, claims_of};
use super::select::{RowsExt, as_slice, damaged, from_successor};
use super::view::Rows;
use crate::error::Result;
use crate::schema::{IndexId, RecordId, RecordVtable, ValueVersion, expiry_key, expiry_of_key};

/// A record that has expired, and is not removed yet.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct DueRecord {
    pub(crate) expires_at_ms: u64,
    pub(crate) key: Bytes,
}

/// The rule by which the records of one type expire in one state of the rows.
#[derive(Clone, Copy)]
pub(crate) struct Lifetimes {
    record: RecordId,
    vtable: RecordVtable,
    /// The active version, if records of earlier ones expire by their claims.
    claimed_below: Option<u8>,
}

impl Lifetimes {
    pub(crate) fn of<R: Rows + ?Sized>(rows: &R, record: RecordId, vtable: &RecordVtable) -> Result<Lifetimes> {
        let may_change = vtable.before.is_some() && vtable.expires();
        let preparation = if may_change { Preparation::load(rows)? } else { None };
        let claimed_below = preparation.and_then(|preparation| preparation.version_with_new_ttl(record));
        Ok(Lifetimes { record, vtable: *vtable, claimed_below })
    }

    pub(crate) fn record(&self) -> RecordId {
        self.record
    }

    pub(crate) fn has_expired<R: Rows + ?Sized>(
        &self,
        rows: &R,
        key: &[u8],
        value: &[u8],
        now_ms: u64,
    ) -> Result<bool> {
        if !self.is_claimed(rows, key, value)? {
            return Ok(self.vtable.has_expired(value, now_ms));
        }

        let claims = claims_of(rows, self.record, key)?;
        let claim = claims.iter().find(|(index, _)| *index == IndexId::expiry());
        Ok(claim.and_then(|(_, index_key)| expiry_of_key(index_key)).is_some_and(|at_ms| at_ms <= now_ms))
    }

    /// Whether the expiry time in the value of a record no longer counts.
    fn is_claimed<R: Rows + ?Sized>(&self, rows: &R, key: &[u8], value: &[u8]) -> Result<bool> {
        let is_unconverted = ValueVersion::of(value).number() < self.claimed_below;
        Ok(is_unconverted && rows.get(&UpgradeRow::Unchecked.key(self.record, key))?.is_none())
    }

    /// Whether any record has expired by `now_ms` and is not removed yet.
    pub(crate) fn is_due<R: Rows + ?Sized>(&self, rows: &R, now_ms: u64) -> Result<bool> {
        Ok(!self.due(rows, None, now_ms, 1)?.is_empty())
    }

    /// Returns the first records after `last` that have expired by `now_ms`, in the order of their expiry.
    ///
    /// The scan of the index never looks at what the expiry clock has passed. Removed rows stay in the overlays until they
    /// are flushed. A scan from the start would pass over them in every step of a removal, and in every query in the
    /// meantime. If only some records of one instant are removed, the scan still passes over them, because the clock cannot
    /// express a position within an instant. These are at most the rows since the last flush: some 25,000 in 16 MiB, which
    /// take a few milliseconds.
    pub(crate) fn due<R: Rows + ?Sized>(
        &self,
        rows: &R,
        last: Option<&DueRecord>,
        now_ms: u64,
        records_max: usize,
    ) -> Result<Vec<DueRecord>> {
        let after = |index, last: &DueRecord| {
            Bound::Excluded(layout::index_key(self.record, index, &expiry_key(last.expires_at_ms), &last.key))
        };

        let index = IndexId::expiry();
        let clock_ms = rows.clock_ms()?;
        let lower = match last.filter(|last| last.expires_at_ms > clock_ms) {
            Some(last) => after(index, last),
            None => from_successor(&self.instant(index, clock_ms)),
        };
        let mut due = Vec::new();
        for found in self.scan(rows, index, lower, now_ms)? {
            let found = found?;
            if self.claimed_below.is_none() || !self.is_replaced(rows, &found.key)? {
                due.push(found);
            }
            if due.len() == records_max {
                break;
            }
        }
        if self.claimed_below.is_none() {
            return Ok(due);
        }

        // The clock may have passed a claim long before the switch.
        let claims = index.claims();
        let lower = last.map_or(Bound::Included(self.instant(claims, 0)), |last| after(claims, last));
        for found in self.scan(rows, claims, lower, now_ms)?.take(records_max) {
            due.push(found?);
        }
        due.sort_unstable();
        due.truncate(records_max);
        Ok(due)
    }

    /// Whether a claim has taken the place of a record's row in the expiry index.
    fn is_replaced<R: Rows + ?Sized>(&self, rows: &R, key: &[u8]) -> Result<bool> {
        rows.stored(self.record, key)?.map_or(Ok(false), |(_, value)| self.is_claimed(rows, key, &value))
    }

    /// Returns the prefix of the rows of one instant.
    fn instant(&self, index: IndexId, at_ms: u64) -> Bytes {
        layout::index_key_prefix(self.record, index, &expiry_key(at_ms))
    }

    fn scan<'r, R: Rows + ?Sized>(
        &self,
        rows: &'r R,
        index: IndexId,
        lower: Bound<Bytes>,
        now_ms: u64,
    ) -> Result<impl Iterator<Item = Result<DueRecord>> + use<'r, R>> {
        let upper = layout::successor(&self.instant(index, now_ms));
        Ok(rows.scan(as_slice(&lower), as_slice(&upper), false)?.map(|row| {
            let (row_key, row_value) = row?;
            let split = layout::split_index_row(&row_key, &row_value);
            let due =
                split.and_then(|(index_key, key)| Some(DueRecord { expires_at_ms: expiry_of_key(&index_key)?, key }));
            due.ok_or_else(|| damaged("a row of the expiry index is invalid"))
        }))
    }
}
