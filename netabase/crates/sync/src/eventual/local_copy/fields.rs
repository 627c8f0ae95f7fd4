//! Records with `merge_fields`. Each write has the whole record, and the time of each plain field.
//!
//! The later of two writes replaces the other one, as always. But if the earlier one has the later change to a field, the node
//! that has both writes their combination as a write of its own.
//!
//! Invariants:
//! - A combination has the later time of each field, so the nodes that receive it make no other one for the same writes.
//! - It is only just later than the later write, so it does not beat a removal by a node that had read that write.
//! - A program that cannot read the later write repeats the earlier one instead, and a newer program combines them.
//! - A write without field times has set all fields.

use bytes::Bytes;

use super::Batch;
use super::pages::read_content;
use super::stored::stored_times;
use crate::error::Result;
use crate::eventual::field_times::{FieldId, FieldTimes};
use crate::eventual::layout;
use crate::eventual::row::{Content, CurrentWrite, HybridTime, Row, Timestamp};
use crate::schema::merge::{self, JoinedFields, SeparateFields};
use crate::schema::{RecordId, codec};
use crate::storage::{Change, WriteSet};

const LOG_TARGET: &str = "netabase::eventual::local_copy::fields";

/// Larger field times of a peer are ignored.
const TIMES_BYTES_MAX: usize = 64 << 10;

impl Batch<'_> {
    pub(super) fn separate_fields(&self, record: RecordId) -> Option<SeparateFields> {
        self.catalog.record(record)?.separate
    }

    /// Returns the field times of a write of this node at this time, which causes `change`.
    pub(super) fn times_after(
        &self,
        replaced: Option<&CurrentWrite>,
        change: Option<&Change>,
        time: HybridTime,
    ) -> Result<Option<FieldTimes>> {
        let Some((replaced, change)) = replaced.zip(change) else { return Ok(None) };
        let changed = self.separate_fields(change.record).and_then(|fields| {
            // The merged fields can be large.
            let bare = |value: &Bytes| match self.merged_fields(change.record) {
                Some(_) => self.with_merged_fields(change.record, &merge::plain(value)?),
                None => Some(value.clone()),
            };
            let changed = (fields.changed)(&bare(&change.before.as_ref()?.1)?, &bare(change.after.as_ref()?)?).ok()?;
            Some(changed.into_iter().map(move |field| FieldId::named(fields.names[field])))
        });
        let Some(changed) = changed else { return Ok(None) };
        let mut times = self.times_of(change.record, replaced)?;
        times.iter_mut().for_each(|times| changed.clone().for_each(|field| times.set(field, time)));
        Ok(times)
    }

    /// Returns the field times of a stored write. `None` if the fields of the record type do not merge separately.
    pub(super) fn times_of(&self, record: RecordId, write: &CurrentWrite) -> Result<Option<FieldTimes>> {
        let read =
            |_| Ok(stored_times(&self.draft, write.position())?.unwrap_or(FieldTimes::all(write.timestamp.time)));
        self.separate_fields(record).map(read).transpose()
    }

    /// Adds the rows that replace the field times of one write by those of another one. A program without the attribute passes them
    /// on, too.
    pub(super) fn store_times(&mut self, row: &Row, replaced: Option<&CurrentWrite>, changes: &mut WriteSet) {
        *self.has_field_times |= row.field_times.is_some();
        if !*self.has_field_times {
            return;
        }
        let position = (row.timestamp.writer, row.sequence);
        let replaced = replaced.map(|write| (write.timestamp.writer, write.sequence));
        if let Some((writer, sequence)) = replaced.filter(|replaced| *replaced != position) {
            changes.remove(layout::field_times_key(writer, sequence));
        }
        if let Some(times) = valid_times(row).and_then(|times| codec::encode(times).ok()) {
            changes.put(layout::field_times_key(position.0, position.1), times.into());
        }
    }

    /// Returns the write that replaces both a received write and the stored one. This node must give it a number of its own.
    /// `None` if the later one wins as it is: it has all changes, or the two cannot be combined.
    pub(super) fn combination(&self, row: &Row, stored: &CurrentWrite) -> Result<Option<Row>> {
        let (record, time) = (row.record, row.timestamp.time);
        let is_comparable = row.content.value().is_some() && row.content.generation() == stored.generation;
        let Some(stored_times) = self.times_of(record, stored)?.filter(|_| is_comparable) else { return Ok(None) };
        let times = valid_times(row).cloned().unwrap_or(FieldTimes::all(time));
        let is_later = (row.timestamp, row.sequence) > (stored.timestamp, stored.sequence);
        let (later_times, earlier_times) = if is_later { (times, stored_times) } else { (stored_times, times) };
        let (joined_times, last) = (later_times.join(&earlier_times), time.max(stored.timestamp.time));
        if joined_times == later_times.join(&later_times) || last == HybridTime::MAX {
            return Ok(None);
        }
        let stored = read_content(&self.draft, record, &row.key, stored)?;
        let Some((stored, received)) = stored.value().zip(row.content.value()) else { return Ok(None) };
        let (later, earlier) = if is_later { (received, stored) } else { (stored, received) };
        let is_newer = |value: &Bytes| value.first() > self.catalog.record(record).map(|vtable| &vtable.version);
        let is_readable = |value: &Bytes| !self.needs_other_program(record, Some(value));
        let written = match (is_readable(later), is_readable(earlier)) {
            (true, true) => {
                let is_taken = |field| earlier_times.of(field) > later_times.of(field);
                self.combine(record, [later, earlier], is_taken).map(|value| (value, joined_times))
            }
            // Only a newer program can combine them. It must still get the earlier write.
            (false, true) if is_newer(later) => Some((earlier.clone(), earlier_times)),
            _ => None,
        };
        Ok(written.map(|(value, times)| {
            let content = match row.content.generation() {
                Some(generation) => Content::PlainFields { generation, value },
                None => Content::Record(value),
            };
            // Nodes that still have a dropped tombstone would ignore an earlier write.
            let time = if row.content.generation().is_some() { last } else { last.max(self.dropped.until) }.next(0);
            Row { timestamp: Timestamp { time, ..row.timestamp }, content, field_times: Some(times), ..row.clone() }
        }))
    }

    /// Returns the first value with some fields of the second one. `None` if there are no such fields.
    fn combine(&self, record: RecordId, values: [&Bytes; 2], is_taken: impl Fn(FieldId) -> bool) -> Option<Bytes> {
        // The result has the version of the values, so that their writers can read it.
        let version = values.iter().filter_map(|value| value.first()).max()?;
        let vtable = self.catalog.record(record)?;
        let fields = vtable.versions().filter(|it| it.version >= *version).filter_map(|it| it.separate).last()?;
        let taken: Vec<usize> =
            (0..fields.names.len()).filter(|at| is_taken(FieldId::named(fields.names[*at]))).collect();
        if taken.is_empty() {
            return None;
        }
        let [later, earlier] = values.map(|value| self.with_merged_fields(record, value));
        let combined = (fields.combine)(&later?, &earlier?, &taken).map(Bytes::from).and_then(|value| {
            let plain = vtable.merged.and_then(|_| merge::plain(&value)).unwrap_or(value);
            (plain.len() <= self.record_bytes_max).then_some(plain).ok_or_else(|| "it is too large".to_owned())
        });
        let warn = |reason: &String| {
            tracing::warn!(
                target: LOG_TARGET,
                record = vtable.name,
                reason,
                "two changes to a record cannot be combined: the later one wins"
            );
        };
        combined.inspect_err(warn).ok()
    }

    /// Returns a value that can be decoded: these plain fields, and empty merged ones if the record type has any.
    pub(super) fn with_merged_fields(&self, record: RecordId, plain: &Bytes) -> Option<Bytes> {
        self.merged_fields(record).map_or(Some(plain.clone()), |fields| JoinedFields::new(fields).value(plain).ok())
    }
}

/// Returns the field times of a row, unless they are too large or later than the row. No healthy node sends such times.
fn valid_times(row: &Row) -> Option<&FieldTimes> {
    row.field_times.as_ref().filter(|times| times.last() <= row.timestamp.time && times.bytes() <= TIMES_BYTES_MAX)
}
