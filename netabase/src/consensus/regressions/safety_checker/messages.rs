//! Checks the Paxos messages of one epoch against the safety rules.

use std::collections::{BTreeMap, BTreeSet};

use libp2p::PeerId;

use crate::command::{Entry, EntryId};
use crate::consensus::id::{Ballot, Round};
use crate::consensus::log::Mirror;
use crate::consensus::message::{Accepted, PaxosAnswer, PaxosRequest};
use crate::testing::PassingMessage;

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
pub(super) struct EpochChecker {
    campaigns: BTreeMap<Ballot, PeerId>,
    /// The ballots under which an entry was proposed.
    used: BTreeSet<Ballot>,
    /// The entry of each proposal, and the peers that have accepted it.
    proposed: BTreeMap<(Round, Ballot), (EntryId, BTreeSet<PeerId>)>,
    chosen: BTreeMap<Round, EntryId>,
    votes: BTreeMap<PeerId, Votes>,
    /// The round and the ballot of each request, and what its receiver had answered before it was sent. A duplicated request gets
    /// two answers.
    requests: BTreeMap<u64, (Round, Ballot, Votes)>,
}

/// The durable log of the node that sends a message. `None` if it is scripted, has stopped, or has left the epoch of the message.
pub(super) type SendersLog<'l> = Option<&'l Mirror>;

impl EpochChecker {
    /// Checks a request of a real node.
    pub(super) fn check_request(
        &mut self,
        message: &PassingMessage<'_>,
        request: &PaxosRequest,
        log: SendersLog<'_>,
        majority: usize,
    ) {
        match *request {
            PaxosRequest::Prepare { ballot, .. } => {
                // A ballot whose promise was lost in a power cut may be used for another campaign, as nothing was proposed under it.
                assert!(!self.used.contains(&ballot), "D6, D12: another election under ballot {ballot}");
                let candidate = *self.campaigns.entry(ballot).or_insert(message.from);
                assert_eq!(candidate, message.from, "two candidates under ballot {ballot}");
            }
            PaxosRequest::Propose { round, ballot, ref entry } => {
                self.used.insert(ballot);
                let (first, _) = self.proposed.entry((round, ballot)).or_insert((entry.id, BTreeSet::new()));
                assert_eq!(*first, entry.id, "D6, D12: two entries in round {round} under ballot {ballot}");
                assert!(log.is_none_or(|log| log.ballot() >= ballot), "D2: the promise of {ballot} is not durable");
                let has_promised = |votes: &&Votes| votes.promises.range((ballot, 0)..(ballot + 1, 0)).next().is_some();
                let promises = 1 + self.votes.values().filter(has_promised).count();
                let saw_campaign = self.campaigns.contains_key(&ballot);
                assert!(promises >= majority || !saw_campaign, "a proposal under {ballot} follows {promises} promises");
            }
            PaxosRequest::Commit { round, ballot, entry: Entry { id, .. } }
            | PaxosRequest::CommitById { round, ballot, id } => {
                if let Some((_, peers)) =
                    self.proposed.get(&(round, ballot)).filter(|_| !self.chosen.contains_key(&round))
                {
                    let votes = peers.len() + usize::from(log.is_none_or(|log| log.has_accepted(round, ballot)));
                    assert!(votes >= majority, "D2: round {round} is committed with {votes} durable acceptances");
                }
                self.choose(round, id);
            }
        }
    }

    /// Keeps what the answer to this request must agree with.
    pub(super) fn expect_answer(&mut self, message: &PassingMessage<'_>, request: &PaxosRequest) {
        if let PaxosRequest::Prepare { round, ballot } | PaxosRequest::Propose { round, ballot, .. } = *request {
            self.requests.insert(message.request, (round, ballot, self.votes.entry(message.to).or_default().clone()));
        }
    }

    pub(super) fn check_answer(&mut self, message: &PassingMessage<'_>, answer: PaxosAnswer, log: SendersLog<'_>) {
        let Some((round, ballot, before)) = self.requests.get(&message.request).cloned() else { return };
        let keeps_promises = before.promises.range((ballot + 1, 0)..).all(|(_, from)| round < *from);
        match answer {
            PaxosAnswer::Promise(rows) => {
                assert!(log.is_none_or(|log| log.ballot() >= ballot), "D1: the promise of {ballot} is not durable");
                assert!(keeps_promises, "D5: a promise of {ballot} follows a greater one");
                for (round, accepted) in before.accepted.range(round..).filter(|it| !self.chosen.contains_key(it.0)) {
                    let is_reported = |row: &Accepted| row.round == *round && row.ballot >= *accepted;
                    assert!(rows.iter().any(is_reported), "D7, D8: a promise lacks the acceptance in round {round}");
                }
                self.votes.entry(message.from).or_default().promises.insert((ballot, round));
            }
            PaxosAnswer::Accepted => {
                let is_durable = log.is_none_or(|log| log.has_accepted(round, ballot));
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

    pub(super) fn has_seen_a_commit(&self) -> bool {
        !self.chosen.is_empty()
    }

    pub(super) fn chosen(&self, round: Round) -> Option<EntryId> {
        self.chosen.get(&round).copied()
    }

    pub(super) fn choose(&mut self, round: Round, id: EntryId) {
        assert_eq!(*self.chosen.entry(round).or_insert(id), id, "two entries are chosen for round {round}");
        self.votes.values_mut().for_each(|votes| _ = votes.accepted.remove(&round));
    }
}
