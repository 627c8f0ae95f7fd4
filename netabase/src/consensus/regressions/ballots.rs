//! D6, D7 and D8: a node keeps its accepted entries, and uses no ballot twice, over restarts and catch-up. Losses 1 and
//! 2.

use super::harness::{Harness, agree_until, eager, item, passive};
use super::scripted_peer::ScriptedPeer;
use crate::consensus::fixture::{accepted, entry};
use crate::consensus::log::Mirror;
use crate::consensus::message::PaxosAnswer;
use crate::testing::Unsynced;
use crate::testing::waiting::{Pending, simulated, until};

/// A candidate that crashes after its prepare has left must use another ballot after the restart.
#[test]
fn d6_a_ballot_is_not_used_again_after_a_restart() {
    simulated(async || {
        let (mut harness, mut peers) = Harness::start(3, 1, eager()).await;
        peers.iter().for_each(|scripted_peer| scripted_peer.script().agrees = true);
        let mut greatest = 0;
        for _ in 0..3 {
            let (round, ballot) = peers[0].next_prepare().await.prepare();
            assert_eq!(round, 1);
            assert!(ballot > greatest, "ballot {ballot} was used before");
            greatest = ballot;
            until(|| harness.durable(Mirror::ballot) == ballot).await;
            harness.crash(Unsynced::Lost).await;
            drop(peers[0].received_requests());
            harness.restart(&peers).await;
        }
    });
}

/// Loss 1: a leader crashed with an entry that only it had accepted. After the restart it campaigned under the same
/// ballot, and the other voters accepted another entry in the same round under the same ballot. An acknowledged write
/// was lost.
#[test]
fn loss_1_an_accepted_entry_is_proposed_again_under_a_greater_ballot() {
    simulated(async || {
        let (mut harness, mut peers) = Harness::start(3, 0, eager()).await;
        harness.elect(&mut peers).await;
        let first = Pending::spawn(harness.handle().put_record(item(0)));
        agree_until(&mut peers, || first.is_finished()).await;
        let applied = harness.applied();
        let put = Pending::spawn(harness.handle().put_record(item(1)));
        let (round, ballot, proposed) = peers[0].next_proposal_above(applied).await.proposal();
        drop(peers[1].next_proposal_above(applied).await);
        until(|| harness.durable(|log| log.accepted_from(round).any(|row| row.entry == proposed))).await;
        harness.crash(Unsynced::Lost).await;
        assert!(put.await.unwrap_err().may_have_happened());

        peers.iter_mut().for_each(|scripted_peer| drop(scripted_peer.received_requests()));
        harness.restart(&peers).await;
        let asked = (peers[0].next_prepare().await, peers[1].next_prepare().await);
        let (campaign, again) = asked.0.prepare();
        assert!(again > ballot, "ballot {again} is not above {ballot}");
        assert!(campaign <= round);
        asked.0.agree();
        asked.1.agree();
        loop {
            let asked = peers[0].next_proposal().await;
            let (at, under, entry) = asked.proposal();
            assert_eq!(under, again);
            asked.agree();
            if at == round {
                assert_eq!(entry, proposed, "the accepted entry may have been chosen");
                break;
            }
        }
    });
}

/// Loss 2: a snapshot was installed on a node that had voted, and it replaced the entries that the node had accepted.
/// An acknowledged write was lost.
#[test]
fn loss_2_a_node_that_catches_up_keeps_what_it_accepted() {
    simulated(async || {
        let (mut harness, peers) = Harness::start(3, 0, passive()).await;
        let (leader, other) = (&peers[0], &peers[1]);
        leader.prepare(1, 4).await.unwrap();
        assert_eq!(leader.propose(3, 4, &entry(3)).await, Ok(PaxosAnswer::Accepted));
        leader.script().chosen = vec![accepted(1, 4, &entry(1)), accepted(2, 4, &entry(2))];
        leader.heartbeat(4, 2).await;
        until(|| harness.applied() == 2).await;
        let kept = vec![accepted(3, 4, &entry(3))];
        assert_eq!(other.prepare(3, 5).await, Ok(PaxosAnswer::Promise(kept.clone())));
        until(|| harness.durable(Mirror::chosen) == 2).await;
        harness.crash(Unsynced::Lost).await;
        harness.restart(&peers).await;
        assert_eq!(other_answer(&harness, &peers[1]).await, PaxosAnswer::Promise(kept));
    });
}

async fn other_answer(harness: &Harness, other: &ScriptedPeer) -> PaxosAnswer {
    assert_eq!(harness.applied(), 2);
    other.prepare(3, 8).await.unwrap()
}

/// D7: a Paxos instance counts its rounds from the round at which it started. Peers must only see the global rounds.
#[test]
fn d7_a_restarted_node_continues_after_its_chosen_rows() {
    simulated(async || {
        let (mut harness, peers) = Harness::start(3, 0, passive()).await;
        peers[0].prepare(1, 4).await.unwrap();
        for round in 1..=5 {
            peers[0].propose(round, 4, &entry(round)).await.unwrap();
            assert_eq!(peers[0].commit(round, 4, &entry(round)).await, Ok(PaxosAnswer::Committed));
        }
        peers[0].propose(7, 4, &entry(7)).await.unwrap();
        until(|| harness.durable(Mirror::chosen) == 5).await;
        for ballot in [5, 8] {
            harness.crash(Unsynced::Lost).await;
            harness.restart(&peers).await;
            assert_eq!(harness.applied(), 5);
            let accepted = PaxosAnswer::Promise(vec![accepted(7, 4, &entry(7))]);
            assert_eq!(peers[1].prepare(6, ballot).await, Ok(accepted));
            // Rounds below that base are answered from the log, not by the Paxos instance.
            let decided = peers[1].prepare(3, ballot).await;
            assert!(
                matches!(&decided, Ok(PaxosAnswer::Converged { entry: Some(chosen), .. }) if *chosen == entry(3)),
                "{decided:?}"
            );
        }
        assert_eq!(peers[1].propose(6, 8, &entry(6)).await, Ok(PaxosAnswer::Accepted));
        assert_eq!(peers[1].commit(6, 8, &entry(6)).await, Ok(PaxosAnswer::Committed));
        until(|| harness.applied() == 6).await;
    });
}

/// D8: the code never calls the function of paxakos that replaces the state of a running node.
#[test]
fn d8_no_snapshot_is_installed_into_a_running_instance() {
    let sources = [
        include_str!("../instance.rs"),
        include_str!("../acceptor.rs"),
        include_str!("../member.rs"),
        include_str!("../member/fetch.rs"),
        include_str!("../member/paxos.rs"),
    ];
    assert!(sources.iter().all(|source| !source.contains(&["install", "snapshot("].join("_"))));
}
