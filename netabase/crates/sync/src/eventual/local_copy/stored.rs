//! Reads stored records and contributions.

use std::ops::Bound;

use bytes::Bytes;

use super::replication::Span;
use crate::error::{Error, Result};
use crate::eventual::field_times::FieldTimes;
use crate::eventual::layout;
use crate::eventual::row::{Content, Contribution, CurrentWrite, HybridTime, Row, Timestamp, WritePosition, WriterId};
use crate::schema::{RecordId, codec};
use crate::storage::{Rows, StoreError, layout as store_layout};

/// The maximum number and the maximum size of the rows that one step of a long change reads. The last one may exceed it.
pub(super) const STEP_ROWS: usize = 1_000;
pub(super) const STEP_BYTES: usize = 4 << 20;

/// Returns the value of a stored record.
pub(in crate::eventual) fn stored_value(rows: &dyn Rows, record: RecordId, key: &[u8]) -> Result<Option<Bytes>> {
    let Some(row) = rows.get(&store_layout::record_key(record, key))? else { return Ok(None) };
    let (_round, value) = store_layout::split_record_value(&row).ok_or_else(damaged)?;
    Ok(Some(value))
}

pub(super) fn damaged() -> Error {
    StoreError::Damaged("the eventually consistent records are damaged".to_owned()).into_error()
}

/// Returns the contribution of a writer to a record, and its sequence.
pub(in crate::eventual) fn stored_contribution(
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
pub(in crate::eventual) fn stored_times(rows: &dyn Rows, write: &CurrentWrite) -> Result<Option<FieldTimes>> {
    let encoded = match &write.encoded_times {
        Some(encoded) => encoded.clone(),
        None => rows.get(&layout::field_times_key(write.timestamp.writer, write.sequence))?.unwrap_or_default(),
    };
    if encoded.is_empty() { Ok(None) } else { codec::decode(&encoded).map(Some).map_err(|_| damaged()) }
}

/// The position of a write, and the record type and the key that it has changed.
pub(super) type StoredWrite = (WritePosition, RecordId, Bytes);

/// Returns the stored writes of a writer, from this one on.
pub(super) fn writes_from(rows: &dyn Rows, first: WritePosition) -> Result<impl Iterator<Item = Result<StoredWrite>>> {
    Span { first, last: (first.0, u64::MAX) }.writes(rows)
}

/// Returns the contributions to all generations of a record, each with its writer and sequence.
pub(super) fn contributions_to(
    rows: &dyn Rows,
    record: RecordId,
    key: &[u8],
) -> Result<Vec<(WriterId, u64, Contribution)>> {
    let mut contributions = Vec::new();
    for row in rows.scan_prefix(&layout::contribution_prefix(record, key))? {
        let (row_key, row) = row?;
        let contribution = layout::split_contribution_row(&row_key, &row).ok_or_else(damaged)?;
        // A contribution to an invalid key can begin with the same bytes.
        if row_key == layout::contribution_key(record, key, contribution.0) {
            contributions.push(contribution);
        }
    }
    Ok(contributions)
}

/// Returns the same as rows.
pub(super) fn contribution_rows(rows: &dyn Rows, record: RecordId, key: &Bytes) -> Result<Vec<Row>> {
    let row = |(author, sequence, contribution)| {
        contribution_row(rows, (record, key.clone()), (author, sequence), contribution)
    };
    contributions_to(rows, record, key)?.into_iter().map(row).collect()
}

/// Rows in key order, and the last one of them if there may be more.
type NextRows = (Vec<(Bytes, Bytes)>, Option<Bytes>);

/// Returns the next rows with this prefix, after the row `after`.
pub(super) fn next_rows(rows: &dyn Rows, prefix: &[u8], after: Option<&Bytes>) -> Result<NextRows> {
    let lower = after.map_or(Bound::Included(prefix), |after| Bound::Excluded(&after[..]));
    let upper = store_layout::successor(prefix);

    let mut next = Vec::new();
    let mut bytes = 0;
    for row in rows.scan(lower, upper.as_ref().map(|upper| &upper[..]), false)? {
        let (row_key, row) = row?;
        bytes += row.len();
        next.push((row_key, row));
        if next.len() == STEP_ROWS || bytes >= STEP_BYTES {
            let last = next.last().map(|(row_key, _)| row_key.clone());
            return Ok((next, last));
        }
    }
    Ok((next, None))
}
