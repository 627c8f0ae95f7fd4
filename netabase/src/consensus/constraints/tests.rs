//! Tests that every proposal is checked against the promises, whatever paxakos has decided to send.

use super::*;
use crate::consensus::fixture::{accepted, entry};

/// Starts a campaign in a cluster of three: one promise of another voter makes a quorum.
fn campaign(ballot: Ballot, own: Vec<Accepted>) -> Phase1Constraints {
    let mut constraints = Phase1Constraints::default();
    constraints.begin_campaign(ballot, 1, own.into_iter());
    constraints
}

#[test]
fn a_proposal_needs_a_won_campaign() {
    let mut constraints = Phase1Constraints::default();
    assert_eq!(
        constraints.check_proposal(1, 3, entry(1).id),
        Err(Phase1Violation::Ballot { proposed: 3, campaigned: 0 })
    );
    let mut constraints = campaign(3, vec![]);
    assert!(constraints.check_proposal(1, 3, entry(1).id).is_err(), "the quorum is not complete");
    assert_eq!(constraints.add_promise(3, &[]), Ok(true));
    assert_eq!(constraints.check_proposal(1, 3, entry(1).id), Ok(()));
    assert_eq!(
        constraints.check_proposal(1, 6, entry(1).id),
        Err(Phase1Violation::Ballot { proposed: 6, campaigned: 3 })
    );
    assert_eq!(constraints.ballot(), 3);
}

#[test]
fn only_promises_of_the_quorum_and_ballot_count() {
    let (x, y) = (entry(1), entry(2));
    let mut constraints = campaign(6, vec![]);
    assert_eq!(constraints.add_promise(3, &[accepted(1, 2, &y)]), Ok(false), "a promise to an earlier campaign");
    assert_eq!(constraints.add_promise(6, &[accepted(1, 1, &x)]), Ok(true));
    assert_eq!(
        constraints.add_promise(6, &[accepted(1, 2, &y)]),
        Ok(false),
        "paxakos does not see this promise either"
    );
    assert_eq!(constraints.check_proposal(1, 6, y.id), Err(Phase1Violation::Entry { round: 1 }));
    assert_eq!(constraints.check_proposal(1, 6, x.id), Ok(()));
    // With five voters, two promises make a quorum.
    constraints.begin_campaign(9, 2, std::iter::empty());
    assert_eq!(constraints.add_promise(9, &[]), Ok(true));
    assert!(constraints.check_proposal(1, 9, x.id).is_err());
    assert_eq!(constraints.add_promise(9, &[]), Ok(true));
    assert_eq!(constraints.add_promise(9, &[]), Ok(false));
    assert_eq!(constraints.check_proposal(1, 9, y.id), Ok(()));
}

#[test]
fn the_greatest_ballot_of_a_round_wins() {
    let (x, y, z) = (entry(1), entry(2), entry(3));
    let mut constraints = Phase1Constraints::default();
    constraints.begin_campaign(12, 2, [accepted(1, 5, &x), accepted(2, 1, &x)].into_iter());
    assert_eq!(constraints.add_promise(12, &[accepted(1, 4, &y), accepted(2, 2, &y), accepted(4, 2, &z)]), Ok(true));
    assert_eq!(constraints.add_promise(12, &[accepted(2, 3, &z), accepted(4, 1, &y)]), Ok(true));
    assert_eq!(constraints.greatest_constrained_round(), 4);
    for (round, required_id) in [(1, &x), (2, &z), (4, &z)] {
        assert_eq!(constraints.check_proposal(round, 12, entry(9).id), Err(Phase1Violation::Entry { round }));
        assert_eq!(constraints.check_proposal(round, 12, required_id.id), Ok(()));
    }
    assert_eq!(constraints.check_proposal(3, 12, entry(9).id), Ok(()), "round 3 has no constraint");
}

#[test]
fn a_round_accepts_one_entry_per_ballot() {
    let mut constraints = campaign(3, vec![]);
    constraints.add_promise(3, &[]).unwrap();
    assert_eq!(constraints.check_proposal(5, 3, entry(1).id), Ok(()));
    assert_eq!(constraints.check_proposal(5, 3, entry(1).id), Ok(()), "the same proposal again");
    assert_eq!(constraints.check_proposal(5, 3, entry(2).id), Err(Phase1Violation::Entry { round: 5 }));
}

#[test]
fn two_entries_with_one_ballot_are_detected() {
    let mut constraints = campaign(6, vec![accepted(3, 4, &entry(1))]);
    let conflict = constraints.add_promise(6, &[accepted(3, 4, &entry(2))]);
    assert_eq!(conflict, Err(Phase1Violation::ConflictingAcceptances { round: 3, ballot: 4 }));
    let mut constraints = campaign(6, vec![accepted(3, 4, &entry(1))]);
    assert_eq!(
        constraints.add_promise(6, &[accepted(3, 4, &entry(1))]),
        Ok(true),
        "the same entry does not contradict"
    );
}

#[test]
fn a_contradicting_promise_adds_no_constraint() {
    let mut constraints = campaign(6, vec![accepted(4, 4, &entry(1))]);
    assert!(constraints.add_promise(6, &[accepted(3, 5, &entry(7)), accepted(4, 4, &entry(2))]).is_err());
    assert_eq!(constraints.add_promise(6, &[]), Ok(true), "another promise completes the quorum");
    assert_eq!(constraints.check_proposal(3, 6, entry(8).id), Ok(()), "the refused promise left no constraint");
}

/// Node 2 holds entry x, accepted in round 3 under ballot 2. Nodes 0 and 1 elect node 0 from round 2 on. Node 0 appends
/// entry e in round 3 and pauses after it has read "nothing accepted". Then an append in round 1 starts a second
/// election of node 0 under the same ballot, this time by nodes 0 and 2. paxakos now keeps x for round 3, but still
/// lets the paused append send e.
#[test]
fn a_proposal_from_before_a_second_election_is_refused() {
    let (x, e) = (entry(1), entry(2));
    let mut constraints = campaign(3, vec![]);
    assert_eq!(constraints.add_promise(3, &[]), Ok(true), "node 1 has accepted nothing");
    // The append in round 1: another campaign under ballot 3, in which node 2 promises.
    constraints.begin_campaign(3, 1, std::iter::empty());
    assert_eq!(constraints.add_promise(3, &[accepted(3, 2, &x)]), Ok(true));
    // The paused append continues.
    assert_eq!(constraints.check_proposal(3, 3, e.id), Err(Phase1Violation::Entry { round: 3 }));
    assert_eq!(constraints.check_proposal(3, 3, x.id), Ok(()));
}

/// The opposite order: e was sent before the second election, so this node has accepted it under ballot 3.
#[test]
fn a_second_election_keeps_proposals_with_the_same_ballot() {
    let (x, e) = (entry(1), entry(2));
    let mut constraints = campaign(3, vec![]);
    constraints.add_promise(3, &[]).unwrap();
    assert_eq!(constraints.check_proposal(3, 3, e.id), Ok(()));
    constraints.begin_campaign(3, 1, std::iter::once(accepted(3, 3, &e)));
    assert_eq!(constraints.add_promise(3, &[accepted(3, 2, &x)]), Ok(true));
    assert_eq!(constraints.check_proposal(3, 3, x.id), Err(Phase1Violation::Entry { round: 3 }));
}

/// A leader proposes as long as it leads, so it must drop applied rounds. It must not propose for them again either.
#[test]
fn applied_rounds_are_dropped_and_refused() {
    let mut constraints = campaign(3, vec![]);
    constraints.add_promise(3, &[]).unwrap();
    for round in 1..=100_000 {
        constraints.forget_through(round - 1);
        assert_eq!(constraints.check_proposal(round, 3, entry(round).id), Ok(()));
    }
    assert_eq!(constraints.constrained_rounds(), 1);
    assert_eq!(constraints.check_proposal(99_999, 3, entry(1).id), Err(Phase1Violation::Entry { round: 99_999 }));
    constraints.begin_campaign(6, 1, std::iter::empty());
    assert_eq!(constraints.constrained_rounds(), 0);
}

/// Regression test: a node won an election and lost its leadership before it had proposed all reported entries. After its next
/// election, paxakos proposed one of them, which neither the log nor the new quorum named, and the Paxos instance was restarted.
#[test]
fn an_entry_of_an_earlier_won_election_may_be_proposed() {
    let (x, y) = (entry(1), entry(2));
    let may_propose_y = |needed: usize, ballot_of_x: Ballot| {
        let mut constraints = Phase1Constraints::default();
        constraints.begin_campaign(10, needed, std::iter::empty());
        constraints.add_promise(10, &[accepted(2, 8, &y)]).unwrap();
        constraints.begin_campaign(16, 1, std::iter::empty());
        constraints.add_promise(16, &[accepted(2, ballot_of_x, &x)]).unwrap();
        let is_allowed = constraints.check_proposal(2, 16, y.id).is_ok();
        assert_eq!(constraints.check_proposal(2, 16, x.id).is_ok(), !is_allowed, "one entry per ballot");
        is_allowed
    };
    assert!(may_propose_y(1, 7));
    assert!(!may_propose_y(1, 11), "the other entry was accepted later, and may be chosen");
    assert!(!may_propose_y(2, 7), "the first election was not won");
}

#[test]
fn an_adopted_entry_is_adopted_again_by_each_won_election() {
    let (x, y) = (entry(1), entry(2));
    let mut constraints = Phase1Constraints::default();
    for (ballot, named) in [(10, accepted(2, 8, &y)), (16, accepted(2, 6, &x)), (22, accepted(2, 13, &x))] {
        constraints.begin_campaign(ballot, 1, std::iter::empty());
        constraints.add_promise(ballot, &[named]).unwrap();
    }
    assert_eq!(constraints.check_proposal(2, 22, y.id), Ok(()));
}
