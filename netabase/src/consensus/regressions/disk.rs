//! D13: after a failed commit of its log a node sends no votes, and its error names the reason.

use std::io::ErrorKind;

use super::harness::{Harness, item, passive, put_until_acknowledged};
use futures::FutureExt;

use crate::cluster::{Event, Role};
use crate::consensus::fixture::entry;
use crate::consensus::id::Epoch;
use crate::consensus::message::{PaxosAnswer, PaxosRequest};
use crate::error::Error;
use crate::handle::Netabase;
use crate::testing::fixture::Item;
use crate::testing::waiting::{simulated, until};
use crate::testing::{Cluster, ForgetfulDiskInternal as _, Unsynced};

async fn failure(handle: &Netabase<Item>) -> String {
    until(|| handle.failure().is_some()).await;
    let status = handle.status().await.unwrap();
    assert_eq!((status.failure, status.leader), (handle.failure().map(|error| error.to_string()), None));
    match handle.failure() {
        Some(error @ Error::Storage { .. }) => error.to_string(),
        other => panic!("not a storage error: {other:?}"),
    }
}

/// This needs a runtime that starts its tasks in order: after the prepare, the node would reject the proposal at once.
#[tokio::test(flavor = "multi_thread")]
async fn d13_no_vote_leaves_after_a_failed_sync() {
    let (harness, peers) = Harness::start(3, 0, passive()).await;
    peers[0].prepare(1, 4).await.unwrap();
    harness.log_disk().fail_syncs(true);
    let votings = [
        peers[0].ask(PaxosRequest::Propose { round: 1, ballot: 4, entry: entry(1) }),
        peers[1].ask(PaxosRequest::Prepare { round: 1, ballot: 5 }),
    ];
    failure(&harness.handle()).await;
    for voting in votings {
        assert!(voting.await.is_err(), "a vote left before it was durable");
    }
}

/// After a failed sync, its writes can still be read but may never reach the disk. A vote that relies on them could be
/// forgotten. A sync that failed for lack of space was once taken for a full disk, and the node continued.
#[test]
fn d13_a_node_does_not_vote_from_a_log_whose_sync_failed() {
    simulated(async || {
        // An acceptance under the promised ballot goes to the journal, and one under a new ballot to redb.
        let kinds = [ErrorKind::Other, ErrorKind::StorageFull, ErrorKind::QuotaExceeded];
        for (kind, ballot) in kinds.into_iter().flat_map(|kind| [(kind, 4), (kind, 7)]) {
            let (mut harness, peers) = Harness::start(3, 0, passive()).await;
            peers[0].prepare(1, 4).await.unwrap();
            harness.log_disk().fail_syncs_with(Some(kind));
            let voting = peers[0].ask(PaxosRequest::Propose { round: 1, ballot, entry: entry(1) });
            failure(&harness.handle()).await;
            assert!(voting.await.is_err());
            harness.log_disk().fail_syncs(false);
            for unsynced in [Unsynced::Kept, Unsynced::Lost] {
                harness.crash(unsynced).await;
                harness.restart(&peers).await;
                assert!(!harness.node().local_status().votes, "{kind}, ballot {ballot}");
                assert!(peers[0].propose(1, 4, &entry(1)).await.is_err());
            }
        }
    });
}

/// Reopening the log syncs it, too. That failure was ignored, and the next attempt trusted the file.
#[test]
fn d13_a_sync_that_fails_after_a_full_disk_ends_the_pause() {
    simulated(async || {
        let (mut harness, peers) = Harness::start(3, 0, passive()).await;
        peers[0].prepare(1, 4).await.unwrap();
        let disk = harness.log_disk();
        disk.limit_bytes(Some(disk.bytes_used()));
        let large = crate::consensus::fixture::entry_of(1, vec![1; 200_000].into());
        assert!(peers[0].propose(1, 4, &large).await.is_err());
        harness.until(|node| node.local_status().full).await;
        disk.fail_syncs_with(Some(ErrorKind::StorageFull));
        disk.limit_bytes(None);
        failure(&harness.handle()).await;
        disk.fail_syncs(false);
        harness.crash(Unsynced::Kept).await;
        harness.restart(&peers).await;
        assert!(!harness.node().local_status().votes);
    });
}

/// The only voter keeps its vote. So its error advises to drop the pages that are only in the cache of the system.
#[test]
fn d13_the_only_voter_continues_after_a_failed_sync_and_a_reboot() {
    simulated(async || {
        let mut cluster = Cluster::<Item>::start(1).await.unwrap();
        cluster.node(0).put_record(item(1)).await.unwrap();
        cluster.log_disk(0).fail_syncs(true);
        cluster.node(0).put_record(item(2)).await.unwrap_err();
        let reason = failure(&cluster.node(0)).await;
        assert_eq!(reason.matches("storage failed").count(), 1, "{reason}");
        assert!(reason.contains("remount it or reboot"), "{reason}");
        cluster.log_disk(0).fail_syncs(false);
        for id in [1, 3] {
            cluster.crash(0).await;
            cluster.restart(0).await.unwrap();
            assert_eq!(cluster.node(0).get_record::<Item>(id).await.unwrap(), Some(item(id)));
            cluster.node(0).put_record(item(id + 2)).await.unwrap();
        }
        cluster.shutdown().await.unwrap();
    });
}

/// A full disk loses no votes, so the node votes again as soon as there is room, without a restart.
#[tokio::test(flavor = "multi_thread")]
async fn d13_a_full_disk_stops_a_node_until_there_is_room() {
    let (harness, peers) = Harness::start(3, 0, passive()).await;
    peers[0].prepare(1, 4).await.unwrap();
    peers[0].heartbeat(4, 0).await;
    let disk = harness.log_disk();
    disk.limit_bytes(Some(disk.bytes_used()));
    let large = crate::consensus::fixture::entry_of(1, vec![1; 200_000].into());
    let voting = peers[0].ask(PaxosRequest::Propose { round: 1, ballot: 4, entry: large });
    assert!(voting.await.is_err());
    harness.until(|node| node.local_status().full).await;
    assert!(peers[1].prepare(1, 5).await.is_err(), "it votes without recording the vote");
    assert_eq!(peers[0].confirm(4).await, None, "it confirms a ballot while the disk is full");
    match harness.handle().put_record(item(1)).await {
        Err(Error::Storage { reason, .. }) => assert!(reason.contains("free some space"), "{reason}"),
        other => panic!("not the reason why the write is refused: {other:?}"),
    }
    assert_eq!(harness.handle().stale().get_record::<Item>(1).await.unwrap(), None, "stale reads still work");
    disk.limit_bytes(None);
    harness.until(|node| !node.local_status().full).await;
    assert!(harness.node().local_status().votes);
    assert!(peers[1].prepare(1, 2).await.is_ok_and(|vote| vote == PaxosAnswer::Supplanted { ballot: 4 }));
    assert_eq!(peers[0].propose(1, 4, &entry(1)).await, Ok(PaxosAnswer::Accepted));
}

/// Rounds that were applied while the disk was full were noted in memory only. They are written to the log before the
/// node continues.
#[tokio::test(flavor = "multi_thread")]
async fn d13_rounds_applied_on_a_full_disk_are_logged_when_there_is_room() {
    let (harness, peers) = Harness::start(3, 0, passive()).await;
    peers[0].prepare(1, 4).await.unwrap();
    let disk = harness.log_disk();
    disk.hold_syncs(true);
    let voting = peers[0].ask(PaxosRequest::Propose { round: 9, ballot: 4, entry: entry(9) });
    harness.until_log_held().await;
    for round in 1..=3 {
        let large = crate::consensus::fixture::entry_of(round, vec![1; 100_000].into());
        peers[0].commit(round, 4, &large).await.unwrap();
    }
    harness.until(|node| node.local_status().applied == 3).await;
    disk.limit_bytes(Some(disk.bytes_used()));
    disk.hold_syncs(false);
    let _ = voting.await;
    harness.until(|node| node.local_status().full).await;
    assert_eq!(harness.durable(|log| log.chosen()), 0);
    disk.limit_bytes(None);
    harness.until(|node| !node.local_status().full).await;
    assert_eq!((harness.durable(|log| log.chosen()), harness.applied()), (3, 3));
    assert_eq!(peers[0].sync(1).await.rows.len(), 3, "no round is missing");
    peers[0].commit(4, 4, &entry(4)).await.unwrap();
    harness.until(|node| node.local_status().applied == 4).await;
}

/// A leader, a follower and a single node all accept writes again once there is room, without a restart, and no
/// acknowledged write is lost.
#[test]
fn d13_a_node_resumes_by_itself_after_a_full_disk() {
    simulated(async || {
        for (nodes, victim_leads) in [(1, true), (3, true), (3, false)] {
            let cluster = Cluster::<Item>::start(nodes).await.unwrap();
            let leader = cluster.leader().await.unwrap();
            let victim = if victim_leads { leader } else { (leader + 1) % nodes };
            let other = (victim + 1) % nodes;
            let mut events = cluster.node(victim).events();
            let disk = cluster.log_disk(victim);
            disk.limit_bytes(Some(disk.bytes_used()));
            let large = |id| Item { id, name: "x".repeat(50_000) };
            let mut taken = Vec::new();
            let node = cluster.running(victim);
            let full = || node.local_status().full;
            for id in 0.. {
                if full() {
                    break;
                }
                if cluster.node(other).put_record(large(id)).await.is_ok() {
                    taken.push(id);
                }
            }
            if nodes > 1 {
                put_until_acknowledged(&cluster, other, 1_000).await;
                taken.push(1_000);
            }
            let refused = cluster.node(victim).put_record(item(2_000)).await.unwrap_err();
            assert!(matches!(refused, Error::Storage { .. }) && !refused.may_have_happened(), "{refused}");
            disk.limit_bytes(None);
            until(|| !full()).await;
            put_until_acknowledged(&cluster, victim, 2_001).await;
            taken.push(2_001);
            cluster.converged().await.unwrap();
            for id in taken {
                assert!(cluster.node(victim).get_record::<Item>(id).await.unwrap().is_some(), "{id} of {nodes}");
            }
            assert_eq!(cluster.node(victim).get_record::<Item>(2_000_u64).await.unwrap(), None);
            assert_eq!(cluster.node(victim).status().await.unwrap().role, Role::Voter);
            let mut told = Vec::new();
            while let Some(event) = events.next().now_or_never().flatten() {
                told.extend(Some(event).filter(|event| matches!(event, Event::DiskFull | Event::DiskWritable)));
            }
            assert_eq!((told.first(), told.last()), (Some(&Event::DiskFull), Some(&Event::DiskWritable)));
            cluster.shutdown().await.unwrap();
        }
    });
}

#[test]
fn d13_a_cluster_survives_a_failed_log_disk() {
    simulated(async || {
        for victim_leads in [false, true] {
            let mut cluster = Cluster::<Item>::start(3).await.unwrap();
            for id in 0..10 {
                cluster.node(0).put_record(item(id)).await.unwrap();
            }
            cluster.converged().await.unwrap();
            let leader = cluster.leader().await.unwrap();
            let victim = if victim_leads { leader } else { (leader + 1) % 3 };
            let other = (victim + 1) % 3;
            cluster.log_disk(victim).fail_syncs(true);
            for id in 10..20 {
                // A command that the failing leader had accepted may end with an unknown outcome, so the write is retried.
                while cluster.node(other).put_record(item(id)).await.is_err() {}
            }
            let reason = failure(&cluster.node(victim)).await;
            assert!(reason.contains("start this node again"), "{reason}");
            for id in 0..10 {
                assert_eq!(cluster.node(victim).get_record::<Item>(id).await.unwrap(), Some(item(id)));
            }
            let refused = cluster.node(victim).put_record(item(50)).await.unwrap_err();
            assert!(!matches!(refused, Error::Timeout), "{refused}");
            cluster.log_disk(victim).fail_syncs(false);
            cluster.crash(victim).await;
            cluster.restart(victim).await.unwrap();
            cluster.converged().await.unwrap();
            assert_eq!(cluster.node(victim).get_record::<Item>(19_u64).await.unwrap(), Some(item(19)));
            // The node gets its vote back in the next epoch at the earliest, not in the one in which its disk failed.
            let votes = cluster.node(victim).status().await.unwrap().role == Role::Voter;
            assert!(!votes || cluster.local_status(victim).epoch > Epoch(0));
            cluster.shutdown().await.unwrap();
        }
    });
}
