//! Lists removals for an admin, and makes the writes of their undo (`machine::undo`). The member does this, since a tool has no Rust
//! types. It continues if the tool ends.

use std::sync::Arc;

use futures::future::try_join_all;

use super::client::Client;
use super::parts::ClientServerParts;
use super::vtables::record_vtable;
use crate::cluster::client_message::ServerError;
use crate::cluster::tool_message::{ListRemovals, RemovedRecords, UndoRemoval};
use crate::command::Action;
use crate::error::{Error, Result};
use crate::eventual::Basis;
use crate::machine::{RemovalRounds, Removals, Undo, UndoBatch, UndoReport};
use crate::rights::Access;
use crate::storage::View;
use crate::tasks;

/// How often in a row other writes may overtake a batch. Each of them usually takes its record out of the undo.
const CONFLICTS_MAX: u32 = 256;

pub(super) async fn list_removals(
    parts: &ClientServerParts,
    client: &Client,
    ListRemovals { removed, limit }: ListRemovals,
) -> Result<Vec<RemovalRounds>, ServerError> {
    let records = Records::latest(parts, client, &removed).await?;
    records.with_removals(removed, move |removals| Ok(removals.list(limit as usize))).await.map_err(server_error)
}

pub(super) async fn undo(
    parts: &ClientServerParts,
    client: &Client,
    request: UndoRemoval,
) -> Result<UndoReport, ServerError> {
    if !request.is_plan {
        tracing::info!(admin = %client.peer, rounds = ?request.rounds, "an admin undoes a removal");
    }
    Records::latest(parts, client, &request.removed).await?.undo(request).await.map_err(server_error)
}

/// The agreed or the eventually consistent records of this member.
struct Records<'r> {
    parts: &'r ClientServerParts,
    access: &'r Access,
    are_eventual: bool,
}

impl<'r> Records<'r> {
    async fn latest(
        parts: &'r ClientServerParts,
        client: &'r Client,
        removed: &RemovedRecords,
    ) -> Result<Self, ServerError> {
        let are_eventual = record_vtable(&parts.catalog, removed.record)?.eventual;
        if !are_eventual {
            parts.confirm().await?;
        }
        Ok(Records { parts, access: &client.access, are_eventual })
    }

    fn view(&self) -> Result<View> {
        let gate = &self.parts.gate;
        if self.are_eventual { gate.eventual(self.access)? } else { gate.agreed(self.access)? }.into_unlimited()
    }

    async fn with_removals<T: Send + 'static>(
        &self,
        RemovedRecords { record, key }: RemovedRecords,
        work: impl FnOnce(Removals) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let view = self.view()?;
        let catalog = self.parts.catalog.clone();
        // A shutdown drops this task, and then waits for the stores.
        let (_caller, is_awaited) = tasks::caller();
        tasks::spawn_blocking(move || work(Removals::find(view, &catalog, record, key, &is_awaited)?)).await?
    }

    async fn undo(&self, UndoRemoval { removed, rounds, accepts_part, is_plan }: UndoRemoval) -> Result<UndoReport> {
        let bytes_max = self.parts.record_bytes_max;
        let undo = self.with_removals(removed, move |removals| removals.undo(rounds, accepts_part, bytes_max)).await?;
        if is_plan {
            let view = self.view()?;
            return tasks::spawn_blocking(move || undo.plan(view)).await?;
        }
        self.write_batches(undo).await
    }

    async fn write_batches(&self, mut undo: Undo) -> Result<UndoReport> {
        let mut conflicts = 0;
        while !undo.is_done() {
            let view = self.view()?;
            let mut batch;
            (batch, undo) = tasks::spawn_blocking(move || undo.next_batch(view).map(|batch| (batch, undo))).await??;

            match self.commit(&mut batch).await {
                Ok(round) => {
                    undo.on_commit(batch, round);
                    conflicts = 0;
                }
                Err(
                    Error::Conflict
                    | Error::AlreadyExists { .. }
                    | Error::UniqueViolation { .. }
                    | Error::MissingReference { .. }
                    | Error::SchemaMismatch { .. },
                ) if conflicts < CONFLICTS_MAX => conflicts += 1,
                Err(error) => return Err(error),
            }
        }
        tasks::spawn_blocking(move || undo.report()).await
    }

    /// Returns a round that has the writes.
    async fn commit(&self, batch: &mut UndoBatch) -> Result<u64> {
        let transaction = std::mem::take(&mut batch.transaction);
        if self.are_eventual {
            let insert =
                |write| self.parts.gate.write_eventual(self.access, None, None, Basis::Import, write, async { false });
            let outcomes = try_join_all(transaction.writes.into_iter().map(insert)).await?;
            for (write, outcome) in outcomes.into_iter().enumerate() {
                if let Err(refusal) = outcome {
                    batch.on_refusal(write, refusal, &self.parts.catalog);
                }
            }
        } else if transaction.bytes() > Action::bytes_max(self.parts.record_bytes_max) {
            let reason = "a record and its key together exceed `Limits::record_bytes_max`: raise that limit".into();
            return Err(Error::TransactionTooLarge { reason });
        } else if !transaction.writes.is_empty() {
            let action = Action::Transact(Arc::new(transaction));
            return Ok(Arc::clone(&self.parts.submitter).submit(action).await?.round);
        }
        Ok(self.view()?.applied())
    }
}

fn server_error(error: Error) -> ServerError {
    match error {
        Error::InvalidCall { reason, .. } => ServerError::Failed { reason },
        error => super::write::write_error(error),
    }
}
