//! A *move* stores a record under another key, and removes the old one. Its writer does not mean to remove any text.
//!
//! ```text
//! 10:00  Ada is offline, and moves "Agenda."    her copy stores which contributions it had
//! 11:00  Bob adds " Minutes."
//! 12:00  that change reaches her copy           which undoes her removal, so both records exist
//! ```
//! The stamp of the put names the old key. The put and the removal may come in either order, but in the same start of the copy.
//! If the put is the first, the tombstone names the new key. So each copy recognises a move back.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::RangeInclusive;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::error::Result;
use crate::eventual::layout;
use crate::eventual::local_copy::draft::CopyDraft;
use crate::eventual::local_copy::merged::contributions::Contributions;
use crate::eventual::local_copy::merged::own_fates::store_fate;
use crate::eventual::local_copy::merged::returns::former_times;
use crate::eventual::local_copy::parts::Parts;
use crate::eventual::local_copy::replication::store_as_own;
use crate::eventual::local_copy::stored::{damaged, stored_times};
use crate::eventual::local_copy::tombstones::is_recent;
use crate::eventual::row::{Content, Generation, HybridTime, Row, Timestamp, WriterId};
use crate::schema::{RecordId, codec};

/// How many copies wait for the removal of their source, and how many removals for a copy.
const WAITING_MAX: usize = 4_096;
/// The size of those removals. The last one may exceed it.
const REMOVED_BYTES_MAX: usize = 1 << 20;
/// After how many moves a return to the first key is still recognised.
const HOPS_MAX: usize = 8;

/// A record at the time of its removal.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Moved {
    /// The time of the removal in the fate.
    removed_at: HybridTime,
    generation: Generation,
    plain: Bytes,
    /// Of the contributions that the copy has shown. The undo of another removal can add hidden ones.
    sequences: BTreeMap<WriterId, u64>,
}

impl Moved {
    pub(crate) fn new(stored: &Contributions, generation: Generation, plain: Bytes, tombstone: HybridTime) -> Self {
        let sequences = stored.counting(generation).map(|(author, sequence, _)| (author, sequence)).collect();
        Moved { removed_at: stored.fate().next_time(tombstone), generation, plain, sequences }
    }
}

/// Pairs the two writes of each move, by the `record_hash` of its old key.
#[derive(Default)]
pub(crate) struct Moves {
    copied: VecDeque<Copied>,
    removed: VecDeque<Removed>,
    removed_bytes: usize,
    /// The keys that may have got a contribution after their move. Empty between two batches.
    unchecked: BTreeSet<(RecordId, Bytes)>,
}

/// The `record_hash` of both keys.
#[derive(Clone, Copy)]
pub(crate) struct Route {
    pub(crate) from: u64,
    pub(crate) to: u64,
}

/// A put that waits for the removal of its source.
#[derive(Clone, Copy)]
pub(crate) struct Copied {
    pub(crate) route: Route,
    /// The record version of its client, if that lacks fields.
    pub(crate) older_version: Option<u8>,
}

struct Removed {
    hash: u64,
    record: RecordId,
    key: Bytes,
    /// The encoded [`Moved`].
    row: Bytes,
}

impl Moves {
    pub(crate) fn on_copy(&mut self, draft: &mut CopyDraft<'_>, route: Route) -> Result<()> {
        if let Some(Removed { record, key, row, .. }) = self.removed.iter().rfind(|removed| removed.hash == route.from)
            && draft.current(*record, key)?.is_some_and(|write| write.generation.is_none())
        {
            store_move(draft, *record, key, route, row);
            self.unchecked.insert((*record, key.clone()));
            return Ok(());
        }

        if self.copied.len() == WAITING_MAX {
            self.copied.pop_front();
        }
        self.copied.push_back(Copied { route, older_version: None });
        Ok(())
    }

    pub(crate) fn last_copy(&self, source: u64) -> Option<Copied> {
        self.copied.iter().copied().rfind(|copy| copy.route.from == source)
    }

    /// Must follow the put of that client.
    pub(crate) fn name_old_client(&mut self, source: u64, version: u8) {
        if let Some(copy) = self.copied.back_mut().filter(|copy| copy.route.from == source) {
            copy.older_version = Some(version);
        }
    }

    pub(crate) fn forget_copies(&mut self, source: u64) {
        self.copied.retain(|copy| copy.route.from != source);
    }

    pub(crate) fn on_removal(
        &mut self,
        draft: &mut CopyDraft<'_>,
        record: RecordId,
        key: &[u8],
        moved: &Moved,
    ) -> Result<()> {
        let Some(hash) = draft.program().record_hash(record, key) else { return Ok(()) };
        let row = Bytes::from(codec::encode(moved).map_err(|_| damaged())?);
        if let Some(Copied { route, .. }) = self.last_copy(hash) {
            self.forget_copies(hash);
            store_move(draft, record, key, route, &row);
            return Ok(());
        }

        self.removed_bytes += row.len();
        while (self.removed.len() == WAITING_MAX || self.removed_bytes > REMOVED_BYTES_MAX)
            && let Some(oldest) = self.removed.pop_front()
        {
            self.removed_bytes -= oldest.row.len();
        }
        self.removed.push_back(Removed { hash, record, key: Bytes::copy_from_slice(key), row });
        Ok(())
    }

    pub(crate) fn check_later(&mut self, record: RecordId, key: &Bytes) {
        self.unchecked.insert((record, key.clone()));
    }
}

fn store_move(draft: &mut CopyDraft<'_>, record: RecordId, key: &[u8], route: Route, moved: &[u8]) {
    draft.set_row(layout::moved_key(record, key), Some([&route.to.to_be_bytes()[..], moved].concat().into()));
}

/// Returns the hash of the new key, and the record.
fn decode_move(row: &[u8]) -> Option<(u64, Moved)> {
    let (to, moved) = row.split_first_chunk()?;
    Some((u64::from_be_bytes(*to), codec::decode(moved).ok()?))
}

/// Returns whether moves have taken the last record under a key to the one with this hash.
pub(crate) fn has_moved_to(parts: &Parts<'_>, record: RecordId, key: &Bytes, to: u64) -> Result<bool> {
    let mut key = key.clone();
    for _ in 0..HOPS_MAX {
        let Some(hashes) = destination(&parts.draft, record, &key)? else { break };
        if hashes.contains(&to) {
            return Ok(true);
        }
        let Some(next) = parts.writes.remains().key_among(hashes) else { break };
        key = next;
    }
    Ok(false)
}

/// Returns the hashes that the new key of a moved record may have.
fn destination(draft: &CopyDraft<'_>, record: RecordId, key: &[u8]) -> Result<Option<RangeInclusive<u64>>> {
    let Some(tombstone) = draft.current(record, key)?.filter(|write| write.generation.is_none()) else {
        return Ok(None);
    };
    let own = draft.rows().get(&layout::moved_key(record, key))?.and_then(|row| decode_move(&row));
    if let Some((to, _)) = own.filter(|(_, moved)| moved.removed_at >= tombstone.timestamp.time) {
        return Ok(Some(to..=to));
    }
    Ok(stored_times(draft.rows(), tombstone.position())?.and_then(|times| times.destination()))
}

/// Brings back each moved record that has got a change in this batch.
pub(crate) fn undo_incomplete_moves(parts: &mut Parts<'_>) -> Result<()> {
    for (record, key) in std::mem::take(&mut parts.merges.moves.unchecked) {
        let row = parts.draft.rows().get(&layout::moved_key(record, &key))?;
        if let Some((_, moved)) = row.and_then(|row| decode_move(&row)) {
            undo_if_changed(parts, record, key, moved)?;
        }
    }
    Ok(())
}

fn undo_if_changed(parts: &mut Parts<'_>, record: RecordId, key: Bytes, moved: Moved) -> Result<()> {
    let Moved { removed_at, generation, plain, sequences } = moved;
    let Some(tombstone) = parts.draft.current(record, &key)?.filter(|write| write.generation.is_none()) else {
        return Ok(());
    };

    let mut stored = Contributions::load(parts.draft.rows(), record, &key)?;
    let Some((_, removal)) = stored.fate().standing_removals().find(|(time, _)| *time == removed_at) else {
        return Ok(());
    };
    let is_erased = removal.ended.iter().any(|source| stored.erased().contains_key(source));
    // A later removal by someone else stays.
    if is_erased || tombstone.timestamp.time > removed_at || !is_recent(&parts.draft, removed_at) {
        return Ok(());
    }

    // Only just after the removal, so that each later write wins.
    let time = removed_at.next(0);
    let undo = stored.undo(removed_at, removal, time);
    stored.add_fate(&undo);
    if stored.counting(generation).all(|(author, sequence, _)| sequences.get(&author) >= Some(&sequence)) {
        return Ok(());
    }

    store_fate(parts, record, &key, undo)?;
    let field_times = former_times(parts, record, &key, &plain)?;
    let content = Content::PlainFields { generation, value: plain };
    let row = Row::new(record, key, Timestamp { time, ..Timestamp::default() }, 0, content);
    store_as_own(parts, Row { field_times, ..row }, Some(&tombstone)).map(drop)
}

/// The disk must not keep the plain fields for longer than the contributions.
pub(crate) fn forget_move(draft: &mut CopyDraft<'_>, record: RecordId, key: &[u8]) -> Result<()> {
    let row_key = layout::moved_key(record, key);
    if draft.rows().get(&row_key)?.is_some() {
        draft.set_row(row_key, None);
    }
    Ok(())
}

pub(crate) fn forget_all_moves(draft: &mut CopyDraft<'_>) -> Result<()> {
    let row_keys: Result<Vec<Bytes>> =
        draft.rows().scan_prefix(&layout::moved_prefix())?.map(|row| Ok(row?.0)).collect();
    row_keys?.into_iter().for_each(|row_key| draft.set_row(row_key, None));
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The fixture of these rows.
    #[test]
    fn stored_moves_stay_valid() {
        assert_eq!(layout::moved_key(RecordId(2), &[3])[..], [0x24, 0, 0, 0, 2, 3]);

        let expected = Moved {
            removed_at: HybridTime(9),
            generation: Generation::default(),
            plain: vec![42].into(),
            sequences: [(WriterId(7), 3)].into(),
        };
        assert_eq!(decode_move(&[0, 0, 0, 0, 0, 0, 0, 5, 9, 0, 0, 1, 42, 1, 7, 3]), Some((5, expected)));
    }
}
