//! The file with some nodes of the DHT, so that a restarted node finds the others without a bootstrap node. One address per
//! line.

use std::{collections::BTreeSet, path::PathBuf, time::Duration};

use libp2p::{Multiaddr, PeerId};
use tokio::time::Instant;

use super::files;
use crate::network::address::peer_in;

/// The addresses in the file.
const NODES_MAX: usize = 64;
/// While the file has fewer, each new node is written at once: the node may run only for a moment.
const NODES_MIN: usize = 8;
const WRITE_INTERVAL: Duration = Duration::from_secs(3_600);
/// The pause before the first regular write, in which the node finds others again after a restart.
const FIRST_WRITE_AFTER: Duration = Duration::from_secs(60);
const FILE_BYTES_MAX: u64 = 64 << 10;

#[derive(Debug)]
pub(super) struct SavedNodes {
    /// `None` for a client.
    path: Option<PathBuf>,
    nodes: BTreeSet<Multiaddr>,
    next_write: Instant,
}

impl SavedNodes {
    /// Reads the file. A file that cannot be read counts as empty, and is replaced later.
    pub(super) fn load(path: Option<PathBuf>) -> Self {
        let text = path.as_deref().map(|path| files::read(path, FILE_BYTES_MAX)).unwrap_or_default();
        let nodes = text.lines().filter_map(|line| line.parse().ok()).take(NODES_MAX).collect();
        SavedNodes { path, nodes, next_write: Instant::now() + FIRST_WRITE_AFTER }
    }

    pub(super) fn nodes(&self) -> impl Iterator<Item = (PeerId, Multiaddr)> {
        self.nodes.iter().filter_map(|node| Some((peer_in(node)?, node.clone())))
    }

    /// Writes the nodes that are known now, if it is time to. An empty list never replaces the file.
    pub(super) fn update(&mut self, known: impl Iterator<Item = Multiaddr>, now: Instant) {
        let Some(path) = &self.path else { return };
        let known: BTreeSet<Multiaddr> = known.take(NODES_MAX).collect();
        let must_grow = self.nodes.len() < NODES_MIN && known.len() > self.nodes.len();
        if known.is_empty() || known == self.nodes || !(now >= self.next_write || must_grow) {
            return;
        }
        let text: String = known.iter().map(|node| format!("{node}\n")).collect();
        files::replace(path, &text);
        self.nodes = known;
        self.next_write = now + WRITE_INTERVAL;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn nodes(count: usize) -> Vec<Multiaddr> {
        (0..count)
            .map(|port| format!("/ip4/10.0.0.1/tcp/{}/p2p/{}", port + 1, PeerId::random()).parse().unwrap())
            .collect()
    }

    #[test]
    fn nodes_are_saved_at_once_while_there_are_few_and_rarely_afterwards() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("dht.nodes");
        let load = || SavedNodes::load(Some(path.clone())).nodes().count();
        let (mut saved, start) = (SavedNodes::load(Some(path.clone())), Instant::now());
        let known = nodes(100);
        for (count, in_file) in [(1, 1), (2, 2), (8, 8), (9, 8), (0, 8)] {
            saved.update(known[..count].iter().cloned(), start);
            assert_eq!(load(), in_file, "{count} known nodes");
        }
        saved.update(known.iter().cloned(), start + WRITE_INTERVAL);
        assert_eq!(load(), NODES_MAX);
        std::fs::write(&path, b"\xff\xfe no address").unwrap();
        assert_eq!(load(), 0);
    }
}
