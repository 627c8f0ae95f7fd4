//! A *move* stores a record under another key, and removes the old one. Its writer does not mean to end any change.
//!
//! ```text
//! 10:00  Ada is offline, and moves "Agenda."    her copy stores which contributions it had
//! 11:00  Bob adds a like, or had renamed it at 9:00
//! 12:00  that change reaches her copy           which undoes her removal, so both records exist
//! ```
//! The stamp of the put names the old key. The put and the removal may come in either order, but in the same start of the copy.
//! If the put is the first, the tombstone names the new key. So each copy recognises a move back. It also has the times of the
//! plain fields, so a copy with a later change keeps that (`late_saves.rs`).

use std::collections::{BTreeMap, VecDeque};
use std::ops::RangeInclusive;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::error::Result;
use crate::eventual::field_times::FieldTimes;
use crate::eventual::layout;
use crate::eventual::local_copy::draft::CopyDraft;
use crate::eventual::local_copy::merged::contributions::Contributions;
use crate::eventual::local_copy::merged::own_removals::OwnRemoval;
use crate::eventual::local_copy::merged::returns::former_times;
use crate::eventual::local_copy::parts::Parts;
use crate::eventual::local_copy::stored::{damaged, stored_times};
use crate::eventual::row::{Content, Row, WriterId};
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
    removal: OwnRemoval,
    /// Of the contributions that the copy has shown. The undo of another removal can add hidden ones.
    sequences: BTreeMap<WriterId, u64>,
}

impl Moved {
    pub(crate) fn new(stored: &Contributions, removal: OwnRemoval) -> Self {
        let sequences = stored.counting(removal.generation).map(|(author, sequence, _)| (author, sequence)).collect();
        Moved { removal, sequences }
    }
}

/// Pairs the two writes of each move, by the `record_hash` of its old key.
#[derive(Default)]
pub(crate) struct Moves {
    copied: VecDeque<Copied>,
    removed: VecDeque<Removed>,
    removed_bytes: usize,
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
    /// Returns the old key if its removal has come first.
    pub(crate) fn on_copy(&mut self, draft: &mut CopyDraft<'_>, route: Route) -> Result<Option<(RecordId, Bytes)>> {
        if let Some(Removed { record, key, row, .. }) = self.removed.iter().rfind(|removed| removed.hash == route.from)
            && draft.current(*record, key)?.is_some_and(|write| write.generation.is_none())
        {
            store_move(draft, *record, key, route, row);
            return Ok(Some((*record, key.clone())));
        }

        if self.copied.len() == WAITING_MAX {
            self.copied.pop_front();
        }
        self.copied.push_back(Copied { route, older_version: None });
        Ok(None)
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
    if let Some((to, _)) = own.filter(|(_, moved)| moved.removal.removed_at >= tombstone.timestamp.time) {
        return Ok(Some(to..=to));
    }
    Ok(stored_times(draft.rows(), tombstone.position())?.and_then(|times| times.destination()))
}

/// Lets a moved record return if it has got a change. `late_write` has plain fields that have lost against the tombstone.
pub(crate) fn undo_incomplete_move(
    parts: &mut Parts<'_>,
    record: RecordId,
    key: &Bytes,
    late_write: Option<Row>,
) -> Result<()> {
    let row = parts.draft.rows().get(&layout::moved_key(record, key))?;
    let Some((_, Moved { removal, sequences })) = row.and_then(|row| decode_move(&row)) else { return Ok(()) };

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
    let field_times = former_times(parts, record, key, &removal.plain)?;
    removal.undo_if(parts, (record, key), field_times, |all| {
        all.counting(generation).any(|(author, sequence, _)| sequences.get(&author) < Some(&sequence))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::eventual::row::{Generation, HybridTime};

    /// The fixture of these rows.
    #[test]
    fn stored_moves_stay_valid() {
        assert_eq!(layout::moved_key(RecordId(2), &[3])[..], [0x24, 0, 0, 0, 2, 3]);

        let removal =
            OwnRemoval { removed_at: HybridTime(9), generation: Generation::default(), plain: vec![42].into() };
        let expected = Moved { removal, sequences: [(WriterId(7), 3)].into() };
        assert_eq!(decode_move(&[0, 0, 0, 0, 0, 0, 0, 5, 9, 0, 0, 1, 42, 1, 7, 3]), Some((5, expected)));
    }
}
