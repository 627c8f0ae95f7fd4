//! Decides whether a stored record belongs to the result of a plan, apart from the bounds.

use std::cell::RefCell;

use bytes::Bytes;

use super::links::{Followed, follow};
use super::neighbours::Neighbours;
use super::probes::Probes;
use super::{ROWS_PER_SEEK, Row, RowsExt, Step, damaged};
use crate::error::Result;
use crate::schema::{Plan, RecordId, Selector};
use crate::storage::as_written::{EarlierReader, as_written};
use crate::storage::{Doomed, Lifetimes, Rows, layout};

/// Returns whether the reader may know of a record with this type, key and value.
pub type MayRead<'a> = &'a dyn Fn(RecordId, &[u8], &[u8]) -> bool;

/// Gets everything that a condition has read through a reference.
pub(crate) type OnFollow<'a> = &'a dyn Fn(Followed);

/// The one for whom a query runs.
#[derive(Clone, Copy, Default)]
pub(super) struct Caller<'a> {
    pub(super) may_read: Option<MayRead<'a>>,
    pub(super) on_follow: Option<OnFollow<'a>>,
}

impl Caller<'_> {
    pub(super) fn may_read(self, record: RecordId, key: &[u8], value: &[u8]) -> bool {
        self.may_read.is_none_or(|may_read| may_read(record, key, value))
    }
}

/// A stored record that is not copied yet.
#[derive(Clone, Copy)]
pub(super) struct LentRecord<'r> {
    pub(super) key: &'r [u8],
    pub(super) round: u64,
    pub(super) value: &'r [u8],
}

pub(super) struct Judge<'a, R: ?Sized> {
    pub(super) source: &'a R,
    pub(super) record: RecordId,
    pub(super) selector: Selector,
    pub(super) caller: Caller<'a>,
    pub(super) doomed: Doomed,
    pub(super) probes: Probes,
    /// Otherwise the keys in each [`Row`] are empty.
    pub(super) copies_keys: bool,
    /// Set while records are only counted, and index rows decide. A selected [`Row`] may then be empty.
    pub(super) skips_records: bool,
    /// With the time of the read, if expired records are still stored and must be hidden.
    expiry: Option<Box<(Lifetimes, u64)>>,
    reader: Option<EarlierReader>,
    pub(super) crosses_reference: bool,
    neighbours: RefCell<Neighbours<'a>>,
}

impl<'a, R: Rows + ?Sized> Judge<'a, R> {
    pub(super) fn new(source: &'a R, plan: &Plan, selector: Selector) -> Result<Self> {
        let vtable = &selector.vtable;
        let expiry = match source.expiry_cutoff(plan.record, vtable)? {
            Some(now_ms) => Some(Box::new((Lifetimes::of(source, plan.record, vtable)?, now_ms))),
            None => None,
        };
        Ok(Judge {
            source,
            record: plan.record,
            caller: Caller::default(),
            doomed: Doomed::of(source)?,
            probes: Probes::default(),
            copies_keys: true,
            skips_records: false,
            expiry,
            reader: EarlierReader::of(plan, vtable),
            crosses_reference: plan.conditions.iter().any(|condition| condition.crosses_reference()),
            neighbours: RefCell::default(),
            selector,
        })
    }

    /// Returns whether each stored record exists for the reader.
    pub(super) fn hides_none(&self) -> bool {
        self.caller.may_read.is_none()
            && self.expiry.is_none()
            && !self.reader.is_some_and(EarlierReader::may_lack_records)
            && !self.doomed.may_exist()
    }

    /// Returns whether the reader gets other values than those in the rows of the records.
    pub(super) fn needs_written_values(&self) -> bool {
        self.reader.is_some()
    }

    #[inline]
    pub(super) fn copy_of_key(&self, key: &[u8]) -> Bytes {
        if self.copies_keys { Bytes::copy_from_slice(key) } else { Bytes::new() }
    }

    /// Returns the round and the value of a record that has a row.
    pub(super) fn look_up(&self, key: &[u8]) -> Result<(u64, Bytes)> {
        self.find(key)?.ok_or_else(|| damaged("an index row refers to a missing record"))
    }

    #[inline]
    pub(super) fn find(&self, key: &[u8]) -> Result<Option<(u64, Bytes)>> {
        match self.neighbours.borrow_mut().find(self.source, self.record, key)? {
            Some((round, value)) if self.reader.is_some() => {
                Ok(Some((round, as_written(self.source, self.record, &self.selector.vtable, key, value)?)))
            }
            stored => Ok(stored),
        }
    }

    /// Returns whether the record has neither expired nor been removed, and has a form in the version of the reader.
    #[inline]
    pub(super) fn exists(&self, key: &[u8], value: &[u8]) -> Result<bool> {
        if let Some((lifetimes, now_ms)) = self.expiry.as_deref()
            && lifetimes.has_expired(self.source, key, value, *now_ms)?
        {
            return Ok(false);
        }
        if self.reader.is_some_and(|reader| !reader.can_read(&self.selector.vtable, value)) {
            return Ok(false);
        }
        Ok(!self.doomed.contains(self.source, self.record, key)?)
    }

    /// Returns whether the record meets the conditions, and the caller may read it.
    #[inline]
    pub(super) fn accepts(&self, key: &[u8], value: &[u8]) -> Result<bool> {
        let may_read = || self.may_read(key, value);
        let meets =
            || self.selector.meets_conditions(key, value, &|link, key| follow(self.source, self.caller, link, key));
        // A rule costs more than a condition. But the notes of a transaction must not show to what a hidden record refers.
        if self.crosses_reference && !may_read()? {
            return Ok(false);
        }
        Ok(meets()? && (self.crosses_reference || may_read()?))
    }

    /// A rule may read a retired field, which only the written value has.
    #[inline]
    fn may_read(&self, key: &[u8], value: &[u8]) -> Result<bool> {
        let vtable = &self.selector.vtable;
        if self.caller.may_read.is_none() || self.reader.is_some() || !vtable.has_retired_fields {
            return Ok(self.caller.may_read(self.record, key, value));
        }
        let written = as_written(self.source, self.record, vtable, key, Bytes::copy_from_slice(value))?;
        Ok(self.caller.may_read(self.record, key, &written))
    }

    /// For a record that other rows than the plan's own have named.
    pub(super) fn is_in_bounds(&self, row: &Row) -> Result<bool> {
        let is_decided = self.skips_records && row.value.is_empty();
        Ok(is_decided || self.selector.is_in_bounds(&row.key, &row.value)?)
    }

    /// Returns a test for the rows of records that fail a condition, as far as one field shows that without decoding.
    #[inline]
    pub(super) fn plainly_rejected(&self, over_index: bool) -> impl Fn(&[u8], &[u8]) -> bool {
        let has_values = !over_index && !self.needs_written_values();
        let rejects = has_values.then(|| self.selector.plain_rejection());
        move |_, row_value| {
            let value = row_value.get(layout::ROUND_BYTES..).unwrap_or_default();
            rejects.as_ref().is_some_and(|rejects| rejects(value))
        }
    }

    /// Returns what the indexes say about the record with a key that an index row has named. `None` if it must be read.
    #[inline]
    pub(super) fn without_record(&self, key: &[u8]) -> Result<Option<Step>> {
        self.source.on_rows(ROWS_PER_SEEK)?;
        if self.probes.exclude(self.source, key, self.skips_records)? {
            return Ok(Some(Step::Skipped));
        }
        Ok(self.skips_records.then(|| Step::Selected(Row::default())))
    }
}
