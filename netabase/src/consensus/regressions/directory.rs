//! D14: a vote counts only from the directory that the genesis or the last seal names. D9: a node that runs on an older
//! copy of its directory gives up its vote.

use std::time::Duration;

use super::harness::{Harness, OTHER, agree_until, eager, item, passive, put_until_acknowledged};
use crate::cluster::Role;
use crate::consensus::id::Incarnation;
use crate::consensus::log::LastSeen;
use crate::consensus::message::PaxosAnswer;
use crate::node::Tuning;
use crate::testing::fixture::Item;
use crate::testing::waiting::{Pending, simulated, until};
use crate::testing::{Cluster, Unsynced};

/// Starts a node that was elected by the first peer alone: the second peer never answered.
async fn elected_by_first_peer() -> (Harness, Vec<super::scripted_peer::ScriptedPeer>) {
    let (harness, mut peers) = Harness::start(3, 0, eager()).await;
    harness.elect(&mut peers[..1]).await;
    let first = peers[0].peer;
    until(|| harness.durable(|log| log.peer(&first)).is_some_and(|row| row.counted > 0)).await;
    (harness, peers)
}

#[test]
fn d14_a_vote_from_a_replaced_directory_is_not_counted() {
    simulated(async || {
        let (harness, mut peers) = elected_by_first_peer().await;
        let before = harness.applied();
        peers[0].script().greeting.incarnation = OTHER;
        let put = Pending::spawn(harness.handle().put_record(item(1)));
        let second = peers[1].next_proposal_above(before).await;
        peers[0].next_proposal_above(before).await.answer(PaxosAnswer::Accepted);
        peers[1].probe().await;
        assert_eq!(harness.applied(), before, "the vote of a replaced directory was counted");
        assert!(!put.is_finished());
        second.agree();
        agree_until(&mut peers[1..], || put.is_finished()).await;
        put.await.unwrap();
    });
}

/// A candidate votes for itself, and the log of a new directory does not contain its earlier promises.
#[test]
fn d14_a_candidate_from_a_replaced_directory_is_not_voted_for() {
    simulated(async || {
        let (harness, peers) = elected_by_first_peer().await;
        let ballot = harness.durable(crate::consensus::log::Mirror::ballot);
        let next = (ballot + 1..).find(|ballot| harness.voters.owner(*ballot) == Some(&peers[0].peer)).unwrap();
        peers[0].script().greeting.incarnation = OTHER;
        assert!(peers[0].prepare(harness.applied() + 1, next).await.is_err());
        assert_eq!(harness.durable(crate::consensus::log::Mirror::ballot), ballot);
        peers[0].script().greeting.incarnation = known_incarnation(&harness, &peers[0]);
        assert!(matches!(peers[0].prepare(harness.applied() + 1, next).await, Ok(PaxosAnswer::Promise(_))));
    });
}

fn known_incarnation(harness: &Harness, scripted_peer: &super::scripted_peer::ScriptedPeer) -> Incarnation {
    harness.durable(|log| log.peer(&scripted_peer.peer)).expect("the node has greeted this peer").incarnation
}

/// A voter comes back with an empty directory while the nodes that counted its votes are down. The other nodes must
/// refuse it, too.
#[test]
fn d14_a_node_that_counted_no_vote_refuses_a_replaced_directory() {
    simulated(async || {
        let (mut harness, peers) = Harness::start(3, 0, passive()).await;
        let met = peers[0].peer;
        harness.crash(Unsynced::Lost).await;
        peers[0].script().greeting.incarnation = OTHER;
        harness.restart(&peers).await;
        let ballot = (1..).find(|ballot| harness.voters.owner(*ballot) == Some(&met)).unwrap();
        assert!(peers[0].prepare(1, ballot).await.is_err(), "a candidate from a replaced directory got a vote");
        let other = (1..).find(|ballot| harness.voters.owner(*ballot) == Some(&peers[1].peer)).unwrap();
        assert!(matches!(peers[1].prepare(1, other).await, Ok(PaxosAnswer::Promise(_))));
    });
}

#[test]
fn d14_a_node_known_with_another_directory_gives_up_its_vote() {
    simulated(async || {
        let (mut harness, peers) = Harness::start(3, 0, passive()).await;
        let own = peers[0].greet().await.incarnation;
        peers[0].script().greeting.remembered = Some(own);
        peers[0].greet().await;
        peers[1].probe().await;
        assert!(harness.node().local_status().votes, "the peer remembers this very directory");
        peers[0].script().greeting.remembered = Some(OTHER);
        peers[0].greet().await;
        harness.until(|node| !node.local_status().votes).await;
        assert!(peers[1].prepare(1, 5).await.is_err());
        peers[0].script().greeting.remembered = None;
        harness.crash(Unsynced::Lost).await;
        harness.restart(&peers).await;
        assert!(!harness.node().local_status().votes, "the lost vote state was not recorded");
    });
}

/// An acknowledged write is on two nodes: the leader, and a node that then loses its directory. Without the leader, the
/// other two nodes must not elect a leader, because neither of them has that write.
#[test]
fn d14_a_replaced_directory_does_not_complete_a_majority() {
    simulated(async || {
        let tuning = Tuning::default().request_timeout(Duration::from_secs(2));
        let mut cluster = Cluster::<Item>::start(3).tuning(tuning).await.unwrap();
        cluster.node(0).put_record(item(1)).await.unwrap();
        cluster.converged().await.unwrap();
        let leader = cluster.leader().await.unwrap();
        let (replaced, other) = ((leader + 1) % 3, (leader + 2) % 3);
        cluster.crash(other).await;
        cluster.node(leader).put_record(item(2)).await.unwrap();
        cluster.crash(leader).await;
        cluster.crash(replaced).await;
        cluster.lose_directory(replaced);
        cluster.restart(other).await.unwrap();
        cluster.restart(replaced).await.unwrap();
        let handle = cluster.node(replaced);
        until(|| matches!(futures::executor::block_on(handle.status()), Ok(status) if status.role == Role::Learner))
            .await;
        assert!(
            cluster.node(other).put_record(item(3)).await.is_err(),
            "they elected a leader without the acknowledged write"
        );
        cluster.restart(leader).await.unwrap();
        put_until_acknowledged(&cluster, other, 4).await;
        cluster.converged().await.unwrap();
        for node in 0..3 {
            assert_eq!(cluster.node(node).get_record::<Item>(2_u64).await.unwrap(), Some(item(2)));
        }
        cluster.shutdown().await.unwrap();
    });
}

/// A node whose directory was deleted comes back, fetches everything, and has no vote until the next epoch.
#[test]
fn d14_a_node_with_a_new_directory_has_no_vote_before_the_next_epoch() {
    simulated(async || {
        let tuning = Tuning::default().request_timeout(Duration::from_secs(2));
        let mut cluster = Cluster::<Item>::start(3).tuning(tuning).await.unwrap();
        for id in 0..20 {
            cluster.node(0).put_record(item(id)).await.unwrap();
        }
        let leader = cluster.leader().await.unwrap();
        let (replaced, other) = ((leader + 1) % 3, (leader + 2) % 3);
        // Makes sure that the leader has counted votes of both nodes. After a write with all three, one of the votes may
        // not have been needed.
        for silent in [other, replaced] {
            cluster.crash(silent).await;
            cluster.node(leader).put_record(item(100 + silent as u64)).await.unwrap();
            cluster.restart(silent).await.unwrap();
            cluster.converged().await.unwrap();
        }
        assert_eq!(cluster.leader().await.unwrap(), leader);

        cluster.crash(replaced).await;
        cluster.crash(other).await;
        cluster.lose_directory(replaced);
        cluster.restart(replaced).await.unwrap();
        let handle = cluster.node(replaced);
        let has = |role| matches!(futures::executor::block_on(handle.status()), Ok(status) if status.role == role);
        until(|| has(Role::Learner)).await;
        assert!(
            cluster.node(leader).put_record(item(500)).await.is_err(),
            "two directories of three are not a majority"
        );

        // With a majority, the cluster can start the next epoch, which names the new directory.
        cluster.restart(other).await.unwrap();
        put_until_acknowledged(&cluster, leader, 501).await;
        until(|| has(Role::Voter)).await;
        cluster.converged().await.unwrap();
        assert_eq!(cluster.node(replaced).get_record::<Item>(7_u64).await.unwrap(), Some(item(7)));
        cluster.crash(other).await;
        put_until_acknowledged(&cluster, replaced, 502).await;
        cluster.restart(other).await.unwrap();
        cluster.converged().await.unwrap();
        cluster.shutdown().await.unwrap();
    });
}

/// The node runs on an older copy of its directory: a peer has seen its store at a later round.
#[test]
fn d9_a_node_with_an_older_store_gives_up_its_vote() {
    simulated(async || {
        let (mut harness, peers) = Harness::start(3, 0, passive()).await;
        let node = peers[0].greet().await;
        let seen = LastSeen { incarnation: node.incarnation, start: node.start, durable: 0 };
        for harmless in [seen, LastSeen { incarnation: OTHER, durable: 1, ..seen }] {
            peers[0].script().greeting.seen = Some(harmless);
            peers[0].greet().await;
            peers[1].probe().await;
            assert!(harness.node().local_status().votes, "{harmless:?}");
        }
        peers[0].script().greeting.seen = Some(LastSeen { durable: 1, ..seen });
        peers[0].greet().await;
        harness.until(|node| !node.local_status().votes).await;
        harness.crash(Unsynced::Lost).await;
        harness.restart(&peers).await;
        assert!(!harness.node().local_status().votes, "the lost vote state was not recorded");
    });
}

/// The node runs on an older copy of its directory: a peer has seen a start of the node that the copy does not contain.
#[test]
fn d9_a_copy_from_before_the_last_start_gives_up_its_vote() {
    simulated(async || {
        let (mut harness, peers) = Harness::start(3, 0, passive()).await;
        let node = peers[0].greet().await;
        harness.crash(Unsynced::Lost).await;
        let later = LastSeen { incarnation: node.incarnation, start: node.start ^ 1, durable: 0 };
        peers[0].script().greeting.seen = Some(later);
        harness.restart(&peers).await;
        harness.until(|node| !node.local_status().votes).await;
    });
}

/// Another process has greeted the peer with the identity of this node, so one of the two must stop.
#[test]
fn d9_a_node_stops_when_another_process_uses_its_identity() {
    simulated(async || {
        let (harness, peers) = Harness::start(3, 0, passive()).await;
        let node = peers[0].greet().await;
        harness.until(|node| node.local_status().missing.is_empty()).await;
        let other = LastSeen { incarnation: node.incarnation, start: node.start ^ 1, durable: 0 };
        peers[0].script().greeting.seen = Some(other);
        let said = peers[0].is_greeted().await;
        assert!(said);
        harness.until(|node| node.failure().is_some_and(|failure| failure.to_string().contains("same key"))).await;
    });
}
