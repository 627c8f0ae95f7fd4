//! Answers to the requests of peers.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use libp2p::PeerId;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::ConsensusTask;
use super::report::Report;
use crate::clock;
use crate::command::{COMMANDS_MAX, EncodedCommand, single_command_body_bytes};
use crate::consensus::addresses::member_id;
use crate::consensus::context::EpochContext;
use crate::consensus::handshake;
use crate::consensus::id::Round;
use crate::consensus::leadership::LeadershipRole;
use crate::consensus::log::Mirror;
use crate::consensus::message::{
    Envelope, ForwardAnswer, ForwardRequest, HeartbeatAnswer, HeartbeatMessage, HeartbeatRequest, PaxosRequest,
    SyncAnswer, SyncRequest,
};
use crate::error::Result;
use crate::network::{Channel, Inbound, NetworkEvent, RefusalReason, Reply};
use crate::schema::codec;
use crate::tasks;
use crate::tasks::time::Instant;

/// Timeout of a greeting.
pub(super) const GREETING_TIMEOUT: Duration = Duration::from_secs(2);
/// Maximum size of the chosen rows in one answer.
pub(super) const SYNC_BYTES_MAX: u64 = 1 << 20;

impl ConsensusTask {
    pub(super) fn on_event(&mut self, event: NetworkEvent) -> Result<()> {
        self.detect_stall();
        match event {
            NetworkEvent::Connected(peer) if self.nodes().contains(&peer) => {
                // If it was connected before, it may have restarted with another data directory since its last greeting.
                if Arc::make_mut(&mut self.peers).insert(peer, None).is_some() {
                    self.handshakes.on_disconnected(&peer);
                }
                self.greet(peer);
            }
            NetworkEvent::Connected(_) => {}
            NetworkEvent::Disconnected(peer) => {
                Arc::make_mut(&mut self.peers).remove(&peer);
                self.handshakes.on_disconnected(&peer);
                self.leadership.on_disconnected(Instant::now(), peer);
            }
            NetworkEvent::Request(inbound) => self.on_request(inbound)?,
        }
        Ok(())
    }

    fn on_request(&mut self, inbound: Inbound) -> Result<()> {
        let Inbound { from, channel, payload, reply, .. } = inbound;
        if channel == Channel::Heartbeat {
            return self.on_pulse(from, &payload, reply);
        }
        if !self.handshakes.has_greeted(&from) {
            reply.refuse("send a greeting first");
            return Ok(());
        }
        match channel {
            Channel::Paxos => self.on_paxos(from, &payload, reply),
            Channel::Forward if !self.takes_part_in_log(&from) => reply.refuse("only nodes may propose commands"),
            Channel::Forward => match self.open::<ForwardRequest>(from, &payload) {
                Some(ForwardRequest::Commands(commands)) => {
                    let answer = self.on_forward(commands);
                    answer_with(&self.context, reply, answer);
                }
                Some(ForwardRequest::Read) => self.on_read(reply),
                Some(ForwardRequest::CheckLeave { leaving }) => {
                    let answer = self.on_check_leave(&leaving);
                    answer_with(&self.context, reply, answer);
                }
                None => {}
            },
            Channel::Sync => {
                // Rows of every epoch are served: a node that lags needs them to reach this epoch.
                match Envelope::<SyncRequest>::decode(&payload) {
                    Ok(envelope) if envelope.cluster == self.context.config.cluster => {
                        self.on_sync(from, envelope.body, reply);
                    }
                    Ok(_) => self.report_bad_message(&from, RefusalReason::Foreign),
                    Err(_) => self.report_bad_message(&from, RefusalReason::Malformed),
                }
            }
            // The client server is not running yet. Requests of members never arrive on this channel.
            Channel::Client => reply.refuse("this node does not serve clients yet"),
            Channel::Records => reply.refuse("this node does not exchange eventually consistent records"),
            Channel::Heartbeat => {}
        }
        Ok(())
    }

    /// Whether this peer may forward commands as a node does. Clients use the client server, and removed members may
    /// not write.
    fn takes_part_in_log(&self, peer: &PeerId) -> bool {
        let (roster, member) = (self.context.replica.roster(), member_id(peer));
        roster.is_voter(&member) || roster.member(&member).is_some_and(|member| member.role.is_node())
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

    fn on_paxos(&self, from: PeerId, payload: &[u8], reply: Reply) {
        let Some(instance) = &self.instance else {
            reply.refuse("this node does not vote");
            return;
        };
        let Ok(request) = Envelope::<PaxosRequest>::decode(payload) else {
            self.report_bad_message(&from, RefusalReason::Malformed);
            return;
        };
        let acceptor = Arc::clone(&instance.acceptor);
        tasks::spawn_local(async move {
            if let Some(answer) = acceptor.answer(from, request).await
                && !acceptor.context.has_stopped_voting()
            {
                answer_with(&acceptor.context, reply, answer);
            }
        });
    }

    fn on_pulse(&mut self, from: PeerId, payload: &[u8], reply: Reply) -> Result<()> {
        let envelope = match codec::decode::<HeartbeatMessage<HeartbeatRequest>>(payload) {
            // Clients and holders of an invite use other messages. A completed greeting would give them access to log
            // rows.
            Ok(HeartbeatMessage::Greeting(_)) if !self.nodes().contains(&from) => return Ok(()),
            Ok(HeartbeatMessage::Greeting(theirs)) => {
                // Answer even if the two nodes do not belong together, so that both can report the reason.
                self.answer_greeting(&from, reply);
                return self.on_greeting(from, &theirs);
            }
            Ok(HeartbeatMessage::JoinRequest(join_request)) => {
                self.on_join_request(from, &join_request, reply);
                return Ok(());
            }
            // The greeting tells the peer that another process used its identity, possibly in another epoch.
            Ok(HeartbeatMessage::InEpoch(envelope))
                if envelope.cluster == self.context.config.cluster
                    && self.context.is_other_process(&from, envelope.start) =>
            {
                self.answer_greeting(&from, reply);
                return Ok(());
            }
            Ok(HeartbeatMessage::InEpoch(envelope))
                if self.context.belongs(&envelope) && self.handshakes.has_greeted(&from) =>
            {
                envelope
            }
            Ok(HeartbeatMessage::InEpoch(envelope)) => {
                if !self.context.belongs(&envelope) {
                    self.report_bad_message(&from, RefusalReason::Foreign);
                }
                self.on_other_epoch(from, &envelope);
                return Ok(());
            }
            Ok(HeartbeatMessage::Consistencies(theirs)) => {
                self.answer_consistencies(from, &theirs, reply);
                return Ok(());
            }
            Ok(HeartbeatMessage::Inquiry(_)) => {
                self.on_inquiry(from, reply);
                return Ok(());
            }
            Ok(HeartbeatMessage::Recall(recall)) => return self.on_recall(from, &recall, reply),
            Ok(HeartbeatMessage::JoinAnswer(_) | HeartbeatMessage::InquiryAnswer(_) | HeartbeatMessage::Recalled)
            | Err(_) => {
                self.report_bad_message(&from, RefusalReason::Malformed);
                return Ok(());
            }
        };
        self.on_voter_entered(from);
        let now = Instant::now();
        let answer = match envelope.body {
            HeartbeatRequest::Heartbeat { ballot, decided, held, comparison, stores } => {
                let promised = self.context.log.durable(Mirror::ballot);
                let owner = self.context.config.voters.owner(ballot) == Some(&from);
                if owner && self.context.observe_peer_ballot(ballot).is_ok() {
                    if self.handover.is_some() && ballot > self.context.constraints().ballot() {
                        // The new leader sent this. No append is in flight that would reveal the greater ballot, so
                        // step down here.
                        self.step_down(now);
                    }
                    let before = self.leadership.leader(now);
                    if self.leadership.on_heartbeat(now, from, ballot, promised) {
                        self.context.note_claim(decided);
                        // This node is one of the members: the value must not exceed what its own store has synced.
                        self.held = self.held.max(held.min(self.durable_round()));
                        self.fetch.on_progress(self.context.replica.applied(), self.context.fetch_target(), now);
                        self.on_comparison(comparison)?;
                        self.note_stores(now, &stores);
                        if before != Some(from) {
                            self.fetch.on_new_leader(from);
                            self.submitter.resend_all();
                        }
                        if self.leadership.role() == LeadershipRole::Follower {
                            self.fetch.on_campaign_over();
                        }
                    }
                }
                let durable = self.durable_round();
                let (applied, checkpoints) = (self.context.replica.applied(), self.checkpoints());
                HeartbeatAnswer::Heartbeat { promised, applied, durable, checkpoints, clock_ms: clock::now_ms() }
            }
            HeartbeatRequest::PreVote => HeartbeatAnswer::PreVote {
                agrees: self.leadership.suspects_leader(now),
                decided: self.context.decided(),
            },
            HeartbeatRequest::TransferLeadership { ballot, decided } => self.succeed(now, &from, ballot, decided),
            HeartbeatRequest::Confirm { ballot } => match self.answer_confirm(&from, ballot, envelope.incarnation) {
                Some(answer) => answer,
                None => return Ok(()),
            },
        };
        if let Ok(bytes) = codec::encode(&HeartbeatMessage::InEpoch(self.context.envelope(answer))) {
            reply.send(Bytes::from(bytes));
        }
        Ok(())
    }

    /// Handles a message of another epoch of this cluster. If the sender lags, a greeting tells it so; otherwise this
    /// node lags and fetches the missing rounds.
    fn on_other_epoch(&mut self, from: PeerId, envelope: &Envelope<HeartbeatRequest>) {
        let is_behind = envelope.epoch < self.context.config.epoch;
        if envelope.cluster != self.context.config.cluster || !self.handshakes.has_greeted(&from) {
            return;
        }
        if is_behind {
            self.greet(from);
        } else {
            // The sender's epoch began with a seal that this node has not applied.
            self.context.note_claim(self.context.replica.applied() + 1);
            self.fetch.on_progress(self.context.replica.applied(), self.context.fetch_target(), Instant::now());
        }
    }

    fn on_forward(&mut self, commands: Vec<Bytes>) -> ForwardAnswer {
        let now = Instant::now();
        if self.handover.is_some() || !matches!(self.leadership.role(), LeadershipRole::Leader { .. }) {
            return ForwardAnswer::not_leader(self.leadership.leader(now));
        }
        if !self.leadership.has_quorum(now) {
            return ForwardAnswer::NoQuorum;
        }
        if self.proposer.is_sealing() || self.is_store_lagging() {
            return ForwardAnswer::Overloaded;
        }
        let bytes_max = self.context.config.entry_bytes_max;
        // No voter would accept an entry above the size limit, so its round would stay open forever.
        let fits = |command: &Bytes| single_command_body_bytes(command.len()) <= bytes_max;
        if commands.len() > COMMANDS_MAX || !commands.iter().all(fits) {
            return ForwardAnswer::Overloaded;
        }
        // A command that does not decode would make its whole entry void.
        let Ok(commands) = commands.into_iter().map(EncodedCommand::check).collect::<Result<Vec<_>, _>>() else {
            return ForwardAnswer::Overloaded;
        };
        // Only the leader itself proposes seals.
        if commands.iter().any(EncodedCommand::is_seal) {
            return ForwardAnswer::Overloaded;
        }
        match self.proposer.push(commands.into_iter()) {
            Ok(()) => ForwardAnswer::Taken,
            Err(_) => ForwardAnswer::Overloaded,
        }
    }

    fn on_sync(&mut self, peer: PeerId, request: SyncRequest, reply: Reply) {
        if self.integrity.is_rebuilding() {
            return reply.refuse("this node is rebuilding its records");
        }
        self.snapshot_server.touch(peer, Instant::now());
        if let SyncRequest::Rows { from, .. } = &request {
            self.snapshot_server.on_applied(peer, from.saturating_sub(1));
        }
        match request {
            SyncRequest::Rows { from, bytes_max } => self.on_rows_wanted(from, bytes_max, reply),
            SyncRequest::Snapshot { above } => self.on_snapshot_wanted(peer, above, reply),
            SyncRequest::Chunk { id, offset } => self.on_chunk_wanted(id, offset, reply),
            SyncRequest::Release { id } => {
                self.snapshot_server.release(peer, id);
                answer_with(&self.context, reply, SyncAnswer::NoSnapshot);
            }
        }
    }

    /// Reads the rows on another thread: a page takes milliseconds, which would delay heartbeats.
    fn on_rows_wanted(&self, from: Round, bytes_max: u64, reply: Reply) {
        let bytes_max = usize::try_from(bytes_max.min(SYNC_BYTES_MAX)).unwrap_or(0);
        let context = Arc::clone(&self.context);
        drop(tasks::spawn_blocking(move || {
            let through = context.log.durable(Mirror::chosen);
            match context.log.read_chosen(from, bytes_max) {
                // The round is chosen, but its row was pruned or replaced by a snapshot.
                Ok(rows) if rows.is_empty() && (1..=through).contains(&from) => {
                    answer_with(&context, reply, SyncAnswer::Compacted { through });
                }
                Ok(rows) => {
                    let rows = rows.into_iter().map(Into::into).collect();
                    answer_with(&context, reply, SyncAnswer::Rows { rows, through });
                }
                Err(error) => tracing::warn!(%error, "cannot read chosen rows for a peer"),
            }
        }));
    }

    fn answer_greeting(&self, peer: &PeerId, reply: Reply) {
        let mine = handshake::greeting(&self.context, &self.schema, peer);
        if let Ok(bytes) = codec::encode(&HeartbeatMessage::<HeartbeatAnswer>::Greeting(Box::new(mine))) {
            reply.send(Bytes::from(bytes));
        }
    }

    /// Sends a greeting to a newly connected peer.
    fn greet(&self, peer: PeerId) {
        let mine = handshake::greeting(&self.context, &self.schema, &peer);
        let Ok(payload) = codec::encode(&HeartbeatMessage::<HeartbeatRequest>::Greeting(Box::new(mine))) else {
            return;
        };
        let answer = self.context.network.request(peer, Channel::Heartbeat, payload.into(), GREETING_TIMEOUT);
        let reports = self.reports.clone();
        tasks::spawn_local(async move {
            if let Ok(answer) = answer.await
                && let Ok(HeartbeatMessage::<HeartbeatAnswer>::Greeting(greeting)) = codec::decode(&answer)
            {
                let _ = reports.send(Report::Greeted { peer, greeting }).await;
            }
        });
    }

    /// Repeats greetings to connected nodes that have not completed one.
    pub(super) fn greet_again(&self) {
        for peer in self.nodes() {
            if !self.handshakes.has_greeted(&peer) && self.context.network.is_connected(peer) {
                self.greet(peer);
            }
        }
    }
}

pub(super) fn answer_with<T: Serialize>(context: &EpochContext, reply: Reply, answer: T) {
    match context.envelope(answer).encode() {
        Ok(bytes) => reply.send(bytes),
        Err(error) => tracing::warn!(%error, "cannot encode an answer"),
    }
}
