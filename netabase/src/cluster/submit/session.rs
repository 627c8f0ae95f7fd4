//! The session of a node or client in the log, and its commands without an outcome.
//!
//! Invariants:
//! - A command keeps its number each time it is sent, so it is applied once. No number is used twice.
//! - The floor never passes a number whose outcome is still awaited.
//! - A command is sent again only if its request has failed, or if the leader has changed or dropped it (`consensus::dropped`).
//! - If a command may have been proposed, it never ends with an error that says it did not happen.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::sync::{Notify, oneshot};

use super::{CommandSource, OUTSTANDING_MAX, OutgoingCommand};
use crate::command::{Action, Command, Outcome, SessionId};
use crate::error::{Error, Result};
use crate::machine::{CommandAnswer, WriteReply};
use crate::tasks::time::Instant;

/// The command that opens a session is tiny, and all others wait for it. So it is sent again after this time in any case.
pub(super) const OPEN_AGAIN: Duration = Duration::from_secs(2);

#[derive(Default)]
pub(super) struct Session {
    phase: Phase,
    next: u64,
    pending: BTreeMap<u64, Pending>,
    /// All commands with a lower number are under way.
    first_unsent: u64,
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
    is_under_way: bool,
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

    pub(super) fn floor(&self) -> Option<u64> {
        self.pending.keys().next().copied()
    }

    /// Returns `None` if no caller waits for this command.
    pub(super) fn action(&self, number: u64) -> Option<&Action> {
        Some(&self.pending.get(&number)?.action)
    }

    /// Adds a command, and returns its number.
    pub(super) fn add(&mut self, action: Action, answer: oneshot::Sender<Result<Outcome>>) -> u64 {
        let number = self.next;
        self.next += 1;
        self.pending.insert(number, Pending { action, is_under_way: false, uncertain_sends: 0, answer });
        number
    }

    /// Stops sending a command. Returns whether it was waiting, and has definitely not been proposed.
    pub(super) fn remove(&mut self, number: u64) -> bool {
        self.pending.remove(&number).is_some_and(|pending| pending.uncertain_sends == 0)
    }

    /// Returns the commands that are not under way. Notifies `more` if the limits leave some.
    pub(super) fn take(
        &mut self,
        now: Instant,
        commands_max: usize,
        bytes_max: usize,
        more: &Notify,
    ) -> Vec<OutgoingCommand> {
        let Some(floor) = self.floor() else { return Vec::new() };
        let Some(session) = self.id() else { return self.take_opening(now).into_iter().collect() };
        let (mut outgoing, mut bytes) = (Vec::new(), 0);
        for (&number, pending) in self.pending.range_mut(self.first_unsent..) {
            if outgoing.len() >= commands_max || bytes >= bytes_max {
                more.notify_one();
                break;
            }
            // The state machine would refuse a number this far above the floor, so wait for the lower numbers first.
            if number - floor >= OUTSTANDING_MAX as u64 {
                break;
            }
            self.first_unsent = number + 1;
            if pending.is_under_way {
                continue;
            }
            let command = Command::Execute { session, number, floor, action: pending.action.clone() }.encode();
            bytes += command.as_bytes().len();
            pending.is_under_way = true;
            pending.uncertain_sends += 1;
            outgoing.push(OutgoingCommand { source: CommandSource::ThisNode(number), command });
        }
        outgoing
    }

    fn take_opening(&mut self, now: Instant) -> Option<OutgoingCommand> {
        let nonce = match self.phase {
            Phase::None => crate::entropy::bytes(),
            Phase::Opening { nonce, sent } if sent.is_none_or(|sent| now >= sent + OPEN_AGAIN) => nonce,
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
            pending.uncertain_sends = pending.uncertain_sends.saturating_sub(1);
        }
        self.resend(number);
    }

    /// Sends a command again that may have been taken.
    pub(super) fn resend(&mut self, number: u64) {
        if let Some(pending) = self.pending.get_mut(&number) {
            pending.is_under_way = false;
            self.first_unsent = self.first_unsent.min(number);
        }
    }

    pub(super) fn resend_all(&mut self) {
        self.requeue_opening();
        self.first_unsent = 0;
        self.pending.values_mut().for_each(|pending| pending.is_under_way = false);
    }

    /// Delivers an answer if it belongs to this session. Notifies `opened` once commands can be sent.
    pub(super) fn on_answer(&mut self, answer: CommandAnswer, opened: &Notify) {
        match answer {
            CommandAnswer::Opened { nonce, session } => {
                if matches!(self.phase, Phase::Opening { nonce: ours, .. } if ours == nonce) {
                    self.phase = Phase::Open(session);
                    opened.notify_one();
                }
            }
            CommandAnswer::Write { session, number, reply } if self.id() == Some(session) => {
                self.on_reply(number, reply)
            }
            CommandAnswer::Write { .. } => {}
        }
    }

    fn on_reply(&mut self, number: u64, reply: WriteReply) {
        match reply {
            WriteReply::Done(outcome) => {
                if let Some(pending) = self.pending.remove(&number) {
                    let _ = pending.answer.send(Ok(outcome));
                }
            }
            // The number was too far above the floor that was sent with it, so send it again with the current floor.
            WriteReply::TooFarAhead => self.resend(number),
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
