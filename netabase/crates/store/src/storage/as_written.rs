//! Reads an eventually consistent record in the version in which it was written.
//!
//! A copy converts each record to the version of its program, and keeps the written value next to it. Only that one has
//! the retired fields, and is exactly what an older program has stored.

use bytes::Bytes;

use super::layout;
use super::view::Rows;
use crate::error::Result;
use crate::schema::{Plan, RecordId, RecordVtable, ValueVersion};

/// Returns the value from which a copy has converted the stored one.
pub fn as_written<R: Rows + ?Sized>(
    rows: &R,
    record: RecordId,
    newest: &RecordVtable,
    key: &[u8],
    stored: Bytes,
) -> Result<Bytes> {
    if !newest.eventual || newest.before.is_none() {
        return Ok(stored);
    }

    let row = rows.get(&layout::timestamp_key(record, key))?;
    // A device can show a record whose written value only a later program reads.
    let is_readable = |plain: &&[u8]| ValueVersion::of(plain) <= newest.version;
    let written = row.as_deref().and_then(layout::written_value).filter(is_readable);
    Ok(written.map_or_else(|| stored.clone(), |plain| newest.with_plain(&stored, plain)))
}

/// The program behind a plan, if it needs the records as they were written.
#[derive(Clone, Copy, Debug)]
pub enum EarlierReader {
    /// It has the version of the copy, and writes the retired fields back for older programs.
    WithRetiredFields,
    /// It has this earlier version.
    Older(u8),
}

impl EarlierReader {
    pub fn of(plan: &Plan, newest: &RecordVtable) -> Option<EarlierReader> {
        match plan.version.filter(|_| newest.eventual)? {
            version if version < newest.version => Some(EarlierReader::Older(version)),
            _ => newest.has_retired_fields.then_some(EarlierReader::WithRetiredFields),
        }
    }

    pub(super) fn may_lack_records(self) -> bool {
        matches!(self, EarlierReader::Older(_))
    }

    pub fn can_read(self, newest: &RecordVtable, written: &[u8]) -> bool {
        match self {
            EarlierReader::WithRetiredFields => true,
            EarlierReader::Older(version) => {
                ValueVersion::of(written) <= version || newest.in_version(written, version).is_some()
            }
        }
    }
}
