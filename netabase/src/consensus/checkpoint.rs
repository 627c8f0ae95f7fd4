//! Checkpoints: checksums of the state, which the voters compare at the same rounds.
//!
//! Invariants:
//! - A node counts as wrong only if a majority of all voters has another checksum for the same round. Without such a
//!   majority, only the difference is reported.
//! - Every list is bounded.
//!
//! This module only compares. `member::integrity` collects the checksums, and `member` stops the node.

use std::collections::VecDeque;

use libp2p::PeerId;
use serde::{Deserialize, Serialize};

use super::id::{Round, Voters};
use crate::machine::Sum;

/// The default distance between two checkpoints, in rounds.
pub(crate) const CHECKPOINT_ROUNDS: Round = 1_024;
/// How many checkpoints a node keeps. Nodes are at different rounds, and can only compare rounds that both have
/// applied.
pub(crate) const CHECKPOINTS_MAX: usize = 8;

/// The checksum of the state after a round.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Checkpoint {
    pub(crate) round: Round,
    pub(crate) sum: Sum,
}

/// The result of comparing the checkpoints of the voters.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum CheckpointComparison {
    /// A majority of the voters has this checksum.
    Agreed(Checkpoint),
    /// The voters differ in this round, and no majority has the same checksum.
    Differ(Round),
}

/// The last checkpoints of this node.
#[derive(Debug)]
pub(crate) struct Checkpoints {
    interval: Round,
    last: VecDeque<Checkpoint>,
}

impl Checkpoints {
    pub(crate) fn new(interval: Round) -> Self {
        Checkpoints { interval: interval.max(1), last: VecDeque::new() }
    }

    /// Adds a checkpoint if one is due in `round`, which was just applied.
    pub(crate) fn on_applied(&mut self, round: Round, sum: impl FnOnce() -> Sum) {
        if round.is_multiple_of(self.interval) {
            if self.last.len() == CHECKPOINTS_MAX {
                self.last.pop_front();
            }
            self.last.push_back(Checkpoint { round, sum: sum() });
        }
    }

    /// Forgets all checkpoints, because a snapshot replaced the state.
    pub(crate) fn forget(&mut self) {
        self.last.clear();
    }

    pub(crate) fn to_vec(&self) -> Vec<Checkpoint> {
        self.last.iter().copied().collect()
    }
}

/// Compares the checkpoints of the voters and returns the result for the latest round that has one. `awaited` returns
/// whether a voter that has not reported a round may still do so.
pub(crate) fn compare(
    voters: &Voters,
    reported: &[(PeerId, &[Checkpoint])],
    awaited: impl Fn(&PeerId) -> bool,
) -> Option<CheckpointComparison> {
    let of_voters = || reported.iter().filter(|(peer, _)| voters.position(peer).is_some());
    let mut rounds: Vec<Round> =
        of_voters().flat_map(|(_, reported)| reported.iter().map(|reported| reported.round)).collect();
    rounds.sort_unstable();
    rounds.dedup();
    for round in rounds.into_iter().rev() {
        let at = |reported: &[Checkpoint]| {
            reported.iter().find(|reported| reported.round == round).map(|reported| reported.sum)
        };
        let sums: Vec<(&PeerId, Sum)> =
            of_voters().filter_map(|(peer, reported)| Some((peer, at(reported)?))).collect();
        let nodes_with = |sum: Sum| sums.iter().filter(|(_, other)| *other == sum).count();
        if let Some((_, sum)) = sums.iter().find(|(_, sum)| nodes_with(*sum) >= voters.majority()) {
            return Some(CheckpointComparison::Agreed(Checkpoint { round, sum: *sum }));
        }
        let differ = sums.iter().any(|(_, sum)| nodes_with(*sum) < sums.len());
        let is_out = |voter: &PeerId| sums.iter().all(|(peer, _)| *peer != voter) && awaited(voter);
        if differ && !voters.iter().any(is_out) {
            return Some(CheckpointComparison::Differ(round));
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sum(of: u8) -> Sum {
        let mut sum = Sum::default();
        sum.add(&[of], &[]);
        sum
    }

    fn at(round: Round, of: u8) -> Checkpoint {
        Checkpoint { round, sum: sum(of) }
    }

    fn comparison(voters: usize, reported: &[&[Checkpoint]], awaited: bool) -> Option<CheckpointComparison> {
        let peers: Vec<PeerId> = (0..voters).map(|_| PeerId::random()).collect();
        let reported: Vec<_> = peers.iter().copied().zip(reported.iter().copied()).collect();
        compare(&Voters::new(peers), &reported, |_| awaited)
    }

    #[test]
    fn a_majority_of_all_voters_decides() {
        assert_eq!(
            comparison(3, &[&[at(8, 1)], &[at(8, 2)], &[at(8, 1)]], true),
            Some(CheckpointComparison::Agreed(at(8, 1)))
        );
        assert_eq!(comparison(3, &[&[at(8, 1)], &[at(8, 1)]], true), Some(CheckpointComparison::Agreed(at(8, 1))));
        assert_eq!(comparison(5, &[&[at(8, 1)], &[at(8, 1)]], true), None, "two of five are no majority");
        assert_eq!(
            comparison(5, &[&[at(8, 1)], &[at(8, 1)], &[at(8, 2)]], true),
            None,
            "two voters have not reported yet"
        );
        assert_eq!(comparison(1, &[&[at(8, 1)]], true), Some(CheckpointComparison::Agreed(at(8, 1))));
    }

    #[test]
    fn without_a_majority_only_the_difference_is_reported() {
        assert_eq!(comparison(2, &[&[at(8, 1)], &[at(8, 2)]], true), Some(CheckpointComparison::Differ(8)));
        assert_eq!(
            comparison(4, &[&[at(8, 1)], &[at(8, 1)], &[at(8, 2)], &[at(8, 2)]], true),
            Some(CheckpointComparison::Differ(8))
        );
        assert_eq!(comparison(3, &[&[at(8, 1)], &[at(8, 2)]], true), None, "the third voter decides");
        assert_eq!(
            comparison(3, &[&[at(8, 1)], &[at(8, 2)]], false),
            Some(CheckpointComparison::Differ(8)),
            "the third voter is gone"
        );
    }

    #[test]
    fn the_latest_comparable_round_counts() {
        let ahead: &[Checkpoint] = &[at(8, 1), at(16, 3)];
        assert_eq!(
            comparison(3, &[ahead, &[at(8, 1)], &[at(8, 2)]], true),
            Some(CheckpointComparison::Agreed(at(8, 1)))
        );
        assert_eq!(comparison(3, &[ahead, ahead, &[at(8, 2)]], true), Some(CheckpointComparison::Agreed(at(16, 3))));
    }

    #[test]
    fn checkpoints_of_strangers_are_ignored() {
        let (voters, stranger) = (Voters::new(vec![PeerId::random(), PeerId::random()]), PeerId::random());
        let reported = [at(8, 1)];
        let both = [(stranger, &reported[..]), (*voters.iter().next().expect("two"), &reported[..])];
        assert_eq!(compare(&voters, &both, |_| true), None);
    }

    #[test]
    fn the_last_checkpoints_are_kept() {
        let mut checkpoints = Checkpoints::new(4);
        for round in 1..=100 {
            checkpoints.on_applied(round, || sum(1));
        }
        let rounds: Vec<Round> = checkpoints.to_vec().iter().map(|checkpoint| checkpoint.round).collect();
        assert_eq!(rounds, (18..=25).map(|n| 4 * n).collect::<Vec<_>>());
    }
}
