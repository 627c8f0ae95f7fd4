//! Removes the records of a retired type. These are ordinary removals, so they also reach the copies of clients, and no audit
//! brings a record back.

use crate::command::Write;
use crate::error::Result;
use crate::eventual::Basis;
use crate::eventual::layout;
use crate::eventual::local_copy::merged::purge;
use crate::eventual::local_copy::own_writes::write_unmerged;
use crate::eventual::local_copy::parts::Parts;
use crate::eventual::local_copy::stored::{damaged, next_rows};
use crate::schema::RecordId;
use crate::storage::layout as store_layout;

/// Removes the first records of a type, also stuck ones, and empties its trash. Returns whether it has removed any.
pub(crate) fn remove_first(parts: &mut Parts<'_>, record: RecordId) -> Result<bool> {
    parts.merges.join_changed(&mut parts.draft, parts.writes)?;
    let (shown, _) = next_rows(parts.draft.rows(), &store_layout::record_prefix(record), None)?;
    let (stuck, _) = next_rows(parts.draft.rows(), &layout::stuck_key(record, &[]), None)?;

    let mut has_removed = false;
    for (row_key, _) in shown.into_iter().chain(stuck) {
        let (_, key) = layout::split_timestamp_key(&row_key).ok_or_else(damaged)?;
        has_removed |= write_unmerged(parts, &Basis::Nothing, &Write::Remove { record, key })?
            .is_ok_and(|applied| applied.existed);
    }

    let (trash, _) = next_rows(parts.draft.rows(), &layout::trash_key(record, &[]), None)?;
    for (row_key, _) in trash {
        let (_, key) = layout::split_timestamp_key(&row_key).ok_or_else(damaged)?;
        has_removed |= purge(parts, record, &key)?;
    }
    Ok(has_removed)
}
