//! Relays the commands of clients through this node to the leader, and returns their outcomes.
//!
//! ```text
//! submit ─▶ queued ─▶ take ─▶ leader (here or elsewhere) ─▶ log ─▶ apply here ─▶ on_answers ─▶ client server
//!             └─── again if the leader changes or refuses ◀──┘
//! ```
//!
//! A command is identified by its session and number, or by the nonce that opens a session. Everyone who waits for that
//! command gets its outcome, no matter which copy was applied.
//!
//! Invariants:
//! - "Not taken" is only reported for a command that this node has sent to no one.
//! - Everything is bounded, and a command is dropped when no one waits for it.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex};

use tokio::sync::{Notify, oneshot};

use super::client_message::CommandStatus;
use super::submit::{CommandSource, OutgoingCommand};
use crate::collections::HashMap;
use crate::command::{Action, Command, EncodedCommand, SessionId};
use crate::machine::CommandAnswer;
use crate::memory::{Memory, Part, Share};
use crate::sync::lock;

/// The maximum number of clients' commands in progress on one node.
const COMMANDS_MAX: usize = 16_384;

/// Identifies a command and its outcome.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum CommandKey {
    Opening([u8; 16]),
    Command(SessionId, u64),
}

impl CommandKey {
    /// Returns the name of a command. `None` if clients may not send it: they may only open sessions and write.
    pub(crate) fn of(command: &Command) -> Option<CommandKey> {
        match command {
            Command::Open { nonce } => Some(CommandKey::Opening(*nonce)),
            Command::Execute {
                session,
                number,
                action: Action::Write(_) | Action::Transact(_) | Action::TakeNumber(_) | Action::Numbers(_),
                ..
            } => Some(CommandKey::Command(*session, *number)),
            // Only members change the membership, and only the leader seals epochs, upgrades records and removes
            // expired ones.
            Command::Execute {
                action:
                    Action::MembershipChange(_)
                    | Action::Upgrade(_)
                    | Action::UpgradeAt { .. }
                    | Action::Convert(_)
                    | Action::Removal(_)
                    | Action::Prepare(_)
                    | Action::Migrate(_)
                    | Action::Erasure(_)
                    | Action::RequireRules
                    | Action::Requests(_)
                    | Action::Expire { .. },
                ..
            }
            | Command::OpenSecret { .. }
            | Command::Close { .. }
            | Command::Seal(_) => None,
        }
    }
}

/// Identifies one submitted copy of a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct RelayId {
    number: u64,
    name: CommandKey,
}

/// The clients' commands that are in progress on this node.
#[derive(Debug)]
pub(crate) struct Relay {
    state: Mutex<State>,
    wake: Arc<Notify>,
}

#[derive(Debug, Default)]
struct State {
    last: u64,
    waiting: HashMap<RelayId, PendingCommand>,
    named: HashMap<CommandKey, Vec<RelayId>>,
    /// The commands to send. May contain some that no one waits for any more.
    queue: VecDeque<RelayId>,
    /// The commands that are under way, although no one waits for them any more. Their clients send them again.
    abandoned: HashMap<CommandKey, RelayId>,
    /// The size of the waiting commands. One always fits.
    share: Share,
    closed: bool,
}

#[derive(Debug)]
struct PendingCommand {
    command: EncodedCommand,
    queued: bool,
    /// How often the command was sent without a definite refusal.
    uncertain_sends: u32,
    settled: oneshot::Sender<CommandStatus>,
}

impl Relay {
    pub(super) fn new(wake: Arc<Notify>, memory: &Memory) -> Self {
        Relay { state: Mutex::new(State { share: memory.share(Part::Queues), ..State::default() }), wake }
    }

    /// Submits a client's command. Dropping the result cancels it, unless it was already sent. `None` if there is no room.
    pub(crate) fn submit(self: &Arc<Self>, name: CommandKey, command: EncodedCommand) -> Option<RelayedCommand> {
        let mut state = lock(&self.state);
        let bytes = command.as_bytes().len();
        let has_room = state.waiting.is_empty() || state.share.has_room_for(bytes);
        if state.closed || state.waiting.len() >= COMMANDS_MAX || !has_room {
            return None;
        }
        let (settled, outcome) = oneshot::channel();
        state.last += 1;
        // A repetition takes the place of the copy that is under way. That counts as two sends, so that a refusal of this copy
        // is not reported as "not taken": earlier sends of it may have been taken.
        let under_way = state.abandoned.remove(&name);
        let ticket = under_way.unwrap_or(RelayId { number: state.last, name });
        let queued = under_way.is_none();
        let uncertain_sends = if queued { 0 } else { 2 };

        state.share.add(bytes);
        state.named.entry(name).or_default().push(ticket);
        state.queue.extend(queued.then_some(ticket));
        let pending = PendingCommand { command, queued, uncertain_sends, settled };
        state.waiting.insert(ticket, pending);
        drop(state);
        self.wake.notify_one();
        Some(RelayedCommand { relay: Arc::clone(self), ticket, outcome })
    }

    /// Moves commands that are due to `outgoing`.
    pub(super) fn take(&self, commands_max: usize, bytes_max: usize, outgoing: &mut Vec<OutgoingCommand>) {
        let mut state = lock(&self.state);
        let (mut commands, mut bytes) = (0, 0);
        while let Some(&ticket) = state.queue.front() {
            let Some(waiting) = state.waiting.get_mut(&ticket) else {
                state.queue.pop_front();
                continue;
            };
            if commands >= commands_max || bytes >= bytes_max {
                // There are more commands: wake the member again.
                self.wake.notify_one();
                return;
            }
            commands += 1;
            bytes += waiting.command.as_bytes().len();
            waiting.queued = false;
            waiting.uncertain_sends += 1;
            outgoing.push(OutgoingCommand { source: CommandSource::Client(ticket), command: waiting.command.clone() });
            state.queue.pop_front();
        }
    }

    /// Returns the number of the oldest command without an outcome.
    pub(super) fn oldest(&self) -> Option<u64> {
        let state = lock(&self.state);
        state.waiting.keys().chain(state.abandoned.values()).map(|ticket| ticket.number).min()
    }

    /// Returns the number of commands for which clients wait.
    #[cfg(feature = "paxos")]
    pub(super) fn waiting(&self) -> usize {
        lock(&self.state).waiting.len()
    }

    /// Returns whether no client waits for a command.
    pub(crate) fn is_idle(&self) -> bool {
        lock(&self.state).waiting.is_empty()
    }

    /// The command may have been lost, and is sent again.
    pub(super) fn resend(&self, ticket: RelayId) {
        lock(&self.state).queue_again(ticket);
    }

    /// The command was definitely not taken, and is sent again.
    pub(super) fn requeue(&self, ticket: RelayId) {
        let mut state = lock(&self.state);
        if let Some(waiting) = state.waiting.get_mut(&ticket) {
            waiting.uncertain_sends = waiting.uncertain_sends.saturating_sub(1);
        }
        state.queue_again(ticket);
    }

    /// The leader changed, so all commands are sent again.
    pub(super) fn resend_all(&self) {
        let mut state = lock(&self.state);
        state.abandoned.clear();
        let mut tickets: Vec<RelayId> = state.waiting.keys().copied().collect();
        // Keep the order in which they were submitted.
        tickets.sort_unstable_by_key(|ticket| ticket.number);
        tickets.into_iter().for_each(|ticket| state.queue_again(ticket));
    }

    /// There is no quorum: fails every command that was never sent.
    pub(super) fn fail_unproposed(&self) {
        let mut state = lock(&self.state);
        let unproposed =
            state.waiting.iter().filter(|(_, waiting)| waiting.uncertain_sends == 0).map(|(&ticket, _)| ticket);
        for ticket in unproposed.collect::<Vec<_>>() {
            state.settle(ticket, CommandStatus::NoQuorum);
        }
    }

    /// Delivers the answers of an applied entry.
    pub(super) fn on_answers(&self, answers: &[CommandAnswer]) {
        let mut state = lock(&self.state);
        if state.waiting.is_empty() && state.abandoned.is_empty() {
            return;
        }
        for answer in answers {
            let name = match answer {
                CommandAnswer::Opened { nonce, .. } => CommandKey::Opening(*nonce),
                // A refusal for a stale floor is also delivered: only the client can send the command again with a
                // newer floor.
                CommandAnswer::Write { session, number, .. } => CommandKey::Command(*session, *number),
            };
            state.abandoned.remove(&name);
            for ticket in state.named.get(&name).cloned().unwrap_or_default() {
                state.settle(ticket, answer.clone().into());
            }
        }
    }

    /// Closes the relay. Commands in progress get no outcome.
    pub(super) fn close(&self) {
        *lock(&self.state) = State { closed: true, ..State::default() };
    }
}

impl State {
    fn queue_again(&mut self, ticket: RelayId) {
        self.abandoned.remove(&ticket.name);
        if let Some(waiting) = self.waiting.get_mut(&ticket)
            && !std::mem::replace(&mut waiting.queued, true)
        {
            self.queue.push_back(ticket);
        }
    }

    fn settle(&mut self, ticket: RelayId, outcome: CommandStatus) {
        if let Some(waiting) = self.forget(ticket) {
            let _ = waiting.settled.send(outcome);
        }
    }

    /// Like `forget`, for a command that has no outcome.
    fn abandon(&mut self, ticket: RelayId) -> Option<PendingCommand> {
        let waiting = self.forget(ticket)?;
        if !waiting.queued && self.abandoned.len() < COMMANDS_MAX {
            self.abandoned.insert(ticket.name, ticket);
        }
        Some(waiting)
    }

    fn forget(&mut self, ticket: RelayId) -> Option<PendingCommand> {
        let waiting = self.waiting.remove(&ticket)?;
        self.share.subtract(waiting.command.as_bytes().len());
        if let Some(tickets) = self.named.get_mut(&ticket.name) {
            tickets.retain(|other| *other != ticket);
            if tickets.is_empty() {
                self.named.remove(&ticket.name);
            }
        }
        // Clean up when more than half of the queue is for commands that no one waits for.
        if self.queue.len() > 2 * self.waiting.len() + 16 {
            let waiting = &self.waiting;
            self.queue.retain(|ticket| waiting.contains_key(ticket));
        }
        Some(waiting)
    }
}

/// A client's command in progress. Dropping it ends the wait, but the command may still be applied.
#[derive(Debug)]
pub(crate) struct RelayedCommand {
    relay: Arc<Relay>,
    ticket: RelayId,
    outcome: oneshot::Receiver<CommandStatus>,
}

impl RelayedCommand {
    /// Returns the outcome. `None` if this node can no longer learn it.
    pub(crate) async fn settled(&mut self) -> Option<CommandStatus> {
        (&mut self.outcome).await.ok()
    }

    /// Returns whether the command was never sent.
    pub(crate) fn is_unsent(&self) -> bool {
        lock(&self.relay.state).waiting.get(&self.ticket).is_some_and(|waiting| waiting.uncertain_sends == 0)
    }

    /// Stops waiting. Returns `NotTaken`, or `Unknown` if the command can still be applied.
    pub(crate) fn cancel(self) -> CommandStatus {
        match lock(&self.relay.state).abandon(self.ticket) {
            Some(waiting) if waiting.uncertain_sends == 0 => CommandStatus::NotTaken,
            _ => CommandStatus::Unknown,
        }
    }
}

impl Drop for RelayedCommand {
    fn drop(&mut self) {
        lock(&self.relay.state).abandon(self.ticket);
    }
}

#[cfg(test)]
mod tests;
