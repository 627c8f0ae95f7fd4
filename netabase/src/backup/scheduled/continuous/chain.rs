//! Numbers the objects of a continuous backup, and tracks which writes they have saved. It is pure.
//!
//! ```text
//! increments     ─ 2 ─ 3 ─── 5 ─ 6 ╳     8 ─ 9       ╳ is a gap: its rows were dropped
//! full backups   1       4           7
//! ```
//! The increments continue while a full backup is written, and each one applies to all full backups since its predecessor. So a
//! failed full backup loses nothing, except after a gap.

use std::collections::VecDeque;

use crate::backup::place::{Kind, Name, Series};
use crate::tasks::time::Instant;

/// A full backup is due when the increments since the last one are as large as it, and at least this large.
const WEIGHT_MIN: u64 = 8 << 20;
/// A restore needs a request for each increment, so a small one counts with this size.
const INCREMENT_WEIGHT_MIN: u64 = 16 << 10;

#[derive(Debug)]
pub(super) struct Chain {
    link: Link,
    next_number: u64,
    /// The increments that are not uploaded yet, the oldest one first.
    unsent: VecDeque<Unsent>,
    /// At most one that the running full backup closes, and a later one.
    gaps: Vec<Gap>,
    /// The number of a full backup that is not complete.
    begun_full: Option<u64>,
    /// The last complete full backup.
    full: Option<Saved>,
    last_uploaded_round: Option<u64>,
    saved_round: Option<u64>,
    full_bytes: u64,
    /// That of the increments since a full backup has last begun.
    weight: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Link {
    Unlisted,
    /// No increment is of use before a full backup has begun.
    Broken,
    /// The next increment follows the object with this number.
    After(u64),
}

/// The state of the stores when they were opened.
#[derive(Clone, Copy, Debug)]
pub(super) struct FirstState {
    pub(super) digest: u64,
    pub(super) has_later_writes: bool,
}

#[derive(Clone, Debug)]
pub(super) struct Unsent {
    pub(super) name: Name,
    pub(super) round: u64,
    /// That round of the eventual store must be durable before the upload.
    pub(super) eventual_round: Option<u64>,
    /// `None` if it has only housekeeping.
    pub(super) first_write: Option<Instant>,
}

#[derive(Clone, Copy, Debug)]
struct Gap {
    /// A full backup with this number or a later one closes it.
    number: u64,
    first_write: Instant,
}

#[derive(Clone, Copy, Debug)]
struct Saved {
    number: u64,
    round: u64,
}

impl Chain {
    pub(super) fn new(now: Instant) -> Self {
        Chain {
            link: Link::Unlisted,
            next_number: 1,
            unsent: VecDeque::new(),
            gaps: vec![Gap { number: 0, first_write: now }],
            begun_full: None,
            full: None,
            last_uploaded_round: None,
            saved_round: None,
            full_bytes: 0,
            weight: 0,
        }
    }

    /// Continues the last increment of the series if it leads to the state with which the node has started.
    pub(super) fn on_listed(&mut self, series: &Series, first: Option<FirstState>, now: Instant) {
        self.next_number = self.next_number.max(series.last_number().saturating_add(1));
        let last_full = series.full_backups().next_back();
        if self.link != Link::Unlisted {
            let listed_number = last_full.map(|full| full.name.number);
            if self.full.is_some_and(|full| listed_number < Some(full.number)) {
                self.on_lost(now);
            }
            return;
        }

        self.link = Link::Broken;
        let Some(last_full) = last_full else { return };
        let Some(last) = series.objects.iter().rfind(|object| !object.name.is_full()) else { return };
        let Kind::Increment { round, digest, .. } = last.name.kind else { return };
        if let Some(first) = first
            && first.digest == digest
            && series.points().contains(&last)
        {
            self.link = Link::After(last.name.number);
            self.gaps.clear();
            self.full = Some(Saved { number: last_full.name.number, round });
            // Writes that a start has replayed from the log are older than the lag shows.
            self.saved_round = (!first.has_later_writes).then_some(round);
            self.full_bytes = last_full.bytes;

            let later = series.objects.iter().filter(|object| object.name.number > last_full.name.number);
            self.weight = later.map(|object| object.bytes.max(INCREMENT_WEIGHT_MIN)).sum();
        }
    }

    pub(super) fn is_linked(&self) -> bool {
        matches!(self.link, Link::After(_))
    }

    pub(super) fn on_gap(&mut self, first_write: Instant) {
        if self.is_linked() {
            self.link = Link::Broken;
            self.gaps.push(Gap { number: self.next_number, first_write });
        }
    }

    /// Objects that were uploaded are gone.
    pub(super) fn on_lost(&mut self, now: Instant) {
        self.on_gap(self.first_unsaved_write().unwrap_or(now));
        self.full = None;
        self.last_uploaded_round = None;
        self.saved_round = None;
    }

    /// The unsent increments cannot be read.
    pub(super) fn drop_unsent(&mut self, now: Instant) {
        let lost = Gap { number: self.next_number, first_write: self.first_unsaved_write().unwrap_or(now) };
        self.gaps = vec![lost];
        self.link = Link::Broken;
        self.last_uploaded_round = None;
        self.unsent.clear();
    }

    /// Returns the number of the next increment, and that of its predecessor.
    pub(super) fn next_increment(&self) -> Option<(u64, u64)> {
        let Link::After(after) = self.link else { return None };
        Some((self.next_number, after))
    }

    pub(super) fn add(&mut self, increment: Unsent) {
        self.link = Link::After(increment.name.number);
        self.next_number = increment.name.number.saturating_add(1);
        self.unsent.push_back(increment);
    }

    pub(super) fn add_weight(&mut self, bytes: u64) {
        self.weight += bytes.max(INCREMENT_WEIGHT_MIN);
    }

    pub(super) fn first_unsent(&self) -> Option<&Unsent> {
        self.unsent.front()
    }

    pub(super) fn on_uploaded(&mut self) {
        if let Some(Unsent { round, .. }) = self.unsent.pop_front() {
            self.last_uploaded_round = Some(round);
            self.update_saved_round();
        }
    }

    pub(super) fn has_gap(&self) -> bool {
        !self.gaps.is_empty()
    }

    pub(super) fn needs_full_backup(&self) -> bool {
        self.has_gap() || self.weight >= self.full_bytes.max(WEIGHT_MIN)
    }

    /// Returns its number. Call it only without unsent increments.
    ///
    /// An upload can arrive after its process was killed. With the number 34 after 21 uploaded objects, it would then hide the newer
    /// 22 of the next process. So no number is skipped, not even that of a failed attempt.
    pub(super) fn begin_full_backup(&mut self) -> u64 {
        let failed = self.begun_full.filter(|number| self.is_linked() && number + 1 == self.next_number);
        let number = failed.unwrap_or(self.next_number);
        self.next_number = number.saturating_add(1);
        self.begun_full = Some(number);
        if !self.is_linked() {
            self.link = Link::After(number);
        }

        // It closes all of them, or none.
        if let Some(last) = self.gaps.last().copied() {
            self.gaps.truncate(1);
            self.gaps[0].number = last.number;
        }
        self.weight = 0;
        number
    }

    pub(super) fn on_full_backup(&mut self, number: u64, round: u64, bytes: u64) {
        self.begun_full = None;
        self.gaps.retain(|gap| gap.number > number);
        self.full = Some(Saved { number, round });
        self.full_bytes = bytes;
        self.update_saved_round();
    }

    fn update_saved_round(&mut self) {
        let Some(full) = self.full else { return };
        self.saved_round = self.saved_round.max(Some(full.round));
        // An increment may lie after an open gap.
        if !self.has_gap() {
            self.saved_round = self.saved_round.max(self.last_uploaded_round);
        }
    }

    /// A restore has all rounds up to this one.
    pub(super) fn saved_round(&self) -> Option<u64> {
        self.saved_round
    }

    /// Returns the time of the first write that has left the collectors, and that a restore would lack.
    pub(super) fn first_unsaved_write(&self) -> Option<Instant> {
        let is_in_full = |unsent: &&Unsent| self.full.is_some_and(|full| unsent.name.number < full.number);
        let unsent = self.unsent.iter().skip_while(is_in_full).find_map(|unsent| unsent.first_write);
        self.gaps.iter().map(|gap| gap.first_write).chain(unsent).min()
    }
}
