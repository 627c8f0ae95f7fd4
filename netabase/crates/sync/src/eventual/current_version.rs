//! The current version of a record, as the DHT gets it.

use bytes::Bytes;

use super::committer::EventualRecords;
use super::layout;
use crate::error::Result;
use crate::schema::RecordId;
use crate::storage::{Rows, RowsExt};

impl EventualRecords {
    /// Returns a number that orders the versions of this record in the same way on every node, and the stored value. That is
    /// `None` if the record was removed. Returns nothing if this program cannot read the record, or has never received it.
    ///
    /// Changes to merged fields do not raise the number.
    pub fn current_version(&self, record: RecordId, key: &[u8]) -> Result<Option<(u128, Option<Bytes>)>> {
        let view = self.durable_view();
        let row = view.get(&layout::timestamp_key(record, key))?;
        let Some(write) = row.as_ref().and_then(layout::split_timestamp_value) else { return Ok(None) };
        let value = view.stored(record, key)?.map(|(_, value)| value);
        if value.is_none() && write.original.is_some() {
            return Ok(None);
        }
        let timestamp = write.timestamp;
        Ok(Some((u128::from(timestamp.time.0) << 64 | u128::from(timestamp.writer.0), value)))
    }
}
