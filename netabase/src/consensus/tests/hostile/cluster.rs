//! Two real nodes of a cluster with three founders, and checks that they still work after hostile input from the third.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use libp2p::{Multiaddr, PeerId};
use tempfile::TempDir;
use tokio::time::Instant;

use super::voter::{HOSTILE, HostileVoter};
use crate::cluster::{NetworkSource, TemporaryNetworks};
use crate::consensus::tests::fake_voter::NodeRequest;
use crate::consensus::tests::founders::Founders;
use crate::directory::Directory;
use crate::network::{self, Channel, NetworkConfig, NetworkLimits, NetworkLimitsInternal as _, Sockets};
use crate::node::{BootstrapOptions, Node, NodeParts, Tuning, Volume};
use crate::sealing::Encryption;
use crate::testing::fixture::Item;
use crate::testing::isolated::{panics, resident_bytes};
use crate::testing::waiting::{DEADLINE, Pending, until_some};
use crate::testing::{Disks, Fabric};
use crate::{Netabase, Receipt, Role};

/// How long a write may take once there is a leader.
const WRITE_MAX: Duration = Duration::from_secs(2);
const GROWTH_BYTES_MAX: usize = 50 << 20;
/// How long a test counts events that must be rare.
const OBSERVATION_TIME: Duration = Duration::from_secs(2);
const POLL_INTERVAL: Duration = Duration::from_millis(10);

pub(super) struct AttackedCluster {
    pub(super) nodes: [Netabase<Item>; 2],
    pub(super) voter: HostileVoter,
    _directories: Vec<TempDir>,
    next: u64,
    resident: usize,
}

impl AttackedCluster {
    /// Starts two nodes, which elect a leader, and the hostile voter, which greets both. Their network and disks are in memory.
    pub(super) async fn start() -> AttackedCluster {
        let volumes = [(); 2].map(|()| Arc::new(Disks::new().mount()) as Arc<dyn Volume>);
        let founders = Founders::new(3, |position| volumes.get(position).cloned());
        let fabric = Fabric::new(0);

        let mut nodes = Vec::new();
        for (position, volume) in volumes.into_iter().enumerate() {
            nodes.push(start_node(founders.node_parts(position, &fabric, volume)).await);
        }

        let (network, events) = fabric.join(founders.peer(HOSTILE));
        let voter = HostileVoter::start(&founders, network, events).await;
        AttackedCluster::warm_up(nodes, voter, Vec::new()).await
    }

    /// The same with sockets on loopback, and with real directories.
    pub(super) async fn over_sockets() -> AttackedCluster {
        let directories = [(); 2].map(|()| TempDir::new().unwrap());
        let open = |directory: &TempDir| {
            Arc::new(Directory::open(directory.path(), crate::memory::Memory::default(), Encryption::OFF).unwrap())
                as Arc<dyn Volume>
        };
        let founders = Founders::new(3, |position| directories.get(position).map(open));
        let listen = ["/ip4/127.0.0.1/tcp/0", "/ip4/127.0.0.1/tcp/0/ws", "/ip4/127.0.0.1/udp/0/quic-v1"]
            .map(|address| address.parse().unwrap());

        // Each node gets the addresses of those that started before it, and dials them.
        let mut known: Vec<(PeerId, Vec<Multiaddr>)> =
            (0..3).map(|position| (founders.peer(position), Vec::new())).collect();
        let mut nodes = Vec::new();
        for (position, directory) in directories.iter().enumerate() {
            let in_memory = founders.node_parts(position, &Fabric::new(0), open(directory));
            let node_parts = NodeParts {
                bootstrap_options: BootstrapOptions {
                    admission: in_memory.bootstrap_options.admission,
                    ..BootstrapOptions::founded(known.clone())
                },
                network_source: NetworkSource::Sockets { listen: listen.to_vec(), sockets: Sockets::System },
                temporary_networks: TemporaryNetworks::Libp2p(Sockets::System),
                ..in_memory
            };
            let node = start_node(node_parts).await;
            known[position].1 = node.status().await.unwrap().listen_addresses;
            nodes.push(node);
        }

        let config = NetworkConfig {
            keypair: founders.identity(HOSTILE).keypair().clone(),
            listen: Vec::new(),
            peers: known[..HOSTILE].to_vec(),
            key: None,
            // The voter's own limits must not stop it from sending large messages.
            limits: NetworkLimits::default()
                .with_payload_bytes_max(Channel::Heartbeat, 1 << 20)
                .with_payload_bytes_max(Channel::Forward, 64 << 20),
            sockets: Sockets::System,
        };
        let (network, events, driver) = network::start(config).await.unwrap();
        drop(crate::tasks::spawn(driver));
        let voter = HostileVoter::start(&founders, network, events).await;
        AttackedCluster::warm_up(nodes, voter, directories.into()).await
    }

    /// Writes a few times before it measures the memory that later checks compare with.
    async fn warm_up(nodes: Vec<Netabase<Item>>, voter: HostileVoter, directories: Vec<TempDir>) -> AttackedCluster {
        let nodes = nodes.try_into().unwrap();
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
        let same = until_some(async || {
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
        until_some(async || self.leader_now().await).await.expect("the honest nodes did not agree on a leader")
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
    pub(super) fn writes_under_way(&mut self) -> Vec<Pending<crate::Result<Receipt>>> {
        let mut write = |node: &Netabase<Item>| {
            self.next += 1;
            Pending::spawn(node.put_record(Item { id: self.next, name: "under way".into() }))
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
        let same = until_some(async || {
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

async fn start_node(node_parts: NodeParts) -> Netabase<Item> {
    let tuning = Tuning::default().request_timeout(Duration::from_secs(10));
    Netabase::of(Node::start(NodeParts { tuning, ..node_parts }).await.unwrap())
}
