//! All contributions to one record, and the fates that a removal or an undo must write for them.

use std::collections::BTreeMap;

use super::blank::{Blank, Reason};
use super::fate::{FATE, Fate, Removal, Source};
use crate::error::Result;
use crate::eventual::local_copy::stored::contributions_to;
use crate::eventual::row::{Content, Contribution, Generation, HybridTime, Row, WriterId};
use crate::schema::RecordId;
use crate::storage::Rows;

#[derive(Clone, Default)]
pub(crate) struct Contributions {
    /// The last one of each author or its stand-in, with its sequence.
    by_author: BTreeMap<WriterId, (u64, Contribution)>,
    fate: Fate,
    /// What the stored blanks have replaced.
    erased: BTreeMap<Source, Reason>,
}

impl Contributions {
    pub(crate) fn load(rows: &dyn Rows, record: RecordId, key: &[u8]) -> Result<Self> {
        Contributions::load_with(rows, record, key, &[])
    }

    /// Returns the contributions as they are after these rows were stored.
    pub(crate) fn load_with(rows: &dyn Rows, record: RecordId, key: &[u8], added: &[Row]) -> Result<Self> {
        let mut all = Contributions::default();
        for (author, sequence, contribution) in contributions_to(rows, record, key)? {
            all.add(author, sequence, &contribution);
            all.erased.extend(Blank::of(&contribution).unwrap_or_default().erased);
        }
        for row in added {
            let (author, sequence) = row.author();
            if let Content::Contribution(contribution) = &row.content {
                all.add(author, sequence, contribution);
            }
        }

        let mut fate = Fate::default();
        all.by_author.values().filter_map(|(_, it)| Fate::of(it)).for_each(|own| fate.join(&own));
        all.add_fate(&fate);
        Ok(all)
    }

    /// Does nothing if the author has this contribution or a later one.
    pub(crate) fn add(&mut self, author: WriterId, sequence: u64, contribution: &Contribution) {
        if self.sequence_of(author) < Some(sequence) {
            self.by_author.insert(author, (sequence, contribution.clone()));
        }
    }

    pub(crate) fn add_fate(&mut self, fate: &Fate) {
        self.fate.join(fate);
        for (author, (sequence, contribution)) in &fate.stand_ins {
            self.add(*author, *sequence, contribution);
        }
    }

    pub(crate) fn fate(&self) -> &Fate {
        &self.fate
    }

    pub(crate) fn erased(&self) -> &BTreeMap<Source, Reason> {
        &self.erased
    }

    /// Returns whether an earlier generation was erased after the removal with which the current one has begun.
    pub(crate) fn is_erased(&self, generation: Generation, current: Generation) -> bool {
        // Under a read rule, 0.1.x has begun a generation one tick after its removal.
        let mut erased = self.erased.iter().filter(|(_, reason)| reason.time().next(0) >= current.time);
        generation.time < current.time && erased.any(|((time, _), _)| *time == generation.time)
    }

    pub(crate) fn sequence_of(&self, author: WriterId) -> Option<u64> {
        self.by_author.get(&author).map(|(sequence, _)| *sequence)
    }

    pub(crate) fn generation_of(&self, author: WriterId) -> Option<Generation> {
        self.by_author.get(&author).map(|(_, contribution)| contribution.generation)
    }

    /// Returns all but the fates, each with its author and its sequence.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (WriterId, u64, &Contribution)> {
        let all = self.by_author.iter().map(|(author, (sequence, contribution))| (*author, *sequence, contribution));
        all.filter(|(_, _, contribution)| contribution.generation != FATE)
    }

    /// Returns those that count while the plain fields have this generation.
    pub(crate) fn counting(&self, shown: Generation) -> impl Iterator<Item = (WriterId, u64, &Contribution)> {
        let verdict = self.fate.verdict();
        self.iter().filter(move |(author, _, it)| verdict.counts(shown, it.generation, *author))
    }

    /// Returns the fate for the removal of a record with the generation `shown`.
    pub(crate) fn removal(&self, shown: Generation, tombstone: HybridTime) -> Fate {
        let verdict = self.fate.verdict();
        let time = self.fate.next_time(tombstone);
        let mut fate = Fate { opened: [shown.time, tombstone].into(), ..Fate::default() };
        fate.removals.insert(time, Removal::default());

        for (author, _, &Contribution { generation, .. }) in self.iter() {
            let ended_at = match verdict.counts(shown, generation, author) {
                true => time,
                // A removal without a fate has hidden it. Opening `shown` must not bring it back.
                false if generation < shown && verdict.ended_at(generation, author).is_none() => shown.time,
                false => continue,
            };
            fate.removals.entry(ended_at).or_default().ended.insert((generation.time, author));
        }
        fate
    }

    /// Returns what the removal with this tombstone has left out: changes that had not reached its writer, or everything if that
    /// has written no fate. A new record must start without them.
    pub(crate) fn rest_of_removal(&self, tombstone: HybridTime) -> Fate {
        let verdict = self.fate.verdict();
        let mut fate = Fate::default();
        fate.opened.extend(Some(tombstone).filter(|time| !self.fate.opened.contains(time)));

        for (author, _, &Contribution { generation, .. }) in self.iter() {
            if generation.time < tombstone && verdict.ended_at(generation, author).is_none() {
                fate.removals.entry(tombstone).or_default().ended.insert((generation.time, author));
            }
        }
        fate
    }

    /// Returns the fate that cancels a removal.
    pub(crate) fn undo(&self, removed_at: HybridTime, removal: &Removal, now: HybridTime) -> Fate {
        let undone = Removal { undone_at: self.fate.next_time(now), ..removal.clone() };
        Fate { removals: [(removed_at, undone)].into(), ..Fate::default() }
    }
}
