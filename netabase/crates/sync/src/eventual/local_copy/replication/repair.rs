//! Stores rows again that this node has lost, or that its disk has damaged. Another node still has them.
//!
//! Invariants:
//! - Only a row that the vector of this node covers can be lost. The others have not arrived yet.
//! - A record whose tombstone was dropped here is not lost. So the other node must have received all these removals before
//!   it read its rows.

use super::fetch::Fetching;
use super::range_sums::current_row;
use super::received::{Replaced, check_row_size, prepare_row};
use crate::command::Write;
use crate::error::Result;
use crate::eventual::layout;
use crate::eventual::local_copy::draft::CopyDraft;
use crate::eventual::local_copy::effect::Effect;
use crate::eventual::local_copy::merged::{Fate, Merges, continues_return, is_dropped_contribution};
use crate::eventual::local_copy::parts::Parts;
use crate::eventual::local_copy::writes::Writes;
use crate::eventual::row::{Content, Row, Vector};
use crate::schema::codec;
use crate::schema::merge::JoinedFields;
use crate::storage::layout as store_layout;

const LOG_TARGET: &str = "netabase::eventual::local_copy::repair";

/// Stores the rows that this node has lost, and returns their number. `theirs` is the vector that the other node had
/// before it read the rows. Returns `None` if this node cannot tell yet which rows are lost.
pub(crate) fn repair(parts: &mut Parts<'_>, fetching: &Fetching, rows: &[Row], theirs: &Vector) -> Result<Option<u64>> {
    let Parts { draft, writes, merges, .. } = parts;
    // A complete session may be about to remove some of them.
    if fetching.is_active() || !theirs.covers_all(&writes.dropped().writes) {
        return Ok(None);
    }

    let mut repaired = 0;
    for row in rows {
        let is_stored = is_lost(draft, writes, row)? && store_again(draft, writes, merges, row)?;
        if is_stored && !continues_return(draft, writes.scopes().role(), row)? {
            repaired += 1;
        }
    }
    Ok(Some(repaired))
}

fn is_lost(draft: &CopyDraft<'_>, writes: &Writes, row: &Row) -> Result<bool> {
    let (writer, sequence) = row.position();
    let is_dropped = row.content == Content::Removal && writes.dropped().writes.covers(writer, sequence);
    // Sequences begin at 1, and every vector covers 0.
    if sequence == 0 || !writes.covers(row) || is_dropped || is_dropped_contribution(draft, writes.dropped(), row)? {
        return Ok(false);
    }

    let target = draft.rows().get(&layout::write_key(writer, sequence))?;
    if target.is_some_and(|target| target != layout::write_value(row.record, &row.key)) {
        // Each write changes one key, so one of the two nodes has a damaged number.
        return Ok(false);
    }

    let Some(own) = current_row(draft.rows(), row)? else { return Ok(true) };
    match own.rank().cmp(&row.rank()) {
        std::cmp::Ordering::Less => Ok(true),
        std::cmp::Ordering::Greater => Ok(false),
        std::cmp::Ordering::Equal => Ok(own != *row && preference(draft, row)? > preference(draft, &own)?),
    }
}

/// Orders the values that two nodes have for the same write. It is unknown which one is right, but all nodes must choose
/// the same one: a value rather than none, one that this program can read, and otherwise the greater one.
fn preference(draft: &CopyDraft<'_>, row: &Row) -> Result<(bool, bool, Vec<u8>)> {
    let is_readable = match (&row.content, draft.program().merged_fields(row.record)) {
        (Content::Contribution(contribution), Some(fields)) => {
            Fate::of(contribution).is_some()
                || JoinedFields::new(fields).receive(row.author().0.0, &contribution.changes)
        }
        _ => Effect::of_first(draft, row)?.shows_record(),
    };
    Ok((row.content != Content::Removal, is_readable, codec::encode(&row.content).unwrap_or_default()))
}

/// Returns whether the row was stored.
fn store_again(draft: &mut CopyDraft<'_>, writes: &mut Writes, merges: &mut Merges, row: &Row) -> Result<bool> {
    if let Err(refused) = check_row_size(draft.program(), row) {
        tracing::warn!(target: LOG_TARGET, %refused, "this node has lost a record, and cannot store it again");
        return Ok(false);
    }

    if let Some(stored) = draft.rows().get(&store_layout::record_key(row.record, &row.key))? {
        let value = store_layout::split_record_value(&stored).map(|(_, value)| value).unwrap_or_default();
        let write = Write::Put { record: row.record, value };
        // A damaged record cannot be replaced, since its index rows are unknown. Those of the right value stay.
        if draft.program().key_of(&write).as_ref() != Some(&row.key) {
            draft.remove_record_row(row.record, &row.key)?;
        }
    }

    let replaced = writes.replaced_by(draft, row)?;
    let effect = prepare_row(draft, writes, merges, row, replaced.as_ref().map_or(Replaced::Lost, Replaced::Current))?;
    writes.store(draft, row, replaced, effect)?;
    Ok(true)
}
