//! The part of the acceptor log that is kept in memory. It changes only after a commit, so everything in it is durable
//! (D4).

use std::ops::RangeInclusive;

use libp2p::PeerId;

use super::layout::{Accepted, CountedVotes, LastSeen};
use crate::collections::{HashMap, SortedMap};
use crate::command::Entry;
use crate::consensus::id::{Ballot, Epoch, Round};

/// The durable acceptor state of one epoch. Its size does not depend on the length of the log.
#[derive(Clone, Debug, Default)]
pub(crate) struct Mirror {
    /// The earlier epochs that have rows, each with the round of its seal.
    pub(super) sealed: SortedMap<u64, Round>,
    pub(super) epoch: u64,
    /// The greatest ballot that was promised or accepted.
    pub(super) ballot: Ballot,
    /// The last chosen round. The log has a row for every round up to it, unless that was pruned.
    pub(super) chosen: Round,
    /// The accepted entries after `chosen`.
    pub(super) accepted: SortedMap<Round, (Ballot, Entry)>,
    /// The peers whose votes were counted.
    pub(super) peers: HashMap<PeerId, CountedVotes>,
    /// The last known progress of each peer.
    pub(super) seen: HashMap<PeerId, LastSeen>,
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

    /// The chosen rounds from `from` on, as one range per epoch.
    pub(super) fn chosen_from(&self, from: Round) -> Vec<(u64, RangeInclusive<Round>)> {
        let mut next = from;
        let epochs = self.sealed.iter().map(|(epoch, seal)| (*epoch, *seal)).chain([(self.epoch, self.chosen)]);
        let span = |(epoch, through): (u64, Round)| {
            let rounds = next..=through;
            next = next.max(through.saturating_add(1));
            (!rounds.is_empty()).then_some((epoch, rounds))
        };
        epochs.filter_map(span).collect()
    }

    /// The entries from `round` on that this node accepted and that may not be chosen.
    pub(crate) fn accepted_from(&self, round: Round) -> impl Iterator<Item = Accepted> + '_ {
        self.accepted.range_from(&round).map(|(&round, (ballot, entry))| Accepted {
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

    pub(super) fn choose(&mut self, through: Round) {
        self.chosen = self.chosen.max(through);
        self.accepted = self.accepted.split_off(&(self.chosen + 1));
    }
}
