//! Random changes of the members: nodes join, are removed, suspended, killed and restarted, also at the same time,
//! while all of them write. No acknowledged write is lost, all nodes have the same state, and no node panics. Prints
//! the longest time without a write.
//!
//! `NETABASE_FIRE_SECONDS` (15) sets the duration. `NETABASE_SEED` repeats a run.

use std::path::Path;
use std::time::{Duration, Instant};

use netabase_tests::{Processes, Random, TestError};

const NODES: usize = 5;
const NODES_MIN: usize = 3;
const NODES_MAX: usize = 7;
const CALLERS: u64 = 2;
/// The longest time that a member may refuse writes after the last fault.
const FINAL_WRITE_TIMEOUT: Duration = Duration::from_secs(60);

#[test]
fn acknowledged_writes_survive_random_membership_changes() -> Result<(), TestError> {
    let seconds = std::env::var("NETABASE_FIRE_SECONDS").ok().and_then(|seconds| seconds.parse().ok()).unwrap_or(15);
    let (seed, random) = Random::from_environment();
    let dir = tempfile::tempdir().map_err(|error| TestError(error.to_string()))?;
    let cluster = Processes::start(Path::new(env!("CARGO_BIN_EXE_netabase-test-node")), dir.path(), NODES)?;
    let mut test =
        MembershipTest { cluster, random, members: (0..NODES).collect(), writes: 0, counts: Counts::default() };
    if let Err(error) = test.run(Duration::from_secs(seconds)) {
        // Keeps the files and logs of the nodes.
        let dir = dir.keep();
        return Err(TestError(format!("seed {seed}, {}: {error}", dir.display())));
    }
    println!(
        "{seconds} s, {} writes acknowledged, none missing; {:?}; longest stall {:?} (seed {seed})",
        test.cluster.acknowledged().len(),
        test.counts,
        test.cluster.longest_stall()
    );
    Ok(())
}

#[derive(Debug, Default)]
struct Counts {
    kills: u64,
    freezes: u64,
    joins: u64,
    removals: u64,
    /// Joins and removals that the cluster refused or could not complete at the time.
    failed_changes: u64,
}

struct MembershipTest {
    cluster: Processes,
    random: Random,
    /// The members as far as the test has tracked them. Some of them may be down.
    members: Vec<usize>,
    writes: u64,
    counts: Counts,
}

impl MembershipTest {
    fn run(&mut self, lasts: Duration) -> Result<(), TestError> {
        for node in self.members.clone() {
            self.write(node)?;
        }
        let end = Instant::now() + lasts;
        while Instant::now() < end {
            match self.random.below(6) {
                0 | 1 => self.kill_one()?,
                2 => self.join()?,
                3 => self.remove()?,
                4 => self.freeze()?,
                _ => self.bring_back()?,
            }
            pause(self.random.below(300));
        }
        self.check_final_state()
    }

    /// Starts writers on a node, with ids that no other writer uses.
    fn write(&mut self, node: usize) -> Result<(), TestError> {
        self.writes += 1;
        self.cluster.send(node, &format!("write {} {CALLERS}", self.writes << 32))
    }

    fn running_members(&self) -> Vec<usize> {
        let is_up = |node: &usize| self.cluster.is_running(*node) && !self.cluster.is_frozen(*node);
        self.members.iter().copied().filter(is_up).collect()
    }

    fn any(&mut self, nodes: &[usize]) -> Option<usize> {
        (!nodes.is_empty()).then(|| nodes[self.random.below(nodes.len() as u64) as usize])
    }

    fn kill_one(&mut self) -> Result<(), TestError> {
        let running_members = self.running_members();
        // Only kill a node if a majority remains, or restart it immediately: the test needs a quorum most of the time.
        let spare = running_members.len() > self.members.len() / 2 + 1;
        let Some(victim) = self.any(&running_members).filter(|_| spare || self.random.below(5) == 0) else {
            return self.bring_back();
        };
        self.counts.kills += 1;
        self.cluster.kill(victim)?;
        if spare {
            return Ok(());
        }
        pause(self.random.below(300));
        self.restart(victim)
    }

    /// Suspends a random node for up to 30 seconds if a majority remains. This can be the leader.
    fn freeze(&mut self) -> Result<(), TestError> {
        let running_members = self.running_members();
        let spare = running_members.len() > self.members.len() / 2 + 1;
        let Some(node) = self.any(&running_members).filter(|_| spare) else { return Ok(()) };
        self.counts.freezes += 1;
        self.cluster.freeze(node, Duration::from_secs(1 + self.random.below(30)))
    }

    fn bring_back(&mut self) -> Result<(), TestError> {
        let down: Vec<usize> = self.members.iter().copied().filter(|&node| !self.cluster.is_running(node)).collect();
        self.any(&down).map_or(Ok(()), |node| self.restart(node))
    }

    fn restart(&mut self, node: usize) -> Result<(), TestError> {
        match self.cluster.restart(node) {
            Ok(()) => self.write(node),
            // The cluster completed a removal that this test had counted as refused.
            Err(why) if why.to_string().contains("removed from the cluster") => {
                self.members.retain(|member| *member != node);
                Ok(())
            }
            // The node has not joined yet, and too many members are suspended to admit it.
            Err(why) if why.to_string().contains("no member accepted it") => {
                self.counts.failed_changes += 1;
                Ok(())
            }
            Err(why) => Err(why),
        }
    }

    fn join(&mut self) -> Result<(), TestError> {
        let running_members = self.running_members();
        if self.members.len() >= NODES_MAX {
            return Ok(());
        }
        let Some(inviter) = self.any(&running_members) else { return Ok(()) };
        let before = self.cluster.len();
        let joined = self.cluster.join(inviter);
        if self.cluster.len() > before {
            // The node may already be a member. `bring_back` starts it again.
            self.members.push(before);
        }
        if joined.is_ok() {
            self.counts.joins += 1;
            return self.write(before);
        }
        self.counts.failed_changes += 1;
        Ok(())
    }

    fn remove(&mut self) -> Result<(), TestError> {
        let (running_members, members) = (self.running_members(), self.members.clone());
        if members.len() <= NODES_MIN {
            return Ok(());
        }
        let (Some(by), Some(leaving)) = (self.any(&running_members), self.any(&members)) else { return Ok(()) };
        let peer = self.cluster.peer(leaving).to_owned();
        if self.cluster.ask(by, &format!("remove {peer}"))? == "ok" {
            self.counts.removals += 1;
            self.members.retain(|node| *node != leaving);
            return self.cluster.kill(leaving);
        }
        self.counts.failed_changes += 1;
        Ok(())
    }

    /// Restarts all nodes, stops the writers, and checks that every member accepts writes and has all acknowledged ones.
    fn check_final_state(&mut self) -> Result<(), TestError> {
        self.cluster.thaw();
        for node in self.members.clone() {
            // Fails if the cluster has removed the node in the meantime.
            let _ = self.cluster.restart(node);
        }
        let running_members = self.running_members();
        for &node in &running_members {
            let _ = self.cluster.ask(node, "pause");
        }
        let members = self.current_members(&running_members)?;
        for &node in running_members.iter().filter(|node| !members.contains(node)) {
            self.cluster.kill(node)?;
        }
        let members: Vec<usize> = running_members.into_iter().filter(|node| members.contains(node)).collect();
        for &node in &members {
            self.write_until_accepted(&[node])?;
        }
        self.cluster.wait_for_same_hash()?;
        let acknowledged = self.cluster.acknowledged();
        let ids: String = acknowledged.iter().map(|id| format!("{id}\n")).collect();
        let file = self.cluster.dir(0).join("acknowledged");
        std::fs::write(&file, ids).map_err(|error| TestError(error.to_string()))?;
        for node in members {
            let missing = self.cluster.ask(node, &format!("check {}", file.display()))?;
            if missing != "0" {
                let acknowledged = acknowledged.len();
                return Err(TestError(format!(
                    "{missing} of {acknowledged} acknowledged writes are missing on {node}"
                )));
            }
        }
        match self.cluster.panics() {
            panics if panics.is_empty() => Ok(()),
            panics => Err(TestError(format!("{panics:?}"))),
        }
    }

    /// Returns the members according to a node that accepts writes. The list of any other node may be old.
    fn current_members(&mut self, running_members: &[usize]) -> Result<Vec<usize>, TestError> {
        let node = self.write_until_accepted(running_members)?;
        self.cluster.members(node)
    }

    /// Writes with these nodes in turn until one of them accepts the write, and returns it.
    fn write_until_accepted(&mut self, nodes: &[usize]) -> Result<usize, TestError> {
        let deadline = Instant::now() + FINAL_WRITE_TIMEOUT;
        let mut refused = String::from("no node is running");
        while Instant::now() < deadline {
            for &node in nodes {
                match self.cluster.ask(node, &format!("put {}", 1_u64 << 62))? {
                    answer if answer == "ok" => return Ok(node),
                    error => refused = format!("node {node} refuses writes at the end: {error}"),
                }
            }
        }
        Err(TestError(refused))
    }
}

/// Sleeps for the time between two faults, which is part of the test.
#[expect(clippy::disallowed_methods, reason = "tests faults at random times")]
fn pause(milliseconds: u64) {
    std::thread::sleep(Duration::from_millis(milliseconds));
}
