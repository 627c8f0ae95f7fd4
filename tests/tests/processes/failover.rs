//! Writes continue after the leader was killed or shut down, and a busy leader keeps its role.
//!
//! The tests print how long the writes are interrupted, but do not check it.
//! - `NETABASE_FAILOVER_TURNS` (3): how often the leader stops.
//! - `NETABASE_FAILOVER_LOAD_S` (4): for how many seconds all nodes write as fast as possible.
//! - `NETABASE_YOUNG_CLUSTERS` (4): the number of clusters that lose their leader within seconds of their start.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use netabase::Netabase;
use netabase::testing::{Cluster, Random};
use netabase_tests::{Host, Note, Processes, TestError};
use tokio::task::JoinSet;

const NODES: usize = 3;
const CALLERS: usize = 64;
/// The writes after which the first election of a cluster is over.
const FIRST_WRITES: usize = 500;

fn setting(name: &str, default: u64) -> u64 {
    std::env::var(name).ok().and_then(|value| value.parse().ok()).unwrap_or(default)
}

/// Stops the leader several times with `leave`, and prints how long the first write after it took.
fn measure_failovers(
    what: &str,
    mut leave: impl FnMut(&mut Processes, usize) -> Result<(), TestError>,
) -> Result<(), TestError> {
    let measure_failovers = setting("NETABASE_FAILOVER_TURNS", 3);
    let dir = tempfile::tempdir().map_err(|error| TestError(error.to_string()))?;
    let mut cluster = Processes::start(Path::new(env!("CARGO_BIN_EXE_netabase-test-node")), dir.path(), NODES)?;
    let mut stalls = Vec::new();
    for turn in 0..measure_failovers {
        let leader = cluster.leader()?;
        let survivor = (leader + 1) % NODES;
        let before = cluster.ask(survivor, &format!("put {}", turn * 2))?;
        assert_eq!(before, "ok", "a write before the leader stops");
        leave(&mut cluster, leader)?;
        let left = Instant::now();
        let after = cluster.ask(survivor, &format!("put {}", turn * 2 + 1))?;
        stalls.push(left.elapsed());
        assert_eq!(after, "ok", "a write that waits for the next leader succeeds");
        cluster.ended(leader)?;
        cluster.restart(leader)?;
        cluster.wait_for_same_hash()?;
    }
    stalls.sort_unstable();
    let at = |part: usize| stalls.get(stalls.len() * part / 100).copied().unwrap_or(Duration::ZERO);
    println!(
        "{what}, {measure_failovers} turns: p50 {:?}, p90 {:?}, p99 {:?}, max {:?}",
        at(50),
        at(90),
        at(99),
        stalls.last()
    );
    Ok(())
}

#[test]
fn writes_continue_after_the_leader_was_killed() -> Result<(), TestError> {
    measure_failovers("killed", |cluster, leader| cluster.kill(leader))
}

#[test]
fn writes_continue_after_the_leader_was_shut_down() -> Result<(), TestError> {
    measure_failovers("stopped", |cluster, leader| cluster.stop(leader))
}

/// Other programs can keep a leader from running for longer than the default election timeout, and an election is then right.
/// With this timeout, only a leader that sends no heartbeats during writes loses its role.
#[test]
fn a_busy_leader_keeps_its_role() -> Result<(), TestError> {
    let patient = |host: Host| host.heartbeat(Duration::from_millis(50), Duration::from_secs(2));
    write_without_an_election(Host::on_loopback(NODES)?.into_iter().map(patient).collect())
}

#[test]
#[ignore = "depends on real time: `.ci/long` runs it alone"]
fn a_busy_leader_keeps_its_role_with_the_default_timeout() -> Result<(), TestError> {
    write_without_an_election(Host::on_loopback(NODES)?)
}

/// All nodes write as fast as possible, so that the machine is overloaded. There must be no election.
fn write_without_an_election(hosts: Vec<Host>) -> Result<(), TestError> {
    let dir = tempfile::tempdir().map_err(|error| TestError(error.to_string()))?;
    let mut cluster = Processes::start_on(Path::new(env!("CARGO_BIN_EXE_netabase-test-node")), dir.path(), hosts)?;
    for node in 0..NODES {
        cluster.send(node, &format!("write {} {CALLERS}", node * 1_000_000_000))?;
    }
    // Two nodes may campaign in the first election, and each may win for some milliseconds. The writes after it show
    // that it is over.
    cluster.wait_for_writes(FIRST_WRITES)?;
    let leader = cluster.leader()?;
    for node in 0..NODES {
        cluster.ask(node, "changes")?;
    }
    let load = Duration::from_secs(setting("NETABASE_FAILOVER_LOAD_S", 4));
    let end = Instant::now() + load;
    while Instant::now() < end {
        cluster.leader()?;
    }
    let mut changes = 0;
    for node in 0..NODES {
        cluster.ask(node, "pause")?;
        changes += cluster.ask(node, "changes")?.parse::<u64>().unwrap_or(u64::MAX);
    }
    println!("{load:?} of writing: {} writes, {changes} leader changes", cluster.acknowledged().len());
    assert_eq!((cluster.leader()?, changes), (leader, 0));
    cluster.wait_for_same_hash()?;
    Ok(())
}

/// The number of clusters that run in parallel.
const PARALLEL_CLUSTERS: usize = 4;
/// The leader is disconnected at a random time within `YOUNG` after the start. The others then write for `AFTERWARDS`.
const YOUNG: Duration = Duration::from_secs(5);
const AFTERWARDS: Duration = Duration::from_secs(4);

/// Regression test: a new leader was elected after 0.3 s, but some writes took 3.6 s, because the node waited for rows
/// that it had requested only from the old leader.
#[tokio::test(flavor = "multi_thread")]
async fn a_young_cluster_continues_without_its_leader() -> netabase::Result<()> {
    let seeds = setting("NETABASE_YOUNG_CLUSTERS", 4);
    let (mut running, mut stalls) = (JoinSet::new(), Vec::new());
    for seed in 0..seeds {
        running.spawn(async move { (stall_of_a_young_cluster(seed).await, seed) });
        while running.len() >= PARALLEL_CLUSTERS || (seed + 1 == seeds && !running.is_empty()) {
            let Some(ended) = running.join_next().await else { break };
            let (stall, seed) = ended.expect("the cluster does not panic");
            stalls.push((stall?, seed));
        }
    }
    stalls.sort_unstable();
    println!(
        "{seeds} clusters: the longest write took {:?} at the median, {:?} at most",
        stalls[stalls.len() / 2],
        stalls.last()
    );
    Ok(())
}

async fn stall_of_a_young_cluster(seed: u64) -> netabase::Result<Duration> {
    let mut cluster = Cluster::<Note>::start(NODES).seed(seed).over_sockets().await?;
    let (began, stop) = (Instant::now(), Arc::new(AtomicBool::new(false)));
    let mut writers: Vec<_> =
        (0..NODES).map(|node| tokio::spawn(longest_write(cluster.node(node), node, Arc::clone(&stop)))).collect();
    let at = YOUNG.mul_f64(Random::new(seed).index(1_000) as f64 / 1_000.0);
    tokio::time::sleep(at.saturating_sub(began.elapsed())).await;
    let leader = cluster.leader().await?;
    let others: Vec<usize> = (0..NODES).filter(|node| *node != leader).collect();
    cluster.partition([&[leader], &others]);
    tokio::time::sleep(AFTERWARDS).await;
    stop.store(true, Ordering::Relaxed);
    writers.remove(leader).abort();
    let mut longest = Duration::ZERO;
    for writer in writers {
        longest = longest.max(writer.await.expect("the writer does not panic"));
    }
    cluster.heal();
    cluster.converged().await?;
    cluster.shutdown().await?;
    Ok(longest)
}

/// Writes one note after the other, and retries each until it succeeds. Returns the longest time for one note, without
/// the first.
async fn longest_write(db: Netabase<Note>, node: usize, stop: Arc<AtomicBool>) -> Duration {
    let mut longest = Duration::ZERO;
    for id in (node as u64..).step_by(NODES) {
        let began = Instant::now();
        while db.put_record(Note::of(id)).await.is_err() {}
        if id >= NODES as u64 {
            longest = longest.max(began.elapsed());
        }
        if stop.load(Ordering::Relaxed) {
            break;
        }
    }
    longest
}
