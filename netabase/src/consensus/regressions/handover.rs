//! A leader that stops hands its leadership over, and a voter campaigns only on the request of the leader that it
//! follows.

use std::sync::Arc;

use futures::FutureExt;
use tokio::time::Instant;

use super::harness::{Harness, agree_until, eager, item, passive};
use super::scripted_peer::ScriptedPeer;
use crate::error::{Error, Result};
use crate::testing::Cluster;
use crate::testing::fixture::Item;
use crate::testing::waiting::{DEADLINE, Pending, simulated, until};

/// Starts a node that leads and has received the applied rounds of both voters.
async fn start_leader(applied: [u64; 2]) -> (Harness, Vec<ScriptedPeer>) {
    let (harness, mut peers) = Harness::start(3, 0, eager()).await;
    for (scripted_peer, applied) in peers.iter().zip(applied) {
        scripted_peer.script().applied = applied;
    }
    harness.elect(&mut peers).await;
    peers.iter().for_each(|scripted_peer| scripted_peer.script().agrees = false);
    let heard_of = |peer| harness.node().local_status().peers.get(&peer).copied().flatten().is_some();
    agree_until(&mut peers, || (1..3).all(|node| heard_of(harness.peer(node)))).await;
    (harness, peers)
}

fn stop(harness: &Harness) -> Pending<Result<()>> {
    let node = Arc::clone(harness.node());
    Pending::spawn(async move { node.shut_down().await })
}

fn transfer_requests(peers: &[ScriptedPeer]) -> Vec<usize> {
    peers.iter().map(|scripted_peer| scripted_peer.script().transfer_requests).collect()
}

#[test]
fn only_the_most_advanced_voter_is_asked_to_take_over() {
    simulated(async || {
        for (applied, expected) in [([5, 4], [1, 0]), ([4, 5], [0, 1])] {
            let (harness, mut peers) = start_leader(applied).await;
            peers.iter().for_each(|scripted_peer| scripted_peer.script().succeeds = true);
            let (began, stopping) = (Instant::now(), stop(&harness));
            agree_until(&mut peers, || stopping.is_finished()).await;
            stopping.await.unwrap();
            assert_eq!(transfer_requests(&peers), expected);
            assert!(began.elapsed() < DEADLINE / 2, "the leader waited too long for a successor");
        }
    });
}

#[test]
fn the_next_voter_is_asked_when_the_first_refuses() {
    simulated(async || {
        let (harness, mut peers) = start_leader([5, 4]).await;
        let stopping = stop(&harness);
        agree_until(&mut peers, || stopping.is_finished()).await;
        stopping.await.unwrap();
        assert_eq!(transfer_requests(&peers), [1, 1]);
    });
}

/// A leader that is told to stop first completes its open rounds, and starts no new ones.
#[test]
fn open_rounds_are_closed_before_the_handover() {
    simulated(async || {
        let (harness, mut peers) = start_leader([0, 0]).await;
        let first = Pending::spawn(harness.handle().put_record(item(1)));
        agree_until(&mut peers, || first.is_finished()).await;
        first.await.unwrap();
        let applied = harness.applied();
        let put = Pending::spawn(harness.handle().put_record(item(2)));
        let kept = [peers[0].next_proposal_above(applied).await, peers[1].next_proposal_above(applied).await];
        peers.iter().for_each(|scripted_peer| scripted_peer.script().succeeds = true);
        let stopping = stop(&harness);
        until(|| matches!(harness.handle().put_record(item(3)).now_or_never(), Some(Err(Error::ShutDown)))).await;
        peers[0].probe().await;
        assert_eq!(transfer_requests(&peers), [0, 0]);
        kept.into_iter().for_each(|asked| asked.agree());
        agree_until(&mut peers, || stopping.is_finished()).await;
        put.await.unwrap();
        stopping.await.unwrap();
        assert_eq!(transfer_requests(&peers).iter().sum::<usize>(), 1);
    });
}

#[test]
fn only_the_followed_leader_can_request_a_campaign() {
    simulated(async || {
        let (_harness, mut peers) = Harness::start(3, 0, passive()).await;
        // The voter at position 1 owns the ballots 1, 4, 7, …; the one at position 2 owns 2, 5, 8, ….
        assert!(!peers[0].transfer_leadership(4, 0).await, "there is no leader");
        peers[0].prepare(1, 4).await.unwrap();
        assert!(!peers[0].transfer_leadership(4, 0).await, "the node has received no heartbeat");
        peers[0].heartbeat(4, 0).await;
        for (scripted_peer, ballot) in [(1, 4), (1, 5), (0, 1), (0, 7)] {
            assert!(!peers[scripted_peer].transfer_leadership(ballot, 0).await, "peer {scripted_peer} under {ballot}");
        }
        peers[1].prepare(1, 5).await.unwrap();
        assert!(!peers[0].transfer_leadership(4, 0).await, "the node has promised a greater ballot");
        peers[1].heartbeat(5, 0).await;
        peers[1].probe().await;
        assert!(peers[0].received_requests().is_empty() && peers[1].received_requests().is_empty());
        assert!(peers[1].transfer_leadership(5, 0).await);
        let (_, ballot) = peers[0].next_prepare().await.prepare();
        assert!(ballot > 5 && ballot % 3 == 0, "{ballot}");
        assert!(!peers[1].transfer_leadership(5, 0).await, "it is already campaigning");
    });
}

/// A node without a vote cannot lead, so it does not campaign.
#[test]
fn a_learner_refuses_to_take_over() {
    simulated(async || {
        let (mut harness, peers) = Harness::start(3, 0, passive()).await;
        harness.crash(crate::testing::Unsynced::Lost).await;
        harness.lose_log();
        harness.restart(&peers).await;
        assert!(!harness.node().local_status().votes);
        peers[0].heartbeat(4, 0).await;
        assert!(!peers[0].transfer_leadership(4, 0).await);
    });
}

/// A node that is stopping starts no campaign of its own, even if there is no leader for a long time.
#[test]
fn a_stopping_leader_does_not_campaign_again() {
    simulated(async || {
        let (harness, mut peers) = start_leader([1, 0]).await;
        peers.iter().for_each(|scripted_peer| scripted_peer.script().succeeds = true);
        let stopping = stop(&harness);
        until(|| transfer_requests(&peers) == [1, 0]).await;
        for scripted_peer in &peers {
            let mut script = scripted_peer.script();
            (script.agrees, script.pre_vote_requests) = (true, 0);
            script.promised = script.beats.last().copied().unwrap_or(0) + 1;
        }
        agree_until(&mut peers, || !harness.node().local_status().leads).await;
        agree_until(&mut peers, || stopping.is_finished()).await;
        stopping.await.unwrap();
        assert!(
            peers.iter().all(|scripted_peer| scripted_peer.script().pre_vote_requests == 0),
            "it prepares a campaign"
        );
    });
}

/// The commands of a follower are at the leader, so a follower that stops waits for their outcomes.
#[tokio::test(flavor = "multi_thread")]
async fn a_follower_that_stops_waits_for_its_writes() {
    for _ in 0..5 {
        let mut cluster = Cluster::<Item>::start(3).await.unwrap();
        let node = (cluster.leader().await.unwrap() + 1) % 3;
        let follower = cluster.node(node);
        follower.put_record(item(0)).await.unwrap();
        let writes: Vec<_> = (1..100).map(|id| Pending::spawn(follower.put_record(item(id)))).collect();
        // All writes may have finished before this loop looks.
        while cluster.running(node).submitter().waiting() == 0 && !writes.iter().all(|write| write.is_finished()) {
            tokio::task::yield_now().await;
        }
        cluster.stop(node).await.unwrap();
        for write in writes {
            let written = write.await;
            assert!(matches!(written, Ok(_) | Err(Error::ShutDown)), "{written:?}");
        }
        cluster.shutdown().await.unwrap();
    }
}
