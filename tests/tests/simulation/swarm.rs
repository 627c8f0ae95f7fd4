//! Random calls during random faults, for many seeds. Afterwards, all guarantees are checked: histories are
//! linearizable, all nodes have the same rounds and states, transactions happened once or not at all as reported,
//! indexes match their records, watches miss no change, and an invite admits one node.
//!
//! ```text
//! seed ─▶ clients (load) ─┐
//!      └▶ faults ─────────┴▶ repair everything ─▶ checks
//! ```
//!
//! It runs in a simulation, so a seed always repeats. A few seeds also run on threads and sockets, where races between threads
//! show. `offline` does the same for eventually consistent records, which the nodes also write while they are cut off.

mod checks;
mod load;
mod offline;

use std::process::Command;
use std::time::Duration;

use netabase::testing::{Cluster, Random, Setup, Simulation, fault};
use netabase::{Result, Role, StoreKind, Tuning};
use netabase_tests::draw_encryption;
use tokio::time::sleep;

use self::load::{Load, NextSchema, SwarmSchema};

/// The maximum number of nodes.
const NODES_MAX: usize = 6;

#[test]
fn all_guarantees_hold_for_every_seed() {
    Simulation::seeds(6).run(simulate);
}

#[tokio::test(flavor = "multi_thread")]
async fn all_guarantees_hold_on_threads_and_sockets() -> Result<()> {
    let _cores = crate::CORES.lock().await;
    let (seed, mut random) = Random::from_environment();
    for setup in [Cluster::start(3), Cluster::start(3), Cluster::start(3).over_sockets()] {
        run(setup.seed(seed), Random::new(random.next_number())).await?;
    }
    Ok(())
}

/// The other process has other addresses, and other keys in the hash maps of the standard library.
#[test]
fn a_seed_has_the_same_trace_in_another_process() {
    const CHILD: &str = "NETABASE_PRINT_TRACES";
    let simulation = Simulation::seeds(1);
    let runs = simulation.runs(simulate).chain(simulation.runs(offline::simulate));
    let runs: Vec<_> = runs.collect();
    let traces: Vec<String> = runs.iter().map(|run| format!("trace {} {:x}", run.seed, run.trace)).collect();
    if std::env::var_os(CHILD).is_some() {
        return println!("\n{}", traces.join("\n"));
    }
    let child = Command::new(std::env::current_exe().expect("the test has a file"))
        .args(["--exact", std::thread::current().name().expect("a test has a name"), "--nocapture"])
        .envs([(CHILD, "1"), ("NETABASE_SEED", &runs[0].seed.to_string())])
        .env("NETABASE_SEEDS", (runs.len() / 2).to_string())
        .output();
    let output = String::from_utf8(child.expect("the test can be started").stdout).expect("it prints text");
    assert_eq!(output.lines().filter(|line| line.starts_with("trace ")).collect::<Vec<_>>(), traces);
    assert!(runs.iter().skip(1).all(|run| run.trace != runs[0].trace), "another run has another trace");
}

async fn simulate(mut random: Random) -> Result<()> {
    draw_encryption(&random);
    run(Cluster::start([1, 3, 3, 3, 3, 5][random.index(6)]), random).await
}

async fn run(setup: Setup<SwarmSchema>, mut random: Random) -> Result<()> {
    let tuning = Tuning::default().request_timeout(Duration::from_secs(1));
    let kind = if random.below(4) == 0 { StoreKind::Memory } else { StoreKind::Redb };
    let mut cluster = setup.tuning(tuning).store(kind).await?;
    let (founders, mut is_upgraded) = (cluster.len(), false);
    let load = Load::start(&cluster, &mut random).await?;
    for _ in 0..2 + random.below(3) {
        load.wait_for_more_calls().await;
        for _ in 0..1 + random.below(3) {
            match random.below(16) {
                0 => add_node(&mut cluster, &mut random).await,
                1 if fault("nodes that start from now on have the next schema") => {
                    cluster.change_schema::<NextSchema>()?;
                    is_upgraded = true;
                }
                1 => {}
                _ => cluster.inject_random_fault(&mut random).await,
            }
            load.update_handles(&cluster);
            wait_between_faults(&mut random).await;
        }
        cluster.repair().await?;
        load.update_handles(&cluster);
    }
    load.wait_for_more_calls().await;
    let done = load.stop().await;
    for node in (0..cluster.len()).filter(|_| is_upgraded) {
        cluster.stop(node).await?;
        cluster.restart(node).await?;
    }
    checks::check(&cluster, founders, &done).await?;
    cluster.shutdown().await
}

/// Adds a learner or a voter. If a fault prevents its start, the repair starts it.
async fn add_node(cluster: &mut Cluster<SwarmSchema>, random: &mut Random) {
    let (inviter, role) = (random.index(cluster.len()), if random.happens(300) { Role::Learner } else { Role::Voter });
    if fault(format_args!("node {inviter} invites a {role:?}"))
        && cluster.len() < NODES_MAX
        && cluster.is_running(inviter)
        && let Ok(node) = cluster.join_later(inviter, role).await
    {
        let _ = cluster.restart(node).await;
    }
}

/// Sleeps for the time between two faults, which is part of the test. An election needs the longer ones.
async fn wait_between_faults(random: &mut Random) {
    let longest = Duration::from_millis([10, 300, 300, 1_500][random.index(4)]);
    sleep(random.duration(Duration::ZERO..longest)).await;
}
