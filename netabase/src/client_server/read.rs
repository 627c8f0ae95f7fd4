//! Reads for clients, from the newest view or from a leased one.

use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;

use bytes::Bytes;

use super::client::Client;
use super::greeting::Clients;
use super::lease::{Lease, Leases};
use super::parts::ClientServerParts;
use super::upgrading::{convert_answer, convert_changes, convert_selected};
use super::vtables::{record_vtable, vtable};
use super::watch::Watches;
use crate::cluster::client_message::{
    Age, AtRound, Execute, Facts, FindRecorded, Get, Load, PAGE_BYTES, PageWithTargets, ReadText, ReadTrash,
    ServerError, Source,
};
use crate::eventual::{RecordFacts, TextRead, TrashPage};
use crate::machine::Recorded;
use crate::read::execute::Values;
use crate::read::{Found, LoadPlan, Read, ReadKind};
use crate::rights::{Reader, Turns, ValueForm};
use crate::schema::{Plan, RecordId, RecordVtable};
use crate::tasks::time::Instant;
use crate::timing::Timer;

/// How many reads run on other threads at a time.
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

    /// Counts a read in the metrics when it is dropped, which is before the client can have its answer.
    fn timer(&self) -> Option<Timer<'_>> {
        self.parts.reads.timings().reads.start()
    }

    /// Returns the view from which to read records of this type.
    async fn view(&self, client: &Client, source: Source, record: RecordId) -> Result<Reader, ServerError> {
        let vtable = record_vtable(&self.parts.catalog, record)?;
        let lease_ref = match source {
            Source::Newest(age) => {
                self.parts.reach(age, &client.access, vtable).await?;
                return self.parts.reader_of(client, vtable).await;
            }
            Source::Leased(lease_ref) => lease_ref,
        };

        // A client could skip the first request, which has the age.
        if !client.access.is_unlimited() {
            self.parts.reach(Age::Fresh, &client.access, vtable).await?;
        }
        let newest = if lease_ref.new { Some(self.parts.reader_of(client, vtable).await?) } else { None };
        let make = || Lease::View(newest.expect("only a new lease is created"));
        match self.leases.borrow_mut().find(Instant::now(), client.peer, client.access.user(), lease_ref, make)? {
            Lease::View(view) => Ok(view.with_access(&client.access)?),
            Lease::TransactionRun(_) => Err(ServerError::malformed("the lease belongs to a transaction")),
        }
    }

    pub(super) async fn get(&self, client: &Client, request: Get) -> Result<AtRound<Vec<Option<Bytes>>>, ServerError> {
        let Get { source, record, keys, as_written } = request;
        let view = self.view(client, source, record).await?;

        let _timer = self.timer();
        let form = if as_written { ValueForm::AsWritten } else { ValueForm::Converted };
        self.get_in(&view, client, record, &keys, form)
    }

    pub(super) async fn text(&self, client: &Client, request: ReadText) -> Result<TextRead, ServerError> {
        let ReadText { field, last } = request;
        let vtable = record_vtable(&self.parts.catalog, field.record)?;
        let view = self.parts.reader_of(client, vtable).await?;

        let _timer = self.timer();
        if !vtable.eventual || view.get(field.record, vtable, &field.key, ValueForm::Converted)?.is_none() {
            return Ok(TextRead::NoRecord);
        }
        Ok(self.parts.gate.read_text(&client.access, field, last).await?)
    }

    pub(super) async fn facts(&self, client: &Client, request: Facts) -> Result<Option<RecordFacts>, ServerError> {
        let Facts { record, key } = request;
        let vtable = record_vtable(&self.parts.catalog, record)?;
        let version = client.older_version(record, vtable)?.unwrap_or(vtable.version);

        let view = self.parts.reader_of(client, vtable).await?;
        if !vtable.eventual || view.get(record, vtable, &key, ValueForm::AsWritten)?.is_none() {
            return Ok(None);
        }
        Ok(self.parts.gate.facts(record, &key, version)?)
    }

    pub(super) async fn trash(
        &self,
        client: &Client,
        ReadTrash { query }: ReadTrash,
    ) -> Result<TrashPage, ServerError> {
        let record = query.plan.record;
        let view = self.parts.reader_of(client, record_vtable(&self.parts.catalog, record)?).await?;
        let vtable = vtable(&self.parts.catalog, view.versions(), &query.plan, client)?;
        if !vtable.eventual {
            return Err(ServerError::malformed("an agreed record type has no trash"));
        }

        let _timer = self.timer();
        let older_version = client.older_version(record, vtable)?;
        let page = self.parts.gate.trash_page(&client.access, query, vtable).await?;
        Ok(page.converted(|written| match older_version {
            Some(version) => self.clients.older.borrow_mut().convert(vtable, written, version),
            None => vtable.in_version(written, vtable.version),
        }))
    }

    /// Returns the values of as many keys as fit into a page.
    fn get_in(
        &self,
        view: &Reader,
        client: &Client,
        record: RecordId,
        keys: &[Bytes],
        form: ValueForm,
    ) -> Result<AtRound<Vec<Option<Bytes>>>, ServerError> {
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
        Ok(at_round(view, vtable, values))
    }

    pub(super) async fn execute(&self, client: &Client, request: Execute) -> Result<AtRound<Found>, ServerError> {
        let Execute { source, plan, read } = request;
        if matches!(read, Read::All(_)) {
            return Err(ServerError::malformed("this read may not fit into an answer"));
        }
        let view = self.view(client, source, plan.record).await?;
        self.execute_in(view, client, plan, read).await
    }

    /// A long read continues on another thread, and few of them run at a time.
    async fn execute_in(
        &self,
        mut view: Reader,
        client: &Client,
        plan: Plan,
        read: Read,
    ) -> Result<AtRound<Found>, ServerError> {
        let _timer = self.timer();
        let vtable = vtable(&self.parts.catalog, view.versions(), &plan, client)?;
        let is_watched = vtable.scope.is_some() && matches!(read, Read::Values(_));
        let watches = if is_watched { self.watches.of_client(client) } else { Vec::new() };

        let reader = client.clone();
        let execute = move |view: &Reader| {
            let mut found = view.execute(&plan, vtable, &read, &watches)?;
            let converted = match &mut found {
                Found::History(changes) => {
                    convert_changes(view.versions(), &reader, (&Plan::all(plan.record), vtable), changes)
                }
                other => convert_selected(view.versions(), &reader, (&plan, vtable), other.values_mut()),
            };
            Ok(converted.map(|()| at_round(view, vtable, found)))
        };

        match view.briefly(&execute) {
            Some(found) => found?,
            None => view.patiently(self.long_reads.take(&client.access).await, execute).await?,
        }
    }

    pub(super) async fn load(&self, client: &Client, request: Load) -> Result<AtRound<PageWithTargets>, ServerError> {
        let Load { source, plan, links } = request;
        let newest = record_vtable(&self.parts.catalog, plan.record)?;
        if newest.eventual || links.len() > newest.indexes.len() {
            return Err(ServerError::malformed("the record type lacks these references"));
        }
        let view = self.view(client, source, plan.record).await?;
        let page = Values::output(self.execute_in(view.clone(), client, plan.clone(), Values {}.into()).await?.result)?;

        // The client gets the others itself, also those of an index that has another name here.
        let mut targets = Vec::new();
        let mut bytes = page.rows.iter().map(Bytes::len).sum::<usize>();
        for (index, record) in links {
            let Ok(keys) = LoadPlan::keys_in(&plan, newest, index, &page.rows) else { break };
            bytes += keys.iter().map(Vec::len).sum::<usize>();
            if page.next.is_some() || bytes >= PAGE_BYTES || record_vtable(&self.parts.catalog, record)?.eventual {
                break;
            }

            let keys: Vec<Bytes> = keys.into_iter().map(Bytes::from).collect();
            let values = self.get_in(&view, client, record, &keys, ValueForm::Converted)?.result;
            bytes += values.iter().flatten().map(Bytes::len).sum::<usize>();
            targets.push((record, keys, values));
        }
        Ok(at_round(&view, newest, PageWithTargets { page, targets }))
    }

    pub(super) async fn recorded(
        &self,
        client: &Client,
        FindRecorded { id, call }: FindRecorded,
    ) -> Result<AtRound<Option<Recorded>>, ServerError> {
        let view = self.parts.reader_since(&client.access, client.seen).await?;
        let _timer = self.timer();
        Ok(AtRound { applied: view.applied(), result: view.recorded(id)?.map(|recorded| recorded.for_call(call)) })
    }

    pub(super) fn newest_version(&self, record: RecordId) -> Result<u8, ServerError> {
        Ok(record_vtable(&self.parts.catalog, record)?.version)
    }

    pub(super) async fn is_removable(&self, client: &Client, plan: Plan) -> Result<bool, ServerError> {
        let turn = self.long_reads.take(&client.access).await;
        let view = self.view(client, Source::Newest(Age::Fresh), plan.record).await?;
        let vtable = vtable(&self.parts.catalog, view.versions(), &plan, client)?;
        Ok(view.patiently(turn, move |view| view.is_removable(&plan, vtable)).await?)
    }

    pub(super) async fn hash(&self, client: &Client) -> Result<AtRound<[u8; 32]>, ServerError> {
        let _timer = self.timer();
        let turn = self.long_reads.take(&client.access).await;
        let view = self.parts.reader_since(&client.access, client.seen).await?;
        let (applied, hash) = self.parts.replica.hasher(view.clone())?;
        Ok(AtRound { applied, result: view.patiently(turn, move |_| hash()).await?.into() })
    }
}

fn at_round<T>(view: &Reader, vtable: &RecordVtable, result: T) -> AtRound<T> {
    AtRound { applied: if vtable.eventual { 0 } else { view.applied() }, result }
}
