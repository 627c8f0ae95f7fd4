//! Keeps the last value of a removed record without merged fields, if its type has earlier versions.
//!
//! ```text
//! stored                             { title: "Buy", due: 7 }
//! an old app removes it, undoes that, and edits it, all offline
//! its write                          { title: "Sell" }           gets `due` from the removed value
//! ```
//! Only nodes have such a value, and only next to its tombstone. A record with merged fields is in the trash instead.

use bytes::Bytes;

use crate::error::Result;
use crate::eventual::local_copy::draft::CopyDraft;
use crate::eventual::local_copy::program::Program;
use crate::eventual::local_copy::stored::{next_rows, stored_times};
use crate::eventual::row::{Content, Row};
use crate::eventual::{Basis, layout};
use crate::schema::RecordId;
use crate::storage::WriteSet;

pub(crate) fn keeps_removed_values(program: &Program, record: RecordId) -> bool {
    program.catalog().record(record).is_some_and(|vtable| vtable.before.is_some() && vtable.merged.is_none())
}

/// Adds to the changes of a row that replaces another one. They must have the values as they were written.
pub(crate) fn note_removed_value(row: &Row, changes: &mut WriteSet) {
    let row_key = layout::removed_value_key(row.record, &row.key);
    let before = changes.change.as_ref().and_then(|change| change.before.clone());
    match (row.content == Content::Removal, before) {
        (true, Some((_, value))) => changes.put(row_key, value),
        (false, None) => changes.remove(row_key),
        _ => {}
    }
}

/// Returns the value of the removed record that this write restores or edits. `None` if it creates another one.
pub(crate) fn removed_value(draft: &CopyDraft<'_>, row: &Row) -> Result<Option<Bytes>> {
    let Some(times) = row.field_times.as_ref().filter(|_| keeps_removed_values(draft.program(), row.record)) else {
        return Ok(None);
    };
    let Some(tombstone) = draft.current(row.record, &row.key)? else { return Ok(None) };
    // Only a restore, or the edit of a newer record, names its program.
    if times.program().is_none() && times.rest() > tombstone.times(stored_times(draft.rows(), &tombstone)?).rest() {
        return Ok(None);
    }
    draft.rows().get(&layout::removed_value_key(row.record, &row.key))
}

/// Returns the value of the removed record that a client restores.
pub(super) fn restored_value(
    draft: &CopyDraft<'_>,
    basis: &Basis,
    record: RecordId,
    key: &[u8],
) -> Result<Option<Bytes>> {
    let (Basis::Restore(identity), Some(tombstone)) = (basis, draft.current(record, key)?) else { return Ok(None) };
    // The key may have had another record since.
    if tombstone.times(stored_times(draft.rows(), &tombstone)?).rest() > identity.changed_at {
        return Ok(None);
    }
    draft.rows().get(&layout::removed_value_key(record, key))
}

/// Erases the first ones. Returns whether there may be more.
pub(crate) fn erase_removed_values(draft: &mut CopyDraft<'_>) -> Result<bool> {
    let (rows, next) = next_rows(draft.rows(), &layout::removed_values_prefix(), None)?;
    for (row_key, _) in rows {
        draft.set_row(row_key, None);
    }
    Ok(next.is_some())
}
