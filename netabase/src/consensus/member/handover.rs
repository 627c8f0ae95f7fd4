//! Leadership transfer: a leader that stops first asks another voter to succeed it, so that the cluster does not wait
//! for an election timeout.
//!
//! ```text
//! refuse new commands ─▶ open rounds return ─▶ sync the log ─▶ ask the most advanced voter to campaign ─▶ stop
//!                                                               └ refused: ask the next voter
//! ```
//!
//! Invariants:
//! - Only one voter is asked at a time, so that two do not compete.
//! - The successor campaigns like any other candidate (D12), and only if it follows the leader that asks.
//! - A leader that stops does not campaign again.
//! - The handover ends after [`HANDOVER_TIMEOUT`] at the latest.
//!
//! Commands of other nodes in the queue are dropped. Those nodes resend them, and session numbers prevent duplicates.

use std::cmp::Reverse;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use libp2p::PeerId;

use super::lead::pulse;
use super::report::Report;
use super::{ConsensusTask, Control};
use crate::consensus::id::{Ballot, Round};
use crate::consensus::leadership::LeadershipRole;
use crate::consensus::log::Mirror;
use crate::consensus::message::{HeartbeatAnswer, HeartbeatMessage, HeartbeatRequest};
use crate::network::Channel;
use crate::schema::codec;
use crate::tasks;
use crate::tasks::time::Instant;

/// Maximum duration of a handover.
const HANDOVER_TIMEOUT: Duration = Duration::from_millis(500);

/// The state of a node that is stopping.
#[derive(Debug)]
pub(super) struct Handover {
    pub(super) deadline: Instant,
    /// The caller that requested the stop. Dropping this notifies it that the node has stopped.
    _stop_request: Option<Control>,
    asked_voters: Vec<PeerId>,
    step: HandoverStep,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum HandoverStep {
    /// Appends may still be in flight.
    Draining,
    /// No append is in flight. The log is being synced, so that this node can still serve every chosen entry.
    SyncingLog,
    /// The next voter can be asked.
    LogSynced,
    /// A voter was asked and has not answered.
    AwaitingAnswer,
    /// A voter agreed and campaigns.
    Agreed,
    /// No voter is left to ask.
    NoSuccessor,
}

impl ConsensusTask {
    /// Begins to stop. Only a leader that a majority still follows hands over its leadership, and only if there are
    /// other voters.
    pub(super) fn begin_handover(&mut self, asked: Option<Control>) {
        self.submitter.retire();
        let now = Instant::now();
        let others = self.context.config.voters.len() > 1;
        let leads = matches!(self.leadership.role(), LeadershipRole::Leader { .. }) && self.leadership.has_quorum(now);
        let step = if leads && others { HandoverStep::Draining } else { HandoverStep::NoSuccessor };
        // Drops the queued commands: their senders resend them to the next leader.
        self.proposer.step_down();
        self.handover =
            Some(Handover { deadline: now + HANDOVER_TIMEOUT, _stop_request: asked, asked_voters: Vec::new(), step });
    }

    /// Whether this node takes part in elections. A node that is stopping does so only while it leads.
    pub(super) fn takes_part_in_elections(&self) -> bool {
        self.instance.is_some()
            && (self.handover.is_none() || matches!(self.leadership.role(), LeadershipRole::Leader { .. }))
    }

    /// Whether this node may stop now.
    pub(super) fn can_stop(&self, now: Instant) -> bool {
        let Some(handover) = &self.handover else { return false };
        // If another node leads, commands that this node forwarded to it may still have an outcome to come.
        let other_leads = self.leadership.leader(now).is_some_and(|leader| leader != self.context.config.me);
        let nothing_comes =
            if other_leads { self.submitter.waiting() == 0 } else { handover.step == HandoverStep::NoSuccessor };
        nothing_comes || now >= handover.deadline
    }

    /// Asks the next voter to succeed this leader, once no append is in flight and the log is synced.
    pub(super) fn hand_over(&mut self) {
        let LeadershipRole::Leader { ballot } = self.leadership.role() else { return };
        let Some(handover) = &mut self.handover else { return };
        if handover.step == HandoverStep::Draining && self.proposer.open() == 0 {
            handover.step = HandoverStep::SyncingLog;
            let (durable, reports) = (self.context.log.barrier(), self.reports.clone());
            tasks::spawn_local(async move {
                // If the log failed, this node ends anyway.
                let _ = durable.await;
                let _ = reports.send(Report::LogSynced).await;
            });
        }
        if handover.step != HandoverStep::LogSynced {
            return;
        }
        let config = &self.context.config;
        let others = config.voters.iter().filter(|peer| **peer != config.me && !handover.asked_voters.contains(peer));
        let there = others.filter(|peer| self.handshakes.has_greeted(peer) && self.peers.contains_key(peer));
        let Some(&peer) = there.min_by_key(|peer| Reverse(self.peers.get(peer).copied().flatten())) else {
            handover.step = HandoverStep::NoSuccessor;
            return;
        };
        handover.asked_voters.push(peer);
        handover.step = HandoverStep::AwaitingAnswer;
        tracing::info!(%peer, "this leader is stopping: asking a voter to succeed it");
        let request = HeartbeatRequest::TransferLeadership { ballot, decided: self.context.decided() };
        let Ok(payload) = codec::encode(&HeartbeatMessage::InEpoch(self.context.envelope(request))).map(Bytes::from)
        else {
            return;
        };
        let answer = self.context.network.request(peer, Channel::Heartbeat, payload, self.timing.answer_timeout());
        let (context, reports) = (Arc::clone(&self.context), self.reports.clone());
        tasks::spawn_local(async move {
            let agrees =
                matches!(pulse(&context, answer.await), Some(HeartbeatAnswer::TransferLeadership { agrees: true }));
            let _ = reports.send(Report::SuccessionAnswered { agrees }).await;
        });
    }

    /// Handles the end of the log sync.
    pub(super) fn on_log_synced(&mut self) {
        self.advance(HandoverStep::SyncingLog, HandoverStep::LogSynced);
    }

    /// Handles a voter's answer, or its silence.
    pub(super) fn on_succession_answer(&mut self, agrees: bool) {
        self.advance(HandoverStep::AwaitingAnswer, if agrees { HandoverStep::Agreed } else { HandoverStep::LogSynced });
    }

    fn advance(&mut self, from: HandoverStep, to: HandoverStep) {
        if let Some(handover) = self.handover.as_mut().filter(|handover| handover.step == from) {
            handover.step = to;
        }
    }

    /// Answers a leader that asks this node to succeed it. This node agrees only if it follows that leader under that
    /// ballot. The request replaces no vote: a normal campaign follows.
    pub(super) fn succeed(&mut self, now: Instant, from: &PeerId, ballot: Ballot, decided: Round) -> HeartbeatAnswer {
        let promised = self.context.log.durable(Mirror::ballot);
        let agrees = self.instance.is_some()
            && self.handover.is_none()
            && self.context.config.voters.owner(ballot) == Some(from)
            && self.leadership.on_leadership_transfer(now, *from, ballot, promised);
        if agrees {
            self.context.note_claim(decided);
            self.start_election(now);
        }
        HeartbeatAnswer::TransferLeadership { agrees }
    }
}
