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
use super::removal::LargeRemovals;
use super::serve::ClientRequestHandler;
use super::vtables::vtable;
use crate::cluster::client_message::{CommandStatus, Confirmed, ServerError, Submitted};
use crate::cluster::{CommandKey, MarkedRemoval, Roots, Round};
use crate::command::{EncodedCommand, Refusal, Write, entry_bytes_max, single_command_body_bytes};
use crate::level::Level;
use crate::storage::Ticket;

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
            let name = name.filter(|_| !command.writes().iter().any(|write| matches!(write, Write::Clear { .. })));
            let name = name.ok_or_else(|| ServerError::malformed("clients may not send this command"))?;
            let unread = command.writes().iter().find_map(|write| self.unread(&client.access, write));
            let may_change = command.writes().iter().any(|write| self.may_change(write));
            let is_too_large =
                |command: &EncodedCommand| single_command_body_bytes(command.as_bytes().len()) > bytes_max;
            if is_too_large(&encoded) {
                return Err(ServerError::malformed("a command is too large for a log entry"));
            }

            let first_record = command.writes().first().map(Write::record);
            let authorized =
                match (unread.or_else(|| self.refuse_unsupported(&client.access, &command)), &client.access) {
                    (Some(refusal), _) => Err(refusal),
                    (None, Access::Unlimited) if !may_change => Ok(encoded),
                    (None, _) => self.authorize(client, command)?.map(|command| command.encode()),
                };
            let authorized = authorized.and_then(|command| match first_record.filter(|_| is_too_large(&command)) {
                Some(record) => Err(Refusal::TooLarge { record, bytes_max: bytes_max as u64 }),
                None => Ok(command),
            });
            Ok((name, authorized))
        };
        let open_all = || commands.iter().cloned().map(open).collect::<Result<Vec<_>, _>>();
        let checked_round = self.parts.replica.applied();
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
                *refusal = match *refusal {
                    // The switch has overtaken the command. This member converts its repetition.
                    Refusal::Outdated { record, .. } if self.converts_for_client(client, record) => Refusal::Conflict,
                    _ => refusal.clone().for_level(client.level, &self.parts.catalog),
                };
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
    ) -> Result<(Round, MarkedRemoval), ServerError> {
        client.permission.check_write()?;
        self.confirm().await?;
        if let Roots::Query(plan) = &roots {
            vtable(&self.parts.catalog, &self.parts.views.view(), plan, client)?;
        }
        if self.parts.replica.versions().level() < Level::THIRD {
            return Err(ServerError::malformed("a large removal needs protocol level 3"));
        }

        let marked = self.large_removals().mark(roots, client.access.clone()).await?;
        Ok((self.parts.views.view().applied(), marked))
    }

    pub(super) async fn end_removal(&self, seen: Round, ticket: Ticket) -> Result<Confirmed, ServerError> {
        drop(self.view_since(seen).await?);
        self.large_removals().end(ticket).await?;
        Ok(Confirmed { applied: self.parts.views.view().applied() })
    }

    fn large_removals(&self) -> LargeRemovals {
        let views = self.parts.views.clone();
        LargeRemovals {
            catalog: self.parts.catalog.clone(),
            record_bytes_max: self.parts.record_bytes_max,
            view: Arc::new(move || Ok(views.view())),
            submitter: Arc::clone(&self.parts.submitter),
            reads: self.parts.reads.clone(),
        }
    }
}
