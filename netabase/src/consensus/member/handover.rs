//! Leadership transfer: a leader asks another voter to succeed it, so that the cluster does not wait for an election timeout.
//! It does so when it stops, when an operator asks for it, and when another voter is clearly better (`succession`).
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
//! - A leader that keeps running asks only the chosen voter. It keeps its queue, and continues if that voter does not take over.
//! - The handover ends at its deadline at the latest. That of a move counts from the end of the open rounds.
//!
//! Commands of other nodes in the queue are dropped. Those nodes resend them, and session numbers prevent duplicates.

use std::cmp::Reverse;
use std::sync::Arc;
use std::time::Duration;

use libp2p::PeerId;

use super::local_status::Control;
use super::probes::Pace;
use super::report::{Report, Reporter};
use super::wire::{decode_heartbeat, encode_heartbeat};
use crate::consensus::context::EpochContext;
use crate::consensus::id::{Ballot, Round};
use crate::consensus::message::{HeartbeatAnswer, HeartbeatRequest};
use crate::network::Channel;
use crate::tasks::time::Instant;

/// A handover takes at most one of these times, and so many steps. A node that stops may be killed soon.
const STOP_TIMEOUT: Duration = Duration::from_millis(500);
const STOP_TIMEOUT_MAX: Duration = Duration::from_secs(5);
const MOVE_TIMEOUT: Duration = Duration::from_secs(3);
const HANDOVER_STEPS: u32 = 8;

#[derive(Debug)]
enum Purpose {
    /// Dropping the request notifies its caller that the node has stopped.
    Stop {
        _request: Option<Control>,
        /// Among equally advanced voters, this one has callers. As the leader, it need not forward their writes.
        preferred: Option<PeerId>,
    },
    MoveTo(PeerId),
}

/// The state of a node that is stopping, or moving its leadership.
#[derive(Debug)]
pub(super) struct Handover {
    purpose: Purpose,
    deadline: Instant,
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

/// The next operation of a handover.
pub(super) enum HandoverAction {
    /// Sync the log, then call [`Handover::on_log_synced`].
    SyncLog,
    /// Ask this voter to campaign, then call [`Handover::on_answer`].
    Ask(PeerId),
}

impl HandoverAction {
    /// Starts the operation for the leader with this ballot. Its result arrives as a report.
    pub(super) fn start(self, context: &Arc<EpochContext>, ballot: Ballot, silence_max: Duration, reporter: &Reporter) {
        match self {
            HandoverAction::SyncLog => {
                let durable = context.log.barrier();
                reporter.spawn(async move {
                    // If the log failed, this node ends anyway.
                    let _ = durable.await;
                    Report::LogSynced
                });
            }
            HandoverAction::Ask(peer) => {
                tracing::info!(%peer, "this leader asks a voter to succeed it");
                let request = HeartbeatRequest::TransferLeadership { ballot, decided: context.decided() };
                let Some(payload) = encode_heartbeat(context, request) else { return };
                let answer = context.network.request_until_silent(peer, Channel::Heartbeat, payload, silence_max);
                let context = Arc::clone(context);
                reporter.spawn(async move {
                    let answer = answer.await.ok().and_then(|bytes| Some(decode_heartbeat(&context, &bytes)?.body));
                    let agrees = matches!(answer, Some(HeartbeatAnswer::TransferLeadership { agrees: true }));
                    Report::SuccessionAnswered { agrees }
                });
            }
        }
    }
}

impl Handover {
    /// `seeks_successor`: this node leads, a majority still follows it, and there are other voters.
    pub(super) fn for_stop(
        now: Instant,
        pace: Pace,
        request: Option<Control>,
        seeks_successor: bool,
        preferred: Option<PeerId>,
    ) -> Self {
        Handover {
            purpose: Purpose::Stop { _request: request, preferred },
            deadline: now + STOP_TIMEOUT.max(HANDOVER_STEPS * pace.step).min(STOP_TIMEOUT_MAX),
            asked_voters: Vec::new(),
            step: if seeks_successor { HandoverStep::Draining } else { HandoverStep::NoSuccessor },
        }
    }

    pub(super) fn for_move(now: Instant, pace: Pace, to: PeerId) -> Self {
        Handover {
            purpose: Purpose::MoveTo(to),
            deadline: now + MOVE_TIMEOUT + HANDOVER_STEPS * pace.step,
            asked_voters: Vec::new(),
            step: HandoverStep::Draining,
        }
    }

    /// Returns the chosen voter. `None` if this node is stopping.
    pub(super) fn target(&self) -> Option<PeerId> {
        match self.purpose {
            Purpose::Stop { .. } => None,
            Purpose::MoveTo(to) => Some(to),
        }
    }

    /// Whether this is a move that did not happen. Open rounds may take long on a narrow link, so their time does not count.
    pub(super) fn has_move_failed(&mut self, now: Instant, pace: Pace) -> bool {
        let Some(to) = self.target() else { return false };
        if self.step == HandoverStep::Draining {
            *self = Handover::for_move(now, pace, to);
        }
        self.step == HandoverStep::NoSuccessor || now >= self.deadline
    }

    pub(super) fn deadline(&self) -> Instant {
        self.deadline
    }

    /// Whether this node may stop now.
    pub(super) fn is_over(&self, now: Instant, other_leads: bool, waiting_commands: usize) -> bool {
        // If another node leads, commands that this node forwarded to it may still have an outcome to come.
        let is_done = if other_leads { waiting_commands == 0 } else { self.step == HandoverStep::NoSuccessor };
        is_done || now >= self.deadline
    }

    /// Returns the operation that is due. `voters` are the other voters that can be asked, with their applied rounds.
    pub(super) fn poll(
        &mut self,
        open_appends: usize,
        decided: Round,
        voters: impl Iterator<Item = (PeerId, Option<Round>)>,
    ) -> Option<HandoverAction> {
        if self.step == HandoverStep::Draining && open_appends == 0 {
            self.step = HandoverStep::SyncingLog;
            return Some(HandoverAction::SyncLog);
        }
        if self.step != HandoverStep::LogSynced {
            return None;
        }
        let eligible = voters.filter(|(peer, _)| self.target().is_none_or(|to| to == *peer));
        let unasked = eligible.filter(|(peer, _)| !self.asked_voters.contains(peer));
        let is_preferred = |peer| matches!(self.purpose, Purpose::Stop { preferred, .. } if preferred == Some(peer));
        let Some((peer, applied)) = unasked.min_by_key(|(peer, applied)| Reverse((*applied, is_preferred(*peer))))
        else {
            self.step = HandoverStep::NoSuccessor;
            return None;
        };
        // A candidate that lacks rounds may lose, and a move has time to wait for them.
        if self.target().is_some() && applied < Some(decided) {
            return None;
        }
        self.asked_voters.push(peer);
        self.step = HandoverStep::AwaitingAnswer;
        Some(HandoverAction::Ask(peer))
    }

    pub(super) fn on_log_synced(&mut self) {
        self.advance(HandoverStep::SyncingLog, HandoverStep::LogSynced);
    }

    /// Handles a voter's answer, or its silence.
    pub(super) fn on_answer(&mut self, agrees: bool) {
        self.advance(HandoverStep::AwaitingAnswer, if agrees { HandoverStep::Agreed } else { HandoverStep::LogSynced });
    }

    fn advance(&mut self, from: HandoverStep, to: HandoverStep) {
        if self.step == from {
            self.step = to;
        }
    }
}
