//! Netabase itself is upgraded, one process at a time and during writes. No acknowledged write is lost, and clients and
//! devices with the old program keep working.
//!
//! The ignored tests start from a real binary of an earlier release. `.ci/long upgrade` builds each one, and passes its path in
//! `NETABASE_RELEASED_NODE` and its protocol level in `NETABASE_RELEASED_LEVEL`.

use std::cell::Cell;
use std::path::Path;

use netabase::NetworkKey;
use netabase_tests::{Host, Processes, Program, TestError};

const THIS_RELEASE: &str = env!("CARGO_BIN_EXE_netabase-release-node");
const LEVEL: u8 = 7;
const NODES: usize = 3;
/// How many writes each running process must make after each step.
const WRITES: usize = 10;

fn released() -> String {
    std::env::var("NETABASE_RELEASED_NODE").expect("NETABASE_RELEASED_NODE has the output of `.ci/released-node`")
}

fn released_level() -> u8 {
    let level = std::env::var("NETABASE_RELEASED_LEVEL").ok().and_then(|level| level.parse().ok());
    level.expect("NETABASE_RELEASED_LEVEL has the protocol level of the released binary")
}

#[test]
#[ignore = "needs a binary of a release: `.ci/long upgrade` runs it"]
fn an_earlier_release_is_upgraded_to_this_one() -> Result<(), TestError> {
    upgrade(&released(), released_level(), &Program::at(THIS_RELEASE), LEVEL)
}

fn upgrade(old: &str, old_level: u8, new: &Program, new_level: u8) -> Result<(), TestError> {
    let dir = tempfile::tempdir().map_err(|error| TestError(error.to_string()))?;
    upgrade_cluster(&dir.path().join("cluster"), old, old_level, new, new_level)?;
    upgrade_devices(&dir.path().join("devices"), old, old_level, new, new_level)
}

fn upgrade_cluster(dir: &Path, old: &str, old_level: u8, new: &Program, new_level: u8) -> Result<(), TestError> {
    let mut cluster = Processes::start(Path::new(old), dir, NODES)?;
    let old_client = cluster.connect(0, &Program::at(old))?;
    let new_client = cluster.connect(0, new)?;
    let mut load = Load::start(cluster)?;

    load.replace(0, new)?;
    let announced = format!("Some({new_level})");
    load.wait_for_levels(0, |levels| levels.contains(&announced))?;
    // Until the last node is upgraded, each one can return to the old program, unless a file has a newer format.
    if old == THIS_RELEASE {
        load.replace(0, &Program::at(old))?;
    }
    for node in 0..NODES {
        if node > 0 {
            assert_eq!(active_level(&load.processes.ask(0, "level")?), Some(old_level), "before node {node}");
        }
        load.replace(node, new)?;
    }
    for process in (0..NODES).chain([new_client]) {
        load.wait_for_levels(process, |levels| active_level(levels) == Some(new_level))?;
    }
    load.replace(old_client, &Program::at(old))?;
    let mut cluster = load.check(dir)?;
    cluster.wait_for_same_hash()?;

    if new_level > old_level {
        let refused = cluster.join(0).expect_err("a node with the old program must not join").to_string();
        assert!(refused.contains(&format!("the cluster uses protocol level {new_level}")), "{refused}");
        cluster.stop(2)?;
        cluster.ended(2)?;
        cluster.set_program(2, &Program::at(old));
        cluster.restart(2).expect_err("a node must not return to the old program");
        cluster.set_program(2, new);
        cluster.restart(2)?;
        cluster.wait_for_same_hash()?;
    }
    Ok(())
}

/// Upgrades two of three devices. The first one relays between the others.
fn upgrade_devices(dir: &Path, old: &str, old_level: u8, new: &Program, new_level: u8) -> Result<(), TestError> {
    let key = NetworkKey::generate().map_err(|error| TestError(error.to_string()))?;
    let hosts = Host::on_loopback(NODES)?;
    let mut load = Load::start(Processes::start_private_with_relay(Path::new(old), dir, hosts, &key)?)?;
    load.replace(0, new)?;
    load.replace(1, new)?;
    let expected = [old_level, new_level].map(|level| format!("Some({level})"));
    load.wait_for_levels(0, |levels| {
        let mut of_peers: Vec<&str> = levels.split(' ').skip(1).collect();
        of_peers.sort_unstable();
        of_peers == expected
    })?;
    load.check(dir).map(drop)
}

/// Returns the only level in an answer to `level` that is not that of a member or peer.
fn active_level(levels: &str) -> Option<u8> {
    levels.split(' ').find_map(|level| level.parse().ok())
}

/// Waits until a process has all ids in the file. Each answer with fewer missing ones starts a new deadline.
fn read_back(processes: &mut Processes, process: usize, ids: &Path) -> Result<(), TestError> {
    let fewest = Cell::new(usize::MAX);
    let has_progressed =
        |answer: &str| answer.parse().is_ok_and(|missing| missing < fewest.replace(fewest.get().min(missing)));
    while fewest.get() > 0 {
        processes.wait_for_answer(process, &format!("check {}", ids.display()), has_progressed)?;
    }
    Ok(())
}

/// Processes that all write, each with ids of its own.
struct Load {
    processes: Processes,
    /// The first id of the current writer of each process.
    first_ids: Vec<u64>,
}

impl Load {
    const IDS_PER_WRITER: u64 = 1 << 32;

    fn start(processes: Processes) -> Result<Load, TestError> {
        let mut load = Load { first_ids: vec![0; processes.len()], processes };
        (0..load.processes.len()).try_for_each(|process| load.write(process))?;
        load.wait_for_all_writers()?;
        Ok(load)
    }

    fn write(&mut self, process: usize) -> Result<(), TestError> {
        self.first_ids[process] = self.first_ids.iter().max().copied().unwrap_or(0) + Self::IDS_PER_WRITER;
        self.processes.send(process, &format!("write {}", self.first_ids[process]))
    }

    fn wait_for_all_writers(&self) -> Result<(), TestError> {
        let ids = |first: &u64| *first..first + Self::IDS_PER_WRITER;
        self.first_ids.iter().try_for_each(|first| self.processes.wait_for_writes_of(ids(first), WRITES))
    }

    /// Restarts a process with this program. Every second one is killed, and the others are shut down.
    fn replace(&mut self, process: usize, program: &Program) -> Result<(), TestError> {
        if process % 2 == 1 {
            self.processes.kill(process)?;
        } else {
            self.processes.stop(process)?;
            self.processes.ended(process)?;
        }
        self.processes.set_program(process, program);
        self.processes.restart(process)?;
        self.write(process)?;
        self.wait_for_all_writers()
    }

    fn wait_for_levels(&mut self, process: usize, are_expected: impl Fn(&str) -> bool) -> Result<(), TestError> {
        self.processes.wait_for_answer(process, "level", are_expected)
    }

    /// Stops the writers, and waits until every process has every acknowledged write.
    fn check(self, dir: &Path) -> Result<Processes, TestError> {
        let mut processes = self.processes;
        self.first_ids.iter().enumerate().try_for_each(|(process, _)| processes.ask(process, "pause").map(drop))?;
        let (file, ids) = (dir.join("ids"), processes.acknowledged());
        let lines: Vec<String> = ids.iter().map(ToString::to_string).collect();
        std::fs::write(&file, lines.join("\n")).map_err(|error| TestError(error.to_string()))?;
        (0..processes.len()).try_for_each(|process| read_back(&mut processes, process, &file))?;
        assert_eq!(processes.panics(), [""; 0]);
        println!("{} processes have all {} acknowledged writes", processes.len(), ids.len());
        Ok(processes)
    }
}
