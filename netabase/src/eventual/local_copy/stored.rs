//! Reads stored records and contributions.

use bytes::Bytes;

use crate::error::{Error, Result};
use crate::eventual::layout;
use crate::eventual::message::WritePosition;
use crate::eventual::row::{Content, Contribution, HybridTime, Row, Timestamp, WriterId};
use crate::schema::RecordId;
use crate::storage::{Rows, StoreError, View, layout as store_layout};

/// Returns the value of a stored record.
pub(super) fn stored_value(rows: &dyn Rows, record: RecordId, key: &[u8]) -> Result<Option<Bytes>> {
    let Some(row) = rows.get(&store_layout::record_key(record, key))? else { return Ok(None) };
    let (_round, value) = store_layout::split_record_value(&row).ok_or_else(damaged)?;
    Ok(Some(value))
}

pub(super) fn damaged() -> Error {
    StoreError::Damaged("the eventually consistent records are damaged".to_owned()).into_error()
}

/// Returns the contribution of a writer to a record, and its sequence.
pub(super) fn stored_contribution(
    rows: &dyn Rows,
    record: RecordId,
    key: &[u8],
    writer: WriterId,
) -> Result<Option<(u64, Contribution)>> {
    let row_key = layout::contribution_key(record, key, writer);
    let Some(row) = rows.get(&row_key)? else { return Ok(None) };
    let (_, sequence, contribution) = layout::split_contribution_row(&row_key, &row).ok_or_else(damaged)?;
    Ok(Some((sequence, contribution)))
}

/// Reads the contribution that its writer has made with the write at this position. `None` if the disk has lost it.
pub(super) fn read_contribution(
    view: &View,
    (writer, sequence): WritePosition,
    record: RecordId,
    key: Bytes,
) -> Result<Option<Row>> {
    let Some((_, contribution)) = stored_contribution(view, record, &key, writer)? else { return Ok(None) };
    let timestamp = Timestamp { time: HybridTime::default(), writer };
    Ok(Some(Row::new(record, key, timestamp, sequence, Content::Contribution(contribution))))
}
