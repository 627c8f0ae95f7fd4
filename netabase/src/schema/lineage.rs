//! Relates the indexes of different versions of a record type.

use super::ids::IndexId;
use super::index::IndexVtable;
use super::record::RecordVtable;

impl RecordVtable {
    /// Returns the index of `other`, an earlier or later version, that certainly gives each record the same keys as this
    /// version's `index`. Its name, uniqueness and reference may differ. A hand-written `From` may change any value, so the
    /// result is `None` across one.
    pub(crate) fn same_index_in(&self, index: IndexId, other: &RecordVtable) -> Option<&'static IndexVtable> {
        let ours = self.indexes.iter().find(|ours| IndexId::named(ours.name) == index)?;
        if self.version == other.version {
            return Some(ours);
        }

        let definition = ours.definition?;
        let same = other.indexes.iter().filter(|theirs| theirs.definition == Some(definition));
        // A version may have several indexes over the same fields.
        same.min_by_key(|theirs| (theirs.name != ours.name, theirs.unique != ours.unique))
    }
}
