//! The part of the acceptor log that is kept in memory. It changes only after a commit, so everything in it is durable
//! (D4).

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use libp2p::PeerId;

use super::layout::{Accepted, CountedVotes, LastSeen, LastSeenUpdate, RowFormat};
use crate::collections::HashMap;
use crate::command::Entry;
use crate::consensus::id::{Ballot, Epoch, Round};

/// The durable acceptor state of one epoch. Its size does not depend on the length of the log.
#[derive(Clone, Debug, Default)]
pub(crate) struct Mirror {
    /// The earlier epochs that have rows, each with the round of its seal.
    pub(super) sealed: BTreeMap<u64, Round>,
    pub(super) epoch: u64,
    /// The greatest ballot that was promised or accepted.
    pub(super) ballot: Ballot,
    /// The last chosen round. The log has a row for every round up to it, unless that was pruned.
    pub(super) chosen: Round,
    /// The last chosen rows, which only the journal has.
    pub(super) journaled: Vec<Accepted>,
    /// The accepted entries after `chosen`.
    pub(super) accepted: BTreeMap<Round, (Ballot, Entry)>,
    /// The peers whose votes were counted.
    pub(super) peers: HashMap<PeerId, CountedVotes>,
    /// The last known progress of each peer.
    pub(super) seen: HashMap<PeerId, LastSeen>,
    pub(super) row_format: RowFormat,
}

/// Chosen rows from a round on.
pub(super) struct ChosenRows {
    pub(super) from: Round,
    pub(super) row_format: RowFormat,
    /// The rounds that are in redb, as one range per epoch.
    pub(super) spans: Vec<(u64, RangeInclusive<Round>)>,
    /// The rows after them.
    pub(super) journaled: Vec<Accepted>,
}

impl Mirror {
    /// The greatest ballot that this node promised or accepted.
    pub(crate) fn ballot(&self) -> Ballot {
        self.ballot
    }

    /// The last round up to which this log has received every chosen entry, without a gap.
    pub(crate) fn chosen(&self) -> Round {
        self.chosen
    }

    /// The current epoch of this node.
    pub(crate) fn epoch(&self) -> Epoch {
        Epoch(self.epoch)
    }

    /// Returns where the chosen rows from `from` on are. Includes journaled rows until they exceed `bytes_max`.
    pub(super) fn chosen_from(&self, from: Round, bytes_max: usize) -> ChosenRows {
        let mut next = from;
        let stored = self.journaled.first().map_or(self.chosen, |row| row.round - 1);
        let epochs = self.sealed.iter().map(|(epoch, seal)| (*epoch, *seal)).chain([(self.epoch, stored)]);
        let span = |(epoch, through): (u64, Round)| {
            let rounds = next..=through;
            next = next.max(through.saturating_add(1));
            (!rounds.is_empty()).then_some((epoch, rounds))
        };
        let spans = epochs.filter_map(span).collect();
        let mut bytes = 0;
        let fits = |row: &&Accepted| {
            let bytes_before = bytes;
            bytes += row.entry.body.len();
            bytes_before <= bytes_max
        };
        let journaled = &self.journaled[self.journaled.partition_point(|row| row.round < from)..];
        ChosenRows {
            from,
            row_format: self.row_format,
            spans,
            journaled: journaled.iter().take_while(fits).cloned().collect(),
        }
    }

    /// The size of the accepted entries of these rounds.
    pub(crate) fn accepted_bytes(&self, rounds: RangeInclusive<Round>) -> usize {
        let accepted = self.accepted.range(rounds.start()..).take_while(|(round, _)| rounds.contains(round));
        accepted.map(|(_, (_, entry))| entry.body.len()).sum()
    }

    /// The entries from `round` on that this node accepted and that may not be chosen.
    pub(crate) fn accepted_from(&self, round: Round) -> impl Iterator<Item = Accepted> + '_ {
        self.accepted.range(round..).map(|(&round, (ballot, entry))| Accepted {
            round,
            ballot: *ballot,
            entry: entry.clone(),
        })
    }

    /// The counted votes of a peer; `None` if there are none.
    pub(crate) fn peer(&self, peer: &PeerId) -> Option<CountedVotes> {
        self.peers.get(peer).copied()
    }

    /// The last known progress of a peer.
    pub(crate) fn seen(&self, peer: &PeerId) -> Option<LastSeen> {
        self.seen.get(peer).copied()
    }

    /// The last round with a chosen or accepted entry.
    pub(crate) fn end(&self) -> Round {
        self.accepted.keys().next_back().copied().unwrap_or(0).max(self.chosen)
    }

    pub(super) fn accept(&mut self, round: Round, ballot: Ballot, entry: Entry) {
        self.ballot = self.ballot.max(ballot);
        if round <= self.chosen || self.accepted.get(&round).is_some_and(|(stored, _)| *stored >= ballot) {
            return;
        }
        self.accepted.insert(round, (ballot, entry));
    }

    /// Replaces the accepted entry of this round, and keeps its ballot.
    pub(super) fn choose(&mut self, round: Round, entry: Entry) {
        if round <= self.chosen {
            return; // A chosen row never changes (D10).
        }
        let ballot = self.accepted.get(&round).map_or(0, |(ballot, _)| *ballot);
        self.accepted = self.accepted.split_off(&(round + 1));
        self.journaled.push(Accepted { round, ballot, entry });
        self.chosen = round;
    }

    /// Returns the new row of the peer.
    pub(super) fn count_vote(&mut self, peer: PeerId, update: CountedVotes) -> CountedVotes {
        let row = CountedVotes::updated(self.peer(&peer), update);
        self.peers.insert(peer, row);
        row
    }

    /// Returns the new row of the peer. `None` if it is still unknown.
    pub(super) fn see(&mut self, peer: PeerId, update: LastSeenUpdate) -> Option<LastSeen> {
        let seen = LastSeen::updated(self.seen(&peer), update)?;
        self.seen.insert(peer, seen);
        Some(seen)
    }
}
