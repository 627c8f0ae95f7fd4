//! Runs the reads and writes of clients' transactions. At the end, the client gets the notes of everything that was
//! read.

use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::Notify;

use super::client::Client;
use super::lease::{Lease, Leases};
use super::older_clients::complete;
use super::parts::ClientServerParts;
use super::transaction_run::TransactionRun;
use super::upgrading::{convert_answer, convert_selected};
use super::vtables::{record_vtable, vtable};
use crate::cluster::client_message::{
    DependOnType, Noted, PAGE_BYTES, ServerError, StepGet, StepPage, StepResult, StepWrites,
};
use crate::command::{Refusal, Transaction, Write, entry_bytes_max};
use crate::read::Part;
use crate::rights::{Completion, GuardedTransaction};
use crate::schema::{After, RecordId};
use crate::tasks::time::{self, Instant};

/// How much a read takes in an entry, in addition to its key.
const READ_BYTES: usize = 24;
/// Each step repeats all notes so far, so with more reads a further round trip is cheaper.
const NOTED_READS_MAX: usize = 48;
/// How long a step waits for the one that creates its lease.
const LEASE_WAIT: Duration = Duration::from_millis(100);

pub(super) struct Transactions {
    parts: Rc<ClientServerParts>,
    leases: Rc<RefCell<Leases>>,
    lease_created: Notify,
}

impl Transactions {
    pub(super) fn new(parts: &Rc<ClientServerParts>, leases: &Rc<RefCell<Leases>>) -> Self {
        Transactions { parts: Rc::clone(parts), leases: Rc::clone(leases), lease_created: Notify::new() }
    }

    /// A client sends its first reads together, and any of them can overtake the one that creates the lease.
    async fn wait_for_lease(&self, client: &Client, id: u64) {
        let deadline = time::now() + LEASE_WAIT;
        while !self.leases.borrow().contains(client.peer, id) && time::now() < deadline {
            let _ = time::timeout_at(deadline, self.lease_created.notified()).await;
        }
    }

    /// Applies the writes to the transaction, then takes the step.
    async fn step<T>(
        &self,
        client: &Client,
        writes: StepWrites,
        step: impl FnOnce(&mut TransactionRun) -> Result<T, ServerError>,
    ) -> Result<StepResult<T>, ServerError> {
        let StepWrites { lease, first, bytes } = writes;
        let transaction = Transaction::decode(bytes).map_err(|error| ServerError::malformed(error.to_string()))?;
        if !lease.new && first == 0 {
            self.wait_for_lease(client, lease.id).await;
        }
        // The client sees what its closure reads, also if its login has ended.
        if lease.new && !client.access.is_unlimited() && !self.parts.reads.freshness().is_fresh() {
            Box::pin(self.parts.confirm()).await?;
        }
        let is_current = self.parts.reads.freshness().is_alone();
        let newest = if lease.new { Some(self.parts.reader_since(&client.access, client.seen).await?) } else { None };
        let mut leases = self.leases.borrow_mut();
        let make = || {
            self.lease_created.notify_waiters();
            let view = newest.expect("only a new lease is created");
            Lease::TransactionRun(Box::new(TransactionRun::new(GuardedTransaction::new(view), is_current)))
        };
        let Lease::TransactionRun(run) = leases.find(Instant::now(), client.peer, client.access.user(), lease, make)?
        else {
            return Err(ServerError::malformed("the lease belongs to a read snapshot"));
        };
        run.open_transaction.set_access(&client.access)?;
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
            let forbidden = run.open_transaction.forbidden_in_cascade(&self.parts.write_rules, write)?;
            if let Some(refusal) = forbidden
                .map(|record| Refusal::NotAllowed { record })
                .or_else(|| self.parts.unread(&client.access, write))
            {
                run.refusals.push(Some(refusal));
                continue;
            }
            let write = match complete(&self.parts, client, &mut run.open_transaction, write)? {
                Completion::NotNeeded => write.clone(),
                Completion::Complete(complete) => complete,
                Completion::Refused(refusal) => {
                    run.refusals.push(Some(refusal));
                    continue;
                }
            };
            if let Some(refusal) = Refusal::of_check(&write, &self.parts.catalog) {
                // The message may quote a stored field that an older client lacks, so the rules come first.
                let vtable = record_vtable(&self.parts.catalog, write.record())?;
                let forbidden = run.open_transaction.forbidden(&self.parts.write_rules, vtable, &write)?;
                run.refusals.push(Some(forbidden.map_or(refusal, |record| Refusal::NotAllowed { record })));
                continue;
            }
            let written = run.open_transaction.write(&self.parts.write_rules, &self.parts.catalog, &write)?;
            run.blocked_by_expired |= written.as_ref().is_err_and(|refused| refused.blocked_by_expired);
            run.refusals.push(written.err().map(|refused| refused.refusal));
        }
        let refusals = run.refusals.get(first..).unwrap_or_default().to_vec();
        let blocked_by_expired = run.blocked_by_expired;
        Ok(StepResult { refusals, blocked_by_expired, is_current: run.is_current, result: step(run)? })
    }

    /// Takes a step after which the client may commit without concluding.
    async fn noted<T>(
        &self,
        client: &Client,
        writes: StepWrites,
        step: impl FnOnce(&mut TransactionRun) -> Result<T, ServerError>,
    ) -> Result<StepResult<Noted<T>>, ServerError> {
        self.step(client, writes, |run| {
            let found = step(run)?;
            let has_few_reads = run.open_transaction.visible_read_count() <= NOTED_READS_MAX;
            let notes = (has_few_reads && client.writes_unchanged()).then(|| run.notes());
            Ok(Noted { found, notes })
        })
        .await
    }

    /// Ends before a key that causes an error, since the keys may belong to different calls.
    pub(super) async fn get(
        &self,
        client: &Client,
        StepGet { writes, keys }: StepGet,
    ) -> Result<StepResult<Noted<Vec<Option<Bytes>>>>, ServerError> {
        self.noted(client, writes, |run| {
            let mut values = Vec::new();
            let mut bytes = 0;
            for (record, key) in &keys {
                let value = match self.get_one(client, run, *record, key) {
                    Ok(value) => value,
                    Err(error) if values.is_empty() => return Err(error),
                    Err(_) => break,
                };

                bytes += READ_BYTES + value.as_ref().map_or(0, Bytes::len);
                values.push(value);
                if bytes >= PAGE_BYTES {
                    break;
                }
            }
            Ok(values)
        })
        .await
    }

    fn get_one(
        &self,
        client: &Client,
        run: &mut TransactionRun,
        record: RecordId,
        key: &[u8],
    ) -> Result<Option<Bytes>, ServerError> {
        let vtable = record_vtable(&self.parts.catalog, record)?;
        run.add_bytes(READ_BYTES + key.len(), entry_bytes_max(self.parts.record_bytes_max))?;
        let mut value = run.open_transaction.get(record, vtable, key)?;
        convert_answer(run.open_transaction.versions(), client, (record, vtable), &mut value)?;
        Ok(value)
    }

    pub(super) async fn page(
        &self,
        client: &Client,
        StepPage { writes, plan }: StepPage,
    ) -> Result<StepResult<Noted<Part<Bytes>>>, ServerError> {
        self.noted(client, writes, |run| {
            let vtable = vtable(&self.parts.catalog, run.open_transaction.versions(), &plan, client)?;
            let (mut rows, next) = run.open_transaction.page(&plan, vtable)?;
            convert_selected(run.open_transaction.versions(), client, (&plan, vtable), &mut rows)?;

            let (index_key, key) = next.as_ref().map(After::keys).unwrap_or_default();
            let range_bytes = READ_BYTES + index_key.len() + key.len();
            run.add_bytes(range_bytes, entry_bytes_max(self.parts.record_bytes_max))?;
            Ok(Part { rows, next })
        })
        .await
    }

    pub(super) async fn depend_on_type(
        &self,
        client: &Client,
        DependOnType { writes, record }: DependOnType,
    ) -> Result<StepResult<()>, ServerError> {
        record_vtable(&self.parts.catalog, record)?;
        self.step(client, writes, |run| Ok(run.open_transaction.depend_on_whole_type(record)?)).await
    }

    pub(super) async fn conclude(&self, client: &Client, writes: StepWrites) -> Result<StepResult<Bytes>, ServerError> {
        let id = writes.lease.id;
        let concluded = self.step(client, writes, |run| Ok(run.notes())).await?;
        self.leases.borrow_mut().take(client.peer, id);
        Ok(concluded)
    }
}
