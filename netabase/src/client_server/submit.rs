//! Submits the commands of clients through this member, and answers with their outcomes.
//!
//! Invariants:
//! - A client that may only read writes nothing. The rules of the application decide about the writes of the others.
//! - Only commands that a handle can send are accepted, each within the limit of an entry.
//! - Commands in progress count against the quotas of their client until it has their outcomes, or stops asking.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::rc::Rc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use libp2p::PeerId;
use tokio::time::Instant;

use super::authorize::Authorizer;
use super::client::Client;
use super::older_clients::converts_for_client;
use super::parts::ClientServerParts;
use super::quota::Quota;
use super::submission::{Submission, SubmittedCommand};
use super::vtables::vtable;
use crate::cluster::client_message::{AtRound, COMMANDS_IN_PROGRESS_MAX, CommandStatus, ServerError, Submitted};
use crate::cluster::{CommandKey, MarkedRemoval, Roots, Round, Writer};
use crate::collections::HashMap;
use crate::command::{Command, EncodedCommand, OwnerId, Refusal, SessionId};
use crate::entropy;
use crate::error::{Cause, Reason};
use crate::memory::Part;
use crate::storage::Ticket;

/// How long commands in progress are kept for the next question of their client.
const KEPT_TIME: Duration = Duration::from_secs(15);
/// For how many sessions a member keeps the client that has opened them.
const SESSIONS_MAX: usize = 4_096;
/// One user may have half of the commands of the relay in progress, or half of its bytes.
const USER_COMMANDS_MAX: usize = 8_192;

pub(super) struct Commands {
    parts: Rc<ClientServerParts>,
    /// The sessions that clients have opened through this member, oldest first.
    sessions: RefCell<VecDeque<(PeerId, SessionId)>>,
    /// The commands in progress by their client and ticket, and when they expire.
    kept: RefCell<HashMap<(PeerId, u64), (Submission, Instant)>>,
    /// Begins at a random number, so that a ticket from before a restart finds no other commands.
    last_ticket: Cell<u64>,
    of_client: Quota<PeerId>,
    of_user: Quota<OwnerId>,
    user_bytes_max: usize,
}

impl Commands {
    pub(super) fn new(parts: &Rc<ClientServerParts>) -> Self {
        let user_bytes_max = parts.submitter.memory.budget().bytes_of(Part::Queues) / 2;
        Commands {
            parts: Rc::clone(parts),
            sessions: RefCell::default(),
            kept: RefCell::default(),
            last_ticket: Cell::new(u64::from_be_bytes(entropy::bytes())),
            of_client: Quota::new(COMMANDS_IN_PROGRESS_MAX),
            of_user: Quota::new(user_bytes_max),
            user_bytes_max,
        }
    }

    pub(super) async fn submit(&self, client: &Client, commands: Vec<Bytes>) -> Result<Submitted, ServerError> {
        client.permission.check_write()?;
        if let Some(refusal) = self.parts.submitter.refusal() {
            return Err(ServerError::Elsewhere { reason: refusal.to_string().into() });
        }
        let stores_records = |bytes: &Bytes| matches!(Command::decode(bytes.clone()), Ok(Command::Execute { action, .. }) if action.stores_records());
        if let Some(reason) = self.parts.submitter.space_error()
            && (self.parts.local_status.borrow().full || commands.iter().any(stores_records))
        {
            return Err(ServerError::Elsewhere { reason: Reason::new(Cause::LackOfSpace, reason) });
        }

        let open = |bytes| Authorizer { parts: &self.parts, client }.check(bytes);
        let open_all = || commands.iter().cloned().map(open).collect::<Result<Vec<_>, _>>();
        let checked_round = self.parts.replica.applied();
        let mut commands = open_all()?;
        let of_client = self.of_client.take(client.peer, commands.len())?;
        let sizes = commands
            .iter()
            .flat_map(|(_, command)| command)
            .map(|command| command.as_bytes().len().max(self.user_bytes_max / USER_COMMANDS_MAX));
        let of_user = client
            .access
            .user()
            .map(|user| self.of_user.take(user, sizes.sum::<usize>().min(self.user_bytes_max)))
            .transpose()?;
        let is_forbidden = commands.iter().any(|(_, command)| matches!(command, Err(Refusal::NotAllowed { .. })));
        if is_forbidden && self.parts.catches_up_from(checked_round).await {
            commands = open_all()?;
        }
        // Queue all commands before waiting for the first one.
        let locks = self.parts.submitter.locks.current();
        let may_wait = self.parts.submitter.turns.has_holders();
        let submit = |(name, checked)| match checked {
            Ok(command) if may_wait => SubmittedCommand::after(relay_in_turn(Rc::clone(&self.parts), name, command)),
            Ok(command) => relay(&self.parts, name, command),
            Err(refusal) => SubmittedCommand::Settled(CommandStatus::Done(Err(refusal))),
        };
        let commands = commands.into_iter().map(submit).collect();
        let began = Instant::now();
        let submission = Submission { commands, began, locks, _of_client: of_client, _of_user: of_user };
        Ok(self.answer(client, submission, began).await)
    }

    /// Continues to wait for the commands that were in progress under this ticket.
    pub(super) async fn outcomes(&self, client: &Client, ticket: u64) -> Result<Submitted, ServerError> {
        let (mut submission, _) =
            self.kept.borrow_mut().remove(&(client.peer, ticket)).ok_or(ServerError::OutcomeUnknown)?;
        let asked_at = Instant::now();
        submission.wait_for_any(asked_at).await;
        Ok(self.answer(client, submission, asked_at).await)
    }

    pub(super) fn expire(&self, now: Instant) {
        self.kept.borrow_mut().retain(|_, (_, until)| now < *until);
    }

    async fn answer(&self, client: &Client, mut submission: Submission, asked_at: Instant) -> Submitted {
        let ticket = self.last_ticket.get().wrapping_add(1);
        self.last_ticket.set(ticket);

        let mut settled = submission.settle(&self.parts, asked_at, ticket).await;
        let duration = submission.began.elapsed();
        if !submission.commands.is_empty() {
            self.kept.borrow_mut().insert((client.peer, ticket), (submission, Instant::now() + KEPT_TIME));
        }

        for status in &mut settled {
            // The switch has overtaken the command. This member converts its repetition.
            if let CommandStatus::Done(Err(Refusal::Outdated { record, version, .. })) = *status
                && converts_for_client(&self.parts, client, record, version)
            {
                *status = CommandStatus::Done(Err(Refusal::Conflict));
            }
            if let CommandStatus::Opened(session) = status {
                let mut sessions = self.sessions.borrow_mut();
                if sessions.len() == SESSIONS_MAX {
                    sessions.pop_front();
                }
                sessions.push_back((client.peer, *session));
            } else if cfg!(feature = "metrics")
                && !matches!(status, CommandStatus::InProgress { .. } | CommandStatus::Waiting { .. })
            {
                self.parts.submitter.writes.record(duration);
                let has_failed = !matches!(status, CommandStatus::Done(Ok(_)));
                self.parts.submitter.failed_writes.fetch_add(has_failed.into(), Ordering::Relaxed);
            }
        }
        Submitted { applied: self.parts.replica.applied(), settled }
    }

    /// Ends the sessions of a client. It does not name them, so it cannot end those of others.
    pub(super) fn close_sessions(&self, client: &Client) {
        self.sessions.borrow_mut().retain(|(owner, session)| {
            if *owner == client.peer {
                self.parts.submitter.close_session(*session);
            }
            *owner != client.peer
        });
    }

    pub(super) async fn mark_removal(
        &self,
        client: &Client,
        roots: Roots,
    ) -> Result<AtRound<MarkedRemoval>, ServerError> {
        client.permission.check_write()?;
        self.parts.confirm().await?;
        if let Roots::Query(plan) = &roots {
            vtable(&self.parts.catalog, self.parts.gate.agreed(&client.access)?.versions(), plan, client)?;
        }

        let marked = self.parts.removals.mark(roots, client.access.clone()).await?;
        Ok(AtRound { applied: self.parts.gate.applied(), result: marked })
    }

    pub(super) async fn end_removal(&self, client: &Client, ticket: Ticket) -> Result<Round, ServerError> {
        drop(self.parts.reader_since(&client.access, client.seen).await?);
        self.parts.removals.end(ticket).await?;
        Ok(self.parts.gate.applied())
    }
}

fn relay(parts: &ClientServerParts, name: CommandKey, command: EncodedCommand) -> SubmittedCommand {
    let relayed = parts.submitter.relay().submit(name, command);
    relayed.map_or(SubmittedCommand::Settled(CommandStatus::NotTaken), SubmittedCommand::Relayed)
}

/// A client does not apply the log, so its member waits for the holders of turns.
async fn relay_in_turn(parts: Rc<ClientServerParts>, name: CommandKey, command: EncodedCommand) -> SubmittedCommand {
    let turns = &parts.submitter.turns;
    if turns.has_holders()
        && let Ok(Command::Execute { session, action, .. }) = Command::decode(command.as_bytes().clone())
    {
        turns.wait_to_write(Writer::Client(session), &action, &parts.catalog).await;
    }
    relay(&parts, name, command)
}
