//! A new record under a key shows nothing of the removed one. So a change that the removal has missed cannot keep that record any more.
//!
//! ```text
//! Ada removes "Agenda.", and creates "Menu" under the same key
//! Bob's node was offline, and shows "Agenda. Minutes."
//! "Menu" reaches his node      which lists "Agenda. Minutes." as a refused write
//! ```
//! A device does the same for its unsent writes (`device/refused.rs`).

use std::collections::BTreeMap;

use bytes::Bytes;

use super::contributions::Contributions;
use super::fate::is_fate;
use super::plain_write::PlainWrite;
use super::verdict::Life;
use crate::error::Result;
use crate::eventual::WriteRefusal;
use crate::eventual::local_copy::device::refused::hand_over;
use crate::eventual::local_copy::draft::CopyDraft;
use crate::eventual::local_copy::parts::Parts;
use crate::eventual::local_copy::stored::stored_value;
use crate::eventual::row::{Content, HybridTime, Row};
use crate::schema::RecordId;

const LOG_TARGET: &str = "netabase::eventual::local_copy::overruled";

/// Must be called before a node or a full copy stores the rows of another one.
pub(crate) fn hand_over_overruled(parts: &mut Parts<'_>, rows: &[Row]) -> Result<()> {
    for (record, key) in overruled_records(parts, rows)? {
        hand_over(parts, record, &key, WriteRefusal::Removed)?;
        tracing::warn!(
            target: LOG_TARGET,
            record = parts.draft.program().catalog().record(record).map(|vtable| vtable.name),
            "a record has replaced one with changes that its remover had not seen: get that one with `refused_writes`"
        );
    }
    Ok(())
}

/// Returns the shown records that these rows would end, although no removal has seen them as they are.
pub(crate) fn overruled_records(parts: &mut Parts<'_>, rows: &[Row]) -> Result<Vec<(RecordId, Bytes)>> {
    let mut by_key = BTreeMap::<_, Vec<Row>>::new();
    for row in rows.iter().filter(|row| may_end_record(row) && !parts.writes.covers(row)) {
        if parts.draft.program().merged_fields(row.record).is_some() {
            by_key.entry((row.record, row.key.clone())).or_default().push(row.clone());
        }
    }
    if !by_key.is_empty() {
        parts.merges.join_changed(&mut parts.draft, parts.writes)?;
    }

    let mut overruled = Vec::new();
    for ((record, key), rows) in by_key {
        if is_overruled(&parts.draft, record, &key, &rows)? {
            overruled.push((record, key));
        }
    }
    Ok(overruled)
}

fn may_end_record(row: &Row) -> bool {
    match &row.content {
        Content::Removal => true,
        Content::PlainFields { generation, .. } => generation.time > HybridTime::default(),
        Content::Contribution(_) => is_fate(row),
        Content::Record(_) => false,
    }
}

fn is_overruled(draft: &CopyDraft<'_>, record: RecordId, key: &[u8], rows: &[Row]) -> Result<bool> {
    let Some(plain) = PlainWrite::load(draft.rows(), record, key)? else { return Ok(false) };
    let epochs = || rows.iter().filter_map(|row| row.content.generation()).map(|generation| generation.time);
    let has_later_epoch = epochs().any(|epoch| epoch > plain.generation.time);
    let are_edits = epochs().count() == rows.len() && !has_later_epoch;
    if are_edits || stored_value(draft.rows(), record, key)?.is_none() {
        return Ok(false);
    }

    let after = Contributions::load_with(draft.rows(), record, key, rows)?;
    if after.fate().removals.is_empty() && !after.fate().ended_by_earlier_removals().is_empty() {
        // A removal of 0.1.x names only authors, and its tombstone wins by its time.
        let is_ended = has_later_epoch || rows.iter().any(|row| row.content == Content::Removal);
        return Ok(is_ended && after.counting(plain.generation).next().is_some());
    }

    let verdict = after.verdict();
    Ok((has_later_epoch || verdict.life == Life::Replaced) && verdict.removed_at(plain.generation).is_none())
}
