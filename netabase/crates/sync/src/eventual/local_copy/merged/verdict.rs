//! Decides whether a record is shown, and which contributions count.
//!
//! ```text
//! Ada types "a"                                            "a"
//! Bob removes the record, and has seen "a"                 in the trash
//! Eve was offline, and has typed "e"                       "ae"    the removal has missed a change, so it does not stand
//! ```
//! Invariant: the verdict follows from the stored rows alone. So copies with the same rows show the same, in whatever order they
//! have got them, and none of them has to write.

use std::collections::{BTreeMap, BTreeSet};

use super::blank::BLANK;
use super::fate::{Cause, FATE, Fate, Removal, Source};
use crate::eventual::row::{Generation, HybridTime, WriterId};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Life {
    #[default]
    Live,
    /// The record is in the trash.
    Removed { time: HybridTime, cause: Cause },
    /// The key has had a later record, whose plain fields have not arrived.
    Replaced,
}

/// The default is that of a record without a fate.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Verdict {
    pub(crate) life: Life,
    last_removed_epoch: Option<HybridTime>,
    /// The generations of the standing removals, each with the time of the last one.
    removed: BTreeMap<Generation, HybridTime>,
    removed_authors: BTreeSet<WriterId>,
    opened: BTreeSet<HybridTime>,
    ended_earlier: BTreeMap<Source, HybridTime>,
    stand_ins: BTreeMap<WriterId, u64>,
}

impl Verdict {
    /// `standing` has the removals that have missed nothing, oldest first. `shown` is the generation of the plain fields.
    pub(super) fn of(fate: &Fate, standing: &[&Removal], shown: Option<Generation>) -> Verdict {
        let mut verdict = Verdict {
            last_removed_epoch: fate.last_removed_epoch(),
            opened: fate.opened.clone(),
            ended_earlier: fate.ended_by_earlier_removals(),
            stand_ins: fate.stand_ins.iter().map(|(author, (sequence, _))| (*author, *sequence)).collect(),
            ..Verdict::default()
        };
        for removal in standing {
            verdict.removed.extend(removal.generations.iter().map(|generation| (*generation, removal.time)));
            verdict.removed_authors.extend(removal.sequences.keys());
            if shown.is_some_and(|shown| removal.generations.contains(&shown)) {
                verdict.life = Life::Removed { time: removal.time, cause: removal.cause };
            }
        }

        if shown.is_some_and(|shown| Some(shown.time) < verdict.last_removed_epoch) {
            verdict.life = Life::Replaced;
        }
        verdict
    }

    /// Returns a verdict under which this author can write nothing more.
    pub(crate) fn without(author: WriterId) -> Verdict {
        Verdict { stand_ins: [(author, u64::MAX)].into(), ..Verdict::default() }
    }

    /// Returns whether a contribution to `generation` counts while the plain fields have the generation `shown`.
    pub(crate) fn counts(&self, shown: Generation, generation: Generation, author: WriterId) -> bool {
        let is_replaced = generation.time < shown.time && !self.opened.contains(&shown.time);
        let is_open = generation.time == shown.time || (self.opened.contains(&generation.time) && !is_replaced);
        is_open && generation != FATE && generation != BLANK && self.ended_at(generation, author).is_none()
    }

    /// Returns the time of the last standing removal of a generation.
    pub(crate) fn removed_at(&self, generation: Generation) -> Option<HybridTime> {
        self.removed.get(&generation).copied()
    }

    pub(crate) fn ended_at(&self, generation: Generation, author: WriterId) -> Option<HybridTime> {
        self.removed_at(generation).or_else(|| self.ended_earlier.get(&(generation.time, author)).copied())
    }

    pub(crate) fn ended_authors(&self) -> impl Iterator<Item = WriterId> {
        self.removed_authors.iter().copied().chain(self.ended_earlier.keys().map(|(_, author)| *author))
    }

    /// Returns the sequence of the stand-in for an author, or 0.
    pub(crate) fn stand_in(&self, author: WriterId) -> u64 {
        self.stand_ins.get(&author).copied().unwrap_or(0)
    }
}
