//! The records as one caller of the HTTP API may see them.
//!
//! Invariants:
//! - A user of the rules for clients gets and changes what a client with the same token would.
//! - Only a node has rules, so the records of such a user are always in this process.

mod changes;
mod eventual;
mod operations;
mod tag;

use std::sync::Arc;

use bytes::Bytes;
use serde_json::Value;

pub(crate) use self::changes::CallerChanges;
pub(crate) use self::operations::{Operation, OperationKind, Rejection, Written};
pub(crate) use self::tag::{Condition, Tag};
use super::{JsonEntry, JsonQuery, JsonRecords, JsonTotals, JsonType, RecordType};
use crate::command::OwnerId;
use crate::error::{Error, Result};
use crate::handle::{Cursor, Page, PageToken};
use crate::read::ReadKind;
use crate::read::execute::{Count, Entries, Totals};
use crate::rights::{Access, LoginError, Reader, Rules, Selection, Turns, ValueForm, WatchRights};
use crate::schema::{Plan, RecordVtable, VersionDescriptor};

/// How many reads of users may run at a time, each of which may have to pass over many records of others.
const LONG_READS_MAX: usize = 4;

#[derive(Clone, Debug)]
pub(crate) struct Caller {
    /// Private, since it has all rights.
    records: JsonRecords,
    access: Access,
    long_reads: Arc<Turns>,
}

impl Caller {
    /// Returns a caller with all rights of the handle.
    pub(crate) fn unlimited(records: JsonRecords) -> Caller {
        Caller { records, access: Access::UNLIMITED, long_reads: Turns::new(LONG_READS_MAX) }
    }

    /// Returns a caller whose reads need no majority, unless rules limit it.
    pub(crate) fn stale(&self) -> Caller {
        if self.access.is_unlimited() { Caller { records: self.records.stale(), ..self.clone() } } else { self.clone() }
    }

    pub(crate) fn has_request_id(&self) -> bool {
        self.records.request.is_some() || self.records.fingerprint.is_some()
    }

    pub(crate) fn rules(&self) -> Option<&Arc<Rules>> {
        self.records.backend.as_member()?.program().client_rules.as_ref()
    }

    /// Returns the user with this token. Without rules, each token is refused.
    pub(crate) async fn log_in(&self, token: &str) -> Result<Caller> {
        let mut access = self.access_of(token);
        if matches!(access, Err(LoginError::RefusedAfterReads)) {
            self.confirm().await?;
            access = self.access_of(token);
        }
        Ok(Caller { access: access.map_err(LoginError::into_error)?, ..self.clone() })
    }

    fn access_of(&self, token: &str) -> Result<Access, LoginError> {
        let (rules, node) = self.rules().zip(self.records.backend.as_member()).ok_or(LoginError::Refused)?;
        let origin = self.records.origin("http")?;
        rules.access(token, None, &node.program().catalog, Arc::new(move || origin.node("with_client_rules")?.view()))
    }

    async fn confirm(&self) -> Result<()> {
        let origin = self.records.origin("http")?;
        origin.confirm_reads().await
    }

    pub(crate) fn types(&self) -> Result<Vec<JsonType>> {
        self.records.types()
    }

    pub(crate) fn parse_key(&self, record_type: &str, text: &str) -> Result<Value> {
        self.records.parse_key(record_type, None, text)
    }

    pub(crate) fn parse_query(&self, record_type: &str, options: &[(&str, &str)]) -> Result<JsonQuery> {
        self.records.parse_query(record_type, options)
    }

    /// Returns `None` if no rules limit this caller.
    pub(crate) fn user(&self) -> Option<OwnerId> {
        self.access.user()
    }

    /// Returns the description of the version in which records of this type are written.
    pub(crate) fn version(&self, record_type: &str) -> Result<&VersionDescriptor> {
        self.records.read_version(self.records.record_type(record_type)?)
    }

    /// Fails for an eventually consistent type, unless the node finishes its first sync soon.
    pub(crate) async fn wait_until_served(&self, record_type: &str) -> Result<()> {
        let is_eventual = self.records.record_type(record_type).is_ok_and(|known| known.vtable.eventual);
        match self.records.backend.as_member() {
            Some(node) if is_eventual => node.first_sync().wait_briefly().await,
            _ => Ok(()),
        }
    }

    /// Makes later reads of this type include every write that was acknowledged before the call. Does nothing for an
    /// eventually consistent type.
    pub(crate) async fn catch_up(&self, record_type: &str) -> Result<()> {
        let is_agreed = !self.records.record_type(record_type)?.vtable.eventual;
        match self.records.origin("http") {
            Ok(origin) if is_agreed => origin.confirm_reads().await,
            _ => Ok(()),
        }
    }

    pub(crate) async fn get(&self, record_type: &str, key: &Value) -> Result<Option<(Value, Tag)>> {
        let record_type = self.records.record_type(record_type)?;
        let value = self.stored(record_type, record_type.key(key)?).await?;
        Ok(value.map(|value| (record_type.to_json(&value), Tag::of(&value))))
    }

    pub(crate) async fn page(
        &self,
        name: &str,
        query: &JsonQuery,
        token: Option<&PageToken>,
    ) -> Result<Page<JsonEntry>> {
        let record_type = self.records.record_type(name)?;
        let plan = self.records.page_plan(record_type, query, token)?;
        let part = self.read(plan.clone(), record_type.vtable, Entries {}).await?;
        record_type.page(plan, part.rows, part.next)
    }

    pub(crate) async fn count(&self, name: &str, query: &JsonQuery) -> Result<u64> {
        let record_type = self.records.record_type(name)?;
        let plan = query.plan(&self.records, record_type, self.version(name)?)?;
        self.read(plan, record_type.vtable, Count {}).await
    }

    pub(crate) async fn totals(&self, name: &str, query: &JsonQuery, of: &str) -> Result<JsonTotals> {
        let read = self.records.totals_read(name, query, None, of)?;
        read.of_all(self.read(read.plan.clone(), read.vtable, Totals {}).await?)
    }

    pub(crate) async fn totals_by(
        &self,
        name: &str,
        query: &JsonQuery,
        by: &str,
        of: &str,
    ) -> Result<Vec<(Value, JsonTotals)>> {
        let read = self.records.totals_read(name, query, Some(by), of)?;
        read.of_groups(self.read(read.plan.clone(), read.vtable, Totals {}).await?)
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
        // HTTP hands out no such cursor. The search for its record would tell a user whether a hidden one meets the query.
        if !self.access.is_unlimited() && after.is_some_and(Cursor::is_among_current) {
            return Err(Error::InvalidCall { call: "after", reason: "it is the id of no event".to_owned() });
        }

        // The caller keeps records, and the cursor does not show under which rights it has read them.
        if !self.access.is_unlimited() && after.is_some() && with_current {
            return Err(Error::Lagged { missed: 0 });
        }

        // Taken before the watch starts, so that none of its changes is earlier.
        let next_round = self.fresh_reader(record_type.vtable).await?.map_or(0, |reader| reader.applied() + 1);
        let first_round = after.map_or(next_round, |cursor| cursor.position().next().round);
        let changes = match after {
            None if !with_current => self.records.watch_from_now(name, query).await?,
            after => self.records.watch(name, query, after).await?,
        };

        let mut followed = None;
        if let Some(reader) = self.reader(record_type.vtable)? {
            let selection =
                Selection { plan: query.plan(&self.records, record_type, version)?, vtable: record_type.vtable };
            reader.versions().check_plan(&selection.plan, record_type.vtable)?;
            reader.versions().check_history(record_type.id, first_round)?;
            followed = Some((WatchRights::new(reader, &selection).await, selection));
        }
        Ok(CallerChanges::new(changes, record_type.id, first_round, followed))
    }

    /// Returns the stored value of a record, unless the rules hide it.
    async fn stored(&self, record_type: RecordType<'_>, key: Vec<u8>) -> Result<Option<Bytes>> {
        match self.fresh_reader(record_type.vtable).await? {
            Some(reader) => {
                let reader = reader.confirmed(record_type.vtable, self.confirm()).await?;
                reader.get(record_type.id, record_type.vtable, &key, ValueForm::Converted)
            }
            None => self.records.stored(record_type, key).await,
        }
    }

    /// Returns `None` if no rules limit this caller. It then reads through its handle, which may be a client.
    fn reader(&self, vtable: &RecordVtable) -> Result<Option<Reader>> {
        let view = self.access.user().map(|_| self.records.origin("http")?.node("with_client_rules")?.view_of(vtable));
        view.map(|view| Reader::new(view?, &self.access)).transpose()
    }

    /// Also for a stale read, since the rules would give a user their old rights.
    async fn fresh_reader(&self, vtable: &RecordVtable) -> Result<Option<Reader>> {
        if self.access.user().is_some() && !vtable.eventual {
            self.records.origin("http")?.node("with_client_rules")?.until_fresh().await?;
        }
        self.reader(vtable)
    }

    async fn read<K: ReadKind>(&self, plan: Plan, vtable: &'static RecordVtable, kind: K) -> Result<K::Output> {
        let Some(reader) = self.fresh_reader(vtable).await? else {
            return self.records.backend.records(vtable).read(plan, vtable, kind).await;
        };
        let reader = reader.confirmed(vtable, self.confirm()).await?;
        reader.versions().check_plan(&plan, vtable)?;

        let turn = self.long_reads.take(&self.access).await;
        K::output(reader.patiently(turn, move |reader| reader.execute(&plan, vtable, &kind.into(), &[])).await?)
    }
}
