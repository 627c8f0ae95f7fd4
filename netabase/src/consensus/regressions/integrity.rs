//! A node whose disk changed a row is detected by the periodic checksums of the state, and quarantined.

use std::sync::Arc;

use super::harness::item;
use crate::Error;
use crate::cluster::Event;
use crate::node::Tuning;
use crate::schema::{Record, RecordId};
use crate::sealing::Encryption;
use crate::storage::{Engine, RedbEngine, layout};
use crate::testing::Cluster;
use crate::testing::fixture::Item;
use crate::testing::waiting::{simulated, until};

const CHECKPOINT_ROUNDS: u64 = 16;

async fn cluster(voters: usize) -> Cluster<Item> {
    let mut tuning = Tuning::default();
    tuning.cluster.checkpoint_rounds = CHECKPOINT_ROUNDS;
    let cluster = Cluster::start(voters).tuning(tuning).await.unwrap();
    for id in 1..=3 {
        cluster.node(0).put_record(item(id)).await.unwrap();
    }
    cluster
}

/// Changes a record in a node's file while the node is down.
async fn damage(cluster: &mut Cluster<Item>, node: usize) {
    cluster.converged().await.unwrap();
    cluster.stop(node).await.unwrap();
    let engine: Arc<dyn Engine> =
        Arc::new(RedbEngine::open_backend(cluster.store_disk(node), &Encryption::OFF).unwrap());
    let other = Item { name: "changed by the disk".into(), ..item(1) };
    let key = layout::record_key(RecordId::named(Item::NAME), &key_bytes(1));
    assert!(engine.snapshot().unwrap().get(&key).unwrap().is_some(), "the record is stored under this key");
    let row = layout::record_value(2, &other.__encode().unwrap());
    engine.write(&mut std::iter::once((key, Some(row))), true).unwrap();
    drop(engine);
    cluster.restart(node).await.unwrap();
}

fn key_bytes(id: u64) -> Vec<u8> {
    crate::schema::Key::to_bytes(&id)
}

/// Writes to the items 1 to 3, one of which was changed, until the condition holds.
async fn write_until(cluster: &Cluster<Item>, at: usize, holds: impl Fn() -> bool) {
    for round in 0..40 * CHECKPOINT_ROUNDS {
        let name = format!("round {round}");
        cluster.node(at).put_record(Item { id: 1 + round % 3, name }).await.unwrap();
        if holds() {
            return;
        }
    }
    until(holds).await;
}

fn is_quarantined(cluster: &Cluster<Item>, node: usize) -> bool {
    matches!(cluster.running(node).failure(), Some(Error::Quarantined { .. }))
}

fn other_than(cluster: &Cluster<Item>, places: &[usize]) -> usize {
    (0..cluster.len()).find(|node| !places.contains(node)).expect("the cluster has another node")
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_contradicted_by_a_majority_is_quarantined_until_rebuilt() {
    let mut cluster = cluster(3).await;
    let leader = cluster.leader().await.unwrap();
    let victim = other_than(&cluster, &[leader]);
    damage(&mut cluster, victim).await;
    let leader = cluster.leader().await.unwrap();
    assert_ne!(leader, victim);
    let mut events = cluster.node(victim).events();
    write_until(&cluster, leader, || is_quarantined(&cluster, victim)).await;

    let read = cluster.node(victim).get_record::<Item>(2_u64).await;
    assert!(matches!(read, Err(Error::Quarantined { .. })), "{read:?}");
    assert!(matches!(cluster.node(victim).failure(), Some(Error::Quarantined { .. })));
    let mut told = Vec::new();
    while let Some(event) = events.next().await {
        told.push(event);
    }
    assert!(told.iter().any(|event| matches!(event, Event::Quarantined { .. })), "{told:?}");
    for node in (0..3).filter(|node| *node != victim) {
        assert!(cluster.running(node).failure().is_none(), "the nodes that agree keep running");
        assert_eq!(cluster.local_status(node).differs, None);
    }
    cluster.node(leader).put_record(item(9)).await.unwrap();

    // The quarantine is durable: the node cannot restart with these records.
    assert!(cluster.stop(victim).await.is_err());
    assert!(matches!(cluster.restart(victim).await, Err(Error::Quarantined { .. })));
    cluster.rebuild(victim).await.unwrap();
    cluster.converged().await.unwrap();
    cluster.verified().unwrap();
    // The node is still in its first epoch, with the log that it had.
    assert_eq!(cluster.local_status(victim).epoch.0, 0);
    let third = other_than(&cluster, &[leader, victim]);
    cluster.crash(third).await;
    let leader = cluster.leader().await.unwrap();
    cluster.node(leader).put_record(item(10)).await.unwrap();
    cluster.stop(victim).await.unwrap();
    cluster.restart(victim).await.unwrap();
    cluster.restart(third).await.unwrap();
    cluster.converged().await.unwrap();
}

#[test]
fn a_leader_contradicted_by_a_majority_is_quarantined() {
    simulated(async || {
        let mut cluster = cluster(3).await;
        damage(&mut cluster, 0).await;
        loop {
            let leader = cluster.leader().await.unwrap();
            if leader == 0 {
                break;
            }
            cluster.stop(leader).await.unwrap();
            cluster.leader().await.unwrap();
            cluster.restart(leader).await.unwrap();
        }
        write_until_tolerant(&cluster, 1, || is_quarantined(&cluster, 0)).await;
        let _ = cluster.stop(0).await;
        let leader = cluster.leader().await.unwrap();
        assert_ne!(leader, 0);
        cluster.node(leader).put_record(item(9)).await.unwrap();
        cluster.rebuild(0).await.unwrap();
        cluster.converged().await.unwrap();
    });
}

/// As `write_until`, but ignores errors: while the leader changes, the outcome of a write may be unknown.
async fn write_until_tolerant(cluster: &Cluster<Item>, at: usize, holds: impl Fn() -> bool) {
    for round in 0..40 * CHECKPOINT_ROUNDS {
        let name = format!("round {round}");
        let _ = cluster.node(at).put_record(Item { id: 1 + round % 3, name }).await;
        if holds() {
            return;
        }
    }
    until(holds).await;
}

#[test]
fn two_differing_voters_report_it_and_keep_running() {
    simulated(async || {
        let mut cluster = cluster(2).await;
        damage(&mut cluster, 1).await;
        let leader = cluster.leader().await.unwrap();
        let mut events = cluster.node(1 - leader).events();
        let differs = |node: usize| cluster.local_status(node).differs.is_some();
        write_until(&cluster, leader, || differs(0) && differs(1)).await;
        while !matches!(events.next().await.expect("the node is running"), Event::StatesDiffer { .. }) {}
        for node in 0..2 {
            assert!(cluster.running(node).failure().is_none(), "without a majority, neither is quarantined");
            assert!(cluster.node(node).status().await.unwrap().differs.is_some());
            cluster.node(node).get_record::<Item>(2_u64).await.unwrap();
        }
        // The operator decides which of the two is rebuilt.
        cluster.stop(1).await.unwrap();
        cluster.rebuild(1).await.unwrap();
        let leader = cluster.leader().await.unwrap();
        let agree = |node: usize| cluster.local_status(node).differs.is_none();
        write_until(&cluster, leader, || agree(0) && agree(1)).await;
        cluster.converged().await.unwrap();
    });
}

/// A node whose records no other node holds keeps them. A new directory has none to lose, so it may start with
/// `rebuild`.
#[test]
fn a_single_node_with_records_refuses_to_rebuild() {
    simulated(async || {
        let mut cluster = cluster(1).await;
        cluster.stop(0).await.unwrap();
        assert!(matches!(cluster.rebuild(0).await, Err(Error::Configuration { option: "rebuild", .. })));
        cluster.restart(0).await.unwrap();
        assert_eq!(cluster.node(0).get_record::<Item>(1_u64).await.unwrap(), Some(item(1)));
        cluster.stop(0).await.unwrap();
        cluster.lose_directory(0);
        cluster.rebuild(0).await.unwrap();
    });
}
