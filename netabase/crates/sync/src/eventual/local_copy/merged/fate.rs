//! A *fate* has the removals that a writer has made of one record. `verdict.rs` decides what follows from them.
//!
//! It travels as a contribution to the generation [`FATE`]. A record that was never removed or retried has none.
//!
//! Invariant: the fates of all writers join in any order.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::blank::written_sequence;
use super::plain_write::PlainWrite;
use crate::error::Result;
use crate::eventual::field_times::{FieldTimes, UndoId};
use crate::eventual::local_copy::stored::damaged;
use crate::eventual::row::{Content, Contribution, Generation, HybridTime, Row, WriterId};
use crate::schema::codec;

/// No record has this generation, and no release drops contributions to it.
pub(crate) const FATE: Generation = Generation { time: HybridTime::MAX, writer: WriterId(1) };

/// An epoch, and an author in it.
pub(crate) type Source = (HybridTime, WriterId);

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Fate {
    /// The epochs that count next to that of the plain fields. In 0.1.x, concurrent creations could differ in theirs.
    pub(crate) opened: BTreeSet<HybridTime>,
    pub(crate) earlier_removals: BTreeMap<HybridTime, EarlierRemoval>,
    /// Contributions of others that the members have lost, with their sequences. Each one counts until its author stores it again.
    pub(crate) stand_ins: BTreeMap<WriterId, (u64, Contribution)>,
    /// They and `withdrawn` follow the encoding of the other fields, if there are any.
    #[serde(skip)]
    pub(crate) removals: BTreeSet<Removal>,
    /// The removals that were undone. Each one counts like a removal that has missed a change.
    #[serde(skip)]
    pub(crate) withdrawn: BTreeSet<UndoId>,
}

/// What a copy had of a record when it removed it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Removal {
    pub(crate) time: HybridTime,
    /// That of the plain fields.
    pub(crate) epoch: HybridTime,
    /// Concurrent creations merge, so a record can have several.
    pub(crate) generations: BTreeSet<Generation>,
    /// Those of all contributions to these generations.
    pub(crate) sequences: BTreeMap<WriterId, u64>,
    pub(crate) field_times: FieldTimes,
    /// The time of the write that the plain fields get with this removal.
    pub(crate) written_at: HybridTime,
    pub(crate) cause: Cause,
    /// The name under which it can be withdrawn.
    pub(crate) id: Option<UndoId>,
}

/// The trash lists only the records that a user has removed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) enum Cause {
    Removal,
    Move,
    /// Nobody has asked to remove the changes of others, so a member accepts them.
    UndoneInsert,
}

/// A removal of 0.1.x, which has ended authors instead of a record, next to a tombstone.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct EarlierRemoval {
    ended: BTreeSet<Source>,
    /// Zero unless it was undone.
    undone_at: HybridTime,
    /// Nothing reads it.
    plain_hash: Option<[u8; 32]>,
}

pub(crate) fn is_fate(row: &Row) -> bool {
    matches!(&row.content, Content::Contribution(contribution) if contribution.generation == FATE)
}

impl Removal {
    /// Returns whether this removal has ended a record with these plain fields, and has seen all their changes.
    pub(crate) fn has_seen(&self, plain: &PlainWrite) -> bool {
        let is_same_write = plain.carried_times.is_none() && plain.time == self.written_at;
        let times = plain.times();
        let has_other_creator = self.cause == Cause::UndoneInsert && times.creation().is_none();
        let has_seen_times = self.field_times.covers(&times) && !has_other_creator;
        self.generations.contains(&plain.generation) && (is_same_write || has_seen_times)
    }

    pub(crate) fn has_seen_contribution(&self, author: WriterId, sequence: u64, generation: Generation) -> bool {
        self.generations.contains(&generation) && self.sequences.get(&author) >= Some(&written_sequence(sequence))
    }

    /// Returns whether a row changes the removed record, and this removal has not seen that.
    pub(crate) fn has_missed(&self, row: &Row) -> bool {
        let (author, sequence) = row.author();
        match (row.content.contribution(), PlainWrite::of_row(row)) {
            (Some(Contribution { generation, .. }), _) => {
                self.generations.contains(generation) && !self.has_seen_contribution(author, sequence, *generation)
            }
            (None, Some(plain)) => self.generations.contains(&plain.generation) && !self.has_seen(&plain),
            (None, None) => false,
        }
    }
}

impl Fate {
    /// Returns `None` for any other contribution, and for an invalid fate.
    pub(crate) fn of(contribution: &Contribution) -> Option<Fate> {
        let mut rest = (contribution.generation == FATE).then_some(&contribution.changes[..])?;
        let mut fate: Fate = codec::decode_from(&mut rest).ok()?;
        if !rest.is_empty() {
            (fate.removals, fate.withdrawn) = codec::decode(rest).ok()?;
        }
        Some(fate)
    }

    pub(crate) fn of_row(row: &Row) -> Option<Fate> {
        row.content.contribution().and_then(Fate::of)
    }

    pub(crate) fn of_removals(removals: impl IntoIterator<Item = Removal>) -> Fate {
        Fate { removals: removals.into_iter().collect(), ..Fate::default() }
    }

    pub(crate) fn encode(&self) -> Result<Bytes> {
        let mut encoded = codec::encode(self).map_err(|_| damaged())?;
        if !self.removals.is_empty() || !self.withdrawn.is_empty() {
            codec::encode_into(&(&self.removals, &self.withdrawn), &mut encoded).map_err(|_| damaged())?;
        }
        Ok(encoded.into())
    }

    pub(crate) fn join(&mut self, other: &Fate) {
        self.removals.extend(other.removals.iter().cloned());
        self.withdrawn.extend(&other.withdrawn);
        self.opened.extend(&other.opened);
        for (time, theirs) in &other.earlier_removals {
            let ours = self.earlier_removals.entry(*time).or_default();
            ours.ended.extend(&theirs.ended);
            ours.undone_at = ours.undone_at.max(theirs.undone_at);
        }

        let rank = |(sequence, it): &(u64, Contribution)| (*sequence, it.generation, it.changes.clone());
        for (author, theirs) in &other.stand_ins {
            if self.stand_ins.get(author).is_none_or(|ours| rank(ours) < rank(theirs)) {
                self.stand_ins.insert(*author, theirs.clone());
            }
        }
    }

    pub(crate) fn is_withdrawn(&self, removal: &Removal) -> bool {
        removal.id.is_some_and(|id| self.withdrawn.contains(&id))
    }

    /// Returns the removals that nobody has withdrawn, oldest first.
    pub(crate) fn wanted_removals(&self) -> impl Iterator<Item = &Removal> {
        self.removals.iter().filter(|removal| !self.is_withdrawn(removal))
    }

    /// Returns the greatest epoch of a removed record. All earlier ones are over.
    pub(crate) fn last_removed_epoch(&self) -> Option<HybridTime> {
        self.removals.iter().map(|removal| removal.epoch).max()
    }

    /// Returns whether some removal has seen this generation.
    pub(crate) fn knows(&self, generation: Generation) -> bool {
        self.removals.iter().any(|removal| removal.generations.contains(&generation))
    }

    /// Returns whether some removal has seen both generations as one record.
    pub(crate) fn has_merged(&self, one: Generation, other: Generation) -> bool {
        self.removals.iter().any(|removal| removal.generations.contains(&one) && removal.generations.contains(&other))
    }

    /// Returns whether the writer of this fate has removed the record, and has done nothing else to it.
    pub(crate) fn is_only_removal(&self) -> bool {
        let removes = self.wanted_removals().next().is_some() || !self.ended_by_earlier_removals().is_empty();
        removes && self.stand_ins.is_empty()
    }

    /// Returns the sources that the removals of 0.1.x have ended, each with the time of the last one.
    ///
    /// An undo has also cancelled each earlier removal of one of the same authors.
    pub(crate) fn ended_by_earlier_removals(&self) -> BTreeMap<Source, HybridTime> {
        let mut returned_at = BTreeMap::<Source, HybridTime>::new();
        for removal in self.earlier_removals.values() {
            for source in &removal.ended {
                let last = returned_at.entry(*source).or_default();
                *last = removal.undone_at.max(*last);
            }
        }

        let mut ended = BTreeMap::new();
        for (time, removal) in &self.earlier_removals {
            if removal.ended.iter().all(|source| returned_at[source] <= *time) {
                ended.extend(removal.ended.iter().map(|source| (*source, *time)));
            }
        }
        ended
    }

    /// Returns a time for the next removal: `now`, but later than all others, whatever the clocks say.
    pub(crate) fn next_time(&self, now: HybridTime) -> HybridTime {
        now.max(self.removals.last().map(|last| last.time).unwrap_or_default().next(0))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The fixtures of both versions of this format.
    #[test]
    fn stored_fates_stay_valid() {
        let generation = Generation { time: HybridTime(u64::MAX), writer: WriterId(1) };
        let fate_of = |changes: Vec<u8>| Fate::of(&Contribution { generation, changes: changes.into() });

        let first = [&[1, 9][..], &[1, 9, 1, 0, 7, 10, 0], &[1, 8, 3, 0, 0, 1, 42]].concat();
        let ended = [(HybridTime(0), WriterId(7))].into();
        let lost = Contribution { generation: Generation::default(), changes: vec![42].into() };
        let mut expected = Fate {
            opened: [HybridTime(9)].into(),
            earlier_removals: [(HybridTime(9), EarlierRemoval { ended, undone_at: HybridTime(10), plain_hash: None })]
                .into(),
            stand_ins: [(WriterId(8), (3, lost))].into(),
            ..Fate::default()
        };
        assert_eq!(fate_of(first.clone()).as_ref(), Some(&expected));

        let second = [&first[..], &[1, 20, 1, 1, 1, 6, 1, 7, 4, 11, 0, 12, 2, 1, 0, 0], &[1, 0, 0]].concat();
        expected.withdrawn.insert(UndoId::default());
        expected.removals.insert(Removal {
            time: HybridTime(20),
            epoch: HybridTime(1),
            generations: [Generation { time: HybridTime(1), writer: WriterId(6) }].into(),
            sequences: [(WriterId(7), 4)].into(),
            field_times: FieldTimes::all(HybridTime(11)),
            written_at: HybridTime(12),
            cause: Cause::UndoneInsert,
            id: Some(UndoId::default()),
        });
        assert_eq!(expected.encode().expect("plain data always encodes"), second);
        assert_eq!(fate_of(second), Some(expected));
    }
}
