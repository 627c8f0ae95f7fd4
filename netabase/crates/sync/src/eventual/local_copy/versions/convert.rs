//! Shows the records in the versions of this program, if another program has used the copy before.
//!
//! This happens while the copy is opened, so no reader sees a part of it. It is not a write: timestamps and vectors stay the
//! same, and nothing is sent to other nodes. Only the completion of an edit is one (`old_edits.rs`).
//!
//! Invariants:
//! - While the records of a type are converted, its stored versions are all possible ones. So an interrupted conversion
//!   starts again, whatever program is started next.
//! - No value is lost: an older program also keeps what it cannot read.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::old_edits::completion_at_start;
use super::unread::count_unread;
use crate::collections::HashSet;
use crate::error::Result;
use crate::eventual::layout;
use crate::eventual::local_copy::device::later_writes::change_program;
use crate::eventual::local_copy::draft::CopyDraft;
use crate::eventual::local_copy::effect::Effect;
use crate::eventual::local_copy::merged::{FATE, Merges};
use crate::eventual::local_copy::parts::Parts;
use crate::eventual::local_copy::replication::{read_content, store_as_own};
use crate::eventual::local_copy::stored::{STEP_BYTES, damaged, next_rows, stored_value};
use crate::eventual::local_copy::writes::Writes;
use crate::eventual::row::{Content, Row};
use crate::machine::Versions;
use crate::schema::{Catalog, RecordId};
use crate::storage::{Rows, WriteSet, layout as store_layout};

/// The work that a start must do.
pub(crate) struct Conversion {
    pub(crate) records: HashSet<RecordId>,
    /// Whether this program has an earlier version of one of these record types, or lacks one.
    pub(crate) is_downgrade: bool,
}

impl Conversion {
    /// Finds the record types whose stored version is not the one of this program.
    pub(crate) fn plan(rows: &dyn Rows, catalog: &Catalog, stored: &Versions) -> Result<Self> {
        let before = stored.stored();
        let newest: BTreeMap<RecordId, (u8, u8)> =
            catalog.records().map(|(record, vtable)| (record, (vtable.version, vtable.version))).collect();
        let mut changed: HashSet<RecordId> = before.keys().chain(newest.keys()).copied().collect();
        changed.retain(|record| before.get(record) != newest.get(record));

        for (record, vtable) in catalog.records() {
            // The program may have got the variant or the field that it lacked, without a new version.
            let has_untraced = vtable.versions().any(|known| known.untraced_type().is_some());
            let unread = rows.get(&layout::unread_key(record))?;
            if has_untraced && unread.is_some_and(|row| layout::split_number_value(&row) != Some(0)) {
                changed.insert(record);
            }
        }

        let version = |versions: Option<&(u8, u8)>| versions.map(|(_, newest)| *newest);
        let is_downgrade = changed.iter().any(|record| version(newest.get(record)) < version(before.get(record)));
        Ok(Conversion { records: changed, is_downgrade })
    }
}

pub(crate) fn begin_conversion(draft: &mut CopyDraft<'_>, record: RecordId) -> Result<()> {
    let mut changes = WriteSet::default();
    changes.put(store_layout::version_key(record), Versions::value_of((1, u8::MAX))?);
    changes.remove(layout::unread_key(record));
    draft.write(changes);
    Ok(())
}

/// Removes the next index rows of a record type. Returns whether there may be more.
pub(crate) fn remove_index_rows(draft: &mut CopyDraft<'_>, record: RecordId) -> Result<bool> {
    let (rows, next) = next_rows(draft.rows(), &store_layout::indexes_prefix(record), None)?;
    let mut changes = WriteSet::default();
    for (row_key, row) in rows {
        changes.replace(row_key, Some(&row), None);
    }
    draft.write(changes);
    Ok(next.is_some())
}

/// Converts the next records of a type. Returns the row after which the next call must start.
pub(crate) fn convert_rows(parts: &mut Parts<'_>, record: RecordId, after: Option<&Bytes>) -> Result<Option<Bytes>> {
    let (rows, next) = next_rows(parts.draft.rows(), &layout::timestamp_key(record, &[]), after)?;
    let mut bytes = 0;
    for (row_key, row) in rows {
        let Parts { draft, writes, .. } = &mut *parts;
        let (_, key) = layout::split_timestamp_key(&row_key).ok_or_else(damaged)?;
        let write = layout::split_timestamp_value(&row).ok_or_else(damaged)?;
        let content = read_content(draft.rows(), record, &key, &write)?;
        let mut row = Row::new(record, key, write.timestamp, write.sequence, content);
        let completion = completion_at_start(draft, writes, &row, &write)?;
        let is_changed = change_program(draft, &mut row, &write)?;
        if row.content == Content::Removal {
            continue;
        }

        let was_shown = draft.remove_record_row(record, &row.key)?;
        let mut effect = Effect::of_content(draft, record, &row.key, &row.content)?;
        if was_shown {
            // The record is still the same, so watchers get no change.
            effect.changes.change = None;
        }
        count_unread(draft, record, None, effect.original.as_ref())?;

        if is_changed {
            writes.store(draft, &row, Some(write), effect)?;
        } else {
            writes.store_keeping_checksum(draft, &row, Some(write), effect)?;
        }
        if let Some(completion) = completion {
            let edit = draft.current(record, &row.key)?;
            store_as_own(parts, completion, edit.as_ref())?;
        }

        bytes += row.bytes();
        if bytes >= STEP_BYTES {
            return Ok(Some(row_key));
        }
    }
    Ok(next)
}

/// Joins the records of the next fates again. Returns the row after which the next call must start.
pub(crate) fn apply_next_fates(
    draft: &mut CopyDraft<'_>,
    writes: &mut Writes,
    after: Option<&Bytes>,
) -> Result<Option<Bytes>> {
    let (rows, next) = next_rows(draft.rows(), &layout::contributions_prefix(), after)?;
    let mut merges = Merges::default();
    for (row_key, row) in rows {
        let is_fate = layout::split_contribution_row(&row_key, &row).is_some_and(|(_, _, it)| it.generation == FATE);
        if let Some((record, key)) = layout::split_contribution_key(&row_key).filter(|_| is_fate) {
            draft.set_row(layout::fold_key(record, &key), None);
            merges.join_later(record, &key);
        }
    }
    merges.join_changed(draft, writes)?;
    Ok(next)
}

/// Retries the next records that may be stuck (`stuck.rs`). Returns the row after which the next call must start.
pub(crate) fn retry_next(
    draft: &mut CopyDraft<'_>,
    writes: &mut Writes,
    prefix: &[u8],
    after: Option<&Bytes>,
) -> Result<Option<Bytes>> {
    let (rows, next) = next_rows(draft.rows(), prefix, after)?;
    let mut bytes = 0;
    for (row_key, _) in rows {
        let (record, key) = layout::split_timestamp_key(&row_key).ok_or_else(damaged)?;
        bytes += retry(draft, writes, record, key)?;
        if bytes >= STEP_BYTES {
            return Ok(Some(row_key));
        }
    }
    Ok(next)
}

/// Shows or marks a record that is not shown. Returns its size.
fn retry(draft: &mut CopyDraft<'_>, writes: &mut Writes, record: RecordId, key: Bytes) -> Result<usize> {
    // An earlier program or release may have replaced the record, and left its mark.
    let mark_key = layout::stuck_key(record, &key);
    if draft.rows().get(&mark_key)?.is_some() {
        draft.set_row(mark_key, None);
    }

    let Some(write) = draft.current(record, &key)?.filter(|write| write.original.is_some()) else { return Ok(0) };
    if stored_value(draft.rows(), record, &key)?.is_some()
        || draft.program().needs_other_program(record, write.original.as_ref())
    {
        return Ok(0);
    }

    let content = read_content(draft.rows(), record, &key, &write)?;
    let effect = Effect::of_content(draft, record, &key, &content)?;
    let row = Row::new(record, key, write.timestamp, write.sequence, content);
    writes.store_keeping_checksum(draft, &row, Some(write), effect)?;
    Ok(row.bytes())
}
