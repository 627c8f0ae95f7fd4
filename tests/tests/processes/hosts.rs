//! Nodes on separate hosts (network namespaces), with clocks that differ by days and slow, lossy or cut connections,
//! while nodes are killed, suspended and added. No acknowledged write is lost, all nodes have the same state, and no
//! node panics. Prints the longest time without a write.
//!
//! The bad connections have a round trip of 100 ms and lose 5 % of the packets. TCP resends a lost packet after one
//! round trip at best, and after 200 ms, 400 ms and so on at worst, so pauses of half a second are common. The tests run
//! with the default heartbeats, and with an interval of 300 ms and an election timeout of 2 s.
//!
//! `NETABASE_HOSTS_SECONDS` (20) sets the duration. `NETABASE_SEED` repeats a run.
#![cfg(target_os = "linux")]

mod leaders;

use std::path::Path;
use std::time::{Duration, Instant};

use netabase_tests::net::{LinkConditions, Net, Transport};
use netabase_tests::{Host, Processes, Random, TestError};

const NODES: usize = 3;
/// Callers per node: eight in all with the fourth node.
const CALLERS: u64 = 2;
const DAY_S: i64 = 24 * 60 * 60;
/// The nodes whose clocks are wrong.
const CLOCK_AHEAD: usize = 1;
const CLOCK_BEHIND: usize = 2;
/// How long the network conditions stay the same, unless the test is shorter.
const CONDITIONS_DURATION: Duration = Duration::from_secs(15);
/// The longest time until a write succeeds after all faults are repaired.
const RECOVERY: Duration = Duration::from_secs(60);

/// The settings of the nodes.
#[derive(Clone, Copy, Debug)]
struct NodeSettings {
    transport: Transport,
    /// Whether the heartbeats fit slow connections that lose packets.
    slow_heartbeats: bool,
}

const SLOW_HEARTBEATS: NodeSettings = NodeSettings { transport: Transport::Tcp, slow_heartbeats: true };
const DEFAULT_HEARTBEATS: NodeSettings = NodeSettings { transport: Transport::Tcp, slow_heartbeats: false };
const QUIC: NodeSettings = NodeSettings { transport: Transport::Quic, slow_heartbeats: true };
const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(300);
const ELECTION_TIMEOUT: Duration = Duration::from_secs(2);

#[test]
#[ignore = "needs root and iproute2: `.ci/run` runs it"]
fn writes_survive_network_faults_and_kills_with_wrong_clocks() -> Result<(), TestError> {
    run("with heartbeats that fit", SLOW_HEARTBEATS)
}

#[test]
#[ignore = "needs root, and takes long: `.ci/long` runs it"]
fn writes_survive_network_faults_and_kills_over_quic() -> Result<(), TestError> {
    run("over QUIC", QUIC)
}

#[test]
#[ignore = "needs root, and takes long: `.ci/long` runs it"]
fn writes_survive_bad_links_with_default_heartbeats() -> Result<(), TestError> {
    run("with default heartbeats", DEFAULT_HEARTBEATS)
}

fn seconds() -> u64 {
    std::env::var("NETABASE_HOSTS_SECONDS").ok().and_then(|seconds| seconds.parse().ok()).unwrap_or(20)
}

/// Creates a network with a host for each founder.
fn net(seed: u64) -> Result<Net, TestError> {
    let mut net = Net::new(seed)?;
    for _ in 0..NODES {
        net.add()?;
    }
    Ok(net)
}

fn cluster(net: &Net, dir: &Path, settings: NodeSettings) -> Result<Processes, TestError> {
    let node_hosts = (0..NODES).map(|node| configure_host(net, node, settings)).collect();
    Processes::start_on(Path::new(env!("CARGO_BIN_EXE_netabase-test-node")), dir, node_hosts)
}

fn run(what: &str, settings: NodeSettings) -> Result<(), TestError> {
    let seconds = seconds();
    let (seed, random) = Random::from_environment();
    let dir = tempfile::tempdir().map_err(|error| TestError(error.to_string()))?;
    let net = net(seed)?;
    let cluster = cluster(&net, dir.path(), settings)?;
    let mut hosts = Hosts {
        cluster,
        net,
        random,
        settings,
        join_progress: JoinProgress::NotStarted,
        writes: 0,
        down: Vec::new(),
        counts: Counts::default(),
    };
    let duration = Duration::from_secs(seconds);
    hosts.run(duration).map_err(|error| TestError(format!("{what}, seed {seed}, {}: {error}", hosts.summary())))?;
    println!(
        "{what}: {seconds} s, {} writes acknowledged, none missing; {:?}; packets {:?}; \
         longest stall {:?} (seed {seed})",
        hosts.cluster.acknowledged().len(),
        hosts.counts,
        hosts.net.counts(),
        hosts.cluster.longest_stall(),
    );
    Ok(())
}

/// All hosts get new addresses at the same time. The nodes get only the list of the new addresses.
#[test]
#[ignore = "needs root and iproute2: `.ci/run` runs it"]
fn writes_continue_after_all_addresses_changed() -> Result<(), TestError> {
    let dir = tempfile::tempdir().map_err(|error| TestError(error.to_string()))?;
    let mut net = net(0)?;
    let mut cluster = cluster(&net, dir.path(), SLOW_HEARTBEATS)?;
    let write = |cluster: &mut Processes, id: u64| -> Result<Duration, TestError> {
        let began = Instant::now();
        while cluster.ask(0, &format!("put {id}"))? != "ok" {
            if began.elapsed() > RECOVERY {
                return Err(TestError(format!("no node accepts note {id}")));
            }
        }
        Ok(began.elapsed())
    };
    write(&mut cluster, 1)?;
    for node in 0..NODES {
        cluster.kill(node)?;
    }
    let mut node_hosts = Vec::new();
    for _ in 0..NODES {
        let host = net.add()?;
        node_hosts.push(configure_host(&net, host, SLOW_HEARTBEATS));
    }
    cluster.relocate(node_hosts);
    for node in 0..NODES {
        cluster.launch(node)?;
    }
    for node in 0..NODES {
        cluster.started(node)?;
    }
    println!("the first write after the restart took {:?}", write(&mut cluster, 2)?);
    for node in 0..NODES {
        cluster.wait_for_same_hash()?;
        assert_eq!(cluster.ask(node, "counted 100")?, "2");
    }
    Ok(())
}

/// Returns the host of a node, with its clock and heartbeats.
fn configure_host(net: &Net, node: usize, settings: NodeSettings) -> Host {
    let host = net.host(node, settings.transport);
    let host = match node {
        CLOCK_AHEAD => host.skew(DAY_S),
        CLOCK_BEHIND => host.skew(-DAY_S),
        _ => host,
    };
    if settings.slow_heartbeats { host.heartbeat(HEARTBEAT_INTERVAL, ELECTION_TIMEOUT) } else { host }
}

#[derive(Debug, Default)]
struct Counts {
    kills: u64,
    freezes: u64,
    /// Partitions in both directions.
    cuts: u64,
    one_way_cuts: u64,
    /// Attempts to join that failed because there was no quorum at the time.
    failed_joins: u64,
    /// Writes that were acknowledged on good and on bad connections.
    writes_on_good_links: usize,
    writes_on_bad_links: usize,
    /// The time from the repair of all faults to the next acknowledged write.
    recovered_after: Duration,
}

/// The progress of the fourth node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum JoinProgress {
    NotStarted,
    /// It has a host, but no accepted invite.
    HasHost,
    /// Its first invite was refused because it had expired.
    InviteRefused,
    Joined,
}

struct Hosts {
    /// Declared before `net`, because its processes must end before their namespaces are removed.
    cluster: Processes,
    net: Net,
    random: Random,
    settings: NodeSettings,
    join_progress: JoinProgress,
    writes: u64,
    /// Killed nodes, and when each one restarts.
    down: Vec<(usize, Instant)>,
    counts: Counts,
}

impl Hosts {
    fn run(&mut self, duration: Duration) -> Result<(), TestError> {
        for node in 0..NODES {
            self.write(node)?;
        }
        let (start, mut written) = (Instant::now(), 0);
        let turn = CONDITIONS_DURATION.min(duration / 4);
        for turns in 0_u32.. {
            let is_bad = turns % 2 == 1;
            self.net.conditions(if is_bad { LinkConditions::BAD } else { LinkConditions::PERFECT });
            self.faults_until(start + duration.min(turn * (turns + 1)))?;
            let now = self.cluster.acknowledged_count();
            *if is_bad { &mut self.counts.writes_on_bad_links } else { &mut self.counts.writes_on_good_links } +=
                now - written;
            written = now;
            if start.elapsed() >= duration {
                break;
            }
            if turns > 0 && self.join_progress != JoinProgress::Joined {
                self.repair()?;
                if let Err(why) = self.join() {
                    // There may be no quorum for some seconds. At the end of the test, the node must be able to join.
                    println!("the node could not join yet: {why}");
                    self.counts.failed_joins += 1;
                }
            }
        }
        self.check_final_state()
    }

    /// Causes random faults, and repairs some of them, until `end`.
    fn faults_until(&mut self, end: Instant) -> Result<(), TestError> {
        while Instant::now() < end {
            self.bring_back(|at| at <= Instant::now())?;
            let node = self.random.below(self.cluster.len() as u64) as usize;
            let other = (node + 1 + self.random.below(self.cluster.len() as u64 - 1) as usize) % self.cluster.len();
            match self.random.below(10) {
                0 => self.isolate(node),
                1 => self.cut_between(node, other),
                // The node can receive but not send, or the other way round.
                2 => self.one_way((0..self.cluster.len()).map(|other| (node, other))),
                3 => self.one_way((0..self.cluster.len()).map(|other| (other, node))),
                4 => self.one_way([(node, other)]),
                5 => self.kill(node)?,
                6 => self.kill_and_cut(node, other)?,
                7 => {
                    self.kill(node)?;
                    self.kill(other)?;
                }
                8 => {
                    self.counts.freezes += 1;
                    self.cluster.freeze(node, Duration::from_secs(1 + self.random.below(30)))?;
                }
                // Kill all nodes. The first ones to restart continue without the last one.
                _ => (0..self.cluster.len()).try_for_each(|node| self.kill(node))?,
            }
            self.pause(100, 900);
            // Usually heal the network before the next fault, because two faults at once can stop all writes.
            if self.random.below(4) > 0 {
                self.net.heal();
                self.pause(0, 400);
            }
        }
        Ok(())
    }

    /// Returns the state of the cluster for the message of a failed test.
    fn summary(&mut self) -> String {
        self.cluster.thaw();
        let mut summary = format!("{:?}, {} writes acknowledged", self.counts, self.cluster.acknowledged_count());
        for node in (0..self.cluster.len()).filter(|&node| self.cluster.is_running(node)).collect::<Vec<_>>() {
            let mut ask = |what| self.cluster.ask(node, what).unwrap_or_else(|error| error.to_string());
            summary += &format!("; node {node} at {} follows {}", ask("applied"), ask("leader"));
            summary += &format!(", is {}", self.cluster.peer(node));
        }
        summary
    }

    /// Starts writers on a node, with ids that no other writer uses.
    fn write(&mut self, node: usize) -> Result<(), TestError> {
        self.writes += 1;
        self.cluster.send(node, &format!("write {} {CALLERS}", self.writes << 32))
    }

    fn isolate(&mut self, node: usize) {
        self.counts.cuts += 1;
        for other in 0..self.cluster.len() {
            self.net.cut(node, other);
            self.net.cut(other, node);
        }
    }

    fn cut_between(&mut self, node: usize, other: usize) {
        self.counts.cuts += 1;
        self.net.cut(node, other);
        self.net.cut(other, node);
    }

    fn one_way(&mut self, directions: impl IntoIterator<Item = (usize, usize)>) {
        self.counts.one_way_cuts += 1;
        for (from, to) in directions {
            self.net.cut(from, to);
        }
    }

    fn kill(&mut self, node: usize) -> Result<(), TestError> {
        if self.cluster.is_running(node) {
            self.counts.kills += 1;
            self.cluster.kill(node)?;
            self.down.push((node, Instant::now() + Duration::from_millis(self.random.below(2000))));
        }
        Ok(())
    }

    /// Kills a node after cutting it off from `other`, which therefore misses its last acknowledged writes.
    fn kill_and_cut(&mut self, node: usize, other: usize) -> Result<(), TestError> {
        self.cut_between(node, other);
        self.pause(0, 300);
        self.kill(node)
    }

    /// Restarts the nodes that are due. They write as soon as they have started.
    fn bring_back(&mut self, due: impl Fn(Instant) -> bool) -> Result<(), TestError> {
        for (node, _) in self.down.extract_if(.., |(_, at)| due(*at)).collect::<Vec<_>>() {
            self.cluster.launch(node)?;
            self.write(node)?;
        }
        Ok(())
    }

    /// Adds the fourth node. The first invite comes from the node whose clock is behind, so it has already expired and
    /// must be refused with that reason. The second one comes from the node whose clock is ahead.
    fn join(&mut self) -> Result<(), TestError> {
        let new = NODES;
        if self.join_progress == JoinProgress::NotStarted {
            self.net.add()?;
            self.join_progress = JoinProgress::HasHost;
        }
        if self.join_progress == JoinProgress::HasHost {
            let joined = if self.cluster.len() > new {
                self.cluster.join_again(new, CLOCK_BEHIND)
            } else {
                self.cluster.join_on(CLOCK_BEHIND, configure_host(&self.net, new, self.settings)).map(|_| ())
            };
            match joined {
                Ok(()) => panic!("an invite that expired yesterday was honoured"),
                Err(why) if why.to_string().contains("expired") => self.join_progress = JoinProgress::InviteRefused,
                Err(why) => return Err(why),
            }
        }
        self.cluster.join_again(new, CLOCK_AHEAD)?;
        self.join_progress = JoinProgress::Joined;
        self.write(new)
    }

    /// Repairs all faults except for delay and loss.
    fn repair(&mut self) -> Result<(), TestError> {
        self.net.heal();
        self.cluster.thaw();
        self.bring_back(|_| true)
    }

    /// Repairs everything, stops the writers, and checks that every node has all acknowledged writes.
    fn check_final_state(&mut self) -> Result<(), TestError> {
        self.net.conditions(LinkConditions::PERFECT);
        self.repair()?;
        let healed = Instant::now();
        while self.join_progress != JoinProgress::Joined {
            if let Err(why) = self.join()
                && healed.elapsed() > RECOVERY
            {
                return Err(TestError(format!("the node could not join after the repair: {why}")));
            }
        }
        for node in 0..self.cluster.len() {
            self.cluster.ask(node, "pause")?;
        }
        for attempt in 0.. {
            let node = self.random.below(self.cluster.len() as u64) as usize;
            match self.cluster.ask(node, &format!("put {}", (1_u64 << 62) + attempt))? {
                said if said == "ok" => break,
                said if healed.elapsed() > RECOVERY => return Err(TestError(format!("a write at the end: {said}"))),
                _ => {}
            }
        }
        self.counts.recovered_after = healed.elapsed();
        self.cluster.wait_for_same_hash()?;
        let acknowledged = self.cluster.acknowledged();
        let ids: String = acknowledged.iter().map(|id| format!("{id}\n")).collect();
        let file = self.cluster.dir(0).join("acknowledged");
        std::fs::write(&file, ids).map_err(|error| TestError(error.to_string()))?;
        for node in 0..self.cluster.len() {
            let missing = self.cluster.ask(node, &format!("check {}", file.display()))?;
            if missing != "0" {
                let acknowledged = acknowledged.len();
                return Err(TestError(format!(
                    "{missing} of {acknowledged} acknowledged writes are missing on {node}"
                )));
            }
        }
        if self.counts.writes_on_good_links == 0 {
            return Err(TestError("nothing was written on good connections".into()));
        }
        match self.cluster.panics() {
            panics if panics.is_empty() => Ok(()),
            panics => Err(TestError(format!("{panics:?}"))),
        }
    }

    /// Sleeps for the time between two faults, which is part of the test.
    #[expect(clippy::disallowed_methods, reason = "tests faults at random times")]
    fn pause(&mut self, from: u64, more: u64) {
        std::thread::sleep(Duration::from_millis(from + self.random.below(more)));
    }
}
