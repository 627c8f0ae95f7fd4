//! Records as JSON, for programs that do not know the record types: web servers, web pages and tools.

mod changes;
mod query;

use std::any::Any;

use bytes::Bytes;
use serde_json::Value;

pub use self::changes::{JsonChange, JsonChanges};
pub use self::query::JsonQuery;
use super::origin::{Origin, RecordsOrigin};
use super::write::{check_size, submit};
use super::{Netabase, Receipt};
use crate::command::{RequestId, Write};
use crate::error::{Error, Result};
use crate::schema::{
    self, Catalog, RecordDescriptor, RecordId, RecordVtable, Schema, VersionDescriptor, key_from_json, merge,
};
use crate::storage::RowsExt;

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
/// | bytes | strings in hex |
/// | `Counter`, `Set`, `Text` | a number, an array, a string |
///
/// A key is the value of the key field, or an array if there are several.
///
/// A stored value that cannot be shown, for example because its type has its own `Deserialize`, becomes an object with the fields
/// `unreadable`, which says why, and `bytes`.
#[derive(Clone, Debug)]
pub struct JsonRecords {
    origin: Origin,
    catalog: Catalog,
    request: Option<RequestId>,
}

/// Stands for any schema: transactions of typed records need one.
enum AnySchema {}

impl Schema for AnySchema {
    type Key = ();

    const __RECORDS: &'static [RecordVtable] = &[];

    fn __key(_: usize, _: &dyn Any) {}
}

/// A record type of the schema.
#[derive(Clone, Copy, Debug)]
struct RecordType<'s> {
    id: RecordId,
    vtable: &'static RecordVtable,
    descriptor: &'s RecordDescriptor,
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
        Ok(JsonRecords { origin: self.origin.clone(), catalog: Catalog::of::<S>()?, request: None })
    }
}

impl JsonRecords {
    /// Names the next write, as [`Netabase::request_id`] does: a repetition under the same id returns the outcome of the first
    /// call. For records with `consistency = "eventual"`, this works on a node and on a client with its own copy, and for a week.
    ///
    /// ```
    /// # use netabase::prelude::*;
    /// # use serde::{Deserialize, Serialize};
    /// # use serde_json::json;
    /// # #[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
    /// # struct Account { #[netabase(key)] id: u64 }
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> netabase::Result<()> {
    /// # let directory = tempfile::tempdir().expect("a temporary directory");
    /// # let db = Netabase::<Account>::start().data_dir(directory.path()).await?;
    /// let records = db.json()?;
    /// records.put_record("account", &json!({"id": 7})).await?;
    /// let removal = records.request_id(*b"removal 00000042");
    /// for _ in 0..2 {
    ///     assert!(removal.remove_record("account", &json!(7)).await?.existed());
    /// }
    /// # db.shutdown().await
    /// # }
    /// ```
    #[must_use]
    pub fn request_id(&self, id: [u8; 16]) -> JsonRecords {
        JsonRecords { request: Some(RequestId(id)), ..self.clone() }
    }

    /// Returns the record with this key, as [`Netabase::get_record`] does.
    ///
    /// # Errors
    /// [`Error::InvalidCall`] if the schema has no such record type, or if the key has another type.
    pub async fn get_record(&self, record_type: &str, key: &Value) -> Result<Option<Value>> {
        let record_type = self.record_type(record_type)?;
        let value = self.stored(record_type, record_type.key(key)?).await?;
        Ok(value.map(|value| record_type.descriptor.to_json(&value)))
    }

    /// Stores a record, as [`Netabase::put_record`] does.
    ///
    /// A field with `merge` changes from its current value here to the given one. So a number that is one greater adds one.
    /// Without a value, it stays as it is.
    ///
    /// # Errors
    /// [`Error::Codec`] with the path of the field that is wrong, if the JSON does not fit the record type.
    pub async fn put_record(&self, record_type: &str, record: &Value) -> Result<Receipt> {
        let record_type = self.record_type(record_type)?;
        let version = self.written_version(record_type)?;
        if record_type.vtable.merged.is_none() {
            let value = record_type.encode(version, record, None)?;
            self.check_size(record_type, &value)?;
            let write = Write::Put { record: record_type.id, value };
            return submit::<AnySchema>(self.origin.clone(), *record_type.vtable, self.request, write).await;
        }
        let key = record_type.key_of(&record_type.encode(version, record, None)?)?;
        loop {
            let before = self.stored(record_type, key.clone()).await?;
            let json = before.as_ref().map(|before| record_type.descriptor.to_json(before));
            let value = record_type.encode(version, record, json.as_ref())?;
            self.check_size(record_type, &value)?;
            let write = Write::Put { record: record_type.id, value };
            // Nothing is written if the record has changed meanwhile.
            if let Some(applied) = self.origin.write_eventual(self.request, before, write).await? {
                return Ok(Receipt::local(applied));
            }
        }
    }

    /// Stores a record that was read as `before`, and changed since then. In fields with `merge`, only that difference counts:
    /// concurrent changes of others remain. All other fields get their new values.
    ///
    /// # Errors
    /// Those of [`put_record`](Self::put_record).
    pub async fn put_changed_record(&self, record_type: &str, before: &Value, record: &Value) -> Result<Receipt> {
        let record_type = self.record_type(record_type)?;
        let value = record_type.encode(self.written_version(record_type)?, record, Some(before))?;
        self.check_size(record_type, &value)?;
        let write = Write::Put { record: record_type.id, value };
        submit::<AnySchema>(self.origin.clone(), *record_type.vtable, self.request, write).await
    }

    /// Removes the record with this key, as [`Netabase::remove_record`] does.
    ///
    /// # Errors
    /// [`Error::InvalidCall`] if the schema has no such record type, or if the key has another type.
    pub async fn remove_record(&self, record_type: &str, key: &Value) -> Result<Receipt> {
        let record_type = self.record_type(record_type)?;
        let write = Write::Remove { record: record_type.id, key: record_type.key(key)?.into() };
        submit::<AnySchema>(self.origin.clone(), *record_type.vtable, self.request, write).await
    }

    /// Returns the records that a query selects, as [`Netabase::query`] does.
    ///
    /// # Errors
    /// [`Error::InvalidCall`] if there is no such record type or index, or if a value has another type.
    pub async fn query(&self, record_type: &str, query: &JsonQuery) -> Result<Vec<Value>> {
        let record_type = self.record_type(record_type)?;
        let plan = query.plan(record_type, self.written_version(record_type)?)?;
        let to_json = |value: &Bytes| record_type.descriptor.to_json(value);
        match self.origin.of(record_type.vtable) {
            RecordsOrigin::Local(node) => {
                let view = node.view_of(record_type.vtable)?;
                view.select(&plan, record_type.vtable)?.map(|row| Ok(to_json(&row?.value))).collect()
            }
            #[cfg(feature = "client")]
            RecordsOrigin::Member(client) => Ok(client.query(plan).await?.iter().map(to_json).collect()),
        }
    }

    fn record_type(&self, name: &str) -> Result<RecordType<'_>> {
        let (id, descriptors) = (RecordId::named(name), self.catalog.descriptor().records());
        let found = descriptors.iter().find(|descriptor| descriptor.name == name).zip(self.catalog.record(id));
        found.map(|(descriptor, vtable)| RecordType { id, vtable, descriptor }).ok_or_else(|| {
            let names: Vec<&str> = descriptors.iter().map(|descriptor| descriptor.name.as_str()).collect();
            invalid(format!("the schema has no record type `{name}`: it has {}", names.join(", ")))
        })
    }

    /// Returns the version in which records of this type are written.
    fn written_version<'s>(&self, record_type: RecordType<'s>) -> Result<&'s VersionDescriptor> {
        let active = self.origin.active(record_type.id)?;
        let versions = &record_type.descriptor.versions;
        let written = active.and_then(|active| versions.iter().find(|known| known.version == active));
        let newest = versions.last().filter(|_| record_type.vtable.eventual);
        let pending = || Error::UpgradePending { record: record_type.vtable.name.to_owned(), active };
        written.or(newest).ok_or_else(pending)
    }

    /// The changes to merged fields have a limit of their own.
    fn check_size(&self, record_type: RecordType<'_>, value: &Bytes) -> Result<()> {
        let limited = record_type.vtable.merged.and_then(|_| merge::plain(value));
        check_size(&self.origin, record_type.vtable.name, limited.as_ref().unwrap_or(value).len())
    }

    async fn stored(&self, record_type: RecordType<'_>, key: Vec<u8>) -> Result<Option<Bytes>> {
        match self.origin.of(record_type.vtable) {
            RecordsOrigin::Local(node) => {
                let view = node.view_of(record_type.vtable)?;
                Ok(view.record(record_type.id, record_type.vtable, &key)?.map(|(_, value)| value))
            }
            #[cfg(feature = "client")]
            RecordsOrigin::Member(client) => client.get(record_type.id, key).await,
        }
    }
}

impl RecordType<'_> {
    fn key(&self, json: &Value) -> Result<Vec<u8>> {
        let newest = self.descriptor.versions.last().ok_or_else(|| invalid("the schema is empty".to_owned()))?;
        key_from_json(&newest.key, json)
            .map_err(|reason| invalid(format!("the key of `{}`: {reason}", self.vtable.name)))
    }

    fn encode(&self, version: &VersionDescriptor, record: &Value, before: Option<&Value>) -> Result<Bytes> {
        let value = version.to_value(record, before).map_err(|reason| self.codec_error(reason))?;
        // The type may have rules of its own.
        self.key_of(&value)?;
        Ok(value.into())
    }

    fn key_of(&self, value: &[u8]) -> Result<Vec<u8>> {
        (self.vtable.rows)(value).map(|rows| rows.key).map_err(|reason| self.codec_error(reason))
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
