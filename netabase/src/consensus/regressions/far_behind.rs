//! D8 and catch-up by snapshot: a node whose next round is no longer in any log.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use super::harness::{Harness, item, open_session_entry, passive, put_entry, put_until_acknowledged, session};
use super::scripted_peer::ScriptedPeer;
use crate::consensus::fixture::{accepted, entry};
use crate::consensus::id::Incarnation;
use crate::consensus::log::Mirror;
use crate::consensus::message::{PaxosAnswer, SyncAnswer, SyncRequest};
use crate::error::Error;
use crate::machine::{CHUNK_BYTES, Machine, Roster, SnapshotId, with_level};
use crate::network::ClusterId;
use crate::node::Tuning;
use crate::schema::{Catalog, Record};
use crate::storage::{ChangePosition, Changes, MemoryEngine, Store, StoreKind, Unflushed};
use crate::testing::fixture::Item;
use crate::testing::waiting::{Pending, simulated, until, until_within};
use crate::testing::{Cluster, ForgetfulDisk, Fuse, Unsynced};

const SNAPSHOT: u64 = 5;

pub(super) fn cluster_of(harness: &Harness) -> ClusterId {
    harness.greeting(Incarnation([0; 16])).cluster
}

/// Returns a snapshot of a node that has applied this many rounds. Each round after the first puts a record with a name
/// of `size` bytes.
pub(super) fn snapshot(cluster: ClusterId, rounds: u64, size: usize) -> (SnapshotId, Vec<u8>) {
    let store = Store::open(Arc::new(MemoryEngine::default())).unwrap();
    let mut machine = {
        let catalog = Catalog::of::<Item>().unwrap();
        let founders = Roster::founded([], with_level(catalog.newest()));
        Machine::open(store, catalog, founders).unwrap()
    };
    for round in 1..=rounds {
        let item = Item { id: round, name: "n".repeat(size) };
        let entry = if round == 1 { open_session_entry(1) } else { put_entry(round, session(1), round, &item) };
        machine.apply(round, &entry).unwrap();
    }
    let flush = machine.begin_flush().unwrap();
    drop(machine.end_flush(flush.run().unwrap()).unwrap());
    let file = ForgetfulDisk::new();
    let packed = machine.durable_state().pack(cluster.0, &file, &|| true).unwrap();
    let mut bytes = vec![0; usize::try_from(packed.id.bytes).unwrap()];
    redb::StorageBackend::read(&file, 0, &mut bytes).unwrap();
    (packed.id, bytes)
}

pub(super) fn offer_snapshot(peers: &[ScriptedPeer], snapshot: &(SnapshotId, Vec<u8>)) {
    peers.iter().for_each(|scripted_peer| scripted_peer.script().snapshot = Some(snapshot.clone()));
}

/// The node has accepted an entry in round 7 under ballot 4. It must still report that entry to candidates after a
/// snapshot up to round 5 has replaced its state (D8, loss 2).
#[test]
fn d8_a_node_keeps_its_votes_when_it_installs_a_snapshot() {
    simulated(async || {
        let (mut harness, peers) = Harness::start(3, 0, passive()).await;
        peers[0].prepare(1, 4).await.unwrap();
        peers[0].propose(2, 4, &entry(2)).await.unwrap();
        peers[0].propose(7, 4, &entry(99)).await.unwrap();
        offer_snapshot(&peers, &snapshot(cluster_of(&harness), SNAPSHOT, 100));
        peers[0].heartbeat(4, SNAPSHOT).await;
        until(|| harness.applied() == SNAPSHOT).await;
        until(|| harness.durable(Mirror::chosen) == SNAPSHOT).await;
        assert_eq!(harness.handle().stale().get_record::<Item>(3_u64).await.unwrap().unwrap().name.len(), 100);
        let kept = PaxosAnswer::Promise(vec![accepted(7, 4, &entry(99))]);
        for (promised, ballot) in [(4, 5), (5, 8)] {
            assert_eq!(vote(&peers[1], 2).await, PaxosAnswer::Supplanted { ballot: promised });
            assert_eq!(vote(&peers[1], ballot).await, kept, "the accepted entry is missing in the promise");
            harness.crash(Unsynced::Lost).await;
            harness.restart(&peers).await;
            assert_eq!(harness.applied(), SNAPSHOT);
            assert!(harness.node().local_status().votes, "it takes its log for an older copy");
        }
        let gone = peers[1].ask_sync(SyncRequest::Rows { from: 2, bytes_max: 1 << 20 }).await;
        assert_eq!(gone, SyncAnswer::Compacted { through: SNAPSHOT });
    });
}

/// The log's disk became full while a snapshot was being installed. The node then stopped, or continued with its old
/// Paxos instance and never applied a round again.
#[test]
fn a_snapshot_installation_resumes_after_a_full_disk() {
    simulated(async || {
        let (harness, peers) = Harness::start(3, 0, passive()).await;
        peers[0].prepare(1, 4).await.unwrap();
        offer_snapshot(&peers, &snapshot(cluster_of(&harness), SNAPSHOT, 100));
        harness.disks().refuse_markers(true);
        peers[0].heartbeat(4, SNAPSHOT).await;
        until(|| harness.disks().markers_refused() > 0).await;
        let log = harness.log_disk();
        log.limit_bytes(Some(0));
        harness.disks().refuse_markers(false);
        harness.until(|node| node.local_status().full).await;
        log.limit_bytes(None);
        until(|| harness.applied() == SNAPSHOT).await;
        harness.until(|node| !node.local_status().full && !node.local_status().fetches_snapshot).await;
        peers[0].commit(SNAPSHOT + 1, 4, &entry(SNAPSHOT + 1)).await.unwrap();
        until(|| harness.applied() == SNAPSHOT + 1).await;
        assert!(harness.node().local_status().votes);
    });
}

async fn vote(scripted_peer: &ScriptedPeer, ballot: u64) -> PaxosAnswer {
    // The node does not vote until its Paxos instance has restarted.
    loop {
        if let Ok(answer) = scripted_peer.prepare(SNAPSHOT + 1, ballot).await {
            return answer;
        }
        scripted_peer.probe().await;
    }
}

/// One peer serves a snapshot with a flipped bit, and then one of another cluster. The node discards both and takes the
/// snapshot of the other peer.
#[test]
fn a_corrupt_or_foreign_snapshot_is_discarded() {
    simulated(async || {
        let (harness, peers) = Harness::start(3, 0, passive()).await;
        let good = snapshot(cluster_of(&harness), SNAPSHOT, 300_000);
        let mut bad = good.clone();
        bad.1[300_000] ^= 1;
        let foreign = snapshot(ClusterId([9; 16]), SNAPSHOT, 100);
        for lie in [bad, foreign] {
            peers[0].script().snapshot = Some(lie);
            peers[0].script().chunks.clear();
            peers[0].heartbeat(4, SNAPSHOT).await;
            until(|| !peers[0].script().chunks.is_empty()).await;
        }
        assert_eq!(harness.applied(), 0);
        offer_snapshot(&peers[1..], &good);
        peers[0].heartbeat(4, SNAPSHOT).await;
        until(|| harness.applied() == SNAPSHOT).await;
        assert_eq!(harness.handle().stale().count(Item::all()).await.unwrap(), 4);
    });
}

/// The first peer stops serving the snapshot, and then the node crashes. It continues the download at another peer,
/// after the part that was synced.
#[test]
fn a_snapshot_download_resumes_after_a_restart_at_another_peer() {
    simulated(async || {
        let (mut harness, peers) = Harness::start(3, 0, passive()).await;
        let whole = snapshot(cluster_of(&harness), 30, 400_000);
        offer_snapshot(&peers[..1], &whole);
        peers[0].script().chunks_max = 20;
        peers[0].heartbeat(4, 30).await;
        until(|| peers[0].script().chunks.len() >= 20).await;
        harness.crash(Unsynced::Lost).await;
        peers[0].script().snapshot = None;
        offer_snapshot(&peers[1..], &whole);
        harness.restart(&peers).await;
        peers[0].heartbeat(4, 30).await;
        until(|| harness.applied() == 30).await;
        let first = peers[1].script().chunks.first().copied().unwrap();
        assert!(first >= 16 << 20 && first.is_multiple_of(CHUNK_BYTES as u64), "the download continued at {first}");
    });
}

/// Returns a tuning that keeps the logs as short as possible, so that a node that was away needs a snapshot.
fn short_logs() -> Tuning {
    Tuning::default().log_bytes_max(0).request_timeout(Duration::from_secs(20))
}

/// Waits until the round that this node needs next is in neither log. The other nodes keep it for a minute if the node
/// was fetching a snapshot when it crashed.
async fn wait_until_pruned(cluster: &Cluster<Item>, needed: u64, others: [usize; 2]) {
    let is_gone = |node: &usize| cluster.replica(*node).log().read_chosen(needed, 0).unwrap().is_empty();
    until_within(Duration::from_secs(90), || others.iter().all(is_gone)).await;
}

/// Puts records until `stop` is set. Returns how many were acknowledged.
fn writer(cluster: &Cluster<Item>, node: usize, stop: &Arc<AtomicBool>) -> Pending<u64> {
    let (db, stop) = (cluster.node(node), Arc::clone(stop));
    Pending::spawn(async move {
        let mut written = 0;
        while !stop.load(Ordering::Relaxed) {
            match db.put_record(Item { id: 1_000 + written % 50, name: "w".repeat(2_000) }).await {
                Ok(_) => written += 1,
                Err(error) => assert!(matches!(error, Error::NoQuorum | Error::Timeout), "{error}"),
            }
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        written
    })
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_with_a_slow_store_falls_behind_instead_of_filling_its_memory() {
    // The slow node must not become the leader on a busy machine.
    let tuning = Tuning::default().heartbeat(Duration::from_millis(50), Duration::from_secs(2));
    let mut cluster = Cluster::<Item>::start(3).tuning(tuning.write_buffer_bytes(1 << 20)).await.unwrap();
    let leader = cluster.leader().await.unwrap();
    let slow = (leader + 1) % 3;
    cluster.store_disk(slow).hold_syncs(true);
    for id in 0..200 {
        cluster.node(leader).put_record(Item { id, name: "n".repeat(20_000) }).await.unwrap();
    }
    let bytes = cluster.replica(slow).machine().store().overlay_bytes();
    cluster.crash((leader + 2) % 3).await;
    cluster.store_disk(slow).hold_syncs(false);
    // One fetched page, with its index rows and changes, may exceed the limit.
    assert!(bytes < 6 << 20, "{bytes} bytes of 12 MB are in memory");
    // The majority now needs the slow node.
    put_until_acknowledged(&cluster, leader, 200).await;
    cluster.converged().await.unwrap();
}

/// The snapshot has the spilled changes of its sender, and replaces those of its receiver.
#[test]
fn spilled_changes_are_equal_on_all_nodes_after_a_snapshot_and_a_power_cut() {
    simulated(async || {
        let mut cluster = Cluster::<Item>::start(3).tuning(short_logs().write_buffer_bytes(1 << 20)).await.unwrap();
        let leader = cluster.leader().await.unwrap();
        let (away, other, mut ids) = ((leader + 1) % 3, (leader + 2) % 3, 0..);
        let mut write_until_spilled = async |cluster: &Cluster<Item>, node| {
            // The keys differ, so only a spill frees this much.
            let has_spilled = |unflushed: Unflushed| unflushed.written - unflushed.memory > 60_000;
            while !has_spilled(cluster.replica(node).machine().store().unflushed()) {
                let id = ids.next().filter(|id| *id < 2_000).expect("the node spills");
                let _ = cluster.node(other).put_record(Item { id, name: "n".repeat(10_000) }).await;
                // Otherwise the write buffer may be full before the node checks whether to spill.
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        };
        write_until_spilled(&cluster, away).await;
        until(|| cluster.replica(away).machine().store().unflushed().written == 0).await;
        cluster.crash(away).await;
        let needed = cluster.replica(other).applied() + 1;
        until(|| cluster.replica(other).machine().store().unflushed().written == 0).await;
        write_until_spilled(&cluster, other).await;
        wait_until_pruned(&cluster, needed, [leader, other]).await;
        cluster.restart(away).await.unwrap();
        cluster.converged().await.unwrap();
        write_until_spilled(&cluster, away).await;
        cluster.crash_all(Unsynced::Torn { seed: 1 }).await;
        cluster.restart_together(&[0, 1, 2]).await.unwrap();
        cluster.converged().await.unwrap();

        let changes = [0, 1, 2].map(|node| {
            let view = cluster.replica(node).machine().views().view();
            match view.changes(ChangePosition::start_of(1), usize::MAX).unwrap() {
                Changes::Page { changes, .. } => changes,
                pruned => panic!("{pruned:?}"),
            }
        });
        assert_eq!(changes[0].len() as u64, cluster.node(0).count(Item::all()).await.unwrap());
        assert!(changes[0] == changes[1] && changes[1] == changes[2]);
        cluster.shutdown().await.unwrap();
    });
}

async fn catches_up_by_snapshot(store: StoreKind) {
    let mut cluster = Cluster::<Item>::start(3).tuning(short_logs()).store(store).await.unwrap();
    let leader = cluster.leader().await.unwrap();
    let (away, other) = ((leader + 1) % 3, (leader + 2) % 3);
    cluster.node(leader).put_record(item(1)).await.unwrap();
    cluster.converged().await.unwrap();
    let needed = cluster.replica(away).applied() + 1;
    cluster.crash(away).await;
    for id in 2..400 {
        cluster.node(other).put_record(Item { id, name: "n".repeat(4_000) }).await.unwrap();
    }
    wait_until_pruned(&cluster, needed, [leader, other]).await;
    let stop = Arc::new(AtomicBool::new(false));
    let writing = writer(&cluster, other, &stop);
    cluster.restart(away).await.unwrap();
    let round = cluster.replica(leader).applied();
    until(|| cluster.replica(away).applied() >= round).await;
    stop.store(true, Ordering::Relaxed);
    assert!(writing.await > 0);
    cluster.converged().await.unwrap();
    assert_eq!(cluster.node(away).get_record::<Item>(300_u64).await.unwrap().unwrap().name.len(), 4_000);
    // The node votes again: without its vote, there would be no majority now.
    cluster.crash(other).await;
    put_until_acknowledged(&cluster, away, 5_000).await;
    // It also recovers its state after a power cut of the whole cluster.
    cluster.crash_all(Unsynced::Lost).await;
    for node in 0..3 {
        cluster.restart(node).await.unwrap();
    }
    cluster.converged().await.unwrap();
    assert_eq!(
        cluster.node(away).count(Item::all()).await.unwrap(),
        cluster.node(leader).count(Item::all()).await.unwrap()
    );
    cluster.shutdown().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_behind_all_logs_catches_up_by_snapshot() {
    catches_up_by_snapshot(StoreKind::Redb).await;
}

/// A node loses power at many different points while it fetches and installs a snapshot, and the other nodes keep
/// writing.
#[test]
fn a_node_that_crashes_during_catch_up_recovers() {
    simulated(async || {
        let mut cluster = Cluster::<Item>::start(3).seed(7).tuning(short_logs()).await.unwrap();
        let leader = cluster.leader().await.unwrap();
        let (away, other) = ((leader + 1) % 3, (leader + 2) % 3);
        for id in 0..100 {
            cluster.node(other).put_record(Item { id: 10_000 + id, name: "n".repeat(20_000) }).await.unwrap();
        }
        let mut next = 20_000;
        for seed in 0..4_u64 {
            cluster.converged().await.unwrap();
            let needed = cluster.replica(away).applied() + 1;
            cluster.crash_leaving(away, Unsynced::Torn { seed }).await;
            for _ in 0..40 {
                put_until_acknowledged(&cluster, other, next).await;
                next += 1;
            }
            wait_until_pruned(&cluster, needed, [leader, other]).await;
            let stop = Arc::new(AtomicBool::new(false));
            let writing = writer(&cluster, other, &stop);
            for attempt in 0..3 {
                // The fuse blows between the first chunks and the end of the installation. A start alone makes about twenty
                // changes.
                let fuse = Fuse::of(30 + 61 * seed + 17 * attempt);
                cluster.disks(away).set_fuse(&fuse);
                if cluster.restart(away).await.is_ok() {
                    until(|| fuse.left() == 0 || cluster.replica(away).applied() >= cluster.replica(leader).applied())
                        .await;
                }
                cluster.crash_leaving(away, Unsynced::Torn { seed: seed + attempt }).await;
            }
            cluster.restart(away).await.unwrap();
            let round = cluster.replica(leader).applied();
            until(|| cluster.replica(away).applied() >= round).await;
            stop.store(true, Ordering::Relaxed);
            writing.await;
        }
        cluster.converged().await.unwrap();
        assert!(cluster.node(away).status().await.unwrap().role == crate::Role::Voter, "the node has lost its vote");
        cluster.shutdown().await.unwrap();
    });
}

/// The voters changed while the node was away, and the seal is no longer in any log. The snapshot takes the node into
/// the later epoch, where it votes.
#[test]
fn a_snapshot_leads_into_a_later_epoch() {
    simulated(async || {
        let mut cluster = Cluster::<Item>::start(3).tuning(short_logs()).await.unwrap();
        for id in 0..20 {
            cluster.node(0).put_record(item(id)).await.unwrap();
        }
        cluster.converged().await.unwrap();
        let leader = cluster.leader().await.unwrap();
        let (away, other) = ((leader + 1) % 3, (leader + 2) % 3);
        let needed = cluster.replica(away).applied() + 1;
        cluster.crash(away).await;
        let joined = cluster.join(leader, crate::Role::Voter).await.unwrap();
        for id in 100..140 {
            put_until_acknowledged(&cluster, joined, id).await;
        }
        for others in [[leader, other], [other, joined]] {
            wait_until_pruned(&cluster, needed, others).await;
        }
        cluster.restart(away).await.unwrap();
        until(|| cluster.local_status(away).epoch == cluster.local_status(leader).epoch).await;
        cluster.converged().await.unwrap();
        assert!(cluster.local_status(away).votes);
        // Three of four voters are a majority only with the vote of this node.
        cluster.crash(joined).await;
        put_until_acknowledged(&cluster, away, 200).await;
        assert_eq!(cluster.node(away).get_record::<Item>(120_u64).await.unwrap(), Some(item(120)));
        cluster.converged().await.unwrap();
        cluster.shutdown().await.unwrap();
    });
}
