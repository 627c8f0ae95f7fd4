//! Turns bounds on keys into bounds on rows.
//!
//! Keys and index keys are prefix-free. So "all rows with index key k" is one byte prefix, and a bound on an index key
//! becomes a bound on rows that includes or excludes everything with that prefix.

use std::ops::Bound;

use bytes::Bytes;

use super::ROWS_PER_SEEK;
use crate::error::Result;
use crate::schema::{After, Bounds, IndexId, RecordId};
use crate::storage::{Rows, Scan, layout};

/// The bounds of a scan.
pub(crate) type RowBounds = (Bound<Bytes>, Bound<Bytes>);

/// Returns the bounds of the rows that consist of `prefix` and a key between these bounds.
pub(super) fn key_bounds(prefix: &[u8], keys: &Bounds) -> RowBounds {
    let row = |key: &Vec<u8>| Bytes::from([prefix, key].concat());
    let lower = match &keys.lower {
        Bound::Unbounded => Bound::Included(Bytes::copy_from_slice(prefix)),
        bound => bound.as_ref().map(row),
    };
    let upper = match &keys.upper {
        Bound::Unbounded => layout::successor(prefix),
        bound => bound.as_ref().map(row),
    };
    (lower, upper)
}

pub(super) fn index_bounds(record: RecordId, index: IndexId, bounds: &Bounds) -> RowBounds {
    let prefix = layout::index_prefix(record, index);
    let rows_with = |index_key: &Vec<u8>| layout::index_key_prefix(record, index, index_key);
    let lower = match &bounds.lower {
        Bound::Unbounded => Bound::Included(Bytes::copy_from_slice(&prefix)),
        Bound::Included(index_key) => Bound::Included(rows_with(index_key)),
        // Above every row with this index key, whatever the primary key.
        Bound::Excluded(index_key) => from_successor(&rows_with(index_key)),
    };
    let upper = match &bounds.upper {
        Bound::Unbounded => layout::successor(&prefix),
        Bound::Included(index_key) => layout::successor(&rows_with(index_key)),
        Bound::Excluded(index_key) => Bound::Excluded(rows_with(index_key)),
    };
    (lower, upper)
}

/// Returns the lower bound that excludes everything that begins with `prefix`.
pub(in crate::storage) fn from_successor(prefix: &[u8]) -> Bound<Bytes> {
    match layout::successor(prefix) {
        Bound::Excluded(above) => Bound::Included(above),
        other => other,
    }
}

/// Moves the lower or the upper bound to `new`, unless that would add rows.
pub(super) fn narrow((lower, upper): &mut RowBounds, new: Bound<Bytes>, is_upper: bool) {
    let (Bound::Included(row) | Bound::Excluded(row)) = &new else { return };
    let bound = if is_upper { upper } else { lower };
    let moves = match &*bound {
        Bound::Unbounded => true,
        Bound::Included(at) if row == at => true,
        Bound::Included(at) | Bound::Excluded(at) if is_upper => row < at,
        Bound::Included(at) | Bound::Excluded(at) => row > at,
    };
    if moves {
        *bound = new;
    }
}

pub(crate) fn as_slice(bound: &Bound<Bytes>) -> Bound<&[u8]> {
    bound.as_ref().map(|bytes| &bytes[..])
}

/// The rows of one record type or index between two bounds.
#[derive(Clone, Debug)]
pub(crate) struct ReadRange {
    pub(crate) record: RecordId,
    pub(crate) index: Option<IndexId>,
    pub(crate) rows: RowBounds,
}

impl ReadRange {
    /// Returns the rows of the keys between these bounds that follow a position.
    pub(super) fn of(
        record: RecordId,
        index: Option<IndexId>,
        bounds: &Bounds,
        start: Option<&After>,
        reverse: bool,
    ) -> ReadRange {
        let rows = match index {
            None => key_bounds(&layout::record_prefix(record), bounds),
            Some(index) => index_bounds(record, index, bounds),
        };
        let mut range = ReadRange { record, index, rows };
        if let Some(start) = start {
            let row = range.row_at(start);
            narrow(&mut range.rows, Bound::Excluded(row), reverse);
        }
        range
    }

    pub(super) fn scan<'a, R: Rows + ?Sized>(&self, source: &'a R, reverse: bool) -> Result<Scan<'a>> {
        source.on_rows(ROWS_PER_SEEK)?;
        source.scan(as_slice(&self.rows.0), as_slice(&self.rows.1), reverse)
    }

    /// Leaves out the rows after a position.
    pub(crate) fn end_at(&mut self, last: &After, reverse: bool) {
        let end = Bound::Included(self.row_at(last));
        *(if reverse { &mut self.rows.0 } else { &mut self.rows.1 }) = end;
    }

    fn row_at(&self, position: &After) -> Bytes {
        let (index_key, key) = position.keys();
        match self.index {
            None => layout::record_key(self.record, key),
            Some(index) => layout::index_key(self.record, index, index_key, key),
        }
    }
}
