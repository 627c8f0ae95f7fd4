//! Waits for the outcomes of the commands of one request.
//!
//! Invariant: each wait ends after [`SETTLE_TIMEOUT`], so that a client can tell a slow cluster from a silent member.

use std::time::Duration;

use libp2p::PeerId;
use tokio::time::{Instant, timeout_at};

use super::parts::ClientServerParts;
use super::quota::InProgress;
use crate::cluster::client_message::CommandStatus;
use crate::cluster::relay::RelayedCommand;
use crate::command::OwnerId;

const SETTLE_TIMEOUT: Duration = Duration::from_secs(2);
/// How long commands wait for a leader if no election advances. Then the client is told to use another member. If the client timed
/// out by itself, it could not know that no leader had received the commands.
const LEADERLESS_TIMEOUT: Duration = Duration::from_secs(1);

pub(super) enum SubmittedCommand {
    Relayed(RelayedCommand),
    Settled(CommandStatus),
}

/// The commands of one request whose outcomes were not reported yet.
pub(super) struct Submission {
    pub(super) commands: Vec<SubmittedCommand>,
    pub(super) began: Instant,
    pub(super) _of_client: InProgress<PeerId>,
    pub(super) _of_user: Option<InProgress<OwnerId>>,
}

impl Submission {
    /// Returns the status of each command. With a ticket, it keeps those that are still in progress. Without one, the client
    /// has to send them again.
    pub(super) async fn settle(&mut self, parts: &ClientServerParts, ticket: Option<u64>) -> Vec<CommandStatus> {
        let began = Instant::now();
        let mut statuses = Vec::with_capacity(self.commands.len());
        for command in std::mem::take(&mut self.commands) {
            statuses.push(match command {
                SubmittedCommand::Settled(status) => status,
                SubmittedCommand::Relayed(relayed) => self.settle_one(parts, relayed, began, ticket).await,
            });
        }
        statuses
    }

    async fn settle_one(
        &mut self,
        parts: &ClientServerParts,
        mut relayed: RelayedCommand,
        began: Instant,
        ticket: Option<u64>,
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

        match (status, ticket) {
            (Ok(Some(status)), _) => status,
            (Err(_), Some(ticket)) => {
                self.commands.push(SubmittedCommand::Relayed(relayed));
                let patience = parts.submitter.patience.extension(Instant::now());
                CommandStatus::InProgress { ticket, patience_ms: patience.as_millis().try_into().unwrap_or(u32::MAX) }
            }
            _ => relayed.cancel(),
        }
    }
}

fn expects_no_leader(parts: &ClientServerParts) -> bool {
    let status = parts.local_status.borrow();
    status.leader.is_none() && status.stalls.iter().any(|stall| stall.node == parts.network.peer_id())
}
