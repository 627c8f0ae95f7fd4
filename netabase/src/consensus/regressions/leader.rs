//! D2, D3, D11 and D13: a leader counts the votes of others only after its own vote is durable. Losses 3 and 7.

use futures::poll;

use super::harness::{Harness, agree_until, eager, item};
use super::scripted_peer::ScriptedPeer;
use crate::consensus::message::PaxosAnswer;
use crate::testing::Unsynced;
use crate::testing::fixture::Item;
use crate::testing::waiting::{Pending, simulated};

/// Both peers have promised, but the sync of the candidate's own promise is synced_by_all_round: it must not propose yet.
#[tokio::test(flavor = "multi_thread")]
async fn d2_a_campaign_is_not_won_before_the_candidate_s_own_promise_is_durable() {
    let (harness, mut peers) = Harness::start(3, 0, eager()).await;
    harness.log_disk().hold_syncs(true);
    peers.iter().for_each(|scripted_peer| scripted_peer.script().agrees = true);
    for scripted_peer in &mut peers {
        scripted_peer.next_prepare().await.answer(PaxosAnswer::Promise(Vec::new()));
    }
    harness.until_log_held().await;
    peers[0].probe().await;
    for scripted_peer in &mut peers {
        assert!(scripted_peer.received_requests().is_empty(), "it proposes before its own promise is durable");
    }
    assert!(!harness.node().local_status().leads);
    harness.log_disk().hold_syncs(false);
    agree_until(&mut peers, || harness.node().local_status().leads).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn d2_a_put_is_not_done_before_the_leader_s_own_acceptance_is_durable() {
    let (harness, mut peers) = Harness::start(3, 0, eager()).await;
    harness.elect(&mut peers).await;
    let first = Pending::spawn(harness.handle().put_record(item(1)));
    agree_until(&mut peers, || first.is_finished()).await;
    first.await.unwrap();
    let applied = harness.applied();

    harness.log_disk().hold_syncs(true);
    let put = Pending::spawn(harness.handle().put_record(item(2)));
    for scripted_peer in &mut peers {
        scripted_peer.next_proposal_above(applied).await.answer(PaxosAnswer::Accepted);
    }
    harness.until_log_held().await;
    peers[0].probe().await;
    assert!(!put.is_finished(), "it is acknowledged before the leader's own acceptance is durable");
    assert_eq!(harness.applied(), applied, "it is applied before it is durable on a majority");
    assert_eq!(harness.handle().get_record::<Item>(2_u64).await.unwrap(), None);
    harness.log_disk().hold_syncs(false);
    agree_until(&mut peers, || put.is_finished()).await;
    put.await.unwrap();
    assert_eq!(harness.handle().get_record::<Item>(2_u64).await.unwrap(), Some(item(2)));
}

/// Losses 3 and 7: paxakos needs no other vote in a cluster of one, so it acknowledged writes, and showed them to
/// readers, before they were durable. Now paxakos sees two nodes: the voter and its disk.
#[tokio::test(flavor = "multi_thread")]
async fn d3_a_single_node_shows_no_write_before_it_is_durable() {
    let (harness, _) = Harness::start(1, 0, eager()).await;
    let stranger = ScriptedPeer::stranger(&harness);
    harness.until(|node| node.local_status().leads).await;
    harness.handle().put_record(item(1)).await.unwrap();
    let applied = harness.applied();

    harness.log_disk().hold_syncs(true);
    let mut put = Box::pin(harness.handle().put_record(item(2)));
    assert!(poll!(put.as_mut()).is_pending());
    harness.until_log_held().await;
    for _ in 0..20 {
        assert!(!stranger.is_greeted().await, "it answers the greeting of a stranger");
    }
    assert!(poll!(put.as_mut()).is_pending(), "it is acknowledged before it is durable");
    assert_eq!(harness.applied(), applied);
    assert_eq!(harness.handle().get_record::<Item>(2_u64).await.unwrap(), None, "it is readable before it is durable");
    harness.log_disk().hold_syncs(false);
    put.await.unwrap();
    assert_eq!(harness.handle().get_record::<Item>(2_u64).await.unwrap(), Some(item(2)));
}

/// Loss 3, as it was found: a power cut of a single node lost writes that it had acknowledged.
#[test]
fn loss_3_a_single_node_keeps_acknowledged_writes_after_a_power_cut() {
    simulated(async || {
        let (mut harness, _) = Harness::start(1, 0, eager()).await;
        for cut in 0..5 {
            for step in 0..20 {
                harness.handle().put_record(item(cut * 20 + step)).await.unwrap();
            }
            harness.crash(Unsynced::Torn { seed: cut }).await;
            harness.restart(&[]).await;
            for id in 0..(cut + 1) * 20 {
                assert_eq!(harness.handle().get_record::<Item>(id).await.unwrap(), Some(item(id)), "after cut {cut}");
            }
        }
    });
}

/// A leader acknowledges a write only after a majority has accepted it and it is applied.
#[test]
fn d11_nothing_is_acknowledged_before_it_is_applied() {
    simulated(async || {
        let (harness, mut peers) = Harness::start(3, 2, eager()).await;
        harness.elect(&mut peers).await;
        let applied = harness.applied();
        let put = Pending::spawn(harness.handle().put_record(item(1)));
        let kept = (peers[0].next_proposal_above(applied).await, peers[1].next_proposal_above(applied).await);
        peers[0].probe().await;
        assert!(!put.is_finished());
        assert_eq!(harness.applied(), applied);
        kept.0.agree();
        agree_until(&mut peers, || put.is_finished()).await;
        let receipt = put.await.unwrap();
        assert!(receipt.round().is_some_and(|round| round <= harness.applied()));
        kept.1.agree();
    });
}

/// A leader whose sync never returns must not look alive, or no other node would replace it (D13).
#[tokio::test(flavor = "multi_thread")]
async fn d13_a_leader_with_a_stuck_disk_stops_its_heartbeats() {
    let (harness, mut peers) = Harness::start(3, 0, eager()).await;
    harness.elect(&mut peers).await;
    peers.iter().for_each(|scripted_peer| scripted_peer.script().agrees = false);
    harness.log_disk().hold_syncs(true);
    let put = Pending::spawn(harness.handle().put_record(item(1)));
    agree_until(&mut peers, || !harness.node().local_status().leads).await;
    let beats = peers[0].script().beats.len();
    peers[0].probe().await;
    assert_eq!(peers[0].script().beats.len(), beats);
    assert!(!put.is_finished());
    harness.log_disk().hold_syncs(false);
}
