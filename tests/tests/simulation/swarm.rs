//! Random calls during random faults, for many seeds. Afterwards, all guarantees are checked: histories are
//! linearizable, all nodes have the same rounds and states, transactions happened once or not at all as reported,
//! indexes match their records, watches miss no change, and an invite admits one node.
//!
//! ```text
//! seed ─▶ clients (load) ─┐
//!      └▶ faults ─────────┴▶ repair everything ─▶ checks
//! ```
//!
//! The seed determines the faults, their order and their nodes; the calls of the clients; which messages the network
//! loses, delays, duplicates and reorders; and which unsynced writes survive a power cut. It does not determine how
//! threads are scheduled, and so not the exact time of a fault. A seed that failed once often fails again, but not
//! always. Such seeds are in `REGRESSION_SEEDS` and run each time.
//!
//! `offline` does the same for eventually consistent records, which the nodes also write while they are cut off.
//!
//! `NETABASE_SEED` sets the first seed. `NETABASE_SWARM_SEEDS` (14) sets the number of seeds.

mod checks;
mod faults;
mod load;
mod offline;

use std::time::Duration;

use netabase::testing::{Cluster, Random};
use netabase::{StoreKind, Tuning};
use tokio::task::JoinSet;

use self::load::{Load, SwarmSchema};

const NODES: usize = 3;
/// The number of seeds that run in parallel. Most of the time they only wait.
const PARALLEL_SEEDS: u64 = 4;
/// Seeds that have found a bug.
const REGRESSION_SEEDS: &[u64] = &[21_756, 2_081_798_069];

#[tokio::test(flavor = "multi_thread")]
async fn all_guarantees_hold_for_every_seed() {
    let _cores = crate::CORES.lock().await;
    let seeds = std::env::var("NETABASE_SWARM_SEEDS").ok().and_then(|seeds| seeds.parse().ok()).unwrap_or(14);
    let (first, _) = Random::from_environment();
    let mut runs = JoinSet::new();
    let mut totals = [0; 3];
    for seed in REGRESSION_SEEDS.iter().copied().chain((0..seeds).map(|n| first.wrapping_add(n))) {
        if runs.len() as u64 >= PARALLEL_SEEDS {
            add(
                &mut totals,
                runs.join_next().await.expect("there are running seeds").expect("a seed failed: see the output above"),
            );
        }
        runs.spawn(async move {
            let summary = run(seed).await;
            println!("seed {seed}: {summary}");
            summary
        });
    }
    while let Some(ended) = runs.join_next().await {
        add(&mut totals, ended.expect("a seed failed: see the output above"));
    }
    let [calls, ticks, unknown] = totals;
    println!(
        "{} seeds from {first} on: {calls} calls and {ticks} transactions, {unknown} of them unknown; no violations",
        REGRESSION_SEEDS.len() as u64 + seeds
    );
}

/// The summary of one seed.
struct SeedSummary {
    calls: usize,
    ticks: usize,
    unknown: usize,
    faults: Vec<&'static str>,
}

impl std::fmt::Display for SeedSummary {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} calls, {} ticks, {} unknown; {}", self.calls, self.ticks, self.unknown, self.faults.join(", "))
    }
}

fn add(totals: &mut [usize; 3], summary: SeedSummary) {
    for (total, more) in totals.iter_mut().zip([summary.calls, summary.ticks, summary.unknown]) {
        *total += more;
    }
}

async fn run(seed: u64) -> SeedSummary {
    let mut random = Random::new(seed);
    let tuning = Tuning::default().request_timeout(Duration::from_secs(1));
    let kind = if random.below(4) == 0 { StoreKind::Memory } else { StoreKind::Redb };
    let mut cluster =
        Cluster::<SwarmSchema>::start(NODES).seed(seed).tuning(tuning).store(kind).await.expect("the cluster starts");
    let load = Load::start(&cluster, &mut random).await;
    let mut faults = Vec::new();
    for _ in 0..2 + random.below(3) {
        load.wait_for_more_calls(seed).await;
        faults.extend(faults::inject_fault(&mut cluster, &mut random, true).await);
        sleep_random(&mut random, 30, 300).await;
        if random.below(3) == 0 {
            // A second fault during the first one.
            faults.extend(faults::inject_fault(&mut cluster, &mut random, false).await);
            sleep_random(&mut random, 0, 200).await;
        }
        faults::repair(&mut cluster).await.unwrap_or_else(|error| panic!("seed {seed}, {faults:?}: {error}"));
        load.update_handles(&cluster);
    }
    load.wait_for_more_calls(seed).await;
    let done = load.stop().await;
    let what = format!("seed {seed}, {kind:?}, {}", faults.join(", "));
    checks::check(&cluster, &done, &what).await.unwrap_or_else(|error| panic!("{what}: {error}"));
    cluster.shutdown().await.unwrap_or_else(|error| panic!("{what}: {error}"));
    let unknown = done.unknown();
    SeedSummary { calls: done.calls.len(), ticks: done.ticks.len(), unknown, faults }
}

/// Sleeps for the time between two faults, which is part of the test.
async fn sleep_random(random: &mut Random, from: u64, more: u64) {
    tokio::time::sleep(Duration::from_millis(from + random.below(more))).await;
}
