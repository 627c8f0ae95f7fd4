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
use std::time::Duration;

use libp2p::PeerId;

use super::local_status::Control;
use crate::consensus::id::Round;
use crate::tasks::time::Instant;

/// Maximum duration of a handover.
const HANDOVER_TIMEOUT: Duration = Duration::from_millis(500);

/// The state of a node that is stopping.
#[derive(Debug)]
pub(super) struct Handover {
    deadline: Instant,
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

/// The next operation of a leader that is stopping.
pub(super) enum HandoverAction {
    /// Sync the log, then call [`Handover::on_log_synced`].
    SyncLog,
    /// Ask this voter to campaign, then call [`Handover::on_answer`].
    Ask(PeerId),
}

impl Handover {
    /// `seeks_successor`: this node leads, a majority still follows it, and there are other voters.
    pub(super) fn new(now: Instant, stop_request: Option<Control>, seeks_successor: bool) -> Self {
        let step = if seeks_successor { HandoverStep::Draining } else { HandoverStep::NoSuccessor };
        Handover { deadline: now + HANDOVER_TIMEOUT, _stop_request: stop_request, asked_voters: Vec::new(), step }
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
        voters: impl Iterator<Item = (PeerId, Option<Round>)>,
    ) -> Option<HandoverAction> {
        if self.step == HandoverStep::Draining && open_appends == 0 {
            self.step = HandoverStep::SyncingLog;
            return Some(HandoverAction::SyncLog);
        }
        if self.step != HandoverStep::LogSynced {
            return None;
        }
        let unasked = voters.filter(|(peer, _)| !self.asked_voters.contains(peer));
        let Some((peer, _)) = unasked.min_by_key(|(_, applied)| Reverse(*applied)) else {
            self.step = HandoverStep::NoSuccessor;
            return None;
        };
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
