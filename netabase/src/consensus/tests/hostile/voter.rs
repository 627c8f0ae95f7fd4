//! The hostile third founder: it greets correctly, and then answers what a test tells it to.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use libp2p::{Multiaddr, PeerId};
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;

use super::cluster::until;
use crate::consensus::genesis::Genesis;
use crate::consensus::id::{Ballot, Epoch, Incarnation, Voters};
use crate::consensus::message::{
    Envelope, ForwardRequest, Greeting, HeartbeatAnswer, HeartbeatMessage, HeartbeatRequest, PaxosAnswer, PaxosRequest,
    SyncRequest,
};
use crate::network::NetworkLimitsInternal as _;
use crate::network::{
    self, Channel, ClusterId, Identity, Inbound, Network, NetworkConfig, NetworkEvent, NetworkLimits, RequestError,
    Sockets,
};
use crate::node::Limits;
use crate::schema::{Catalog, Summary, codec};
use crate::testing::fixture::Item;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);
/// How often a valid prepare may fail while the honest nodes elect each other.
const DEPOSALS_MAX: usize = 20;
/// How many requests are kept open without an answer.
const HELD_MAX: usize = 4_096;

/// A request of an honest node to the voter.
#[derive(Debug)]
pub(super) enum NodeRequest {
    Greeting,
    Paxos(PaxosRequest),
    HeartbeatMessage(HeartbeatRequest),
    Forward(#[expect(dead_code, reason = "shown")] ForwardRequest),
    Sync(#[expect(dead_code, reason = "shown")] SyncRequest),
}

pub(super) enum HostileAnswer {
    Payload(Bytes),
    Refuse,
    /// Never answers; the request stays open.
    NoAnswer,
}

/// Chooses an answer. `None` selects the answer of a voter that is reachable but takes no part in Paxos.
pub(super) type AnswerPolicy = Box<dyn FnMut(&FounderCredentials, &NodeRequest) -> Option<HostileAnswer> + Send>;

/// The data with which an honest third node would identify itself, and the messages that it could send.
#[derive(Debug)]
pub(super) struct FounderCredentials {
    pub(super) me: PeerId,
    pub(super) voters: Voters,
    pub(super) cluster: ClusterId,
    pub(super) incarnation: Incarnation,
    schema: Summary,
    /// The greatest ballot that an honest node has sent.
    seen: AtomicU64,
}

impl FounderCredentials {
    /// Creates the data of the founder `me`.
    pub(super) fn new(me: PeerId, genesis: &Genesis) -> FounderCredentials {
        let founder = genesis.founders.iter().find(|founder| founder.peer == me).unwrap();
        FounderCredentials {
            me,
            cluster: genesis.cluster,
            incarnation: founder.incarnation,
            schema: Catalog::of::<Item>().unwrap().summary(),
            voters: genesis.voters(),
            seen: AtomicU64::new(0),
        }
    }

    pub(super) fn greeting(&self) -> Greeting {
        Greeting {
            cluster: self.cluster,
            epoch: Epoch(0),
            incarnation: self.incarnation,
            start: 7,
            schema: self.schema.clone(),
            record_bytes_max: Limits::default().record_bytes() as u64,
            counted: 0,
            remembered: None,
            seen: None,
            applied: 0,
        }
    }

    pub(super) fn wrap<T>(&self, body: T) -> Envelope<T> {
        Envelope { cluster: self.cluster, epoch: Epoch(0), incarnation: self.incarnation, start: 7, body }
    }

    pub(super) fn paxos(&self, answer: PaxosAnswer) -> HostileAnswer {
        HostileAnswer::Payload(self.wrap(answer).encode().unwrap())
    }

    pub(super) fn pulse<T: Serialize>(&self, pulse: T) -> Bytes {
        encoded(&HeartbeatMessage::InEpoch(self.wrap(pulse)))
    }

    /// Returns the greatest ballot that an honest node has sent so far.
    pub(super) fn seen(&self) -> Ballot {
        self.seen.load(Ordering::Relaxed)
    }

    /// Returns the lowest ballot of this voter above `floor`.
    pub(super) fn own_ballot_above(&self, floor: Ballot) -> Ballot {
        self.ballot_above(&self.me, floor)
    }

    /// Returns the greatest possible ballot of this voter.
    pub(super) fn own_greatest_ballot(&self) -> Ballot {
        (0..self.voters.len() as u64)
            .map(|less| u64::MAX - less)
            .find(|b| self.voters.owner(*b) == Some(&self.me))
            .unwrap()
    }

    /// Returns the lowest ballot of `peer` above `floor`.
    pub(super) fn ballot_above(&self, peer: &PeerId, floor: Ballot) -> Ballot {
        (floor + 1..).find(|ballot| self.voters.owner(*ballot) == Some(peer)).unwrap()
    }

    fn note(&self, asked: &NodeRequest) {
        if let NodeRequest::Paxos(
            PaxosRequest::Prepare { ballot, .. }
            | PaxosRequest::Propose { ballot, .. }
            | PaxosRequest::Commit { ballot, .. }
            | PaxosRequest::CommitById { ballot, .. },
        )
        | NodeRequest::HeartbeatMessage(HeartbeatRequest::Heartbeat { ballot, .. }) = asked
        {
            self.seen.fetch_max(*ballot, Ordering::Relaxed);
        }
    }

    fn default_answer(&self, asked: &NodeRequest) -> HostileAnswer {
        match asked {
            NodeRequest::Greeting => HostileAnswer::Payload(encoded(&HeartbeatMessage::<HeartbeatAnswer>::Greeting(
                Box::new(self.greeting()),
            ))),
            NodeRequest::HeartbeatMessage(HeartbeatRequest::Heartbeat { .. }) => {
                HostileAnswer::Payload(self.pulse(HeartbeatAnswer::Heartbeat {
                    promised: 0,
                    applied: 0,
                    durable: 0,
                    checkpoints: Vec::new(),
                    clock_ms: 0,
                }))
            }
            NodeRequest::HeartbeatMessage(HeartbeatRequest::PreVote) => {
                HostileAnswer::Payload(self.pulse(HeartbeatAnswer::PreVote { agrees: true, decided: 0 }))
            }
            NodeRequest::HeartbeatMessage(HeartbeatRequest::TransferLeadership { .. }) => {
                HostileAnswer::Payload(self.pulse(HeartbeatAnswer::TransferLeadership { agrees: true }))
            }
            NodeRequest::HeartbeatMessage(HeartbeatRequest::Confirm { .. }) => {
                HostileAnswer::Payload(self.pulse(HeartbeatAnswer::Confirm { promised: 0 }))
            }
            NodeRequest::Paxos(_) | NodeRequest::Forward(_) | NodeRequest::Sync(_) => HostileAnswer::Refuse,
        }
    }
}

pub(super) struct Voter {
    pub(super) credentials: Arc<FounderCredentials>,
    honest: [PeerId; 2],
    network: Network,
    answer_with: Arc<Mutex<AnswerPolicy>>,
    tasks: Vec<JoinHandle<()>>,
}

impl Drop for Voter {
    fn drop(&mut self) {
        self.tasks.iter().for_each(JoinHandle::abort);
    }
}

impl Voter {
    pub(super) async fn start(identity: &Identity, genesis: &Genesis, honest: [(PeerId, Vec<Multiaddr>); 2]) -> Voter {
        let me = identity.peer_id();
        let peers = [honest[0].0, honest[1].0];
        let credentials = Arc::new(FounderCredentials::new(me, genesis));
        // The voter's own limits must not stop it from sending large messages.
        let limits = NetworkLimits::default()
            .with_payload_bytes_max(Channel::Heartbeat, 1 << 20)
            .with_payload_bytes_max(Channel::Forward, 64 << 20);
        let config = NetworkConfig {
            keypair: identity.keypair().clone(),
            listen: Vec::new(),
            peers: honest.to_vec(),
            key: None,
            limits,
            sockets: Sockets::System,
        };
        let (network, events, driver) = network::start(config).await.unwrap();
        let answer_with: Arc<Mutex<AnswerPolicy>> = Arc::new(Mutex::new(Box::new(|_, _| None)));
        let tasks = vec![
            tokio::spawn(driver),
            tokio::spawn(run_voter(Arc::clone(&credentials), network.clone(), events, Arc::clone(&answer_with))),
        ];
        let voter = Voter { credentials, honest: peers, network, answer_with, tasks };
        voter.wait_until_greeted().await;
        voter
    }

    /// Waits until both honest nodes answer a request that they answer only after a greeting.
    pub(super) async fn wait_until_greeted(&self) {
        for peer in self.honest {
            let answered = until(async || {
                let heartbeat = self.credentials.pulse(HeartbeatRequest::PreVote);
                self.ask(peer, Channel::Heartbeat, heartbeat).await.ok().map(drop)
            });
            answered.await.expect("the honest nodes accept the greeting");
        }
    }

    /// Answers all requests in this way from now on.
    pub(super) fn answer_with(
        &self,
        answer_with: impl FnMut(&FounderCredentials, &NodeRequest) -> Option<HostileAnswer> + Send + 'static,
    ) {
        *self.answer_with.lock().unwrap() = Box::new(answer_with);
    }

    pub(super) fn answer_honestly(&self) {
        self.answer_with(|_, _| None);
    }

    pub(super) fn ask(
        &self,
        to: PeerId,
        channel: Channel,
        payload: Bytes,
    ) -> impl Future<Output = Result<Bytes, RequestError>> + Send + use<> {
        self.network.request(to, channel, payload, REQUEST_TIMEOUT)
    }

    /// Sends the same request to both nodes and returns their answers.
    pub(super) async fn ask_both(&self, channel: Channel, payload: Bytes) -> [Option<Bytes>; 2] {
        let [one, other] = self.honest.map(|peer| self.ask(peer, channel, payload.clone()));
        let (one, other) = futures::future::join(one, other).await;
        [one.ok(), other.ok()]
    }

    pub(super) async fn paxos(&self, to: PeerId, request: PaxosRequest) -> Option<PaxosAnswer> {
        let answer = self.ask(to, Channel::Paxos, self.credentials.wrap(request).encode().unwrap()).await.ok()?;
        Some(decode_body(&answer))
    }

    pub(super) async fn paxos_both(&self, request: PaxosRequest) -> [Option<PaxosAnswer>; 2] {
        let answers = self.ask_both(Channel::Paxos, self.credentials.wrap(request).encode().unwrap()).await;
        answers.map(|answer| answer.map(|answer| decode_body(&answer)))
    }

    /// Sends one prepare to both nodes and returns their answers.
    pub(super) async fn campaign(&self, round: u64) -> [Option<PaxosAnswer>; 2] {
        let ballot = self.credentials.own_ballot_above(self.credentials.seen());
        self.credentials.seen.fetch_max(ballot, Ordering::Relaxed);
        self.paxos_both(PaxosRequest::Prepare { round, ballot }).await
    }

    /// Takes the leadership with a valid campaign, and then proposes nothing. When it returns, both nodes have
    /// promised.
    pub(super) async fn depose(&self, mut round: u64) {
        for _ in 0..DEPOSALS_MAX {
            let answers = self.campaign(round).await;
            if answers.iter().all(|answer| matches!(answer, Some(PaxosAnswer::Promise(_)))) {
                return;
            }
            for answer in answers.into_iter().flatten() {
                match answer {
                    PaxosAnswer::Supplanted { ballot } => {
                        self.credentials.seen.fetch_max(ballot, Ordering::Relaxed);
                    }
                    PaxosAnswer::Converged { .. } => round += 1,
                    _ => {}
                }
            }
        }
        panic!("the honest nodes did not promise a valid ballot");
    }
}

pub(super) fn encoded<T: Serialize>(message: &T) -> Bytes {
    codec::encode(message).unwrap().into()
}

pub(super) fn decode_body<T: DeserializeOwned>(bytes: &[u8]) -> T {
    Envelope::<T>::decode(bytes).unwrap().body
}

async fn run_voter(
    credentials: Arc<FounderCredentials>,
    network: Network,
    mut events: mpsc::Receiver<NetworkEvent>,
    answer_with: Arc<Mutex<AnswerPolicy>>,
) {
    let mut held = VecDeque::new();
    while let Some(event) = events.recv().await {
        match event {
            NetworkEvent::Connected(peer) => {
                let greeting =
                    encoded(&HeartbeatMessage::<HeartbeatRequest>::Greeting(Box::new(credentials.greeting())));
                tokio::spawn(network.request(peer, Channel::Heartbeat, greeting, REQUEST_TIMEOUT));
            }
            NetworkEvent::Disconnected(_) => {}
            NetworkEvent::Request(Inbound { channel, payload, reply, .. }) => {
                let asked = decode_request(channel, &payload);
                credentials.note(&asked);
                let response = (answer_with.lock().unwrap())(&credentials, &asked);
                match response.unwrap_or_else(|| credentials.default_answer(&asked)) {
                    HostileAnswer::Payload(bytes) => reply.send(bytes),
                    HostileAnswer::Refuse => reply.refuse("no"),
                    HostileAnswer::NoAnswer => {
                        held.push_back(reply);
                        held.truncate(HELD_MAX);
                    }
                }
            }
        }
    }
}

fn decode_request(channel: Channel, payload: &[u8]) -> NodeRequest {
    match channel {
        Channel::Paxos => NodeRequest::Paxos(decode_body(payload)),
        Channel::Forward => NodeRequest::Forward(decode_body(payload)),
        Channel::Sync => NodeRequest::Sync(decode_body(payload)),
        Channel::Client | Channel::Records => panic!("the consensus does not use this channel"),
        Channel::Heartbeat => match codec::decode::<HeartbeatMessage<HeartbeatRequest>>(payload).unwrap() {
            HeartbeatMessage::Greeting(_) => NodeRequest::Greeting,
            HeartbeatMessage::InEpoch(envelope) => NodeRequest::HeartbeatMessage(envelope.body),
            other => panic!("unexpected request: {other:?}"),
        },
    }
}
