//! The records of a retired type that a copy still has.

use super::committer::EventualRecords;
use super::local_copy::stuck_records;
use crate::error::Result;
use crate::machine::has_records;
use crate::schema::RecordId;

impl EventualRecords {
    /// Returns whether this program has retired the type, and a restart would still find records of it.
    pub fn has_retired_records(&self, record: RecordId) -> Result<bool> {
        let is_retired = self.catalog().record(record).is_some_and(|vtable| vtable.retired);
        let view = self.durable_view();
        Ok(is_retired && (has_records(&view, record)? || stuck_records(&view, record)?.is_some()))
    }

    /// Removes some of these records. Returns whether it has removed any.
    pub async fn remove_retired(&self, record: RecordId) -> Result<bool> {
        self.change(move |batch| batch.remove_first(record)).await
    }
}
