//! Leadership: heartbeats, campaigns, and forwarding of commands to the leader.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use libp2p::PeerId;
use tokio::sync::mpsc;

use super::ConsensusTask;
use super::STUCK;
use super::report::Report;
use crate::command::{BATCH_BYTES, COMMANDS_MAX};
use crate::consensus::context::EpochContext;
use crate::consensus::election::{self, Elected};
use crate::consensus::instance::AppendOutcome;
use crate::consensus::leadership::{LeadershipAction, LeadershipRole};
use crate::consensus::log::Mirror;
use crate::consensus::message::{
    Envelope, ForwardAnswer, ForwardRequest, HeartbeatAnswer, HeartbeatMessage, HeartbeatRequest,
};
use crate::network::{Channel, RequestError};
use crate::schema::codec;
use crate::tasks;
use crate::tasks::time::Instant;

/// Timeout of a request that forwards commands to the leader.
const FORWARD_TIMEOUT: Duration = Duration::from_secs(2);
/// Pause after the leader refused forwarded commands.
const FORWARD_PAUSE: Duration = Duration::from_millis(20);
/// Maximum number of forwarding requests in flight. Further commands gather for the next one.
const FORWARDS_MAX: usize = 4;

/// Pause between campaigns of the node that is to lead first in an epoch.
const EXPECTED_PAUSE: Duration = Duration::from_millis(20);

/// The forwarding requests in flight to the current leader. Requests to earlier leaders do not count against the limit.
#[derive(Debug, Default)]
pub(super) struct Forwarding {
    to: Option<PeerId>,
    /// Number of the current leader, counted up with each change.
    leadership: u64,
    frames: usize,
}

impl Forwarding {
    /// Whether another request may be sent to this leader. Starts counting from zero if the leader changed.
    fn has_room(&mut self, leader: PeerId) -> bool {
        if self.to != Some(leader) {
            *self = Forwarding { to: Some(leader), leadership: self.leadership + 1, frames: 0 };
        }
        self.frames < FORWARDS_MAX
    }

    pub(super) fn on_answer(&mut self, leadership: u64) {
        if leadership == self.leadership {
            self.frames = self.frames.saturating_sub(1);
        }
    }
}

impl ConsensusTask {
    /// Detects that this process or its machine was suspended. Messages that arrived meanwhile are still unread, so the
    /// silence of a leader proves nothing yet.
    pub(super) fn detect_stall(&mut self) {
        let now = Instant::now();
        if now > self.expected_wakeup + self.timing.heartbeat {
            self.leadership.on_stall(now);
        }
        self.expected_wakeup = self.expected_wakeup.max(now);
    }

    /// Performs the action of the leadership that is due: starts a pre-vote, or sends heartbeats.
    pub(super) fn act(&mut self) {
        if !self.takes_part_in_elections() {
            return;
        }
        let now = Instant::now();
        match self.leadership.act(now) {
            Some(LeadershipAction::RequestPreVotes) => self.ask(now),
            Some(LeadershipAction::Heartbeat { ballot }) => {
                let oldest = self.proposer.oldest(now);
                if self.context.log.busy_for() > STUCK || oldest > STUCK {
                    tracing::warn!(?oldest, "this leader steps down: its disk or its appends are stuck");
                    self.step_down(now);
                } else if self.context.log.durable(Mirror::ballot) > ballot {
                    // This node promised a greater ballot itself, and the voters that promised it no longer follow this
                    // leader.
                    self.step_down(now);
                } else {
                    self.held = self.count_held();
                    let comparison = self.integrity.comparison();
                    let (decided, held, stores) = (self.context.decided(), self.held, self.stores());
                    self.note_stores(now, &stores);
                    self.heartbeat(HeartbeatRequest::Heartbeat { ballot, decided, held, comparison, stores });
                }
            }
            None => {}
        }
    }

    fn heartbeat(&self, request: HeartbeatRequest) {
        let Ok(payload) = codec::encode(&HeartbeatMessage::InEpoch(self.context.envelope(request))).map(Bytes::from)
        else {
            return;
        };
        let epoch = self.context.config.epoch;
        for peer in self.heartbeat_receivers() {
            let answer =
                self.context.network.request(peer, Channel::Heartbeat, payload.clone(), self.timing.answer_timeout());
            let (context, reports) = (Arc::clone(&self.context), self.reports.clone());
            tasks::spawn_local(async move {
                if let Some(HeartbeatAnswer::Heartbeat { promised, applied, durable, checkpoints, clock_ms }) =
                    pulse_or_greeting(&context, peer, answer.await, &reports).await
                {
                    let beaten =
                        Report::HeartbeatAnswered { epoch, peer, promised, applied, durable, checkpoints, clock_ms };
                    let _ = reports.send(beaten).await;
                }
            });
        }
    }

    /// Starts a pre-vote: asks every voter whether it still receives heartbeats from a leader.
    fn ask(&mut self, now: Instant) {
        if self.leadership.campaign_if_agreed() {
            self.start_election(now);
            return;
        }
        let Ok(payload) = codec::encode(&HeartbeatMessage::InEpoch(self.context.envelope(HeartbeatRequest::PreVote)))
            .map(Bytes::from)
        else {
            return;
        };
        let mut asked = Vec::new();
        let epoch = self.context.config.epoch;
        for &peer in self.context.config.voters.iter().filter(|peer| **peer != self.context.config.me) {
            let answer =
                self.context.network.request(peer, Channel::Heartbeat, payload.clone(), self.timing.answer_timeout());
            let (context, reports) = (Arc::clone(&self.context), self.reports.clone());
            asked.push(async move {
                let answer = pulse_or_greeting(&context, peer, answer.await, &reports).await;
                if let Some(HeartbeatAnswer::PreVote { agrees, decided }) = answer {
                    context.note_claim(decided);
                    let _ = reports.send(Report::PreVoteAnswered { epoch, peer, agrees }).await;
                }
            });
        }
        let reports = self.reports.clone();
        tasks::spawn_local(async move {
            futures::future::join_all(asked).await;
            let _ = reports.send(Report::PreVoteOver { epoch }).await;
        });
    }

    /// Starts a campaign as soon as no append of this node is in flight and this node is not missing decided rounds.
    pub(super) fn start_election(&mut self, now: Instant) {
        if self.campaign_in_flight || self.leadership.role() != LeadershipRole::Candidate || self.proposer.open() > 0 {
            return;
        }
        if self.fetch.delays_campaign(self.context.replica.applied(), self.context.fetch_target(), now) {
            self.start_fetch(now);
            return;
        }
        if self.campaign_after.is_some_and(|after| now < after) {
            return;
        }
        let Some(instance) = &self.instance else { return };
        self.campaign_in_flight = true;
        self.leadership.on_campaign_begun();
        let (context, appender, entries) = (Arc::clone(&self.context), instance.appender(), Arc::clone(&self.entries));
        let (reports, instance) = (self.reports.clone(), self.instance_number);
        tasks::spawn_local(async move {
            let outcome = election::run(&context, &appender, &entries).await;
            let _ = reports.send(Report::Elected { instance, outcome }).await;
        });
    }

    pub(super) fn on_elected(&mut self, now: Instant, outcome: Result<Elected, AppendOutcome>) {
        self.campaign_in_flight = false;
        self.campaign_after = None;
        self.fetch.on_campaign_over();
        match outcome {
            // The other voters have not entered the epoch yet in which this node is to lead first.
            Err(AppendOutcome::NoQuorum) if self.leadership.awaits_epoch(now) => {
                self.campaign_after = Some(now + EXPECTED_PAUSE);
            }
            Ok(Elected { ballot }) if self.leadership.on_elected(now, ballot) => {
                tracing::info!(ballot, "this node is the leader");
                self.proposer.lead();
                self.submitter.resend_all();
            }
            lost => {
                tracing::debug!(?lost, "the campaign failed");
                self.leadership.on_lost(now);
                self.fetch.on_progress(self.context.replica.applied(), self.context.fetch_target(), now);
            }
        }
    }

    /// Stops leading. Appends in flight still return later.
    pub(super) fn step_down(&mut self, now: Instant) {
        if let LeadershipRole::Leader { .. } = self.leadership.role() {
            tracing::info!("this node is no longer the leader");
            self.leadership.on_lost(now);
            self.proposer.step_down();
            self.submitter.resend_all();
        }
    }

    /// Moves commands and reads forward: from the handle to the leader, and from the leader's queue into rounds.
    pub(super) fn pump(&mut self) {
        let now = Instant::now();
        // Clear an expired pause even if nothing is forwarded below: otherwise the task would wake up for it again and
        // again.
        self.forward_after = self.forward_after.filter(|after| *after > now);
        if self.leadership.role() == LeadershipRole::Candidate {
            self.start_election(now);
        }
        if let LeadershipRole::Leader { .. } = self.leadership.role() {
            if self.handover.is_some() {
                self.hand_over();
            } else {
                self.pump_own(now);
                self.propose(now);
            }
        } else {
            self.pump_forward(now);
        }
        self.pump_reads(now);
        self.start_fetch_if_due(now);
    }

    fn pump_own(&mut self, now: Instant) {
        if !self.leadership.has_quorum(now) {
            // Commands that may have been proposed keep waiting for their outcome; all others fail now.
            self.submitter.fail_unproposed();
            return;
        }
        // Commands that arrive while this epoch is being sealed are proposed in the next one.
        if self.proposer.is_sealing() || self.is_store_lagging() {
            return;
        }
        loop {
            let outgoing = self.submitter.take(now, COMMANDS_MAX, BATCH_BYTES);
            if outgoing.is_empty() {
                return;
            }
            if self.proposer.push(outgoing.iter().map(|outgoing| outgoing.command.clone())).is_err() {
                self.submitter.requeue(&outgoing);
                return;
            }
        }
    }

    fn pump_forward(&mut self, now: Instant) {
        // While the log is paused this node applies nothing, so it could not report the outcome of a command.
        let leader = self.leadership.leader(now).filter(|_| !self.room.is_full());
        let Some(leader) = leader else { return };
        while self.forward_after.is_none() && self.forwarding.has_room(leader) {
            let outgoing = self.submitter.take(now, COMMANDS_MAX, BATCH_BYTES);
            if outgoing.is_empty() {
                return;
            }
            let commands = outgoing.iter().map(|outgoing| outgoing.command.as_bytes().clone()).collect();
            let Ok(payload) = self.context.envelope(ForwardRequest::Commands(commands)).encode() else { return };
            self.forwarding.frames += 1;
            let leadership = self.forwarding.leadership;
            let answer = self.context.network.request(leader, Channel::Forward, payload, FORWARD_TIMEOUT);
            let (context, reports) = (Arc::clone(&self.context), self.reports.clone());
            tasks::spawn_local(async move {
                let answer = answer.await.and_then(|bytes| match Envelope::<ForwardAnswer>::decode(&bytes) {
                    Ok(envelope) if context.belongs(&envelope) => Ok(envelope.body),
                    // The answer is unusable, but the leader may have accepted the commands.
                    _ => Err(RequestError::ConnectionLost),
                });
                let _ = reports.send(Report::Forwarded { leadership, outgoing, answer }).await;
            });
        }
    }

    /// Delays the next forwarding request after the leader refused commands.
    pub(super) fn pause_forwarding(&mut self, now: Instant) {
        self.forward_after = Some(now + FORWARD_PAUSE);
    }

    fn propose(&mut self, now: Instant) {
        let Some(instance) = &self.instance else { return };
        while let Some(ticket) = self.proposer.next(now, &self.entries) {
            let appender = instance.appender();
            let (reports, instance) = (self.reports.clone(), self.instance_number);
            tasks::spawn_local(async move {
                let appended = appender.append(ticket.entry).await;
                let _ = reports.send(Report::AppendOutcome { instance, ticket: ticket.number, appended }).await;
            });
        }
    }
}

/// Like [`pulse`], but reports a greeting that came instead of an answer: the peer received a message from another
/// process with this node's identity.
async fn pulse_or_greeting(
    context: &EpochContext,
    peer: PeerId,
    answer: Result<Bytes, RequestError>,
    reports: &mpsc::Sender<Report>,
) -> Option<HeartbeatAnswer> {
    let answer = answer.ok()?;
    if let Ok(HeartbeatMessage::<HeartbeatAnswer>::Greeting(greeting)) = codec::decode(&answer) {
        let _ = reports.send(Report::Greeted { peer, greeting }).await;
        return None;
    }
    pulse(context, Ok(answer))
}

/// Returns the answer if it belongs to this cluster and epoch.
pub(super) fn pulse(context: &EpochContext, answer: Result<Bytes, RequestError>) -> Option<HeartbeatAnswer> {
    match codec::decode::<HeartbeatMessage<HeartbeatAnswer>>(&answer.ok()?).ok()? {
        HeartbeatMessage::InEpoch(envelope) if context.belongs(&envelope) => Some(envelope.body),
        _ => None,
    }
}
