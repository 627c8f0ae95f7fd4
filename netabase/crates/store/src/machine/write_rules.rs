//! The write rules: a pure function from the current rows and a write to a write set and an outcome.
//!
//! Invariants:
//! - A record and its index rows change together or not at all. A refused write changes nothing.
//! - The result is the same on every node: no clock, no randomness, no iteration over unordered collections.
//! - From protocol level 2 on, a write never runs the user's conversions, which may give other bytes on each node.
//! - An error is returned only if the rows cannot be read.

mod cascade;
mod record_type;
mod references;

use std::collections::BTreeMap;

use bytes::Bytes;

use self::cascade::Walk;
pub use self::cascade::{Affected, Cascade, CascadeBudget, Effect, FoundRecords};
pub(super) use self::record_type::{Obstacle, TakenKeys};
use self::record_type::{OldRow, RecordType};
use self::references::References;
use super::versions::{StoredVersions, Versions};
use super::{claims, level};
use crate::Error;
use crate::command::{Applied, Outcome, RecordKey, Refusal, Write, truncate_reason};
use crate::schema::{Catalog, Descriptor, IndexId, KeyForm, OnRemoval, RecordId, RecordVtable, ValueVersion, shown};
use crate::storage::{PendingRemoval, RemovalPhase, Rows, RowsExt, WriteSet};

/// The write rules of one schema, with the ids of its record types and indexes precomputed.
#[derive(Debug)]
pub struct WriteRules {
    records: BTreeMap<RecordId, RecordType>,
    references: References,
}

impl WriteRules {
    pub fn new(catalog: &Catalog) -> WriteRules {
        let record = |(id, vtable)| (id, RecordType::new(catalog, id, vtable));
        WriteRules { records: catalog.records().map(record).collect(), references: References::new(catalog) }
    }

    /// Also enforces the references of the stored record types that the program lacks.
    #[must_use]
    pub fn with_references_of(mut self, stored: &Descriptor) -> WriteRules {
        self.references.add_foreign(stored, |record| self.records.contains_key(&record));
        self
    }

    /// Returns what `write` does to `rows` in `round`. `versions` holds the versions in which the rows are stored.
    pub fn apply(
        &self,
        rows: &dyn Rows,
        versions: &Versions,
        write: &Write,
        round: u64,
    ) -> Result<(WriteSet, Outcome), Error> {
        match self.cascade(rows, versions, write, CascadeBudget::UNLIMITED)? {
            Some(cascade) => self.remove_cascade(rows, versions, &cascade, round),
            None => self.apply_within(rows, versions, (write, round), &mut { CascadeBudget::UNLIMITED }),
        }
    }

    /// Like [`apply`](Self::apply), for the log: a cascade must fit into the budget, uses it up, and clears no reference.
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
            // In an old log, the nodes could not decode this value, and had this outcome.
            Write::Clear { value, .. }
                if level::refusal_of_value(rows, versions, record_type.vtable(), value)?.is_some() =>
            {
                Err(Refusal::Conflict)
            }
            Write::Clear { value, .. } => record_type.store_cleared(rows, stored, value, round, &mut changes)?,
            Write::Remove { key, .. } if !self.references.lead_to(record) => {
                record_type.remove(rows, stored, key, round, &mut changes)?
            }
            Write::Remove { .. } | Write::RemoveAll { .. } => {
                let cascade = self.cascade_of(rows, versions, record, write.removed_keys(), *budget)?;
                // Each node could encode a cleared record in another way. So the sender must have cleared them all before.
                if cascade.left.is_ok() && !cascade.cleared.list().is_empty() {
                    return Ok((changes, Err(Refusal::Conflict)));
                }
                *budget = cascade.left.clone().unwrap_or(*budget);
                return self.remove_cascade(rows, versions, &cascade, round);
            }
            Write::RemoveMarked { ticket, .. } => return decide_removal(rows, record, ticket, round),
        };
        let nothing = changes.rows.is_empty() && changes.change.is_none();
        debug_assert!(outcome.is_ok() || nothing, "a refused write must not change rows");
        claims::follow(rows, versions, &mut changes)?;
        Ok((changes, outcome))
    }

    /// Returns what a removal does if the indexes in `ignored` have no references.
    pub(super) fn remove_ignoring(
        &self,
        rows: &dyn Rows,
        versions: &Versions,
        (record, key): RecordKey,
        ignored: impl Fn(RecordId, IndexId) -> bool,
        round: u64,
    ) -> Result<(WriteSet, Outcome), Error> {
        let references = self.references.without(ignored);
        let walk = Walk::new(&self.records, &references, rows, versions, CascadeBudget::UNLIMITED)?;
        self.remove_cascade(rows, versions, &walk.run(record, std::iter::once(key))?, round)
    }

    /// Returns the changes of a cascade: first those of the cleared records, and last those of the roots.
    pub(super) fn remove_cascade(
        &self,
        rows: &dyn Rows,
        versions: &Versions,
        cascade: &Cascade,
        round: u64,
    ) -> Result<(WriteSet, Outcome), Error> {
        if let Err(refusal) = &cascade.left {
            return Ok((WriteSet::default(), Err(refusal.clone())));
        }

        let mut changes = WriteSet::default();
        let (roots, others) = cascade.removed.list().split_at(cascade.roots);
        for found @ (record, key) in cascade.cleared.list().iter().chain(others.iter().rev()).chain(roots) {
            let (Some(record_type), Some(stored)) = (self.records.get(record), versions.get(*record)) else { continue };
            changes.cascaded.extend(changes.change.take());
            let outcome = if cascade.cleared.contains(found) {
                let (_, value) = rows.stored(*record, key)?.unwrap_or_default();
                match record_type.cleared_value(stored, &value, &|target| cascade.removed.contains(target)) {
                    Ok(cleared) => record_type.store_cleared(rows, stored, &cleared, round, &mut changes)?,
                    Err(reason) => Err(Refusal::undecodable(*record, reason)),
                }
            } else {
                record_type.remove(rows, stored, key, round, &mut changes)?
            };
            if outcome.is_err() {
                return Ok((WriteSet::default(), outcome));
            }
        }
        claims::follow(rows, versions, &mut changes)?;
        Ok((changes, Ok(Applied::new(round, cascade.roots > 0))))
    }

    /// Returns what a removal would lead to. `None` for any other write, and if nothing can refer to its records.
    pub(super) fn cascade(
        &self,
        rows: &dyn Rows,
        versions: &Versions,
        write: &Write,
        budget: CascadeBudget,
    ) -> Result<Option<Cascade>, Error> {
        match write {
            Write::Remove { record, .. } | Write::RemoveAll { record, .. }
                if self.references.lead_to(*record) && versions.get(*record).is_some() =>
            {
                self.cascade_of(rows, versions, *record, write.removed_keys(), budget).map(Some)
            }
            _ => Ok(None),
        }
    }

    /// Returns what the removal of the records with these keys would lead to.
    fn cascade_of(
        &self,
        rows: &dyn Rows,
        versions: &Versions,
        record: RecordId,
        keys: impl Iterator<Item = Bytes>,
        budget: CascadeBudget,
    ) -> Result<Cascade, Error> {
        Walk::new(&self.records, &self.references, rows, versions, budget)?.run(record, keys)
    }

    /// The same without a budget, for records that exist.
    pub fn whole_cascade(&self, rows: &dyn Rows, versions: &Versions, roots: Vec<RecordKey>) -> Result<Cascade, Error> {
        Walk::new(&self.records, &self.references, rows, versions, CascadeBudget::UNLIMITED)?
            .run_from(roots.into_iter())
    }

    pub fn is_referred_to(&self, record: RecordId) -> bool {
        self.references.lead_to(record)
    }

    /// Describes one of [`Cascade::others`]. `None` if it has expired, so that no rule is asked.
    pub fn affected(
        &self,
        rows: &dyn Rows,
        versions: &Versions,
        cascade: &Cascade,
        other: &RecordKey,
    ) -> Result<Option<Affected>, Error> {
        let record = other.0;
        let Some(vtable) = self.vtable(record) else { return Ok(None) };
        let Some((_, value)) = rows.record(record, vtable, &other.1)? else { return Ok(None) };

        let effect = if cascade.left.is_err() {
            Effect::Revealed
        } else if cascade.removed.contains(other) {
            Effect::Removed
        } else {
            let cleared = self.cleared_value(versions, record, &value, &|target| cascade.removed.contains(target));
            cleared.map_or(Effect::Revealed, Effect::Cleared)
        };
        Ok(Some(Affected { record, key: other.1.clone(), value, effect }))
    }

    /// Returns whether this write can be a removal that clears references.
    pub fn may_clear(&self, write: &Write) -> bool {
        write.value().is_none() && self.references.lead_to(write.record()) && self.references.any_clears()
    }

    /// Runs the user's code to take the references with `clear` to removed records out of a stored value.
    pub fn cleared_value(
        &self,
        versions: &Versions,
        record: RecordId,
        value: &Bytes,
        is_removed: &dyn Fn(&RecordKey) -> bool,
    ) -> Result<Bytes, String> {
        self.records.get(&record).ok_or(NOT_IN_SCHEMA)?.cleared_value(
            versions.get(record).ok_or(NOT_IN_SCHEMA)?,
            value,
            is_removed,
        )
    }

    /// Returns the indexes whose records go with one of this type.
    pub(super) fn cascading(&self, versions: &Versions, record: RecordId) -> Vec<(RecordId, IndexId)> {
        self.references.to(versions, record, OnRemoval::Cascade).iter().map(|it| (it.record, it.rows)).collect()
    }

    /// Returns the records to which a stored value refers.
    pub fn targets(&self, record: RecordId, value: &[u8]) -> Vec<RecordKey> {
        let keys = self.records.get(&record).and_then(|record_type| record_type.record_keys(value).ok());
        keys.into_iter().flat_map(|keys| keys.into_targets()).collect()
    }

    /// Returns the key of the record that `write` changes. `None` if its value cannot be decoded, or if there are several.
    pub fn key(&self, write: &Write) -> Option<Bytes> {
        match write {
            Write::Put { record, value } | Write::Insert { record, value } | Write::Clear { record, value } => {
                Some(self.records.get(record)?.record_keys(value).ok()?.key.into())
            }
            Write::Remove { key, .. } => Some(key.clone()),
            Write::RemoveAll { .. } | Write::RemoveMarked { .. } => None,
        }
    }

    /// Returns the vtable of the newest version of a record type.
    pub(super) fn vtable(&self, record: RecordId) -> Option<&'static RecordVtable> {
        Some(self.records.get(&record)?.vtable())
    }

    /// Returns the record types that expire in at least one version.
    pub(super) fn expiring_types(&self) -> impl Iterator<Item = (RecordId, &'static RecordVtable)> + '_ {
        self.records.values().map(|record| (record.id, record.vtable())).filter(|(_, vtable)| vtable.expires())
    }

    /// Returns the changes that remove an expired, doomed or retired record. `None` if it cannot be decoded, or is not stored
    /// under this key.
    pub fn removal(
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
        claims::follow(rows, versions, &mut changes)?;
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
            _ => Ok(Vec::new()),
        }
    }

    /// Returns the write in the active version, if it is a put that would be refused for its older one. Runs the user's code.
    pub(super) fn updated(&self, versions: &Versions, write: &Write) -> Option<Write> {
        let (Write::Put { record, value } | Write::Insert { record, value }) = write else { return None };
        let stored =
            versions.get(*record).filter(|stored| ValueVersion::of(value) < versions.oldest_writable(stored))?;
        let value = self.convert(*record, stored.active, value).ok()?;
        Some(if let Write::Put { .. } = write {
            Write::Put { record: *record, value }
        } else {
            Write::Insert { record: *record, value }
        })
    }

    /// Refuses a write if [`updated`](Self::updated) would drop a moved field of it.
    pub(super) fn refusal_of_overtaken(&self, versions: &Versions, write: &Write) -> Option<Refusal> {
        let record = write.record();
        let reason = self.vtable(record)?.check_overtaken(write.value()?, versions.active(record)?).err()?;
        Some(Refusal::undecodable(record, reason))
    }

    /// Runs the user's conversion of a stored value to this version.
    pub fn convert(&self, record: RecordId, version: u8, value: &[u8]) -> Result<Bytes, String> {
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
            Ok((record_type, new)) => {
                let mut converted = record_type.convert_row(rows, (stored, now_ms), old, &new, taken)?;
                if let (Ok(changes), Some([_, ..])) = (&mut converted, stored.claimed.as_deref()) {
                    claims::remove(rows, record, old.1, changes)?;
                }
                Ok(converted)
            }
            Err(reason) => Ok(Err(Obstacle::Unconvertible(reason))),
        }
    }

    /// Describes a record that cannot be converted.
    pub(super) fn unconvertible(&self, record: RecordId, key: &[u8], reason: String) -> String {
        let key = self.show_key(record, key);
        format!(
            "the record with the key {key} cannot be converted ({reason}): store it again, remove it, or correct the program"
        )
    }

    /// Describes a record whose new reference leads to this missing record.
    pub(super) fn orphan(
        &self,
        record: RecordId,
        key: &[u8],
        index: &str,
        (target, missing): (RecordId, &[u8]),
    ) -> String {
        let key = self.show_key(record, key);
        let missing = self.show_key(target, missing);
        let target = self.rust_name(target);
        format!(
            "the record with the key {key} cannot be converted (its `{index}` refers to a record that does not exist): change \
             it, remove it, or store a `{target}` with the key {missing}. If that field is new, \
             set it in a migration step (`Migrations::for_each`), or make it an `Option`"
        )
    }

    /// Describes two records with the same value in a new unique index.
    pub(super) fn duplicate(&self, record: RecordId, keys: [&[u8]; 2], index: &str) -> String {
        let [first, second] = keys.map(|key| self.show_key(record, key));
        format!(
            "the records with the keys {first} and {second} have the same value in the unique index `{index}`: change or \
             remove one of them"
        )
    }

    pub(super) fn rust_name(&self, record: RecordId) -> &str {
        self.records.get(&record).map_or("?", |record_type| &record_type.rust_name)
    }

    /// Formats the key of a record for a message.
    pub(super) fn show_key(&self, record: RecordId, key: &[u8]) -> String {
        let form = self.records.get(&record).and_then(|record_type| record_type.key_form.as_ref());
        truncate_reason(shown(form.unwrap_or(&KeyForm::Bytes), key))
    }
}

/// Decides the pending removal, unless the leader has given it up.
fn decide_removal(rows: &dyn Rows, record: RecordId, ticket: &[u8], round: u64) -> Result<(WriteSet, Outcome), Error> {
    let is_ours = |pending: &PendingRemoval| pending.ticket == ticket && pending.phase == RemovalPhase::Marking;
    let Some(mut pending) = PendingRemoval::load(rows)?.filter(is_ours) else {
        // With this refusal, the caller marks the records again, and its request id stays unused.
        return Ok((WriteSet::default(), Err(Refusal::CascadeTooLarge { record, index: IndexId(0) })));
    };
    pending.phase = RemovalPhase::Clearing;
    Ok((pending.into_row(rows)?, Ok(Applied::new(round, true))))
}

const NOT_IN_SCHEMA: &str = "its record type is not in this schema";

#[cfg(test)]
mod tests;
