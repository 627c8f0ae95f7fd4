//! All contributions to one record, and what its fates say about them.

use std::collections::{BTreeMap, BTreeSet};

use super::blank::{Blank, Reason, written_sequence};
use super::fate::{Cause, FATE, Fate, Removal, Source};
use super::plain_write::PlainWrite;
use super::verdict::{Life, Verdict};
use crate::error::Result;
use crate::eventual::field_times::UndoId;
use crate::eventual::local_copy::stored::contributions_to;
use crate::eventual::row::{Content, Contribution, CurrentWrite, Generation, HybridTime, Row, WriterId};
use crate::schema::RecordId;
use crate::storage::Rows;

#[derive(Clone, Default)]
pub(crate) struct Contributions {
    /// The last one of each author or its stand-in, with its sequence.
    by_author: BTreeMap<WriterId, (u64, Contribution)>,
    fate: Fate,
    /// What the stored blanks have replaced.
    erased: BTreeMap<Source, Reason>,
    /// Only a removal needs them.
    plain: Option<PlainWrite>,
}

impl Contributions {
    pub(crate) fn load(rows: &dyn Rows, record: RecordId, key: &[u8]) -> Result<Self> {
        Contributions::load_with(rows, record, key, &[])
    }

    /// Returns the contributions as they are after those in `added` were stored. It may also have the rows of other records.
    pub(crate) fn load_with(rows: &dyn Rows, record: RecordId, key: &[u8], added: &[Row]) -> Result<Self> {
        let mut all = Contributions::default();
        for (author, sequence, contribution) in contributions_to(rows, record, key)? {
            all.add(author, sequence, &contribution);
            all.erased.extend(Blank::of(&contribution).unwrap_or_default().erased);
        }
        for row in added.iter().filter(|row| row.record == record && row.key == key) {
            let (author, sequence) = row.author();
            if let Content::Contribution(contribution) = &row.content {
                all.add(author, sequence, contribution);
            }
        }

        let mut fate = Fate::default();
        all.by_author.values().filter_map(|(_, it)| Fate::of(it)).for_each(|own| fate.join(&own));
        for (author, (sequence, contribution)) in &fate.stand_ins {
            all.add(*author, *sequence, contribution);
        }

        let plain = if fate.removals.is_empty() { None } else { PlainWrite::load(rows, record, key)? };
        Ok(Contributions { fate, plain, ..all })
    }

    /// Returns them as they would be next to other plain fields than the stored ones.
    pub(crate) fn with_plain(self, plain: Option<PlainWrite>) -> Self {
        Contributions { plain, ..self }
    }

    /// Returns them without the undone inserts that have missed one of these changes, which are not stored yet.
    pub(crate) fn yielding_to<'r>(mut self, changes: impl Iterator<Item = &'r Row> + Clone) -> Self {
        let undone = self.fate.removals.iter().filter(|removal| removal.cause == Cause::UndoneInsert);
        let void = undone.filter(|removal| changes.clone().any(|row| removal.has_missed(row)));
        self.fate.withdrawn.extend(void.filter_map(|removal| removal.id));
        self
    }

    /// Does nothing if the author has this contribution or a later one.
    pub(crate) fn add(&mut self, author: WriterId, sequence: u64, contribution: &Contribution) {
        if self.sequence_of(author) < Some(sequence) {
            self.by_author.insert(author, (sequence, contribution.clone()));
        }
    }

    pub(crate) fn fate(&self) -> &Fate {
        &self.fate
    }

    pub(crate) fn is_erased(&self, generation: Generation, author: WriterId) -> bool {
        self.erased.contains_key(&(generation.time, author))
    }

    pub(crate) fn sequence_of(&self, author: WriterId) -> Option<u64> {
        self.by_author.get(&author).map(|(sequence, _)| *sequence)
    }

    /// Returns all but the fates, each with its author and its sequence.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (WriterId, u64, &Contribution)> {
        let all = self.by_author.iter().map(|(author, (sequence, contribution))| (*author, *sequence, contribution));
        all.filter(|(_, _, contribution)| contribution.generation != FATE)
    }

    /// Returns those that count while the plain fields have this generation.
    pub(crate) fn counting(&self, shown: Generation) -> impl Iterator<Item = (WriterId, u64, &Contribution)> {
        let verdict = self.verdict();
        self.iter().filter(move |(author, _, it)| verdict.counts(shown, it.generation, *author))
    }

    pub(crate) fn verdict(&self) -> Verdict {
        let shown = self.plain.as_ref().map(|plain| plain.generation);
        let mut standing = self.standing_removals();
        let verdict = Verdict::of(&self.fate, &standing, shown);
        let Some(shown) = shown.filter(|_| matches!(verdict.life, Life::Removed { .. })) else { return verdict };
        if !self.iter().any(|(author, _, it)| verdict.counts(shown, it.generation, author)) {
            return verdict;
        }

        // The record has merged with a creation that the removal has not seen. That has no plain fields of its own any more.
        standing.retain(|removal| !removal.generations.contains(&shown));
        Verdict::of(&self.fate, &standing, Some(shown))
    }

    /// Returns whether the record of these plain fields is over, whatever the other creations under its key have.
    pub(crate) fn has_ended(&self, plain: &PlainWrite) -> bool {
        let has_ended = |removal: &Removal| removal.has_seen(plain) && self.has_seen_contributions(removal);
        Some(plain.generation.time) < self.fate.last_removed_epoch() || self.fate.wanted_removals().any(has_ended)
    }

    /// Returns the removals that have missed no change, oldest first.
    fn standing_removals(&self) -> Vec<&Removal> {
        self.fate.wanted_removals().filter(|removal| self.stands(removal)).collect()
    }

    /// Returns the id of the removal that alone keeps the record in the trash.
    pub(crate) fn sole_removal_id(&self) -> Option<UndoId> {
        let generation = self.plain.as_ref()?.generation;
        let mut standing = self.standing_removals();
        standing.retain(|removal| removal.generations.contains(&generation));
        if let [removal] = standing[..] { removal.id } else { None }
    }

    fn stands(&self, removal: &Removal) -> bool {
        let plain = self.plain.as_ref().filter(|plain| removal.generations.contains(&plain.generation));
        plain.is_none_or(|plain| removal.has_seen(plain)) && self.has_seen_contributions(removal)
    }

    fn has_seen_contributions(&self, removal: &Removal) -> bool {
        let mut of_record = self.iter().filter(|(_, _, it)| removal.generations.contains(&it.generation));
        of_record.all(|(author, sequence, it)| removal.has_seen_contribution(author, sequence, it.generation))
    }

    /// Returns the removal of the record with these plain fields.
    pub(crate) fn removal(&self, plain: &PlainWrite, now: HybridTime, cause: Cause, id: Option<UndoId>) -> Removal {
        let counting = self.counting(plain.generation).map(|(_, _, it)| it.generation);
        let generations = BTreeSet::from_iter(counting.chain([plain.generation]));
        let of_record = self.iter().filter(|(_, _, it)| generations.contains(&it.generation));
        let sequences = of_record.map(|(author, sequence, _)| (author, written_sequence(sequence))).collect();
        Removal {
            time: self.fate.next_time(now),
            epoch: plain.generation.time,
            generations,
            sequences,
            field_times: plain.times().without_marks(),
            written_at: plain.time.next(0),
            cause,
            id,
        }
    }

    /// Returns a fate that repeats the last removal. A write that builds on a removal must not arrive anywhere before it.
    pub(crate) fn last_removal_again(&self) -> Fate {
        let last = self.standing_removals().into_iter().max_by_key(|removal| (removal.epoch, removal.time));
        Fate::of_removals(last.cloned())
    }

    /// Returns the least epoch that can still be shown, if this is the current write to the key.
    pub(crate) fn first_open_epoch(&self, write: &CurrentWrite) -> HybridTime {
        match (write.generation, self.fate.last_removed_epoch()) {
            (Some(generation), _) => generation.time,
            (None, Some(removed)) => removed.next(0),
            (None, None) => write.timestamp.time,
        }
    }

    /// Returns the epoch of a new record, if this is the current write to the key.
    pub(crate) fn next_epoch(&self, write: Option<&CurrentWrite>) -> HybridTime {
        let removed = self.fate.removals.iter().flat_map(|removal| &removal.generations).map(|it| it.time);
        let of_write = match write {
            Some(write) if write.generation.is_some() || self.fate.removals.is_empty() => {
                Some(self.first_open_epoch(write))
            }
            _ => None,
        };
        let opened = self.fate.opened.last().copied().filter(|_| write.is_some());
        removed.chain(of_write).chain(opened).max().map_or(HybridTime::default(), |last| last.next(0))
    }
}
