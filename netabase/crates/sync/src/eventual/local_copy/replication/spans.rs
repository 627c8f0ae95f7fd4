//! The writes that a page or a comparison passes over: all for a node, and those of one scope for a device.

use std::ops::Bound;

use bytes::Bytes;

use crate::error::Result;
use crate::eventual::layout;
use crate::eventual::local_copy::stored::{StoredWrite, damaged};
use crate::eventual::message::WriteRange;
use crate::eventual::row::{Vector, WritePosition, WriterId};
use crate::storage::Rows;

/// Consecutive writes, in the order of their writers and sequences. Both ends are included.
#[derive(Clone, Copy)]
pub(crate) struct Span {
    pub(crate) first: WritePosition,
    pub(crate) last: WritePosition,
}

impl Span {
    pub(crate) fn of_all(from: WritePosition) -> Span {
        Span { first: from, last: (WriterId(u64::MAX), u64::MAX) }
    }

    /// Returns the writes that a vector covers, from this one on.
    pub(crate) fn of_vector(vector: &Vector, from: WritePosition) -> impl Iterator<Item = Span> {
        let spans = vector.iter().map(move |last| Span { first: from.max((last.0, 0)), last });
        spans.filter(|span| span.first <= span.last)
    }

    pub(crate) fn writes(self, rows: &dyn Rows) -> Result<impl Iterator<Item = Result<StoredWrite>>> {
        let first = layout::write_key(self.first.0, self.first.1);
        let last = layout::write_key(self.last.0, self.last.1);
        let split = |row: Result<(Bytes, Bytes)>| {
            let (row_key, target) = row?;
            let (record, key) = layout::split_write_value(&target).ok_or_else(damaged)?;
            Ok((layout::split_write_key(&row_key).ok_or_else(damaged)?, record, key))
        };
        Ok(rows.scan(Bound::Included(&first), Bound::Included(&last), false)?.map(split))
    }
}

/// Calls `found` with each stored write before `end` that the sorted ranges do not name, until it returns `false`. Returns the
/// position of that write.
pub(crate) fn find_unnamed(
    rows: &dyn Rows,
    spans: impl IntoIterator<Item = Span>,
    end: Option<WritePosition>,
    named: &[WriteRange],
    mut found: impl FnMut(StoredWrite) -> bool,
) -> Result<Option<WritePosition>> {
    // Only the last range that starts at or before a write can contain it.
    let is_named = |(writer, sequence): WritePosition| {
        let after = named.partition_point(|range| (range.writer, range.first) <= (writer, sequence));
        named[..after].last().is_some_and(|range| range.writer == writer && sequence <= range.last)
    };

    for span in spans {
        for write in span.writes(rows)? {
            let write = write?;
            let position = write.0;
            if end.is_some_and(|end| position >= end) {
                return Ok(None);
            }
            if !is_named(position) && !found(write) {
                return Ok(Some(position));
            }
        }
    }
    Ok(None)
}
