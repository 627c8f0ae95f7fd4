//! Lets a write store what a record shows, where the changes since its read would give another result: under another key,
//! after a removal, or after a refusal.

use bytes::Bytes;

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
