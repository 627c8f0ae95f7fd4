//! Waits for the outcomes of the commands of one request.
//!
//! Invariants:
//! - Each wait ends after [`SETTLE_TIMEOUT`], so that a client can tell a slow cluster from a silent member.
//! - A command that waits for a lock or a turn delays no other outcome. That may be the one of the transaction for which it waits.

use std::future::poll_fn;
use std::rc::Rc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use futures::FutureExt as _;
use libp2p::PeerId;
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout_at};

use super::parts::ClientServerParts;
use super::quota::InProgress;
use crate::cluster::client_message::{CommandStatus, SETTLE_TIMEOUT};
use crate::cluster::relay::RelayedCommand;
use crate::cluster::{Stall, StallCause};
use crate::command::{OwnerId, Refusal};
use crate::machine::Locks;
use crate::tasks;

/// How long commands wait for a leader if no election advances. Then the client is told to use another member. If the client timed
/// out by itself, it could not know that no leader had received the commands.
const LEADERLESS_TIMEOUT: Duration = Duration::from_secs(1);

pub(super) enum SubmittedCommand {
    Relayed(RelayedCommand),
    Settled(CommandStatus),
    /// For a lock or a turn.
    Waiting(oneshot::Receiver<SubmittedCommand>),
}

impl SubmittedCommand {
    /// Returns a command that waits for its next state, also between the questions of its client.
    pub(super) fn after(next: impl Future<Output = SubmittedCommand> + 'static) -> SubmittedCommand {
        let mut next = Box::pin(next);
        if let Some(next) = next.as_mut().now_or_never() {
            return next;
        }

        let (mut sender, receiver) = oneshot::channel();
        tasks::spawn_local(async move {
            tokio::select! {
                biased;
                () = sender.closed() => {}
                next = next => drop(sender.send(next)),
            }
        });
        SubmittedCommand::Waiting(receiver)
    }

    fn poll_end_of_wait(&mut self, context: &mut Context<'_>) -> Poll<()> {
        if let SubmittedCommand::Waiting(next) = self {
            *self = ready!(next.poll_unpin(context)).unwrap_or(SubmittedCommand::Settled(CommandStatus::Unknown));
        }
        Poll::Ready(())
    }
}

/// The commands of one request whose outcomes were not reported yet.
pub(super) struct Submission {
    pub(super) commands: Vec<SubmittedCommand>,
    pub(super) began: Instant,
    /// As of `began`.
    pub(super) locks: Option<Locks>,
    pub(super) _of_client: InProgress<PeerId>,
    pub(super) _of_user: Option<InProgress<OwnerId>>,
}

impl Submission {
    /// Waits while all commands wait for locks or turns.
    pub(super) async fn wait_for_any(&mut self, asked_at: Instant) {
        let any = poll_fn(|context| {
            let ready = self.commands.iter_mut().map(|it| it.poll_end_of_wait(context)).filter(Poll::is_ready).count();
            if ready > 0 { Poll::Ready(()) } else { Poll::Pending }
        });
        let _ = timeout_at(asked_at + SETTLE_TIMEOUT, tokio::task::coop::unconstrained(any)).await;
    }

    /// Returns the status of each command. Keeps those that are still in progress.
    pub(super) async fn settle(
        &mut self,
        parts: &Rc<ClientServerParts>,
        asked_at: Instant,
        ticket: u64,
    ) -> Vec<CommandStatus> {
        let mut statuses = Vec::with_capacity(self.commands.len());
        for mut command in std::mem::take(&mut self.commands) {
            if let SubmittedCommand::Relayed(relayed) = command {
                command = match self.settle_one(parts, relayed, asked_at, ticket).await {
                    CommandStatus::Done(Err(refusal @ (Refusal::Locked | Refusal::Held))) => {
                        SubmittedCommand::after(report_when_unlocked(Rc::clone(parts), refusal, self.locks))
                    }
                    status => SubmittedCommand::Settled(status),
                };
            }

            if let SubmittedCommand::Settled(status) = command {
                statuses.push(status);
            } else {
                self.commands.push(command);
                statuses.push(CommandStatus::Waiting { ticket });
            }
        }
        statuses
    }

    async fn settle_one(
        &mut self,
        parts: &ClientServerParts,
        mut relayed: RelayedCommand,
        began: Instant,
        ticket: u64,
    ) -> CommandStatus {
        let mut status = timeout_at(began + LEADERLESS_TIMEOUT, relayed.settled()).await;
        if status.is_err() {
            if relayed.is_unsent() && expects_no_leader(parts) {
                // A leader may have taken it in the meantime.
                let is_untaken = relayed.cancel() == CommandStatus::NotTaken;
                return if is_untaken { CommandStatus::NoQuorum } else { CommandStatus::Unknown };
            }
            status = timeout_at(began + SETTLE_TIMEOUT, relayed.settled()).await;
        }

        match status {
            Ok(Some(status)) => status,
            Err(_) => {
                self.commands.push(SubmittedCommand::Relayed(relayed));
                let patience = parts.submitter.patience.extension(Instant::now());
                CommandStatus::InProgress { ticket, patience_ms: patience.as_millis().try_into().unwrap_or(u32::MAX) }
            }
            Ok(None) => relayed.cancel(),
        }
    }
}

/// The client sends the command again when it gets the refusal.
async fn report_when_unlocked(
    parts: Rc<ClientServerParts>,
    refusal: Refusal,
    before: Option<Locks>,
) -> SubmittedCommand {
    parts.submitter.locks.wait_after(&refusal, before).await;
    SubmittedCommand::Settled(CommandStatus::Done(Err(refusal)))
}

fn expects_no_leader(parts: &ClientServerParts) -> bool {
    let status = parts.local_status.borrow();
    let is_stuck = |stall: &Stall| stall.node == parts.network.peer_id() && stall.cause != StallCause::SlowStore;
    status.leader.is_none() && status.stalls.iter().any(is_stuck)
}
