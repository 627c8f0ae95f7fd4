//! Lets a write store what a record shows, where the changes since its read would give another result: under another key,
//! after a removal, or after a refusal.

use bytes::Bytes;

use super::joined::JoinedField;
use super::parts::{joined, merged_parts, split};
use super::{JoinedFields, NewMergedFields, catch_panic};

/// Returns whether the merged fields of a value have more than their changes.
pub fn has_read_part(fields: NewMergedFields, value: &[u8]) -> Result<bool, String> {
    Ok(read_part(fields, value)? != JoinedFields::new(fields).value(&[])?)
}

/// Returns the merged fields of a value before their changes, as a value without plain fields.
pub fn read_part(fields: NewMergedFields, value: &[u8]) -> Result<Bytes, String> {
    catch_panic(|| {
        let fields = fields();
        let parts = fields.iter().zip(merged_parts(value, fields.len())?).map(|(field, part)| field.read_part(&part));
        joined(&[], &parts.collect::<Result<Vec<_>, _>>()?).map(Bytes::from)
    })
}

/// Returns a value that shows the same as `shown`, and whose changes lead there from `stored`, or from empty fields.
pub fn as_changes(fields: NewMergedFields, shown: &[u8], stored: Option<&[u8]>) -> Result<Bytes, String> {
    catch_panic(|| {
        let fields = fields();
        let stored = stored.map(|stored| merged_parts(stored, fields.len())).transpose()?.unwrap_or_default();

        let mut changed = Vec::new();
        for (index, (field, shown)) in fields.iter().zip(merged_parts(shown, fields.len())?).enumerate() {
            changed.push(field.as_changes(&shown, stored.get(index).map(|stored| &stored[..]))?);
        }

        let (plain, _) = split(shown).unwrap_or_default();
        joined(plain, &changed).map(Bytes::from)
    })
}

/// Returns whether a write removes something that the stored value lacks, or types next to it.
pub fn edits_missing_part(fields: NewMergedFields, written: &[u8], stored: &[u8]) -> Result<bool, String> {
    any_field(fields, written, stored, |field, written, stored| field.edits_missing_part(written, stored))
}

/// Returns whether a text of the read has characters that the stored one lacks.
pub fn has_missing_text(fields: NewMergedFields, read: &[u8], stored: &[u8]) -> Result<bool, String> {
    any_field(fields, read, stored, |field, read, stored| field.has_missing_text(read, stored))
}

fn any_field(
    fields: NewMergedFields,
    value: &[u8],
    stored: &[u8],
    compare: impl Fn(&dyn JoinedField, &[u8], &[u8]) -> Result<bool, String>,
) -> Result<bool, String> {
    catch_panic(|| {
        let fields = fields();
        let pairs = merged_parts(value, fields.len())?.into_iter().zip(merged_parts(stored, fields.len())?);
        for (field, (value, stored)) in fields.iter().zip(pairs) {
            if compare(field.as_ref(), &value, &stored)? {
                return Ok(true);
            }
        }
        Ok(false)
    })
}

/// Returns whether a stored value has more than the default in a merged field that an `earlier` version lacks.
pub fn fills_later_fields(fields: NewMergedFields, earlier: NewMergedFields, stored: &[u8]) -> Result<bool, String> {
    let later_parts = |value: &[u8]| -> Result<Vec<Bytes>, String> {
        let parts = merged_parts(&read_part(fields, value)?, fields().len())?;
        Ok(parts.into_iter().skip(earlier().len()).collect())
    };
    Ok(later_parts(stored)? != later_parts(&JoinedFields::new(fields).value(&[])?)?)
}
