//! Separates what the merged fields of a value show from the changes that have led there.

use bytes::Bytes;

use super::joined::JoinedField;
use super::parts::{joined, merged_parts};
use super::{JoinedFields, NewMergedFields, catch_panic};

/// Returns whether a merged field of a value was changed since it was read.
pub fn has_changes(fields: NewMergedFields, value: &[u8]) -> Result<bool, String> {
    Ok(each_field(fields, value, |field, part| field.is_changed(part))?.contains(&true))
}

/// Returns the merged fields as a reader would get them, as a value without plain fields.
pub fn shown_fields(fields: NewMergedFields, value: &[u8]) -> Result<Bytes, String> {
    joined(&[], &each_field(fields, value, |field, part| field.shown(part))?).map(Bytes::from)
}

/// Returns the same merged fields as changes of empty ones, as a value without plain fields.
pub fn as_changes(fields: NewMergedFields, value: &[u8]) -> Result<Bytes, String> {
    joined(&[], &each_field(fields, value, |field, part| field.as_new(part))?).map(Bytes::from)
}

/// Returns whether a stored value has more than the default in a merged field that an `earlier` version lacks.
pub fn fills_later_fields(fields: NewMergedFields, earlier: NewMergedFields, stored: &[u8]) -> Result<bool, String> {
    let later_parts = |value: &[u8]| -> Result<Vec<Bytes>, String> {
        Ok(each_field(fields, value, |field, part| field.shown(part))?.into_iter().skip(earlier().len()).collect())
    };
    Ok(later_parts(stored)? != later_parts(&JoinedFields::new(fields).value(&[])?)?)
}

fn each_field<T>(
    fields: NewMergedFields,
    value: &[u8],
    read: impl Fn(&dyn JoinedField, &[u8]) -> Result<T, String>,
) -> Result<Vec<T>, String> {
    catch_panic(|| {
        let fields = fields();
        let parts = merged_parts(value, fields.len())?;
        fields.iter().zip(parts).map(|(field, part)| read(field.as_ref(), &part)).collect()
    })
}
