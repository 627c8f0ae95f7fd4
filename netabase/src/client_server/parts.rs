//! The parts of its node that the client server uses, and the steps that all kinds of request share.

use std::sync::Arc;
use std::time::Duration;

use futures::future::{FutureExt, LocalBoxFuture};
use serde::Serialize;
use tokio::sync::watch;

use super::client::Client;
use super::managed_node::NodeSlot;
use super::replica_status::ReplicaStatus;
use crate::cluster::client_message::{Age, Permission, ServerError};
use crate::cluster::rpc::Rpc;
use crate::cluster::{Invite, Round, Submitter};
use crate::command::{Refusal, Write};
use crate::consensus::{Addresses, LocalStatus, ReadQueue, invite_of, member_id};
use crate::error::Cause;
use crate::machine::{Rehearsals, WriteRules};
use crate::network::{ClusterId, Network, Reply};
use crate::rights::{Access, Gate, LargeRemovals, MissingRules, Reader};
use crate::schema::{Catalog, RecordVtable, codec};

/// How long a request waits until this member has applied what the client has seen.
pub(crate) const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(1);

/// The parts that a client server uses.
pub(crate) struct ClientServerParts {
    pub(crate) cluster: ClusterId,
    pub(crate) catalog: Catalog,
    pub(crate) record_bytes_max: usize,
    pub(crate) is_trial: bool,
    pub(crate) rehearsals: Rehearsals,
    /// The addresses of the members, which clients may contact.
    pub(crate) addresses: Addresses,
    pub(crate) network: Network,
    pub(crate) gate: Gate,
    pub(crate) missing_rules: MissingRules,
    pub(crate) removals: LargeRemovals,
    pub(crate) write_rules: WriteRules,
    pub(crate) replica: ReplicaStatus,
    pub(crate) submitter: Arc<Submitter>,
    pub(crate) reads: ReadQueue,
    pub(crate) local_status: watch::Receiver<LocalStatus>,
    pub(crate) node: NodeSlot,
}

impl ClientServerParts {
    /// Sends all clients but admins to another member, if this one lacks the rules of the cluster.
    pub(super) fn check_rules(&self, permission: Permission) -> Result<(), ServerError> {
        if permission != Permission::Admin && self.missing_rules.are_missing() {
            return Err(ServerError::Elsewhere { reason: Cause::RulesMissing.into() });
        }
        Ok(())
    }

    /// Fails if the client has lost its access while its request waited. Its next greeting is refused with the cause.
    pub(super) fn check_still_admitted(&self, client: &Client) -> Result<(), ServerError> {
        self.check_rules(client.permission)?;
        let roster = self.replica.roster();
        let is_admitted = match client.shared.as_ref().and_then(invite_of) {
            Some(invite) => roster.shared_invite(&invite).is_some_and(|(_, at_ms)| !Invite::has_expired(at_ms)),
            None => roster.member(&member_id(&client.peer)).is_some(),
        };
        if is_admitted {
            Ok(())
        } else {
            Err(ServerError::Elsewhere { reason: "this client has lost its access".into() })
        }
    }

    pub(super) async fn confirm(&self) -> Result<Round, ServerError> {
        self.reads.wait().await.ok_or_else(stopping_error)??;
        Ok(self.gate.applied())
    }

    /// Waits until the records of this type are recent enough for a read.
    pub(super) async fn reach(&self, age: Age, access: &Access, vtable: &RecordVtable) -> Result<(), ServerError> {
        let is_recent_enough = match age {
            Age::Linearizable => false,
            _ if vtable.eventual => true,
            // The rules would give a user their old rights.
            Age::Stale if access.is_unlimited() => true,
            Age::Fresh | Age::Stale => self.reads.freshness().is_fresh(),
        };
        if !is_recent_enough {
            // In a box, so that the future of a get stays small.
            Box::pin(self.confirm()).await?;
        }
        Ok(())
    }

    /// Waits briefly for all agreed writes so far, and returns whether there are any after `round`. Then a rule that has refused a
    /// write in that round must be asked again: the user may have got the right at another member.
    pub(super) async fn catches_up_from(&self, round: Round) -> bool {
        let confirmed = tokio::time::timeout(CATCH_UP_TIMEOUT, self.confirm()).await;
        matches!(confirmed, Ok(Ok(applied)) if applied > round)
    }

    /// Returns the newest view of the records of this type. It includes everything that the client has seen, except for
    /// eventually consistent records: there, this member may lack writes that the client has seen at another one.
    pub(super) async fn reader_of(&self, client: &Client, vtable: &RecordVtable) -> Result<Reader, ServerError> {
        if vtable.eventual {
            // In a box, so that the future of an agreed get stays small.
            Box::pin(self.gate.eventual(&client.access)?.confirmed(vtable, self.confirm())).await
        } else {
            self.reader_since(&client.access, client.seen).await
        }
    }

    /// Returns a view that includes everything that the client has seen.
    pub(super) async fn reader_since(&self, access: &Access, seen: Round) -> Result<Reader, ServerError> {
        let view = self.gate.agreed(access)?;
        if view.applied() >= seen {
            return Ok(view);
        }
        drop(view);
        let mut applied = self.replica.follow();
        let caught_up = applied.wait_for(|applied| *applied >= seen);
        // The result holds a lock, so it must not outlive this line.
        let is_caught_up = matches!(tokio::time::timeout(CATCH_UP_TIMEOUT, caught_up).await, Ok(Ok(_)));
        if is_caught_up { Ok(self.gate.agreed(access)?) } else { Err(ServerError::Behind) }
    }

    /// Refuses a value in JSON whose keys are forged, or of which the program of this member would lose a part. A client that
    /// the rules limit is not trusted with computed keys either: it could evade a unique index.
    pub(super) fn unread(&self, access: &Access, write: &Write) -> Option<Refusal> {
        let (Write::Put { record, value } | Write::Insert { record, value }) = write else { return None };
        let vtable = self.catalog.record(*record)?;
        if !access.is_unlimited()
            && let Err(reason) = vtable.check_computed_keys(value)
        {
            return Some(Refusal::undecodable(*record, reason));
        }
        let reason = vtable.check_foreign(vtable.plain(value)).err()?;
        Some(Refusal::undecodable(*record, format!("update the nodes first, which do not read it whole: {reason}")))
    }
}

/// Answers a request with the reply of its type. Each kind has a future of its own. Otherwise a get would allocate and move as much as
/// the largest request.
pub(super) fn respond<'r, R: Rpc, F: Future<Output = Result<R::Reply, ServerError>> + 'r>(
    reply: Reply,
    request: R,
    answer: impl FnOnce(R) -> F,
) -> LocalBoxFuture<'r, ()> {
    Box::pin(answer(request).map(|answer| send(reply, answer)))
}

/// Answers a request of any type.
pub(super) fn send_error(reply: Reply, error: ServerError) {
    send::<()>(reply, Err(error));
}

fn send<T: Serialize>(reply: Reply, answer: Result<T, ServerError>) {
    match codec::encode(&answer) {
        Ok(bytes) => reply.send(bytes.into()),
        Err(error) => tracing::warn!(%error, "an answer to a client cannot be encoded"),
    }
}

pub(super) fn stopping_error() -> ServerError {
    ServerError::Elsewhere { reason: "the member is stopping".into() }
}
