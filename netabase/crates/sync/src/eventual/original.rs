//! A record as it was written, while this copy shows it in a later version.

use bytes::Bytes;

use super::layout;
use crate::error::Result;
use crate::schema::RecordId;
use crate::storage::{Rows, RowsExt};

/// Returns the value from which `shown` was converted. Only that one has the retired fields, which old programs still read.
pub fn original_of(rows: &dyn Rows, record: RecordId, key: &[u8], shown: &Bytes) -> Result<Option<Bytes>> {
    if rows.stored(record, key)?.is_none_or(|(_, value)| value != *shown) {
        return Ok(None);
    }
    let row = rows.get(&layout::timestamp_key(record, key))?;
    Ok(row.as_ref().and_then(layout::split_timestamp_value).and_then(|write| write.original))
}
