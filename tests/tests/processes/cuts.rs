//! Measures how soon a node answers linearizable reads after it was disconnected for a while. The kernel retries lost
//! packets at growing intervals, so the old connections stay unusable for as long again. The node must replace them.
//!
//! `NETABASE_CUTS` (1) sets the number of cuts. `NETABASE_SEED` determines which node is disconnected.
#![cfg(target_os = "linux")]

use std::path::Path;
use std::time::{Duration, Instant};

use netabase_tests::net::{Net, Transport};
use netabase_tests::{Processes, Random, TestError};

const NODES: usize = 3;
/// How long a node is disconnected.
const CUT: Duration = Duration::from_secs(10);

#[test]
#[ignore = "needs root and iproute2: `.ci/run` runs it"]
#[expect(clippy::disallowed_methods, reason = "tests how long a node is disconnected")]
fn a_disconnected_node_recovers_soon() -> Result<(), TestError> {
    let cuts = std::env::var("NETABASE_CUTS").ok().and_then(|cuts| cuts.parse().ok()).unwrap_or(1);
    let (seed, mut random) = Random::from_environment();
    let dir = tempfile::tempdir().map_err(|error| TestError(error.to_string()))?;
    let mut net = Net::new(seed)?;
    let mut hosts = Vec::new();
    for _ in 0..NODES {
        let host = net.add()?;
        hosts.push(net.host(host, Transport::Tcp));
    }
    let mut cluster = Processes::start_on(Path::new(env!("CARGO_BIN_EXE_netabase-test-node")), dir.path(), hosts)?;
    for node in 0..NODES {
        cluster.send(node, &format!("write {} 1", (node as u64 + 1) << 32))?;
    }
    let mut longest = Duration::ZERO;
    for _ in 0..cuts {
        // This can be the leader, too.
        let node = random.below(NODES as u64) as usize;
        for other in (0..NODES).filter(|other| *other != node) {
            net.cut(node, other);
            net.cut(other, node);
        }
        std::thread::sleep(CUT);
        net.heal();
        let healed = Instant::now();
        while cluster.ask(node, "current")? != "ok" {}
        println!("after a cut of {CUT:?} a linearizable read took {:?}", healed.elapsed());
        longest = longest.max(healed.elapsed());
    }
    println!("{cuts} cuts, the longest read took {longest:?} (seed {seed})");
    for node in 0..NODES {
        cluster.ask(node, "pause")?;
    }
    cluster.wait_for_same_hash()?;
    Ok(())
}
