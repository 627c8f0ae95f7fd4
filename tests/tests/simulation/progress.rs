//! Slow is not dead: while links and disks can carry the work, it gets done.
//!
//! Each seed draws conditions that are never repaired. Under them, a cluster is founded, imports records next to small writes, loses
//! its leader, adds a node, and takes back a member that was away. Other files take half of each disk. No call may fail while a
//! majority runs, and the bytes sent must stay in proportion to those written.

mod absence;
mod cases;
mod conditions;
mod slow_stores;
mod small_disks;

use std::cell::Cell;
use std::time::Duration;

use futures::future::try_join_all;
use netabase::prelude::*;
use netabase::testing::{Cluster, Random, Simulation, Unsynced, note};
use netabase::{Error, Result, Tuning};
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};

use self::absence::Absence;
use self::conditions::{Conditions, Outage};

/// The bytes of the heartbeats and probes of one node in a second, with room for the small writes.
const IDLE_BYTES_PER_SECOND: u64 = 6_000;
const MIB: u64 = 1 << 20;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
struct Parcel {
    #[netabase(key)]
    id: u64,
    #[serde(with = "serde_bytes")]
    content: Vec<u8>,
}

/// Returns a record that no compression shortens.
fn parcel(id: u64, bytes: usize) -> Parcel {
    let words =
        std::iter::successors(Some(id), |word| Some((word ^ word >> 29).wrapping_mul(0x9e37_79b9_7f4a_7c15) ^ 1));
    let mut content = Vec::with_capacity(bytes);
    words.take(bytes / 8).for_each(|word| content.extend_from_slice(&word.to_le_bytes()));
    Parcel { id, content }
}

/// Returns a record of 60 kB that takes space on disks, but little time on a narrow link.
fn bulky_parcel(id: u64) -> Parcel {
    Parcel { id, content: parcel(id, 200).content.repeat(300) }
}

fn running(cluster: &Cluster<Parcel>) -> Vec<usize> {
    (0..cluster.len()).filter(|node| cluster.is_running(*node)).collect()
}

fn sent_bytes(cluster: &Cluster<Parcel>) -> u64 {
    cluster.traffic().expect("the cluster runs in memory").bytes
}

#[test]
fn a_slow_cluster_makes_progress_for_every_seed() {
    Simulation::seeds(2).time_limit(Duration::from_secs(1_800)).run(make_progress);
}

/// Regression test: a distant follower lacked the admission of a new client, and refused it for good.
#[test]
fn a_client_connects_to_a_distant_cluster() {
    Simulation::of_seed(578).time_limit(Duration::from_secs(1_800)).run(async |mut random| {
        // Any further draw would give this seed another importer.
        let conditions = Conditions::draw(&mut random);
        let mut cluster = found(&conditions, Tuning::default()).await?;
        work(&mut cluster, &conditions, &mut random).await
    });
}

async fn make_progress(mut random: Random) -> Result<()> {
    let conditions = Conditions::draw(&mut random);
    let absence = Absence::draw(&mut random);
    note(format_args!("{conditions:?} {absence:?}"));

    let mut cluster = found(&conditions, absence.tuning()).await?;
    work(&mut cluster, &conditions, &mut random).await?;
    absence.leave_and_return(&mut cluster, &conditions).await
}

async fn work(cluster: &mut Cluster<Parcel>, conditions: &Conditions, random: &mut Random) -> Result<()> {
    let records = import(cluster, conditions, random).await?;
    lose_leader(cluster, conditions).await?;
    add_node(cluster, conditions).await?;

    for node in running(cluster) {
        let db = cluster.node(node);
        db.caught_up().await?;
        for record in &records {
            assert!(db.get_record::<Parcel>(record.id).await?.as_ref() == Some(record), "node {node}");
        }
    }
    Ok(())
}

async fn found(conditions: &Conditions, tuning: Tuning) -> Result<Cluster<Parcel>> {
    // The machines must exist before they can be slow. So the first cluster is wiped, and they found another one.
    let mut cluster = Cluster::start(conditions.voters).tuning(tuning).await?;
    let founders = running(&cluster);
    cluster.crash_all(Unsynced::Lost).await;
    for &founder in &founders {
        cluster.lose_directory(founder);
        conditions.slow_down(&cluster, founder);
    }
    cluster.restart_together(&founders).await?;

    conditions.begin_outage(&mut cluster).await;
    write_everywhere(&cluster, conditions).await?;
    Ok(cluster)
}

/// Writes and reads on each node. One that is cut off from the leader has to retry until the leadership has moved.
async fn write_everywhere(cluster: &Cluster<Parcel>, conditions: &Conditions) -> Result<()> {
    let deadline = Instant::now() + Duration::from_secs(20) + 40 * conditions.step();
    let write = async |node: usize| {
        let db = cluster.node(node);
        while let Err(error) = write_and_read(&db).await {
            assert!(conditions.is_cut_off(node) && Instant::now() < deadline, "node {node}: {error}");
            sleep(Duration::from_millis(200)).await;
        }
        Ok(())
    };
    try_join_all(running(cluster).into_iter().map(write)).await.map(drop)
}

async fn write_and_read(db: &Netabase<Parcel>) -> Result<()> {
    db.put_record(parcel(0, 16)).await?;
    assert!(db.linearizable().get_record::<Parcel>(0).await?.is_some());
    Ok(())
}

/// Imports through a node or a client, while each node keeps writing and reading. Returns the records.
async fn import(cluster: &Cluster<Parcel>, conditions: &Conditions, random: &mut Random) -> Result<Vec<Parcel>> {
    let nodes = running(cluster);
    let (count, record_bytes) = [(1, 900_000), (20, 50_000), (300, 3_000)][random.index(3)];
    let records = Vec::from_iter((1..=count).map(|id| parcel(id, record_bytes)));
    let source = nodes.get(random.index(nodes.len() + 1));
    let importer = if let Some(node) = source { cluster.node(*node) } else { cluster.client().await? };
    note(format_args!("{count} records are imported at node {source:?}"));

    let leader = cluster.leader().await?;
    let sent_before = sent_bytes(cluster);
    let began = Instant::now();
    let is_done = Cell::new(false);
    let bulk = async { importer.put_records(records.clone()).await.map(|_| is_done.set(true)) };
    let small = async |node: &usize| {
        while !is_done.get() {
            write_and_read(&cluster.node(*node)).await?;
            sleep(Duration::from_millis(500)).await;
        }
        Ok(())
    };
    let read = async |node: &usize| {
        while !is_done.get() {
            assert!(cluster.node(*node).get_record::<Parcel>(0).await?.is_some());
            sleep(Duration::from_millis(500)).await;
        }
        Ok(())
    };
    futures::try_join!(bulk, try_join_all(nodes.iter().map(small)), try_join_all(nodes.iter().map(read)))?;

    // A record goes from a client to its member, from there to the leader, and then to each other node.
    let hops = nodes.len() - 1 + source.map_or(2, |node| usize::from(*node != leader));
    let needed = count * (record_bytes * hops) as u64;
    let idle = IDLE_BYTES_PER_SECOND * conditions.voters as u64 * (began.elapsed().as_secs() + 1);
    // A new leader gets the commands without an outcome again.
    let allowed = if cluster.leader().await? == leader { needed * 12 / 10 } else { 3 * needed };
    let sent = sent_bytes(cluster) - sent_before;
    assert!(sent < allowed + idle, "{sent} bytes were sent for {needed} in {:?}", began.elapsed());
    Ok(records)
}

/// Cuts the power of the leader during a bulk write, and starts it again.
async fn lose_leader(cluster: &mut Cluster<Parcel>, conditions: &Conditions) -> Result<()> {
    let leader = cluster.leader().await?;
    let writer = running(cluster).into_iter().rfind(|node| *node != leader).expect("a follower runs");
    let keeps_majority = conditions.voters > 3 || conditions.outage == Outage::None;

    let db = cluster.node(writer);
    let bulk = db.put_records((1_000..1_040).map(|id| parcel(id, 5_000))).into_future();
    let crash = async {
        sleep(conditions.step()).await;
        cluster.crash(leader).await;
    };
    let (written, ()) = futures::join!(bulk, crash);
    if keeps_majority {
        assert!(written.is_ok() || conditions.is_cut_off(writer), "{written:?}");
        write_everywhere(cluster, conditions).await?;
    }

    cluster.restart(leader).await?;
    cluster.node(leader).caught_up().await?;
    write_everywhere(cluster, conditions).await
}

async fn add_node(cluster: &mut Cluster<Parcel>, conditions: &Conditions) -> Result<()> {
    let node = cluster.join_later(cluster.leader().await?, Role::Voter).await?;
    conditions.slow_down(cluster, node);
    cluster.restart(node).await?;
    while cluster.node(node).status().await?.role != Role::Voter {
        sleep(Duration::from_millis(500)).await;
    }
    write_everywhere(cluster, conditions).await
}
