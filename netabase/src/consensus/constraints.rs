//! The constraints that phase 1 puts on the proposals of this leader (D12).
//!
//! The promises of a quorum name the entries that were accepted under lower ballots. For each of these rounds, the
//! leader must propose the entry with the greatest ballot. paxakos follows this rule, too, but an append that started
//! before the promise arrived may have missed it. So this module tracks the constraints itself and checks every
//! proposal before it is sent.
//!
//! Invariants:
//! - A campaign counts exactly n/2 promises of other voters: the same ones that paxakos counts.
//! - In each round, the entry with the greatest ballot wins, or one that this node adopted under an even greater ballot.
//! - A proposal is only sent under the ballot of the latest campaign.
//!
//! This relies on each campaign beginning after the last applied round (`election`). If a campaign has a quorum here but is lost
//! in paxakos, the two can adopt different entries. A later proposal may then be refused needlessly, which costs one election.

use super::id::{Ballot, Round};
use super::log::Accepted;
use crate::collections::HashMap;
use crate::command::EntryId;

/// A proposal that violates the phase-1 constraints. It stops the Paxos instance.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Phase1Violation {
    /// The proposal has a ballot with which this node did not campaign, or has not won yet.
    #[error("the proposal has ballot {proposed}, but the last campaign used ballot {campaigned}")]
    Ballot { proposed: Ballot, campaigned: Ballot },
    /// The proposal has another entry than phase 1 requires.
    #[error("the proposal for round {round} differs from the entry that phase 1 requires")]
    Entry { round: Round },
    /// Two promises name different entries with the same ballot: the log of a voter is corrupt.
    #[error("two different entries were accepted in round {round} under ballot {ballot}")]
    ConflictingAcceptances { round: Round, ballot: Ballot },
}

/// The constraints of the latest campaign.
#[derive(Debug, Default)]
pub(crate) struct Phase1Constraints {
    ballot: Ballot,
    /// How many promises of other voters make a quorum, and how many were passed on to paxakos.
    needed: usize,
    counted: usize,
    /// Rounds up to this one are applied. Their constraints are dropped, and proposals for them are refused.
    applied: Round,
    required: HashMap<Round, (Ballot, EntryId)>,
    /// The entries that earlier campaigns had to propose after they won, each with the ballot of that campaign. paxakos counts
    /// them as acceptances of this node, even if they were never proposed and so are not in the log.
    adopted: HashMap<Round, (Ballot, EntryId)>,
}

impl Phase1Constraints {
    /// Starts a campaign with the entries that this node itself has accepted.
    pub(crate) fn begin_campaign(
        &mut self,
        ballot: Ballot,
        needed: usize,
        accepted_here: impl Iterator<Item = Accepted>,
    ) {
        if self.counted >= self.needed {
            self.adopt();
        }
        *self = Phase1Constraints {
            adopted: std::mem::take(&mut self.adopted),
            ballot,
            needed,
            counted: 0,
            applied: 0,
            required: accepted_here.map(|row| (row.round, (row.ballot, row.entry.id))).collect(),
        };
    }

    /// Keeps the entries that the won campaign could propose. They now count as accepted under its ballot.
    fn adopt(&mut self) {
        for (round, named) in self.required.drain() {
            if self.adopted.get(&round).is_none_or(|(ballot, _)| *ballot <= named.0) {
                self.adopted.insert(round, named);
            }
        }
        self.adopted.values_mut().for_each(|(ballot, _)| *ballot = self.ballot);
    }

    /// Adds the constraints of a promise. Returns `Ok(false)` if the quorum was already complete: paxakos must then not
    /// see the promise.
    pub(crate) fn add_promise(&mut self, ballot: Ballot, promise: &[Accepted]) -> Result<bool, Phase1Violation> {
        if ballot != self.ballot || self.counted >= self.needed {
            return Ok(false);
        }
        // Check the whole promise first: a promise that is refused must not leave any constraints.
        for row in promise {
            if let Some(&(known, id)) = self.required.get(&row.round)
                && known == row.ballot
                && id != row.entry.id
            {
                return Err(Phase1Violation::ConflictingAcceptances { round: row.round, ballot: known });
            }
        }
        for row in promise {
            match self.required.get(&row.round) {
                Some(&(known, _)) if known >= row.ballot => {}
                _ => {
                    self.required.insert(row.round, (row.ballot, row.entry.id));
                }
            }
        }
        self.counted += 1;
        Ok(true)
    }

    /// Checks a proposal before it is sent. Afterwards, its round accepts no other entry under this ballot.
    pub(crate) fn check_proposal(&mut self, round: Round, ballot: Ballot, id: EntryId) -> Result<(), Phase1Violation> {
        if ballot != self.ballot || self.counted < self.needed {
            return Err(Phase1Violation::Ballot { proposed: ballot, campaigned: self.ballot });
        }
        match self.required.get(&round) {
            // The constraints of applied rounds are dropped, so no proposal for them can be checked.
            _ if round <= self.applied => Err(Phase1Violation::Entry { round }),
            Some(&(_, required_id)) if required_id != id && !self.is_adopted_later(round, id) => {
                Err(Phase1Violation::Entry { round })
            }
            _ => {
                self.required.insert(round, (ballot, id));
                Ok(())
            }
        }
    }

    /// Returns whether this node adopted the entry under a greater ballot than any promise names for its round. Paxos allows to
    /// propose it again: no other entry can be chosen under a lower ballot, and this quorum has accepted nothing under
    /// that ballot or a greater one.
    fn is_adopted_later(&self, round: Round, id: EntryId) -> bool {
        let named = self.required.get(&round).map_or(0, |(ballot, _)| *ballot);
        self.adopted.get(&round).is_some_and(|&(ballot, adopted)| ballot > named && adopted == id)
    }

    /// Drops the constraints of applied rounds. Otherwise a leader would keep every round that it ever proposed.
    pub(crate) fn forget_through(&mut self, applied: Round) {
        if applied <= self.applied {
            return;
        }
        self.applied = applied;
        self.required.retain(|round, _| *round > applied);
        self.adopted.retain(|round, _| *round > applied);
    }

    /// Returns the ballot of the latest campaign.
    pub(crate) fn ballot(&self) -> Ballot {
        self.ballot
    }

    /// Returns the number of rounds with a constraint.
    #[cfg(test)]
    pub(crate) fn constrained_rounds(&self) -> usize {
        self.required.len()
    }

    /// Returns the greatest round with a constraint, or 0.
    pub(crate) fn greatest_constrained_round(&self) -> Round {
        self.required.keys().max().copied().unwrap_or(0)
    }
}

#[cfg(test)]
mod tests;
