//! Serves the requests of tools.
//!
//! Invariants:
//! - A client that the rules limit gets nothing about the schema or the nodes.
//! - Only an admin changes the members, takes a backup, or makes this node check its store.

use std::rc::Rc;
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use futures::future::{LocalBoxFuture, TryFutureExt as _, ready};

use super::backup::BackupSender;
use super::client::Client;
use super::managed_node::ManagedNode;
use super::parts::{ClientServerParts, respond, send_error, stopping_error};
use super::read::Reads;
use super::undo::{list_removals, undo};
use super::vtables::record_vtable;
use crate::cluster::Round;
use crate::cluster::client_message::{AskType, Example, PAGE_BYTES, ServerError};
use crate::cluster::tool_message::{AdminRequest, BeginBackup, Description, ToolRequest};
use crate::error::{Error, Result};
use crate::machine::verify_while;
use crate::network::Reply;
use crate::schema::{Question, RecordId, RecordVtable};
use crate::tasks;

pub(super) struct Tools {
    parts: Rc<ClientServerParts>,
    reads: Rc<Reads>,
    pub(super) backup: BackupSender,
}

impl Tools {
    pub(super) fn new(parts: &Rc<ClientServerParts>, reads: &Rc<Reads>) -> Self {
        Tools { parts: Rc::clone(parts), reads: Rc::clone(reads), backup: BackupSender::default() }
    }

    pub(super) async fn answer_tool(&self, client: &Client, request: ToolRequest, reply: Reply) {
        if let Err(error) = check_unlimited(client) {
            return send_error(reply, error);
        }
        match request {
            ToolRequest::Describe(it) => respond(reply, it, |_| ready(Ok(self.describe()))).await,
            ToolRequest::HasCheck(it) => {
                let vtable = record_vtable(&self.parts.catalog, it.record);
                respond(reply, it, |_| ready(vtable.map(|vtable| vtable.check.is_some()))).await;
            }
            ToolRequest::Report(_) | ToolRequest::HasSynced(_) => self.answer_node(request, reply).await,
            ToolRequest::PauseWrites(_) => reply.refuse("only a node may send this request"),
            ToolRequest::Admin(request) => match client.permission.check_admin().and_then(|()| self.node()) {
                Ok(node) => self.answer_admin(client, &*node, request, reply).await,
                Err(error) => send_error(reply, error),
            },
        }
    }

    pub(super) async fn answer_node(&self, request: ToolRequest, reply: Reply) {
        let gate = &self.parts.gate;
        match request {
            ToolRequest::Report(it) => respond(reply, it, async |_| Ok(self.node()?.health()?)).await,
            ToolRequest::HasSynced(it) => respond(reply, it, |_| ready(Ok(gate.first_sync().is_complete()))).await,
            ToolRequest::PauseWrites(it) => {
                respond(reply, it, async |it| Ok(gate.pause_writes(it.id, it.seconds).await?)).await;
            }
            _ => reply.refuse("only a tool may send this request"),
        }
    }

    fn answer_admin<'r>(
        &'r self,
        client: &'r Client,
        node: &'r dyn ManagedNode,
        request: AdminRequest,
        reply: Reply,
    ) -> LocalBoxFuture<'r, ()> {
        let admin = client.peer;
        match request {
            AdminRequest::CreateInvite(it) => respond(reply, it, |it| async move {
                tracing::info!(%admin, role = %it.role, "an admin creates an invite");
                let invite = node.invite(it.role, it.shared_for_s.map(Duration::from_secs)).await;
                invite.map(|invite| invite.to_string()).map_err(admin_error)
            }),
            AdminRequest::Revoke(it) => respond(reply, it, |it| node.revoke(it.invite).map_err(admin_error)),
            AdminRequest::RemoveMember(it) => {
                tracing::info!(%admin, member = %it.member, "an admin removes a member");
                respond(reply, it, |it| node.remove_member(it.member).map_err(admin_error))
            }
            AdminRequest::MoveLeader(it) => {
                tracing::info!(%admin, to = %it.to, "an admin moves the leadership");
                respond(reply, it, |it| node.move_leader(it.to).map_err(admin_error))
            }
            AdminRequest::Verify(it) => respond(reply, it, |_| self.verify(client, node)),
            AdminRequest::BeginBackup(it) => respond(reply, it, |it| self.begin_backup(client, node, it)),
            AdminRequest::BackupChunk(it) => respond(reply, it, |_| self.backup.next_chunk(admin)),
            AdminRequest::Upgrade(it) => {
                tracing::info!(%admin, finishes = it.finishes, "an admin checks a schema upgrade");
                respond(reply, it, |it| node.upgrade(it.finishes).map_err(|error| self.upgrade_error(error)))
            }
            AdminRequest::UpgradePlan(it) => respond(reply, it, |_| node.planned_changes().map_err(admin_error)),
            AdminRequest::ForgetHistory(it) => {
                tracing::info!(%admin, "an admin makes the cluster forget its history");
                respond(reply, it, |_| node.forget_history().map_err(admin_error))
            }
            AdminRequest::ListRemovals(it) => respond(reply, it, |it| list_removals(&self.parts, client, it)),
            AdminRequest::UndoRemoval(it) => respond(reply, it, |it| undo(&self.parts, client, it)),
        }
    }

    fn node(&self) -> Result<Arc<dyn ManagedNode>, ServerError> {
        self.parts.node.get().and_then(Weak::upgrade).ok_or_else(stopping_error)
    }

    async fn begin_backup(
        &self,
        client: &Client,
        node: &dyn ManagedNode,
        request: BeginBackup,
    ) -> Result<Round, ServerError> {
        self.parts.gate.first_sync().wait_briefly().await?;
        let (round, write) = node.begin_backup(request.has_chosen_encryption).await.map_err(admin_error)?;
        self.backup.begin(client.peer, write, node.backup_spool())?;
        Ok(round)
    }

    /// A tool prints the plan after records that prevent the switch. A failed rehearsal is among those.
    fn upgrade_error(&self, error: Error) -> ServerError {
        let versions = self.parts.replica.versions();
        let violations = versions.preparation().and_then(|preparation| preparation.violations.first());
        match (error, violations) {
            (Error::MigrationFailed { .. }, Some(violations)) => violations.to_error().into(),
            (error @ Error::ConversionStuck { .. }, _) => error.into(),
            (error, _) => admin_error(error),
        }
    }

    fn describe(&self) -> Description {
        // A retired type keeps its records until all members have retired it.
        let ClientServerParts { catalog, replica, .. } = &*self.parts;
        let is_in_use =
            |id| replica.versions().active(id).is_some() || catalog.record(id).is_some_and(|known| !known.retired);
        Description {
            descriptor: catalog.descriptor().only_active(|name| is_in_use(RecordId::named(name)).then_some(u8::MAX)),
            eventual: catalog.records().filter(|(_, known)| known.eventual).map(|(id, _)| id).collect(),
        }
    }

    pub(super) fn example(&self, client: &Client, request: Example) -> Result<Option<Bytes>, ServerError> {
        check_unlimited(client)?;
        Ok(record_vtable(&self.parts.catalog, request.record)?.example(request.version))
    }

    pub(super) async fn ask_type(
        &self,
        client: &Client,
        request: AskType,
    ) -> Result<Vec<Result<Bytes, String>>, ServerError> {
        let AskType { record, question, values } = request;
        check_unlimited(client)?;
        client.permission.check_write()?;
        let vtable = record_vtable(&self.parts.catalog, record)?;

        // A large value can take seconds. If this thread answered no greeting meanwhile, all clients would leave the member.
        Ok(tasks::spawn_blocking(move || page_of_answers(vtable, question, &values)).await?)
    }

    async fn verify(&self, client: &Client, node: &dyn ManagedNode) -> Result<Option<String>, ServerError> {
        self.parts.gate.first_sync().wait_briefly().await?;
        // The cache may still have the intact rows.
        if let Some(damage) = node.damaged_rows() {
            return Ok(Some(damage));
        }

        let _turn = self.reads.long_reads.take(&client.access).await;
        let mut stores = vec![(self.parts.gate.agreed(&client.access)?.into_unlimited()?, self.parts.catalog.clone())];
        if let Some(catalog) = self.parts.gate.eventual_catalog() {
            stores.push((self.parts.gate.eventual(&client.access)?.into_unlimited()?, catalog.clone()));
        }
        // A shutdown drops this task, and then waits for the stores.
        let (_caller, is_awaited) = tasks::caller();
        let damage = move || stores.iter().find_map(|(view, catalog)| verify_while(view, catalog, &is_awaited).err());
        Ok(tasks::spawn_blocking(damage).await?.map(|damage| damage.to_string()))
    }
}

fn check_unlimited(client: &Client) -> Result<(), ServerError> {
    if client.access.is_unlimited() {
        return Ok(());
    }
    let reason = "the rules of the cluster limit this client: connect with an invite for an admin";
    Err(ServerError::NotAuthorized { reason: reason.into() })
}

/// Answers for the first values, at least one. The client asks again for the others.
fn page_of_answers(vtable: &RecordVtable, question: Question, values: &[Bytes]) -> Vec<Result<Bytes, String>> {
    let mut answers = Vec::new();
    let mut bytes = 0;
    for value in values {
        let answer = vtable.answer(question, value);
        bytes += size_of_val(&answer) + answer.as_ref().map_or_else(String::len, Bytes::len);
        answers.push(answer);
        if bytes >= PAGE_BYTES {
            break;
        }
    }
    answers
}

fn admin_error(error: Error) -> ServerError {
    match error {
        Error::InvalidCall { reason, .. } => ServerError::Failed { reason },
        Error::MigrationFailed { .. } => ServerError::Failed { reason: error.to_string() },
        error if error.may_have_happened() => ServerError::OutcomeUnknown,
        error => error.into(),
    }
}
