//! A voter without a log or a store, which answers the requests of real nodes as its [`Script`] says.
//!
//! By default it answers greetings, heartbeats, pre-vote requests, confirms and catch-up like a voter without rounds. A test
//! changes the values in these answers, takes over the Paxos requests, or replaces any answer by a hostile one.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::sync::mpsc;

use crate::command::Entry;
use crate::consensus::id::{Ballot, Incarnation, Round};
use crate::consensus::message::{
    Accepted, Envelope, ForwardAnswer, ForwardRequest, Greeting, HeartbeatAnswer, HeartbeatMessage, HeartbeatRequest,
    PaxosAnswer, PaxosRequest, SyncAnswer, SyncRequest,
};
use crate::machine::{CHUNK_BYTES, SnapshotId};
use crate::network::{Channel, Inbound, Network, NetworkEvent, Reply};
use crate::schema::codec;
use crate::tasks;
use crate::testing::waiting::DEADLINE;

/// How many requests are kept open without an answer.
const HELD_MAX: usize = 4_096;

/// A request of a real node to the voter.
#[derive(Debug)]
pub(crate) enum NodeRequest {
    Greeting,
    Paxos(PaxosRequest),
    HeartbeatMessage(HeartbeatRequest),
    Forward(ForwardRequest),
    Sync(SyncRequest),
}

pub(crate) enum HostileAnswer {
    Payload(Bytes),
    Refuse,
    /// Never answers; the request stays open.
    NoAnswer,
}

/// Chooses the answer to a request. `None` selects the answer of the script.
type AnswerPolicy = Box<dyn FnMut(&NodeRequest) -> Option<HostileAnswer> + Send>;

pub(crate) struct FakeVoter {
    pub(crate) network: Network,
    script: Arc<Mutex<Script>>,
}

impl FakeVoter {
    /// Answers requests until the network stops.
    pub(crate) fn start(network: Network, mut events: mpsc::Receiver<NetworkEvent>, script: Script) -> FakeVoter {
        let script = Arc::new(Mutex::new(script));
        let voter = FakeVoter { network: network.clone(), script: Arc::clone(&script) };
        drop(tasks::spawn(async move {
            while let Some(event) = events.recv().await {
                let mut script = script.lock().unwrap_or_else(PoisonError::into_inner);
                match event {
                    NetworkEvent::Request(inbound) => script.on_request(inbound),
                    NetworkEvent::Connected(peer) if script.greets_on_connect => {
                        let greeting = encoded_greeting(script.greeting.clone());
                        drop(tasks::spawn(network.request(peer, Channel::Heartbeat, greeting, DEADLINE)));
                    }
                    NetworkEvent::Connected(_) | NetworkEvent::Disconnected(_) => {}
                }
            }
        }));
        voter
    }

    pub(crate) fn script(&self) -> MutexGuard<'_, Script> {
        self.script.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The answers that a fake voter gives by itself.
pub(crate) struct Script {
    pub(crate) greeting: Greeting,
    pub(crate) greets_on_connect: bool,
    pub(crate) policy: AnswerPolicy,
    /// The requests that the policy leaves open.
    unanswered: Vec<Reply>,
    /// Passes the Paxos requests to the test. Without it, they are refused.
    pub(crate) paxos_requests: Option<mpsc::Sender<PendingRequest>>,
    /// The answer to pre-vote requests: whether it has no leader either.
    pub(crate) agrees: bool,
    /// Whether it agrees to succeed a leader that stops, and how often it was asked to.
    pub(crate) succeeds: bool,
    pub(crate) transfer_requests: usize,
    /// The applied round in its answers to heartbeats.
    pub(crate) applied: Round,
    /// The promised ballot in its answers to heartbeats, unless the heartbeat's ballot is greater.
    pub(crate) promised: Ballot,
    /// The ballot in its answers to confirms.
    pub(crate) latest_ballot: Ballot,
    /// Whether the test answers confirms, and the confirms that wait for it.
    pub(crate) holds_confirms: bool,
    pub(crate) confirms: Vec<Reply>,
    /// How many confirms it received.
    pub(crate) confirms_received: usize,
    /// The answer to a request for a read index.
    pub(crate) index: ForwardAnswer,
    /// The chosen rows that it serves, from round 1 on.
    pub(crate) chosen: Vec<Accepted>,
    /// The snapshot that it serves; its log then begins after the snapshot's round.
    pub(crate) snapshot: Option<(SnapshotId, Vec<u8>)>,
    /// The offsets of the snapshot chunks that it served, and after how many chunks it stops serving the snapshot.
    pub(crate) chunks: Vec<u64>,
    pub(crate) chunks_max: usize,
    /// The ballots of the heartbeats that it received.
    pub(crate) beats: Vec<Ballot>,
    /// How many pre-vote requests it received.
    pub(crate) pre_vote_requests: usize,
}

impl Script {
    pub(crate) fn new(greeting: Greeting) -> Script {
        Script {
            greeting,
            greets_on_connect: false,
            policy: Box::new(|_| None),
            unanswered: Vec::new(),
            paxos_requests: None,
            agrees: false,
            succeeds: false,
            transfer_requests: 0,
            applied: 0,
            promised: 0,
            latest_ballot: 0,
            holds_confirms: false,
            confirms: Vec::new(),
            confirms_received: 0,
            index: ForwardAnswer::NotLeader,
            chosen: Vec::new(),
            snapshot: None,
            chunks: Vec::new(),
            chunks_max: usize::MAX,
            beats: Vec::new(),
            pre_vote_requests: 0,
        }
    }

    pub(crate) fn envelope<T>(&self, body: T) -> Envelope<T> {
        envelope(&self.greeting, body)
    }

    fn on_request(&mut self, Inbound { channel, payload, reply, .. }: Inbound) {
        let Some(request) = decode_request(channel, &payload) else { return reply.refuse("no") };
        match (self.policy)(&request) {
            Some(HostileAnswer::Payload(bytes)) => reply.send(bytes),
            Some(HostileAnswer::Refuse) => reply.refuse("no"),
            Some(HostileAnswer::NoAnswer) => {
                self.unanswered.push(reply);
                self.unanswered.truncate(HELD_MAX);
            }
            None => self.answer(request, reply),
        }
    }

    fn answer(&mut self, request: NodeRequest, reply: Reply) {
        match request {
            NodeRequest::Greeting => reply.send(encoded_greeting(self.greeting.clone())),
            NodeRequest::HeartbeatMessage(request) => self.pulse(&request, reply),
            NodeRequest::Sync(request) => self.sync(request, reply),
            NodeRequest::Forward(ForwardRequest::Read) => {
                reply.send(self.envelope(self.index.clone()).encode().unwrap())
            }
            NodeRequest::Forward(_) => drop(reply),
            NodeRequest::Paxos(request) => {
                let Some(requests) = &self.paxos_requests else { return reply.refuse("no") };
                let sent = requests.try_send(PendingRequest { request, envelope: self.envelope(()), reply });
                assert!(sent.is_ok() || requests.is_closed(), "the test does not read the requests");
            }
        }
    }

    fn pulse(&mut self, request: &HeartbeatRequest, reply: Reply) {
        let answer = match *request {
            HeartbeatRequest::Probe(_) => return reply.refuse("a scripted voter reports no condition"),
            HeartbeatRequest::PreVote => {
                self.pre_vote_requests += 1;
                HeartbeatAnswer::PreVote { agrees: self.agrees, decided: 0 }
            }
            HeartbeatRequest::Heartbeat { ballot, .. } => {
                self.beats.push(ballot);
                HeartbeatAnswer::Heartbeat {
                    promised: self.promised.max(ballot),
                    applied: self.applied,
                    durable: 0,
                    checkpoints: Vec::new(),
                    clock_ms: 0,
                }
            }
            HeartbeatRequest::TransferLeadership { .. } => {
                self.transfer_requests += 1;
                HeartbeatAnswer::TransferLeadership { agrees: self.succeeds }
            }
            HeartbeatRequest::Confirm { .. } => {
                self.confirms_received += 1;
                if self.holds_confirms {
                    self.confirms.push(reply);
                } else {
                    self.answer_confirm(reply);
                }
                return;
            }
        };
        reply.send(encoded(&HeartbeatMessage::InEpoch(self.envelope(answer))));
    }

    /// Answers the confirms that the test held, with the current ballot.
    pub(crate) fn confirm(&mut self) {
        for reply in std::mem::take(&mut self.confirms) {
            self.answer_confirm(reply);
        }
    }

    pub(crate) fn answer_confirm(&self, reply: Reply) {
        let answer =
            HeartbeatMessage::InEpoch(self.envelope(HeartbeatAnswer::Confirm { promised: self.latest_ballot }));
        reply.send(encoded(&answer));
    }

    fn sync(&mut self, request: SyncRequest, reply: Reply) {
        let answer = match (request, &self.snapshot) {
            (SyncRequest::Rows { from, .. }, Some((id, _))) if from <= id.round => {
                SyncAnswer::Compacted { through: id.round }
            }
            (SyncRequest::Rows { from, .. }, _) => {
                let rows: Vec<Accepted> = self.chosen.iter().filter(|row| row.round >= from).cloned().collect();
                SyncAnswer::Rows { rows, through: self.chosen.last().map_or(0, |row| row.round) }
            }
            (SyncRequest::Snapshot { .. }, Some((id, _))) => SyncAnswer::Snapshot(*id),
            (SyncRequest::Chunk { id, offset }, Some((of, bytes)))
                if id == *of && self.chunks.len() < self.chunks_max =>
            {
                self.chunks.push(offset);
                let rest = &bytes[usize::try_from(offset).unwrap()..];
                let chunk = Bytes::copy_from_slice(&rest[..rest.len().min(CHUNK_BYTES)]);
                SyncAnswer::Chunk { hash: *blake3::hash(&chunk).as_bytes(), bytes: chunk }
            }
            _ => SyncAnswer::NoSnapshot,
        };
        reply.send(self.envelope(answer).encode().unwrap());
    }
}

/// A Paxos request of the node, which the test may answer.
#[derive(Debug)]
pub(crate) struct PendingRequest {
    pub(crate) request: PaxosRequest,
    envelope: Envelope<()>,
    reply: Reply,
}

impl PendingRequest {
    /// Answers with the incarnation that the peer had when it received the request.
    pub(crate) fn answer(self, answer: PaxosAnswer) {
        let Envelope { cluster, epoch, incarnation, start, .. } = self.envelope;
        self.reply.send(Envelope { cluster, epoch, incarnation, start, body: answer }.encode().unwrap());
    }

    /// Makes the answer come from another directory.
    pub(crate) fn with_incarnation(mut self, incarnation: Incarnation) -> Self {
        self.envelope.incarnation = incarnation;
        self
    }

    /// Returns round, ballot and entry of a proposal.
    pub(crate) fn proposal(&self) -> (Round, Ballot, Entry) {
        match &self.request {
            PaxosRequest::Propose { round, ballot, entry } => (*round, *ballot, entry.clone()),
            other => panic!("not a proposal: {other:?}"),
        }
    }

    /// Returns round and ballot of a prepare.
    pub(crate) fn prepare(&self) -> (Round, Ballot) {
        match &self.request {
            PaxosRequest::Prepare { round, ballot } => (*round, *ballot),
            other => panic!("not a prepare: {other:?}"),
        }
    }

    /// Answers as a voter that has accepted nothing.
    pub(crate) fn agree(self) {
        let answer = match self.request {
            PaxosRequest::Prepare { .. } => PaxosAnswer::Promise(Vec::new()),
            PaxosRequest::Propose { .. } => PaxosAnswer::Accepted,
            PaxosRequest::Commit { .. } | PaxosRequest::CommitById { .. } => PaxosAnswer::Committed,
        };
        self.answer(answer);
    }
}

/// Wraps a message of the voter that has sent this greeting.
pub(crate) fn envelope<T>(greeting: &Greeting, body: T) -> Envelope<T> {
    let Greeting { cluster, epoch, incarnation, start, .. } = *greeting;
    Envelope { cluster, epoch, incarnation, start, body }
}

pub(crate) fn encoded<T: Serialize>(message: &T) -> Bytes {
    codec::encode(message).unwrap().into()
}

pub(crate) fn decode_body<T: DeserializeOwned>(bytes: &[u8]) -> T {
    Envelope::<T>::decode(bytes).unwrap().body
}

/// Returns a greeting as a request or as an answer, which have the same bytes.
pub(crate) fn encoded_greeting(greeting: Greeting) -> Bytes {
    encoded(&HeartbeatMessage::<HeartbeatRequest>::Greeting(Box::new(greeting)))
}

/// Returns `None` for a request that is not a part of an epoch's consensus.
fn decode_request(channel: Channel, payload: &[u8]) -> Option<NodeRequest> {
    Some(match channel {
        Channel::Paxos => NodeRequest::Paxos(decode_body(payload)),
        Channel::Forward => NodeRequest::Forward(decode_body(payload)),
        Channel::Sync => NodeRequest::Sync(decode_body(payload)),
        Channel::Client | Channel::Records => return None,
        Channel::Heartbeat => match codec::decode::<HeartbeatMessage<HeartbeatRequest>>(payload).unwrap() {
            HeartbeatMessage::Greeting(_) => NodeRequest::Greeting,
            HeartbeatMessage::InEpoch(envelope) => NodeRequest::HeartbeatMessage(envelope.body),
            _ => return None,
        },
    })
}
