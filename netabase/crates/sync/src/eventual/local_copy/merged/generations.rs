//! Drops the contributions to records that were removed long ago, and gets them back if such a record returns.
//!
//! The old generation returns with an undo, however late it arrives. The node that made the
//! write still has its contributions. No fetch sends them, since the vectors cover them, so audits of that record do
//! (`audit/returns.rs`).
//!
//! Invariants:
//! - The tombstone stays. So does the fate, which keeps a late copy of a dropped contribution from counting.
//! - If a node has dropped contributions, `dropped.until` has reached the removal, there and on each node that fetched from it.

use bytes::Bytes;

use super::contributions::Contributions;
use super::merges::Merges;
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

/// Drops the contributions to the generations before that of the current write to a record, if they have ended before this time.
pub(crate) fn drop_contributions(
    draft: &mut CopyDraft<'_>,
    writes: &mut Writes,
    merges: &mut Merges,
    record: RecordId,
    key: &Bytes,
    write: &CurrentWrite,
    before: HybridTime,
) -> Result<()> {
    let verdict = Contributions::load(draft.rows(), record, key)?.fate().verdict();
    let generation = write.next_generation();
    let mut has_dropped = false;
    for row in contribution_rows(draft.rows(), record, key)? {
        let Content::Contribution(stored) = &row.content else { continue };
        let (author, _) = row.author();
        let has_ended = !verdict.counts(generation, stored.generation, author)
            && verdict.ended_at(stored.generation, author) < Some(before);
        let is_old = stored.generation < generation && has_ended;
        // The next fetch would bring back a contribution that the vector does not cover.
        if is_old && writes.covers(&row) {
            merges.remove_contribution(draft, &row);
            has_dropped = true;
        }
    }

    if has_dropped {
        writes.raise_dropped_until(draft, generation.time);
        if write.generation.is_some() {
            // A dropped contribution may have replaced one to this generation, which a peer still has.
            ask_for_audits(draft, writes.scopes().role(), record, key);
        }
    }
    Ok(())
}

/// Returns whether a row is a contribution that this node or another one may have dropped on purpose, and that
/// replaces no earlier one of its writer here.
pub(crate) fn is_dropped_contribution(draft: &CopyDraft<'_>, dropped: &DroppedTombstones, row: &Row) -> Result<bool> {
    let Content::Contribution(contribution) = &row.content else { return Ok(false) };
    let current = draft.current(row.record, &row.key)?.map(|write| write.next_generation());
    let Some(current) = current.filter(|it| may_be_dropped(dropped, contribution.generation, *it)) else {
        return Ok(false);
    };

    let (author, _) = row.author();
    let stored = Contributions::load(draft.rows(), row.record, &row.key)?;
    Ok(stored.sequence_of(author).is_none()
        && !stored.fate().verdict().counts(current, contribution.generation, author))
}

/// Asks for audits if the later one of a received write and the stored one lets a generation return.
pub(crate) fn note_return(draft: &mut CopyDraft<'_>, writes: &Writes, row: &Row, stored: &CurrentWrite) {
    let is_later = (row.timestamp, row.sequence) > (stored.timestamp, stored.sequence);
    let (returned, replaced) = match &row.content {
        Content::Contribution(_) => return,
        content if is_later => (content.generation(), stored.next_generation()),
        content => (stored.generation, content.generation().unwrap_or(row.timestamp)),
    };

    if returned.is_some_and(|returned| may_be_dropped(writes.dropped(), returned, replaced)) {
        ask_for_audits(draft, writes.scopes().role(), row.record, &row.key);
    }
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

/// Returns whether a node whose record has the generation `other` may have dropped contributions to `generation`. The removal
/// after which it has dropped them may have been replaced since.
fn may_be_dropped(dropped: &DroppedTombstones, generation: Generation, other: Generation) -> bool {
    generation != other && dropped.until > HybridTime::default() && generation.time <= dropped.until
}
