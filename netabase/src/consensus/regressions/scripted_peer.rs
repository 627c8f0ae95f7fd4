//! A fake voter that is connected to the node of a [`Harness`]. The test sends its requests, and answers the prepares and
//! proposals of the node.

use std::sync::MutexGuard;
use std::time::Duration;

use bytes::Bytes;
use libp2p::PeerId;
use tokio::sync::mpsc;

use super::harness::Harness;
use crate::command::Entry;
use crate::consensus::id::{Ballot, Incarnation, Round};
use crate::consensus::message::{
    Accepted, Envelope, ForwardAnswer, ForwardRequest, Greeting, HeartbeatAnswer, HeartbeatMessage, HeartbeatRequest,
    PaxosAnswer, PaxosRequest, SyncAnswer, SyncRequest,
};
use crate::consensus::tests::fake_voter::{FakeVoter, PendingRequest, Script, decode_body, encoded, encoded_greeting};
use crate::consensus::tests::founders::Founders;
use crate::network::{Channel, Identity, RequestError};
use crate::schema::codec;
use crate::tasks;
use crate::testing::waiting::{DEADLINE, Pending};

/// After this many answered messages, an answer that does not wait for the disk would have arrived.
const PROBES: usize = 20;
const ASKED_MAX: usize = 4_096;

/// A voter whose votes the test writes.
pub(super) struct ScriptedPeer {
    pub(super) peer: PeerId,
    to: PeerId,
    voter: FakeVoter,
    /// The Paxos requests of the node.
    pub(super) asked: mpsc::Receiver<PendingRequest>,
}

/// The chosen rows that the node serves, and the last round that it claims to have.
#[derive(Debug)]
pub(super) struct ServedRows {
    pub(super) rows: Vec<Accepted>,
    pub(super) through: Round,
}

pub(super) type PendingAnswer = Pending<Result<PaxosAnswer, RequestError>>;

impl ScriptedPeer {
    pub(super) fn join(harness: &Harness, position: usize) -> ScriptedPeer {
        ScriptedPeer::of(harness, harness.peer(position), Founders::fake_incarnation(position))
    }

    /// Joins a peer that is not a voter; its greeting is valid otherwise.
    pub(super) fn stranger(harness: &Harness) -> ScriptedPeer {
        ScriptedPeer::of(harness, Identity::generate().peer_id(), Incarnation([99; 16]))
    }

    fn of(harness: &Harness, peer: PeerId, incarnation: Incarnation) -> ScriptedPeer {
        let (sender, asked) = mpsc::channel(ASKED_MAX);
        let mut script = Script::new(harness.greeting(incarnation));
        script.paxos_requests = Some(sender);

        let (network, events) = harness.fabric.join(peer);
        ScriptedPeer { peer, to: harness.me(), voter: FakeVoter::start(network, events, script), asked }
    }

    pub(super) fn script(&self) -> MutexGuard<'_, Script> {
        self.voter.script()
    }

    fn request(&self, channel: Channel, payload: Bytes) -> impl Future<Output = Result<Bytes, RequestError>> + use<> {
        self.voter.network.request(self.to, channel, payload, DEADLINE)
    }

    /// Greets the node until it answers with its own greeting. The node then accepts messages from this peer.
    pub(super) async fn greet(&self) -> Greeting {
        let payload = encoded_greeting(self.script().greeting.clone());
        loop {
            let answer = self.request(Channel::Heartbeat, payload.clone()).await;
            if let Ok(HeartbeatMessage::<HeartbeatAnswer>::Greeting(greeting)) =
                codec::decode(&answer.expect("the node is running"))
            {
                return *greeting;
            }
        }
    }

    /// Returns whether the node answers its greeting.
    pub(super) async fn is_greeted(&self) -> bool {
        let payload = encoded_greeting(self.script().greeting.clone());
        self.request(Channel::Heartbeat, payload).await.is_ok()
    }

    /// Returns whether the node accepts a forwarded command.
    pub(super) async fn forwards(&self, command: Bytes) -> bool {
        let payload = self.script().envelope(ForwardRequest::Commands(vec![command])).encode().unwrap();
        self.request(Channel::Forward, payload).await.is_ok()
    }

    /// Returns whether the node answers a request for chosen rows.
    pub(super) async fn is_served_rows(&self) -> bool {
        let request = SyncRequest::Rows { from: 1, bytes_max: 1 << 20 };
        let payload = self.script().envelope(request).encode().unwrap();
        self.request(Channel::Sync, payload).await.is_ok()
    }

    /// Sends a Paxos request; the answer can be awaited later.
    pub(super) fn ask(&self, request: PaxosRequest) -> PendingAnswer {
        let payload = self.script().envelope(request).encode().unwrap();
        let answer = self.request(Channel::Paxos, payload);
        Pending::spawn(async move { answer.await.map(|bytes| decode_body(&bytes)) })
    }

    pub(super) async fn prepare(&self, round: Round, ballot: Ballot) -> Result<PaxosAnswer, RequestError> {
        self.ask(PaxosRequest::Prepare { round, ballot }).await
    }

    pub(super) async fn propose(
        &self,
        round: Round,
        ballot: Ballot,
        entry: &Entry,
    ) -> Result<PaxosAnswer, RequestError> {
        self.ask(PaxosRequest::Propose { round, ballot, entry: entry.clone() }).await
    }

    pub(super) async fn commit(
        &self,
        round: Round,
        ballot: Ballot,
        entry: &Entry,
    ) -> Result<PaxosAnswer, RequestError> {
        self.ask(PaxosRequest::Commit { round, ballot, entry: entry.clone() }).await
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
        let answer = self.request(Channel::Forward, payload).await.expect("the node is running");
        decode_body(&answer)
    }

    async fn pulse(&self, request: HeartbeatRequest) -> HeartbeatAnswer {
        self.send_on_heartbeat_channel(request).await.expect("the node is running")
    }

    /// Sends a request on the heartbeat channel. Its answer can be awaited later, and is `None` if the node sends none.
    pub(super) fn send_on_heartbeat_channel(
        &self,
        request: HeartbeatRequest,
    ) -> impl Future<Output = Option<HeartbeatAnswer>> + use<> {
        let payload = encoded(&HeartbeatMessage::InEpoch(self.script().envelope(request)));
        let answer = tasks::spawn(self.request(Channel::Heartbeat, payload));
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
        let answer = self.request(Channel::Sync, payload).await.expect("the node is running");
        decode_body(&answer)
    }

    /// Exchanges enough messages with the node that an answer which does not wait for the disk would have arrived.
    pub(super) async fn probe(&self) {
        for _ in 0..PROBES {
            self.pulse(HeartbeatRequest::PreVote).await;
            // Messages take no virtual time, but disks and timers do.
            tokio::time::sleep(Duration::from_millis(1)).await;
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
