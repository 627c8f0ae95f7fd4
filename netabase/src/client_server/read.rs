//! Reads for clients, from the newest view or from a leased one.

use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;

use bytes::Bytes;
use futures::FutureExt;
use futures::future::{LocalBoxFuture, ready};
use serde::Serialize;

use super::client::Client;
use super::greeting::Clients;
use super::lease::{Lease, Leases};
use super::parts::{ClientServerParts, send, send_later};
use super::upgrading::{convert_answer, convert_selected, hide_stamp};
use super::vtables::{record_vtable, vtable};
use super::watch::Watches;
use crate::cluster::Round;
use crate::cluster::client_message::{
    Count, Hash, LeaseRef, PAGE_BYTES, Page, PageWithTargets, Read, RecordedCall, ServerError, Values,
};
use crate::command::{Call, RequestId};
use crate::error::Error;
use crate::eventual::{RecordVersion, TextField, TextRead};
use crate::network::Reply;
use crate::read::LoadPlan;
use crate::rights::{Reader, Turns, ValueForm};
use crate::schema::{IndexId, KeyForm, Plan, RecordId, RecordVtable, ValueVersion};
use crate::storage::{Group, PageKeys};
use crate::tasks::time::Instant;

/// How many counts and hashes run at a time. Each reads all rows of its kind.
const LONG_READS_MAX: usize = 2;

pub(super) struct Reads {
    parts: Rc<ClientServerParts>,
    clients: Rc<Clients>,
    leases: Rc<RefCell<Leases>>,
    watches: Rc<Watches>,
    pub(super) long_reads: Arc<Turns>,
}

impl Reads {
    pub(super) fn new(
        parts: &Rc<ClientServerParts>,
        clients: &Rc<Clients>,
        leases: &Rc<RefCell<Leases>>,
        watches: &Rc<Watches>,
    ) -> Self {
        Reads {
            parts: Rc::clone(parts),
            clients: Rc::clone(clients),
            leases: Rc::clone(leases),
            watches: Rc::clone(watches),
            long_reads: Turns::new(LONG_READS_MAX),
        }
    }

    pub(super) async fn answer(
        &self,
        client: &Client,
        seen: Round,
        linearizable: bool,
        view: Option<LeaseRef>,
        read: Read,
        reply: Reply,
    ) {
        if linearizable && let Err(error) = Box::pin(self.parts.confirm()).await {
            return send::<()>(reply, Err(error));
        }

        self.answer_confirmed(client, seen, view, read, reply).await;
    }

    /// Each kind has a future of its own, so that the one of a get is small.
    fn answer_confirmed<'r>(
        &'r self,
        client: &'r Client,
        seen: Round,
        view: Option<LeaseRef>,
        read: Read,
        reply: Reply,
    ) -> LocalBoxFuture<'r, ()> {
        match read {
            Read::Get { record, keys } => {
                self.send_counted(reply, self.get(client, seen, view, record, keys, ValueForm::Converted))
            }
            Read::GetAsWritten { record, keys } => {
                self.send_counted(reply, self.get(client, seen, view, record, keys, ValueForm::AsWritten))
            }
            Read::Page { plan } => self.send_counted(reply, self.page(client, seen, view, plan)),
            Read::Count { plan } => self.send_counted(reply, self.count(client, seen, plan)),
            Read::Keys { plan } => self.send_counted(reply, self.keys(client, seen, plan)),
            Read::Groups { plan, form } => self.send_counted(reply, self.groups(client, seen, plan, form)),
            Read::Removable { plan } => send_later(reply, self.read_plan(client, seen, plan, Reader::is_removable)),
            Read::Load { plan, links } => self.send_counted(reply, self.page_with_targets(client, seen, plan, links)),
            Read::Explain { plan } => send_later(reply, self.read_plan(client, seen, plan, Reader::explain)),
            Read::Totals { plan } => self.send_counted(reply, self.read_plan(client, seen, plan, Reader::totals)),
            Read::Version { record } => send_later(reply, ready(self.newest_version(record))),
            Read::LastNumber { record } => send_later(reply, self.last_number(client, seen, record)),
            Read::LaterFields { record, key } => send_later(reply, self.later_fields(client, seen, record, key)),
            Read::Text { field, last } => self.send_counted(reply, self.text(client, seen, field, last)),
            Read::Hash => self.send_counted(reply, self.hash(client, seen)),
            Read::Recorded { id } => self.send_counted(reply, self.recorded(client, seen, id, None)),
            Read::RecordedFor { id, call } => self.send_counted(reply, self.recorded(client, seen, id, Some(call))),
        }
    }

    /// Counts the read in the metrics before the client can have its answer.
    fn send_counted<'r, T: Serialize>(
        &'r self,
        reply: Reply,
        read: impl Future<Output = Result<T, ServerError>> + 'r,
    ) -> LocalBoxFuture<'r, ()> {
        let timer = self.parts.reads.timings().reads.start();
        send_later(reply, read.inspect(move |_| drop(timer)))
    }

    /// Returns the view from which to read records of this type.
    async fn view(
        &self,
        client: &Client,
        seen: Round,
        lease_ref: Option<LeaseRef>,
        vtable: &RecordVtable,
    ) -> Result<Reader, ServerError> {
        let Some(lease_ref) = lease_ref else { return self.parts.reader_of(&client.access, vtable, seen).await };
        let newest = if lease_ref.new { Some(self.parts.reader_of(&client.access, vtable, seen).await?) } else { None };
        let make = || Lease::View(newest.expect("only a new lease is created"));
        match self.leases.borrow_mut().find(Instant::now(), client.peer, client.access.user(), lease_ref, make)? {
            Lease::View(view) => Ok(view.with_access(&client.access)?),
            Lease::TransactionRun(_) => Err(ServerError::malformed("the lease belongs to a transaction")),
        }
    }

    async fn get(
        &self,
        client: &Client,
        seen: Round,
        lease_ref: Option<LeaseRef>,
        record: RecordId,
        keys: Vec<Bytes>,
        form: ValueForm,
    ) -> Result<Values, ServerError> {
        let vtable = record_vtable(&self.parts.catalog, record)?;
        let view = self.view(client, seen, lease_ref, vtable).await?;
        self.get_in(&view, client, record, &keys, form)
    }

    async fn text(
        &self,
        client: &Client,
        seen: Round,
        field: TextField,
        last: Option<RecordVersion>,
    ) -> Result<TextRead, ServerError> {
        let vtable = record_vtable(&self.parts.catalog, field.record)?;
        let view = self.view(client, seen, None, vtable).await?;
        if !vtable.eventual || view.get(field.record, vtable, &field.key, ValueForm::Converted)?.is_none() {
            return Ok(TextRead::NoRecord);
        }
        Ok(self.parts.gate.read_text(&client.access, field, last).await?)
    }

    async fn later_fields(
        &self,
        client: &Client,
        seen: Round,
        record: RecordId,
        key: Bytes,
    ) -> Result<Option<Bytes>, ServerError> {
        let vtable = record_vtable(&self.parts.catalog, record)?;
        let Some(version) = client.older_version(record, vtable)? else { return Ok(None) };

        let written = self.view(client, seen, None, vtable).await?.get(record, vtable, &key, ValueForm::AsWritten)?;
        let later = written.filter(|value| ValueVersion::of(value) > version);
        Ok(later.map(|value| value.slice_ref(vtable.plain(&value))))
    }

    /// Returns the values of as many keys as fit into a page.
    fn get_in(
        &self,
        view: &Reader,
        client: &Client,
        record: RecordId,
        keys: &[Bytes],
        form: ValueForm,
    ) -> Result<Values, ServerError> {
        let vtable = record_vtable(&self.parts.catalog, record)?;
        let older_version = client.older_version(record, vtable)?.filter(|_| vtable.eventual);
        let form = older_version.map_or(form, |_| ValueForm::AsWritten);
        let (mut values, mut bytes) = (Vec::new(), 0);
        for key in keys {
            let mut value = match view.get(record, vtable, key, form) {
                // The keys may belong to different callers, so only the first one of a request fails.
                Err(_) if !values.is_empty() => break,
                value => value?,
            };
            value.iter_mut().for_each(|value| hide_stamp(client, vtable, value));
            if let Some(version) = older_version {
                value = value.and_then(|written| self.clients.older.borrow_mut().convert(vtable, &written, version));
            }
            bytes += value.as_ref().map_or(1, |value| value.len());
            values.push(value);
            if bytes >= PAGE_BYTES {
                break;
            }
        }
        if form == ValueForm::Converted {
            convert_answer(view.versions(), client, (record, vtable), values.iter_mut().flatten())?;
        }
        Ok(Values { applied: applied(view, vtable), values })
    }

    async fn page(
        &self,
        client: &Client,
        seen: Round,
        lease_ref: Option<LeaseRef>,
        plan: Plan,
    ) -> Result<Page, ServerError> {
        let newest = record_vtable(&self.parts.catalog, plan.record)?;
        let view = self.view(client, seen, lease_ref, newest).await?;
        self.page_in(view, client, plan).await
    }

    async fn page_in(&self, mut view: Reader, client: &Client, plan: Plan) -> Result<Page, ServerError> {
        let vtable = vtable(&self.parts.catalog, view.versions(), &plan, client)?;
        let watches = if vtable.scope.is_some() { self.watches.of_client(client) } else { Vec::new() };
        let reader = client.clone();
        let read = move |view: &Reader| {
            let (rows, next) = view.page(&plan, vtable, &watches)?;
            let mut values: Vec<Bytes> = rows.into_iter().map(|row| row.value).collect();
            let converted = convert_selected(view.versions(), &reader, (&plan, vtable), &mut values);
            Ok(converted.map(|()| Page { applied: applied(view, vtable), values, next }))
        };

        match view.briefly(&read) {
            Some(page) => page?,
            None => view.patiently(self.long_reads.take(&client.access).await, read).await?,
        }
    }

    async fn page_with_targets(
        &self,
        client: &Client,
        seen: Round,
        plan: Plan,
        links: Vec<(IndexId, RecordId)>,
    ) -> Result<PageWithTargets, ServerError> {
        let newest = record_vtable(&self.parts.catalog, plan.record)?;
        if newest.eventual || links.len() > newest.indexes.len() {
            return Err(ServerError::malformed("the record type lacks these references"));
        }
        let view = self.parts.reader_of(&client.access, newest, seen).await?;
        let page = self.page_in(view.clone(), client, plan.clone()).await?;

        // The client gets the others itself, also those of an index that has another name here.
        let mut targets = Vec::new();
        let mut bytes = page.values.iter().map(Bytes::len).sum::<usize>();
        for (index, record) in links {
            let Ok(keys) = LoadPlan::keys_in(&plan, newest, index, &page.values) else { break };
            bytes += keys.iter().map(Vec::len).sum::<usize>();
            if page.next.is_some() || bytes >= PAGE_BYTES || record_vtable(&self.parts.catalog, record)?.eventual {
                break;
            }

            let keys: Vec<Bytes> = keys.into_iter().map(Bytes::from).collect();
            let values = self.get_in(&view, client, record, &keys, ValueForm::Converted)?.values;
            bytes += values.iter().flatten().map(Bytes::len).sum::<usize>();
            targets.push((record, keys, values));
        }
        Ok(PageWithTargets { page, targets })
    }

    async fn recorded(
        &self,
        client: &Client,
        seen: Round,
        id: RequestId,
        call: Option<Call>,
    ) -> Result<RecordedCall, ServerError> {
        let view = self.parts.reader_since(&client.access, seen).await?;
        let mut recorded = view.recorded(id)?.map(|recorded| recorded.for_call(call));
        if let Some(Err(refusal)) = recorded.as_mut().map(|recorded| &mut recorded.outcome) {
            *refusal = refusal.clone().for_level(client.level, &self.parts.catalog);
        }
        Ok(RecordedCall { applied: view.applied(), recorded })
    }

    async fn last_number(&self, client: &Client, seen: Round, record: RecordId) -> Result<u64, ServerError> {
        let view = self.parts.reader_since(&client.access, seen).await?;
        Ok(view.last_number(record)?)
    }

    fn newest_version(&self, record: RecordId) -> Result<u8, ServerError> {
        Ok(record_vtable(&self.parts.catalog, record)?.version)
    }

    async fn count(&self, client: &Client, seen: Round, plan: Plan) -> Result<Count, ServerError> {
        let (applied, count) = self.read_plan(client, seen, plan, Reader::count).await?;
        Ok(Count { applied, count })
    }

    async fn keys(&self, client: &Client, seen: Round, plan: Plan) -> Result<(Round, PageKeys), ServerError> {
        self.read_plan(client, seen, plan, |view, plan, vtable| {
            let (rows, next) = view.rows(plan, vtable, &[])?;
            Ok((rows.iter().map(|row| (row.place(), row.round)).collect(), next))
        })
        .await
    }

    async fn groups(
        &self,
        client: &Client,
        seen: Round,
        plan: Plan,
        form: KeyForm,
    ) -> Result<(Round, Vec<Group>), ServerError> {
        self.read_plan(client, seen, plan, move |view, plan, vtable| view.groups(plan, vtable, &form)).await
    }

    /// Reads on another thread, and few at a time, since this may read every selected row.
    pub(super) async fn read_plan<T: Send + 'static>(
        &self,
        client: &Client,
        seen: Round,
        plan: Plan,
        read: impl FnOnce(&Reader, &Plan, &RecordVtable) -> Result<T, Error> + Send + 'static,
    ) -> Result<(Round, T), ServerError> {
        let turn = self.long_reads.take(&client.access).await;
        let view = self.parts.reader_of(&client.access, record_vtable(&self.parts.catalog, plan.record)?, seen).await?;
        let vtable = vtable(&self.parts.catalog, view.versions(), &plan, client)?;
        Ok((applied(&view, vtable), view.patiently(turn, move |view| read(view, &plan, vtable)).await?))
    }

    async fn hash(&self, client: &Client, seen: Round) -> Result<Hash, ServerError> {
        let turn = self.long_reads.take(&client.access).await;
        let view = self.parts.reader_since(&client.access, seen).await?;
        let (applied, hash) = self.parts.replica.hasher(view.clone())?;
        Ok(Hash { applied, hash: view.patiently(turn, move |_| hash()).await?.into() })
    }
}

/// Returns the round of the view, for the client to remember. Eventually consistent records have none: each member numbers
/// its own batches.
fn applied(view: &Reader, vtable: &RecordVtable) -> Round {
    if vtable.eventual { 0 } else { view.applied() }
}
