//! A cluster of node processes that can be killed with SIGKILL. They run on loopback or on other [`Host`]s, each with
//! its own directory.
//!
//! The harness reads the `ack` lines of all nodes while they run, and so records every acknowledged write. Dropping the
//! cluster kills all processes.

mod acknowledged;
mod dht;
#[cfg(target_os = "linux")]
mod freezer;
mod private;
mod programs;
mod usage;

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{BufRead, BufReader, Write};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdin, Stdio};
use std::sync::mpsc::{Receiver, RecvTimeoutError, sync_channel};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use netabase::Identity;

use self::acknowledged::Acknowledged;
pub use self::programs::Program;
pub use self::usage::cpu_time_of_this_thread;
use crate::{Host, TestError, failed, words};

/// The longest time that a node may need for an answer.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(60);
/// The longest time that a node may need to start. A joining node first receives all data.
const START_TIMEOUT: Duration = Duration::from_secs(240);
/// The file in a node's directory that contains its standard error.
const STDERR_FILE: &str = "complaints";
/// The number of log lines that an error contains.
const LOG_LINES: usize = 30;
/// The maximum number of output lines that are queued per node.
const LINES_MAX: usize = 1024;

/// The environment variable with the latest version of the notes that the program of a node supports.
pub const VERSION: &str = "NETABASE_TEST_NOTE_VERSION";

/// A cluster of node processes.
#[derive(Debug)]
pub struct Processes {
    /// The program of all nodes that have none of their own.
    program: Program,
    test_nodes: Vec<TestNode>,
    acknowledged: Arc<Mutex<Acknowledged>>,
}

#[derive(Debug)]
struct TestNode {
    dir: PathBuf,
    host: Host,
    peer: String,
    /// The arguments after the directory and the address: the founders, an invite, or nothing.
    told: Vec<String>,
    /// The latest version of the notes that its program supports.
    version: u8,
    program: Option<Program>,
    running: Option<RunningProcess>,
}

impl TestNode {
    fn new(dir: PathBuf, host: Host) -> Result<Self, TestError> {
        std::fs::create_dir_all(&dir).map_err(failed)?;
        let peer = Identity::load_or_create(&dir).map_err(failed)?.peer_id().to_string();
        Ok(TestNode { dir, host, peer, told: Vec::new(), version: 1, program: None, running: None })
    }
}

#[derive(Debug)]
struct RunningProcess {
    child: Child,
    input: ChildStdin,
    lines: Receiver<String>,
    reader: Option<JoinHandle<()>>,
    #[cfg_attr(not(target_os = "linux"), expect(dead_code, reason = "only Linux freezes processes"))]
    frozen_until: Option<Instant>,
}

impl Processes {
    /// Starts `nodes` nodes on loopback, with directories in `dir`. `binary` is `netabase-test-node`.
    ///
    /// # Errors
    /// If a node does not start.
    pub fn start(binary: &Path, dir: &Path, nodes: usize) -> Result<Self, TestError> {
        Self::start_on(binary, dir, Host::on_loopback(nodes)?)
    }

    /// Starts one node on each of these hosts.
    ///
    /// # Errors
    /// If a node does not start.
    pub fn start_on(binary: &Path, dir: &Path, hosts: Vec<Host>) -> Result<Self, TestError> {
        let mut cluster = Self::new(binary, dir, hosts)?;
        cluster.relocate(Vec::new());
        // The nodes found the cluster together, so start all of them before waiting for any.
        cluster.start_all()?;
        Ok(cluster)
    }

    fn new(binary: &Path, dir: &Path, hosts: Vec<Host>) -> Result<Self, TestError> {
        let test_node = |(node, host)| TestNode::new(dir.join(format!("node-{node}")), host);
        let test_nodes = hosts.into_iter().enumerate().map(test_node).collect::<Result<Vec<_>, _>>()?;
        Ok(Processes { program: Program::at(binary), test_nodes, acknowledged: Arc::default() })
    }

    /// Starts all nodes that do not run, and waits until they have started.
    ///
    /// # Errors
    /// If a node does not start.
    pub fn start_all(&mut self) -> Result<(), TestError> {
        (0..self.len()).try_for_each(|node| self.launch(node))?;
        (0..self.len()).try_for_each(|node| self.started(node))
    }

    /// Returns the number of nodes, running or not.
    #[must_use]
    pub fn len(&self) -> usize {
        self.test_nodes.len()
    }

    /// Returns whether there are no nodes.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.test_nodes.is_empty()
    }

    /// Returns the directory of a node.
    #[must_use]
    pub fn dir(&self, node: usize) -> &Path {
        &self.test_nodes[node].dir
    }

    /// Returns the file with the standard error of a node, which has its log.
    #[must_use]
    pub fn log_file(&self, node: usize) -> PathBuf {
        self.dir(node).join(STDERR_FILE)
    }

    /// Sets the latest version of the notes that a node supports. Takes effect when the node starts again.
    pub fn set_version(&mut self, node: usize, version: u8) {
        self.test_nodes[node].version = version;
    }

    /// Moves all nodes to other hosts, and tells them nothing about it. No node may be running.
    pub fn move_to(&mut self, hosts: Vec<Host>) {
        self.test_nodes.iter_mut().zip(hosts).for_each(|(test_node, host)| test_node.host = host);
    }

    /// Moves all nodes to other hosts, and gives each of them the new addresses. No node may be running.
    pub fn relocate(&mut self, hosts: Vec<Host>) {
        self.move_to(hosts);
        let addresses: Vec<String> = self
            .test_nodes
            .iter()
            .map(|test_node| format!("{}/p2p/{}", test_node.host.listen(), test_node.peer))
            .collect();
        self.test_nodes.iter_mut().for_each(|test_node| test_node.told.clone_from(&addresses));
    }

    /// Returns the arguments with which a node starts, after its directory and its address.
    #[must_use]
    pub fn told(&self, node: usize) -> &[String] {
        &self.test_nodes[node].told
    }

    /// Starts a node and returns immediately. Does nothing if the node is running.
    ///
    /// # Errors
    /// If the process cannot be created.
    pub fn launch(&mut self, node: usize) -> Result<(), TestError> {
        if self.test_nodes[node].running.is_some() {
            return Ok(());
        }
        let test_node = &self.test_nodes[node];
        let stderr = File::options().create(true).append(true).open(test_node.dir.join(STDERR_FILE)).map_err(failed)?;
        let program = test_node.program.as_ref().unwrap_or(&self.program);
        let mut child = test_node
            .host
            .command(&program.binary)
            .env(VERSION, test_node.version.to_string())
            .env("RUST_LOG", std::env::var("RUST_LOG").unwrap_or_else(|_| "netabase=info".into()))
            .arg(&test_node.dir)
            .arg(test_node.host.listen())
            .args(&test_node.told)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(stderr)
            .spawn()
            .map_err(failed)?;
        let input = child.stdin.take().ok_or_else(|| failed("the node has no input"))?;
        let output = child.stdout.take().ok_or_else(|| failed("the node has no output"))?;
        let (sender, lines) = sync_channel(LINES_MAX);
        let acknowledged = Arc::clone(&self.acknowledged);
        let reader = std::thread::spawn(move || {
            for line in BufReader::new(output).lines().map_while(Result::ok) {
                match words::split(&line) {
                    ("ack", id) => {
                        // Ignores a line that the kill cut short.
                        if let Ok(id) = id.parse() {
                            acknowledged.lock().unwrap_or_else(PoisonError::into_inner).insert(id);
                        }
                    }
                    _ => {
                        if sender.send(line).is_err() {
                            return;
                        }
                    }
                }
            }
        });
        self.test_nodes[node].running =
            Some(RunningProcess { child, input, lines, reader: Some(reader), frozen_until: None });
        Ok(())
    }

    /// Starts a node and waits until it has started.
    ///
    /// # Errors
    /// The error of the node's start.
    pub fn restart(&mut self, node: usize) -> Result<(), TestError> {
        if self.test_nodes[node].running.is_some() {
            return Ok(());
        }
        self.launch(node)?;
        self.started(node)
    }

    /// Waits until a launched node has started.
    ///
    /// # Errors
    /// The error of the node's start.
    pub fn started(&mut self, node: usize) -> Result<(), TestError> {
        let started = self.receive(node, "started").map(|_| ());
        if started.is_err() {
            self.kill(node)?;
        }
        started
    }

    /// Kills a node with SIGKILL, and reads its remaining output.
    ///
    /// # Errors
    /// If the process cannot be killed.
    pub fn kill(&mut self, node: usize) -> Result<(), TestError> {
        let Some(mut running) = self.test_nodes[node].running.take() else { return Ok(()) };
        running.child.kill().map_err(failed)?;
        running.child.wait().map_err(failed)?;
        let RunningProcess { lines, reader, .. } = running;
        drop(lines);
        if let Some(reader) = reader {
            reader.join().map_err(|_| failed("the reader of a node's output panicked"))?;
        }
        Ok(())
    }

    /// Tells a node to shut down, and returns immediately.
    ///
    /// # Errors
    /// If the node is not running.
    pub fn stop(&mut self, node: usize) -> Result<(), TestError> {
        self.send(node, "stop")
    }

    /// Waits until a node that was told to shut down has done so. Returns immediately if it was killed.
    ///
    /// # Errors
    /// The error of the node's shutdown.
    pub fn ended(&mut self, node: usize) -> Result<(), TestError> {
        if self.test_nodes[node].running.is_none() {
            return Ok(());
        }
        let said = self.receive(node, "stopped")?;
        if said != "ok" {
            return Err(failed(format!("node {node} did not shut down: {said}")));
        }
        self.kill(node)
    }

    /// Sends a line to a node.
    ///
    /// # Errors
    /// If the node is not running.
    pub fn send(&mut self, node: usize, line: &str) -> Result<(), TestError> {
        let running = self.test_nodes[node].running.as_mut().ok_or_else(|| failed("the node is not running"))?;
        writeln!(running.input, "{line}").and_then(|()| running.input.flush()).map_err(failed)
    }

    /// Waits for a line that begins with `word`, and returns the rest of the line.
    ///
    /// # Errors
    /// The error that the node reports, or a timeout.
    pub fn receive(&mut self, node: usize, word: &str) -> Result<String, TestError> {
        let running = self.test_nodes[node].running.as_mut().ok_or_else(|| failed("the node is not running"))?;
        let mut deadline = Instant::now() + if word == "started" { START_TIMEOUT } else { ANSWER_TIMEOUT };
        loop {
            match running.lines.recv_timeout(deadline.saturating_duration_since(Instant::now())) {
                Ok(line) => match words::split(&line) {
                    (heard, rest) if heard == word => return Ok(rest.to_owned()),
                    ("progress", _) => deadline = Instant::now() + ANSWER_TIMEOUT,
                    ("failed", why) => return Err(failed(format!("node {node} failed: {why}"))),
                    _ => {}
                },
                Err(RecvTimeoutError::Timeout) => {
                    return Err(failed(format!("node {node} did not send `{word}`. {}", self.describe(node))));
                }
                Err(RecvTimeoutError::Disconnected) => return Err(failed(format!("node {node} ended"))),
            }
        }
    }

    /// Returns what the threads of a node do now, and the end of its log.
    fn describe(&self, node: usize) -> String {
        let threads = self.threads(node).unwrap_or_else(|error| error.to_string());
        let log = std::fs::read_to_string(self.log_file(node)).unwrap_or_default();
        let lines: Vec<&str> = log.lines().collect();
        let end = &lines[lines.len().saturating_sub(LOG_LINES)..];
        format!("Its threads:\n{threads}\nThe end of its log:\n{}", end.join("\n"))
    }

    /// Sends a line and waits for the answer.
    ///
    /// # Errors
    /// As [`Processes::receive`].
    pub fn ask(&mut self, node: usize, line: &str) -> Result<String, TestError> {
        self.send(node, line)?;
        let (word, _) = words::split(line);
        self.receive(
            node,
            match word {
                "pause" => "paused",
                "check" => "missing",
                word => word,
            },
        )
    }

    /// Waits until all running nodes follow the same leader, and returns its index.
    ///
    /// # Errors
    /// If they do not agree in time.
    #[expect(clippy::disallowed_methods, reason = "polls another process, with a deadline")]
    pub fn leader(&mut self) -> Result<usize, TestError> {
        let deadline = Instant::now() + ANSWER_TIMEOUT;
        while Instant::now() < deadline {
            let running: Vec<usize> = (0..self.len()).filter(|&node| self.test_nodes[node].running.is_some()).collect();
            let seen = running.iter().map(|&node| self.ask(node, "leader")).collect::<Result<BTreeSet<_>, _>>()?;
            if let [leader] = &seen.into_iter().collect::<Vec<_>>()[..]
                && let Some(node) = self.test_nodes.iter().position(|test_node| test_node.peer == *leader)
            {
                return Ok(node);
            }
            std::thread::sleep(Duration::from_millis(5));
        }
        Err(failed("the nodes do not agree on a leader"))
    }

    /// Adds a node on loopback that joins with an invite from `inviter`, and waits until it has started. It is the last
    /// node of the cluster, even if the start fails.
    ///
    /// # Errors
    /// The error of the invite or of the node's start.
    pub fn join(&mut self, inviter: usize) -> Result<usize, TestError> {
        let host = Host::on_loopback(1)?.pop().ok_or_else(|| failed("no host"))?;
        self.join_on(inviter, host)
    }

    /// Does the same as [`Processes::join`], with the new node on this host.
    ///
    /// # Errors
    /// The error of the invite or of the node's start.
    pub fn join_on(&mut self, inviter: usize, host: Host) -> Result<usize, TestError> {
        let invite = self.invite(inviter)?;
        let node = self.test_nodes.len();
        let dir = self.test_nodes[0].dir.with_file_name(format!("node-{node}"));
        self.test_nodes.push(TestNode { told: vec![invite], ..TestNode::new(dir, host)? });
        self.restart(node)?;
        Ok(node)
    }

    /// Gives a node whose invite was refused a new one, and waits until it has started.
    ///
    /// # Errors
    /// As [`Processes::join`].
    pub fn join_again(&mut self, node: usize, inviter: usize) -> Result<(), TestError> {
        self.test_nodes[node].told = vec![self.invite(inviter)?];
        self.restart(node)
    }

    fn invite(&mut self, inviter: usize) -> Result<String, TestError> {
        match self.ask(inviter, "invite")? {
            why if why.starts_with('-') => Err(failed(why)),
            invite => Ok(invite),
        }
    }

    /// Creates an invite for a client.
    ///
    /// # Errors
    /// The error of the node, if it lasts for a minute.
    pub fn invite_client(&mut self, inviter: usize) -> Result<netabase::Invite, TestError> {
        let deadline = Instant::now() + ANSWER_TIMEOUT;
        loop {
            match self.ask(inviter, "invite-client")? {
                // Retries: the cluster may have no leader at the moment.
                why if why.starts_with('-') && Instant::now() > deadline => return Err(failed(why)),
                why if why.starts_with('-') => {}
                invite => return invite.parse().map_err(failed),
            }
        }
    }

    /// Returns the address of a node.
    #[must_use]
    pub fn address(&self, node: usize) -> &str {
        self.test_nodes[node].host.listen()
    }

    /// Returns how often a node refused something for this reason, which is a field of `netabase::Refused`.
    ///
    /// # Errors
    /// As [`Processes::ask`].
    pub fn refused(&mut self, node: usize, reason: &str) -> Result<u64, TestError> {
        let told = self.ask(node, "refused")?;
        let field = format!(" {reason}: ");
        let count = told.split_once(&field).and_then(|(_, rest)| rest.split([',', ' ']).next()?.parse().ok());
        count.ok_or_else(|| failed(format!("there is no counter for {reason}: {told}")))
    }

    /// Returns the peer id of a node.
    #[must_use]
    pub fn peer(&self, node: usize) -> &str {
        &self.test_nodes[node].peer
    }

    /// Returns whether a node is running.
    #[must_use]
    pub fn is_running(&self, node: usize) -> bool {
        self.test_nodes[node].running.is_some()
    }

    /// Returns the nodes that are members according to this node.
    ///
    /// # Errors
    /// As [`Processes::ask`].
    pub fn members(&mut self, node: usize) -> Result<Vec<usize>, TestError> {
        let members = self.ask(node, "members")?;
        let test_node = |peer: &str| self.test_nodes.iter().position(|test_node| test_node.peer == peer);
        Ok(members.split_whitespace().filter_map(test_node).collect())
    }

    /// Returns the panic messages that the nodes wrote to their standard error.
    #[must_use]
    pub fn panics(&self) -> Vec<String> {
        let stderr =
            |test_node: &TestNode| std::fs::read_to_string(test_node.dir.join(STDERR_FILE)).unwrap_or_default();
        let panics = |text: String| text.lines().filter(|line| line.contains("panicked")).map(str::to_owned).collect();
        self.test_nodes.iter().map(stderr).flat_map::<Vec<String>, _>(panics).collect()
    }

    /// Waits until all running nodes report the same state hash. There must be no writes in the meantime.
    ///
    /// # Errors
    /// If two nodes differ at the same round, or do not reach the same round in time.
    #[expect(clippy::disallowed_methods, reason = "polls another process, with a deadline")]
    pub fn wait_for_same_hash(&mut self) -> Result<String, TestError> {
        let deadline = Instant::now() + ANSWER_TIMEOUT;
        loop {
            let running: Vec<usize> = (0..self.len()).filter(|&node| self.is_running(node)).collect();
            let hashes = running.iter().map(|&node| self.ask(node, "hash")).collect::<Result<BTreeSet<_>, _>>()?;
            let hashes: Vec<String> = hashes.into_iter().collect();
            if let [hash] = &hashes[..] {
                return Ok(hash.clone());
            }
            let rounds: BTreeSet<&str> =
                hashes.iter().map(|hash| hash.split_once(':').map_or(hash.as_str(), |(round, _)| round)).collect();
            if rounds.len() < hashes.len() {
                return Err(failed(format!("nodes differ at the same round: {hashes:?}")));
            }
            if Instant::now() > deadline {
                return Err(failed(format!("the nodes did not reach the same round in time: {hashes:?}")));
            }
            std::thread::sleep(Duration::from_millis(10));
        }
    }
}

impl Drop for Processes {
    fn drop(&mut self) {
        for node in 0..self.len() {
            let _ = self.kill(node);
        }
    }
}
