//! The other nodes: their connections, greetings, heartbeats and pre-votes, and the progress that they report.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use libp2p::PeerId;

use super::membership::heartbeat_receivers;
use super::report::{Report, Reporter};
use super::wire::{answer_heartbeat, decode_heartbeat, encode_heartbeat};
use crate::collections::{HashMap, HashSet};
use crate::consensus::addresses::peer_of;
use crate::consensus::context::EpochContext;
use crate::consensus::handshake::{self, HandshakeOutcome, Handshakes};
use crate::consensus::id::Round;
use crate::consensus::leadership::Timing;
use crate::consensus::message::{Condition, Greeting, HeartbeatAnswer, HeartbeatMessage, HeartbeatRequest};
use crate::consensus::submit::{ErrorFactory, Submitter};
use crate::error::Result;
use crate::network::{Channel, Reply};
use crate::schema::{Summary, codec};
use crate::tasks;
use crate::tasks::time::{self, Instant};

/// How long the link may be silent before a greeting is repeated.
const GREETING_TIMEOUT: Duration = Duration::from_secs(2);

/// The progress of a node, as its last answer to a heartbeat reported it.
#[derive(Clone, Copy, Debug)]
pub(super) struct NodeProgress {
    pub(super) applied: Round,
    pub(super) durable: Round,
    pub(super) at: Instant,
    /// The time of the node's own clock.
    pub(super) clock_ms: u64,
}

/// The state of this node's relation to each other node.
pub(super) struct Peers {
    schema: Summary,
    timing: Timing,
    /// The connected nodes, each with the last applied round that it reported.
    connected: Arc<BTreeMap<PeerId, Option<Round>>>,
    handshakes: Handshakes,
    /// The request of each greeting that is under way holds the other end.
    greetings: HashMap<PeerId, Weak<()>>,
    /// The reason for each peer that is incompatible with this node.
    errors: HashMap<PeerId, ErrorFactory>,
    /// Voters that have sent a message in this epoch, and so have entered it.
    entered_voters: HashSet<PeerId>,
    /// The progress that each node reported in its last answer to a heartbeat.
    progress: HashMap<PeerId, NodeProgress>,
    submitter: Arc<Submitter>,
    reporter: Reporter,
}

impl Peers {
    pub(super) fn new(schema: Summary, timing: Timing, submitter: Arc<Submitter>, reporter: Reporter) -> Self {
        Peers {
            schema,
            timing,
            connected: Arc::default(),
            handshakes: Handshakes::default(),
            greetings: HashMap::default(),
            errors: HashMap::default(),
            entered_voters: HashSet::default(),
            progress: HashMap::default(),
            submitter,
            reporter,
        }
    }

    /// Every peer has to greet again in a new epoch.
    pub(super) fn enter_epoch(&mut self) {
        self.handshakes = Handshakes::default();
        self.greetings.clear();
        self.entered_voters.clear();
    }

    pub(super) fn set_timing(&mut self, timing: Timing) {
        self.timing = timing;
    }

    pub(super) fn schema(&self) -> &Summary {
        &self.schema
    }

    pub(super) fn connected(&self) -> &Arc<BTreeMap<PeerId, Option<Round>>> {
        &self.connected
    }

    pub(super) fn has_greeted(&self, peer: &PeerId) -> bool {
        self.handshakes.has_greeted(peer)
    }

    pub(super) fn has_other_program(&self, context: &EpochContext) -> bool {
        self.handshakes.has_other_program(context)
    }

    pub(super) fn greeted_count(&self) -> usize {
        self.handshakes.all().count()
    }

    /// The peers that are connected and have completed a greeting.
    pub(super) fn available(&self, context: &EpochContext) -> Vec<PeerId> {
        let connected = |peer: &PeerId| context.network.is_connected(*peer);
        let mut peers: Vec<PeerId> = self.handshakes.all().copied().filter(connected).collect();
        peers.sort_unstable();
        peers
    }

    /// The members with a copy of the data that have not exchanged greetings with this node. They are down,
    /// unreachable, or belong to another cluster now.
    pub(super) fn missing(&self, context: &EpochContext) -> Vec<PeerId> {
        let roster = context.replica.roster();
        let nodes = roster.nodes().filter_map(|(id, _)| peer_of(id));
        nodes.filter(|peer| *peer != context.config.me && !self.handshakes.has_greeted(peer)).collect()
    }

    pub(super) fn progress(&self, peer: &PeerId) -> Option<&NodeProgress> {
        self.progress.get(peer)
    }

    /// The round up to which the peer's store is synced; 0 if it has not reported one.
    pub(super) fn durable_round(&self, peer: &PeerId) -> Round {
        self.progress(peer).map_or(0, |progress| progress.durable)
    }

    /// A peer's progress counts as current for this long.
    pub(super) fn liveness_timeout(&self) -> Duration {
        2 * self.timing.election_timeout
    }

    pub(super) fn send_heartbeats(&self, context: &Arc<EpochContext>, heartbeat: HeartbeatRequest) {
        let Some(payload) = encode_heartbeat(context, heartbeat) else { return };
        let epoch = context.config.epoch;
        for peer in heartbeat_receivers(context) {
            let answer = self.ask(context, peer, payload.clone());
            self.reporter.spawn(async move {
                let HeartbeatAnswer::Heartbeat { promised, applied, durable, checkpoints, clock_ms } = answer.await?
                else {
                    return None;
                };
                Some(Report::HeartbeatAnswered { epoch, peer, promised, applied, durable, checkpoints, clock_ms })
            });
        }
    }

    pub(super) fn send_probes(&self, context: &Arc<EpochContext>, own: &Condition) {
        for peer in context.other_voters().filter(|peer| self.has_greeted(peer)) {
            let Some(payload) = encode_heartbeat(context, HeartbeatRequest::Probe(own.clone())) else { return };
            let answer = self.ask(context, peer, payload);
            self.reporter.spawn(async move {
                let HeartbeatAnswer::Probe(condition) = answer.await? else { return None };
                Some(Report::Probed { peer, condition })
            });
        }
    }

    /// Asks every voter whether it still receives heartbeats from a leader.
    pub(super) fn request_pre_votes(&self, context: &Arc<EpochContext>) {
        let Some(payload) = encode_heartbeat(context, HeartbeatRequest::PreVote) else { return };
        let mut asked = Vec::new();
        let epoch = context.config.epoch;
        for peer in context.other_voters() {
            // A late answer must not count for a later pre-vote. It still measures the link, in a task of its own.
            let answer = tasks::spawn_local(self.ask(context, peer, payload.clone()));
            let timeout = self.timing.pre_vote_timeout().max(context.network.link(peer).round_trips(2));
            let (context, reporter) = (Arc::clone(context), self.reporter.clone());
            asked.push(async move {
                let answer = time::timeout(timeout, answer).await.ok().flatten().flatten();
                if let Some(HeartbeatAnswer::PreVote { agrees, decided }) = answer {
                    context.note_claim(decided);
                    reporter.send(Report::PreVoteAnswered { epoch, peer, agrees }).await;
                }
            });
        }
        self.reporter.spawn(async move {
            futures::future::join_all(asked).await;
            Report::PreVoteOver { epoch }
        });
    }

    /// Sends a request on the heartbeat channel immediately. Reports a greeting that comes instead of an answer: the
    /// peer received a message from another process with this node's identity.
    fn ask(
        &self,
        context: &Arc<EpochContext>,
        peer: PeerId,
        payload: Bytes,
    ) -> impl Future<Output = Option<HeartbeatAnswer>> + use<> {
        let answer = context.network.measure(peer, payload, self.timing.answer_timeout());
        let (context, reporter) = (Arc::clone(context), self.reporter.clone());
        async move {
            let answer = answer.await.ok()?;
            if let Ok(HeartbeatMessage::<HeartbeatAnswer>::Greeting(greeting)) = codec::decode(&answer) {
                reporter.send(Report::Greeted { peer, greeting }).await;
                return None;
            }
            Some(decode_heartbeat(&context, &answer)?.body)
        }
    }

    pub(super) fn on_heartbeat_answer(&mut self, context: &EpochContext, peer: PeerId, progress: NodeProgress) {
        if let Some(applied) = Arc::make_mut(&mut self.connected).get_mut(&peer) {
            *applied = Some(progress.applied);
        }
        self.progress.insert(peer, progress);
        self.on_entered(context, peer);
    }

    /// Records that a peer has entered this epoch, if it is a voter.
    pub(super) fn on_entered(&mut self, context: &EpochContext, peer: PeerId) {
        if context.config.voters.position(&peer).is_some() {
            self.entered_voters.insert(peer);
        }
    }

    /// Whether a majority of the voters has entered this epoch, so that earlier epochs are closed for good.
    pub(super) fn is_entered_by_majority(&self, context: &EpochContext, votes: bool) -> bool {
        let voters = &context.config.voters;
        let mine = usize::from(votes && voters.position(&context.config.me).is_some());
        self.entered_voters.len() + mine >= voters.majority()
    }

    pub(super) fn on_connected(&mut self, context: &EpochContext, peer: PeerId) {
        // If it was connected before, it may have restarted with another data directory since its last greeting.
        if Arc::make_mut(&mut self.connected).insert(peer, None).is_some() {
            self.handshakes.on_disconnected(&peer);
        }
        self.greetings.remove(&peer);
        self.greet(context, peer);
    }

    pub(super) fn on_disconnected(&mut self, peer: PeerId) {
        Arc::make_mut(&mut self.connected).remove(&peer);
        self.handshakes.on_disconnected(&peer);
    }

    /// Does nothing while a greeting to this peer is under way.
    pub(super) fn greet(&mut self, context: &EpochContext, peer: PeerId) {
        self.greetings.retain(|_, under_way| under_way.strong_count() > 0);
        if self.greetings.contains_key(&peer) {
            return;
        }
        let under_way = Arc::new(());
        self.greetings.insert(peer, Arc::downgrade(&under_way));

        let mine = handshake::greeting(context, &self.schema, &peer);
        let Ok(payload) = codec::encode(&HeartbeatMessage::<()>::Greeting(Box::new(mine))) else { return };
        let answer = context.network.request_until_silent(peer, Channel::Heartbeat, payload.into(), GREETING_TIMEOUT);
        self.reporter.spawn(async move {
            let _under_way = under_way;
            match codec::decode::<HeartbeatMessage<HeartbeatAnswer>>(&answer.await.ok()?) {
                Ok(HeartbeatMessage::Greeting(greeting)) => Some(Report::Greeted { peer, greeting }),
                _ => None,
            }
        });
    }

    /// Repeats greetings to connected nodes that have not completed one, and counts the others as connected.
    pub(super) fn greet_again(&mut self, context: &EpochContext, nodes: Vec<PeerId>) {
        for peer in nodes.into_iter().filter(|peer| context.network.is_connected(*peer)) {
            if !self.handshakes.has_greeted(&peer) {
                self.greet(context, peer);
            } else if !self.connected.contains_key(&peer) {
                // It connected before this node applied its admission, so that event was ignored.
                Arc::make_mut(&mut self.connected).insert(peer, None);
            }
        }
    }

    pub(super) fn answer_greeting(&self, context: &EpochContext, peer: &PeerId, reply: Reply) {
        let mine = handshake::greeting(context, &self.schema, peer);
        answer_heartbeat(reply, &HeartbeatMessage::Greeting(Box::new(mine)));
    }

    /// Handles a peer's greeting. Returns the reason if it shows that this node has lost votes (D9, D14).
    pub(super) fn on_greeting(&mut self, context: &EpochContext, peer: PeerId, theirs: &Greeting) -> Option<String> {
        let mine = handshake::greeting(context, &self.schema, &peer);
        match self.handshakes.on_greeting(context, &mine, peer, theirs) {
            HandshakeOutcome::Accepted => {
                self.errors.remove(&peer);
                if theirs.epoch == context.config.epoch {
                    self.on_entered(context, peer);
                }
            }
            HandshakeOutcome::Incompatible(unavailable_error) => self.on_incompatible(peer, unavailable_error),
            HandshakeOutcome::LostVotes(reason) => return Some(reason),
            HandshakeOutcome::Retry => {}
        }
        None
    }

    /// Tells the submitter about an incompatible peer. Fails if a majority of the voters has a larger size limit.
    pub(super) fn check_compatibility(&self, context: &EpochContext) -> Result<()> {
        self.submitter.set_unavailable_error(self.errors.values().next().cloned());
        self.handshakes.check_limit(&context.config)
    }

    fn on_incompatible(&mut self, peer: PeerId, unavailable_error: ErrorFactory) {
        if self.errors.insert(peer, Arc::clone(&unavailable_error)).is_none() {
            tracing::error!(%peer, error = %unavailable_error(), "a peer is incompatible with this node");
        }
        self.submitter.set_unavailable_error(Some(unavailable_error));
    }
}
