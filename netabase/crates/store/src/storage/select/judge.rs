//! Decides whether a stored record belongs to the result of a plan, apart from the bounds.

use bytes::Bytes;

use super::probes::Probes;
use super::{RowsExt, damaged};
use crate::error::Result;
use crate::schema::{Plan, RecordId, Selector, TargetCheck};
use crate::storage::as_written::{EarlierReader, as_written};
use crate::storage::{Doomed, Lifetimes, Rows};

/// Returns whether the reader may know of a record with this type, key and value.
pub type MayRead<'a> = &'a dyn Fn(RecordId, &[u8], &[u8]) -> bool;

/// Gets the type and the key of each record that a condition has looked up through a reference.
pub(crate) type OnFollow<'a> = &'a dyn Fn(RecordId, &[u8]);

/// The one for whom a query runs.
#[derive(Clone, Copy, Default)]
pub(super) struct Caller<'a> {
    pub(super) may_read: Option<MayRead<'a>>,
    pub(super) on_follow: Option<OnFollow<'a>>,
}

impl Caller<'_> {
    fn may_read(self, record: RecordId, key: &[u8], value: &[u8]) -> bool {
        self.may_read.is_none_or(|may_read| may_read(record, key, value))
    }
}

pub(super) struct Judge<'a, R: ?Sized> {
    pub(super) source: &'a R,
    pub(super) record: RecordId,
    pub(super) selector: Selector,
    pub(super) caller: Caller<'a>,
    pub(super) doomed: Doomed,
    pub(super) probes: Probes,
    /// Otherwise the keys in each [`Row`](super::Row) are empty.
    pub(super) copies_keys: bool,
    /// With the time of the read, if expired records are still stored and must be hidden.
    expiry: Option<Box<(Lifetimes, u64)>>,
    reader: Option<EarlierReader>,
    crosses_reference: bool,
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
            expiry,
            reader: EarlierReader::of(plan, vtable),
            crosses_reference: plan.conditions.iter().any(|condition| condition.crosses_reference()),
            selector,
        })
    }

    /// Returns whether each stored record exists for the reader.
    pub(super) fn hides_none(&self) -> bool {
        self.expiry.is_none() && !self.reader.is_some_and(EarlierReader::may_lack_records) && !self.doomed.may_exist()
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
        let stored = self.source.stored(self.record, key)?;
        let (round, value) = stored.ok_or_else(|| damaged("an index row refers to a missing record"))?;
        match self.reader {
            Some(_) => Ok((round, as_written(self.source, self.record, &self.selector.vtable, key, value)?)),
            None => Ok((round, value)),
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
        let may_read = || self.caller.may_read(self.record, key, value);
        let meets = || self.selector.meets_conditions(key, value, &|target, key| self.follow(target, key));
        // A rule costs more than a condition. But the notes of a transaction must not show to what a hidden record refers.
        if self.crosses_reference && !may_read() {
            return Ok(false);
        }
        Ok(meets()? && (self.crosses_reference || may_read()))
    }

    /// No target has a `ttl` or is eventually consistent.
    fn follow(&self, TargetCheck { plan, selector }: &TargetCheck, key: &[u8]) -> Result<bool> {
        self.source.on_rows(super::ROWS_PER_SEEK)?;
        self.caller.on_follow.inspect(|on_follow| on_follow(plan.record, key));

        let Some((_, value)) = self.source.undoomed(plan.record, key)? else { return Ok(false) };
        Ok(self.caller.may_read(plan.record, key, &value)
            && selector.meets_conditions(key, &value, &|target, key| self.follow(target, key))?)
    }
}
