//! Strangers occupy a node of a cluster whose members find each other through the DHT: with thousands of connections to its
//! two ports, with floods of records, and with lies about other nodes. Needs no root.
//!
//! The test checks the memory of the node, and that writes continue. It only prints the speed of the writes, and the CPU time.

mod attack;

use std::time::{Duration, Instant};

use netabase_tests::{Host, Processes, TestError};

use self::attack::{HostileMachine, Victim};
use super::{binary, failed};

/// The connections that the strangers keep open or open again, to each of the two ports.
const CONNECTIONS: &str = "NETABASE_HOSTILE_CONNECTIONS";
const CONNECTIONS_DEFAULT: usize = 500;
/// How often each of them is opened before the attack ends, on average.
const TURNS: usize = 3;
const WRITES_MIN: u64 = 200;
const WRITE_TIMEOUT: Duration = Duration::from_secs(30);
/// How much more memory the node may use. Strangers may open 96 connections to its DHT port, and bring 1 MiB on each of them.
/// The handshakes in the main network and the stored records take less than 16 MiB.
const MEMORY_INCREASE_MAX: u64 = (96 + 16) << 20;

/// Writes notes one after the other, from this id on, while `must_continue` returns true. Returns the latencies in order.
fn write(cluster: &mut Processes, first: u64, must_continue: impl Fn(u64) -> bool) -> Result<Vec<Duration>, TestError> {
    let mut latencies = Vec::new();
    for id in first.. {
        if !must_continue(id - first) {
            break;
        }
        let start = Instant::now();
        loop {
            let answer = cluster.ask(0, &format!("put {id}"))?;
            if answer == "ok" {
                break;
            }
            if start.elapsed() > WRITE_TIMEOUT {
                return Err(failed(format!("no write succeeds: {answer}")));
            }
        }
        latencies.push(start.elapsed());
    }
    latencies.sort_unstable();
    Ok(latencies)
}

/// Returns the median, the 99th percentile and the maximum.
fn summary(latencies: &[Duration]) -> String {
    let at = |percent: usize| latencies[(latencies.len() - 1) * percent / 100];
    format!("{:.1?}, p99 {:.1?}, at most {:.1?}", at(50), at(99), at(100))
}

#[test]
#[ignore = "takes long: `.ci/long` runs it"]
fn strangers_cost_a_node_bounded_memory_and_stop_no_writes() -> Result<(), TestError> {
    let connections = std::env::var(CONNECTIONS).ok().and_then(|count| count.parse().ok());
    let connections = connections.unwrap_or(CONNECTIONS_DEFAULT);
    let dir = tempfile::tempdir().map_err(failed)?;
    let mut cluster = Processes::start_on(binary(), dir.path(), vec![Host::only_dht(None)?])?;
    let address = cluster.ask(0, "dht")?;
    for _ in 0..2 {
        cluster.join_on(0, Host::only_dht(Some(&address))?)?;
    }
    let before = write(&mut cluster, 0, |written| written < WRITES_MIN)?;

    let victim = Victim::new(cluster.address(0), &address)?;
    let (memory, start) = (cluster.memory_peak(0)?, Instant::now());
    let cpu = [cluster.cpu_time(0, "netabase-dht")?, cluster.cpu_time(0, "")?];
    let liars = HostileMachine::lie(&victim)?;
    let flood = HostileMachine::flood(&victim, connections)?;
    let during =
        write(&mut cluster, 1 << 20, |written| written < WRITES_MIN || flood.opened() < TURNS * 2 * connections)?;
    let (opened, seconds) = (flood.opened(), start.elapsed().as_secs_f64());
    let memory_peak = cluster.memory_peak(0)?;
    // A thread that has ended in the meantime no longer counts.
    let dht = cluster.cpu_time(0, "netabase-dht")?.saturating_sub(cpu[0]);
    let others = cluster.cpu_time(0, "")?.saturating_sub(cpu[1] + dht);
    let attacker = flood.stop()?;
    println!(
        "{opened} connections in {seconds:.1} s; memory {} -> {} MiB; one write takes {} -> {}; \
         CPU time: DHT {dht:.1?}, the rest of the node {others:.1?}, strangers {attacker:.1?}; {}",
        memory >> 20,
        memory_peak >> 20,
        summary(&before),
        summary(&during),
        cluster.ask(0, "refused")?,
    );
    assert!(memory_peak < memory + MEMORY_INCREASE_MAX, "the memory grew from {memory} to {memory_peak} bytes");

    // The address in the invite is useless, and the liars still answer.
    let start = Instant::now();
    cluster.join_on(0, Host::only_dht(Some(&address))?)?;
    println!("afterwards, a new node has joined after {:.1?}", start.elapsed());
    cluster.wait_for_same_hash()?;
    liars.stop()?;
    assert_eq!(cluster.panics(), [""; 0]);
    Ok(())
}
