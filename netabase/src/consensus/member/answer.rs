//! Passes each request of a peer to the part of the consensus task that answers it.

use bytes::Bytes;
use libp2p::PeerId;
use serde::de::DeserializeOwned;

use super::ConsensusTask;
use super::seal::objection_to_removing;
use super::wire::{answer_heartbeat, answer_with};
use crate::clock;
use crate::cluster::StallCause;
use crate::cluster::client_message::ServerError;
use crate::consensus::id::{Ballot, Incarnation};
use crate::consensus::leadership::LeadershipRole;
use crate::consensus::log::Mirror;
use crate::consensus::message::{
    Envelope, ForwardAnswer, ForwardRequest, Greeting, HeartbeatAnswer, HeartbeatMessage, HeartbeatRequest,
    LeaderRequest, PaxosRequest, SyncAnswer, SyncRequest,
};
use crate::error::Result;
use crate::network::{Channel, Inbound, NetworkEvent, RefusalReason, Reply};
use crate::schema::codec;
use crate::tasks;
use crate::tasks::time::Instant;

/// Answers a request that arrived before the client server ran. A refusal would become the error of the client's calls.
fn send_client_elsewhere(reply: Reply) {
    let answer: Result<(), ServerError> = Err(ServerError::Elsewhere { reason: "it is starting".into() });
    if let Ok(bytes) = codec::encode(&answer) {
        reply.send(bytes.into());
    }
}

impl ConsensusTask {
    pub(super) fn on_event(&mut self, event: NetworkEvent) -> Result<()> {
        self.paxos.detect_stall(Instant::now());
        match event {
            NetworkEvent::Connected(peer) if self.membership.nodes(&self.context).contains(&peer) => {
                self.peers.on_connected(&self.context, peer);
            }
            NetworkEvent::Connected(_) => {}
            NetworkEvent::Disconnected(peer) => {
                self.peers.on_disconnected(peer);
                self.paxos.on_disconnected(Instant::now(), peer);
            }
            NetworkEvent::Request(inbound) => self.on_request(inbound)?,
        }
        Ok(())
    }

    fn on_request(&mut self, inbound: Inbound) -> Result<()> {
        let Inbound { from, channel, payload, reply, .. } = inbound;
        match channel {
            Channel::Heartbeat => self.on_pulse(from, &payload, reply)?,
            Channel::Client => send_client_elsewhere(reply),
            _ if !self.peers.has_greeted(&from) => reply.refuse("send a greeting first"),
            Channel::Paxos => self.on_paxos(from, &payload, reply),
            Channel::Forward if !self.context.takes_part_in_log(&from) => {
                reply.refuse("only nodes may propose commands")
            }
            Channel::Forward => self.on_forward(from, &payload, reply),
            Channel::Sync => self.on_sync(from, &payload, reply),
            Channel::Records => reply.refuse("this node does not exchange eventually consistent records"),
        }
        Ok(())
    }

    fn on_forward(&mut self, from: PeerId, payload: &[u8], reply: Reply) {
        let Some(request) = self.open::<ForwardRequest>(from, payload) else { return };
        let now = Instant::now();
        self.context.commit_delay.hurry(now, from);
        match request {
            ForwardRequest::Commands(commands) => {
                answer_with(&self.context, reply, self.paxos.on_forward(now, &self.context, commands));
            }
            ForwardRequest::Read => self.reads.on_remote_read(&self.context, reply),
            ForwardRequest::Operator(request) => {
                let answer = self.on_leader_request(now, request);
                answer_with(&self.context, reply, answer);
            }
        }
    }

    /// Decodes a message. Returns `None` if it is malformed, or of another cluster or epoch.
    fn open<T: DeserializeOwned>(&self, from: PeerId, payload: &[u8]) -> Option<T> {
        let Ok(envelope) = Envelope::decode(payload) else {
            self.report_bad_message(&from, RefusalReason::Malformed);
            return None;
        };
        if !self.context.belongs(&envelope) {
            self.report_bad_message(&from, RefusalReason::Foreign);
            return None;
        }
        Some(envelope.body)
    }

    fn report_bad_message(&self, peer: &PeerId, reason: RefusalReason) {
        self.context.network.report_bad_message(peer, reason);
    }

    fn on_paxos(&mut self, from: PeerId, payload: &Bytes, reply: Reply) {
        let Some(acceptor) = self.paxos.acceptor() else { return reply.refuse("this node does not vote") };
        let Ok(request) = Envelope::<PaxosRequest>::decode_shared(payload) else {
            return self.report_bad_message(&from, RefusalReason::Malformed);
        };
        if self.context.belongs(&request) && self.context.config.voters.position(&from).is_some() {
            self.paxos.on_campaign_request(Instant::now());
        }
        tasks::spawn_local(async move {
            if let Some(answer) = acceptor.answer(from, request).await
                && !acceptor.context.has_stopped_voting()
            {
                answer_with(&acceptor.context, reply, answer);
            }
        });
    }

    /// Handles a request on the heartbeat channel.
    fn on_pulse(&mut self, from: PeerId, payload: &[u8], reply: Reply) -> Result<()> {
        let context = &self.context;
        let is_node = || self.membership.nodes(context).contains(&from);
        let Ok(message) = codec::decode::<HeartbeatMessage<HeartbeatRequest>>(payload) else {
            self.report_bad_message(&from, RefusalReason::Malformed);
            return Ok(());
        };
        match message {
            // Clients and holders of an invite use other messages.
            HeartbeatMessage::Greeting(_) if !is_node() => {}
            HeartbeatMessage::Greeting(theirs) => {
                // Answer even if the two nodes do not belong together, so that both can report the reason.
                self.peers.answer_greeting(context, &from, reply);
                self.on_greeting(from, &theirs)?;
            }
            HeartbeatMessage::JoinRequest(join_request) => {
                self.membership.on_join_request(context, self.peers.schema(), from, &join_request, reply);
            }
            // The greeting tells the peer that another process used its identity, possibly in another epoch.
            HeartbeatMessage::InEpoch(envelope)
                if envelope.cluster == context.config.cluster && context.is_other_process(&from, envelope.start) =>
            {
                self.peers.answer_greeting(context, &from, reply);
            }
            HeartbeatMessage::InEpoch(envelope) if context.belongs(&envelope) && self.peers.has_greeted(&from) => {
                self.on_pulse_in_epoch(from, envelope, reply)?;
            }
            HeartbeatMessage::InEpoch(envelope) => self.on_other_epoch(from, &envelope),
            HeartbeatMessage::Inquiry(_) => self.membership.on_inquiry(context, from, self.identity.votes(), reply),
            HeartbeatMessage::Recall(recall) => {
                let has_leader = self.paxos.leadership().leader(Instant::now()).is_some();
                self.membership.on_recall(context, self.identity.store(), has_leader, from, &recall, reply)?;
            }
            HeartbeatMessage::JoinAnswer(_) | HeartbeatMessage::InquiryAnswer(_) | HeartbeatMessage::Recalled => {
                self.report_bad_message(&from, RefusalReason::Malformed);
            }
        }
        Ok(())
    }

    /// Answers a heartbeat, a pre-vote, a probe, a leadership transfer or a read confirmation of this epoch.
    #[expect(clippy::disallowed_methods, reason = "voters report their time, which decides when records expire")]
    fn on_pulse_in_epoch(&mut self, from: PeerId, envelope: Envelope<HeartbeatRequest>, reply: Reply) -> Result<()> {
        self.peers.on_entered(&self.context, from);
        let now = Instant::now();
        let answer = match envelope.body {
            HeartbeatRequest::Heartbeat { ballot, decided, synced_by_all_round, comparison, synced_rounds } => {
                let promised = self.context.log.durable(Mirror::ballot);
                if let Some(is_new_leader) = self.paxos.on_heartbeat(now, &self.context, from, ballot, promised) {
                    self.context.note_claim(decided);
                    self.retention.on_synced_by_all(&self.context, synced_by_all_round);
                    self.fetch.on_progress(now, &self.context);
                    self.integrity.on_comparison(comparison);
                    self.check_integrity()?;
                    self.identity.record_progress(now, &self.context, &synced_rounds);
                    if is_new_leader {
                        self.fetch.on_new_leader(from, |peer| self.context.network.moved_at(peer));
                        self.submitter.resend_all();
                    }
                    if self.paxos.leadership().role() == LeadershipRole::Follower {
                        self.fetch.on_campaign_over();
                    }
                }
                let durable = self.retention.durable_round(&self.context);
                let (applied, checkpoints) =
                    (self.context.replica.applied(), self.integrity.checkpoints(&self.context));
                HeartbeatAnswer::Heartbeat { promised, applied, durable, checkpoints, clock_ms: clock::now_ms() }
            }
            HeartbeatRequest::PreVote => HeartbeatAnswer::PreVote {
                agrees: self.paxos.on_pre_vote_request(now, from),
                decided: self.context.decided(),
            },
            HeartbeatRequest::TransferLeadership { ballot, decided } => {
                let agrees = self.paxos.on_leadership_transfer(now, &self.context, from, ballot);
                if agrees {
                    self.context.note_claim(decided);
                    self.start_election(now);
                }
                HeartbeatAnswer::TransferLeadership { agrees }
            }
            HeartbeatRequest::Probe(mut condition) => {
                if self.context.config.voters.position(&from).is_none() {
                    // A learner must not be able to make other nodes unready.
                    condition
                        .stalls
                        .retain(|stall| stall.node == from && !matches!(stall.cause, StallCause::OpenRound { .. }));
                }
                if self.context.takes_part_in_log(&from) {
                    self.probes.on_condition(now, from, condition);
                }
                HeartbeatAnswer::Probe(self.probes.own().clone())
            }
            HeartbeatRequest::Confirm { ballot } => match self.answer_confirm(&from, ballot, envelope.incarnation) {
                Some(answer) => answer,
                None => return Ok(()),
            },
        };
        answer_heartbeat(reply, &HeartbeatMessage::InEpoch(self.context.envelope(answer)));
        Ok(())
    }

    /// Handles a message of another epoch of this cluster. If the sender lags, a greeting tells it so; otherwise this
    /// node lags and fetches the missing rounds.
    fn on_other_epoch(&mut self, from: PeerId, envelope: &Envelope<HeartbeatRequest>) {
        if !self.context.belongs(envelope) {
            self.report_bad_message(&from, RefusalReason::Foreign);
        }
        if envelope.cluster != self.context.config.cluster || !self.peers.has_greeted(&from) {
            return;
        }
        if envelope.epoch < self.context.config.epoch {
            self.peers.greet(&self.context, from);
        } else {
            // The sender's epoch began with a seal that this node has not applied.
            self.context.note_claim(self.context.replica.applied() + 1);
            self.fetch.on_progress(Instant::now(), &self.context);
        }
    }

    /// Handles a peer's greeting, or its answer to the greeting of this node.
    pub(super) fn on_greeting(&mut self, peer: PeerId, theirs: &Greeting) -> Result<()> {
        self.rivals.on_greeting(&self.context, self.membership.addresses(), peer, theirs.cluster);
        self.rivals.enforce(&self.context, self.membership.addresses(), &self.submitter);
        if theirs.cluster == self.context.config.cluster && !self.context.has_left(&peer) {
            self.context.replica.note_rules(theirs.has_rules);
        }
        self.snapshot_server.on_applied(peer, theirs.applied);
        self.context.deliveries().on_greeting(&peer);
        if let Some(reason) = self.peers.on_greeting(&self.context, peer, theirs) {
            self.give_up_vote(&reason)?;
        }
        if self.peers.has_greeted(&peer)
            && let Some(seen) = theirs.seen.filter(|_| !self.context.has_left(&peer))
            && self.identity.is_old_copy(&self.context, peer, seen)?
        {
            let reason = format!("its directory is an older copy: {peer} has recorded later progress of this node");
            self.give_up_vote(&reason)?;
        }
        self.peers.check_compatibility(&self.context)
    }

    /// Returns this voter's answer to a leader's confirmation request, or `None` if its answer must not count.
    fn answer_confirm(&self, from: &PeerId, ballot: Ballot, incarnation: Incarnation) -> Option<HeartbeatAnswer> {
        let votes = self.paxos.acceptor().is_some()
            && !self.context.has_stopped_voting()
            && self.context.log.failure().is_none();
        let asks = self.context.config.voters.owner(ballot) == Some(from)
            && !self.context.is_other_incarnation(from, incarnation);
        // If a seal may have been chosen, the next epoch may already have another leader.
        (votes && asks && !self.context.may_be_sealed())
            .then(|| HeartbeatAnswer::Confirm { promised: self.context.promised_ballot() })
    }

    pub(super) fn on_leader_request(&mut self, now: Instant, request: LeaderRequest) -> ForwardAnswer {
        if !self.paxos.leads() {
            return ForwardAnswer::NotLeader;
        }
        match request {
            LeaderRequest::CheckLeave(leaving) => objection_to_removing(now, &self.context, &self.peers, leaving)
                .map_or(ForwardAnswer::Taken, |reason| ForwardAnswer::Refused { reason }),
            LeaderRequest::MoveTo(to) => self.on_move_leader(now, to),
        }
    }

    /// Rows of every epoch are served: a node that lags needs them to reach this epoch.
    fn on_sync(&mut self, from: PeerId, payload: &[u8], reply: Reply) {
        match Envelope::<SyncRequest>::decode(payload) {
            Err(_) => self.report_bad_message(&from, RefusalReason::Malformed),
            Ok(envelope) if envelope.cluster != self.context.config.cluster => {
                self.report_bad_message(&from, RefusalReason::Foreign)
            }
            Ok(_) if self.integrity.is_rebuilding() => reply.refuse("this node is rebuilding its records"),
            Ok(_) if !self.context.takes_part_in_log(&from) => self.refuse_rows(&from, reply),
            Ok(envelope) => self.snapshot_server.on_request(Instant::now(), &self.context, from, envelope.body, reply),
        }
    }

    /// A removed member does not even get the rounds before its removal, since it may have been a client under rules.
    ///
    /// A removed node stops at the answer. So that waits until a majority has entered this epoch, and needs no seal from it.
    fn refuse_rows(&self, peer: &PeerId, reply: Reply) {
        let context = &self.context;
        if context.has_left(peer) && self.has_majority_in_newest_epoch() {
            answer_with(context, reply, SyncAnswer::Removed { as_of: context.replica.applied() });
        } else {
            reply.refuse("only nodes may fetch rounds");
        }
    }

    /// The context lags behind the roster until this task has followed a seal.
    fn has_majority_in_newest_epoch(&self) -> bool {
        let context = &self.context;
        context.replica.roster().epoch == context.config.epoch.0
            && self.peers.is_entered_by_majority(context, self.identity.votes())
    }
}
