//! Refuses the removal that ends the move of an old app, if the new record lacks values of the old one. Both records then exist.
//!
//! A member decides that for a client or a device. A full copy cannot read the newer fields, so its peer tells it with each form.

use crate::command::{Refusal, Write};
use crate::error::Result;
use crate::eventual::local_copy::device::later_writes::LaterWrite;
use crate::eventual::local_copy::draft::CopyDraft;
use crate::eventual::local_copy::merged::contributions::Contributions;
use crate::eventual::local_copy::parts::Parts;
use crate::eventual::local_copy::stored::stored_value;
use crate::schema::{RecordId, merge};

pub(crate) const INCOMPLETE_MOVE: &str = "the record has newer fields that its copy under another key lacks: move it with an \
                                          updated app, or repeat the removal to drop them";

/// `older_version` is that of a client, or `None` for the app of this copy.
pub(crate) fn refuse_move(parts: &mut Parts<'_>, write: &Write, older_version: Option<u8>) -> Result<Option<Refusal>> {
    let Write::Remove { record, ref key } = *write else { return Ok(None) };
    let Some(vtable) = parts.draft.program().catalog().record(record) else { return Ok(None) };
    let hash = merge::record_hash(vtable.name, key);

    let is_move = parts.merges.moves.last_copy(hash).is_some_and(|copy| copy.older_version == older_version);
    if !is_move || !has_later_values(&parts.draft, record, key, older_version.unwrap_or(vtable.version))? {
        return Ok(None);
    }
    parts.merges.moves.forget_copies(hash);
    Ok(Some(Refusal::undecodable(record, INCOMPLETE_MOVE.to_owned())))
}

/// Returns whether a stored record has more than defaults in the fields that this version lacks.
pub(crate) fn has_later_values(draft: &CopyDraft<'_>, record: RecordId, key: &[u8], version: u8) -> Result<bool> {
    let program = draft.program();
    let Some((vtable, write)) = program.catalog().record(record).zip(draft.current(record, key)?) else {
        return Ok(false);
    };
    let Some((stored, generation)) = stored_value(draft.rows(), record, key)?.zip(write.generation) else {
        return Ok(false);
    };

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
    let contributions = Contributions::load(draft.rows(), record, key)?;
    Ok(contributions.counting(generation).any(|(_, _, it)| merge::changes_later_fields(fields, &it.changes)))
}
