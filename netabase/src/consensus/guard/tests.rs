//! Tests every reason for which the guard refuses a message, with the inputs that harm paxakos without it.

use super::*;
use crate::consensus::fixture::{accepted, entry, entry_of, voters};
use crate::consensus::paxakos_types::PaxosTypes;

const ENTRY_BYTES_MAX: usize = 100;

/// Returns a guard for three voters, at round 10 and ballot 7.
fn guard(voters: &Voters) -> Guard<'_> {
    Guard { voters, applied: 10, ballot: 7, entry_bytes_max: ENTRY_BYTES_MAX }
}

#[test]
fn valid_requests_of_voters_pass() {
    let (voters, peers) = voters(3);
    for (ballot, owner) in [(1, 1), (2, 2), (3, 0), (7, 1), (8, 2)] {
        assert_eq!(guard(&voters).request(&peers[owner], 11, ballot), Ok(()));
    }
    // Applied rounds pass, because the log answers them.
    assert_eq!(guard(&voters).request(&peers[1], 1, 7), Ok(()));
}

#[test]
fn requests_of_strangers_are_refused() {
    let (voters, _) = voters(3);
    assert_eq!(guard(&voters).request(&PeerId::random(), 11, 7), Err(GuardRefusal::NotAVoter));
}

#[test]
fn ballot_0_is_refused() {
    let (voters, peers) = voters(3);
    for peer in &peers {
        assert_eq!(guard(&voters).request(peer, 11, 0), Err(GuardRefusal::BallotZero));
    }
}

#[test]
fn only_the_owner_may_use_a_ballot() {
    let (voters, peers) = voters(3);
    assert_eq!(guard(&voters).request(&peers[0], 11, 7), Err(GuardRefusal::ForeignBallot));
    assert_eq!(guard(&voters).request(&peers[2], 11, 7), Err(GuardRefusal::ForeignBallot));
}

/// If such a ballot were promised, all later elections would fail, also after a restart.
#[test]
fn a_ballot_near_the_maximum_is_refused() {
    let (voters, peers) = voters(3);
    for ballot in [u64::MAX, u64::MAX - 1, u64::MAX - 2] {
        let owner = voters.owner(ballot).and_then(|peer| voters.position(peer)).unwrap();
        assert_eq!(guard(&voters).request(&peers[owner], 11, ballot), Err(GuardRefusal::BallotJump));
    }
    assert_eq!(guard(&voters).ballot(7 + BALLOT_JUMP_MAX), Ok(()));
    assert_eq!(guard(&voters).ballot(8 + BALLOT_JUMP_MAX), Err(GuardRefusal::BallotJump));
    let at_the_end = Guard { ballot: u64::MAX, ..guard(&voters) };
    assert_eq!(at_the_end.ballot(u64::MAX), Ok(()));
}

/// paxakos would keep a commit or a proposal for a distant round, and every round before it, until it reaches that
/// round.
#[test]
fn a_round_too_far_ahead_is_refused() {
    let (voters, peers) = voters(3);
    assert_eq!(guard(&voters).request(&peers[1], 10 + ROUNDS_AHEAD, 7), Ok(()));
    for round in [11 + ROUNDS_AHEAD, 10_000_000, u64::MAX] {
        assert_eq!(guard(&voters).request(&peers[1], round, 7), Err(GuardRefusal::RoundTooFarAhead));
    }
    let at_the_end = Guard { applied: u64::MAX, ..guard(&voters) };
    assert_eq!(at_the_end.request(&peers[1], u64::MAX, 7), Ok(()));
}

#[test]
fn an_entry_above_the_limit_is_refused() {
    let (voters, _) = voters(3);
    let of = |bytes: usize| entry_of(1, vec![0; bytes].into());
    assert_eq!(guard(&voters).entry(&of(ENTRY_BYTES_MAX)), Ok(()));
    assert_eq!(guard(&voters).entry(&of(ENTRY_BYTES_MAX + 1)), Err(GuardRefusal::EntryTooLarge));
    let rows = [accepted(11, 3, &of(ENTRY_BYTES_MAX + 1))];
    assert_eq!(guard(&voters).promise(11, 7, &rows), Err(GuardRefusal::EntryTooLarge));
}

#[test]
fn a_promise_must_have_ordered_rounds_and_valid_ballots() {
    let (voters, _) = voters(3);
    let guard = guard(&voters);
    let promise = |rows: &[(Round, Ballot)]| {
        let rows: Vec<Accepted> = rows.iter().map(|&(round, ballot)| accepted(round, ballot, &entry(round))).collect();
        guard.promise(11, 7, &rows)
    };
    assert_eq!(promise(&[]), Ok(()));
    assert_eq!(promise(&[(11, 1), (12, 7), (10 + 2 * ROUNDS_AHEAD, 2)]), Ok(()));
    let out_of_range: [&[(Round, Ballot)]; 6] =
        [&[(10, 1)], &[(11 + 2 * ROUNDS_AHEAD, 1)], &[(12, 1), (11, 1)], &[(11, 1), (11, 2)], &[(11, 0)], &[(11, 8)]];
    for rows in out_of_range {
        assert_eq!(promise(rows), Err(GuardRefusal::PromiseOutOfRange), "{rows:?}");
    }
    let rows: Vec<(Round, Ballot)> = (0..=OPEN_ROUNDS_MAX as u64).map(|step| (11 + step, 1)).collect();
    assert_eq!(promise(&rows), Err(GuardRefusal::PromiseTooLong));
    assert_eq!(promise(&rows[1..]), Ok(()));
}

/// A candidate panics if all its peers abstain or vote no. These types have no values, so no peer can do that.
#[test]
fn no_peer_can_abstain() {
    fn uninhabited(never: std::convert::Infallible) -> ! {
        match never {}
    }
    let _: fn(<PaxosTypes as paxakos::Invocation>::Abstain) -> ! = uninhabited;
    let _: fn(<PaxosTypes as paxakos::Invocation>::Nay) -> ! = uninhabited;
}
