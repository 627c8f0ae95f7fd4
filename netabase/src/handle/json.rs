//! Records as JSON, for programs that do not know the record types: web servers, web pages and tools.

mod browse;
#[cfg(feature = "http")]
mod caller;
mod changes;
mod live;
mod options;
mod query;
mod request;
#[cfg(feature = "client")]
mod scopes;
mod totals;
mod write;

use std::borrow::Cow;
use std::sync::Arc;

use bytes::Bytes;
use serde_json::Value;

pub use self::browse::{JsonEntry, JsonIndex, JsonType, JsonWrite};
#[cfg(feature = "http")]
pub(crate) use self::caller::{Caller, CallerChanges, Condition, Operation, OperationKind, Rejection, Written};
pub use self::changes::{JsonChange, JsonChanges};
pub use self::live::JsonLive;
#[cfg(target_family = "wasm")]
pub use self::live::JsonLiveEdits;
pub use self::query::JsonQuery;
pub use self::totals::JsonTotals;
#[cfg(feature = "tools")]
pub use self::write::CheckedRecord;
#[cfg(any(target_family = "wasm", feature = "testing"))]
pub use self::write::PageSave;
use super::Netabase;
use super::backend::{Backend, RecordSource};
use super::origin::Origin;
use crate::command::{Fingerprint, WriteRequest};
use crate::error::{Error, Result};
use crate::eventual::UndoLog;
use crate::read::StoredType;
use crate::schema::{
    self, Catalog, Descriptor, EXPIRY, KeyForm, RecordDescriptor, RecordId, RecordVtable, Schema, ValueVersion,
    VersionDescriptor, key_from_json, key_to_json, unreadable_value,
};

/// Reads and writes records as JSON, by the stored name of their type. Returned by [`Netabase::json`]. Needs the cargo feature `json`.
///
/// ```
/// use netabase::{JsonQuery, prelude::*};
/// use serde::{Deserialize, Serialize};
/// use serde_json::json;
///
/// #[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
/// struct Account {
///     #[netabase(key)]
///     id: u64,
///     #[netabase(index)]
///     city: String,
/// }
///
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> netabase::Result<()> {
/// # let directory = tempfile::tempdir().expect("a temporary directory");
/// # let db = Netabase::<Account>::start().data_dir(directory.path()).await?;
/// let records = db.json()?;
/// records.put_record("account", &json!({"id": 7, "city": "Paris"})).await?;
/// assert_eq!(db.get_record::<Account>(7).await?.map(|account| account.city).as_deref(), Some("Paris"));
///
/// let in_paris = JsonQuery::index("city").equals("Paris");
/// assert_eq!(records.query("account", &in_paris).await?, [json!({"id": 7, "city": "Paris"})]);
///
/// let error = records.put_record("account", &json!({"id": "x", "city": "Paris"})).await.unwrap_err();
/// assert!(error.to_string().contains("`id`: expected an integer"));
/// # db.shutdown().await
/// # }
/// ```
///
/// # How values appear
///
/// | Rust | JSON |
/// |---|---|
/// | structs, and maps whose keys are strings or integers | objects |
/// | tuples, sequences, and other maps, as pairs | arrays |
/// | enums | `"Name"`, or `{"Name": …}` with the fields |
/// | `Option` | `null` or the value; `{"some": …}` if the value itself can be `null` |
/// | integers beyond 2^53, which JavaScript rounds | strings |
/// | floats that are not finite | `"NaN"`, `"inf"` or `"-inf"` |
/// | bytes | strings in hex |
/// | UUIDs and network addresses | their bytes, or after [`readable`](Self::readable) their usual text |
/// | `Counter`, `Set`, `Text` | a number, an array, a string |
///
/// Writes also accept what serde_json writes for the record. They refuse unknown fields, and a decimal number that would be rounded.
///
/// That is for bincode. A record that is [stored as JSON](crate::docs::modelling#which-structs-can-be-stored)
/// appears as serde_json writes it, and is written as
/// serde_json reads it. Only its integers beyond 2^53 are strings, except inside tagged enums, `flatten` and `serde_json::Value`.
///
/// A key is the value of the key field, or an array if there are several. Keys and the values of indexes are spelled as the record
/// shows their fields. Calls also accept these spellings:
///
/// | Type | Also accepted |
/// |---|---|
/// | dates and times | ISO 8601: `"2026-01-31"`, `"12:30"`, `"2026-01-31T12:30:00+01:00"`. An instant without an offset is in UTC |
/// | `SystemTime`, `jiff::Timestamp` | seconds since 1970 |
/// | the types of `chrono` and `time` | the numbers in which their keys are stored, such as `[719163, [0, 0]]` |
/// | durations | seconds, `"PT1H30M"`, `"1h 30m"`, `"250ms"` |
/// | IP addresses, UUIDs | their usual text |
/// | bytes | a string in hex, or an array of numbers |
/// | enums | the name of the variant in Rust |
/// | structs with one field | the value of the field |
///
/// A key contains neither the offset of a time nor the trailing zeros of a `Decimal`, so it is returned in UTC and without them. A
/// `Url` must be written in full, as in the record: `"https://example.org/"`.
///
/// If a record shows a time as a number, as with `#[serde(with = "chrono::serde::ts_seconds")]`, its key is returned in ISO 8601.
/// In a call, the size of such a number decides whether it counts seconds, milliseconds, microseconds or nanoseconds. That is right
/// for the years 1974 to 5137: write other times in ISO 8601. A duration that the record shows as a number needs a unit, as in
/// `"250ms"`. If a field has any other serialization of its own, use the spellings of its type.
///
/// A stored value that cannot be shown, for example because it is damaged, becomes an object with the fields
/// `unreadable`, which says why, and `bytes`. You can store such an object again.
#[derive(Clone, Debug)]
pub struct JsonRecords {
    backend: Arc<dyn Backend>,
    pub(crate) catalog: Catalog,
    /// Replaces the descriptor of the catalog after [`readable`](Self::readable).
    readable: Option<Arc<Descriptor>>,
    ignores_unknown_fields: bool,
    request: Option<WriteRequest>,
    /// Becomes a part of `request` with the call.
    fingerprint: Option<Fingerprint>,
    undo_log: Option<UndoLog>,
}

/// A record type of the schema.
#[derive(Clone, Copy, Debug)]
struct RecordType<'s> {
    id: RecordId,
    vtable: &'static RecordVtable,
    descriptor: &'s RecordDescriptor,
    shown: ShownVersion,
}

/// Returns TypeScript types for the records of a schema, as [`JsonRecords`] returns them. Needs the cargo feature `json`.
///
/// ```
/// use netabase::prelude::*;
/// use serde::{Deserialize, Serialize};
///
/// #[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
/// struct Card {
///     #[netabase(key)]
///     id: u32,
///     #[netabase(index)]
///     column: String,
///     owner: Option<String>,
/// }
///
/// let types = netabase::typescript::<Card>()?;
/// assert!(types.contains("export interface Card {\n    id: number;\n    column: string;\n    owner?: string | null;\n}"));
/// assert!(types.contains("card: { record: Card; key: number; indexes: { column: string } };"));
/// # Ok::<(), netabase::Error>(())
/// ```
///
/// # Errors
/// [`Error::Codec`] if the schema cannot be used.
pub fn typescript<S: Schema>() -> Result<String> {
    Ok(schema::typescript(Catalog::of::<S>()?.descriptor()))
}

impl<S: Schema> Netabase<S> {
    /// Reads and writes records as JSON. Needs the cargo feature `json`.
    ///
    /// # Errors
    /// [`Error::Codec`] if the schema cannot be used.
    pub fn json(&self) -> Result<JsonRecords> {
        Ok(JsonRecords::new(self.origin.running.clone(), Catalog::of::<S>()?))
    }
}

impl JsonRecords {
    /// Returns the progress of the last long fetch, as [`Netabase::sync_progress`] does.
    #[must_use]
    #[doc(hidden)]
    pub fn sync_progress(&self) -> Option<crate::SyncProgress> {
        self.origin("sync_progress").ok()?.exchanged("sync_progress").ok()?.progress()
    }

    /// Shows UUIDs and network addresses as their usual text, as serde_json does, also in keys. Writes accept both forms anyway.
    ///
    /// ```
    /// # use netabase::prelude::*;
    /// # use serde::{Deserialize, Serialize};
    /// # use serde_json::json;
    /// #[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
    /// struct Host {
    ///     #[netabase(key)]
    ///     id: u64,
    ///     ip: std::net::IpAddr,
    /// }
    ///
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> netabase::Result<()> {
    /// # let directory = tempfile::tempdir().expect("a temporary directory");
    /// # let db = Netabase::<Host>::start().data_dir(directory.path()).await?;
    /// let records = db.json()?;
    /// let host = json!({"id": 7, "ip": "192.0.2.1"});
    /// records.put_record("host", &host).await?;
    /// assert_eq!(records.readable().get_record("host", &json!(7)).await?, Some(host));
    /// assert_eq!(records.get_record("host", &json!(7)).await?, Some(json!({"id": 7, "ip": {"V4": "c0000201"}})));
    /// # db.shutdown().await
    /// # }
    /// ```
    #[must_use]
    pub fn readable(&self) -> JsonRecords {
        JsonRecords { readable: Some(Arc::new(self.catalog.descriptor().readable())), ..self.clone() }
    }

    /// Returns records whose reads need no majority, as those of [`Netabase::stale`](crate::Netabase::stale).
    #[cfg(feature = "client")]
    #[must_use]
    pub fn stale(&self) -> JsonRecords {
        match self.backend.stale() {
            Some(origin) => JsonRecords { backend: origin.running, ..self.clone() },
            None => self.clone(),
        }
    }

    /// Lets writes drop the members of a record that are no fields of its type. Otherwise a write refuses them, since they are
    /// often misspelled fields.
    #[must_use]
    #[doc(hidden)]
    pub fn ignoring_unknown_fields(&self) -> JsonRecords {
        JsonRecords { ignores_unknown_fields: true, ..self.clone() }
    }

    /// Returns the size of the largest encoded record that the nodes accept.
    ///
    /// # Errors
    /// [`Error::ShutDown`] after the shutdown of the handle.
    #[doc(hidden)]
    pub fn record_bytes_max(&self) -> Result<usize> {
        Ok(self.origin("record_bytes_max")?.record_bytes_max())
    }

    /// Returns the record with this key, as [`Netabase::get_record`] does.
    ///
    /// # Cancel safety
    /// Dropping the future has no effect on the records, and frees what the call holds.
    ///
    /// # Errors
    /// [`Error::InvalidCall`] if the schema has no such record type, or if the key has another type.
    pub async fn get_record(&self, record_type: &str, key: &Value) -> Result<Option<Value>> {
        let record_type = self.record_type(record_type)?;
        let value = self.stored(record_type, record_type.key(key)?).await?;
        Ok(value.map(|value| record_type.to_json(&value)))
    }

    /// Returns the records with these keys, all of one moment, as [`Netabase::get_records`] does.
    ///
    /// # Cancel safety
    /// Dropping the future has no effect on the records, and frees what the call holds.
    ///
    /// # Errors
    /// Those of [`get_record`](Self::get_record).
    pub async fn get_records(&self, record_type: &str, keys: &[Value]) -> Result<Vec<Option<Value>>> {
        let record_type = self.record_type(record_type)?;
        let keys = keys.iter().map(|key| record_type.key(key)).collect::<Result<_>>()?;
        let values = self.source(record_type).get_all(record_type.stored_type(), keys).await?;
        Ok(values.into_iter().map(|value| Some(record_type.to_json(&value?))).collect())
    }

    /// Returns the records that a query selects, as [`Netabase::query`] does.
    ///
    /// # Cancel safety
    /// Dropping the future has no effect on the records, and frees what the call holds.
    ///
    /// # Errors
    /// [`Error::InvalidCall`] if there is no such record type or index, or if a value has another type.
    pub async fn query(&self, record_type: &str, query: &JsonQuery) -> Result<Vec<Value>> {
        let record_type = self.record_type(record_type)?;
        let plan = query.plan(self, record_type, self.read_version(record_type)?)?;
        let values = self.source(record_type).query(plan, record_type.vtable).await?;
        let mut records = Vec::with_capacity(values.len());
        for value in values {
            tokio::task::coop::consume_budget().await;
            records.push(record_type.to_json(&value));
        }
        Ok(records)
    }

    /// Returns the first record that a query selects, as [`Netabase::first`] does.
    ///
    /// # Cancel safety
    /// Dropping the future has no effect on the records, and frees what the call holds.
    ///
    /// # Errors
    /// Those of [`query`](Self::query).
    pub async fn first(&self, record_type: &str, query: &JsonQuery) -> Result<Option<Value>> {
        Ok(self.query(record_type, &query.clone().only_first()).await?.pop())
    }

    pub(crate) fn new(backend: Arc<dyn Backend>, catalog: Catalog) -> Self {
        JsonRecords {
            backend,
            catalog,
            readable: None,
            ignores_unknown_fields: false,
            request: None,
            fingerprint: None,
            undo_log: None,
        }
    }

    /// Returns the running node or client, which `call` needs. Each public write or watch checks this first.
    fn origin(&self, call: &'static str) -> Result<Origin> {
        Ok(Origin { undo_log: self.undo_log.clone(), ..Arc::clone(&self.backend).running(call)? })
    }

    fn source(&self, record_type: RecordType<'_>) -> &dyn RecordSource {
        self.backend.records(record_type.vtable)
    }

    fn record_type(&self, name: &str) -> Result<RecordType<'_>> {
        let id = RecordId::named(name);
        let descriptors = self.readable.as_deref().unwrap_or(self.catalog.descriptor()).records();
        let found = descriptors.iter().find(|descriptor| descriptor.name == name).zip(self.catalog.record(id));
        found
            .map(|(descriptor, vtable)| RecordType { id, vtable, descriptor, shown: self.shown_version(id, vtable) })
            .ok_or_else(|| {
                let names: Vec<&str> = descriptors.iter().map(|descriptor| descriptor.name.as_str()).collect();
                invalid(format!("the schema has no record type `{name}`: it has {}", names.join(", ")))
            })
    }

    fn shown_version(&self, record: RecordId, newest: &'static RecordVtable) -> ShownVersion {
        // If the node has stopped, the read itself fails.
        ShownVersion(newest.before.and_then(|_| newest.at(self.json_version(record, newest).ok()??)))
    }

    /// Returns the version of records in JSON. Reads and writes share it, so that a record keeps its meaning when it is written back.
    fn json_version(&self, record: RecordId, newest: &RecordVtable) -> Result<Option<u8>> {
        if newest.eventual { Ok(self.backend.version_of_copy(record, newest)) } else { self.backend.active(record) }
    }

    /// Returns the version in which records of this type are written.
    fn written_version<'s>(&self, record_type: RecordType<'s>) -> Result<&'s VersionDescriptor> {
        let active = self.json_version(record_type.id, record_type.vtable)?;
        let versions = &record_type.descriptor.versions;
        let written = active.and_then(|active| versions.iter().find(|known| known.version == active));
        let newest = versions.last().filter(|_| record_type.vtable.eventual);
        let pending = || Error::UpgradePending { record: record_type.vtable.name.to_owned(), active };
        written.or(newest).ok_or_else(pending)
    }

    /// Returns the version whose indexes a query uses. A record type that cannot be written yet has no records.
    fn read_version<'s>(&self, record_type: RecordType<'s>) -> Result<&'s VersionDescriptor> {
        match self.written_version(record_type) {
            Err(Error::UpgradePending { .. }) => record_type.newest(),
            version => version,
        }
    }

    async fn stored(&self, record_type: RecordType<'_>, key: Vec<u8>) -> Result<Option<Bytes>> {
        self.source(record_type).get(record_type.stored_type(), key).await
    }
}

/// The version in which records are written, if some may be stored in an earlier one. A caller that writes such a record back
/// would otherwise store its old values, such as seconds, with their new meaning, such as milliseconds.
#[derive(Clone, Copy, Debug)]
struct ShownVersion(Option<&'static RecordVtable>);

impl ShownVersion {
    /// Leaves the value as it is if it cannot be converted, so that the caller can still see and correct it.
    fn convert(self, value: &[u8]) -> Cow<'_, [u8]> {
        let later = self.0.filter(|shown| ValueVersion::of(value) < shown.version);
        later.and_then(|shown| (shown.convert)(value).ok()).map_or(Cow::Borrowed(value), Cow::Owned)
    }
}

impl<'s> RecordType<'s> {
    fn to_json(self, value: &[u8]) -> Value {
        self.descriptor.to_json(&self.shown.convert(value))
    }

    fn shown_vtable(&self) -> &'static RecordVtable {
        self.shown.0.unwrap_or(self.vtable)
    }

    fn newest(&self) -> Result<&'s VersionDescriptor> {
        self.descriptor.versions.last().ok_or_else(|| invalid("the schema is empty".to_owned()))
    }

    fn stored_type(&self) -> StoredType {
        StoredType { id: self.id, vtable: self.vtable }
    }

    /// Returns the bytes of a whole key.
    fn key(&self, json: &Value) -> Result<Vec<u8>> {
        let newest = self.newest()?;
        let wrong = |reason| invalid(format!("the key of `{}`: {reason}", self.vtable.name));
        let key = key_from_json(&newest.key, json).map_err(wrong)?;
        key_to_json(&newest.key, &key)
            .map_err(|_| wrong(format!("expected an array with all of {}", newest.key_fields.join(", "))))?;
        Ok(key)
    }

    fn key_to_json(&self, key: &[u8]) -> Result<Value> {
        key_to_json(&self.newest()?.key, key).map_err(|error| self.codec_error(error.to_string()))
    }

    /// Returns the form of an index or a filter, or that of the key.
    fn form<'v>(&self, version: &'v VersionDescriptor, index: Option<&str>) -> Result<&'v KeyForm> {
        let Some(name) = index else { return Ok(&version.key) };
        let indexes = || version.indexes.iter().chain(&version.for_tools.filters).filter(|index| index.name != EXPIRY);
        indexes().find(|index| index.name == name).map(|index| &index.form).ok_or_else(|| {
            let later = self.descriptor.versions.iter().filter(|later| later.version > version.version);
            if later.flat_map(|it| it.indexes.iter().chain(&it.for_tools.filters)).any(|index| index.name == name) {
                return invalid(format!(
                    "JSON shows `{}` in version {}, which has no index `{name}` yet: finish the upgrade first",
                    self.vtable.name, version.version
                ));
            }

            let names: Vec<&str> = indexes().map(|index| index.name.as_str()).collect();
            let names = if names.is_empty() { "none".to_owned() } else { names.join(", ") };
            invalid(format!("`{}` has no index `{name}`: it has {names}", self.vtable.name))
        })
    }

    fn encode(&self, version: &VersionDescriptor, record: &Value, before: Option<&Value>) -> Result<Bytes> {
        // Stored bytes do not say how the merged fields have to change.
        let unreadable = || unreadable_value(record).filter(|_| !version.has_merged_fields());
        let value = match unreadable().filter(|_| version.writes_drafts()) {
            Some(value) => Ok(value),
            None => version.to_value(record, before).or_else(|reason| unreadable().ok_or(reason)),
        };
        value.map(Bytes::from).map_err(|reason| self.codec_error(reason))
    }

    /// Whether the result of `encode` is only a draft, which the Rust type must complete.
    fn is_draft(&self, value: &[u8]) -> bool {
        let is_it = |known: &VersionDescriptor| ValueVersion::of(value) == known.version;
        self.descriptor.versions.iter().any(|known| is_it(known) && known.writes_drafts())
    }

    fn codec_error(&self, reason: String) -> Error {
        Error::Codec { record: self.vtable.name.to_owned(), reason }
    }
}

fn invalid(reason: String) -> Error {
    Error::InvalidCall { call: "json", reason }
}

#[cfg(test)]
mod tests;
