//! The counter of each record type, which stays above the keys of its removed records.
//!
//! This holds for every key of eight bytes. Programs with the same stored schema may differ in `generated`, but all nodes must
//! write the same rows.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::change::Change;
use super::draft::WriteSet;
use super::layout;
use super::view::Rows;
use crate::Error;
use crate::schema::RecordId;

/// Greater keys are forgotten with their records. Otherwise one record with `u64::MAX` would use up all numbers for good.
pub const KEPT_NUMBER_MAX: u64 = u64::MAX / 2;

/// Reads a key or a counter as a number.
pub fn as_number(bytes: &[u8]) -> Option<u64> {
    bytes.try_into().ok().map(u64::from_be_bytes)
}

/// Returns the row that raises the counter of a record type to at least `number`.
pub(crate) fn raise_counter(rows: &dyn Rows, record: RecordId, number: u64) -> Result<WriteSet, Error> {
    let row_key = layout::number_key(record);
    let before = rows.get(&row_key)?;

    let mut raised = WriteSet::default();
    if before.as_deref().and_then(as_number).unwrap_or(0) < number {
        raised.replace(row_key, before.as_deref(), Some(Bytes::copy_from_slice(&number.to_be_bytes())));
    }
    Ok(raised)
}

/// The greatest key of each record type that a round has removed.
#[derive(Default)]
pub(super) struct RemovedNumbers(BTreeMap<RecordId, u64>);

impl RemovedNumbers {
    pub(super) fn note(&mut self, change: &Change) {
        if change.after.is_none()
            && let Some(number @ ..=KEPT_NUMBER_MAX) = as_number(&change.key)
        {
            let greatest = self.0.entry(change.record).or_insert(number);
            *greatest = number.max(*greatest);
        }
    }

    pub(super) fn pop(&mut self) -> Option<(RecordId, u64)> {
        self.0.pop_first()
    }
}
