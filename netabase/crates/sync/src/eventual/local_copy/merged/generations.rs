//! Drops the contributions to purged and replaced records, and gets them back if a purged record returns.
//!
//! It returns with a change that its removal has missed, however late that arrives. The copy that has made the change still has the
//! contributions. No fetch sends them, since the vectors cover them, so audits of that record do (`audit/returns.rs`).
//!
//! Invariants:
//! - The tombstone stays. So does the fate, which keeps a late copy of a dropped contribution from counting.
//! - If a node has dropped contributions, `dropped.until` has reached their epoch, there and on each node that fetched from it.

use bytes::Bytes;

use super::contributions::Contributions;
use super::merges::Merges;
use super::plain_write::PlainWrite;
use crate::error::Result;
use crate::eventual::layout;
use crate::eventual::local_copy::draft::CopyDraft;
use crate::eventual::local_copy::scopes::CopyRole;
use crate::eventual::local_copy::stored::{contribution_rows, damaged};
use crate::eventual::local_copy::writes::Writes;
use crate::eventual::message::KeyRange;
use crate::eventual::row::{Content, CurrentWrite, DroppedTombstones, Generation, HybridTime, Row};
use crate::schema::RecordId;
use crate::storage::{Rows, WriteSet};

/// Returns the ranges of the records that have returned within the last 30 days, in key order, and the round of the last change
/// to one.
pub(in crate::eventual) fn returned_records(rows: &dyn Rows) -> Result<(Vec<KeyRange>, Option<u64>)> {
    let (mut ranges, mut last) = (Vec::<KeyRange>::new(), None);
    for row in rows.scan_prefix(&layout::returned_prefix())? {
        let (row_key, row) = row?;
        last = last.max(Some(layout::split_returned_value(&row).ok_or_else(damaged)?.1));
        let start = row_key.slice(1..);
        // An invalid key can begin with another one.
        if ranges.last().is_none_or(|before| !before.contains(&start)) {
            ranges.push(KeyRange::with_prefix(start));
        }
    }
    Ok((ranges, last))
}

/// Drops the contributions to the epochs that the current write to a record has ended, unless a removal since this time names them.
pub(crate) fn drop_contributions(
    draft: &mut CopyDraft<'_>,
    writes: &mut Writes,
    merges: &mut Merges,
    record: RecordId,
    key: &Bytes,
    write: &CurrentWrite,
    before: HybridTime,
) -> Result<()> {
    let all = Contributions::load(draft.rows(), record, key)?;
    let verdict = all.verdict();
    let open_epoch = all.first_open_epoch(write);
    let mut has_dropped = false;
    for row in contribution_rows(draft.rows(), record, key)? {
        let Content::Contribution(stored) = &row.content else { continue };
        let (author, _) = row.author();
        let counts = write.generation.is_some_and(|shown| verdict.counts(shown, stored.generation, author));
        let has_ended = !counts && verdict.ended_at(stored.generation, author) < Some(before);
        let is_old = stored.generation.time < open_epoch && has_ended;
        // The next fetch would bring back a contribution that the vector does not cover.
        if is_old && writes.covers(&row) {
            merges.remove_contribution(draft, &row);
            has_dropped = true;
        }
    }

    if has_dropped {
        writes.raise_dropped_until(draft, open_epoch);
    }
    Ok(())
}

/// Returns whether a row is a contribution that this node or another one may have dropped on purpose, and that
/// replaces no earlier one of its writer here.
pub(crate) fn is_dropped_contribution(draft: &CopyDraft<'_>, dropped: &DroppedTombstones, row: &Row) -> Result<bool> {
    let Content::Contribution(contribution) = &row.content else { return Ok(false) };
    let Some(write) = draft.current(row.record, &row.key)? else { return Ok(false) };
    if write.generation == Some(contribution.generation) || !may_be_dropped(dropped, contribution.generation) {
        return Ok(false);
    }

    let (author, _) = row.author();
    let stored = Contributions::load(draft.rows(), row.record, &row.key)?;
    let counts = write.generation.is_some_and(|shown| stored.verdict().counts(shown, contribution.generation, author));
    let is_over = contribution.generation.time < stored.first_open_epoch(&write);
    Ok(stored.sequence_of(author).is_none() && is_over && !counts)
}

/// Asks for audits if one of a received write and the stored one is a tombstone, and the other one brings the purged record back.
pub(crate) fn note_return(draft: &mut CopyDraft<'_>, writes: &Writes, row: &Row, stored: &CurrentWrite) -> Result<()> {
    let rows = draft.rows();
    let plain = match (&row.content, stored.generation) {
        (Content::PlainFields { .. }, None) => PlainWrite::of_row(row),
        (Content::Removal, Some(_)) => PlainWrite::of_stored(rows, stored),
        _ => None,
    };
    let Some(plain) = plain.filter(|plain| may_be_dropped(writes.dropped(), plain.generation)) else { return Ok(()) };

    // The change that the removal has missed may arrive later.
    let contributions = Contributions::load(rows, row.record, &row.key)?;
    let is_received = stored.generation.is_none();
    if contributions.fate().knows(plain.generation) && (is_received || !contributions.has_ended(&plain)) {
        ask_for_audits(draft, writes.scopes().role(), row.record, &row.key);
    }
    Ok(())
}

/// Returns whether a row that an audit has restored is a contribution to a returned record. The peers that were audited before
/// may lack it, so this asks for new audits.
pub(crate) fn continues_return(draft: &mut CopyDraft<'_>, role: CopyRole, row: &Row) -> Result<bool> {
    let is_contribution = matches!(row.content, Content::Contribution(_));
    let is_returned = is_contribution && draft.rows().get(&layout::returned_key(row.record, &row.key))?.is_some();
    if is_returned {
        ask_for_audits(draft, role, row.record, &row.key);
    }
    Ok(is_returned)
}

fn ask_for_audits(draft: &mut CopyDraft<'_>, role: CopyRole, record: RecordId, key: &[u8]) {
    if role != CopyRole::Device {
        draft.set_row(layout::returned_key(record, key), Some(layout::returned_value(draft.now_ms(), draft.round())));
    }
}

/// Ends the audits of the records that have returned before this time.
pub(crate) fn drop_returns(draft: &mut CopyDraft<'_>, before_ms: u64) -> Result<()> {
    let mut changes = WriteSet::default();
    for row in draft.rows().scan_prefix(&layout::returned_prefix())? {
        let (row_key, row) = row?;
        let (returned_ms, _) = layout::split_returned_value(&row).ok_or_else(damaged)?;
        if returned_ms < before_ms {
            changes.remove(row_key);
        }
    }
    draft.write(changes);
    Ok(())
}

fn may_be_dropped(dropped: &DroppedTombstones, generation: Generation) -> bool {
    generation.time < dropped.until
}
