//! The reads with which a person explores the records: their types, pages, counts, query plans and histories.

use bytes::Bytes;
use serde::Serialize;
use serde_json::Value;

use super::query::{form_or_key, stored_name};
use super::{JsonQuery, JsonRecords, RecordType};
#[cfg(doc)]
use crate::Netabase;
use crate::error::Result;
use crate::handle::{Page, PageToken, QueryPlan};
use crate::read::PagePlan;
use crate::read::execute::{Count, Entries, Explain, Groups, History, HistoryStart, PlacedChange};
use crate::schema::{After, EXPIRY, IndexDescriptor, Plan, ValueVersion, key_from_text, key_to_json};
use crate::storage::ChangePosition;

/// A record type. Returned by [`JsonRecords::types`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct JsonType {
    /// The stored name.
    pub name: String,
    /// The version in which the records are written.
    pub version: u8,
    /// The version that waits for the other nodes, for the check of the records, or for the end of a trial.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pending_version: Option<u8>,
    /// Whether it has `consistency = "eventual"`.
    pub eventual: bool,
    /// The names of all fields in JSON, in their order. Empty if the record is no object.
    pub fields: Vec<String>,
    /// The fields of the key, by their names in Rust.
    pub key: Vec<String>,
    /// The indexes.
    pub indexes: Vec<JsonIndex>,
    /// The filters. A query uses them like indexes, but reads each record.
    pub filters: Vec<JsonIndex>,
    /// Whether [`JsonRecords::with_new_key`] generates its keys.
    pub generated: bool,
}

/// An index of a [`JsonType`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct JsonIndex {
    /// The name for [`JsonQuery::index`].
    pub name: String,
    /// The fields that it covers, by their names in Rust.
    pub fields: Vec<String>,
    /// Whether each value occurs only once.
    pub unique: bool,
    /// The record type whose keys are its values, if it has `references`.
    pub references: Option<String>,
}

/// A record with its key. Returned by [`JsonRecords::page`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct JsonEntry {
    /// The key.
    pub key: Value,
    /// The version of the record type that `record` has.
    pub version: u8,
    /// The record.
    pub record: Value,
}

/// An earlier write. Returned by [`JsonRecords::history`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct JsonWrite {
    /// The round of the write. With `consistency = "eventual"`, each node has its own numbers.
    pub round: u64,
    #[serde(skip)]
    position: u32,
    /// The key of the record.
    pub key: Value,
    /// The stored record. `None` if it was removed.
    pub record: Option<Value>,
    /// The record before the write.
    pub previous: Option<Value>,
}

impl JsonRecords {
    /// Returns the record types, sorted by name.
    ///
    /// # Errors
    /// The reason why the node has stopped.
    pub fn types(&self) -> Result<Vec<JsonType>> {
        let mut names: Vec<_> =
            self.catalog.records().filter(|(_, known)| !known.retired).map(|(_, known)| known.name).collect();
        names.sort_unstable();
        names.into_iter().map(|name| self.describe(name)).collect()
    }

    /// Returns one record type.
    ///
    /// # Errors
    /// [`Error::InvalidCall`](crate::Error::InvalidCall) if the schema has no such record type.
    pub fn describe(&self, record_type: &str) -> Result<JsonType> {
        let record_type = self.record_type(record_type)?;
        let version = self.read_version(record_type)?;
        let indexes = version.indexes.iter().filter(|index| index.name != EXPIRY);
        let describe = |index: &IndexDescriptor| JsonIndex {
            name: index.name.clone(),
            fields: index.fields(),
            unique: index.unique,
            references: index.target().map(str::to_owned),
        };
        let newest = record_type.newest()?.version;
        let is_pending = self.backend.active(record_type.id)? < Some(newest);
        Ok(JsonType {
            name: record_type.descriptor.name.clone(),
            version: version.version,
            pending_version: is_pending.then_some(newest),
            eventual: record_type.vtable.eventual,
            fields: version.field_names(),
            key: version.key_fields.clone(),
            indexes: indexes.map(describe).collect(),
            filters: version.for_tools.filters.iter().map(describe).collect(),
            generated: version.for_tools.generated.is_some(),
        })
    }

    /// Parses a key, or a value of an index, that a person has typed: as JSON if that fits its type, and otherwise as a string.
    ///
    /// # Errors
    /// [`Error::InvalidCall`](crate::Error::InvalidCall) if there is no such record type or index.
    #[doc(hidden)]
    pub fn parse_key(&self, record_type: &str, index: Option<&str>, text: &str) -> Result<Value> {
        let record_type = self.record_type(record_type)?;
        let version = self.read_version(record_type)?;
        Ok(key_from_text(record_type.form(version, index.map(|name| stored_name(version, name)))?, text))
    }

    /// Returns a record as a read would return it after a write, and stores nothing.
    ///
    /// # Cancel safety
    /// Dropping the future has no effect on the records, and frees what the call holds.
    ///
    /// # Errors
    /// Those of [`put_record`](Self::put_record).
    #[doc(hidden)]
    pub async fn as_stored(&self, record_type: &str, record: &Value) -> Result<Value> {
        let record_type = self.record_type(record_type)?;
        // JSON shows a text without its edits, so the merged fields must count as unchanged.
        let (_, value) = self.checked(record_type, record, Some(record)).await?;
        Ok(record_type.descriptor.to_json(&value))
    }

    /// Returns a page of a query, as [`Netabase::page`] does. A page ends early after 256 records or 1 MiB, and may
    /// do so after 4,096 that the conditions reject. So even an empty page can have a next one.
    ///
    /// # Cancel safety
    /// Dropping the future has no effect on the records, and frees what the call holds.
    ///
    /// # Errors
    /// Those of [`Netabase::page`] and of [`query`](Self::query).
    pub async fn page(
        &self,
        record_type: &str,
        query: &JsonQuery,
        token: Option<&PageToken>,
    ) -> Result<Page<JsonEntry>> {
        let record_type = self.record_type(record_type)?;
        let plan = self.page_plan(record_type, query, token)?;
        let part = self.source(record_type).read(plan.clone(), record_type.vtable, Entries {}).await?;
        record_type.page(plan, part.rows, part.next)
    }

    /// Returns a plan for one record more than the page has. That shows whether there is another page.
    pub(super) fn page_plan(
        &self,
        record_type: RecordType<'_>,
        query: &JsonQuery,
        token: Option<&PageToken>,
    ) -> Result<Plan> {
        let plan = query.plan(self, record_type, self.read_version(record_type)?)?;
        Ok(PagePlan::new(plan, record_type.shown_vtable(), token)?.plan)
    }

    /// Returns the number of records that a query selects, as [`Netabase::count`] does.
    ///
    /// # Cancel safety
    /// Dropping the future has no effect on the records, and frees what the call holds.
    ///
    /// # Errors
    /// Those of [`query`](Self::query).
    pub async fn count(&self, record_type: &str, query: &JsonQuery) -> Result<u64> {
        let record_type = self.record_type(record_type)?;
        let plan = query.plan(self, record_type, self.read_version(record_type)?)?;
        self.source(record_type).read(plan, record_type.vtable, Count {}).await
    }

    /// Counts the records for each value of the first `fields` of the index, as [`Netabase::count_by`] does. The value of
    /// several fields is an array.
    ///
    /// # Cancel safety
    /// Dropping the future has no effect on the records, and frees what the call holds.
    ///
    /// # Errors
    /// Those of [`Netabase::count_by`] and of [`query`](Self::query).
    pub async fn count_by(&self, record_type: &str, query: &JsonQuery, fields: usize) -> Result<Vec<(Value, u64)>> {
        let record_type = self.record_type(record_type)?;
        let (vtable, version) = (record_type.vtable, self.read_version(record_type)?);
        let (plan, form) = query.group_plan(self, record_type, version, fields)?;
        let groups = self.source(record_type).read(plan, vtable, Groups { form: form.clone() }).await?;
        let value =
            |group: &[u8]| key_to_json(&form, group).map_err(|error| record_type.codec_error(error.to_string()));
        groups.into_iter().map(|(group, records)| Ok((value(&group)?, records))).collect()
    }

    /// Returns which rows a query reads, as [`Netabase::explain`] does.
    ///
    /// # Cancel safety
    /// Dropping the future has no effect on the records, and frees what the call holds.
    ///
    /// # Errors
    /// Those of [`query`](Self::query).
    pub async fn explain(&self, record_type: &str, query: &JsonQuery) -> Result<QueryPlan> {
        let record_type = self.record_type(record_type)?;
        let (vtable, version) = (record_type.vtable, self.read_version(record_type)?);
        let plan = query.plan(self, record_type, version)?;
        let read = self.source(record_type).read(plan.clone(), vtable, Explain {}).await?;
        Ok(QueryPlan::new(vtable.name, vtable, form_or_key(version, read.index), &plan, read))
    }

    /// Returns the last writes to a record, or without a key to all records of a type, the newest first. The list ends after `limit`
    /// writes, or with the [history](crate::docs::storage#the-history) of the node. [`history_start`](Self::history_start) says whether
    /// that was cut.
    ///
    /// # Cancel safety
    /// Dropping the future has no effect on the records, and frees what the call holds.
    ///
    /// # Errors
    /// Those of [`get_record`](Self::get_record), and [`Error::NotAuthorized`](crate::Error::NotAuthorized) if rules limit this client.
    pub async fn history(&self, record_type: &str, key: Option<&Value>, limit: usize) -> Result<Vec<JsonWrite>> {
        let mut writes = self.history_page(record_type, key, None, limit).await?;
        while (1..limit).contains(&writes.len()) {
            let page = self.history_page(record_type, key, writes.last(), limit - writes.len()).await?;
            if page.is_empty() {
                break;
            }
            writes.extend(page);
        }
        Ok(writes)
    }

    /// Returns a page of the [`history`](Self::history): at most `limit` writes, and about 512 KiB. Pass its last write to get the
    /// next page. Only an empty page is the end.
    ///
    /// # Cancel safety
    /// Dropping the future has no effect on the records, and frees what the call holds.
    ///
    /// # Errors
    /// As for [`history`](Self::history).
    pub async fn history_page(
        &self,
        record_type: &str,
        key: Option<&Value>,
        before: Option<&JsonWrite>,
        limit: usize,
    ) -> Result<Vec<JsonWrite>> {
        let before = before.map(|write| ChangePosition { round: write.round, position: write.position });
        let record_type = self.record_type(record_type)?;
        let key = key.map(|key| record_type.key(key)).transpose()?.map(Bytes::from);
        let write = |PlacedChange { place: ChangePosition { round, position }, key, before, after, .. }| {
            Ok(JsonWrite {
                round,
                position,
                key: record_type.key_to_json(&key)?,
                record: after.map(|value| record_type.descriptor.to_json(&value)),
                previous: before.map(|(_, value)| record_type.descriptor.to_json(&value)),
            })
        };

        let history = History { key, before, limit: u32::try_from(limit).unwrap_or(u32::MAX) };
        let changes = self.source(record_type).read(Plan::all(record_type.id), record_type.vtable, history).await?;
        changes.into_iter().map(write).collect()
    }

    /// Returns the round at which the [`history`](Self::history) of this record type begins. If that is greater than 1, the history
    /// was cut, and lacks the earlier writes. It can be cut at any time, so call this after you have read it.
    ///
    /// # Cancel safety
    /// Dropping the future has no effect on the records, and frees what the call holds.
    ///
    /// # Errors
    /// As for [`history`](Self::history).
    pub async fn history_start(&self, record_type: &str) -> Result<u64> {
        let record_type = self.record_type(record_type)?;
        self.source(record_type).read(Plan::all(record_type.id), record_type.vtable, HistoryStart {}).await
    }

    #[cfg(feature = "tools")]
    pub(crate) fn encoded_key(&self, record_type: &str, key: &Value) -> Result<Bytes> {
        self.record_type(record_type)?.key(key).map(Bytes::from)
    }
}

impl RecordType<'_> {
    /// Makes a page of the first rows of a [`JsonRecords::page_plan`]. More rows may follow `after`.
    pub(super) fn page(
        &self,
        plan: Plan,
        mut rows: Vec<(After, Bytes)>,
        mut after: Option<After>,
    ) -> Result<Page<JsonEntry>> {
        if plan.limit == Some(rows.len()) {
            rows.pop();
            after = rows.last().map(|(position, _)| position.clone());
        }
        let records = rows.iter().map(|(After::Key(key) | After::Row { key, .. }, value)| {
            let value = &self.shown.convert(value);
            let version = ValueVersion::of(value).number().unwrap_or(0);
            Ok(JsonEntry { key: self.key_to_json(key)?, version, record: self.descriptor.to_json(value) })
        });
        Ok(Page {
            records: records.collect::<Result<_>>()?,
            next: PageToken::of(&Plan { after, ..plan }, self.shown_vtable()),
        })
    }
}
