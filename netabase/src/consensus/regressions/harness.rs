//! Runs one real node among voters whose messages the test writes.
//!
//! ```text
//! test ──Prepare, Propose, Commit──▶ node ──▶ held disks     node ──Prepare, Propose──▶ ScriptedPeer::asked ──▶ test
//! ```
//! Invariants:
//! - A test waits for a condition, never for a fixed time.
//! - To check that something does *not* happen, a test first waits until a sync is held, then until the node has
//!   answered many later messages.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use libp2p::PeerId;
use tokio::time::Instant;

use super::scripted_peer::ScriptedPeer;
use crate::command::{Command, Entry, SessionId, Write};
use crate::consensus::fixture::batch;
use crate::consensus::id::{Incarnation, Round, Voters};
use crate::consensus::leadership::Timing;
use crate::consensus::log::Mirror;
use crate::consensus::message::Greeting;
use crate::consensus::replica::Replica;
use crate::consensus::tests::founders::Founders;
use crate::handle::Netabase;
use crate::node::{Node, NodeParts, Tuning};
use crate::schema::RecordId;
use crate::simulated::Host;
use crate::testing::fixture::Item;
use crate::testing::waiting::{DEADLINE, until};
use crate::testing::{Cluster, Disks, Fabric, ForgetfulDisk, Unsynced};

/// The incarnation of a directory that has replaced the one of a voter.
pub(super) const OTHER: Incarnation = Incarnation([77; 16]);

/// Returns the timing of a node that follows any leader and never campaigns.
pub(super) fn passive() -> Tuning {
    let hour = Duration::from_secs(3_600);
    let mut tuning = Tuning::default();
    tuning.cluster.timing = Timing { heartbeat: Duration::from_millis(50), election_timeout: hour, jitter: hour };
    tuning
}

/// Returns the timing of a node that campaigns as soon as the others agree. It waits 15 s for answers that the test
/// holds back.
pub(super) fn eager() -> Tuning {
    let timing = Timing {
        heartbeat: Duration::from_millis(20),
        election_timeout: Duration::from_millis(100),
        jitter: Duration::from_millis(5),
    };
    let mut tuning = Tuning::default().request_timeout(Duration::from_secs(30));
    (tuning.cluster.timing, tuning.cluster.vote_timeout) = (timing, Duration::from_secs(15));
    tuning
}

/// The node, its disks and its position among the voters.
pub(super) struct Harness {
    pub(super) fabric: Fabric,
    pub(super) voters: Voters,
    pub(super) position: usize,
    pub(super) tuning: Tuning,
    pub(super) machine: Host,
    founders: Founders,
    disks: Disks,
    node: Option<Arc<Node>>,
}

impl Harness {
    /// Starts the node at this position among `voters` voters. The other voters are scripted peers, which have greeted
    /// the node.
    pub(super) async fn start(voters: usize, position: usize, tuning: Tuning) -> (Harness, Vec<ScriptedPeer>) {
        let disks = Disks::new();
        let founders = Founders::new(voters, |at| (at == position).then(|| Arc::new(disks.mount()) as _));
        let mut harness = Harness {
            fabric: Fabric::new(0),
            voters: founders.voters(),
            position,
            tuning,
            machine: Host::default(),
            founders,
            disks,
            node: None,
        };
        let peers: Vec<ScriptedPeer> =
            (0..voters).filter(|&other| other != position).map(|other| ScriptedPeer::join(&harness, other)).collect();
        harness.restart(&peers).await;
        (harness, peers)
    }

    pub(super) fn me(&self) -> PeerId {
        self.founders.peer(self.position)
    }

    /// Returns the voter at this position.
    pub(super) fn peer(&self, position: usize) -> PeerId {
        self.founders.peer(position)
    }

    pub(super) fn node(&self) -> &Arc<Node> {
        self.node.as_ref().expect("the node is running")
    }

    pub(super) fn handle(&self) -> Netabase<Item> {
        Netabase::of(self.node().clone())
    }

    pub(super) fn disks(&self) -> &Disks {
        &self.disks
    }

    pub(super) fn log_disk(&self) -> ForgetfulDisk {
        self.disks.log()
    }

    pub(super) fn store_disk(&self) -> ForgetfulDisk {
        self.disks.store()
    }

    pub(super) fn lose_log(&self) {
        self.disks.lose_log();
    }

    /// Reads from the part of the node's log that is durable.
    pub(super) fn durable<T>(&self, look: impl FnOnce(&Mirror) -> T) -> T {
        self.replica().log().durable(look)
    }

    pub(super) fn applied(&self) -> Round {
        self.replica().applied()
    }

    fn replica(&self) -> Arc<Replica> {
        self.node().replica().expect("the node is running")
    }

    pub(super) async fn crash(&mut self, unsynced: Unsynced) {
        self.fabric.cut(self.me());
        self.disks.power_cut(unsynced);
        self.node.take().expect("the node is running").kill().await;
    }

    pub(super) async fn stop(&mut self) {
        self.node.take().expect("the node is running").shut_down().await.expect("the disks work");
        self.fabric.cut(self.me());
    }

    pub(super) async fn restart(&mut self, peers: &[ScriptedPeer]) {
        let volume = Arc::new(self.disks.mount());
        let node_parts =
            NodeParts { tuning: self.tuning, ..self.founders.node_parts(self.position, &self.fabric, volume) };
        self.node = Some(self.machine.clone().run(Node::start(node_parts)).await.expect("the node starts"));
        for scripted_peer in peers {
            scripted_peer.greet().await;
        }
    }

    /// Returns the greeting that a voter with this incarnation sends.
    pub(super) fn greeting(&self, incarnation: Incarnation) -> Greeting {
        self.founders.greeting(incarnation)
    }

    pub(super) async fn until(&self, condition: impl Fn(&Node) -> bool) {
        until(|| condition(self.node())).await;
    }

    /// Waits until the node has started a sync of its log that the test holds.
    pub(super) async fn until_log_held(&self) {
        let disk = self.log_disk();
        until(|| disk.syncs_held() > 0).await;
    }

    /// Makes the node the leader: the peers, which have accepted nothing yet, agree to every request until it leads.
    pub(super) async fn elect(&self, peers: &mut [ScriptedPeer]) {
        for scripted_peer in &*peers {
            scripted_peer.script().agrees = true;
        }
        agree_until(peers, || self.node().local_status().leads).await;
    }
}

/// Agrees to every request of the node until the condition holds.
pub(super) async fn agree_until(peers: &mut [ScriptedPeer], condition: impl Fn() -> bool) {
    until(|| {
        if condition() {
            return true;
        }
        for scripted_peer in &mut *peers {
            while let Ok(asked) = scripted_peer.asked.try_recv() {
                asked.agree();
            }
        }
        false
    })
    .await;
}

/// Retries a write until it succeeds: the cluster may have to elect a leader first.
pub(super) async fn put_until_acknowledged(cluster: &Cluster<Item>, position: usize, id: u64) {
    let deadline = Instant::now() + DEADLINE;
    while let Err(error) = cluster.node(position).put_record(item(id)).await {
        assert!(Instant::now() < deadline, "no write succeeded in time: {error}");
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
}

pub(super) fn item(id: u64) -> Item {
    Item { id, name: format!("name {id}") }
}

/// Returns the session that [`open_session_entry`] opens when its entry is chosen in this round.
pub(super) fn session(round: Round) -> SessionId {
    SessionId { round, position: 0 }
}

pub(super) fn open_session_entry(n: u64) -> Entry {
    batch(n, &[Command::Open { nonce: [n.to_be_bytes()[7]; 16] }])
}

/// Returns an entry that puts this item as request `number` of the session.
pub(super) fn put_entry(n: u64, session: SessionId, number: u64, item: &Item) -> Entry {
    let value = Bytes::from(crate::Record::__encode(item).unwrap());
    let write = Write::Put { record: RecordId::of_member::<Item, Item>(), value };
    batch(n, &[Command::Execute { session, number, floor: number, action: write.into() }])
}
