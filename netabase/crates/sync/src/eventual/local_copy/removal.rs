//! One step of a removal by query.
//!
//! Invariants:
//! - A record is removed only if the query selects it in the batch that removes it.
//! - If the rules refuse one record, the step removes none.

use bytes::Bytes;

use super::device::subscription::scope_error;
use super::draft::CopyDraft;
use super::own_writes::write_unmerged;
use super::parts::Parts;
use super::rights::User;
use super::scopes::CopyRole;
use super::stored::stored_value;
use super::undo::recording;
use crate::command::{Applied, Refusal, Write};
use crate::error::{Error, ErrorInternal as _, Result};
use crate::eventual::Basis;
use crate::schema::{Plan, RecordVtable, Selector};
use crate::storage::{EarlierReader, Rows, RowsExt, as_written, version_gap};

/// The most keys in one step. Other writes wait for it.
pub const REMOVAL_KEYS_MAX: usize = 128;

/// Removes those of these records that the plan selects. [`Applied::number`] counts them. After the inner error, the batch
/// can continue.
pub(super) fn remove_selected(
    parts: &mut Parts<'_>,
    user: &User,
    plan: &Plan,
    vtable: &RecordVtable,
    keys: Vec<Bytes>,
) -> Result<Result<Applied>> {
    parts.merges.join_changed(&mut parts.draft, parts.writes)?;
    let removals = match checked_removals(&parts.draft, parts.writes.scopes().role(), user, plan, vtable, keys) {
        Ok(removals) => removals,
        Err(error) => return Ok(Err(error)),
    };

    let mut removed = 0;
    for removal in &removals {
        match recording(parts, &Basis::Nothing, removal, |parts| write_unmerged(parts, &Basis::Nothing, removal))? {
            Ok(applied) => removed += u64::from(applied.existed),
            Err(refusal) => return Ok(Err(refusal.into_error(parts.draft.program().catalog()).after_writes(removed))),
        }
    }
    Ok(Ok(Applied { number: Some(removed), ..Applied::new(parts.draft.round(), false) }))
}

fn checked_removals(
    draft: &CopyDraft<'_>,
    role: CopyRole,
    user: &User,
    plan: &Plan,
    vtable: &RecordVtable,
    keys: Vec<Bytes>,
) -> Result<Vec<Write>> {
    let record = plan.record;
    let gap = version_gap(draft.rows(), record, vtable)?;
    gap.check_removal(plan).map_err(|reason| Error::Codec { record: vtable.name.to_owned(), reason })?;

    let selector = Selector::new(plan, vtable)?;
    let mut removals = Vec::new();
    for key in keys {
        if !selects(draft.rows(), user, plan, &selector, &key)? {
            continue;
        }

        let removal = Write::Remove { record, key };
        if let Some(error) = scope_error(draft, role, &removal)? {
            return Err(error);
        }
        if !user.may_write(draft, &removal)? {
            return Err(Refusal::NotAllowed { record }.into_error(draft.program().catalog()));
        }
        removals.push(removal);
    }
    Ok(removals)
}

/// Returns the index key of a record if the user may read it, and if it meets the bounds and the conditions of the plan.
pub(super) fn position_for(
    user: &User,
    plan: &Plan,
    selector: &Selector,
    key: &[u8],
    (stored, written): (&Bytes, &Bytes),
) -> Result<Option<Vec<u8>>> {
    let reader = EarlierReader::of(plan, &selector.vtable);
    if !user.may_read(plan.record, written) || reader.is_some_and(|it| !it.can_read(&selector.vtable, written)) {
        return Ok(None);
    }
    selector.position(key, if reader.is_some() { written } else { stored })
}

/// Returns whether the user would get this record from the plan, without its limit.
fn selects(rows: &dyn Rows, user: &User, plan: &Plan, selector: &Selector, key: &[u8]) -> Result<bool> {
    let Some(stored) = stored_value(rows, plan.record, key)? else { return Ok(false) };
    let written = as_written(rows, plan.record, &selector.vtable, key, stored.clone())?;
    let Some(index_key) = position_for(user, plan, selector, key, (&stored, &written))? else { return Ok(false) };

    // In an index, a change can move the record before the start of the plan.
    let start = if plan.sorted_by().is_some() { rows.start_of(plan, &selector.vtable)? } else { None };
    let position = (&index_key[..], key);
    Ok(start.is_none_or(|start| if plan.reverse { position < start.keys() } else { position > start.keys() }))
}
