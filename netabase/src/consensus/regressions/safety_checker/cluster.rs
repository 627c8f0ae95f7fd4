//! A cluster of real voters under random faults.

use std::time::Duration;

use futures::future::abortable;
use tokio::time::sleep;

use super::Observer;
use super::messages::EpochChecker;
use crate::error::Result;
use crate::node::Tuning;
use crate::testing::fixture::Item;
use crate::testing::waiting::until;
use crate::testing::{Cluster, Random, Simulation, spawn};

#[test]
fn a_cluster_follows_the_rules_under_random_faults() {
    Simulation::seeds(4).run(simulate);
}

async fn simulate(mut random: Random) -> Result<()> {
    let voters = [1, 3, 3, 3, 5][random.index(5)];
    let tuning = Tuning::default().request_timeout(Duration::from_secs(1));
    // With a short log, a node that was away needs a snapshot.
    let tuning = if random.happens(300) { tuning.log_bytes_max(0) } else { tuning };
    let mut cluster = Cluster::<Item>::start(voters).tuning(tuning).await?;
    let observer = Observer::new(cluster.fabric(), voters);
    let follow = |cluster: &Cluster<Item>| {
        observer.follow((0..voters).filter(|node| cluster.is_running(*node)).map(|node| cluster.running(node)));
    };
    follow(&cluster);
    let (writes, writer) = abortable(write(observer.clone(), Random::new(random.next_number())));
    drop(spawn(writes));
    for _ in 0..3 {
        // Delays keep votes in flight for longer, so more faults occur during a vote.
        let longest = |random: &mut Random| Duration::from_millis([2, 20, 80][random.index(3)]);
        cluster.delay_messages(Duration::ZERO..longest(&mut random));
        (0..voters).for_each(|node| cluster.delay_disk(node, Some(Duration::ZERO..longest(&mut random))));
        for _ in 0..3 {
            sleep(random.duration(Duration::ZERO..Duration::from_millis(800))).await;
            let node = random.index(voters);
            if cluster.is_running(node) {
                observer.check_node(cluster.running(node), &cluster.log_disk(node));
            }
            cluster.inject_random_fault(&mut random).await;
            follow(&cluster);
        }
        cluster.repair().await?;
        follow(&cluster);
    }
    writer.abort();
    observer.check_writes(&cluster.node(0)).await?;
    until(|| (0..voters).all(|node| cluster.local_status(node).votes)).await;
    cluster.converged().await?;
    cluster.agreed()?;
    (0..voters).for_each(|node| observer.check_node(cluster.running(node), &cluster.log_disk(node)));
    let has_seen_a_commit = observer.lock().epochs.values().any(EpochChecker::has_seen_a_commit);
    assert!(voters == 1 || has_seen_a_commit, "the observer has seen no commit");
    cluster.shutdown().await
}

/// Starts a write every few milliseconds. Some are large, and fill a disk.
async fn write(observer: Observer, mut random: Random) {
    for id in 0.. {
        sleep(random.duration(Duration::from_millis(1)..Duration::from_millis(80))).await;
        let name = "n".repeat(if random.happens(50) { 10_000 } else { 10 });
        observer.start_write(Item { id, name }, &mut random);
    }
}
