//! The stores of a member, for the client server. Each way to their rows takes the rights of a client.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use libp2p::PeerId;

use super::access::{Access, Rules};
use super::first_sync::FirstSync;
use super::login::LoginError;
use super::reader::Reader;
use super::scope_limits::ScopeLimits;
use super::watch_filter::GuardedWatcher;
use crate::command::{Applied, Outcome, Write, WriteRequest};
use crate::error::{Error, Result};
use crate::event::{Hub, Start, Watcher};
use crate::eventual::{
    Author, Basis, DeviceUser, EventualRecords, RecordFacts, RecordVersion, TextField, TextOutcome, TextRead, TextSave,
    TrashPage, TrashQuery, serve_device,
};
use crate::network::ClusterId;
use crate::schema::{Catalog, Plan, RecordId, RecordVtable};
use crate::storage::Views;

pub(crate) struct Gate {
    /// `None` if clients may access everything.
    rules: Option<Arc<Rules>>,
    catalog: Catalog,
    views: Views,
    hub: Arc<Hub>,
    /// `None` if the schema has no such records.
    eventual: Option<EventualRecords>,
    first_sync: FirstSync,
}

impl Gate {
    pub(crate) fn new(
        rules: Option<Arc<Rules>>,
        catalog: Catalog,
        views: Views,
        hub: Arc<Hub>,
        eventual: Option<EventualRecords>,
        first_sync: FirstSync,
    ) -> Gate {
        Gate { rules, catalog, views, hub, eventual, first_sync }
    }

    pub(crate) fn first_sync(&self) -> &FirstSync {
        &self.first_sync
    }

    pub(crate) fn has_rules(&self) -> bool {
        self.rules.is_some()
    }

    pub(crate) fn scope_limits(&self) -> ScopeLimits {
        self.rules.as_ref().map(|rules| rules.scope_limits).unwrap_or_default()
    }

    pub(crate) fn login_reads(&self) -> bool {
        self.rules.as_ref().is_some_and(|rules| rules.login_reads())
    }

    /// Returns whether rules may depend on what migration steps write to this type.
    pub(crate) fn depends_on_steps(&self, record: RecordId) -> bool {
        self.rules.as_ref().is_some_and(|rules| !rules.served_during_migrations.contains(&record))
    }

    pub(crate) fn log_in(&self, token: &str, client: PeerId) -> Result<Access, LoginError> {
        let Some(rules) = &self.rules else { return Ok(Access::UNLIMITED) };
        let views = self.views.clone();
        rules.access(token, Some(client), &self.catalog, Arc::new(move || Ok(views.view())))
    }

    /// Returns the last round that readers see.
    pub(crate) fn applied(&self) -> u64 {
        self.views.view().applied()
    }

    pub(crate) fn agreed(&self, access: &Access) -> Result<Reader> {
        Reader::new(self.views.view(), access)
    }

    pub(crate) fn eventual(&self, access: &Access) -> Result<Reader> {
        Reader::new(self.records()?.view(), access)
    }

    /// Returns the store of this type as it is, for checks whose result has no record.
    pub(crate) fn newest(&self, access: &Access, vtable: &RecordVtable) -> Result<Reader> {
        if vtable.eventual { self.eventual(access) } else { self.agreed(access) }
    }

    /// Returns the id of this member's copy, and its records as watches see them: without the rows that a power cut could undo.
    pub(crate) fn durable_eventual(&self, access: &Access) -> Result<(ClusterId, Reader)> {
        let records = self.records()?;
        Ok((records.copy(), Reader::new(records.durable_view(), access)?))
    }

    pub(crate) fn eventual_catalog(&self) -> Option<&Catalog> {
        self.eventual.as_ref().map(EventualRecords::catalog)
    }

    pub(crate) fn watch(&self, plan: &Plan, vtable: &RecordVtable, start: Start) -> Result<GuardedWatcher> {
        let hub = if vtable.eventual { self.records()?.hub() } else { &self.hub };
        Watcher::start(Arc::clone(hub), plan, *vtable, start).map(GuardedWatcher)
    }

    /// See [`Access::write_eventual`].
    pub(crate) async fn write_eventual(
        &self,
        access: &Access,
        older_version: Option<u8>,
        request: Option<WriteRequest>,
        basis: Basis,
        write: Write,
        catch_up: impl Future<Output = bool>,
    ) -> Result<Outcome> {
        access.write_eventual(self.records()?, older_version, request, basis, write, catch_up).await
    }

    pub(crate) async fn read_text(
        &self,
        access: &Access,
        field: TextField,
        last: Option<RecordVersion>,
    ) -> Result<TextRead> {
        self.records()?.read_text(access.rights(), field, last).await
    }

    /// The caller must have checked that the record is readable.
    pub(crate) fn facts(&self, record: RecordId, key: &[u8], version: u8) -> Result<Option<RecordFacts>> {
        self.records()?.facts(record, key, version)
    }

    pub(crate) async fn trash_page(
        &self,
        access: &Access,
        query: TrashQuery,
        vtable: &RecordVtable,
    ) -> Result<TrashPage> {
        self.records()?.trash_page(access.current()?.rights(), query, *vtable).await
    }

    /// See [`Access::save_text`].
    pub(crate) async fn save_text(
        &self,
        access: &Access,
        request: Option<WriteRequest>,
        save: TextSave,
        catch_up: impl Future<Output = bool>,
    ) -> Result<TextOutcome> {
        access.save_text(self.records()?, request, save, catch_up).await
    }

    pub(crate) async fn remove_eventual(
        &self,
        access: &Access,
        plan: Plan,
        vtable: &RecordVtable,
        keys: Vec<Bytes>,
    ) -> Result<Applied> {
        let author = Author { rights: access.rights(), ..Author::default() };
        self.records()?.remove_selected(author, plan, *vtable, keys).await
    }

    pub(crate) async fn serve_device(&self, user: &impl DeviceUser, request: &[u8]) -> Result<Option<Bytes>> {
        serve_device(self.records()?, user, request).await
    }

    /// See [`EventualRecords::pause_writes`].
    pub(crate) async fn pause_writes(&self, id: u64, seconds: u8) -> Result<()> {
        let Some(records) = &self.eventual else { return Ok(()) };
        records.pause_writes(id, Duration::from_secs(seconds.into())).await
    }

    fn records(&self) -> Result<&EventualRecords> {
        self.first_sync.check()?;
        let reason = "it has no record with `consistency = \"eventual\"`";
        self.eventual.as_ref().ok_or_else(|| Error::Configuration { option: "schema", reason: reason.into() })
    }
}
