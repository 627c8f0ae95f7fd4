//! Decides which contributions to a record count, after removals, undos and restores.
//!
//! A writer states its decisions in a *fate*. That travels as a contribution to the generation [`FATE`], so all releases store it, pass
//! it on and audit it. A record that was never removed or retried has none.
//!
//! ```text
//! Ada types "a", Bob types "b"                    "ab"
//! Ada removes the record    ends Ada and Bob      no record
//! Eve creates it with "e"                         "e"
//! Ada undoes her removal    cancels it            "abe"
//! ```
//! Invariants:
//! - The fates of all writers join in any order, and no write to the plain fields changes them.
//! - Without a fate, exactly the generation of the plain fields counts, as in the releases up to 0.1.3.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::blank::BLANK;
use crate::eventual::row::{Content, Contribution, Generation, HybridTime, Row, WriterId};
use crate::schema::codec;

/// No record has this generation, and no release drops contributions to it. Its writer is the version of the format.
pub(crate) const FATE: Generation = Generation { time: HybridTime::MAX, writer: WriterId(1) };

/// The time of a generation, and an author in it. A member gives an uploaded tombstone another writer, so only its time names a
/// generation on all copies.
pub(crate) type Source = (HybridTime, WriterId);

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Fate {
    /// The generations that count next to that of the plain fields.
    pub(crate) opened: BTreeSet<HybridTime>,
    pub(crate) removals: BTreeMap<HybridTime, Removal>,
    /// Contributions of others that the members have lost, with their sequences. Each one counts until its author stores it again.
    pub(crate) stand_ins: BTreeMap<WriterId, (u64, Contribution)>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Removal {
    pub(crate) ended: BTreeSet<Source>,
    /// Zero unless it was undone.
    pub(crate) undone_at: HybridTime,
    /// 0.1.x has stored a hash of the plain fields here. Nothing reads it.
    pub(crate) plain: Option<[u8; 32]>,
}

pub(crate) fn is_fate(row: &Row) -> bool {
    matches!(&row.content, Content::Contribution(contribution) if contribution.generation == FATE)
}

impl Fate {
    /// Returns `None` for any other contribution, and for an invalid fate.
    pub(crate) fn of(contribution: &Contribution) -> Option<Fate> {
        (contribution.generation == FATE).then(|| codec::decode(&contribution.changes).ok())?
    }

    pub(crate) fn join(&mut self, other: &Fate) {
        self.opened.extend(&other.opened);
        for (time, theirs) in &other.removals {
            let ours = self.removals.entry(*time).or_default();
            ours.ended.extend(&theirs.ended);
            ours.undone_at = ours.undone_at.max(theirs.undone_at);
            ours.plain = ours.plain.max(theirs.plain);
        }

        let rank = |(sequence, it): &(u64, Contribution)| (*sequence, it.generation, it.changes.clone());
        for (author, theirs) in &other.stand_ins {
            if self.stand_ins.get(author).is_none_or(|ours| rank(ours) < rank(theirs)) {
                self.stand_ins.insert(*author, theirs.clone());
            }
        }
    }

    /// Returns the removals that no undo has cancelled, oldest first.
    ///
    /// If Ada and Bob both remove a record, Ada's later undo must bring it back. So an undo also cancels each earlier removal that
    /// has ended one of the same authors.
    pub(crate) fn standing_removals(&self) -> impl DoubleEndedIterator<Item = (HybridTime, &Removal)> {
        let mut returned_at = BTreeMap::<Source, HybridTime>::new();
        for removal in self.removals.values() {
            for source in &removal.ended {
                let last = returned_at.entry(*source).or_default();
                *last = removal.undone_at.max(*last);
            }
        }

        let removals = self.removals.iter().map(|(time, removal)| (*time, removal));
        removals.filter(move |(time, removal)| {
            removal.undone_at <= *time && removal.ended.iter().all(|source| returned_at[source] <= *time)
        })
    }

    pub(crate) fn ends_with_removal(&self) -> bool {
        let last = self.standing_removals().next_back().filter(|_| self.stand_ins.is_empty());
        last.is_some_and(|(time, _)| self.removals.values().all(|removal| removal.undone_at < time))
    }

    /// Drops each undo that the last one repeats. Otherwise a record would get slower with each removal that is undone.
    pub(crate) fn drop_repeated_undos(&mut self) {
        let Some(last) = self.removals.values().max_by_key(|removal| removal.undone_at).cloned() else { return };
        self.removals.retain(|time, removal| {
            let is_earlier_undo = *time < removal.undone_at && removal.undone_at < last.undone_at;
            !is_earlier_undo || !removal.ended.is_subset(&last.ended)
        });
    }

    /// Returns a time for the next removal or undo: `now`, but later than all others, whatever the clocks say.
    pub(crate) fn next_time(&self, now: HybridTime) -> HybridTime {
        let last = self.removals.iter().map(|(time, removal)| removal.undone_at.max(*time)).max();
        now.max(last.unwrap_or_default().next(0))
    }

    pub(crate) fn verdict(&self) -> Verdict {
        let ended = self
            .standing_removals()
            .flat_map(|(time, removal)| removal.ended.iter().map(move |source| (*source, time)));
        Verdict {
            opened: self.opened.clone(),
            ended: ended.collect(),
            stand_ins: self.stand_ins.iter().map(|(author, (sequence, _))| (*author, *sequence)).collect(),
        }
    }
}

/// What follows from the fates of a record.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Verdict {
    opened: BTreeSet<HybridTime>,
    /// Each with the time of its last removal.
    ended: BTreeMap<Source, HybridTime>,
    stand_ins: BTreeMap<WriterId, u64>,
}

impl Verdict {
    /// Returns a verdict under which this author can write nothing more.
    pub(crate) fn without(author: WriterId) -> Verdict {
        Verdict { stand_ins: [(author, u64::MAX)].into(), ..Verdict::default() }
    }

    /// Returns whether a contribution to `generation` counts while the plain fields have the generation `shown`.
    pub(crate) fn counts(&self, shown: Generation, generation: Generation, author: WriterId) -> bool {
        // Up to 0.1.3, nodes wrote no fate. A record that they have created again ends all earlier generations.
        let is_replaced = generation < shown && !self.opened.contains(&shown.time);
        let is_open = generation == shown || (self.opened.contains(&generation.time) && !is_replaced);
        is_open && generation != FATE && generation != BLANK && self.ended_at(generation, author).is_none()
    }

    pub(crate) fn ended_at(&self, generation: Generation, author: WriterId) -> Option<HybridTime> {
        self.ended.get(&(generation.time, author)).copied()
    }

    pub(crate) fn ended_sources(&self) -> impl Iterator<Item = Source> {
        self.ended.keys().copied()
    }

    pub(crate) fn ended_authors(&self) -> impl Iterator<Item = WriterId> {
        self.ended.keys().map(|(_, author)| *author)
    }

    /// Returns the sequence of the stand-in for an author, or 0.
    pub(crate) fn stand_in(&self, author: WriterId) -> u64 {
        self.stand_ins.get(&author).copied().unwrap_or(0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The fixture of this format.
    #[test]
    fn stored_fates_stay_valid() {
        let changes = [&[1, 9][..], &[1, 9, 1, 0, 7, 10, 0], &[1, 8, 3, 0, 0, 1, 42]].concat().into();
        let removal = Removal { ended: [(HybridTime(0), WriterId(7))].into(), undone_at: HybridTime(10), plain: None };
        let lost = Contribution { generation: Generation::default(), changes: vec![42].into() };
        let expected = Fate {
            opened: [HybridTime(9)].into(),
            removals: [(HybridTime(9), removal)].into(),
            stand_ins: [(WriterId(8), (3, lost))].into(),
        };
        let generation = Generation { time: HybridTime(u64::MAX), writer: WriterId(1) };
        assert_eq!(Fate::of(&Contribution { generation, changes }), Some(expected));
    }
}
