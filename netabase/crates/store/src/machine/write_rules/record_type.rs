//! The write rules of one record type: how a write or a conversion changes a record and its index rows.

mod unchecked;

use std::collections::HashMap;

use bytes::Bytes;

use crate::Error;
use crate::command::{Applied, Outcome, RecordKey, Refusal};
use crate::machine::level;
use crate::machine::versions::{StoredVersions, Versions};
use crate::schema::{Catalog, IndexId, IndexVtable, KeyForm, RecordId, RecordVtable, ValueVersion, expiry_of_key};
use crate::storage::{Change, InlineKey, Lifetimes, Rows, RowsExt, WriteSet, layout};

#[derive(Debug)]
pub(super) struct RecordType {
    pub(super) id: RecordId,
    /// The name of its struct, and the form of its key, for messages.
    pub(super) rust_name: String,
    pub(super) key_form: Option<KeyForm>,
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
pub(super) struct RecordKeys {
    pub(super) key: Vec<u8>,
    /// In the order of the indexes, and sorted within each.
    in_indexes: Vec<(Index, Vec<u8>)>,
}

/// Why a row cannot be converted.
pub(in crate::machine) enum Obstacle {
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
pub(in crate::machine) type TakenKeys = HashMap<(IndexId, Vec<u8>), Bytes>;

/// A stored row, with the key, the round and the value of its record.
pub(super) type OldRow<'a> = (&'a Bytes, &'a Bytes, u64, &'a Bytes);

impl RecordKeys {
    /// Returns the keys whose constraints are known to hold. In a claimed index, the key of an old row may have another meaning.
    fn checked(&self, stored: &StoredVersions) -> &RecordKeys {
        const NONE: &RecordKeys = &RecordKeys { key: Vec::new(), in_indexes: Vec::new() };
        if stored.claimed.as_ref().is_some_and(|claimed| !claimed.is_empty()) { NONE } else { self }
    }

    /// Returns the records to which this one refers.
    pub(super) fn into_targets(self) -> impl Iterator<Item = (RecordId, Bytes)> {
        self.in_indexes.into_iter().filter_map(|(index, key)| Some((index.target?, key.into())))
    }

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

impl RecordType {
    pub(super) fn new(catalog: &Catalog, id: RecordId, vtable: &'static RecordVtable) -> RecordType {
        let index = |index: &IndexVtable| Index {
            id: IndexId::named(index.name),
            unique: index.unique,
            is_expiry: index.is_expiry(),
            target: index.reference.and_then(|reference| catalog.target(&reference)).map(|(target, _)| target),
        };
        let version =
            |vtable: &'static RecordVtable| Version { vtable, indexes: vtable.indexes.iter().map(index).collect() };
        let described = catalog.descriptor().records().iter().find(|described| described.name == vtable.name);
        let key_form =
            described.and_then(|described| described.versions.last()).map(|newest| newest.readable_key().clone());
        RecordType {
            id,
            rust_name: catalog.rust_name(id).to_owned(),
            key_form,
            versions: std::iter::successors(Some(vtable), |vtable| vtable.before).map(version).collect(),
        }
    }

    /// Returns the vtable of the newest version.
    pub(super) fn vtable(&self) -> &'static RecordVtable {
        self.versions[0].vtable
    }

    pub(super) fn put(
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
        if let Some(version) = ValueVersion::of(value).number().filter(is_outdated) {
            return Ok(Err(Refusal::Outdated { record, version, active: stored.active }));
        }
        let (value, new) = match self.to_stored(versions, stored.active, value) {
            Ok(Some(new)) => new,
            Ok(None) => return Ok(Err(Refusal::NotActive { record, active: stored.active })),
            Err(reason) => return Ok(Err(Refusal::undecodable(record, reason))),
        };
        if let Some(refusal) = level::refusal_of_value(rows, versions, self.vtable(), &value)? {
            return Ok(Err(refusal));
        }
        let row_key = InlineKey::of_record(record, &new.key);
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
        let checked = old.checked(stored);
        for (index, index_key) in
            new.in_indexes.iter().filter(|index_entry| index_entry.0.unique && !checked.owns(index_entry))
        {
            // A unique key that the record already has needs no check.
            if !self.other_holders(rows, stored, (index.id, index_key), &new.key, 1)?.is_empty() {
                return Ok(Err(Refusal::UniqueViolation { record, index: index.id }));
            }
        }
        if let Some(index) = self.missing_reference(rows, checked, &new)? {
            return Ok(Err(Refusal::MissingReference { record, index }));
        }
        let new_row = layout::record_value(round, &value);
        self.replace(changes, row_key, (&old, old_row.as_ref()), (&new, new_row));
        changes.change = Some(self.change(new.key.into(), old_row, Some(value)));
        Ok(Ok(Applied::new(round, existed)))
    }

    pub(super) fn remove(
        &self,
        rows: &dyn Rows,
        stored: &StoredVersions,
        key: &[u8],
        round: u64,
        changes: &mut WriteSet,
    ) -> Result<Outcome, Error> {
        let row_key = InlineKey::of_record(self.id, key);
        let Some(row) = rows.get(&row_key)? else {
            return Ok(Ok(Applied::new(round, false)));
        };
        let old = match self.stored_record_keys(stored, key, &row) {
            Ok(old) => old,
            Err(reason) => return Ok(Err(Refusal::undecodable(self.id, reason))),
        };
        // A large removal adds the row of its mark.
        changes.rows.reserve(2 + old.in_indexes.len());
        changes.replace(row_key, Some(&row), None);
        changes.change = Some(self.change(Bytes::copy_from_slice(key), Some(row), None));
        for (index, index_key) in &old.in_indexes {
            let row_key = InlineKey::of_index(self.id, index.id, index_key, key);
            changes.replace(row_key, Some(&layout::index_value(index_key)), None);
        }
        Ok(Ok(Applied::new(round, true)))
    }

    pub(super) fn cleared_value(
        &self,
        stored: &StoredVersions,
        value: &Bytes,
        is_removed: &dyn Fn(&RecordKey) -> bool,
    ) -> Result<Bytes, String> {
        // After a checked switch, the references of the active version count.
        let is_outdated = stored.claimed.is_some() && ValueVersion::of(value) < stored.active;
        let value = &if is_outdated { self.convert(stored.active, value)? } else { value.clone() };
        let version = self.version(ValueVersion::of(value).number().ok_or("it is empty")?)?;
        let mut cleared = value.clone();
        let mut cleared_indexes = Vec::new();
        for (declared, index) in version.vtable.indexes.iter().zip(&version.indexes) {
            if let Some((clear, target)) = declared.reference.and_then(|reference| reference.clear).zip(index.target) {
                cleared = clear(&cleared, &|key| is_removed(&(target, Bytes::copy_from_slice(key))))?.into();
                cleared_indexes.push(index.id);
            }
        }

        // A large removal stores the value after its decision, when nothing may refuse it. A function in a unique index could.
        let old = self.record_keys(value)?;
        let new = self.record_keys(&cleared)?;
        for index_entry @ (index, key) in &new.in_indexes {
            let is_dangling = |target| cleared_indexes.contains(&index.id) && is_removed(&(target, key.clone().into()));
            if (index.unique && !old.contains(index_entry)) || index.target.is_some_and(is_dangling) {
                let name = self.index_name(index.id);
                return Err(format!("its index `{name}` prevents clearing its reference: change the record first"));
            }
        }
        Ok(cleared)
    }

    /// Stores the result of [`cleared_value`](Self::cleared_value), unless the record was converted or removed since.
    pub(super) fn store_cleared(
        &self,
        rows: &dyn Rows,
        stored: &StoredVersions,
        value: &Bytes,
        round: u64,
        changes: &mut WriteSet,
    ) -> Result<Outcome, Error> {
        let Ok(new) = self.record_keys(value) else { return Ok(Err(Refusal::Conflict)) };
        let row_key = InlineKey::of_record(self.id, &new.key);
        let old_row = rows.get(&row_key)?;
        let old_value = old_row.as_ref().and_then(layout::split_record_value).map(|(_, old_value)| old_value);
        let old_value = old_value.filter(|old_value| {
            let version = ValueVersion::of(value);
            if stored.claimed.is_some() { version == stored.active } else { version == ValueVersion::of(old_value) }
        });
        let Some(Ok(old)) = old_value.map(|old_value| self.record_keys(&old_value)) else {
            return Ok(Err(Refusal::Conflict));
        };

        let new_row = layout::record_value(round, value);
        self.replace(changes, row_key, (&old, old_row.as_ref()), (&new, new_row));
        changes.change = Some(self.change(new.key.into(), old_row, Some(value.clone())));
        Ok(Ok(Applied::new(round, true)))
    }

    pub(super) fn convert_row(
        &self,
        rows: &dyn Rows,
        (stored, now_ms): (&StoredVersions, u64),
        (row, key, round, old_value): OldRow<'_>,
        value: &Bytes,
        taken: &mut TakenKeys,
    ) -> Result<Result<WriteSet, Obstacle>, Error> {
        let unconvertible = |reason: String| Ok(Err(Obstacle::Unconvertible(reason)));
        if ValueVersion::of(value) != stored.active {
            return unconvertible("the new value has another version".to_owned());
        }
        let (old, new) = match self.record_keys(old_value).and_then(|old| Ok((old, self.record_keys(value)?))) {
            Ok(record_keys) => record_keys,
            Err(reason) => return unconvertible(reason),
        };
        if old.key != key[..] || new.key != key[..] {
            return unconvertible("its key differs from the key of its row in one of the versions".to_owned());
        }
        let had_expired = self.vtable().expires()
            && Lifetimes::of(rows, self.id, self.vtable())?.has_expired(rows, key, old_value, now_ms)?;
        // A record may also have expired only in terms of the new version. The clock of the log decides that.
        if had_expired || self.has_expired(rows, &new)? {
            let mut changes = WriteSet::default();
            let removed = self.remove(rows, stored, key, round, &mut changes)?;
            return match removed {
                Ok(_) => Ok(Ok(changes)),
                Err(_) => unconvertible("it has expired, and its row is damaged".to_owned()),
            };
        }
        if let Some(index) = self.missing_reference(rows, old.checked(stored), &new)? {
            return unconvertible(format!("its `{}` refers to a record that does not exist", self.index_name(index)));
        }
        let gained: Vec<_> = new
            .in_indexes
            .iter()
            .filter(|index_entry| index_entry.0.unique && !old.checked(stored).owns(index_entry))
            .collect();
        for (index, index_key) in &gained {
            let holder = match taken.get(&(index.id, index_key.clone())) {
                None => self.other_holders(rows, stored, (index.id, index_key), key, 1)?.pop(),
                holder => holder.cloned(),
            };
            if let Some(holder) = holder {
                let claim = layout::index_key(self.id, index.id.claims(), index_key, &holder);
                let index_row = if rows.get(&claim)?.is_some() {
                    claim
                } else {
                    layout::index_key(self.id, index.id, index_key, &holder)
                };
                return Ok(Err(Obstacle::Duplicate { index: self.index_name(index.id), holder, index_row }));
            }
        }
        taken.extend(gained.into_iter().map(|(index, index_key)| ((index.id, index_key.clone()), key.clone())));
        let mut changes = WriteSet::default();
        let new_row = layout::record_value(round, value);
        self.replace(&mut changes, InlineKey::of_record(self.id, key), (&old, Some(row)), (&new, new_row));
        Ok(Ok(changes))
    }

    /// Returns an index in which the record gains a reference to a missing record.
    fn missing_reference(&self, rows: &dyn Rows, old: &RecordKeys, new: &RecordKeys) -> Result<Option<IndexId>, Error> {
        for index_entry @ (index, key) in &new.in_indexes {
            let Some(target) = index.target else { continue };
            let is_known = old.find(index_entry) == Some(*index) || (target == self.id && *key == new.key);
            if !is_known && rows.undoomed(target, key)?.is_none() {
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

    pub(super) fn conflicting_keys(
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
            keys.extend(self.other_holders(rows, stored, (index.id, index_key), &new.key, usize::MAX)?);
        }
        Ok(keys)
    }

    /// Writes the record's row and those index rows that differ between `old` and `new`.
    fn replace(
        &self,
        changes: &mut WriteSet,
        row_key: InlineKey,
        (old, old_row): (&RecordKeys, Option<&Bytes>),
        (new, new_row): (&RecordKeys, Bytes),
    ) {
        if changes.rows.is_empty() {
            changes.rows.reserve_exact(1 + old.in_indexes.len() + new.in_indexes.len());
        }
        changes.replace(row_key, old_row.map(|row| &row[..]), Some(new_row));
        for index_entry in old.in_indexes.iter().filter(|index_entry| !new.contains(index_entry)) {
            let (index, index_key) = index_entry;
            let row_key = InlineKey::of_index(self.id, index.id, index_key, &new.key);
            changes.replace(row_key, Some(&layout::index_value(index_key)), None);
        }
        for index_entry in new.in_indexes.iter().filter(|index_entry| !old.contains(index_entry)) {
            let (index, index_key) = index_entry;
            let row_key = InlineKey::of_index(self.id, index.id, index_key, &new.key);
            changes.replace(row_key, None, Some(layout::index_value(index_key)));
        }
    }

    /// Returns the change for the watchers of the record. It shares the memory of the rows.
    fn change(&self, key: Bytes, old_row: Option<Bytes>, after: Option<Bytes>) -> Change {
        // `None` also for a damaged row that is too short to hold a record.
        let before = old_row.and_then(layout::into_record_value);
        Change { record: self.id, key, before, after }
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
        let (_, value) = layout::record_value_parts(row).ok_or("the stored record's row is too short")?;
        let stored = self.record_keys(value).map_err(|reason| format!("the stored record: {reason}"))?;
        if stored.key != key {
            // Its index rows would be searched under the wrong key and remain.
            return Err("the key of the stored record differs from the key of its row".to_owned());
        }
        Ok(stored)
    }

    /// Returns the value that a put stores, and its keys. `None` if the value has a later version than the active one.
    fn to_stored(&self, versions: &Versions, active: u8, value: &Bytes) -> Result<Option<(Bytes, RecordKeys)>, String> {
        let value = match ValueVersion::of(value).number().ok_or("it is empty")?.cmp(&active) {
            std::cmp::Ordering::Greater => return Ok(None),
            std::cmp::Ordering::Less if versions.converts_locally() => self.convert(active, value)?,
            std::cmp::Ordering::Less | std::cmp::Ordering::Equal => value.clone(),
        };
        let record_keys = self.record_keys(&value)?;
        Ok(Some((value, record_keys)))
    }

    pub(super) fn convert(&self, version: u8, value: &[u8]) -> Result<Bytes, String> {
        if ValueVersion::of(value) > version {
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
    pub(super) fn record_keys(&self, value: &[u8]) -> Result<RecordKeys, String> {
        let version = self.version(ValueVersion::of(value).number().ok_or("it is empty")?)?;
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

    /// Returns the keys of the first records other than that of `key` that have this index key, or claim it.
    fn other_holders(
        &self,
        rows: &dyn Rows,
        stored: &StoredVersions,
        (index, index_key): (IndexId, &[u8]),
        key: &[u8],
        limit: usize,
    ) -> Result<Vec<Bytes>, Error> {
        let is_claimed = stored.is_claimed(index);
        let is_active = |(_, value): (u64, Bytes)| ValueVersion::of(&value) == stored.active;
        let mut holders = Vec::new();
        for id in [index].into_iter().chain(is_claimed.then(|| index.claims())) {
            let prefix = layout::index_key_prefix(self.id, id, index_key);
            for row in rows.scan_prefix(&prefix)? {
                let holder = row?.0.slice(prefix.len()..);
                if holder != key
                    && (!is_claimed || id != index || rows.stored(self.id, &holder)?.is_some_and(is_active))
                {
                    holders.push(holder);
                }
                if holders.len() == limit {
                    return Ok(holders);
                }
            }
        }
        Ok(holders)
    }
}
