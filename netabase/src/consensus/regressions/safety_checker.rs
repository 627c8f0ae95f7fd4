//! Random simulations in which an [`Observer`] checks the rules of consensus at every message, and against the disks.
//!
//! A broken rule loses a write only after further faults at the right moments, but it shows in the messages at once. The
//! [losses](super) 1 and 5 showed as two entries in one round under one ballot. All losses showed as two entries chosen for one round.
//!
//! In `cluster`, all voters are real. There, a check on one node often hides a missing check on another. So `follower` and `leader`
//! each run one real node among scripted voters, which do whatever Paxos allows.

mod cluster;
mod follower;
mod leader;
mod messages;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;

use libp2p::PeerId;
use tokio::time::{Instant, sleep};

use self::messages::{EpochChecker, SendersLog};
use super::harness::{Harness, OTHER, item};
use super::scripted_peer::ScriptedPeer;
use crate::consensus::log::Mirror;
use crate::consensus::message::{Accepted, Envelope, PaxosAnswer, PaxosRequest};
use crate::error::Result;
use crate::handle::Netabase;
use crate::network::Channel;
use crate::node::Node;
use crate::testing::fixture::Item;
use crate::testing::waiting::DEADLINE;
use crate::testing::{Fabric, ForgetfulDisk, PassingMessage, Random, Unsynced, spawn};

/// Sees all messages of a network, and the outcomes of the writes that it starts.
#[derive(Clone)]
struct Observer(Arc<Mutex<Observed>>);

#[derive(Default)]
struct Observed {
    epochs: BTreeMap<u64, EpochChecker>,
    nodes: BTreeMap<PeerId, Weak<Node>>,
    /// The voters whose requests the test writes.
    scripted: BTreeSet<PeerId>,
    /// The number of voters that must accept an entry.
    majority: usize,
    acknowledged: Vec<Item>,
}

impl Observer {
    fn new(fabric: &Fabric, voters: usize) -> Self {
        let observer = Observer(Arc::new(Mutex::new(Observed { majority: voters / 2 + 1, ..Observed::default() })));
        let of_network = observer.clone();
        fabric.set_filter(Some(Box::new(move |message| {
            if message.channel == Channel::Paxos {
                of_network.lock().check(message);
            }
            true
        })));
        observer
    }

    fn of_harness(harness: &Harness, peers: &[ScriptedPeer]) -> Self {
        let observer = Observer::new(&harness.fabric, peers.len() + 1);
        observer.lock().scripted = peers.iter().map(|scripted_peer| scripted_peer.peer).collect();
        observer.follow([harness.node()]);
        observer
    }

    fn lock(&self) -> MutexGuard<'_, Observed> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Sets the running nodes, whose messages are compared with their logs.
    fn follow<'n>(&self, nodes: impl IntoIterator<Item = &'n Arc<Node>>) {
        self.lock().nodes = nodes.into_iter().map(|node| (node.peer_id(), Arc::downgrade(node))).collect();
    }

    /// Starts a write at a random running node.
    fn start_write(&self, item: Item, random: &mut Random) {
        let nodes: Vec<_> = self.lock().nodes.values().filter_map(Weak::upgrade).collect();
        let Some(node) = nodes.get(random.index(nodes.len().max(1))) else { return };
        let (db, observer) = (Netabase::<Item>::of(node.clone()), self.clone());
        drop(spawn(async move { db.put_record(item.clone()).await.map(|_| observer.lock().acknowledged.push(item)) }));
    }

    /// Checks that a node accepts a last write, and then holds all acknowledged ones.
    async fn check_writes(&self, db: &Netabase<Item>) -> Result<()> {
        let (acknowledged, last, deadline) =
            (self.lock().acknowledged.clone(), item(u64::MAX), Instant::now() + DEADLINE);
        while let Err(error) = db.put_record(last.clone()).await {
            assert!(Instant::now() < deadline, "no write succeeded in time: {error}");
            sleep(Duration::from_millis(10)).await;
        }
        for item in acknowledged.into_iter().chain([last]) {
            assert!(db.get_record::<Item>(item.id).await?.as_ref() == Some(&item), "write {} is lost", item.id);
        }
        Ok(())
    }

    /// Records an entry that the scripted voters have chosen.
    fn choose(&self, row: &Accepted) {
        self.lock().epochs.entry(0).or_default().choose(row.round, row.entry.id);
    }

    /// Checks a running node against what its log would hold after a power cut.
    fn check_node(&self, node: &Node, log_disk: &ForgetfulDisk) {
        let Ok(replica) = node.replica() else { return };
        if log_disk.syncs_failed() > 0 {
            return;
        }
        let (log, status, observed) = (replica.log(), node.local_status(), self.lock());
        for row in log.check_against(log_disk) {
            let chosen = |epoch: &EpochChecker| epoch.chosen(row.round);
            let chosen = observed.epochs.values().rev().find_map(chosen);
            assert!(
                chosen.is_none_or(|id| id == row.entry.id),
                "D10: the log has another entry in round {}",
                row.round
            );
        }
        let (stored, logged) = (replica.machine().store().durable_round(), log.durable(Mirror::chosen));
        assert!(stored <= logged || !status.votes, "D10: the store has round {stored}, and the log only {logged}");
        assert_eq!(status.instance_restarts, 0, "D12: the Paxos instance has stopped");
    }
}

impl Observed {
    fn check(&mut self, message: &PassingMessage<'_>) {
        let replica = self.nodes.get(&message.from).and_then(Weak::upgrade).and_then(|node| node.replica().ok());
        match replica {
            Some(replica) => replica.log().durable(|log| self.check_with(message, Some(log))),
            None => self.check_with(message, None),
        }
    }

    fn check_with(&mut self, message: &PassingMessage<'_>, log: SendersLog<'_>) {
        if !message.answer {
            let request = Envelope::<PaxosRequest>::decode(message.payload).expect("nodes send valid messages");
            let (epoch, log) = (request.epoch, log.filter(|log| log.epoch() == request.epoch));
            let checker = self.epochs.entry(epoch.0).or_default();
            if !self.scripted.contains(&message.from) {
                checker.check_request(message, &request.body, log, self.majority);
            }
            checker.expect_answer(message, &request.body);
        } else if let Ok(answer) = Envelope::<PaxosAnswer>::decode(message.payload)
            // A vote from a replaced directory does not count (D14).
            && answer.incarnation != OTHER
        {
            let log = log.filter(|log| log.epoch() == answer.epoch);
            self.epochs.entry(answer.epoch.0).or_default().check_answer(message, answer.body, log);
        }
    }
}

fn draw_power_cut(random: &mut Random) -> Unsynced {
    [Unsynced::Torn { seed: random.next_number() }, Unsynced::Lost, Unsynced::Kept][random.index(3)]
}
