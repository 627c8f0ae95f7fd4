//! Finds the values that an old app would drop if it moved a record.
//!
//! A full copy or a device cannot read the newer fields, so its peer tells it with each form.

use crate::error::Result;
use crate::eventual::local_copy::device::later_writes::LaterWrite;
use crate::eventual::local_copy::draft::CopyDraft;
use crate::eventual::local_copy::merged::contributions::Contributions;
use crate::eventual::local_copy::stored::stored_value;
use crate::schema::{RecordId, merge};

/// Returns whether a stored record has more than defaults in the fields that an app lacks. `older_version` is that of a client, or
/// `None` for the app of this copy.
pub(crate) fn has_later_values(
    draft: &CopyDraft<'_>,
    record: RecordId,
    key: &[u8],
    older_version: Option<u8>,
) -> Result<bool> {
    let Some((vtable, stored)) = draft.program().catalog().record(record).zip(stored_value(draft.rows(), record, key)?)
    else {
        return Ok(false);
    };
    let version = older_version.unwrap_or(vtable.version);

    let has_whole_form = vtable.in_version(&stored, version).is_some_and(|form| vtable.is_same_record(&form, &stored));
    if !has_whole_form || LaterWrite::load(draft.rows(), record, key)?.is_some_and(|later| !later.has_whole_form()) {
        return Ok(true);
    }

    let Some((fields, earlier)) = vtable.merged.zip(vtable.at(version).and_then(|it| it.merged)) else {
        return Ok(false);
    };
    if version < vtable.version {
        return Ok(merge::fills_later_fields(fields, earlier, &stored) == Ok(true));
    }
    let Some(generation) = draft.current(record, key)?.and_then(|write| write.generation) else { return Ok(false) };
    let contributions = Contributions::load(draft.rows(), record, key)?;
    Ok(contributions.counting(generation).any(|(_, _, it)| merge::changes_later_fields(fields, &it.changes)))
}
