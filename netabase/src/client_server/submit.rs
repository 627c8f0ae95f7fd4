//! Submits the commands of clients through this member, and answers with their outcomes.
//!
//! Invariants:
//! - A client that may only read writes nothing. The rules of the application decide about the writes of the others.
//! - Only commands that a handle can send are accepted, each within the limit of an entry.
//! - The answer is sent after [`SETTLE_TIMEOUT`] at the latest. It says which outcomes are unknown by then.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use tokio::time::{Instant, timeout_at};

use super::access::{Access, Client};
use super::serve::ClientRequestHandler;
use super::vtables::record_vtable;
use crate::cluster::CommandKey;
use crate::cluster::client_message::{CommandStatus, ServerError, Submitted};
use crate::command::{
    Action, Command, EncodedCommand, Refusal, Transaction, Write, entry_bytes_max, single_command_body_bytes,
};
use crate::level::Level;
use crate::machine::OpenTransaction;

/// How long a member waits for the outcomes of commands. After the same time, the client sends them again.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(2);
/// How long commands wait for a leader. Then the client is told to use another member. If the client timed out by
/// itself, it could not know that no leader had received the commands.
const LEADERLESS_TIMEOUT: Duration = Duration::from_secs(1);
/// For how many sessions a member keeps the client that has opened them.
const SESSIONS_MAX: usize = 4_096;

impl ClientRequestHandler {
    pub(super) async fn submit(&self, client: &Client, commands: Vec<Bytes>) -> Result<Submitted, ServerError> {
        client.permission.check_write()?;
        if let Some(refusal) = self.parts.submitter.refusal() {
            return Err(ServerError::Elsewhere { reason: refusal.to_string() });
        }
        let bytes_max = entry_bytes_max(self.parts.record_bytes_max);
        let open = |bytes: Bytes| {
            let (encoded, command) =
                EncodedCommand::open(bytes).map_err(|error| ServerError::malformed(error.to_string()))?;
            let is_eventual =
                |write: &Write| self.parts.catalog.record(write.record()).is_some_and(|known| known.eventual);
            let name = CommandKey::of(&command).filter(|_| !command.writes().iter().any(is_eventual));
            let name = name.ok_or_else(|| ServerError::malformed("clients may not send this command"))?;
            let unread = command.writes().iter().find_map(|write| self.unread(&client.access, write));
            let authorized = match (unread.or_else(|| self.refuse_number(&client.access, &command)), &client.access) {
                (Some(refusal), _) => Err(refusal),
                (None, Access::Unlimited) => Ok(encoded),
                (None, limited) => self.authorize(limited, command)?.map(|command| command.encode()),
            };
            if authorized.as_ref().is_ok_and(|command| single_command_body_bytes(command.as_bytes().len()) > bytes_max)
            {
                return Err(ServerError::malformed("a command is too large for a log entry"));
            }
            Ok((name, authorized))
        };
        let open_all = || commands.iter().cloned().map(open).collect::<Result<Vec<_>, _>>();
        let checked_round = self.parts.views.view().applied();
        let mut commands = open_all()?;
        let _under_way = self.begin_commands(client.peer, commands.len())?;
        let is_forbidden = commands.iter().any(|(_, command)| matches!(command, Err(Refusal::NotAllowed { .. })));
        if is_forbidden && self.catches_up_from(checked_round).await {
            commands = open_all()?;
        }
        // Queue all commands before waiting for the first one.
        let relay = self.parts.submitter.relay();
        let relayed: Vec<_> =
            commands.into_iter().map(|(name, command)| command.map(|command| relay.submit(name, command))).collect();
        let now = Instant::now();
        let (leaderless, deadline) = (now + LEADERLESS_TIMEOUT, now + SETTLE_TIMEOUT);
        let mut settled = Vec::with_capacity(relayed.len());
        for relayed in relayed {
            let mut relayed = match relayed {
                Ok(Ok(relayed)) => relayed,
                Ok(Err(_)) => {
                    settled.push(CommandStatus::NotTaken);
                    continue;
                }
                Err(refusal) => {
                    settled.push(CommandStatus::Done(Err(refusal)));
                    continue;
                }
            };
            let mut status = timeout_at(leaderless, relayed.settled()).await;
            if status.is_err() {
                if relayed.is_unsent() && self.parts.local_status.borrow().leader.is_none() {
                    // A leader may have taken it in the meantime.
                    let untaken = relayed.cancel() == CommandStatus::NotTaken;
                    settled.push(if untaken { CommandStatus::NoQuorum } else { CommandStatus::Unknown });
                    continue;
                }
                status = timeout_at(deadline, relayed.settled()).await;
            }
            settled.push(status.ok().flatten().unwrap_or_else(|| relayed.cancel()));
        }
        let duration = now.elapsed();
        for status in &mut settled {
            if let CommandStatus::Done(Err(refusal)) = status {
                *refusal = refusal.clone().for_level(client.level, &self.parts.catalog);
            }
            if let CommandStatus::Opened(session) = status {
                let mut sessions = self.sessions.borrow_mut();
                if sessions.len() == SESSIONS_MAX {
                    sessions.pop_front();
                }
                sessions.push_back((client.peer, *session));
            } else if cfg!(feature = "metrics") {
                self.parts.submitter.writes.record(duration);
                let has_failed = !matches!(status, CommandStatus::Done(Ok(_)));
                self.parts.submitter.failed_writes.fetch_add(has_failed.into(), Ordering::Relaxed);
            }
        }
        Ok(Submitted { applied: self.parts.replica.applied(), settled })
    }

    /// Refuses a number to a client that may write no such record, and while a node could not read the command.
    fn refuse_number(&self, access: &Access, command: &Command) -> Option<Refusal> {
        let Command::Execute { action: Action::TakeNumber(record), .. } = *command else { return None };
        let is_generated = self.parts.catalog.record(record).is_some_and(|vtable| vtable.generated);
        if !is_generated || self.parts.replica.versions().level() < Level::SECOND {
            return Some(Refusal::UnknownRecord { record });
        }
        (!access.may_write_any(record)).then_some(Refusal::NotAllowed { record })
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

    /// Checks the writes of a command, and makes it depend on the records that the rules have seen.
    ///
    /// # Errors
    /// The refusal of the first write that is not allowed.
    pub(super) fn authorize(&self, access: &Access, command: Command) -> Result<Result<Command, Refusal>, ServerError> {
        let Command::Execute { session, number, floor, action } = &command else { return Ok(Ok(command)) };
        if command.writes().is_empty() {
            return Ok(Ok(command));
        }
        let mut seen = OpenTransaction::new(self.parts.views.view());
        for write in command.writes() {
            let record = write.record();
            let vtable = record_vtable(&self.parts.catalog, record)?;
            let key = self.write_rules.key(write);
            let key = key.ok_or_else(|| ServerError::malformed("the record cannot be decoded"))?;
            if let Some(record) = access.forbidden(&mut seen, &self.write_rules, (vtable, &key), write)? {
                // A member that has applied the command has its outcome. Then the client has only missed the answer.
                let is_applied = self.parts.replica.machine().has_outcome(*session, *number);
                return Ok(if is_applied { Ok(command) } else { Err(Refusal::NotAllowed { record }) });
            }
            // If a write is refused here, the log refuses it, too.
            let _ = seen.write(&self.write_rules, &self.parts.catalog, write)?;
        }
        let mut transaction = match action {
            Action::Transact(transaction) => Transaction::clone(transaction),
            _ => Transaction { writes: command.writes().to_vec(), ..Transaction::default() },
        };
        transaction.reads.extend(seen.into_reads());
        let action = Action::Transact(Arc::new(transaction));
        Ok(Ok(Command::Execute { session: *session, number: *number, floor: *floor, action }))
    }
}
