//! Chooses the value that a reader gets. A read never changes the stored value.

use bytes::Bytes;

use super::ValueVersion;
use crate::schema::RecordVtable;

/// Returns a value that a program with the version `reader` can decode. A program converts earlier versions itself. A later one
/// loses its new fields, or passes through `into`.
///
/// `None` if the record is *invisible* to that program: it has a later variant, or a `From` has no `into`.
pub fn for_reader(vtable: &RecordVtable, stored: &Bytes, reader: u8) -> Option<Bytes> {
    if ValueVersion::of(stored).number()? <= reader { Some(stored.clone()) } else { vtable.in_version(stored, reader) }
}

/// Converts earlier values to the active version. A tool has no `From`, and would write an old value back with its new meaning.
/// A value stays as it is if its `From` fails, or if all values together would grow by more than `spare_bytes`.
pub fn raise_to_active(active: &RecordVtable, values: Vec<&mut Bytes>, mut spare_bytes: usize) {
    for value in values {
        if ValueVersion::of(value) < active.version
            && let Ok(converted) = (active.convert)(value)
            && let Some(rest) = (spare_bytes + value.len()).checked_sub(converted.len())
        {
            spare_bytes = rest;
            *value = converted.into();
        }
    }
}

/// Explains why a record has no form in this version.
pub fn invisible_in(version: u8) -> String {
    format!("a newer program stored this record with a value that version {version} lacks: update this program first")
}
