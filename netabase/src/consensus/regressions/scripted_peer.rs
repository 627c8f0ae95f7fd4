//! A voter whose messages a test writes, connected to the node of a [`Harness`].
//!
//! It answers only what does not matter to the test by itself: greetings, heartbeats, pre-vote requests, catch-up, and
//! confirms unless the test holds them. The test answers prepares and proposals.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use libp2p::PeerId;
use tokio::sync::{mpsc, oneshot};

use super::harness::{DEADLINE, Harness};
use crate::command::Entry;
use crate::consensus::id::{Ballot, Incarnation, Round};
use crate::consensus::message::{
    AcceptedRow, Envelope, ForwardAnswer, ForwardRequest, Greeting, HeartbeatAnswer, HeartbeatMessage,
    HeartbeatRequest, PaxosAnswer, PaxosRequest, SyncAnswer, SyncRequest,
};
use crate::machine::{CHUNK_BYTES, SnapshotId};
use crate::network::{Channel, Network, NetworkEvent, Reply, RequestError};
use crate::schema::codec;
use crate::tasks;

/// After this many answered messages, an answer that does not wait for the disk would have arrived.
const PROBES: usize = 20;
const ASKED_MAX: usize = 4_096;

/// The answers that a scripted peer gives by itself.
pub(super) struct Script {
    pub(super) greeting: Greeting,
    /// The answer to pre-vote requests: whether it has no leader either.
    pub(super) agrees: bool,
    /// Whether it agrees to succeed a leader that stops, and how often it was asked to.
    pub(super) succeeds: bool,
    pub(super) transfer_requests: usize,
    /// The applied round in its answers to heartbeats.
    pub(super) applied: Round,
    /// The promised ballot in its answers to heartbeats, unless the heartbeat's ballot is greater.
    pub(super) promised: Ballot,
    /// The ballot in its answers to confirms.
    pub(super) latest_ballot: Ballot,
    /// Whether the test answers confirms, and the confirms that wait for it.
    pub(super) holds_confirms: bool,
    pub(super) confirms: Vec<Reply>,
    /// How many confirms it received.
    pub(super) confirms_received: usize,
    /// The answer to a request for a read index.
    pub(super) index: ForwardAnswer,
    /// The chosen rows that it serves, from round 1 on.
    pub(super) chosen: Vec<AcceptedRow>,
    /// The snapshot that it serves; its log then begins after the snapshot's round.
    pub(super) snapshot: Option<(SnapshotId, Vec<u8>)>,
    /// The offsets of the snapshot chunks that it served, and after how many chunks it stops serving the snapshot.
    pub(super) chunks: Vec<u64>,
    pub(super) chunks_max: usize,
    /// The ballots of the heartbeats that it received.
    pub(super) beats: Vec<Ballot>,
    /// How many pre-vote requests it received.
    pub(super) pre_vote_requests: usize,
}

/// A voter whose votes the test writes.
pub(super) struct ScriptedPeer {
    pub(super) peer: PeerId,
    to: PeerId,
    network: Network,
    script: Arc<Mutex<Script>>,
    /// The Paxos requests of the node.
    pub(super) asked: mpsc::Receiver<PendingRequest>,
}

/// The chosen rows that the node serves, and the last round that it claims to have.
#[derive(Debug)]
pub(super) struct ServedRows {
    pub(super) rows: Vec<AcceptedRow>,
    pub(super) through: Round,
}

/// A Paxos request of the node, which the test may answer.
#[derive(Debug)]
pub(super) struct PendingRequest {
    pub(super) request: PaxosRequest,
    envelope: Envelope<()>,
    reply: Reply,
}

impl PendingRequest {
    /// Answers with the incarnation that the peer had when it received the request.
    pub(super) fn answer(self, answer: PaxosAnswer) {
        let Envelope { cluster, epoch, incarnation, start, .. } = self.envelope;
        self.reply.send(Envelope { cluster, epoch, incarnation, start, body: answer }.encode().unwrap());
    }

    /// Makes the answer come from another directory.
    pub(super) fn with_incarnation(mut self, incarnation: Incarnation) -> Self {
        self.envelope.incarnation = incarnation;
        self
    }

    /// Returns round, ballot and entry of a proposal.
    pub(super) fn proposal(&self) -> (Round, Ballot, Entry) {
        match &self.request {
            PaxosRequest::Propose { round, ballot, entry } => (*round, *ballot, entry.clone()),
            other => panic!("not a proposal: {other:?}"),
        }
    }

    /// Returns round and ballot of a prepare.
    pub(super) fn prepare(&self) -> (Round, Ballot) {
        match &self.request {
            PaxosRequest::Prepare { round, ballot } => (*round, *ballot),
            other => panic!("not a prepare: {other:?}"),
        }
    }

    /// Answers as a voter that has accepted nothing.
    pub(super) fn agree(self) {
        let answer = match self.request {
            PaxosRequest::Prepare { .. } => PaxosAnswer::Promise(Vec::new()),
            PaxosRequest::Propose { .. } => PaxosAnswer::Accepted,
            PaxosRequest::Commit { .. } | PaxosRequest::CommitById { .. } => PaxosAnswer::Committed,
        };
        self.answer(answer);
    }
}

impl ScriptedPeer {
    pub(super) fn join(harness: &Harness, position: usize) -> ScriptedPeer {
        ScriptedPeer::of(harness, harness.peer(position), ScriptedPeer::incarnation(position))
    }

    /// Joins a peer that is not a voter; its greeting is valid otherwise.
    pub(super) fn stranger(harness: &Harness) -> ScriptedPeer {
        ScriptedPeer::of(harness, PeerId::random(), Incarnation([99; 16]))
    }

    /// Returns the incarnation with which the voter at this position founded the cluster.
    pub(super) fn incarnation(position: usize) -> Incarnation {
        Incarnation([u8::try_from(position).unwrap() + 100; 16])
    }

    fn of(harness: &Harness, peer: PeerId, incarnation: Incarnation) -> ScriptedPeer {
        let (network, mut events) = harness.fabric.join(peer);
        let script = Script {
            greeting: harness.greeting(incarnation),
            agrees: false,
            succeeds: false,
            transfer_requests: 0,
            applied: 0,
            promised: 0,
            latest_ballot: 0,
            holds_confirms: false,
            confirms: Vec::new(),
            confirms_received: 0,
            index: ForwardAnswer::not_leader(None),
            chosen: Vec::new(),
            snapshot: None,
            chunks: Vec::new(),
            chunks_max: usize::MAX,
            beats: Vec::new(),
            pre_vote_requests: 0,
        };
        let script = Arc::new(Mutex::new(script));
        let (ask, asked) = mpsc::channel(ASKED_MAX);
        let plays = Arc::clone(&script);
        drop(tasks::spawn(async move {
            while let Some(event) = events.recv().await {
                let NetworkEvent::Request(inbound) = event else { continue };
                let mut script = plays.lock().unwrap_or_else(PoisonError::into_inner);
                match inbound.channel {
                    Channel::Heartbeat => script.pulse(&inbound.payload, inbound.reply),
                    Channel::Sync => script.sync(&inbound.payload, inbound.reply),
                    Channel::Forward => script.forward(&inbound.payload, inbound.reply),
                    Channel::Client | Channel::Records => inbound.reply.refuse("no"),
                    Channel::Paxos => {
                        let Envelope { body, .. } = Envelope::<PaxosRequest>::decode(&inbound.payload).unwrap();
                        let asked =
                            PendingRequest { request: body, envelope: script.envelope(()), reply: inbound.reply };
                        ask.try_send(asked).expect("the test reads the requests");
                    }
                }
            }
        }));
        ScriptedPeer { peer, to: harness.me(), network, script, asked }
    }

    pub(super) fn script(&self) -> MutexGuard<'_, Script> {
        self.script.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Greets the node until it answers with its own greeting. The node then accepts messages from this peer.
    pub(super) async fn greet(&self) -> Greeting {
        let greeting = HeartbeatMessage::<HeartbeatRequest>::Greeting(Box::new(self.script().greeting.clone()));
        let payload = Bytes::from(codec::encode(&greeting).unwrap());
        loop {
            let answer = self.network.request(self.to, Channel::Heartbeat, payload.clone(), DEADLINE).await;
            if let Ok(HeartbeatMessage::<HeartbeatAnswer>::Greeting(greeting)) =
                codec::decode(&answer.expect("the node is running"))
            {
                return *greeting;
            }
        }
    }

    /// Returns whether the node answers its greeting.
    pub(super) async fn is_greeted(&self) -> bool {
        let greeting = HeartbeatMessage::<HeartbeatRequest>::Greeting(Box::new(self.script().greeting.clone()));
        let payload = Bytes::from(codec::encode(&greeting).unwrap());
        self.network.request(self.to, Channel::Heartbeat, payload, DEADLINE).await.is_ok()
    }

    /// Returns whether the node accepts a forwarded command.
    pub(super) async fn forwards(&self, command: Bytes) -> bool {
        let payload = self.script().envelope(ForwardRequest::Commands(vec![command])).encode().unwrap();
        self.network.request(self.to, Channel::Forward, payload, DEADLINE).await.is_ok()
    }

    /// Returns whether the node answers a request for chosen rows.
    pub(super) async fn is_served_rows(&self) -> bool {
        let request = SyncRequest::Rows { from: 1, bytes_max: 1 << 20 };
        let payload = self.script().envelope(request).encode().unwrap();
        self.network.request(self.to, Channel::Sync, payload, DEADLINE).await.is_ok()
    }

    /// Sends a Paxos request; the answer can be awaited later.
    pub(super) fn ask(&self, request: PaxosRequest) -> PendingAnswer {
        let payload = self.script().envelope(request).encode().unwrap();
        let answer = self.network.request(self.to, Channel::Paxos, payload, DEADLINE);
        let (done, pending) = oneshot::channel();
        drop(tasks::spawn(async move { done.send(answer.await.map(|bytes| Envelope::decode(&bytes).unwrap().body)) }));
        PendingAnswer(pending)
    }

    pub(super) async fn prepare(&self, round: Round, ballot: Ballot) -> Result<PaxosAnswer, RequestError> {
        self.ask(PaxosRequest::Prepare { round, ballot }).answer().await
    }

    pub(super) async fn propose(
        &self,
        round: Round,
        ballot: Ballot,
        entry: &Entry,
    ) -> Result<PaxosAnswer, RequestError> {
        self.ask(PaxosRequest::Propose { round, ballot, entry: entry.clone() }).answer().await
    }

    pub(super) async fn commit(
        &self,
        round: Round,
        ballot: Ballot,
        entry: &Entry,
    ) -> Result<PaxosAnswer, RequestError> {
        self.ask(PaxosRequest::Commit { round, ballot, entry: entry.clone() }).answer().await
    }

    /// Sends a heartbeat, as the leader of this ballot.
    pub(super) async fn heartbeat(&self, ballot: Ballot, decided: Round) -> HeartbeatAnswer {
        self.pulse(HeartbeatRequest::Heartbeat {
            ballot,
            decided,
            synced_by_all_round: 0,
            comparison: None,
            synced_rounds: Vec::new(),
        })
        .await
    }

    /// Asks the node to campaign, as a leader that is about to stop. Returns whether the node agrees.
    pub(super) async fn transfer_leadership(&self, ballot: Ballot, decided: Round) -> bool {
        match self.pulse(HeartbeatRequest::TransferLeadership { ballot, decided }).await {
            HeartbeatAnswer::TransferLeadership { agrees } => agrees,
            other => panic!("not an answer to a leadership transfer: {other:?}"),
        }
    }

    /// Asks the node to confirm a ballot, as its leader. `None` if the node does not answer.
    pub(super) async fn confirm(&self, ballot: Ballot) -> Option<Ballot> {
        match self.send_on_heartbeat_channel(HeartbeatRequest::Confirm { ballot }).await? {
            HeartbeatAnswer::Confirm { promised } => Some(promised),
            other => panic!("not an answer to a confirm: {other:?}"),
        }
    }

    /// Asks the node for a read index, as one of its followers.
    pub(super) async fn index(&self) -> ForwardAnswer {
        let payload = self.script().envelope(ForwardRequest::Read).encode().unwrap();
        let answer =
            self.network.request(self.to, Channel::Forward, payload, DEADLINE).await.expect("the node is running");
        Envelope::decode(&answer).unwrap().body
    }

    async fn pulse(&self, request: HeartbeatRequest) -> HeartbeatAnswer {
        self.send_on_heartbeat_channel(request).await.expect("the node is running")
    }

    /// Sends a request on the heartbeat channel. Its answer can be awaited later, and is `None` if the node sends none.
    pub(super) fn send_on_heartbeat_channel(
        &self,
        request: HeartbeatRequest,
    ) -> impl Future<Output = Option<HeartbeatAnswer>> + use<> {
        let payload = Bytes::from(codec::encode(&HeartbeatMessage::InEpoch(self.script().envelope(request))).unwrap());
        let answer = tasks::spawn(self.network.request(self.to, Channel::Heartbeat, payload, DEADLINE));
        async move {
            match codec::decode(&answer.await?.ok()?).unwrap() {
                HeartbeatMessage::InEpoch(Envelope { body, .. }) => Some(body),
                other => panic!("not an answer on the heartbeat channel: {other:?}"),
            }
        }
    }

    /// Fetches chosen rows from the node.
    pub(super) async fn sync(&self, from: Round) -> ServedRows {
        match self.ask_sync(SyncRequest::Rows { from, bytes_max: 1 << 20 }).await {
            SyncAnswer::Rows { rows, through } => ServedRows { rows, through },
            other => panic!("not an answer with rows: {other:?}"),
        }
    }

    /// Sends a catch-up request to the node.
    pub(super) async fn ask_sync(&self, request: SyncRequest) -> SyncAnswer {
        let payload = self.script().envelope(request).encode().unwrap();
        let answer =
            self.network.request(self.to, Channel::Sync, payload, DEADLINE).await.expect("the node is running");
        Envelope::decode(&answer).unwrap().body
    }

    /// Exchanges enough messages with the node that an answer which does not wait for the disk would have arrived.
    pub(super) async fn probe(&self) {
        for _ in 0..PROBES {
            self.pulse(HeartbeatRequest::PreVote).await;
        }
    }

    /// Waits for the next prepare of the node and agrees to everything before it.
    pub(super) async fn next_prepare(&mut self) -> PendingRequest {
        self.next_matching(|request| matches!(request, PaxosRequest::Prepare { .. })).await
    }

    /// Waits for the next proposal of the node and agrees to everything before it.
    pub(super) async fn next_proposal(&mut self) -> PendingRequest {
        self.next_matching(|request| matches!(request, PaxosRequest::Propose { .. })).await
    }

    /// Waits for the next proposal above this round. Skips proposals that are left of earlier rounds, which a majority
    /// decided without this peer.
    pub(super) async fn next_proposal_above(&mut self, applied: Round) -> PendingRequest {
        self.next_matching(|request| matches!(request, PaxosRequest::Propose { round, .. } if *round > applied)).await
    }

    async fn next_matching(&mut self, wanted: impl Fn(&PaxosRequest) -> bool) -> PendingRequest {
        let waiting = async {
            loop {
                let asked = self.asked.recv().await.expect("the peer's task is running");
                if wanted(&asked.request) {
                    return asked;
                }
                asked.agree();
            }
        };
        tokio::time::timeout(DEADLINE, waiting).await.expect("the node sends such a request")
    }

    /// Waits until the node commits this round.
    pub(super) async fn decided(&mut self, round: Round) {
        self.next_matching(|request| match request {
            PaxosRequest::Commit { round: decided, .. } | PaxosRequest::CommitById { round: decided, .. } => {
                *decided == round
            }
            _ => false,
        })
        .await
        .agree();
    }

    /// Returns the requests received so far, without commits.
    pub(super) fn received_requests(&mut self) -> Vec<PendingRequest> {
        let mut asked = Vec::new();
        while let Ok(next) = self.asked.try_recv() {
            match next.request {
                PaxosRequest::Prepare { .. } | PaxosRequest::Propose { .. } => asked.push(next),
                PaxosRequest::Commit { .. } | PaxosRequest::CommitById { .. } => next.agree(),
            }
        }
        asked
    }
}

impl Script {
    pub(super) fn envelope<T>(&self, body: T) -> Envelope<T> {
        let Greeting { cluster, epoch, incarnation, start, .. } = self.greeting;
        Envelope { cluster, epoch, incarnation, start, body }
    }

    fn pulse(&mut self, payload: &[u8], reply: Reply) {
        let answer = match codec::decode::<HeartbeatMessage<HeartbeatRequest>>(payload).unwrap() {
            HeartbeatMessage::Greeting(_) => HeartbeatMessage::Greeting(Box::new(self.greeting.clone())),
            HeartbeatMessage::InEpoch(Envelope { body: HeartbeatRequest::PreVote, .. }) => {
                self.pre_vote_requests += 1;
                HeartbeatMessage::InEpoch(self.envelope(HeartbeatAnswer::PreVote { agrees: self.agrees, decided: 0 }))
            }
            HeartbeatMessage::InEpoch(Envelope { body: HeartbeatRequest::Heartbeat { ballot, .. }, .. }) => {
                self.beats.push(ballot);
                let promised = self.promised.max(ballot);
                HeartbeatMessage::InEpoch(self.envelope(HeartbeatAnswer::Heartbeat {
                    promised,
                    applied: self.applied,
                    durable: 0,
                    checkpoints: Vec::new(),
                    clock_ms: 0,
                }))
            }
            HeartbeatMessage::InEpoch(Envelope { body: HeartbeatRequest::TransferLeadership { .. }, .. }) => {
                self.transfer_requests += 1;
                HeartbeatMessage::InEpoch(self.envelope(HeartbeatAnswer::TransferLeadership { agrees: self.succeeds }))
            }
            HeartbeatMessage::InEpoch(Envelope { body: HeartbeatRequest::Confirm { .. }, .. }) => {
                self.confirms_received += 1;
                if self.holds_confirms {
                    self.confirms.push(reply);
                } else {
                    self.answer_confirm(reply);
                }
                return;
            }
            _ => return,
        };
        reply.send(Bytes::from(codec::encode(&answer).unwrap()));
    }

    /// Answers the confirms that the test held, with the current ballot.
    pub(super) fn confirm(&mut self) {
        for reply in std::mem::take(&mut self.confirms) {
            self.answer_confirm(reply);
        }
    }

    pub(super) fn answer_confirm(&self, reply: Reply) {
        let answer =
            HeartbeatMessage::InEpoch(self.envelope(HeartbeatAnswer::Confirm { promised: self.latest_ballot }));
        reply.send(Bytes::from(codec::encode(&answer).unwrap()));
    }

    fn forward(&self, payload: &[u8], reply: Reply) {
        if let Envelope { body: ForwardRequest::Read, .. } = Envelope::decode(payload).unwrap() {
            reply.send(self.envelope(self.index.clone()).encode().unwrap());
        }
    }

    fn sync(&mut self, payload: &[u8], reply: Reply) {
        let Envelope { body, .. } = Envelope::decode(payload).unwrap();
        let answer = match (body, &self.snapshot) {
            (SyncRequest::Rows { from, .. }, Some((id, _))) if from <= id.round => {
                SyncAnswer::Compacted { through: id.round }
            }
            (SyncRequest::Rows { from, .. }, _) => {
                let rows: Vec<AcceptedRow> = self.chosen.iter().filter(|row| row.round >= from).cloned().collect();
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

/// A Paxos request whose answer may still be pending.
pub(super) struct PendingAnswer(oneshot::Receiver<Result<PaxosAnswer, RequestError>>);

impl PendingAnswer {
    pub(super) fn is_open(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) async fn answer(self) -> Result<PaxosAnswer, RequestError> {
        self.0.await.expect("the waiting task does not panic")
    }
}
