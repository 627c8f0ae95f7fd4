//! Checks all messages of a simulated cluster under random faults against the safety rules of Paxos.
//!
//! A broken rule loses a write only after further faults at the right moments, but it shows in the messages at once. Losses 1 and
//! 5 showed as two entries in one round under one ballot. All losses showed as two entries chosen for one round.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;

use libp2p::PeerId;
use tokio::time::sleep;

use super::harness::{item, put_until_acknowledged};
use crate::command::{Entry, EntryId};
use crate::consensus::id::{Ballot, Round};
use crate::consensus::log::Mirror;
use crate::consensus::message::{AcceptedRow, Envelope, PaxosAnswer, PaxosRequest};
use crate::error::Result;
use crate::handle::Netabase;
use crate::network::Channel;
use crate::node::{Node, Tuning};
use crate::testing::fixture::Item;
use crate::testing::{Cluster, PassingMessage, Random, Simulation, spawn};

/// What a voter has answered.
#[derive(Clone, Default)]
struct Votes {
    /// The ballot of each promise, and the round from which on it binds.
    promises: BTreeSet<(Ballot, Round)>,
    /// The greatest ballot in each round that is not chosen yet.
    accepted: BTreeMap<Round, Ballot>,
}

/// The messages of one epoch.
#[derive(Default)]
struct EpochChecker {
    campaigns: BTreeMap<Ballot, PeerId>,
    /// The ballots under which an entry was proposed.
    used: BTreeSet<Ballot>,
    /// The entry of each proposal, and the peers that have accepted it.
    proposed: BTreeMap<(Round, Ballot), (EntryId, BTreeSet<PeerId>)>,
    chosen: BTreeMap<Round, EntryId>,
    votes: BTreeMap<PeerId, Votes>,
    /// The round and the ballot of each open request, and what its receiver had answered before it was sent.
    requests: BTreeMap<u64, (Round, Ballot, Votes)>,
}

/// The durable log of the node that sends a message. `None` if it has left the epoch of the message.
type SendersLog<'l> = Option<&'l Mirror>;

fn has_accepted(log: &Mirror, round: Round, ballot: Ballot) -> bool {
    round <= log.chosen()
        || log.accepted_from(round).next().is_some_and(|row| row.round == round && row.ballot >= ballot)
}

impl EpochChecker {
    fn check_request(
        &mut self,
        message: &PassingMessage<'_>,
        request: PaxosRequest,
        log: SendersLog<'_>,
        majority: usize,
    ) {
        let (round, ballot) = match request {
            PaxosRequest::Prepare { round, ballot } => {
                // A ballot whose promise was lost in a power cut may be used for another campaign, as nothing was proposed under it.
                assert!(!self.used.contains(&ballot), "D6, D12: another election under ballot {ballot}");
                let candidate = *self.campaigns.entry(ballot).or_insert(message.from);
                assert_eq!(candidate, message.from, "two candidates under ballot {ballot}");
                (round, ballot)
            }
            PaxosRequest::Propose { round, ballot, entry } => {
                self.used.insert(ballot);
                let (first, _) = self.proposed.entry((round, ballot)).or_insert((entry.id, BTreeSet::new()));
                assert_eq!(*first, entry.id, "D6, D12: two entries in round {round} under ballot {ballot}");
                assert!(log.is_none_or(|log| log.ballot() >= ballot), "D2: the promise of {ballot} is not durable");
                (round, ballot)
            }
            PaxosRequest::Commit { round, ballot, entry: Entry { id, .. } }
            | PaxosRequest::CommitById { round, ballot, id } => {
                if let Some((_, peers)) =
                    self.proposed.get(&(round, ballot)).filter(|_| !self.chosen.contains_key(&round))
                {
                    let votes = peers.len() + usize::from(log.is_none_or(|log| has_accepted(log, round, ballot)));
                    assert!(votes >= majority, "D2: round {round} is committed with {votes} durable acceptances");
                }
                return self.choose(round, id);
            }
        };
        self.requests.insert(message.request, (round, ballot, self.votes.entry(message.to).or_default().clone()));
    }

    fn check_answer(&mut self, message: &PassingMessage<'_>, answer: PaxosAnswer, log: SendersLog<'_>) {
        let Some((round, ballot, before)) = self.requests.remove(&message.request) else { return };
        let keeps_promises = before.promises.range((ballot + 1, 0)..).all(|(_, from)| round < *from);
        match answer {
            PaxosAnswer::Promise(rows) => {
                assert!(log.is_none_or(|log| log.ballot() >= ballot), "D1: the promise of {ballot} is not durable");
                assert!(keeps_promises, "D5: a promise of {ballot} follows a greater one");
                for (round, accepted) in before.accepted.range(round..).filter(|it| !self.chosen.contains_key(it.0)) {
                    let is_reported = |row: &AcceptedRow| row.round == *round && row.ballot >= *accepted;
                    assert!(rows.iter().any(is_reported), "D7, D8: a promise lacks the acceptance in round {round}");
                }
                self.votes.entry(message.from).or_default().promises.insert((ballot, round));
            }
            PaxosAnswer::Accepted => {
                let is_durable = log.is_none_or(|log| has_accepted(log, round, ballot));
                assert!(is_durable, "D1: the acceptance in round {round} is not durable");
                assert!(keeps_promises, "D5: an acceptance under {ballot} follows a greater promise");
                self.proposed.entry((round, ballot)).and_modify(|(_, peers)| _ = peers.insert(message.from));
                if !self.chosen.contains_key(&round) {
                    let accepted = self.votes.entry(message.from).or_default().accepted.entry(round).or_default();
                    *accepted = ballot.max(*accepted);
                }
            }
            PaxosAnswer::Converged { entry: Some(entry), .. } => self.choose(round, entry.id),
            _ => {}
        }
    }

    fn choose(&mut self, round: Round, id: EntryId) {
        assert_eq!(*self.chosen.entry(round).or_insert(id), id, "two entries are chosen for round {round}");
        self.votes.values_mut().for_each(|votes| _ = votes.accepted.remove(&round));
    }
}

#[derive(Default)]
struct SafetyChecker {
    epochs: BTreeMap<u64, EpochChecker>,
    nodes: BTreeMap<PeerId, Weak<Node>>,
    /// The number of voters that must accept an entry.
    majority: usize,
}

impl SafetyChecker {
    fn check(&mut self, message: &PassingMessage<'_>) {
        let replica = self.nodes.get(&message.from).and_then(Weak::upgrade).and_then(|node| node.replica().ok());
        let mut check = |log: SendersLog<'_>| {
            if !message.answer {
                let request = Envelope::<PaxosRequest>::decode(message.payload).expect("nodes send valid messages");
                let log = log.filter(|log| log.epoch() == request.epoch);
                self.epochs.entry(request.epoch.0).or_default().check_request(
                    message,
                    request.body,
                    log,
                    self.majority,
                );
            } else if let Ok(answer) = Envelope::<PaxosAnswer>::decode(message.payload) {
                let log = log.filter(|log| log.epoch() == answer.epoch);
                self.epochs.entry(answer.epoch.0).or_default().check_answer(message, answer.body, log);
            }
        };
        match replica {
            Some(replica) => replica.log().durable(|log| check(Some(log))),
            None => check(None),
        }
    }
}

/// The state that the test shares with the network and the writers.
#[derive(Clone, Default)]
struct Shared(Arc<Mutex<SafetyChecker>>, Arc<Mutex<Vec<u64>>>);

impl Shared {
    fn checker(&self) -> MutexGuard<'_, SafetyChecker> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn acknowledged(&self) -> MutexGuard<'_, Vec<u64>> {
        self.1.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn follow(&self, cluster: &Cluster<Item>) {
        let running = (0..cluster.len()).filter(|node| cluster.is_running(*node)).map(|node| cluster.running(node));
        self.checker().nodes = running.map(|node| (node.peer_id, Arc::downgrade(node))).collect();
    }

    /// Starts a write at a random node every few milliseconds.
    async fn write(self, mut random: Random) {
        for id in 0.. {
            sleep(random.duration(Duration::from_millis(1)..Duration::from_millis(60))).await;
            let nodes: Vec<_> = self.checker().nodes.values().filter_map(Weak::upgrade).collect();
            let Some(node) = nodes.get(random.index(nodes.len().max(1))) else { continue };
            let (db, shared) = (Netabase::<Item>::of(node.clone()), self.clone());
            drop(spawn(async move { db.put_record(item(id)).await.map(|_| shared.acknowledged().push(id)) }));
        }
    }
}

#[test]
fn all_messages_follow_the_rules_of_paxos_for_every_seed() {
    Simulation::seeds(6).run(simulate);
}

async fn simulate(mut random: Random) -> Result<()> {
    let (voters, shared) = ([3, 3, 5][random.index(3)], Shared::default());
    let mut cluster =
        Cluster::<Item>::start(voters).tuning(Tuning::default().request_timeout(Duration::from_secs(1))).await?;
    shared.checker().majority = voters / 2 + 1;
    shared.follow(&cluster);
    let of_network = shared.clone();
    cluster.fabric().set_filter(Some(Box::new(move |message| {
        if message.channel == Channel::Paxos {
            of_network.checker().check(message);
        }
        true
    })));
    drop(spawn(shared.clone().write(Random::new(random.next_number()))));
    for _ in 0..4 {
        // Votes are in progress for longer, so that faults meet them.
        let longest = |random: &mut Random| Duration::from_millis([2, 20, 80][random.index(3)]);
        cluster.delay_messages(Duration::ZERO..longest(&mut random));
        (0..voters).for_each(|node| cluster.delay_disk(node, Some(Duration::ZERO..longest(&mut random))));
        for _ in 0..3 {
            sleep(random.duration(Duration::ZERO..Duration::from_millis(800))).await;
            cluster.inject_random_fault(&mut random).await;
            shared.follow(&cluster);
        }
        cluster.repair().await?;
        shared.follow(&cluster);
    }
    shared.checker().nodes.clear();
    put_until_acknowledged(&cluster, 0, u64::MAX).await;
    cluster.converged().await?;
    cluster.agreed()?;
    let acknowledged = shared.acknowledged().clone();
    for id in acknowledged {
        assert_eq!(cluster.node(0).linearizable().get_record::<Item>(id).await?, Some(item(id)));
    }
    assert!(shared.checker().epochs.values().any(|epoch| !epoch.chosen.is_empty()), "the checker has seen no commit");
    cluster.shutdown().await
}
