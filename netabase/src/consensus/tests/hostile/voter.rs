//! The hostile third founder: it greets correctly, and then answers what a test tells it to.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use libp2p::PeerId;
use serde::Serialize;
use tokio::sync::mpsc;

use crate::consensus::id::{Ballot, Voters};
use crate::consensus::message::{Envelope, Greeting, HeartbeatMessage, HeartbeatRequest, PaxosAnswer, PaxosRequest};
use crate::consensus::tests::fake_voter::{
    FakeVoter, HostileAnswer, NodeRequest, Script, decode_body, encoded, encoded_greeting, envelope,
};
use crate::consensus::tests::founders::Founders;
use crate::network::{Channel, Network, NetworkEvent, RequestError};
use crate::testing::waiting::until_some;

/// The position of the hostile voter. The honest nodes are at 0 and 1.
pub(super) const HOSTILE: usize = 2;
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);
/// How often a valid prepare may fail while the honest nodes elect each other.
const DEPOSALS_MAX: usize = 20;
/// The data with which an honest third node would identify itself, and the messages that it could send.
#[derive(Debug)]
pub(super) struct FounderCredentials {
    me: PeerId,
    voters: Voters,
    greeting: Greeting,
    /// The greatest ballot that an honest node has sent.
    seen: AtomicU64,
}

impl FounderCredentials {
    fn new(founders: &Founders) -> FounderCredentials {
        FounderCredentials {
            me: founders.peer(HOSTILE),
            voters: founders.voters(),
            greeting: founders.greeting(Founders::fake_incarnation(HOSTILE)),
            seen: AtomicU64::new(0),
        }
    }

    pub(super) fn greeting(&self) -> Greeting {
        self.greeting.clone()
    }

    pub(super) fn wrap<T>(&self, body: T) -> Envelope<T> {
        envelope(&self.greeting, body)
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
}

pub(super) struct HostileVoter {
    pub(super) credentials: Arc<FounderCredentials>,
    honest: [PeerId; 2],
    voter: FakeVoter,
}

impl HostileVoter {
    pub(super) async fn start(
        founders: &Founders,
        network: Network,
        events: mpsc::Receiver<NetworkEvent>,
    ) -> HostileVoter {
        let credentials = FounderCredentials::new(founders);
        let honest = [0, 1].map(|position| founders.peer(position));

        let mut script = Script::new(credentials.greeting());
        script.greets_on_connect = true;
        script.agrees = true;
        script.succeeds = true;

        let hostile = HostileVoter {
            credentials: Arc::new(credentials),
            honest,
            voter: FakeVoter::start(network, events, script),
        };
        hostile.answer_honestly();
        hostile.wait_until_greeted().await;
        hostile
    }

    /// Waits until both honest nodes answer a request that they answer only after a greeting.
    pub(super) async fn wait_until_greeted(&self) {
        for peer in self.honest {
            let answered = until_some(async || {
                let heartbeat = self.credentials.pulse(HeartbeatRequest::PreVote);
                self.ask(peer, Channel::Heartbeat, heartbeat).await.ok().map(drop)
            });
            answered.await.expect("the honest nodes accept the greeting");
        }
    }

    /// Answers all requests in this way from now on. `None` selects the answer of a voter that is reachable but takes no
    /// part in Paxos.
    pub(super) fn answer_with(
        &self,
        mut policy: impl FnMut(&FounderCredentials, &NodeRequest) -> Option<HostileAnswer> + Send + 'static,
    ) {
        let credentials = Arc::clone(&self.credentials);
        self.voter.script().policy = Box::new(move |asked| {
            credentials.note(asked);
            let needs_log = matches!(asked, NodeRequest::Forward(_) | NodeRequest::Sync(_));
            policy(&credentials, asked).or(needs_log.then_some(HostileAnswer::Refuse))
        });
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
        self.voter.network.request(to, channel, payload, REQUEST_TIMEOUT)
    }

    /// Sends the same request to both nodes and returns their answers.
    pub(super) async fn ask_both(&self, channel: Channel, payload: Bytes) -> [Option<Bytes>; 2] {
        let [one, other] = self.honest.map(|peer| self.ask(peer, channel, payload.clone()));
        let (one, other) = futures::future::join(one, other).await;
        [one.ok(), other.ok()]
    }

    pub(super) async fn greet_both(&self, greeting: Greeting) {
        self.ask_both(Channel::Heartbeat, encoded_greeting(greeting)).await;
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
