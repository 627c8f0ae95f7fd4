//! A copy undoes its own removal if a change arrives that it had not seen, whichever came first by the clocks.
//!
//! ```text
//! 10:00  Bob is offline, and removes "Agenda."    his copy stores which contributions it had
//! 11:00  Ada adds a like, or had renamed it at 9:00
//! 12:00  that change reaches his copy             which undoes his removal
//! ```
//! A member lets a device fetch such a change before it takes the removal. The tombstone has the times of the plain fields, so a copy
//! with another change to them keeps that (`late_saves.rs`). If the member has had the removal first, it refuses the change of Ada's
//! device, and her app gets the record back.

use std::collections::BTreeMap;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::contributions::Contributions;
use super::own_fates::store_fate;
use super::returns::former_times;
use crate::error::Result;
use crate::eventual::field_times::FieldTimes;
use crate::eventual::layout;
use crate::eventual::local_copy::device::subscription::is_unsent;
use crate::eventual::local_copy::draft::CopyDraft;
use crate::eventual::local_copy::parts::Parts;
use crate::eventual::local_copy::replication::store_as_own;
use crate::eventual::local_copy::stored::damaged;
use crate::eventual::local_copy::tombstones::is_recent;
use crate::eventual::row::{Content, CurrentWrite, Generation, HybridTime, Row, Timestamp, WriterId};
use crate::schema::{RecordId, codec};

/// A record at the time of its removal by this copy.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct OwnRemoval {
    /// The time of the removal in the fate.
    pub(crate) removed_at: HybridTime,
    pub(crate) generation: Generation,
    pub(crate) plain: Bytes,
}

#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Seen {
    removal: OwnRemoval,
    /// Of the contributions that the copy has shown. The undo of another removal can add hidden ones.
    sequences: BTreeMap<WriterId, u64>,
}

/// The start of a row, where 0.1.x has stored the new key of a moved record.
const UNUSED: [u8; 8] = [0; 8];

impl Seen {
    fn decode(row: &[u8]) -> Option<Seen> {
        codec::decode(row.get(UNUSED.len()..)?).ok()
    }
}

/// Stores what a removal has seen. `stored` has the contributions before it.
pub(crate) fn note_own_removal(
    draft: &mut CopyDraft<'_>,
    record: RecordId,
    key: &[u8],
    stored: &Contributions,
    removal: OwnRemoval,
) -> Result<()> {
    let sequences = stored.counting(removal.generation).map(|(author, sequence, _)| (author, sequence)).collect();
    let seen = codec::encode(&Seen { removal, sequences }).map_err(|_| damaged())?;
    draft.set_row(layout::own_removal_key(record, key), Some([&UNUSED[..], &seen].concat().into()));
    Ok(())
}

/// Undoes the removals that have missed a change in this batch.
pub(crate) fn undo_incomplete_removals(parts: &mut Parts<'_>) -> Result<()> {
    for ((record, key), late_write) in std::mem::take(&mut parts.merges.late_changes) {
        let row = parts.draft.rows().get(&layout::own_removal_key(record, &key))?;
        if let Some(seen) = row.and_then(|row| Seen::decode(&row)) {
            undo_if_incomplete(parts, (record, &key), seen, late_write)?;
        }
    }
    Ok(())
}

/// `late_write` has plain fields that have lost against the tombstone.
fn undo_if_incomplete(
    parts: &mut Parts<'_>,
    (record, key): (RecordId, &Bytes),
    Seen { removal, sequences }: Seen,
    late_write: Option<Row>,
) -> Result<()> {
    if let Some(Row { content: Content::PlainFields { generation, value }, field_times, timestamp, .. }) = late_write
        && generation == removal.generation
        && value != removal.plain
    {
        let times = field_times.unwrap_or(FieldTimes::all(timestamp.time));
        let seen = parts.writes.remains().get(&parts.draft, record, key)?.map(|remains| remains.times);
        if seen.is_none_or(|seen| seen.join(&times) != seen.join(&seen)) {
            return OwnRemoval { plain: value, ..removal }.undo_if(parts, (record, key), Some(times), |_| true);
        }
    }

    let generation = removal.generation;
    let field_times = former_times(parts, (record, key), generation, &removal.plain)?;
    removal.undo_if(parts, (record, key), field_times, |all| {
        // The first contribution to a new record under the key arrives before its plain fields.
        let mut to_removed = all.counting(generation).filter(|(_, _, it)| it.generation.time <= generation.time);
        to_removed.any(|(author, sequence, _)| sequences.get(&author) < Some(&sequence))
    })
}

impl OwnRemoval {
    /// `is_incomplete` gets the contributions as they are after the undo.
    fn undo_if(
        self,
        parts: &mut Parts<'_>,
        (record, key): (RecordId, &Bytes),
        field_times: Option<FieldTimes>,
        is_incomplete: impl FnOnce(&Contributions) -> bool,
    ) -> Result<()> {
        let OwnRemoval { removed_at, generation, plain } = self;
        let Some(tombstone) = parts.draft.current(record, key)?.filter(|write| write.generation.is_none()) else {
            return Ok(());
        };

        let mut stored = Contributions::load(parts.draft.rows(), record, key)?;
        let Some((_, removal)) = stored.fate().standing_removals().find(|(time, _)| *time == removed_at) else {
            return Ok(());
        };
        let is_erased = removal.ended.iter().any(|source| stored.erased().contains_key(source));
        // A later removal by someone else stays.
        if is_erased || tombstone.timestamp.time > removed_at || !can_be_undone(&parts.draft, record, key, &tombstone)?
        {
            return Ok(());
        }

        // Only just after the removal, so that each later write wins.
        let time = removed_at.next(0);
        let undo = stored.undo(removed_at, removal, time);
        stored.add_fate(&undo);
        if !is_incomplete(&stored) {
            return Ok(());
        }

        store_fate(parts, record, key, undo)?;
        let content = Content::PlainFields { generation, value: plain };
        let row = Row::new(record, key.clone(), Timestamp { time, ..Timestamp::default() }, 0, content);
        store_as_own(parts, Row { field_times, ..row }, Some(&tombstone)).map(drop)
    }
}

/// Returns whether the nodes still have the contributions to a removed record.
pub(crate) fn can_be_undone(
    draft: &CopyDraft<'_>,
    record: RecordId,
    key: &[u8],
    tombstone: &CurrentWrite,
) -> Result<bool> {
    Ok(is_recent(draft, tombstone.timestamp.time) || is_unsent(draft, record, key, tombstone)?)
}

/// The disk must not keep the plain fields for longer than the contributions.
pub(crate) fn forget_own_removal(draft: &mut CopyDraft<'_>, record: RecordId, key: &[u8]) -> Result<()> {
    let row_key = layout::own_removal_key(record, key);
    if draft.rows().get(&row_key)?.is_some() {
        draft.set_row(row_key, None);
    }
    Ok(())
}

pub(crate) fn forget_own_removals(draft: &mut CopyDraft<'_>) -> Result<()> {
    take_rows(draft, &layout::own_removal_prefix()).map(drop)
}

/// Replaces the rows in which 0.1.x has kept what its removals had seen of texts, and drops its rows with refused records.
pub(crate) fn replace_earlier_rows(draft: &mut CopyDraft<'_>) -> Result<()> {
    take_rows(draft, &layout::erased_prefix())?;
    for (row_key, row) in take_rows(draft, &layout::seen_text_prefix())? {
        let Some((record, key)) = layout::split_timestamp_key(&row_key) else { continue };
        let Ok(removal) = codec::decode_from::<OwnRemoval>(&mut &row[..]) else { continue };
        if draft.rows().get(&layout::own_removal_key(record, &key))?.is_some() {
            continue;
        }

        // That release has judged all changes that have arrived so far.
        let mut stored = Contributions::load(draft.rows(), record, &key)?;
        let undo = stored
            .fate()
            .removals
            .get(&removal.removed_at)
            .map(|it| stored.undo(removal.removed_at, it, removal.removed_at));
        stored.add_fate(&undo.unwrap_or_default());
        note_own_removal(draft, record, &key, &stored, removal)?;
    }
    Ok(())
}

fn take_rows(draft: &mut CopyDraft<'_>, prefix: &[u8]) -> Result<Vec<(Bytes, Bytes)>> {
    let rows = draft.rows().scan_prefix(prefix)?.collect::<Result<Vec<_>>>()?;
    rows.iter().for_each(|(row_key, _)| draft.set_row(row_key.clone(), None));
    Ok(rows)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The fixtures of these rows.
    #[test]
    fn stored_removals_stay_valid() {
        assert_eq!(layout::own_removal_key(RecordId(2), &[3])[..], [0x24, 0, 0, 0, 2, 3]);

        let removal =
            OwnRemoval { removed_at: HybridTime(9), generation: Generation::default(), plain: vec![42].into() };
        let seen_text = [9, 0, 0, 1, 42, 5, 0, 1, 7, 3];
        assert_eq!(codec::decode_from(&mut &seen_text[..]).ok(), Some(removal.clone()));

        let expected = Seen { removal, sequences: [(WriterId(7), 3)].into() };
        assert_eq!(Seen::decode(&[0, 0, 0, 0, 0, 0, 0, 5, 9, 0, 0, 1, 42, 1, 7, 3]), Some(expected));
    }
}
