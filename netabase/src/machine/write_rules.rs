//! The write rules: a pure function from the current rows and a write to a write set and an outcome.
//!
//! Invariants:
//! - A record and its index rows change together or not at all. A refused write changes nothing.
//! - The result is the same on every node: no clock, no randomness, no iteration over unordered collections.
//! - From protocol level 2 on, a write never runs the user's conversions, which may give other bytes on each node.
//! - An error is returned only if the rows cannot be read.

mod references;

use std::collections::HashMap;

use bytes::Bytes;

pub(crate) use self::references::CascadeBudget;
use self::references::{Cascade, References};
use super::versions::{StoredVersions, Versions};
use crate::Error;
use crate::collections::SortedMap;
use crate::command::{Applied, Outcome, RecordKey, Refusal, Write, truncate_reason};
use crate::schema::{Catalog, IndexId, KeyForm, RecordId, RecordVtable, expiry_of_key, shown};
use crate::storage::{Change, Rows, RowsExt, WriteSet, layout};

/// The write rules of one schema, with the ids of its record types and indexes precomputed.
#[derive(Debug)]
pub(crate) struct WriteRules {
    records: SortedMap<RecordId, RecordType>,
    references: References,
}

#[derive(Debug)]
struct RecordType {
    id: RecordId,
    key_form: Option<KeyForm>,
    /// The newest version first.
    versions: Vec<Version>,
}

/// One version of a record type.
#[derive(Debug)]
struct Version {
    vtable: &'static RecordVtable,
    /// In the order of `vtable.indexes`.
    indexes: Vec<Index>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Index {
    id: IndexId,
    unique: bool,
    is_expiry: bool,
    /// The record type to which its keys refer.
    target: Option<RecordId>,
}

/// The keys under which a record is stored: its own, and those in its indexes.
#[derive(Debug, Default)]
struct RecordKeys {
    key: Vec<u8>,
    /// In the order of the indexes, and sorted within each.
    in_indexes: Vec<(Index, Vec<u8>)>,
}

/// Why a row cannot be converted.
pub(super) enum Obstacle {
    Unconvertible(String),
    /// The record with the key `holder` has the same value in a unique index, in the row `index_row`.
    Duplicate {
        index: &'static str,
        holder: Bytes,
        index_row: Bytes,
    },
}

/// The unique index keys that earlier rows of a step have taken, each with the key of its record. A step does not see its own
/// changes.
pub(super) type TakenKeys = HashMap<(IndexId, Vec<u8>), Bytes>;

/// A stored row, with the key, the round and the value of its record.
type OldRow<'a> = (&'a Bytes, &'a Bytes, u64, &'a Bytes);

impl RecordKeys {
    /// Returns when the record expires, or `None` if it never does.
    fn expires_at_ms(&self) -> Option<u64> {
        let (_, index_key) = self.in_indexes.iter().find(|(index, _)| index.is_expiry)?;
        expiry_of_key(index_key)
    }

    /// Returns the index as the version of this record declares it, if the record has this key in it.
    fn find(&self, (index, index_key): &(Index, Vec<u8>)) -> Option<Index> {
        let mut rest = &self.in_indexes[..];
        while let Some((first, _)) = rest.first() {
            let keys = rest.split_off(..rest.partition_point(|(known, _)| known.id == first.id))?;
            if first.id == index.id {
                return keys.binary_search_by(|(_, known)| known.cmp(index_key)).is_ok().then_some(*first);
            }
        }
        None
    }

    fn contains(&self, index_entry: &(Index, Vec<u8>)) -> bool {
        self.find(index_entry).is_some()
    }

    /// Returns whether the record has this index key and no other record may have it. In a version where the index is
    /// not unique, other records may have the same key.
    fn owns(&self, index_entry: &(Index, Vec<u8>)) -> bool {
        self.find(index_entry).is_some_and(|known| known.unique)
    }
}

impl WriteRules {
    pub(crate) fn new(catalog: &Catalog) -> WriteRules {
        let index = |index: &crate::schema::IndexVtable| Index {
            id: IndexId::named(index.name),
            unique: index.unique,
            is_expiry: index.is_expiry(),
            target: index.reference.and_then(|reference| catalog.target(&reference)).map(|(target, _)| target),
        };
        let version =
            |vtable: &'static RecordVtable| Version { vtable, indexes: vtable.indexes.iter().map(index).collect() };
        let record = |(id, vtable): (RecordId, &'static RecordVtable)| {
            let versions = std::iter::successors(Some(vtable), |vtable| vtable.before).map(version).collect();
            let described = catalog.descriptor().records().iter().find(|described| described.name == vtable.name);
            let key_form = described.and_then(|described| described.versions.last()).map(|newest| newest.key.clone());
            (id, RecordType { id, key_form, versions })
        };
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
        let in_indexes = keys.into_iter().flat_map(|keys| keys.in_indexes);
        in_indexes.filter_map(|(index, key)| Some((index.target?, key.into()))).collect()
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
        Some(self.records.get(&record)?.versions.first()?.vtable)
    }

    /// Returns the record types that expire in at least one version.
    pub(super) fn expiring_types(&self) -> impl Iterator<Item = RecordId> + '_ {
        self.records.values().filter(|record| record.versions[0].vtable.expires()).map(|record| record.id)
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

impl RecordType {
    fn put(
        &self,
        rows: &dyn Rows,
        (versions, stored): (&Versions, &StoredVersions),
        value: &Bytes,
        round: u64,
        may_replace: bool,
        changes: &mut WriteSet,
    ) -> Result<Outcome, Error> {
        let record = self.id;
        let is_outdated = |version: &u8| *version < stored.active && *version < versions.oldest_writable(stored);
        if let Some(version) = value.first().copied().filter(is_outdated) {
            return Ok(Err(Refusal::Outdated { record, version, active: stored.active }));
        }
        let (value, new) = match self.to_stored(versions, stored.active, value) {
            Ok(Some(new)) => new,
            Ok(None) => return Ok(Err(Refusal::NotActive { record, active: stored.active })),
            Err(reason) => return Ok(Err(Refusal::undecodable(record, reason))),
        };
        let row_key = layout::record_key(record, &new.key);
        let old_row = rows.get(&row_key)?;
        let existed = old_row.is_some();
        if existed && !may_replace {
            return Ok(Err(Refusal::AlreadyExists { record }));
        }
        if self.has_expired(rows, &new)? {
            // The result is as if it had been stored and removed at once.
            return self.remove(rows, stored, &new.key, round, changes);
        }
        let old =
            old_row.as_ref().map_or(Ok(RecordKeys::default()), |row| self.stored_record_keys(stored, &new.key, row));
        let old = match old {
            Ok(old) => old,
            Err(reason) => return Ok(Err(Refusal::undecodable(record, reason))),
        };
        for (index, index_key) in
            new.in_indexes.iter().filter(|index_entry| index_entry.0.unique && !old.owns(index_entry))
        {
            // A unique key that the record already has needs no check.
            if self.other_holder(rows, index.id, index_key, &new.key)?.is_some() {
                return Ok(Err(Refusal::UniqueViolation { record, index: index.id }));
            }
        }
        if let Some(index) = self.missing_reference(rows, &old, &new)? {
            return Ok(Err(Refusal::MissingReference { record, index }));
        }
        let new_row = layout::record_value(round, &value);
        changes.change = Some(self.change(&row_key, old_row.as_ref(), Some(&new_row)));
        self.replace(changes, row_key, (&old, old_row.as_ref()), (&new, new_row));
        Ok(Ok(Applied::new(round, existed)))
    }

    fn remove(
        &self,
        rows: &dyn Rows,
        stored: &StoredVersions,
        key: &[u8],
        round: u64,
        changes: &mut WriteSet,
    ) -> Result<Outcome, Error> {
        let row_key = layout::record_key(self.id, key);
        let Some(row) = rows.get(&row_key)? else {
            return Ok(Ok(Applied::new(round, false)));
        };
        let old = match self.stored_record_keys(stored, key, &row) {
            Ok(old) => old,
            Err(reason) => return Ok(Err(Refusal::undecodable(self.id, reason))),
        };
        changes.change = Some(self.change(&row_key, Some(&row), None));
        changes.replace(row_key, Some(&row), None);
        for (index, index_key) in &old.in_indexes {
            let row_key = layout::index_key(self.id, index.id, index_key, key);
            changes.replace(row_key, Some(&layout::index_value(index_key)), None);
        }
        Ok(Ok(Applied::new(round, true)))
    }

    fn convert_row(
        &self,
        rows: &dyn Rows,
        (stored, now_ms): (&StoredVersions, u64),
        (row, key, round, old_value): OldRow<'_>,
        value: &Bytes,
        taken: &mut TakenKeys,
    ) -> Result<Result<WriteSet, Obstacle>, Error> {
        let unconvertible = |reason: String| Ok(Err(Obstacle::Unconvertible(reason)));
        if value.first() != Some(&stored.active) {
            return unconvertible("the new value has another version".to_owned());
        }
        let (old, new) = match self.record_keys(old_value).and_then(|old| Ok((old, self.record_keys(value)?))) {
            Ok(record_keys) => record_keys,
            Err(reason) => return unconvertible(reason),
        };
        if old.key != key[..] || new.key != key[..] {
            return unconvertible("its key differs from the key of its row in one of the versions".to_owned());
        }
        let had_expired = old.expires_at_ms().is_some_and(|expires_at_ms| expires_at_ms <= now_ms);
        // A record may also have expired only in terms of the new version. The clock of the log decides that.
        if had_expired || self.has_expired(rows, &new)? {
            let mut changes = WriteSet::default();
            let removed = self.remove(rows, stored, key, round, &mut changes)?;
            return match removed {
                Ok(_) => Ok(Ok(changes)),
                Err(refusal) => unconvertible(format!("it cannot be removed: {refusal:?}")),
            };
        }
        if let Some(index) = self.missing_reference(rows, &old, &new)? {
            return unconvertible(format!("its `{}` refers to a record that does not exist", self.index_name(index)));
        }
        let gained: Vec<_> =
            new.in_indexes.iter().filter(|index_entry| index_entry.0.unique && !old.owns(index_entry)).collect();
        for (index, index_key) in &gained {
            let holder = match taken.get(&(index.id, index_key.clone())) {
                None => self.other_holder(rows, index.id, index_key, key)?,
                holder => holder.cloned(),
            };
            if let Some(holder) = holder {
                let index_row = layout::index_key(self.id, index.id, index_key, &holder);
                return Ok(Err(Obstacle::Duplicate { index: self.index_name(index.id), holder, index_row }));
            }
        }
        taken.extend(gained.into_iter().map(|(index, index_key)| ((index.id, index_key.clone()), key.clone())));
        let mut changes = WriteSet::default();
        let new_row = layout::record_value(round, value);
        self.replace(&mut changes, layout::record_key(self.id, key), (&old, Some(row)), (&new, new_row));
        Ok(Ok(changes))
    }

    /// Returns an index in which the record gains a reference to a missing record.
    fn missing_reference(&self, rows: &dyn Rows, old: &RecordKeys, new: &RecordKeys) -> Result<Option<IndexId>, Error> {
        for index_entry @ (index, key) in &new.in_indexes {
            let Some(target) = index.target else { continue };
            let is_known = old.find(index_entry) == Some(*index) || (target == self.id && *key == new.key);
            if !is_known && rows.get(&layout::record_key(target, key))?.is_none() {
                return Ok(Some(index.id));
            }
        }
        Ok(None)
    }

    /// Returns whether the clock of the log has passed the expiry of a record.
    fn has_expired(&self, rows: &dyn Rows, new: &RecordKeys) -> Result<bool, Error> {
        match new.expires_at_ms() {
            Some(expires_at_ms) => Ok(expires_at_ms <= rows.clock_ms()?),
            None => Ok(false),
        }
    }

    fn conflicting_keys(
        &self,
        rows: &dyn Rows,
        (versions, stored): (&Versions, &StoredVersions),
        value: &Bytes,
        may_replace: bool,
    ) -> Result<Vec<Bytes>, Error> {
        let Ok(Some((_, new))) = self.to_stored(versions, stored.active, value) else { return Ok(Vec::new()) };
        let mut keys = Vec::new();
        if !may_replace {
            keys.push(Bytes::copy_from_slice(&new.key));
        }
        for (index, index_key) in new.in_indexes.iter().filter(|(index, _)| index.unique) {
            // There may be several if the index was not unique in an earlier version.
            for holder in rows.scan_prefix(&layout::index_key_prefix(self.id, index.id, index_key))? {
                let (row_key, row_value) = holder?;
                let holder = layout::split_index_row(&row_key, &row_value);
                keys.extend(holder.map(|(_, key)| key).filter(|key| *key != new.key));
            }
        }
        Ok(keys)
    }

    /// Writes the record's row and those index rows that differ between `old` and `new`.
    fn replace(
        &self,
        changes: &mut WriteSet,
        row_key: Bytes,
        (old, old_row): (&RecordKeys, Option<&Bytes>),
        (new, new_row): (&RecordKeys, Bytes),
    ) {
        changes.rows.reserve_exact(1 + old.in_indexes.len() + new.in_indexes.len());
        changes.replace(row_key, old_row.map(|row| &row[..]), Some(new_row));
        for index_entry in old.in_indexes.iter().filter(|index_entry| !new.contains(index_entry)) {
            let (index, index_key) = index_entry;
            let row_key = layout::index_key(self.id, index.id, index_key, &new.key);
            changes.replace(row_key, Some(&layout::index_value(index_key)), None);
        }
        for index_entry in new.in_indexes.iter().filter(|index_entry| !old.contains(index_entry)) {
            let (index, index_key) = index_entry;
            let row_key = layout::index_key(self.id, index.id, index_key, &new.key);
            changes.replace(row_key, None, Some(layout::index_value(index_key)));
        }
    }

    /// Returns the change for the watchers of the record. It shares the memory of the rows.
    fn change(&self, row_key: &Bytes, old_row: Option<&Bytes>, new_row: Option<&Bytes>) -> Change {
        Change {
            record: self.id,
            key: layout::split_record_key(row_key).unwrap_or_default(),
            // `None` also for a damaged row that is too short to hold a record.
            before: old_row.and_then(layout::split_record_value),
            after: new_row.and_then(layout::split_record_value).map(|(_, value)| value),
        }
    }

    /// Returns the index keys of the record in `row`, which is stored under `key`.
    ///
    /// Decodes nothing if no version in use has an index. Other versions are ignored, since not every program has the
    /// same ones.
    fn stored_record_keys(&self, stored: &StoredVersions, key: &[u8], row: &Bytes) -> Result<RecordKeys, String> {
        let has_no_index = |version: u8| self.version(version).is_ok_and(|version| version.indexes.is_empty());
        if (stored.floor..=stored.active).all(has_no_index) {
            return Ok(RecordKeys::default());
        }
        let (_, value) = layout::split_record_value(row).ok_or("the stored record's row is too short")?;
        let stored = self.record_keys(&value).map_err(|reason| format!("the stored record: {reason}"))?;
        if stored.key != key {
            // Its index rows would be searched under the wrong key and remain.
            return Err("the key of the stored record differs from the key of its row".to_owned());
        }
        Ok(stored)
    }

    /// Returns the value that a put stores, and its keys. `None` if the value has a later version than the active one.
    fn to_stored(&self, versions: &Versions, active: u8, value: &Bytes) -> Result<Option<(Bytes, RecordKeys)>, String> {
        let value = match value.first().ok_or("it is empty")?.cmp(&active) {
            std::cmp::Ordering::Greater => return Ok(None),
            std::cmp::Ordering::Less if versions.converts_locally() => self.convert(active, value)?,
            std::cmp::Ordering::Less | std::cmp::Ordering::Equal => value.clone(),
        };
        let record_keys = self.record_keys(&value)?;
        Ok(Some((value, record_keys)))
    }

    fn convert(&self, version: u8, value: &[u8]) -> Result<Bytes, String> {
        if value.first() > Some(&version) {
            return Err("it is in a later version".to_owned());
        }
        let (before, value) = (self.record_keys(value)?, (self.version(version)?.vtable.convert)(value)?);
        if self.record_keys(&value)?.key != before.key {
            // It would replace another record and leave its own row behind.
            return Err("its `From` changes the key".to_owned());
        }
        Ok(value.into())
    }

    /// Returns the keys of the record that `value` encodes, in the version of the value.
    fn record_keys(&self, value: &[u8]) -> Result<RecordKeys, String> {
        let version = self.version(*value.first().ok_or("it is empty")?)?;
        let rows = (version.vtable.rows)(value)?;
        if rows.index_keys.len() != version.indexes.len() {
            return Err("the record type returned a wrong number of index keys".to_owned());
        }
        let in_indexes = version.indexes.iter().zip(rows.index_keys);
        let in_indexes = in_indexes.flat_map(|(index, keys)| keys.into_iter().map(|key| (*index, key))).collect();
        Ok(RecordKeys { key: rows.key, in_indexes })
    }

    fn version(&self, number: u8) -> Result<&Version, String> {
        let known = self.versions.iter().find(|version| version.vtable.version == number);
        known.ok_or_else(|| format!("it was written in version {number}, which this program does not know"))
    }

    fn index_name(&self, id: IndexId) -> &'static str {
        self.versions.iter().find_map(|version| version.vtable.index(id)).map_or("?", |index| index.name)
    }

    /// Returns the key of a record other than that of `key` that has this index key.
    fn other_holder(
        &self,
        rows: &dyn Rows,
        index: IndexId,
        index_key: &[u8],
        key: &[u8],
    ) -> Result<Option<Bytes>, Error> {
        let prefix = layout::index_key_prefix(self.id, index, index_key);
        for row in rows.scan_prefix(&prefix)? {
            let (row_key, _) = row?;
            if row_key[prefix.len()..] != *key {
                return Ok(Some(row_key.slice(prefix.len()..)));
            }
        }
        Ok(None)
    }
}

#[cfg(all(test, feature = "client"))]
mod tests;
