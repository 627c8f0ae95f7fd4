//! D1 and D5: a vote is durable before its answer leaves, and still binds after a crash.

use super::harness::{Harness, passive};
use crate::consensus::fixture::{accepted, entry};
use crate::consensus::message::{PaxosAnswer, PaxosRequest};
use crate::testing::Unsynced;
use crate::testing::waiting::simulated;

#[tokio::test(flavor = "multi_thread")]
async fn d1_a_promise_is_durable_before_its_answer_leaves() {
    let (harness, peers) = Harness::start(3, 0, passive()).await;
    harness.log_disk().hold_syncs(true);
    let voting = peers[0].ask(PaxosRequest::Prepare { round: 1, ballot: 4 });
    harness.until_log_held().await;
    peers[1].probe().await;
    assert!(!voting.is_finished(), "the promise left before it was durable");
    harness.log_disk().hold_syncs(false);
    assert_eq!(voting.await, Ok(PaxosAnswer::Promise(Vec::new())));
}

#[tokio::test(flavor = "multi_thread")]
async fn d1_an_acceptance_is_durable_before_its_answer_leaves() {
    let (harness, peers) = Harness::start(3, 0, passive()).await;
    assert_eq!(peers[0].prepare(1, 4).await, Ok(PaxosAnswer::Promise(Vec::new())));
    harness.log_disk().hold_syncs(true);
    let voting = peers[0].ask(PaxosRequest::Propose { round: 1, ballot: 4, entry: entry(1) });
    harness.until_log_held().await;
    peers[1].probe().await;
    assert!(!voting.is_finished(), "the acceptance left before it was durable");
    harness.log_disk().hold_syncs(false);
    assert_eq!(voting.await, Ok(PaxosAnswer::Accepted));
}

/// D5: a promise from before the crash still excludes lower ballots after it.
#[test]
fn d5_a_promise_binds_after_a_power_cut() {
    simulated(async || {
        let (mut harness, peers) = Harness::start(3, 0, passive()).await;
        assert_eq!(peers[1].prepare(1, 5).await, Ok(PaxosAnswer::Promise(Vec::new())));
        harness.crash(Unsynced::Lost).await;
        harness.restart(&peers).await;
        assert_eq!(peers[0].prepare(1, 4).await, Ok(PaxosAnswer::Supplanted { ballot: 5 }));
        assert_eq!(peers[0].propose(1, 4, &entry(1)).await, Ok(PaxosAnswer::Supplanted { ballot: 5 }));
        assert_eq!(
            peers[1].propose(1, 5, &entry(1)).await,
            Ok(PaxosAnswer::Accepted),
            "the owner of the ballot can continue"
        );
    });
}

#[tokio::test(flavor = "multi_thread")]
async fn an_acceptance_is_reported_after_a_power_cut() {
    let (mut harness, peers) = Harness::start(3, 0, passive()).await;
    peers[0].prepare(1, 4).await.unwrap();
    peers[0].propose(1, 4, &entry(1)).await.unwrap();
    peers[0].propose(3, 4, &entry(3)).await.unwrap();
    harness.crash(Unsynced::Lost).await;
    harness.restart(&peers).await;
    let told = PaxosAnswer::Promise(vec![accepted(1, 4, &entry(1)), accepted(3, 4, &entry(3))]);
    assert_eq!(peers[1].prepare(1, 5).await, Ok(told));
}

/// Without the sync, the same schedule loses the vote. So the tests above depend on the sync, as they must.
#[test]
fn a_peer_detects_a_vote_that_a_lying_disk_lost() {
    simulated(async || {
        let (mut harness, peers) = Harness::start(3, 0, passive()).await;
        harness.log_disk().ignore_syncs(true);
        assert_eq!(peers[1].prepare(1, 5).await, Ok(PaxosAnswer::Promise(Vec::new())));
        harness.crash(Unsynced::Lost).await;
        harness.log_disk().ignore_syncs(false);
        peers[1].script().greeting.counted = 5;
        harness.restart(&peers).await;
        harness.until(|node| !node.local_status().votes).await;
    });
}
