//! Reads stored records and contributions.

use std::ops::Bound;

use bytes::Bytes;

use crate::error::{Error, Result};
use crate::eventual::field_times::FieldTimes;
use crate::eventual::layout;
use crate::eventual::message::WritePosition;
use crate::eventual::row::{Content, Contribution, CurrentWrite, HybridTime, Row, Timestamp, WriterId};
use crate::schema::{RecordId, codec};
use crate::storage::{Rows, StoreError, layout as store_layout};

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

/// Returns the row of a stored contribution, whose author has made it with the write `made`.
pub(super) fn contribution_row(
    rows: &dyn Rows,
    (record, key): (RecordId, Bytes),
    made: WritePosition,
    contribution: Contribution,
) -> Result<Row> {
    let relay = rows.get(&layout::relay_key(record, &key, made.0))?;
    let relay = relay.map(|row| layout::split_relay_value(&row).ok_or_else(damaged)).transpose()?;
    let (writer, sequence) = relay.unwrap_or(made);
    let timestamp = Timestamp { time: HybridTime::default(), writer };
    let row = Row::new(record, key, timestamp, sequence, Content::Contribution(contribution));
    Ok(Row { author: relay.map(|_| made), ..row })
}

/// Reads the contribution of an author to a record.
pub(super) fn contribution_by(rows: &dyn Rows, record: RecordId, key: &Bytes, author: WriterId) -> Result<Option<Row>> {
    let stored = stored_contribution(rows, record, key, author)?;
    stored.map(|(sequence, it)| contribution_row(rows, (record, key.clone()), (author, sequence), it)).transpose()
}

/// Reads the contribution of the write at this position. `None` if the disk has lost it.
pub(super) fn contribution_at(
    rows: &dyn Rows,
    position: WritePosition,
    record: RecordId,
    key: &Bytes,
) -> Result<Option<Row>> {
    let author = rows.get(&layout::author_key(position))?;
    let author = author.map(|row| layout::split_number_value(&row).map(WriterId).ok_or_else(damaged)).transpose()?;
    contribution_by(rows, record, key, author.unwrap_or(position.0))
}

/// Returns the current write to a key, which may have removed the record.
pub(super) fn current_write(rows: &dyn Rows, record: RecordId, key: &[u8]) -> Result<Option<CurrentWrite>> {
    let stored = rows.get(&layout::timestamp_key(record, key))?;
    stored.map(|stored| layout::split_timestamp_value(&stored).ok_or_else(damaged)).transpose()
}

/// Returns the field times that are stored with a write.
pub(super) fn stored_times(rows: &dyn Rows, (writer, sequence): WritePosition) -> Result<Option<FieldTimes>> {
    let row = rows.get(&layout::field_times_key(writer, sequence))?;
    row.map(|row| codec::decode(&row).map_err(|_| damaged())).transpose()
}

/// The position of a write, and the record type and the key that it has changed.
pub(super) type StoredWrite = (WritePosition, RecordId, Bytes);

/// Returns the stored writes of a writer, from this one on.
pub(super) fn writes_from(
    rows: &dyn Rows,
    (writer, first): WritePosition,
) -> Result<impl Iterator<Item = Result<StoredWrite>>> {
    let (first, last) = (layout::write_key(writer, first), layout::write_key(writer, u64::MAX));
    Ok(rows.scan(Bound::Included(&first), Bound::Included(&last), false)?.map(|row| {
        let (row_key, target) = row?;
        let (record, key) = layout::split_write_value(&target).ok_or_else(damaged)?;
        Ok((layout::split_write_key(&row_key).ok_or_else(damaged)?, record, key))
    }))
}
