//! Serves the requests of tools.
//!
//! Invariants:
//! - A client that the rules limit gets only records that it may read, and nothing about the schema or the nodes.
//! - Only an admin changes the members, takes a backup, or makes this node check its store.

use std::rc::Rc;
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;

use super::backup::BackupSender;
use super::client::Client;
use super::managed_node::ManagedNode;
use super::parts::{ClientServerParts, send, stopping_error};
use super::read::Reads;
use super::undo::{list_removals, undo};
use super::upgrading::{convert_changes, convert_selected};
use super::vtables::record_vtable;
use crate::cluster::client_message::{PAGE_BYTES, ServerError, WatchedChange};
use crate::cluster::tool_message::{AdminRequest, Description, Entries, Health, StuckRecords, ToolRequest};
use crate::cluster::{BackupStatus, FullBackups, Round, Stall};
use crate::error::{Error, Result};
use crate::machine::verify_while;
use crate::network::{PeerConnection, Reply};
use crate::schema::{Plan, Question, RecordId, RecordVtable};
use crate::storage::ChangePosition;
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
        match request {
            ToolRequest::Entries { seen, plan } => send(reply, self.entries(client, seen, plan).await),
            _ if !client.access.is_unlimited() => {
                let reason = "the rules of the cluster limit this client: connect with an invite for an admin".into();
                send::<()>(reply, Err(ServerError::NotAuthorized { reason }));
            }
            ToolRequest::History { seen, record, key, limit } => {
                send(reply, self.history(client, seen, record, key, None, limit).await)
            }
            ToolRequest::HistoryBefore { seen, record, key, before, limit } => {
                send(reply, self.history(client, seen, record, key, Some(before), limit).await)
            }
            ToolRequest::HistoryStart { record } => send(reply, self.history_start(client, record).await),
            ToolRequest::Describe => send(reply, Ok(self.describe())),
            ToolRequest::Keys { record, values } => {
                send(reply, self.answers(client, record, Question::Key, values).await)
            }
            ToolRequest::Complete { record, values } => {
                send(reply, self.answers(client, record, Question::Complete, values).await)
            }
            ToolRequest::HasCheck { record } => {
                send(reply, record_vtable(&self.parts.catalog, record).map(|vtable| vtable.check.is_some()))
            }
            ToolRequest::Check { record, values } => {
                send(reply, self.answers(client, record, Question::Check, values).await)
            }
            ToolRequest::Example { record, version } => {
                send(reply, record_vtable(&self.parts.catalog, record).map(|vtable| vtable.example(version)))
            }
            ToolRequest::Health => send(reply, self.health()),
            ToolRequest::Stuck => send(reply, self.stuck()),
            ToolRequest::Connections => send(reply, self.connections()),
            ToolRequest::Stalls => self.send_stalls(reply),
            ToolRequest::RoundTrips => send(reply, Ok(self.parts.network.round_trips())),
            ToolRequest::LostFiles => send(reply, self.lost_files()),
            ToolRequest::FirstSync => send(reply, Ok(self.parts.gate.first_sync().is_complete())),
            ToolRequest::PauseWrites { .. } => reply.refuse("only a node may send this request"),
            ToolRequest::Backups => send(reply, self.full_backups()),
            ToolRequest::AllBackups => send(reply, self.scheduled_backups()),
            ToolRequest::Admin(request) => match client.permission.check_admin().and_then(|()| self.node()) {
                Ok(node) => self.answer_admin(client, &*node, request, reply).await,
                Err(error) => send::<()>(reply, Err(error)),
            },
        }
    }

    async fn answer_admin(&self, client: &Client, node: &dyn ManagedNode, request: AdminRequest, reply: Reply) {
        if matches!(request, AdminRequest::BeginBackup | AdminRequest::BeginChosenBackup | AdminRequest::Verify)
            && let Err(error) = self.parts.gate.first_sync().wait_briefly().await
        {
            return send::<()>(reply, Err(error.into()));
        }

        let admin = client.peer;
        match request {
            AdminRequest::Invite { role, shared_for_s } => {
                tracing::info!(%admin, %role, "an admin creates an invite");
                let invite = node.invite(role, shared_for_s.map(Duration::from_secs)).await;
                send(reply, invite.map(|invite| invite.to_string()).map_err(admin_error));
            }
            AdminRequest::Revoke { invite } => send(reply, node.revoke(invite).await.map_err(admin_error)),
            AdminRequest::Remove { member } => {
                tracing::info!(%admin, %member, "an admin removes a member");
                send(reply, node.remove_member(member).await.map_err(admin_error));
            }
            AdminRequest::MoveLeader { to } => {
                tracing::info!(%admin, %to, "an admin moves the leadership");
                send(reply, node.move_leader(to).await.map_err(admin_error));
            }
            AdminRequest::Verify => match node.damaged_rows() {
                // The cache may still have the intact rows.
                Some(damage) => send(reply, Ok(Some(damage))),
                None => send(reply, self.verify(client).await),
            },
            AdminRequest::BeginBackup | AdminRequest::BeginChosenBackup => {
                let begun = node.begin_backup(request == AdminRequest::BeginChosenBackup).await.map_err(admin_error);
                send(
                    reply,
                    begun.and_then(|(round, write)| {
                        self.backup.begin(admin, write, node.backup_spool()).map(|()| round)
                    }),
                );
            }
            AdminRequest::Upgrade { finishes } => {
                tracing::info!(%admin, finishes, "an admin checks a schema upgrade");
                send(reply, node.upgrade(finishes).await.map_err(|error| self.upgrade_error(error)));
            }
            AdminRequest::ForgetHistory => {
                tracing::info!(%admin, "an admin makes the cluster forget its history");
                send(reply, node.forget_history().await.map_err(admin_error));
            }
            AdminRequest::Removals { removed, limit } => {
                send(reply, list_removals(&self.parts, client, removed, limit).await)
            }
            AdminRequest::Undo(request) => send(reply, undo(&self.parts, client, request).await),
            AdminRequest::UpgradePlan => send(reply, node.planned_changes().await.map_err(admin_error)),
            AdminRequest::BackupChunk => send(reply, self.backup.next_chunk(admin).await),
        }
    }

    fn node(&self) -> Result<Arc<dyn ManagedNode>, ServerError> {
        self.parts.node.get().and_then(Weak::upgrade).ok_or_else(stopping_error)
    }

    pub(super) fn health(&self) -> Result<Health, ServerError> {
        Ok(self.node()?.health()?)
    }

    pub(super) fn stuck(&self) -> Result<Vec<StuckRecords>, ServerError> {
        Ok(self.node()?.stuck()?)
    }

    pub(super) fn connections(&self) -> Result<Vec<PeerConnection>, ServerError> {
        Ok(self.node()?.connections())
    }

    pub(super) fn scheduled_backups(&self) -> Result<Vec<BackupStatus>, ServerError> {
        Ok(Vec::from_iter(self.node()?.scheduled_backups()))
    }

    pub(super) fn full_backups(&self) -> Result<Vec<FullBackups>, ServerError> {
        Ok(self.scheduled_backups()?.into_iter().map(FullBackups::from).collect())
    }

    pub(super) fn lost_files(&self) -> Result<Vec<String>, ServerError> {
        Ok(self.node()?.lost_files())
    }

    pub(super) fn send_stalls(&self, reply: Reply) {
        let mut stalls: Vec<Stall> = self.parts.local_status.borrow().stalls.to_vec();
        stalls.retain(|stall| stall.is_known_at(reply.level()));
        send(reply, Ok(stalls));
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

    async fn answers(
        &self,
        client: &Client,
        record: RecordId,
        question: Question,
        values: Vec<Bytes>,
    ) -> Result<Vec<Result<Bytes, String>>, ServerError> {
        client.permission.check_write()?;
        let vtable = record_vtable(&self.parts.catalog, record)?;

        // A large value can take seconds. If this thread answered no greeting meanwhile, all clients would leave the member.
        Ok(tasks::spawn_blocking(move || page_of_answers(vtable, question, &values)).await?)
    }

    async fn entries(&self, client: &Client, seen: Round, plan: Plan) -> Result<Entries, ServerError> {
        let vtable = record_vtable(&self.parts.catalog, plan.record)?;
        let (applied, (mut rows, next)) =
            self.reads.read_plan(client, seen, plan.clone(), |view, plan, vtable| view.rows(plan, vtable, &[])).await?;
        convert_selected(
            self.parts.reader_of(&client.access, vtable, 0).await?.versions(),
            client,
            (&plan, vtable),
            rows.iter_mut().map(|row| &mut row.value),
        )?;
        Ok(Entries {
            applied,
            rows: rows.into_iter().map(|row| (row.place(), row.value)).collect(),
            has_more: next.is_some(),
        })
    }

    async fn history(
        &self,
        client: &Client,
        seen: Round,
        record: RecordId,
        key: Option<Bytes>,
        before: Option<ChangePosition>,
        limit: u32,
    ) -> Result<Vec<WatchedChange>, ServerError> {
        let _turn = self.reads.long_reads.take(&client.access).await;
        let vtable = record_vtable(&self.parts.catalog, record)?;
        let view = self.parts.reader_of(&client.access, vtable, seen).await?.into_unlimited()?;
        let changes =
            tasks::spawn_blocking(move || view.history(record, key.as_deref(), before, limit as usize)).await??;
        let changes = changes.into_iter().map(|(place, change)| WatchedChange {
            place,
            round: place.round,
            key: change.key,
            before: change.before,
            after: change.after,
        });
        let mut changes = changes.collect();
        convert_changes(
            self.parts.reader_of(&client.access, vtable, 0).await?.versions(),
            client,
            (&Plan::all(record), vtable),
            &mut changes,
        )?;
        Ok(changes)
    }

    async fn history_start(&self, client: &Client, record: RecordId) -> Result<Round, ServerError> {
        let vtable = record_vtable(&self.parts.catalog, record)?;
        Ok(self.parts.reader_of(&client.access, vtable, 0).await?.into_unlimited()?.oldest_change_of(record)?)
    }

    async fn verify(&self, client: &Client) -> Result<Option<String>, ServerError> {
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
