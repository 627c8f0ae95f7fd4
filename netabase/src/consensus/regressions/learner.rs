//! D9: a node whose log is missing, damaged or an older copy does not vote again in its epoch. Losses 4 and 6.

use std::time::Duration;

use tokio::time::Instant;

use super::harness::{Harness, eager, item, passive, put_until_acknowledged};
use crate::cluster::Role;
use crate::consensus::fixture::{accepted, entry};
use crate::consensus::message::PaxosAnswer;
use crate::node::Tuning;
use crate::testing::fixture::Item;
use crate::testing::waiting::{simulated, until};
use crate::testing::{Cluster, Unsynced};

/// Loss 4: a node without its log started without a vote, but that was not durable. After a second crash it voted
/// again, from a log that did not contain its earlier votes. Now it gets its vote back only in the next epoch.
#[test]
fn loss_4_a_node_without_its_log_has_no_vote_before_the_next_epoch() {
    simulated(async || {
        let tuning = Tuning::default().request_timeout(Duration::from_secs(2));
        let mut cluster = Cluster::<Item>::start(3).tuning(tuning).await.unwrap();
        for id in 0..20 {
            cluster.node(0).put_record(item(id)).await.unwrap();
        }
        let leader = cluster.leader().await.unwrap();
        let (forgetful, other) = ((leader + 1) % 3, (leader + 2) % 3);
        cluster.crash(forgetful).await;
        cluster.crash(other).await;
        cluster.lose_log(forgetful);
        for _ in 0..2 {
            cluster.restart(forgetful).await.unwrap();
            assert_eq!(cluster.node(forgetful).status().await.unwrap().role, Role::Learner);
            assert!(cluster.node(leader).put_record(item(100)).await.is_err(), "a learner's vote was counted");
            cluster.crash(forgetful).await;
        }
        cluster.restart(forgetful).await.unwrap();
        cluster.restart(other).await.unwrap();
        put_until_acknowledged(&cluster, forgetful, 101).await;
        let handle = cluster.node(forgetful);
        until(|| matches!(futures::executor::block_on(handle.status()), Ok(status) if status.role == Role::Voter))
            .await;
        cluster.converged().await.unwrap();
        cluster.crash(other).await;
        put_until_acknowledged(&cluster, forgetful, 102).await;
        cluster.restart(other).await.unwrap();
        cluster.converged().await.unwrap();
        cluster.shutdown().await.unwrap();
    });
}

/// Loss 6: node C promised ballot 6 of candidate X, and then lost its disk. A delayed proposal and commit of round 1
/// made C vote again, and it accepted an entry of the old leader in round 2. That broke the promise that C had
/// forgotten, so two entries were chosen in round 2.
#[test]
fn loss_6_a_forgotten_promise_is_not_broken() {
    simulated(async || {
        let (mut harness, peers) = Harness::start(5, 2, passive()).await;
        let (old, x) = (&peers[0], &peers[1]);
        assert_eq!(x.prepare(1, 6).await, Ok(PaxosAnswer::Promise(Vec::new())));
        harness.crash(Unsynced::Lost).await;
        harness.lose_log();
        harness.restart(&peers).await;
        assert!(!harness.node().local_status().votes);
        old.script().chosen = vec![accepted(1, 5, &entry(1))];
        assert!(old.propose(1, 5, &entry(1)).await.is_err());
        assert!(old.commit(1, 5, &entry(1)).await.is_err());
        old.heartbeat(5, 1).await;
        until(|| harness.applied() == 1).await;
        assert!(old.propose(2, 5, &entry(2)).await.is_err(), "it accepted an entry against its forgotten promise");
        assert!(x.prepare(2, 6).await.is_err());
    });
}

/// The log is an older copy, for example from a backup: a peer has counted a vote that is not in it.
#[test]
fn d9_a_log_older_than_a_counted_vote_does_not_vote() {
    simulated(async || {
        let (mut harness, peers) = Harness::start(3, 0, passive()).await;
        peers[0].prepare(1, 4).await.unwrap();
        peers[0].script().greeting.counted = 4;
        peers[0].greet().await;
        peers[1].probe().await;
        assert!(harness.node().local_status().votes, "the log contains the counted vote");
        peers[0].script().greeting.counted = 7;
        peers[0].greet().await;
        harness.until(|node| !node.local_status().votes).await;
        assert!(peers[1].prepare(1, 5).await.is_err());
        peers[0].script().greeting.counted = 0;
        harness.crash(Unsynced::Lost).await;
        harness.restart(&peers).await;
        assert!(!harness.node().local_status().votes, "the lost vote state was not recorded");
    });
}

/// The store contains rounds that are not in the log, so the log is an older copy.
#[test]
fn d9_a_log_older_than_its_store_does_not_vote() {
    simulated(async || {
        let (mut harness, peers) = Harness::start(3, 0, passive()).await;
        peers[0].prepare(1, 4).await.unwrap();
        harness.log_disk().ignore_syncs(true);
        for round in 1..=3 {
            peers[0].commit(round, 4, &entry(round)).await.unwrap();
        }
        harness.until(|node| node.local_status().durable == 3).await;
        harness.crash(Unsynced::Lost).await;
        harness.log_disk().ignore_syncs(false);
        harness.restart(&peers).await;
        assert!(!harness.node().local_status().votes);
        assert!(peers[1].prepare(4, 5).await.is_err());
    });
}

/// A single node cannot follow others until the next epoch. So it does not start, and its error names `recover_alone`.
#[test]
fn d9_a_single_node_does_not_start_without_its_log() {
    simulated(async || {
        let mut cluster = Cluster::<Item>::start(1).await.unwrap();
        cluster.node(0).put_record(item(1)).await.unwrap();
        cluster.crash(0).await;
        cluster.lose_log(0);
        let error = cluster.restart(0).await.unwrap_err().to_string();
        assert!(error.contains("consensus log is missing") && error.contains("recover_alone("), "{error}");
    });
}

/// A node that does not vote must not campaign either.
#[test]
fn d9_a_learner_does_not_campaign() {
    simulated(async || {
        let (mut harness, mut peers) = Harness::start(3, 0, eager()).await;
        harness.crash(Unsynced::Lost).await;
        harness.lose_log();
        harness.restart(&peers).await;
        peers.iter().for_each(|scripted_peer| scripted_peer.script().agrees = true);
        let over = Instant::now() + 5 * harness.tuning.cluster.timing.election_timeout;
        while Instant::now() < over {
            peers[0].probe().await;
        }
        for scripted_peer in &mut peers {
            assert!(scripted_peer.received_requests().is_empty());
        }
    });
}
