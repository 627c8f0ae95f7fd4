//! The session of a node or client in the log, and its commands without an outcome.
//!
//! Invariants:
//! - A command keeps its number each time it is sent, so it is applied once. No number is used twice.
//! - The floor never passes a number whose outcome is still awaited.
//! - A command is not sent again while the request that carries it is in transit, unless the leader changes.
//! - If a command may have been proposed, it never ends with an error that says it did not happen.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::sync::{Notify, oneshot};

use super::{CommandSource, OUTSTANDING_MAX, OutgoingCommand};
use crate::command::{Action, Command, Outcome, SessionId};
use crate::error::{Error, Result};
use crate::machine::{CommandAnswer, WriteReply};
use crate::tasks::time::Instant;

/// How long to wait for an answer before a command is sent again: this many times as long as answers take, within these limits.
const SEND_AGAIN_FACTOR: u32 = 3;
pub(super) const SEND_AGAIN: Duration = Duration::from_secs(2);
const SEND_AGAIN_MAX: Duration = Duration::from_secs(8);

#[derive(Default)]
pub(super) struct Session {
    phase: Phase,
    next: u64,
    pending: BTreeMap<u64, Pending>,
    /// The smoothed time from sending a command to its answer.
    answer_time: Duration,
}

#[derive(Default)]
enum Phase {
    #[default]
    None,
    Opening {
        nonce: [u8; 16],
        sent: Option<Instant>,
    },
    Open(SessionId),
}

struct Pending {
    action: Action,
    /// When it was last sent, or when the leader took it.
    sent: Option<Instant>,
    is_in_transit: bool,
    /// How often the command was sent without a definite refusal.
    uncertain_sends: u32,
    answer: oneshot::Sender<Result<Outcome>>,
}

impl Session {
    /// Returns `None` until the log has opened the session.
    pub(super) fn id(&self) -> Option<SessionId> {
        if let Phase::Open(id) = self.phase { Some(id) } else { None }
    }

    #[cfg(feature = "paxos")]
    pub(super) fn skip_to(&mut self, number: u64) {
        self.next = number;
    }

    pub(super) fn waiting(&self) -> usize {
        self.pending.len()
    }

    /// Adds a command, and returns its number.
    pub(super) fn add(&mut self, action: Action, answer: oneshot::Sender<Result<Outcome>>) -> u64 {
        let number = self.next;
        self.next += 1;
        self.pending.insert(number, Pending { action, sent: None, is_in_transit: false, uncertain_sends: 0, answer });
        number
    }

    /// Stops sending a command. Returns whether it was waiting, and has definitely not been proposed.
    pub(super) fn remove(&mut self, number: u64) -> bool {
        self.pending.remove(&number).is_some_and(|pending| pending.uncertain_sends == 0)
    }

    /// Returns the commands that were never sent, or not answered for too long. Notifies `more` if the limits leave some.
    pub(super) fn take(
        &mut self,
        now: Instant,
        commands_max: usize,
        bytes_max: usize,
        more: &Notify,
    ) -> Vec<OutgoingCommand> {
        let Some(&floor) = self.pending.keys().next() else { return Vec::new() };
        let Some(session) = self.id() else { return self.take_opening(now).into_iter().collect() };
        let (mut outgoing, mut bytes) = (Vec::new(), 0);
        let patience = (SEND_AGAIN_FACTOR * self.answer_time).clamp(SEND_AGAIN, SEND_AGAIN_MAX);
        for (&number, pending) in &mut self.pending {
            if outgoing.len() >= commands_max || bytes >= bytes_max {
                more.notify_one();
                break;
            }
            // The state machine would refuse a number this far above the floor, so wait for the lower numbers first.
            if number - floor >= OUTSTANDING_MAX as u64 {
                break;
            }
            if !pending.is_due(now, patience) {
                continue;
            }
            let command = Command::Execute { session, number, floor, action: pending.action.clone() }.encode();
            bytes += command.as_bytes().len();
            pending.sent = Some(now);
            pending.is_in_transit = true;
            pending.uncertain_sends += 1;
            outgoing.push(OutgoingCommand { source: CommandSource::ThisNode(number), command });
        }
        outgoing
    }

    fn take_opening(&mut self, now: Instant) -> Option<OutgoingCommand> {
        let nonce = match self.phase {
            Phase::None => crate::entropy::bytes(),
            Phase::Opening { nonce, sent } if is_due(sent, now, SEND_AGAIN) => nonce,
            Phase::Opening { .. } | Phase::Open(_) => return None,
        };
        self.phase = Phase::Opening { nonce, sent: Some(now) };
        Some(OutgoingCommand { source: CommandSource::Opening, command: Command::Open { nonce }.encode() })
    }

    /// Sends the command that opens the session again.
    pub(super) fn requeue_opening(&mut self) {
        if let Phase::Opening { sent, .. } = &mut self.phase {
            *sent = None;
        }
    }

    /// Sends a command again that was definitely not taken.
    pub(super) fn requeue(&mut self, number: u64) {
        if let Some(pending) = self.pending.get_mut(&number) {
            pending.sent = None;
            pending.uncertain_sends = pending.uncertain_sends.saturating_sub(1);
        }
    }

    /// The request with this command has ended. If the leader has taken it, the wait for the answer begins only now.
    pub(super) fn end_transit(&mut self, number: u64, taken_at: Option<Instant>) {
        if let Some(pending) = self.pending.get_mut(&number) {
            pending.is_in_transit = false;
            pending.sent = pending.sent.map(|sent| taken_at.unwrap_or(sent));
        }
    }

    pub(super) fn resend_all(&mut self) {
        self.requeue_opening();
        self.pending.values_mut().for_each(|pending| pending.sent = None);
    }

    /// Delivers an answer if it belongs to this session. Notifies `opened` once commands can be sent.
    pub(super) fn on_answer(&mut self, answer: CommandAnswer, now: Instant, opened: &Notify) {
        match answer {
            CommandAnswer::Opened { nonce, session } => {
                if matches!(self.phase, Phase::Opening { nonce: ours, .. } if ours == nonce) {
                    self.phase = Phase::Open(session);
                    opened.notify_one();
                }
            }
            CommandAnswer::Write { session, number, reply } if self.id() == Some(session) => {
                self.on_reply(number, reply, now)
            }
            CommandAnswer::Write { .. } => {}
        }
    }

    fn on_reply(&mut self, number: u64, reply: WriteReply, now: Instant) {
        match reply {
            WriteReply::Done(outcome) => {
                if let Some(pending) = self.pending.remove(&number) {
                    // The answer to a repeated command may belong to any of its copies.
                    if let Some(sent) = pending.sent.filter(|_| pending.uncertain_sends == 1) {
                        self.answer_time = (7 * self.answer_time + now.saturating_duration_since(sent)) / 8;
                    }
                    let _ = pending.answer.send(Ok(outcome));
                }
            }
            // The number was too far above the floor that was sent with it, so send it again with the current floor.
            WriteReply::TooFarAhead => {
                if let Some(pending) = self.pending.get_mut(&number) {
                    pending.sent = None;
                }
            }
            // The number is below the floor, so no caller waits for it.
            WriteReply::Stale => {}
            // Commands that were sent in the session may have been applied, so they must not be sent again in a new one.
            WriteReply::SessionGone => {
                self.phase = Phase::None;
                self.fail(true, &|| Error::Timeout);
            }
        }
    }

    /// Fails every command that was never sent, and therefore did not happen.
    pub(super) fn fail_unproposed(&mut self, error: &dyn Fn() -> Error) {
        self.fail(false, error);
    }

    /// Fails every command. Those that may have been proposed fail with [`Error::ConnectionLost`].
    pub(super) fn fail_all(&mut self, error: &dyn Fn() -> Error) {
        self.fail(false, error);
        self.fail(true, &|| Error::ConnectionLost);
    }

    fn fail(&mut self, may_have_been_proposed: bool, error: &dyn Fn() -> Error) {
        for (number, pending) in std::mem::take(&mut self.pending) {
            if (pending.uncertain_sends > 0) == may_have_been_proposed {
                let _ = pending.answer.send(Err(error()));
            } else {
                self.pending.insert(number, pending);
            }
        }
    }
}

impl Pending {
    fn is_due(&self, now: Instant, patience: Duration) -> bool {
        self.sent.is_none() || (!self.is_in_transit && is_due(self.sent, now, patience))
    }
}

fn is_due(sent: Option<Instant>, now: Instant, patience: Duration) -> bool {
    sent.is_none_or(|sent| now.duration_since(sent) >= patience)
}
