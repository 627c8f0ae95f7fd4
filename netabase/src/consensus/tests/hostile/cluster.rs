//! Two real nodes of a cluster with three founders, and checks that they still work after hostile input from the third.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use libp2p::{Multiaddr, PeerId};
use tokio::task::JoinHandle;

use super::voter::{NodeRequest, Voter};
use crate::cluster::{NetworkSource, TemporaryNetworks};
use crate::consensus::genesis::{Admission, Founder, Genesis};
use crate::consensus::id::Incarnation;
use crate::directory::Directory;
use crate::network::{Identity, NetworkLimits, Sockets};
use crate::node::{BootstrapOptions, Limits, Node, NodeParts, StoredMetadata, Tuning};
use crate::schema::Catalog;
use crate::storage::{CACHE_BYTES, StoreKind};
use crate::testing::fixture::Item;
use crate::testing::isolated::{panics, resident_bytes};
use crate::{Netabase, Receipt, Role};

/// How long a test waits for a leader, or for any other condition, before it fails.
const DEADLINE: Duration = Duration::from_secs(15);
/// How long a write may take once there is a leader.
const WRITE_MAX: Duration = Duration::from_secs(2);
const GROWTH_BYTES_MAX: usize = 50 << 20;
/// How long a test counts events that must be rare.
const OBSERVATION_TIME: Duration = Duration::from_secs(2);
const POLL_INTERVAL: Duration = Duration::from_millis(10);

pub(super) struct AttackedCluster {
    pub(super) nodes: [Netabase<Item>; 2],
    pub(super) voter: Voter,
    _directories: [tempfile::TempDir; 2],
    next: u64,
    resident: usize,
}

impl AttackedCluster {
    /// Starts two nodes, which elect a leader, and the hostile voter, which greets both.
    pub(super) async fn start() -> AttackedCluster {
        let identities = [(); 3].map(|()| Identity::generate());
        let directories = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let catalog = Catalog::of::<Item>().unwrap();
        let founder = |(place, identity): (usize, &Identity)| match directories.get(place) {
            Some(directory) => {
                StoredMetadata::founder(&Directory::open(directory.path(), CACHE_BYTES).unwrap(), identity).unwrap()
            }
            None => Founder { peer: identity.peer_id(), incarnation: Incarnation::new(identity) },
        };
        let genesis = Genesis::new(identities.iter().enumerate().map(founder).collect(), &catalog);
        // Each node gets the addresses of those that started before it, and dials them.
        let mut known: Vec<(PeerId, Vec<Multiaddr>)> = identities.iter().map(|id| (id.peer_id(), Vec::new())).collect();
        let mut nodes = Vec::new();
        for (place, directory) in directories.iter().enumerate() {
            let admission = Admission { genesis: genesis.clone(), peers: Vec::new(), applied: 0 };
            let listen = ["/ip4/127.0.0.1/tcp/0", "/ip4/127.0.0.1/tcp/0/ws", "/ip4/127.0.0.1/udp/0/quic-v1"]
                .map(|address| address.parse().unwrap());
            let node_parts = NodeParts {
                catalog: catalog.clone(),
                identity: identities[place].clone(),
                bootstrap_options: BootstrapOptions {
                    admission: Some(admission),
                    ..BootstrapOptions::founded(known.clone())
                },
                rebuild: None,
                volume: Arc::new(Directory::open(directory.path(), CACHE_BYTES).unwrap()),
                network_source: NetworkSource::Sockets { listen: listen.to_vec(), sockets: Sockets::System },
                temporary_networks: TemporaryNetworks::Libp2p(Sockets::System),
                announced: Vec::new(),
                store: StoreKind::Redb,
                limits: Limits::default(),
                network_limits: NetworkLimits::default(),
                tuning: Tuning::default().request_timeout(Duration::from_secs(10)),
                client_rules: None,
            };
            let node = Netabase::<Item>::of(Node::start(node_parts).await.unwrap());
            known[place].1 = node.status().await.unwrap().listen_addresses;
            nodes.push(node);
        }
        let nodes: [Netabase<Item>; 2] = nodes.try_into().unwrap();
        let honest = [0, 1].map(|place| known[place].clone());
        let voter = Voter::start(&identities[2], &genesis, honest).await;
        let mut cluster = AttackedCluster { nodes, voter, _directories: directories, next: 0, resident: 0 };
        for _ in 0..20 {
            cluster.assert_works_after("the start").await;
        }
        cluster.resident = resident_bytes();
        cluster
    }

    pub(super) fn peers(&self) -> [PeerId; 2] {
        [0, 1].map(|place| self.nodes[place].peer_id())
    }

    /// Returns the greatest round that both nodes have applied.
    pub(super) async fn applied(&self) -> u64 {
        let mut applied = u64::MAX;
        for node in &self.nodes {
            applied = applied.min(node.status().await.unwrap().applied_round);
        }
        applied
    }

    /// Returns the applied round of both nodes once it is the same. No writes may be open.
    pub(super) async fn settled_round(&self) -> u64 {
        let same = until(async || {
            let [one, other] = [self.nodes[0].status().await.unwrap(), self.nodes[1].status().await.unwrap()];
            (one.applied_round == other.applied_round).then_some(one.applied_round)
        });
        same.await.expect("the nodes did not reach the same round")
    }

    /// Counts how often the honest nodes lose their leader within `OBSERVATION_TIME`.
    pub(super) async fn leaders_lost(&self) -> usize {
        let (started, mut lost, mut seen) = (Instant::now(), 0, [None, None]);
        let mut again = tokio::time::interval(POLL_INTERVAL);
        while started.elapsed() < OBSERVATION_TIME {
            for (node, seen) in self.nodes.iter().zip(&mut seen) {
                let before = std::mem::replace(seen, node.status().await.unwrap().leader);
                lost += usize::from(before.is_some() && *seen != before);
            }
            again.tick().await;
        }
        lost
    }

    /// Counts how often the honest nodes ask the voter for rows within `OBSERVATION_TIME`.
    pub(super) async fn pages_asked_for(&self) -> usize {
        let pages = Arc::new(AtomicUsize::new(0));
        let counting = Arc::clone(&pages);
        self.voter.answer_with(move |_, asked| {
            counting.fetch_add(usize::from(matches!(asked, NodeRequest::Sync(_))), Ordering::Relaxed);
            None
        });
        tokio::time::sleep(OBSERVATION_TIME).await;
        self.voter.answer_honestly();
        pages.load(Ordering::Relaxed)
    }

    /// Returns the index of the node that both nodes follow.
    pub(super) async fn leader(&self) -> usize {
        until(async || self.leader_now().await).await.expect("the honest nodes did not agree on a leader")
    }

    async fn leader_now(&self) -> Option<usize> {
        let leader = self.nodes[0].status().await.unwrap().leader?;
        let agreed = self.nodes[1].status().await.unwrap().leader == Some(leader);
        self.peers().iter().position(|peer| *peer == leader).filter(|_| agreed)
    }

    /// Checks that both honest nodes accept a write in time once there is a leader, and that neither was harmed.
    pub(super) async fn assert_works_after(&mut self, after: &str) {
        let started = Instant::now();
        let mut outcome = Err("no leader".to_owned());
        // The leader may change during a write; then the write is repeated with the next leader.
        while outcome.is_err() && started.elapsed() < DEADLINE {
            let leader = self.leader().await;
            outcome = self.write(leader).await;
        }
        assert_eq!(outcome, Ok(()), "after {after}");
        self.check(after).await;
        if after != "the start" {
            println!("{:>6} ms, {:>3} MiB  {after}", started.elapsed().as_millis(), self.growth_bytes() >> 20);
        }
    }

    async fn write(&mut self, leader: usize) -> Result<(), String> {
        for place in [leader, 1 - leader] {
            self.next += 1;
            let item = Item { id: self.next, name: format!("at {place}") };
            let written = tokio::time::timeout(WRITE_MAX, self.nodes[place].put_record(item.clone())).await;
            match written {
                Ok(Ok(_)) => {}
                other => return Err(format!("a write at node {place}, the leader is {leader}: {other:?}")),
            }
            assert_eq!(self.nodes[place].get_record::<Item>(item.id).await.unwrap(), Some(item));
        }
        Ok(())
    }

    /// Starts a write at each node without waiting for it.
    pub(super) fn writes_under_way(&mut self) -> Vec<JoinHandle<crate::Result<Receipt>>> {
        let mut write = |node: &Netabase<Item>| {
            self.next += 1;
            tokio::spawn(node.put_record(Item { id: self.next, name: "under way".into() }))
        };
        self.nodes.iter().map(&mut write).collect()
    }

    async fn check(&self, after: &str) {
        assert_eq!(panics(), 0, "a node panicked after {after}");
        for node in &self.nodes {
            let status = node.status().await.unwrap();
            assert_eq!(status.role, Role::Voter, "a node gave up its vote after {after}");
            assert_eq!(status.paxos_restarts, 0, "a Paxos instance died after {after}");
        }
        let growth = self.growth_bytes();
        assert!(self.resident == 0 || growth < GROWTH_BYTES_MAX, "the nodes grew by {growth} bytes after {after}");
    }

    fn growth_bytes(&self) -> usize {
        resident_bytes().saturating_sub(self.resident)
    }

    /// Checks that both nodes hold the same state, and stops them.
    pub(super) async fn end(mut self) {
        self.assert_works_after("everything").await;
        let same = until(async || {
            let [one, other] = [self.nodes[0].state_hash().await.unwrap(), self.nodes[1].state_hash().await.unwrap()];
            assert!(one.round != other.round || one == other, "the states of the nodes differ: {one} and {other}");
            (one.round == other.round).then_some(())
        });
        same.await.expect("the nodes did not reach the same round");
        for node in self.nodes {
            node.shutdown().await.unwrap();
        }
        assert_eq!(panics(), 0);
    }
}

/// Polls until `look` returns a value. `None` if the deadline passes first.
pub(super) async fn until<T>(mut look: impl AsyncFnMut() -> Option<T>) -> Option<T> {
    let started = Instant::now();
    let mut again = tokio::time::interval(POLL_INTERVAL);
    while started.elapsed() < DEADLINE {
        if let Some(seen) = look().await {
            return Some(seen);
        }
        again.tick().await;
    }
    None
}
