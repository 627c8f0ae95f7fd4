//! Writes of records in JSON.

mod check;
mod earlier_fields;
mod edits;
#[cfg(feature = "tools")]
mod import;
#[cfg(feature = "tools")]
mod numbers;
#[cfg(any(target_family = "wasm", feature = "testing"))]
mod open_text;
mod placeholder;
mod rust_types;
mod update;
#[cfg(target_family = "wasm")]
mod web_page;
mod whole;

use bytes::Bytes;
use futures::future::BoxFuture;
use serde_json::Value;

#[cfg(feature = "tools")]
pub use self::import::CheckedRecord;
#[cfg(any(target_family = "wasm", feature = "testing"))]
pub use self::open_text::PageSave;
use super::{JsonQuery, JsonRecords, RecordType, invalid};
#[cfg(doc)]
use crate::Netabase;
use crate::command::{Applied, Write};
#[cfg(doc)]
use crate::error::Error;
use crate::error::Result;
use crate::eventual::Basis;
use crate::handle::Receipt;
use crate::handle::bulk::write_all;
use crate::handle::create::new_key;
use crate::handle::encode::check_size;
use crate::handle::removal::remove_all;
use crate::handle::save::Target;
use crate::handle::write::submit;
use crate::read::StoredType;
use crate::schema::{Generator, insert_would_merge, is_placeholder};

impl JsonRecords {
    /// Stores a record, as [`Netabase::put_record`] does.
    ///
    /// A missing field with `merge` is empty. Any other missing field gets its `#[serde(default)]`, or `None`.
    /// A field with `since` gets its default, a renamed one may have its old name, and a retired one is ignored.
    ///
    /// The record is stored as its Rust type writes it: a `DateTime<Utc>` that is given with an offset, for example, in UTC.
    ///
    /// # Cancel safety
    /// If you drop the future, the write may still happen, at most once.
    ///
    /// # Errors
    /// [`Error::Codec`] with the path of the field that is wrong, if the JSON does not fit the record type.
    /// [`Error::InvalidCall`] if the key is the placeholder of a generated one, and has no record: use [`with_new_key`](Self::with_new_key).
    /// Also if the type has merged fields, and the key has a different record: use [`update_record`](Self::update_record).
    pub async fn put_record(&self, record_type: &str, record: &Value) -> Result<Receipt> {
        self.origin("put_record")?;
        let record_type = self.record_type(record_type)?;
        let (key, value) = self.checked(record_type, record, None).await?;
        let named = self.for_call("put_record", &[record])?;
        self.check_placeholder(record_type, &key).await?;
        named.submit(record_type, Write::Put { record: record_type.id, value }).await
    }

    /// Stores a record if there is none with the same key, as [`Netabase::insert_record`] does.
    ///
    /// # Cancel safety
    /// If you drop the future, the write may still happen, at most once.
    ///
    /// # Errors
    /// [`Error::AlreadyExists`], and those of [`put_record`](Self::put_record).
    pub async fn insert_record(&self, record_type: &str, record: &Value) -> Result<Receipt> {
        self.origin("insert_record")?;
        let record_type = self.record_type(record_type)?;
        let (key, value) = self.checked(record_type, record, None).await?;
        if record_type.vtable.eventual && is_placeholder(&key) && placeholder::has_generated_key(record_type)? {
            return Err(insert_would_merge(record_type.vtable.name));
        }
        let insert = Write::Insert { record: record_type.id, value };
        self.for_call("insert_record", &[record])?.submit(record_type, insert).await
    }

    /// Returns the record with a newly generated key, and stores nothing. Pass it to [`insert_record`](Self::insert_record),
    /// which you can repeat under a request id. Together they do what [`Netabase::create_record`] does.
    ///
    /// # Cancel safety
    /// If you drop the future, a number may remain unused.
    ///
    /// # Errors
    /// [`Error::InvalidCall`] if the key is not `generated` or the record is no object, and [`Error::NoQuorum`].
    pub async fn with_new_key(&self, record_type: &str, mut record: Value) -> Result<Value> {
        let origin = self.origin("with_new_key")?;
        let record_type = self.record_type(record_type)?;
        let (name, newest) = (record_type.vtable.name, record_type.newest()?);
        let field =
            self.read_version(record_type)?.for_tools.generated.as_ref().or(newest.for_tools.generated.as_ref());
        let field =
            field.ok_or_else(|| invalid(format!("the key of `{name}` is not generated: put it into the record")))?;
        let fields = record.as_object_mut().ok_or_else(|| invalid(format!("a new `{name}` must be an object")))?;
        let key = new_key(&origin, record_type.id, Generator::of(&newest.key)).await?;
        fields.insert(field.clone(), record_type.key_to_json(&key)?);
        Ok(record)
    }

    /// Removes the records that a query selects, as [`Netabase::remove_records`] does.
    ///
    /// # Cancel safety
    /// As for [`Netabase::remove_records`].
    ///
    /// # Errors
    /// Those of [`Netabase::remove_records`] and of [`query`](Self::query).
    pub async fn remove_records(&self, record_type: &str, query: &JsonQuery) -> Result<u64> {
        self.refuse_request_id("remove_records")?;
        let origin = self.origin("remove_records")?;
        let record_type = self.record_type(record_type)?;
        remove_all(&origin, query.removal_plan(self, record_type, self.read_version(record_type)?)?, record_type.vtable)
            .await
    }

    /// Stores many records, as [`Netabase::put_records`] does.
    ///
    /// # Cancel safety
    /// If you drop the future, no further record is sent. Any of the others may be stored.
    ///
    /// # Errors
    /// [`Error::Batch`] with the position of the first record that failed. Nothing was written after any other error.
    pub async fn put_records(&self, record_type: &str, records: Vec<Value>) -> Result<Receipt> {
        self.refuse_request_id("put_records")?;
        let origin = self.origin("put_records")?;
        let record_type = self.record_type(record_type)?;
        let checked = self.check_all(record_type, &records, None).await?;
        if let Some(key) = placeholder::only_placeholder(record_type, &checked)? {
            self.check_placeholder(record_type, &key).await?;
        }

        drop(records);
        #[cfg(target_family = "wasm")]
        if self.is_in_copy(record_type) {
            return self.put_all_in_copy(record_type.id, checked).await;
        }

        let record = record_type.id;
        let put = move |(key, value): (Vec<u8>, Bytes)| (key, value.len(), Write::Put { record, value });
        let puts = Box::new(checked.into_iter().map(move |checked| checked.map(put)));
        write_all(origin, record_type.vtable, puts, |_, outcome| outcome).await
    }

    /// Removes the record with this key, as [`Netabase::remove_record`] does.
    ///
    /// # Cancel safety
    /// If you drop the future, the write may still happen, at most once.
    ///
    /// # Errors
    /// [`Error::InvalidCall`] if the schema has no such record type, or if the key has another type.
    pub async fn remove_record(&self, record_type: &str, key: &Value) -> Result<Receipt> {
        let origin = self.origin("remove_record")?;
        let record_type = self.record_type(record_type)?;
        let named = self.for_call("remove_record", &[key])?;
        let key = record_type.key(key)?;
        check_size(&origin, record_type.vtable.name, key.len())?;
        named.submit(record_type, Write::Remove { record: record_type.id, key: key.into() }).await
    }

    /// Returns the key under which this record would be stored.
    ///
    /// # Cancel safety
    /// Dropping the future has no effect on the records, and frees what the call holds.
    ///
    /// # Errors
    /// Those of [`put_record`](Self::put_record).
    pub async fn key_of(&self, record_type: &str, record: &Value) -> Result<Value> {
        let record_type = self.record_type(record_type)?;
        record_type.key_to_json(&self.checked(record_type, record, None).await?.0)
    }

    pub(super) async fn submit(&self, record_type: RecordType<'_>, write: Write) -> Result<Receipt> {
        submit(self.origin("write")?, record_type.vtable, self.request, write).await
    }
}

impl Target for JsonRecords {
    fn read_value(&self, record: StoredType, key: Vec<u8>) -> BoxFuture<'_, Result<Option<Bytes>>> {
        Box::pin(self.backend.records(record.vtable).get(record, key))
    }

    fn write_on(&self, basis: Basis, write: Write) -> BoxFuture<'_, Result<Applied>> {
        Box::pin(async move { self.origin("write")?.write_eventual(self.request, basis, write).await })
    }
}
