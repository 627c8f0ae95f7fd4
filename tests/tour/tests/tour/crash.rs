//! All three nodes are killed at random times while they write, and restarted. No acknowledged write is lost, and all
//! nodes have the same state after each round.
//!
//! `NETABASE_CRASH_ROUNDS` (5) sets the number of rounds. `NETABASE_SEED` repeats a run.

use std::path::Path;
use std::time::Duration;

use netabase_tests::{Processes, Random, TestError};

const NODES: usize = 3;
const CALLERS: u64 = 8;

#[test]
fn acknowledged_writes_survive_the_death_of_all_nodes() -> Result<(), TestError> {
    let rounds = std::env::var("NETABASE_CRASH_ROUNDS").ok().and_then(|rounds| rounds.parse().ok()).unwrap_or(5);
    let (seed, mut random) = Random::from_environment();
    let dir = tempfile::tempdir().map_err(|error| TestError(error.to_string()))?;
    let mut cluster = Processes::start(Path::new(env!("CARGO_BIN_EXE_netabase-tour-node")), dir.path(), NODES)?;
    for round in 0..rounds {
        run(&mut cluster, &mut random, round)
            .map_err(|error| TestError(format!("seed {seed}, round {round}: {error}")))?;
    }
    println!("{rounds} rounds, {} writes acknowledged, none missing (seed {seed})", cluster.acknowledged().len());
    Ok(())
}

fn run(cluster: &mut Processes, random: &mut Random, round: u64) -> Result<(), TestError> {
    for node in 0..NODES {
        // Each node gets its own range of ids in each round.
        let first = (round * NODES as u64 + node as u64 + 1) << 32;
        cluster.send(node, &format!("write {first} {CALLERS}"))?;
    }
    cluster.wait_for_writes(50)?;
    pause(random.below(400));
    let order = random.below(NODES as u64) as usize;
    for node in 0..NODES {
        cluster.kill((order + node) % NODES)?;
        pause(random.below(3));
    }
    // In every fifth round, the nodes are killed again while they recover.
    if round % 5 == 4 {
        for node in 0..NODES {
            cluster.launch(node)?;
        }
        pause(random.below(300));
        for node in 0..NODES {
            cluster.kill(node)?;
        }
    }
    for node in 0..NODES {
        cluster.restart(node)?;
    }
    let probe = cluster.ask(random.below(NODES as u64) as usize, &format!("put {}", (1_u64 << 62) + round))?;
    if probe != "ok" {
        return Err(TestError(format!("a write after the restart: {probe}")));
    }
    cluster.wait_for_same_hash()?;
    let acknowledged = cluster.acknowledged();
    let ids: String = acknowledged.iter().map(|id| format!("{id}\n")).collect();
    let file = cluster.dir(0).join("acknowledged");
    std::fs::write(&file, ids).map_err(|error| TestError(error.to_string()))?;
    for node in 0..NODES {
        let missing = cluster.ask(node, &format!("check {}", file.display()))?;
        if missing != "0" {
            return Err(TestError(format!(
                "{missing} of {} acknowledged writes are missing on node {node}",
                acknowledged.len()
            )));
        }
    }
    Ok(())
}

/// Sleeps for the time between two faults, which is part of the test.
#[expect(clippy::disallowed_methods, reason = "tests kills at random times")]
fn pause(milliseconds: u64) {
    std::thread::sleep(Duration::from_millis(milliseconds));
}
