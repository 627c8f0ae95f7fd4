//! Obtains a read index for linearizable reads. It is pure: readers and answers are arguments, and it sends nothing
//! itself.
//!
//! ```text
//!           ┌─── no majority, another ballot or leader ────┐
//!           ▼                                              │
//! join ─▶ waiting ─▶ request to the voters (on the leader) ┴─▶ indexed ─▶ applied here: read
//!                         or to the leader (on a follower)
//! ```
//!
//! Invariants:
//! - A reader only shares a request that starts after the reader has joined. All readers that wait at that time share
//!   it.
//! - The read index is at least the greatest round that was known to be decided when the request started.
//! - A voter confirms the leader only if it has used no ballot above the leader's. The leader counts as one of the
//!   majority.
//!
//! The member drives this module (`member::confirm`). No disk is involved.

mod freshness;
mod queue;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::time::Duration;

use libp2p::PeerId;

pub(crate) use self::freshness::Freshness;
pub(crate) use self::queue::{PendingRead, ReadInbox, ReadQueue};
use super::id::{Ballot, Round};
use crate::tasks::time::Instant;

/// The maximum number of readers in progress. Further ones get an error.
pub(crate) const READERS_MAX: usize = 16_384;
/// The pause after a failed request, so that its readers do not retry without end.
const PAUSE: Duration = Duration::from_millis(20);

/// The source that confirms a read index.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum IndexSource {
    /// A majority of the voters, for the leader with this ballot.
    Voters(Ballot),
    /// The leader, for a follower.
    Leader(PeerId),
}

/// Readers whose read index is known. They may read once it is applied here.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct IndexedReaders<R> {
    pub(crate) index: Round,
    pub(crate) readers: Vec<R>,
}

/// The readers of one node.
#[derive(Debug)]
pub(crate) struct Reads<R> {
    waiting: Vec<R>,
    request: Option<IndexRequest<R>>,
    indexed: BTreeMap<Round, Vec<R>>,
    /// The number of the last request, so that a late answer does not count for a later request.
    number: u64,
    paused_until: Option<Instant>,
}

/// A request that is not answered yet.
#[derive(Debug)]
struct IndexRequest<R> {
    number: u64,
    source: IndexSource,
    index: Round,
    /// How many other voters must still agree, and how many have not answered.
    needed: usize,
    outstanding: usize,
    readers: Vec<R>,
}

impl<R> Default for Reads<R> {
    fn default() -> Self {
        Reads { waiting: Vec::new(), request: None, indexed: BTreeMap::new(), number: 0, paused_until: None }
    }
}

impl<R> Reads<R> {
    /// Returns the number of readers in progress.
    pub(crate) fn len(&self) -> usize {
        let request = self.request.as_ref().map_or(0, |request| request.readers.len());
        self.waiting.len() + request + self.indexed.values().map(Vec::len).sum::<usize>()
    }

    /// Returns how many more readers may join.
    pub(crate) fn free_slots(&self) -> usize {
        READERS_MAX.saturating_sub(self.len())
    }

    pub(crate) fn join(&mut self, reader: R) {
        self.waiting.push(reader);
    }

    /// Returns whether a request is due now.
    pub(crate) fn is_due(&self, now: Instant) -> bool {
        self.request.is_none() && !self.waiting.is_empty() && self.paused_until.is_none_or(|after| after <= now)
    }

    /// Returns when the next request is due after a pause. `None` if no reader waits for one.
    pub(crate) fn due(&self) -> Option<Instant> {
        self.paused_until.filter(|_| self.request.is_none() && !self.waiting.is_empty())
    }

    /// Starts a request to the voters for all waiting readers, and returns its number. `index` is the greatest round
    /// that is known to be decided now. In addition to the leader, `needed` of the `others` must
    /// agree.
    pub(crate) fn ask_voters(&mut self, ballot: Ballot, index: Round, needed: usize, others: usize) -> u64 {
        self.ask(IndexSource::Voters(ballot), index, needed, others)
    }

    /// Starts a request to the leader for all waiting readers, and returns its number.
    pub(crate) fn ask_leader(&mut self, leader: PeerId) -> u64 {
        self.ask(IndexSource::Leader(leader), 0, 0, 1)
    }

    fn ask(&mut self, source: IndexSource, index: Round, needed: usize, outstanding: usize) -> u64 {
        self.start_over();
        self.number += 1;
        self.paused_until = None;
        let readers = std::mem::take(&mut self.waiting);
        self.request = Some(IndexRequest { number: self.number, source, index, needed, outstanding, readers });
        self.number
    }

    /// Returns all waiting readers with this index, without a request. Only for a single voter.
    pub(crate) fn index_waiting(&mut self, index: Round) -> Option<IndexedReaders<R>> {
        let readers = std::mem::take(&mut self.waiting);
        (!readers.is_empty()).then_some(IndexedReaders { index, readers })
    }

    /// Handles a voter's answer: the greatest ballot that it has used, or `None` if it did not answer. `own_ballot` is
    /// the greatest ballot that the leader itself has used. Returns the readers if a majority has now confirmed them.
    pub(crate) fn on_voter_answer(
        &mut self,
        now: Instant,
        number: u64,
        promised: Option<Ballot>,
        own_ballot: Ballot,
    ) -> Option<IndexedReaders<R>> {
        let request = self.request.as_mut().filter(|request| request.number == number)?;
        let IndexSource::Voters(ballot) = request.source else { return None };
        request.outstanding = request.outstanding.saturating_sub(1);
        if promised.is_some_and(|promised| promised <= ballot) {
            request.needed = request.needed.saturating_sub(1);
        }
        if own_ballot > ballot || request.needed > request.outstanding {
            // There may be another leader, or too few voters answer.
            self.pause(now);
            return None;
        }
        if request.needed > 0 {
            return None;
        }
        self.request.take().map(|IndexRequest { index, readers, .. }| IndexedReaders { index, readers })
    }

    /// Handles the read index that the leader returned.
    pub(crate) fn on_index(&mut self, number: u64, index: Round) -> Option<IndexedReaders<R>> {
        let request = self
            .request
            .take_if(|request| request.number == number && matches!(request.source, IndexSource::Leader(_)))?;
        Some(IndexedReaders { index, readers: request.readers })
    }

    /// Handles a failed request: its readers start over after a pause.
    pub(crate) fn on_request_failed(&mut self, now: Instant, number: u64) {
        if self.request.as_ref().is_some_and(|request| request.number == number) {
            self.pause(now);
        }
    }

    fn pause(&mut self, now: Instant) {
        self.start_over();
        self.paused_until = Some(now + PAUSE);
    }

    /// Restarts the readers whose request did not go to `source`, which is the only one that can answer now.
    pub(crate) fn restart_unless(&mut self, source: Option<IndexSource>) {
        if self.request.as_ref().is_some_and(|request| Some(request.source) != source) {
            self.start_over();
        }
    }

    fn start_over(&mut self) {
        if let Some(mut request) = self.request.take() {
            request.readers.append(&mut self.waiting);
            self.waiting = request.readers;
        }
    }

    /// Removes and returns the waiting readers that match.
    pub(crate) fn take_waiting(&mut self, fits: impl FnMut(&mut R) -> bool) -> Vec<R> {
        self.waiting.extract_if(.., fits).collect()
    }

    /// Removes and returns all readers that match.
    pub(crate) fn take(&mut self, mut fits: impl FnMut(&mut R) -> bool) -> Vec<R> {
        let mut taken: Vec<R> = self.waiting.extract_if(.., &mut fits).collect();
        let request = self.request.as_mut().map(|request| &mut request.readers);
        for readers in request.into_iter().chain(self.indexed.values_mut()) {
            taken.extend(readers.extract_if(.., &mut fits));
        }
        taken
    }

    /// Keeps these readers until their read index is applied.
    pub(crate) fn wait_for_index(&mut self, indexed: IndexedReaders<R>) {
        self.indexed.entry(indexed.index).or_default().extend(indexed.readers);
    }

    /// Removes and returns the readers that may read now.
    pub(crate) fn on_applied(&mut self, applied: Round) -> impl Iterator<Item = R> + use<R> {
        let later = match applied.checked_add(1) {
            Some(next) if !self.indexed.is_empty() => self.indexed.split_off(&next),
            _ => BTreeMap::new(),
        };
        std::mem::replace(&mut self.indexed, later).into_values().flatten()
    }
}
