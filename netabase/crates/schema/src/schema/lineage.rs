//! Relates the indexes of different versions of a record type. Filters count as indexes here.

use super::ids::IndexId;
use super::index::IndexVtable;
use super::record::RecordVtable;

/// What the declarations tell about the keys that a record has in two versions of an index.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum KeyChange {
    None,
    /// A hand-written `From` or a `retyped` lies between the versions. Only the records can tell.
    Possible,
    /// The type or the source of the keys has changed, as with a new `lowercase`.
    Declared,
}

/// What an index is in another version.
#[derive(Clone, Copy, Debug)]
pub struct Counterpart {
    pub index: &'static IndexVtable,
    pub change: KeyChange,
}

impl Counterpart {
    pub fn id(&self) -> IndexId {
        IndexId::named(self.index.name)
    }
}

/// Adds [`RecordVtable::field_names`], for the generated `__VTABLE`.
#[doc(hidden)]
#[must_use]
pub const fn with_field_names(vtable: RecordVtable, field_names: &'static [Option<&'static str>]) -> RecordVtable {
    RecordVtable { field_names, ..vtable }
}

impl RecordVtable {
    /// Returns the index of `other`, an earlier or later version, that certainly gives each record the same keys as this
    /// version's `index`. Its name, uniqueness and reference may differ. A hand-written `From` may change any value, so the
    /// result is `None` across one.
    pub fn same_index_in(&self, index: IndexId, other: &RecordVtable) -> Option<&'static IndexVtable> {
        let ours = self.index_or_filter(index)?;
        if self.version == other.version {
            return Some(ours);
        }

        let definition = ours.definition?;
        let same = self.of_same_kind(ours, other).iter().filter(|theirs| theirs.definition == Some(definition));
        // A version may have several indexes over the same fields.
        same.min_by_key(|theirs| (theirs.name != ours.name, theirs.unique != ours.unique))
    }

    /// Follows an index back to an earlier version, by its definition or else by its name. `None` if it is newer.
    pub fn counterpart(&self, index: IndexId, version: u8) -> Option<Counterpart> {
        let mut found = Counterpart { index: self.index_or_filter(index)?, change: KeyChange::None };
        for later in self.versions().take_while(|later| later.version > version) {
            let earlier = later.before?;
            if let Some(same) = later.same_index_in(found.id(), earlier) {
                found.index = same;
                continue;
            }

            let index = later.of_same_kind(found.index, earlier).iter().find(|it| it.name == found.index.name)?;
            let looks_same = index.has_form_of(found.index) && index.is_computed == found.index.is_computed;
            let change = if looks_same { KeyChange::Possible } else { KeyChange::Declared };
            found = Counterpart { index, change: found.change.max(change) };
        }
        Some(found)
    }

    /// Returns the error for a condition on this version's `index`, if `later` no longer stores one of its fields.
    pub fn lost_source(&self, index: IndexId, later: &RecordVtable) -> Option<String> {
        self.retired_source(index, later).map(|field| lost_field(field, later.version))
    }

    pub(super) fn retired_source(&self, index: IndexId, later: &RecordVtable) -> Option<&'static str> {
        let definition = self.index_or_filter(index)?.definition?;
        // No `into` brings back a field that was retired before it.
        let later = later.versions().find(|later| later.follows_by_attributes(self.version))?;
        // A function may read any field, unless the later version still has it.
        let reads_all = definition.contains(" with ") && self.same_index_in(index, later).is_none();
        let is_source = |position| definition.contains(&format!("({position})")) || reads_all;
        let mut fields = self.field_names.iter().zip(later.field_names).enumerate();
        fields.find_map(|(position, (ours, theirs))| ours.filter(|_| theirs.is_none() && is_source(position)))
    }

    /// Returns the filters of `other` for one of our filters, and its indexes otherwise.
    fn of_same_kind(&self, ours: &IndexVtable, other: &RecordVtable) -> &'static [IndexVtable] {
        if self.filters.iter().any(|filter| filter.name == ours.name) { other.filters } else { other.indexes }
    }
}

pub(super) fn lost_field(field: &str, version: u8) -> String {
    format!("the query needs the field `{field}`, which version {version} no longer stores: update this program")
}
