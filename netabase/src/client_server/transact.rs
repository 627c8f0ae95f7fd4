//! Runs the reads and writes of clients' transactions. At the end, the client gets the notes of everything that was
//! read.

use bytes::Bytes;

use super::access::Client;
use super::lease::Lease;
use super::limited::ReadingRules;
use super::serve::ClientRequestHandler;
use super::transaction_run::{TransactionRun, Writes};
use super::unseen_fields::Completion;
use super::upgrading::{convert_answer, convert_selected};
use super::vtables::{record_vtable, vtable};
use crate::batch_size::batch_size;
use crate::cluster::client_message::{PAGE_BYTES, Page, ServerError, StepResult};
use crate::command::{Refusal, Transaction, Write, entry_bytes_max};
use crate::machine::{Extent, OpenTransaction};
use crate::schema::{Plan, RecordId};
use crate::storage::PAGE_ROWS;
use crate::tasks::time::Instant;

/// How much a read takes in an entry, in addition to its key.
const READ_BYTES: usize = 24;

impl ClientRequestHandler {
    /// Applies the writes to the transaction, then takes the step.
    async fn step<T>(
        &self,
        client: &Client,
        writes: Writes,
        step: impl FnOnce(&ClientRequestHandler, &mut TransactionRun) -> Result<T, ServerError>,
    ) -> Result<StepResult<T>, ServerError> {
        let Writes { seen, lease, first, bytes } = writes;
        let transaction = Transaction::decode(bytes).map_err(|error| ServerError::malformed(error.to_string()))?;
        let newest = if lease.new { Some(self.view_since(seen).await?) } else { None };
        let mut leases = self.leases.borrow_mut();
        let make = || {
            let view = newest.unwrap_or_else(|| self.parts.views.view());
            Lease::TransactionRun(Box::new(TransactionRun::new(OpenTransaction::new(view))))
        };
        let Lease::TransactionRun(run) = leases.find(Instant::now(), client.peer, lease, make)? else {
            return Err(ServerError::malformed("the lease belongs to a read snapshot"));
        };
        let first = first as usize;
        // If the answer to a step was lost, the client sends the same writes again.
        let Some(known) = run.refusals.len().checked_sub(first) else {
            return Err(ServerError::malformed("writes of a transaction are missing"));
        };
        for write in transaction.writes.iter().skip(known) {
            if matches!(write, Write::Clear { .. }) {
                return Err(ServerError::malformed("clients may not send this write"));
            }
            run.add_bytes(write.payload_bytes(), entry_bytes_max(self.parts.record_bytes_max))?;
            // The notes of the transaction would reveal the keys of those records. They would also reveal what a write rule
            // reads, so such a rule runs only when the transaction is submitted.
            let forbidden = client.access.forbidden_in_cascade(
                &mut run.open_transaction,
                &self.write_rules,
                write,
                ReadingRules::Skip,
            )?;
            if let Some(refusal) =
                forbidden.map(|record| Refusal::NotAllowed { record }).or_else(|| self.unread(&client.access, write))
            {
                run.refusals.push(Some(refusal));
                continue;
            }
            let write = match self.complete(client, &mut run.open_transaction, write)? {
                Completion::NotNeeded => write.clone(),
                Completion::Complete(complete) => complete,
                Completion::Refused(refusal) => {
                    run.refusals.push(Some(refusal));
                    continue;
                }
            };
            let written = run.open_transaction.write(&self.write_rules, &self.parts.catalog, &write)?;
            run.blocked_by_expired |= written.as_ref().is_err_and(|refused| refused.blocked_by_expired);
            run.refusals.push(written.err().map(|refused| refused.refusal));
        }
        let refusals = run.refusals.get(first..).unwrap_or_default().iter();
        let refusals =
            refusals.map(|refusal| refusal.clone().map(|it| it.for_level(client.level, &self.parts.catalog))).collect();
        let blocked_by_expired = run.blocked_by_expired;
        Ok(StepResult { refusals, blocked_by_expired, result: step(self, run)? })
    }

    pub(super) async fn transact_get(
        &self,
        client: &Client,
        writes: Writes,
        record: RecordId,
        key: Bytes,
    ) -> Result<StepResult<Option<Bytes>>, ServerError> {
        let vtable = record_vtable(&self.parts.catalog, record)?;
        self.step(client, writes, |handler, run| {
            run.add_bytes(READ_BYTES + key.len(), entry_bytes_max(handler.parts.record_bytes_max))?;
            let mut value = run.open_transaction.get(record, vtable, &key)?;
            value.take_if(|value| !client.access.may_read(record, value));
            convert_answer(run.open_transaction.rows(), client, (record, vtable), &mut value)?;
            Ok(value)
        })
        .await
    }

    pub(super) async fn transact_page(
        &self,
        client: &Client,
        writes: Writes,
        plan: Plan,
    ) -> Result<StepResult<Page>, ServerError> {
        self.step(client, writes, |handler, run| {
            let vtable = vtable(&handler.parts.catalog, run.open_transaction.rows(), &plan, client)?;
            let may_read = |record, _: &[u8], value: &[u8]| client.access.may_read(record, value);
            let extent =
                Extent { may_read: Some(&may_read), records_max: batch_size(PAGE_ROWS), bytes_max: PAGE_BYTES };
            // Each page notes the range from the last row of the previous page to its own last row. The last page also
            // notes the range after it.
            let (mut values, next) = run.open_transaction.page(&plan, vtable, extent)?;
            convert_selected(run.open_transaction.rows(), client, (&plan, vtable), &mut values)?;
            let range_bytes = READ_BYTES + next.as_ref().map_or(0, after_bytes);
            run.add_bytes(range_bytes, entry_bytes_max(handler.parts.record_bytes_max))?;
            Ok(Page { applied: 0, values, next })
        })
        .await
    }

    pub(super) async fn depend_on_type(
        &self,
        client: &Client,
        writes: Writes,
        record: RecordId,
    ) -> Result<StepResult<()>, ServerError> {
        record_vtable(&self.parts.catalog, record)?;
        self.step(client, writes, |_, run| Ok(run.open_transaction.depend_on_whole_type(record)?)).await
    }

    pub(super) async fn conclude(&self, client: &Client, writes: Writes) -> Result<StepResult<Bytes>, ServerError> {
        let id = writes.lease.id;
        let StepResult { refusals, blocked_by_expired, result: () } = self.step(client, writes, |_, _| Ok(())).await?;
        match self.leases.borrow_mut().take(client.peer, id) {
            Some(Lease::TransactionRun(run)) => {
                let notes = Transaction { reads: run.open_transaction.into_visible_reads(), ..Transaction::default() };
                Ok(StepResult { refusals, blocked_by_expired, result: notes.to_bytes() })
            }
            _ => Err(ServerError::NoLease),
        }
    }
}

fn after_bytes(after: &crate::schema::After) -> usize {
    match after {
        crate::schema::After::Key(key) => key.len(),
        crate::schema::After::Row { index_key, key } => index_key.len() + key.len(),
    }
}
