//! Checks the messages of peers before paxakos sees them.
//!
//! paxakos trusts its peers. Some inputs make it panic or use unbounded memory (see the test of each rule). The guard
//! refuses these inputs: it checks the sender, the owner of the ballot, how far the ballot and the round jump ahead,
//! and the size.

use libp2p::PeerId;

use super::id::{Ballot, Round, Voters};
use super::message::Accepted;
use crate::command::Entry;

/// How many rounds may be open at once, which is the concurrency of paxakos. Measurements show no gain from more
/// rounds, only from larger batches.
pub(crate) const WINDOW: usize = 16;
/// How many windows beyond the last applied round a message may reach. If one reaches farther, this node lags.
pub(crate) const WINDOWS_AHEAD: u64 = 4;
/// How many rounds beyond the last applied one may be open on any node.
pub(crate) const ROUNDS_AHEAD: u64 = WINDOWS_AHEAD * WINDOW as u64;
/// The same limit as a number of rows, which is also the limit of a promise.
pub(crate) const OPEN_ROUNDS_MAX: usize = WINDOWS_AHEAD as usize * WINDOW;
/// How far a ballot may jump beyond the greatest observed one. A ballot near `u64::MAX` would prevent all later
/// elections.
pub(crate) const BALLOT_JUMP_MAX: u64 = 1 << 20;

/// Why the guard refuses a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum GuardRefusal {
    #[error("the sender is not a voter of this epoch")]
    NotAVoter,
    #[error("the ballot does not belong to the sender")]
    ForeignBallot,
    #[error("ballot 0 is not used")]
    BallotZero,
    #[error("the ballot jumps too far ahead")]
    BallotJump,
    #[error("the round is too far ahead: this node catches up first")]
    RoundTooFarAhead,
    #[error("the entry is larger than the limit")]
    EntryTooLarge,
    #[error("the promise has more rows than rounds can be open")]
    PromiseTooLong,
    #[error("the promise has a round or a ballot that is out of range")]
    PromiseOutOfRange,
    #[error("the answer does not match the request")]
    WrongAnswer,
}

/// The current limits for messages of peers.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Guard<'a> {
    pub(crate) voters: &'a Voters,
    /// The last applied round.
    pub(crate) applied: Round,
    /// The greatest observed ballot.
    pub(crate) ballot: Ballot,
    /// The largest entry body, in bytes.
    pub(crate) entry_bytes_max: usize,
}

impl Guard<'_> {
    /// Checks a prepare, a proposal or a commit of `from`.
    pub(crate) fn request(&self, from: &PeerId, round: Round, ballot: Ballot) -> Result<(), GuardRefusal> {
        if self.voters.position(from).is_none() {
            return Err(GuardRefusal::NotAVoter);
        }
        if ballot == 0 {
            return Err(GuardRefusal::BallotZero);
        }
        if self.voters.owner(ballot) != Some(from) {
            return Err(GuardRefusal::ForeignBallot);
        }
        self.ballot(ballot)?;
        if round > self.applied.saturating_add(ROUNDS_AHEAD) {
            return Err(GuardRefusal::RoundTooFarAhead);
        }
        Ok(())
    }

    /// Checks an entry of a peer.
    pub(crate) fn entry(&self, entry: &Entry) -> Result<(), GuardRefusal> {
        if entry.body.len() > self.entry_bytes_max { Err(GuardRefusal::EntryTooLarge) } else { Ok(()) }
    }

    /// Checks a ballot that a peer names, either its own or one that it has observed.
    pub(crate) fn ballot(&self, ballot: Ballot) -> Result<(), GuardRefusal> {
        if ballot > self.ballot.saturating_add(BALLOT_JUMP_MAX) { Err(GuardRefusal::BallotJump) } else { Ok(()) }
    }

    /// Checks a promise to a prepare with this round and ballot.
    pub(crate) fn promise(&self, round: Round, ballot: Ballot, rows: &[Accepted]) -> Result<(), GuardRefusal> {
        if rows.len() > OPEN_ROUNDS_MAX {
            return Err(GuardRefusal::PromiseTooLong);
        }
        let mut previous = None;
        for row in rows {
            let in_range = row.round >= round && row.round <= self.applied.saturating_add(2 * ROUNDS_AHEAD);
            let in_order = previous.is_none_or(|previous| previous < row.round);
            if !in_range || !in_order || row.ballot == 0 || row.ballot > ballot {
                return Err(GuardRefusal::PromiseOutOfRange);
            }
            previous = Some(row.round);
            self.entry(&row.entry)?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests;
