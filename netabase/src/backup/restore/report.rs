//! What a restore has found.

use std::collections::BTreeMap;
use std::time::SystemTime;

use crate::error::Result;
use crate::machine::stored_descriptor;
use crate::schema::RecordId;
use crate::storage::{Rows as _, Store, layout};

/// The state that a new directory has. Returned by [`Netabase::restore_with`](crate::Netabase::restore_with).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Restored {
    /// When the node had this state, by its clock. `None` for a single file or a stream.
    pub time: Option<SystemTime>,
    /// The series of scheduled backups from which it is. `None` for a single file or a stream.
    pub series: Option<String>,
    /// The round of the agreed records. 0 in a private network.
    pub round: u64,
    /// The number of records by the name of their type, including those that have expired since.
    pub records: BTreeMap<String, u64>,
    /// How many generated keys and ids of sequences are left out, since lost writes may have used them. 0 if it has no such numbers.
    pub skipped_numbers: u64,
    /// Why this may not be the state that you want: a part was missing or damaged, or another node has written, too.
    pub warnings: Vec<String>,
}

impl Restored {
    pub(crate) fn count_records(&mut self, store: &Store) -> Result<()> {
        let view = store.view();
        for record in stored_descriptor(store)?.iter().flat_map(|descriptor| descriptor.records()) {
            let count = self.records.entry(record.name.clone()).or_default();
            let mut rows = view.scan_prefix(&layout::record_prefix(RecordId::named(&record.name)))?;
            while rows.advance()?.is_some() {
                *count += 1;
            }
        }
        Ok(())
    }
}
