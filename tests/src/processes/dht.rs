//! Nodes that share nothing but the DHT.

use std::path::Path;
use std::time::{Duration, Instant};

use netabase::NetworkKey;

use super::{ANSWER_TIMEOUT, Processes, failed};
use crate::{Host, TestError};

impl Processes {
    /// Starts nodes on loopback that belong to the same DHT. Each has a private network of its own. The first one is the
    /// bootstrap node of the others.
    ///
    /// # Errors
    /// If a node does not start.
    #[expect(clippy::disallowed_methods, reason = "polls another process, with a deadline")]
    pub fn start_in_dht(binary: &Path, dir: &Path, nodes: usize) -> Result<Self, TestError> {
        let mut processes = Self::new(binary, dir, Host::on_loopback(nodes)?)?;
        for test_node in &mut processes.test_nodes {
            test_node.told = vec![NetworkKey::generate().map_err(failed)?.to_string(), "dht".into()];
        }
        processes.restart(0)?;
        let deadline = Instant::now() + ANSWER_TIMEOUT;
        let address = loop {
            match processes.ask(0, "dht")? {
                address if address != "-" => break address,
                _ if Instant::now() > deadline => return Err(failed("the bootstrap node does not listen")),
                _ => std::thread::sleep(Duration::from_millis(5)),
            }
        };
        for test_node in &mut processes.test_nodes[1..] {
            test_node.told.push(address.clone());
        }
        (1..nodes).try_for_each(|node| processes.launch(node))?;
        (1..nodes).try_for_each(|node| processes.started(node))?;
        Ok(processes)
    }
}
