//! Three processes go through the five releases of `netabase_tests::chain` under load. No call fails, or gets a wrong answer.
//!
//! `NETABASE_CHAIN_RECORDS` (1,000) sets the number of records. `NETABASE_SEED` repeats the order of the restarts.

use std::path::Path;
use std::time::{Duration, Instant};

use netabase_tests::chain::LAST_RELEASE;
use netabase_tests::{Processes, Random, TestError};

const NODES: usize = 3;
const RECORDS_PER_FILL: u64 = 250;
const IDS_PER_WRITER: u64 = 1 << 32;
const UPGRADE_TIMEOUT: Duration = Duration::from_secs(600);

#[test]
#[ignore = "takes long: `.ci/long` runs it"]
fn no_call_fails_during_five_releases() -> Result<(), TestError> {
    let records = std::env::var("NETABASE_CHAIN_RECORDS").ok().and_then(|it| it.parse().ok()).unwrap_or(1_000);
    let (seed, random) = Random::from_environment();
    println!("{records} records, seed {seed}");

    let dir = tempfile::tempdir().map_err(|error| TestError(error.to_string()))?;
    let mut cluster = Processes::start(Path::new(env!("CARGO_BIN_EXE_netabase-chain-node")), dir.path(), NODES)?;
    for first in (0..records).step_by(RECORDS_PER_FILL as usize) {
        cluster.ask(0, &format!("fill {first} {}", RECORDS_PER_FILL.min(records - first)))?;
    }

    let mut load = Load { cluster, random, records, first_id: 0 };
    (0..NODES).try_for_each(|node| load.write(node))?;
    (2..=LAST_RELEASE).try_for_each(|release| load.roll_out(release))?;

    let mut cluster = load.cluster;
    (0..NODES).try_for_each(|node| cluster.ask(node, "pause").map(drop))?;
    cluster.ask(0, &format!("count {}", records + cluster.acknowledged_count() as u64))?;
    cluster.wait_for_same_hash()?;
    assert_eq!(cluster.panics(), [""; 0]);
    Ok(())
}

struct Load {
    cluster: Processes,
    random: Random,
    records: u64,
    /// The first id of the writer that was started last.
    first_id: u64,
}

impl Load {
    fn write(&mut self, node: usize) -> Result<(), TestError> {
        self.first_id += IDS_PER_WRITER;
        self.cluster.send(node, &format!("write {} {} {}", self.first_id, self.records, self.random.next_number()))?;
        let progress = self.cluster.wait_for_writes_of(self.first_id.., 3);
        // If a call has failed, the next answer of its node has the error.
        self.cluster.ask(node, "oldest").and(progress)
    }

    fn install(&mut self, node: usize, release: u8) -> Result<(), TestError> {
        self.cluster.ask(node, "pause")?;
        self.cluster.stop(node)?;
        self.cluster.ended(node)?;
        self.cluster.set_version(node, release);
        self.cluster.restart(node)?;
        self.write(node)
    }

    /// One node returns to the old program during the trial.
    #[expect(clippy::disallowed_methods, reason = "polls other processes, with a deadline")]
    fn roll_out(&mut self, release: u8) -> Result<(), TestError> {
        let start = Instant::now();
        let first = self.random.index(NODES);
        (first..NODES).chain(0..first).try_for_each(|node| self.install(node, release))?;
        self.install(first, release - 1)?;
        self.install(first, release)?;

        self.cluster.send(0, "finish")?;
        for node in 0..NODES {
            while self.cluster.ask(node, "oldest")? != release.to_string() {
                assert!(start.elapsed() < UPGRADE_TIMEOUT, "node {node} has not finished release {release}");
                std::thread::sleep(Duration::from_millis(100));
            }
        }
        println!(
            "release {release} took {:.1?}; so far {} rounds of calls, longest stall {:.1?}",
            start.elapsed(),
            self.cluster.acknowledged_count(),
            self.cluster.longest_stall()
        );
        Ok(())
    }
}
