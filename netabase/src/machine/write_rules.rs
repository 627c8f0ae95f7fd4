//! The write rules: a pure function from the current rows and a write to a write set and an outcome.
//!
//! Invariants:
//! - A record and its index rows change together or not at all. A refused write changes nothing.
//! - The result is the same on every node: no clock, no randomness, no iteration over unordered collections.
//! - From protocol level 2 on, a write never runs the user's conversions, which may give other bytes on each node.
//! - An error is returned only if the rows cannot be read.

mod record_type;
mod references;

use bytes::Bytes;

pub(super) use self::record_type::{Obstacle, TakenKeys};
use self::record_type::{OldRow, RecordType};
pub(crate) use self::references::CascadeBudget;
use self::references::{Cascade, References};
use super::versions::{StoredVersions, Versions};
use crate::Error;
use crate::collections::SortedMap;
use crate::command::{Applied, Outcome, RecordKey, Refusal, Write, truncate_reason};
use crate::schema::{Catalog, IndexId, KeyForm, RecordId, RecordVtable, shown};
use crate::storage::{Rows, WriteSet};

/// The write rules of one schema, with the ids of its record types and indexes precomputed.
#[derive(Debug)]
pub(crate) struct WriteRules {
    records: SortedMap<RecordId, RecordType>,
    references: References,
}

impl WriteRules {
    pub(crate) fn new(catalog: &Catalog) -> WriteRules {
        let record = |(id, vtable)| (id, RecordType::new(catalog, id, vtable));
        WriteRules { records: catalog.records().map(record).collect(), references: References::new(catalog) }
    }

    /// Returns what `write` does to `rows` in `round`. `versions` holds the versions in which the rows are stored.
    pub(crate) fn apply(
        &self,
        rows: &dyn Rows,
        versions: &Versions,
        write: &Write,
        round: u64,
    ) -> Result<(WriteSet, Outcome), Error> {
        self.apply_within(rows, versions, (write, round), &mut { CascadeBudget::UNLIMITED })
    }

    /// Like [`apply`](Self::apply), but a cascade must fit into the budget, and uses it up.
    pub(crate) fn apply_within(
        &self,
        rows: &dyn Rows,
        versions: &Versions,
        (write, round): (&Write, u64),
        budget: &mut CascadeBudget,
    ) -> Result<(WriteSet, Outcome), Error> {
        let record = write.record();
        let (Some(record_type), Some(stored)) = (self.records.get(&record), versions.get(record)) else {
            return Ok((WriteSet::default(), Err(Refusal::UnknownRecord { record })));
        };
        let mut changes = WriteSet::default();
        let outcome = match write {
            Write::Put { value, .. } => record_type.put(rows, (versions, stored), value, round, true, &mut changes)?,
            Write::Insert { value, .. } => {
                record_type.put(rows, (versions, stored), value, round, false, &mut changes)?
            }
            Write::Remove { key, .. } if self.references.lead_to(record) => {
                return self.remove_with_cascade(rows, versions, ((record, key.clone()), round), budget);
            }
            Write::Remove { key, .. } => record_type.remove(rows, stored, key, round, &mut changes)?,
        };
        let nothing = changes.rows.is_empty() && changes.change.is_none();
        debug_assert!(outcome.is_ok() || nothing, "a refused write must not change rows");
        Ok((changes, outcome))
    }

    fn remove_with_cascade(
        &self,
        rows: &dyn Rows,
        versions: &Versions,
        (root, round): (RecordKey, u64),
        budget: &mut CascadeBudget,
    ) -> Result<(WriteSet, Outcome), Error> {
        let Cascade { records, left } = self.references.cascade((rows, versions), root, *budget)?;
        let (mut changes, mut outcome) = (WriteSet::default(), left.clone().map(|_| Applied::new(round, false)));
        // The root comes last, so its outcome remains.
        for (record, key) in records.iter().rev() {
            let (Ok(_), Some(record_type), Some(stored)) = (&outcome, self.records.get(record), versions.get(*record))
            else {
                break;
            };
            changes.cascaded.extend(changes.change.take());
            outcome = record_type.remove(rows, stored, key, round, &mut changes)?;
        }
        match (&outcome, left) {
            (Ok(_), Ok(left)) => *budget = left,
            _ => (changes, *budget) = (WriteSet::default(), CascadeBudget::NONE),
        }
        Ok((changes, outcome))
    }

    /// Returns what the removal of a record would lead to. `None` for any other write, and if nothing can refer to the record.
    pub(super) fn cascade(
        &self,
        rows: &dyn Rows,
        versions: &Versions,
        write: &Write,
        budget: CascadeBudget,
    ) -> Result<Option<Cascade>, Error> {
        match write {
            Write::Remove { record, key } if self.references.lead_to(*record) => {
                self.references.cascade((rows, versions), (*record, key.clone()), budget).map(Some)
            }
            _ => Ok(None),
        }
    }

    /// Returns the indexes whose records go with one of this type.
    pub(super) fn cascading(&self, versions: &Versions, record: RecordId) -> Vec<(RecordId, IndexId)> {
        self.references.cascading(versions, record)
    }

    /// Returns the records to which the value of a write refers.
    pub(super) fn targets(&self, write: &Write) -> Vec<RecordKey> {
        let keys =
            self.records.get(&write.record()).and_then(|record_type| record_type.record_keys(write.value()?).ok());
        keys.into_iter().flat_map(|keys| keys.into_targets()).collect()
    }

    /// Returns the key of the record that `write` changes. `None` if its value cannot be decoded.
    pub(crate) fn key(&self, write: &Write) -> Option<Bytes> {
        match write {
            Write::Put { record, value } | Write::Insert { record, value } => {
                Some(self.records.get(record)?.record_keys(value).ok()?.key.into())
            }
            Write::Remove { key, .. } => Some(key.clone()),
        }
    }

    /// Returns the vtable of the newest version of a record type.
    pub(super) fn vtable(&self, record: RecordId) -> Option<&'static RecordVtable> {
        Some(self.records.get(&record)?.vtable())
    }

    /// Returns the record types that expire in at least one version.
    pub(super) fn expiring_types(&self) -> impl Iterator<Item = RecordId> + '_ {
        self.records.values().filter(|record| record.vtable().expires()).map(|record| record.id)
    }

    /// Returns the changes that remove an expired or retired record. `None` if it cannot be decoded, or is not stored
    /// under this key.
    pub(super) fn removal(
        &self,
        rows: &dyn Rows,
        versions: &Versions,
        (record, key): (RecordId, &[u8]),
        round: u64,
    ) -> Result<Option<WriteSet>, Error> {
        let (Some(record_type), Some(stored)) = (self.records.get(&record), versions.get(record)) else {
            return Ok(None);
        };
        let mut changes = WriteSet::default();
        let outcome = record_type.remove(rows, stored, key, round, &mut changes)?;
        Ok(outcome.is_ok_and(|applied| applied.existed).then_some(changes))
    }

    /// Returns the keys of the records because of which this write would be refused.
    pub(super) fn conflicting_keys(
        &self,
        rows: &dyn Rows,
        versions: &Versions,
        write: &Write,
    ) -> Result<Vec<Bytes>, Error> {
        let record = write.record();
        let (Some(record_type), Some(stored)) = (self.records.get(&record), versions.get(record)) else {
            return Ok(Vec::new());
        };
        match write {
            Write::Put { value, .. } => record_type.conflicting_keys(rows, (versions, stored), value, true),
            Write::Insert { value, .. } => record_type.conflicting_keys(rows, (versions, stored), value, false),
            Write::Remove { .. } => Ok(Vec::new()),
        }
    }

    /// Runs the user's conversion of a stored value to this version.
    pub(crate) fn convert(&self, record: RecordId, version: u8, value: &[u8]) -> Result<Bytes, String> {
        self.records.get(&record).ok_or(NOT_IN_SCHEMA)?.convert(version, value)
    }

    /// Returns the changes that replace a row by `new`, its value in the active version.
    ///
    /// A record that has expired by `now_ms` is removed instead: it may not expire in the active version, and would
    /// reappear although reads no longer return it.
    pub(super) fn convert_row(
        &self,
        rows: &dyn Rows,
        record: RecordId,
        (stored, now_ms): (&StoredVersions, u64),
        old: OldRow<'_>,
        new: Result<Bytes, String>,
        taken: &mut TakenKeys,
    ) -> Result<Result<WriteSet, Obstacle>, Error> {
        match self.records.get(&record).ok_or_else(|| NOT_IN_SCHEMA.to_owned()).and_then(|known| Ok((known, new?))) {
            Ok((record_type, new)) => record_type.convert_row(rows, (stored, now_ms), old, &new, taken),
            Err(reason) => Ok(Err(Obstacle::Unconvertible(reason))),
        }
    }

    /// Formats the key of a record for a message.
    pub(super) fn show_key(&self, record: RecordId, key: &[u8]) -> String {
        let form = self.records.get(&record).and_then(|record_type| record_type.key_form.as_ref());
        truncate_reason(shown(form.unwrap_or(&KeyForm::Bytes), key))
    }
}

const NOT_IN_SCHEMA: &str = "its record type is not in this schema";

#[cfg(all(test, feature = "client"))]
mod tests;
