//! Finds the keys of a stored record in an index or a filter, if the record and the query may have different versions.
//!
//! Invariant: a record is converted only if the index may have changed. So a limit of a new index, or a failing `From`, does
//! not affect the queries that do not need it.

use std::slice::from_ref;

use super::evolution::invisible_in;
use super::ids::IndexId;
use super::index::{IndexKeys, IndexVtable, check_rows};
use super::plain_field::PlainField;
use super::plan::Plan;
use super::record::{RecordVtable, unknown_version};

/// An index or a filter as one version declares it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Lookup {
    id: IndexId,
    version: u8,
    /// `None` if the version lacks it.
    slot: Option<Slot>,
    /// Records from this version on keep the keys with which they are stored under the same name.
    as_stored_from: Option<u8>,
}

/// A position in the lists of a [`RecordVtable`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Slot {
    Index(usize),
    Filter(usize),
}

impl Slot {
    fn of(vtable: &RecordVtable, id: IndexId) -> Option<Slot> {
        let position = |list: &[IndexVtable]| list.iter().position(|index| IndexId::named(index.name) == id);
        position(vtable.indexes).map(Slot::Index).or_else(|| position(vtable.filters).map(Slot::Filter))
    }
}

impl Lookup {
    pub fn new(vtable: &RecordVtable, id: IndexId) -> Lookup {
        Lookup { id, version: vtable.version, slot: Slot::of(vtable, id), as_stored_from: None }
    }

    /// Finds what a plan names. If its version lacks it, or has another `layout`, takes the newest one that
    /// fits: a filter needs no new version, so two programs may differ in the filters of the same one.
    pub(super) fn find(
        newest: &RecordVtable,
        plan: &Plan,
        active: Option<u8>,
        id: IndexId,
        layout: Option<u32>,
    ) -> Option<Lookup> {
        let version = plan.version.or(active);
        let fits = |index: &IndexVtable| layout.is_none_or(|layout| (index.form)().layout() == layout);
        let versions = version.and_then(|version| newest.at(version)).into_iter().chain(newest.versions());
        let found = versions.map(|vtable| Lookup::new(vtable, id)).find(|it| it.declared(newest).is_some_and(fits))?;

        // A plan without a version follows the one in which records are written, and a watch outlasts a change of that.
        let all_fit = || newest.versions().filter_map(|vtable| vtable.index_or_filter(id)).all(fits);
        let follows = plan.version.is_none() && newest.before.is_some() && all_fit();
        Some(Lookup { as_stored_from: follows.then(|| active.unwrap_or(0)), ..found })
    }

    /// Returns the index if each record from version `floor` on has its keys in the stored rows of that name.
    pub fn complete_index(&self, newest: &RecordVtable, floor: u8) -> Option<&'static IndexVtable> {
        let asked = newest.at(self.version)?;
        let index = self.declared(newest).filter(|_| matches!(self.slot, Some(Slot::Index(_))))?;
        let has_same_rows = |other| asked.same_index_in(self.id, other).is_some_and(|same| same.name == index.name);
        newest.versions().take_while(|other| other.version >= floor).all(has_same_rows).then_some(index)
    }

    pub fn version(&self) -> u8 {
        self.version
    }

    pub fn id(&self) -> IndexId {
        self.id
    }

    /// Returns the shortcut to the key in a value of its version, if there is one.
    pub(super) fn plain_field(&self, newest: &RecordVtable) -> Option<&'static PlainField> {
        self.declared(newest)?.field?;
        let vtable = newest.at(self.version)?;
        let plain_field = |index: &IndexVtable| {
            let id = IndexId::named(index.name);
            let keys = |value: &[u8]| converted(vtable, Slot::of(vtable, id)?, value).ok();
            Some((id, PlainField::new(vtable, index.field?, keys)?))
        };

        let all = &(vtable.format)().ok()?.plain_fields;
        let all = all.get_or_init(|| vtable.indexes.iter().chain(vtable.filters).filter_map(plain_field).collect());
        all.iter().find(|(id, _)| *id == self.id).map(|(_, field)| field)
    }

    pub fn declared(&self, newest: &RecordVtable) -> Option<&'static IndexVtable> {
        let vtable = newest.at(self.version)?;
        match self.slot? {
            Slot::Index(position) => vtable.indexes.get(position),
            Slot::Filter(position) => vtable.filters.get(position),
        }
    }
}

/// The keys of one record, computed when they are first needed.
pub struct LazyKeys<'v> {
    newest: &'v RecordVtable,
    value: &'v [u8],
    /// These two are those of the version in which the record is stored.
    in_indexes: Option<Vec<IndexKeys>>,
    in_filters: Option<Vec<IndexKeys>>,
    last_converted: IndexKeys,
}

impl<'v> LazyKeys<'v> {
    pub fn new(newest: &'v RecordVtable, value: &'v [u8]) -> Self {
        LazyKeys { newest, value, in_indexes: None, in_filters: None, last_converted: Vec::new() }
    }

    pub fn get(&mut self, lookup: Lookup) -> Result<&mut IndexKeys, String> {
        let newest = self.newest;
        let slot = lookup.slot.ok_or(NO_INDEX)?;
        let stored = newest.of_value(self.value).unwrap_or(newest);
        if stored.version == lookup.version {
            return self.stored(stored, slot);
        }

        let asked = newest.at(lookup.version).ok_or_else(|| unknown_version(lookup.version))?;
        let by_name =
            lookup.as_stored_from.filter(|from| stored.version >= *from).and_then(|_| Slot::of(stored, lookup.id));
        let same = || Slot::of(stored, IndexId::named(asked.same_index_in(lookup.id, stored)?.name));
        if let Some(slot) = by_name.or_else(same) {
            return self.stored(stored, slot);
        }

        let serves_earlier = newest.eventual || stored.follows_by_attributes(asked.version);
        self.last_converted = if stored.version > asked.version && serves_earlier {
            if let Some(reason) = asked.lost_source(lookup.id, stored) {
                return Err(reason);
            }
            match newest.in_version(self.value, asked.version) {
                Some(earlier) => converted(asked, slot, &earlier)?,
                // The program of that version does not see such a record.
                None if newest.eventual => IndexKeys::new(),
                None => return Err(invisible_in(asked.version)),
            }
        } else {
            converted(asked, slot, self.value)?
        };
        Ok(&mut self.last_converted)
    }

    /// Returns whether a text behind an index of words has these letters in a row.
    #[cfg(feature = "search")]
    pub(super) fn has_phrase(&self, lookup: Lookup, phrase: &str) -> Result<bool, String> {
        // The type of the query cannot decode a later version.
        let later = self.newest.of_value(self.value).filter(|stored| stored.version > lookup.version);
        let index = later.map_or_else(|| lookup.declared(self.newest), |later| later.index_or_filter(lookup.id));
        let Some(texts) = index.and_then(|index| index.texts) else { return Ok(true) };

        let mut is_found = false;
        texts(self.value, &mut |text| is_found = is_found || super::key::words::has_phrase(text, phrase))?;
        Ok(is_found)
    }

    pub fn take(mut self, lookup: Lookup) -> Result<IndexKeys, String> {
        self.get(lookup).map(std::mem::take)
    }

    fn stored(&mut self, stored: &RecordVtable, slot: Slot) -> Result<&mut IndexKeys, String> {
        let (all, position) = match (slot, &mut self.in_indexes, &mut self.in_filters) {
            (Slot::Index(position), Some(all), _) | (Slot::Filter(position), _, Some(all)) => (all, position),
            (Slot::Index(position), unknown, _) => (unknown.insert((stored.rows)(self.value)?.index_keys), position),
            (Slot::Filter(position), _, unknown) => (unknown.insert((stored.filter_keys)(self.value)?), position),
        };
        Ok(all.get_mut(position).ok_or(NO_INDEX)?)
    }
}

const NO_INDEX: &str = "the record type lacks this index";

fn converted(vtable: &RecordVtable, slot: Slot, value: &[u8]) -> Result<IndexKeys, String> {
    let position = match slot {
        Slot::Filter(position) => return Ok((vtable.filter_keys)(value)?.into_iter().nth(position).ok_or(NO_INDEX)?),
        Slot::Index(position) => position,
    };

    let index = vtable.indexes.get(position).ok_or(NO_INDEX)?;
    let keys = (vtable.converted_keys)(value)?.into_iter().nth(position).ok_or(NO_INDEX)?;
    check_complete(index, &keys)?;
    Ok(keys)
}

/// Fails for the combinations of several fields above the limits, because these are incomplete.
pub(super) fn check_complete(index: &IndexVtable, keys: &IndexKeys) -> Result<(), String> {
    match check_rows(from_ref(index), from_ref(keys), 0) {
        Err(reason) if (index.form)().fields().len() > 1 => Err(reason),
        _ => Ok(()),
    }
}
