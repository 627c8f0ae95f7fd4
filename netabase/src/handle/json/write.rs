//! Writes of records in JSON.

use std::any::Any;

use bytes::Bytes;
use serde_json::Value;

use super::{JsonRecords, RecordType};
use crate::command::Write;
use crate::error::Result;
use crate::handle::Receipt;
use crate::handle::pipeline::run_all;
use crate::handle::write::{check_size, submit};
use crate::schema::{RecordVtable, Schema, merge};
#[cfg(doc)]
use crate::{Error, Netabase};

/// Stands for any schema: transactions of typed records need one.
enum AnySchema {}

impl Schema for AnySchema {
    type Key = ();
    type LogEntry = crate::LogEntry<Self>;

    const __RECORDS: &'static [RecordVtable] = &[];

    fn __key(_: usize, _: &dyn Any) {}
}

impl JsonRecords {
    /// Stores a record, as [`Netabase::put_record`] does.
    ///
    /// A field with `merge` changes from its current value here to the given one. So a number that is one greater adds one.
    /// Without a value, it stays as it is.
    ///
    /// # Errors
    /// [`Error::Codec`] with the path of the field that is wrong, if the JSON does not fit the record type.
    pub async fn put_record(&self, record_type: &str, record: &Value) -> Result<Receipt> {
        let record_type = self.record_type(record_type)?;
        let value = self.encode(record_type, record, None)?;
        let key = self.checked_key(record_type, &value).await?;
        self.put(record_type, record, key, value).await
    }

    /// Stores many records, as [`Netabase::put_records`] does. A request id has no effect on this call.
    ///
    /// # Errors
    /// [`Error::Batch`] with the position of the first record that failed. Nothing was written after any other error.
    pub async fn put_records(&self, record_type: &str, records: Vec<Value>) -> Result<Receipt> {
        let record_type = self.record_type(record_type)?;
        let mut values = Vec::with_capacity(records.len());
        let encoded = records
            .iter()
            .try_for_each(|record| self.encode(record_type, record, None).map(|value| values.push(value)));
        let keys = self.checked_keys(record_type, &values).await?;
        let mut writes = Vec::with_capacity(keys.len());
        for ((record, key), value) in records.into_iter().zip(keys).zip(values) {
            writes.push(key.map(|key| (key.clone(), (record, key, value))));
        }
        writes.extend(encoded.err().map(Err));
        let put = |(record, key, value)| {
            let (records, name) = (JsonRecords { request: None, ..self.clone() }, record_type.vtable.name);
            async move { records.put(records.record_type(name)?, &record, key, value).await }
        };
        run_all(writes.into_iter(), put).await
    }

    /// Stores a record that was read as `before`, and changed since then. In fields with `merge`, only that difference counts:
    /// concurrent changes of others remain. All other fields get their new values.
    ///
    /// # Errors
    /// Those of [`put_record`](Self::put_record).
    pub async fn put_changed_record(&self, record_type: &str, before: &Value, record: &Value) -> Result<Receipt> {
        let record_type = self.record_type(record_type)?;
        let value = self.encode(record_type, record, Some(before))?;
        self.checked_key(record_type, &value).await?;
        self.submit(record_type, Write::Put { record: record_type.id, value }).await
    }

    /// Removes the record with this key, as [`Netabase::remove_record`] does.
    ///
    /// # Errors
    /// [`Error::InvalidCall`] if the schema has no such record type, or if the key has another type.
    pub async fn remove_record(&self, record_type: &str, key: &Value) -> Result<Receipt> {
        let record_type = self.record_type(record_type)?;
        self.submit(record_type, Write::Remove { record: record_type.id, key: record_type.key(key)?.into() }).await
    }

    /// Returns the key under which this record would be stored.
    ///
    /// # Errors
    /// Those of [`put_record`](Self::put_record).
    pub async fn key_of(&self, record_type: &str, record: &Value) -> Result<Value> {
        let record_type = self.record_type(record_type)?;
        record_type.key_to_json(&self.checked_key(record_type, &self.encode(record_type, record, None)?).await?)
    }

    async fn put(&self, record_type: RecordType<'_>, record: &Value, key: Vec<u8>, value: Bytes) -> Result<Receipt> {
        if !record_type.newest()?.has_merged_fields() {
            return self.submit(record_type, Write::Put { record: record_type.id, value }).await;
        }
        loop {
            let before = self.stored(record_type, key.clone()).await?;
            let json = before.as_ref().map(|before| record_type.descriptor.to_json(before));
            let write = Write::Put { record: record_type.id, value: self.encode(record_type, record, json.as_ref())? };
            // Nothing is written if the record has changed meanwhile.
            if let Some(applied) = self.origin()?.write_eventual(self.request, before, write).await? {
                return Ok(Receipt::local(applied));
            }
        }
    }

    async fn submit(&self, record_type: RecordType<'_>, write: Write) -> Result<Receipt> {
        submit::<AnySchema>(self.origin()?.clone(), *record_type.vtable, self.request, write).await
    }

    fn encode(&self, record_type: RecordType<'_>, record: &Value, before: Option<&Value>) -> Result<Bytes> {
        let (origin, version) = (self.origin()?, self.written_version(record_type)?);
        let value = record_type.encode(version, record, before)?;
        // The changes to merged fields have a limit of their own.
        let limited = version.has_merged_fields().then(|| merge::plain(&value)).flatten();
        check_size(origin, record_type.vtable.name, limited.as_ref().unwrap_or(&value).len())?;
        Ok(value)
    }

    async fn checked_key(&self, record_type: RecordType<'_>, value: &Bytes) -> Result<Vec<u8>> {
        self.checked_keys(record_type, std::slice::from_ref(value)).await?.pop().expect("each value has a result")
    }

    /// Decodes the values with their Rust type, which may have rules of its own, and returns their keys.
    async fn checked_keys(&self, record_type: RecordType<'_>, values: &[Bytes]) -> Result<Vec<Result<Vec<u8>>>> {
        let keys: Vec<_> = match self.origin()? {
            #[cfg(feature = "client")]
            super::Origin::Client { client, .. } if !self.catalog.has_types() => {
                client.shared.keys(record_type.id, values).await?.into_iter().map(|key| key.map(Vec::from)).collect()
            }
            _ => values.iter().map(|value| (record_type.vtable.rows)(value).map(|rows| rows.key)).collect(),
        };
        Ok(keys.into_iter().map(|key| key.map_err(|reason| record_type.codec_error(reason))).collect())
    }
}
