//! Nodes of a private network.

use std::path::Path;
use std::time::{Duration, Instant};

use netabase::NetworkKey;

use super::{Processes, failed};
use crate::{Host, TestError};

/// The longest time until all nodes are connected. On an idle machine they need less than two seconds. If the first messages
/// are lost, the next ones follow after 30 seconds.
const TIMEOUT: Duration = Duration::from_secs(90);

impl Processes {
    /// Starts a node of this private network on each of these hosts. The nodes get no addresses.
    ///
    /// # Errors
    /// If a node does not start.
    pub fn start_private(binary: &Path, dir: &Path, hosts: Vec<Host>, key: &NetworkKey) -> Result<Self, TestError> {
        let mut nodes = Self::new(binary, dir, hosts)?;
        nodes.test_nodes.iter_mut().for_each(|test_node| test_node.told = vec![key.to_string()]);
        nodes.start_all()?;
        Ok(nodes)
    }

    /// Does the same, but gives the other nodes the address of the first one.
    ///
    /// # Errors
    /// If a node does not start.
    pub fn start_private_with_relay(
        binary: &Path,
        dir: &Path,
        hosts: Vec<Host>,
        key: &NetworkKey,
    ) -> Result<Self, TestError> {
        let mut nodes = Self::new(binary, dir, hosts)?;
        let relay = format!("{}/p2p/{}", nodes.test_nodes[0].host.listen(), nodes.test_nodes[0].peer);
        nodes.test_nodes.iter_mut().for_each(|test_node| test_node.told = vec![key.to_string(), relay.clone()]);
        nodes.test_nodes[0].told.truncate(1);
        nodes.start_all()?;
        Ok(nodes)
    }

    /// Waits until each running node gives this answer, and returns how long that took.
    ///
    /// # Errors
    /// If a node does not give it in time.
    pub fn wait_for(&mut self, question: &str, expected: &str) -> Result<Duration, TestError> {
        let start = Instant::now();
        for node in (0..self.len()).filter(|node| self.test_nodes[*node].running.is_some()).collect::<Vec<_>>() {
            self.wait_for_answer(node, question, |answer| answer == expected)?;
        }
        Ok(start.elapsed())
    }

    /// Asks a node until its answer is as expected.
    ///
    /// # Errors
    /// If the node does not give such an answer in time.
    #[expect(clippy::disallowed_methods, reason = "polls other processes, with a deadline")]
    pub fn wait_for_answer(
        &mut self,
        node: usize,
        question: &str,
        is_expected: impl Fn(&str) -> bool,
    ) -> Result<(), TestError> {
        let deadline = Instant::now() + TIMEOUT;
        loop {
            let answer = self.ask(node, question)?;
            if is_expected(&answer) {
                return Ok(());
            }
            if Instant::now() > deadline {
                return Err(failed(format!("node {node} still answers `{question}` with `{answer}`")));
            }
            std::thread::sleep(Duration::from_millis(5));
        }
    }
}
