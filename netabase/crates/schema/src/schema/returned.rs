//! Finds the records inside a value that is stored outside of their rows, such as the result of a transaction with a request id.
//! No conversion reaches them there, so a program with another version must not decode them.

use serde::Serialize;

use super::catalog::Catalog;
use super::ids::RecordId;
use super::outline::Outline;
use super::record::RecordVtable;
use super::shape::{Form, Shape};

impl Catalog {
    /// Returns each record type that a value contains, with the first version whose fields have their present meaning.
    pub fn records_in(&self, value: &impl Serialize) -> Vec<(RecordId, u8)> {
        let Ok(outline) = Outline::of(value, false) else { return Vec::new() };
        let is_contained = |vtable: &RecordVtable| {
            let Some(name) = shape_of(vtable).and_then(struct_name) else { return false };
            outline.find(&|part| matches!(part, Outline::Struct(found, _) if *found == name)).is_some()
        };
        let contained = self.records().filter(|(_, vtable)| is_contained(vtable));
        contained.map(|(record, vtable)| (record, fields_since(vtable))).collect()
    }
}

fn shape_of(vtable: &RecordVtable) -> Option<&'static Shape> {
    (vtable.format)().ok().map(|format| &format.shape)
}

fn struct_name(shape: &Shape) -> Option<&str> {
    let Form::Type(id) = shape.root else { return None };
    Some(&shape.types.get(id as usize)?.name)
}

/// Skips the versions that have changed only indexes.
fn fields_since(newest: &RecordVtable) -> u8 {
    let changes_fields = |later: &&RecordVtable| {
        later.has_own_from
            || !later.retyped_fields.is_empty()
            || later.before.is_none_or(|earlier| shape_of(earlier) != shape_of(later))
    };
    newest.versions().find(changes_fields).map_or(newest.version, |first| first.version)
}
