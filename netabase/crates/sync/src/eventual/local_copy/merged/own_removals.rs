//! A copy undoes its own removal if text arrives that it had not seen, whichever came first by the clocks.
//!
//! ```text
//! 10:00  Bob is offline, and removes "Agenda."    his copy stores how much each author had typed
//! 11:00  Ada adds " Minutes."
//! 12:00  that change reaches his copy             which undoes his removal
//! ```
//! Only his copy knows what it had shown. A member lets a device fetch such a change before it takes the removal (`late_saves.rs`).
//! If the member has had the removal first, it refuses Ada's change, and her app gets the text back.
//!
//! Counters, sets and earlier changes to plain fields end with their record, unless that was moved (`guess/moves.rs`).

use std::collections::BTreeMap;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::contributions::Contributions;
use super::guess::undo_incomplete_move;
use super::own_fates::store_fate;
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
use crate::schema::merge::{has_texts, typed_characters};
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
struct SeenText {
    removal: OwnRemoval,
    times: FieldTimes,
    /// The number of characters that each author had inserted.
    typed: BTreeMap<WriterId, u64>,
}

/// Stores what a removal has seen. `stored` has the contributions before it, and `times` are those of the plain fields.
pub(crate) fn note_seen_text(
    draft: &mut CopyDraft<'_>,
    (record, key): (RecordId, &[u8]),
    stored: &Contributions,
    removal: OwnRemoval,
    times: FieldTimes,
) -> Result<()> {
    let Some(fields) = draft.program().merged_fields(record).filter(|fields| has_texts(*fields)) else { return Ok(()) };
    let counting = stored.counting(removal.generation);
    let typed = counting.map(|(author, _, it)| (author, typed_characters(fields, &it.changes))).collect();

    let row = codec::encode(&SeenText { removal, times, typed }).map_err(|_| damaged())?;
    draft.set_row(layout::seen_text_key(record, key), Some(row.into()));
    Ok(())
}

/// Undoes the removals that have missed a change in this batch.
pub(crate) fn undo_incomplete_removals(parts: &mut Parts<'_>) -> Result<()> {
    for ((record, key), late_write) in std::mem::take(&mut parts.merges.late_changes) {
        undo_incomplete_move(parts, record, &key, late_write)?;

        let row = parts.draft.rows().get(&layout::seen_text_key(record, &key))?;
        let seen = row.and_then(|row| codec::decode::<SeenText>(&row).ok());
        let Some((seen, fields)) = seen.zip(parts.draft.program().merged_fields(record)) else { continue };
        let generation = seen.removal.generation;
        let has_unseen_text = |all: &Contributions| {
            let seen_of = |author| seen.typed.get(&author).copied().unwrap_or(0);
            all.counting(generation).any(|(author, _, it)| typed_characters(fields, &it.changes) > seen_of(author))
        };
        seen.removal.undo_if(parts, (record, &key), Some(seen.times), has_unseen_text)?;
    }
    Ok(())
}

impl OwnRemoval {
    /// `is_incomplete` gets the contributions as they are after the undo.
    pub(crate) fn undo_if(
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
    for row_key in layout::own_removal_keys(record, key) {
        if draft.rows().get(&row_key)?.is_some() {
            draft.set_row(row_key, None);
        }
    }
    Ok(())
}

pub(crate) fn forget_own_removals(draft: &mut CopyDraft<'_>) -> Result<()> {
    for prefix in layout::own_removal_prefixes() {
        let row_keys: Result<Vec<Bytes>> = draft.rows().scan_prefix(&prefix)?.map(|row| Ok(row?.0)).collect();
        row_keys?.into_iter().for_each(|row_key| draft.set_row(row_key, None));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The fixture of these rows.
    #[test]
    fn seen_texts_stay_valid() {
        assert_eq!(layout::seen_text_key(RecordId(2), &[3])[..], [0x26, 0, 0, 0, 2, 3]);

        let removal =
            OwnRemoval { removed_at: HybridTime(9), generation: Generation::default(), plain: vec![42].into() };
        let expected = SeenText { removal, times: FieldTimes::all(HybridTime(5)), typed: [(WriterId(7), 3)].into() };
        assert_eq!(codec::decode::<SeenText>(&[9, 0, 0, 1, 42, 5, 0, 1, 7, 3]).ok(), Some(expected));
    }
}
