//! What a cluster sends as it grows, and how long it takes to fail over, in a simulation. Also how fast the simulation runs.
//!
//! `cargo bench -p netabase --features testing --bench simulated [-- PART]`, with the parts `speed`, `voters`, `clients` and
//! `devices`.

use std::time::Duration;

use futures::future::try_join_all;
use netabase::prelude::*;
use netabase::testing::{Cluster, Random, Simulation, spawn};
use netabase::{Result, Schema};
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};

const ROUND_TRIPS_MS: [u64; 3] = [1, 50, 200];
const IDLE: Duration = Duration::from_secs(5);
const WRITES: u64 = 20;
const FAILOVERS: usize = 5;

#[derive(Clone, Debug, Serialize, Deserialize, NetabaseSchema)]
struct Order {
    #[netabase(key)]
    id: u64,
    text: String,
}

#[derive(Clone, Debug, Serialize, Deserialize, NetabaseSchema)]
#[netabase(consistency = "eventual")]
struct Memo {
    #[netabase(key)]
    id: u64,
    text: String,
}

fn order(id: u64) -> Order {
    Order { id, text: "x".repeat(100) }
}

fn main() {
    let part = std::env::args().skip(1).find(|argument| !argument.starts_with('-'));
    let is_chosen = |name: &str| part.as_ref().is_none_or(|part| part == name);
    let simulation = Simulation::of_seed(1).time_limit(Duration::from_secs(3_600));
    if is_chosen("speed") {
        for callers in [0, 1, 4] {
            simulation.run(async |random| busy_minute(callers, random).await);
        }
    }
    println!("\n| Cluster | Round trip | Idle, per second | Per write | Write | Failover |");
    for round_trip in ROUND_TRIPS_MS.map(Duration::from_millis) {
        for count in [3, 7, 31].into_iter().filter(|_| is_chosen("voters")) {
            simulation.run(async |_| voters(count, round_trip).await);
        }
        if is_chosen("clients") {
            simulation.run(async |_| clients(1_000, round_trip).await);
        }
        for count in [10, 100, 300].into_iter().filter(|_| is_chosen("devices")) {
            simulation.run(async |_| devices(count, round_trip).await);
        }
    }
}

/// Each caller writes 25 times per second.
async fn busy_minute(callers: usize, mut random: Random) -> Result<()> {
    let cluster = Cluster::<Order>::start(3).await?;
    cluster.delay_messages(Duration::from_millis(1)..Duration::from_millis(3));
    let (began, end) = (std::time::Instant::now(), Instant::now() + Duration::from_secs(60));
    let call = |caller: usize| {
        let (db, mut random) = (cluster.node(caller % 3), Random::new(random.next_number()));
        spawn(async move {
            let mut writes = 0_u64;
            while Instant::now() < end {
                let pause = sleep(random.duration(Duration::ZERO..Duration::from_millis(80)));
                writes += u64::from(db.put_record(order(random.below(1_000))).await.is_ok());
                pause.await;
            }
            writes
        })
    };
    let writes: u64 = futures::future::join_all((0..callers).map(call)).await.into_iter().flatten().sum();
    tokio::time::sleep_until(end).await;
    println!("a minute of three nodes with {writes} writes takes {:.2?}", began.elapsed());
    cluster.shutdown().await
}

async fn voters(count: usize, round_trip: Duration) -> Result<()> {
    let mut cluster = Cluster::<Order>::start(count).await?;
    let leader = cluster.node(cluster.leader().await?);
    let costs = measure(&cluster, round_trip, async |id| leader.put_record(order(id)).await.map(drop)).await?;
    let mut failovers = Vec::new();
    for _ in 0..FAILOVERS {
        let leader = cluster.leader().await?;
        let others: Vec<usize> = (0..count).filter(|node| *node != leader).collect();
        cluster.partition([&others]);
        let began = Instant::now();
        while cluster.node(others[0]).put_record(order(0)).await.is_err() {}
        failovers.push(began.elapsed());
        cluster.heal();
        sleep(Duration::from_secs(5)).await;
    }
    failovers.sort_unstable();
    println!("| {count} voters | {costs} | {} ms |", failovers[FAILOVERS / 2].as_millis());
    cluster.shutdown().await
}

async fn clients(count: usize, round_trip: Duration) -> Result<()> {
    let cluster = Cluster::<Order>::start(3).await?;
    let mut clients = Vec::new();
    for id in 0..count {
        clients.push(cluster.client().await?);
        clients[id].put_record(order(id as u64)).await?;
    }
    let write = async |id| clients[id as usize].put_record(order(id)).await.map(drop);
    println!("| 3 voters, {count} clients | {} | |", measure(&cluster, round_trip, write).await?);
    Ok(())
}

/// A write ends when all devices show it.
async fn devices(count: usize, round_trip: Duration) -> Result<()> {
    let (cluster, directory) = (Cluster::<Memo>::start(3).await?, tempfile::tempdir().expect("a temporary directory"));
    let mut devices = Vec::new();
    for id in 0..count {
        devices.push(cluster.client_with_copy(&directory.path().join(id.to_string())).await?);
    }
    let write = async |id| {
        devices[id as usize % count].put_record(Memo { id, text: order(id).text }).await?;
        for device in &devices {
            while device.get_record::<Memo>(id).await?.is_none() {
                sleep(Duration::from_millis(1)).await;
            }
        }
        Ok(())
    };
    println!("| 3 voters, {count} devices | {} | |", measure(&cluster, round_trip, write).await?);
    try_join_all(devices.into_iter().map(Netabase::shutdown)).await.map(drop)
}

/// Returns the cells for the round trip, the idle traffic, the further traffic of one write, and its time.
async fn measure<S: Schema>(
    cluster: &Cluster<S>,
    round_trip: Duration,
    write: impl AsyncFn(u64) -> Result<()>,
) -> Result<String> {
    let traffic = || cluster.traffic().map_or([0.0; 2], |sent| [sent.messages as f64, sent.bytes as f64]);
    let since = |before: [f64; 2]| [0, 1].map(|column| traffic()[column] - before[column]);
    // The network delays only requests.
    cluster.delay_messages(round_trip..round_trip);
    // A write right after the sudden delay can fail with `NoQuorum`.
    sleep(IDLE).await;
    write(0).await?;
    sleep(IDLE).await;
    let before = traffic();
    sleep(IDLE).await;
    let idle = since(before).map(|sum| sum / IDLE.as_secs_f64());
    let (before, began) = (traffic(), Instant::now());
    for id in 1..=WRITES {
        write(id).await?;
    }
    let (busy, took) = (since(before), began.elapsed());
    let [messages, bytes] = [0, 1].map(|column| (busy[column] - idle[column] * took.as_secs_f64()) / WRITES as f64);
    Ok(format!(
        "{} ms | {:.0} messages, {:.1} KB | {messages:.1} messages, {:.1} KB | {} ms",
        round_trip.as_millis(),
        idle[0],
        idle[1] / 1e3,
        bytes / 1e3,
        took.as_millis() / u128::from(WRITES)
    ))
}
