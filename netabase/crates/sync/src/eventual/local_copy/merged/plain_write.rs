//! What a removal compares of the plain fields of a record.

use crate::error::Result;
use crate::eventual::field_times::FieldTimes;
use crate::eventual::local_copy::stored::{current_write, stored_times};
use crate::eventual::row::{CurrentWrite, Generation, HybridTime, Row};
use crate::schema::RecordId;
use crate::storage::Rows;

#[derive(Clone, Debug)]
pub(crate) struct PlainWrite {
    pub(crate) generation: Generation,
    pub(crate) time: HybridTime,
    /// `None` if the write has set all fields, or if an audit has restored it.
    pub(crate) carried_times: Option<FieldTimes>,
}

impl PlainWrite {
    /// Returns `None` unless the current write to the key has plain fields.
    pub(crate) fn load(rows: &dyn Rows, record: RecordId, key: &[u8]) -> Result<Option<Self>> {
        Ok(current_write(rows, record, key)?.and_then(|write| PlainWrite::of_stored(rows, &write)))
    }

    pub(crate) fn of_stored(rows: &dyn Rows, write: &CurrentWrite) -> Option<Self> {
        // A removal must also work on a damaged record.
        let carried_times = stored_times(rows, write).ok().flatten();
        Some(PlainWrite { generation: write.generation?, time: write.timestamp.time, carried_times })
    }

    pub(crate) fn of_row(row: &Row) -> Option<Self> {
        let carried_times = super::fields::valid_times(row).cloned();
        Some(PlainWrite { generation: row.content.generation()?, time: row.timestamp.time, carried_times })
    }

    pub(crate) fn times(&self) -> FieldTimes {
        self.carried_times.clone().unwrap_or(FieldTimes::all(self.time))
    }

    /// Returns the same write after a restore at this time.
    pub(crate) fn restored_at(&self, time: Option<HybridTime>) -> Self {
        PlainWrite { carried_times: Some(self.times().with_return(time)), ..self.clone() }
    }
}
