//! The guard: messages of voters and strangers that would break the Paxos instance without it.

use super::harness::{Harness, agree_until, eager, passive};
use super::scripted_peer::ScriptedPeer;
use crate::command::Command;
use crate::consensus::fixture::{accepted, entry, entry_of};
use crate::consensus::guard::{BALLOT_JUMP_MAX, OPEN_ROUNDS_MAX, ROUNDS_AHEAD};
use crate::consensus::log::Mirror;
use crate::consensus::message::{PaxosAnswer, PaxosRequest};
use crate::testing::waiting::{simulated, until};

/// Checks that the node votes and that its Paxos instance was never restarted.
async fn assert_healthy(harness: &Harness, scripted_peer: &ScriptedPeer, ballot: u64) {
    assert!(matches!(scripted_peer.prepare(harness.applied() + 1, ballot).await, Ok(PaxosAnswer::Promise(_))));
    assert_eq!(harness.node().local_status().instance_restarts, 0);
}

#[test]
fn guard_a_ballot_near_the_end_of_the_range_is_refused() {
    simulated(async || {
        let (harness, peers) = Harness::start(3, 0, passive()).await;
        // Each of these ballots raises the limit by one jump only.
        for ballot in [u64::MAX, u64::MAX - 1, u64::MAX - 2, 100 * BALLOT_JUMP_MAX, 100 * BALLOT_JUMP_MAX + 1] {
            for scripted_peer in &peers {
                assert!(scripted_peer.prepare(1, ballot).await.is_err(), "ballot {ballot}");
                assert!(scripted_peer.propose(1, ballot, &entry(1)).await.is_err());
                assert!(scripted_peer.commit(1, ballot, &entry(1)).await.is_err());
            }
        }
        assert_eq!(harness.durable(Mirror::ballot), 0);
        assert_healthy(&harness, &peers[0], 1).await;
    });
}

#[test]
fn guard_polls_foreign_ballots_far_rounds_and_large_entries_are_refused() {
    simulated(async || {
        let (harness, peers) = Harness::start(3, 0, passive()).await;
        let stranger = ScriptedPeer::stranger(&harness);
        assert!(!stranger.is_greeted().await);
        let large = entry_of(1, vec![0; 3 << 20].into());
        let far = [ROUNDS_AHEAD + 1, 10_000_000, u64::MAX];
        assert!(peers[0].prepare(1, 0).await.is_err(), "a poll");
        assert!(peers[0].prepare(1, 2).await.is_err(), "a ballot of another voter");
        assert!(stranger.prepare(1, 1).await.is_err());
        assert!(stranger.commit(1, 1, &entry(1)).await.is_err());
        assert!(peers[0].propose(1, 1, &large).await.is_err());
        assert!(peers[0].commit(1, 1, &large).await.is_err());
        for round in far {
            assert!(peers[0].prepare(round, 1).await.is_err(), "round {round}");
            assert!(peers[0].propose(round, 1, &entry(1)).await.is_err());
            assert!(peers[0].commit(round, 1, &entry(1)).await.is_err());
        }
        assert_eq!((harness.applied(), harness.durable(Mirror::ballot)), (0, 0));
        assert_healthy(&harness, &peers[0], 1).await;
    });
}

#[test]
fn guard_a_commit_by_an_id_that_was_never_accepted_is_unknown() {
    simulated(async || {
        let (harness, peers) = Harness::start(3, 0, passive()).await;
        peers[0].prepare(1, 1).await.unwrap();
        peers[0].propose(1, 1, &entry(1)).await.unwrap();
        let commit = |id| peers[0].ask(PaxosRequest::CommitById { round: 1, ballot: 1, id });
        assert_eq!(commit(entry(2).id).await, Ok(PaxosAnswer::Unknown));
        assert_eq!(harness.applied(), 0);
        assert_eq!(commit(entry(1).id).await, Ok(PaxosAnswer::Committed));
        until(|| harness.applied() == 1).await;
        assert_healthy(&harness, &peers[0], 1).await;
    });
}

/// A candidate ignores answers that are invalid. They neither count nor stop it, and it wins its election in the end.
#[test]
fn guard_invalid_answers_do_not_stop_a_candidate() {
    simulated(async || {
        let (harness, mut peers) = Harness::start(3, 0, eager()).await;
        peers.iter().for_each(|scripted_peer| scripted_peer.script().agrees = true);
        let too_long = (1..=OPEN_ROUNDS_MAX as u64 + 1).map(|round| accepted(round, 1, &entry(round))).collect();
        let answers = [
            PaxosAnswer::Accepted,
            PaxosAnswer::Committed,
            PaxosAnswer::Unknown,
            PaxosAnswer::Supplanted { ballot: u64::MAX },
            PaxosAnswer::Converged { ballot: u64::MAX, entry: None },
            PaxosAnswer::Promise(too_long),
            PaxosAnswer::Promise(vec![accepted(0, 1, &entry(1))]),
            PaxosAnswer::Promise(vec![accepted(1, u64::MAX, &entry(1))]),
            PaxosAnswer::Promise(vec![accepted(u64::MAX, 1, &entry(1))]),
        ];
        for answer in answers {
            for scripted_peer in &mut peers {
                scripted_peer.next_prepare().await.answer(answer.clone());
            }
            assert!(!harness.node().local_status().leads, "{answer:?} was counted");
        }
        agree_until(&mut peers, || harness.node().local_status().leads).await;
        assert!(harness.durable(Mirror::ballot) < BALLOT_JUMP_MAX);
        assert_eq!(harness.node().local_status().instance_restarts, 0);
    });
}

/// The network also accepts connections of clients and of peers that hold an invite, but they are not nodes. Otherwise
/// a reader could write, and an invite could read records before it is used.
#[test]
fn only_nodes_may_greet_fetch_rows_and_forward_commands() {
    simulated(async || {
        let (harness, peers) = Harness::start(3, 0, passive()).await;
        let other = ScriptedPeer::stranger(&harness);
        let command = || Command::Open { nonce: [1; 16] }.encode().as_bytes().clone();
        assert!(!other.is_greeted().await);
        assert!(!other.forwards(command()).await);
        assert!(!other.is_served_rows().await);
        assert!(peers[0].forwards(command()).await && peers[0].is_served_rows().await);
    });
}
