//! The records as one caller of the HTTP API may see them.
//!
//! Invariants:
//! - A user of the rules for clients gets and changes what a client with the same token would.
//! - Only a node has rules, so the records of such a user are always in this process.

mod operations;
mod tag;

use std::future::poll_fn;
use std::sync::Arc;
use std::time::Duration;

use serde_json::Value;
use tokio::sync::Semaphore;

pub(crate) use self::operations::{Operation, OperationKind, Rejection, Written};
pub(crate) use self::tag::{Condition, Tag};
use super::{JsonChange, JsonChanges, JsonEntry, JsonQuery, JsonRecords, RecordType};
use crate::client_server::{Access, Rules, Selection, WatchRights, readable_count, readable_rows};
use crate::error::{Error, Result};
use crate::handle::{Cursor, Page, PageToken};
use crate::read::long;
use crate::schema::{Plan, RecordId, RecordVtable, VersionDescriptor};
use crate::storage::View;

/// How many reads of users may run at a time, each of which may have to pass over many records of others.
const LONG_READS_MAX: usize = 4;

#[derive(Clone, Debug)]
pub(crate) struct Caller {
    pub(crate) records: JsonRecords,
    access: Access,
    long_reads: Arc<Semaphore>,
}

impl Caller {
    /// Returns a caller with all rights of the handle.
    pub(crate) fn unlimited(records: JsonRecords) -> Caller {
        Caller { records, access: Access::Unlimited, long_reads: Arc::new(Semaphore::new(LONG_READS_MAX)) }
    }

    pub(crate) fn rules(&self) -> Option<&Arc<Rules>> {
        self.records.backend.as_member()?.client_rules.as_ref()
    }

    /// Returns the user with this token. `None` if there are no rules, or if they refuse it.
    pub(crate) fn log_in(&self, token: &str) -> Option<Caller> {
        let (rules, origin) = (self.rules()?, self.records.origin().ok()?);
        let agreed = Arc::new(move || origin.node("with_client_rules")?.view());
        Some(Caller { access: Access::User(Arc::clone(rules), rules.user(token)?, agreed), ..self.clone() })
    }

    /// Returns the description of the version in which records of this type are written.
    pub(crate) fn version(&self, record_type: &str) -> Result<&VersionDescriptor> {
        self.records.read_version(self.records.record_type(record_type)?)
    }

    /// Makes later reads of this type include every write that was acknowledged before the call. Does nothing for an
    /// eventually consistent type.
    pub(crate) async fn catch_up(&self, record_type: &str) -> Result<()> {
        let is_agreed = !self.records.record_type(record_type)?.vtable.eventual;
        match self.records.origin() {
            Ok(origin) if is_agreed => origin.confirm_reads().await,
            _ => Ok(()),
        }
    }

    pub(crate) async fn get(&self, record_type: &str, key: &Value) -> Result<Option<(Value, Tag)>> {
        let record_type = self.records.record_type(record_type)?;
        let value = self.records.stored(record_type, record_type.key(key)?).await?;
        let value = value.filter(|value| self.access.may_read(record_type.id, value));
        Ok(value.map(|value| (record_type.to_json(&value), Tag::of(&value))))
    }

    pub(crate) async fn page(
        &self,
        name: &str,
        query: &JsonQuery,
        token: Option<&PageToken>,
    ) -> Result<Page<JsonEntry>> {
        if self.access.is_unlimited() {
            return self.records.page(name, query, token).await;
        }
        let record_type = self.records.record_type(name)?;
        let plan = self.records.page_plan(record_type, query, token)?;
        let (rows, has_more) = self.read_long(record_type, plan.clone(), readable_rows).await?;
        let after = rows.last().filter(|_| has_more).map(|row| row.place());
        record_type.page(plan, rows.into_iter().map(|row| (row.place(), row.value)).collect(), after)
    }

    pub(crate) async fn count(&self, name: &str, query: &JsonQuery) -> Result<u64> {
        if self.access.is_unlimited() {
            return self.records.count(name, query).await;
        }
        let (record_type, version) = (self.records.record_type(name)?, self.version(name)?);
        self.read_long(record_type, query.plan(&self.records, record_type, version)?, readable_count).await
    }

    /// Starts after a cursor, or else with the current records if `with_current` is set.
    pub(crate) async fn watch(
        &self,
        name: &str,
        query: &JsonQuery,
        after: Option<Cursor>,
        with_current: bool,
    ) -> Result<CallerChanges> {
        let (record_type, version) = (self.records.record_type(name)?, self.version(name)?);
        let changes = match after {
            None if !with_current => self.records.watch_from_now(name, query).await?,
            after => self.records.watch(name, query, after).await?,
        };

        let mut followed = None;
        if !self.access.is_unlimited() {
            let selection =
                Selection { plan: query.plan(&self.records, record_type, version)?, vtable: record_type.vtable };
            let view = self.checked_view(record_type, &selection.plan)?;
            followed = Some((WatchRights::new(&self.access, &selection, view).await, selection));
        }
        Ok(CallerChanges { changes, record: record_type.id, followed })
    }

    fn checked_view(&self, record_type: RecordType<'_>, plan: &Plan) -> Result<View> {
        let view = self.records.origin()?.node("with_client_rules")?.view_of(record_type.vtable)?;
        self.access.check_plan(&view, plan, record_type.vtable)?;
        Ok(view)
    }

    async fn read_long<T: Send + 'static>(
        &self,
        record_type: RecordType<'_>,
        plan: Plan,
        read: fn(&View, &Plan, &RecordVtable, &Access) -> Result<T>,
    ) -> Result<T> {
        let permit = Arc::clone(&self.long_reads).acquire_owned().await.map_err(|_| Error::ShutDown)?;
        let (view, vtable, access) = (self.checked_view(record_type, &plan)?, record_type.vtable, self.access.clone());
        long::patiently(view, move |view| {
            let _permit = permit;
            read(view, &plan, vtable, &access)
        })
        .await
    }
}

/// A watch. Each call names the caller, whose rights may change while it runs. All calls are cancel safe.
pub(crate) struct CallerChanges {
    changes: JsonChanges,
    record: RecordId,
    /// `None` if no rules limit the caller.
    followed: Option<(WatchRights, Selection)>,
}

impl CallerChanges {
    /// How often to call [`check_rights`](Self::check_rights).
    pub(crate) const RIGHTS_INTERVAL: Duration = WatchRights::INTERVAL;

    /// Fails with [`Error::Lagged`] if the caller may read other records than at the start of the watch.
    pub(crate) async fn check_rights(&mut self, caller: &Caller) -> Result<()> {
        let Some((rights, selection)) = &mut self.followed else { return Ok(()) };
        let view = caller.records.origin()?.node("with_client_rules")?.view_of(selection.vtable)?;
        if rights.have_changed(&caller.access, selection, view, false).await {
            return Err(Error::Lagged { missed: 0 });
        }
        Ok(())
    }

    /// Returns the next current record, or `None` once they are complete.
    pub(crate) async fn next_current(&mut self, caller: &Caller) -> Result<Option<Value>> {
        loop {
            tokio::task::coop::consume_budget().await;
            match self.changes.source.next_current().await? {
                Some(value) if !caller.access.may_read(self.record, &value) => {}
                value => return Ok(value.map(|value| self.changes.to_json(&value))),
            }
        }
    }

    pub(crate) async fn next(&mut self, caller: &Caller) -> Result<JsonChange> {
        loop {
            tokio::task::coop::consume_budget().await;
            let event = poll_fn(|cx| self.changes.source.poll_next(cx)).await.ok_or(Error::ShutDown)??;
            if self.followed.as_mut().is_some_and(|(rights, _)| rights.differ_for(&caller.access, &event.change)) {
                return Err(Error::Lagged { missed: 0 });
            }
            let change = self.changes.shown(&event, |value| caller.access.may_read(self.record, value))?;
            if caller.access.is_unlimited() || change.record.is_some() || change.previous.is_some() {
                return Ok(change);
            }
        }
    }

    pub(crate) fn cursor(&self) -> Option<Cursor> {
        self.changes.cursor()
    }
}
