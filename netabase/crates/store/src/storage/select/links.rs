//! Looks at the records at the other end of a reference, for `matching` and `referred_by`.

use bytes::Bytes;

use super::judge::Caller;
use super::own_rows::index_row;
use super::row_bounds::ReadRange;
use super::{ROWS_PER_SEEK, RowsExt, not_ready};
use crate::error::Result;
use crate::schema::{After, Bounds, LinkCheck, RecordId};
use crate::storage::Rows;

/// What a condition has read through a reference.
pub(crate) enum Followed {
    Target(RecordId, Bytes),
    /// The references to one record, up to the first one that counts.
    References(ReadRange),
}

/// Returns whether the check selects the record with this key, or backwards one that refers to it.
pub(super) fn follow<R: Rows + ?Sized>(source: &R, caller: Caller<'_>, link: &LinkCheck, key: &[u8]) -> Result<bool> {
    let record = link.plan.record;
    if !link.is_backward {
        caller.on_follow.inspect(|on_follow| on_follow(Followed::Target(record, Bytes::copy_from_slice(key))));
        return selects(source, caller, link, key);
    }

    let (vtable, index) = (&link.selector.vtable, link.reference.lookup);
    index.complete_index(vtable, source.floor_of(record, vtable)?).ok_or_else(|| not_ready(vtable, index.id()))?;
    let mut range = ReadRange::of(record, Some(index.id()), &Bounds::only(key.to_vec()), None, false);
    let mut rows = range.scan(source, false)?;

    let mut is_found = false;
    while !is_found && let Some((row_key, row_value)) = rows.advance()? {
        let (_, referrer) = index_row(row_key, row_value)?;
        is_found = selects(source, caller, link, referrer)?;
        if is_found {
            range.end_at(&After::Row { index_key: key.to_vec(), key: referrer.to_vec() }, false);
        }
    }
    caller.on_follow.inspect(|on_follow| on_follow(Followed::References(range)));
    Ok(is_found)
}

/// Neither end of a reference is eventually consistent.
fn selects<R: Rows + ?Sized>(source: &R, caller: Caller<'_>, link: &LinkCheck, key: &[u8]) -> Result<bool> {
    let LinkCheck { plan, selector, .. } = link;
    source.on_rows(ROWS_PER_SEEK)?;
    let Some((_, value)) = source.record(plan.record, &selector.vtable, key)? else { return Ok(false) };
    Ok(caller.may_read(plan.record, key, &value)
        && selector.meets_conditions(key, &value, &|link, key| follow(source, caller, link, key))?)
}
