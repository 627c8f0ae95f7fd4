//! A write that wins against a concurrent removal undoes it, once both have reached the copy that has made or accepted the write.
//!
//! ```text
//! 10:00  Ada removes "Agenda."
//! 10:01  Bob is offline, and saves "Agenda. Minutes."    his copy stores the time
//! 10:05  the removal reaches his copy                    which undoes it
//! ```
//! Otherwise Bob's later write would bring the record back with " Minutes." alone. Other copies cannot do this, since to them his
//! write looks like the creation of another record.

use std::collections::{BTreeSet, VecDeque};

use super::arrivals::{Aftermath, ArrivingRemoval, arriving_removals};
use super::fate::{Fate, Removal};
use super::fields::valid_times;
use super::own_fates::store_fate;
use crate::error::Result;
use crate::eventual::field_times::FieldTimes;
use crate::eventual::layout;
use crate::eventual::local_copy::draft::CopyDraft;
use crate::eventual::local_copy::parts::Parts;
use crate::eventual::local_copy::replication::{store_as_own, written_row};
use crate::eventual::local_copy::stored::contribution_rows;
use crate::eventual::row::{Content, HybridTime, Row, Timestamp, Vector, WritePosition, WriterId};
use crate::schema::RecordId;

const POSTPONED_MAX: usize = 4_096;

/// When this copy has last written the plain fields of a record that it had. Zero for never.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct LastWrites {
    /// The last one of these writes that has also changed or copied merged fields.
    typed_at: HybridTime,
    pub(crate) written_at: HybridTime,
}

impl LastWrites {
    pub(crate) fn load(draft: &CopyDraft<'_>, record: RecordId, key: &[u8]) -> Result<Self> {
        Ok(draft
            .rows()
            .get(&layout::saved_key(record, key))?
            .and_then(|row| LastWrites::decode(&row))
            .unwrap_or_default())
    }

    pub(crate) fn note(
        draft: &mut CopyDraft<'_>,
        record: RecordId,
        key: &[u8],
        time: HybridTime,
        has_typed: bool,
    ) -> Result<()> {
        let mut row = layout::time_value(time);
        if !has_typed {
            row = [layout::time_value(LastWrites::load(draft, record, key)?.typed_at), row].concat().into();
        }
        draft.set_row(layout::saved_key(record, key), Some(row));
        Ok(())
    }

    /// If both times are equal, the row has only one.
    fn decode(row: &[u8]) -> Option<Self> {
        Some(LastWrites {
            typed_at: HybridTime(u64::from_be_bytes(*row.first_chunk()?)),
            written_at: HybridTime(u64::from_be_bytes(*row.last_chunk()?)),
        })
    }

    /// Typed text needs the text around it, also next to a new record.
    fn undoes(self, removal: &ArrivingRemoval) -> bool {
        self.typed_at > removal.time || (self.written_at >= removal.time && removal.aftermath == Aftermath::Remains)
    }
}

/// The last uploaded writes that their device may complete after its next download:
/// - One would replace a tombstone that the device lacks. The member gets it again together with the undo.
/// - One removes a record with changes that the device lacks, and the device may undo it (`own_removals.rs`).
///
/// A member leaves such a write undecided only once, since a device that leaves its scope downloads nothing.
#[derive(Default)]
pub(crate) struct Postponed(VecDeque<WritePosition>);

impl Postponed {
    /// Returns whether the rows of a record must wait. `vector` is that of their device, or empty if that cannot wait.
    pub(crate) fn add_if_needed(
        &mut self,
        draft: &CopyDraft<'_>,
        rows: &[Row],
        vector: &Vector,
        own_writers: &BTreeSet<WriterId>,
    ) -> Result<bool> {
        let is_merged = |row: &&Row| draft.program().merged_fields(row.record).is_some();
        let Some(row) = rows.iter().find(|row| row.content.contribution().is_none()).filter(is_merged) else {
            return Ok(false);
        };
        let Some(stored) = draft.current(row.record, &row.key)? else { return Ok(false) };
        if *vector == Vector::default() || row.timestamp.time <= stored.timestamp.time {
            return Ok(false);
        }

        let is_unseen = |(writer, sequence)| !vector.covers(writer, sequence);
        let must_wait = match (row.content.generation(), stored.generation) {
            (Some(_), None) => is_unseen(stored.position()),
            (None, Some(_)) => {
                let of_others = |it: &Row| !own_writers.contains(&it.author().0);
                is_unseen(stored.position())
                    || contribution_rows(draft.rows(), row.record, &row.key)?
                        .iter()
                        .any(|it| of_others(it) && is_unseen(it.position()))
            }
            _ => false,
        };
        if !must_wait || self.0.contains(&row.position()) {
            return Ok(false);
        }

        if self.0.len() == POSTPONED_MAX {
            self.0.pop_front();
        }
        self.0.push_back(row.position());
        Ok(true)
    }
}

/// Must be called before a node or a full copy stores the rows of another one.
pub(crate) fn undo_arriving_removals(parts: &mut Parts<'_>, rows: &[Row]) -> Result<()> {
    for tombstone in rows.iter().filter(|row| row.content == Content::Removal) {
        repeat_missed_write(parts, tombstone)?;
    }
    undo_earlier_removals(parts, rows).map(drop)
}

/// If a tombstone would replace plain fields that its writer has not seen, they could never reach that writer. So this copy
/// writes them again just after it, with their old times. Like any late save, that undoes the removal.
fn repeat_missed_write(parts: &mut Parts<'_>, tombstone: &Row) -> Result<()> {
    let Row { record, key, timestamp, .. } = tombstone;
    let Some(seen) = valid_times(tombstone).filter(|_| !parts.writes.covers(tombstone)) else { return Ok(()) };
    let Some(stored) = parts.draft.current(*record, key)? else { return Ok(()) };
    let Some(written) = written_row(parts.draft.rows(), *record, key)? else { return Ok(()) };

    let times = written.field_times.clone().unwrap_or(FieldTimes::all(stored.timestamp.time));
    let is_replaced = stored.generation.is_some() && stored.rank() < tombstone.rank();
    if !is_replaced || written.content == Content::Removal || !seen.has_missed(&times) {
        return Ok(());
    }

    let time = timestamp.time.next(0);
    LastWrites::note(&mut parts.draft, *record, key, time, false)?;
    let repeated = Row { timestamp: Timestamp { time, ..Timestamp::default() }, field_times: Some(times), ..written };
    store_as_own(parts, repeated, Some(&stored)).map(drop)
}

/// Must be called before rows of another node are stored. Returns the removals that stay.
pub(crate) fn undo_earlier_removals(parts: &mut Parts<'_>, rows: &[Row]) -> Result<Vec<ArrivingRemoval>> {
    let mut standing = Vec::new();
    for removal in arriving_removals(parts, rows)? {
        if !LastWrites::load(&parts.draft, removal.record, &removal.key)?.undoes(&removal) {
            standing.push(removal);
            continue;
        }

        let ArrivingRemoval { record, key, time, ended, shown, shares_only_bases, .. } = removal;
        let mut undo = Fate::default();
        // What this copy has never shown stays removed if it may belong to another record.
        let unseen = &ended - &shown;
        if !unseen.is_empty() && shares_only_bases {
            undo.removals.insert(time.next(0), Removal { ended: unseen, ..Removal::default() });
        }
        undo.removals.insert(time, Removal { ended, undone_at: time.next(0), plain: None });
        store_fate(parts, record, &key, undo)?;
    }
    Ok(standing)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The fixture of these rows.
    #[test]
    fn stored_saves_stay_valid() {
        assert_eq!(layout::saved_key(RecordId(2), &[3])[..], [0x22, 0, 0, 0, 2, 3]);

        let row = [0, 0, 0, 0, 0, 0, 0, 4, 0, 0, 0, 0, 0, 0, 0, 5];
        let written_at = |time| Some(LastWrites { typed_at: HybridTime(4), written_at: HybridTime(time) });
        assert_eq!(LastWrites::decode(&row[..8]), written_at(4));
        assert_eq!(LastWrites::decode(&row), written_at(5));
    }
}
