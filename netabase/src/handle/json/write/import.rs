//! The calls with which a tool imports records: each record has its own outcome.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use serde_json::Value;

use super::check::Checked;
use super::placeholder::has_generated_key;
use crate::command::{Action, Transaction, Write};
use crate::error::{Error, Result};
use crate::handle::Receipt;
use crate::handle::bulk::write_all;
use crate::handle::json::{JsonRecords, RecordType, invalid};
use crate::handle::pipeline::{IN_FLIGHT_MAX, run_all};
use crate::schema::{Question, ValueType, is_placeholder};
use crate::sync::lock;

/// A record that its Rust type accepts. Returned by [`JsonRecords::check_records`].
#[derive(Clone, Debug)]
pub struct CheckedRecord {
    record_type: &'static str,
    key: Vec<u8>,
    json_key: Value,
    has_placeholder: bool,
    value: Bytes,
}

impl CheckedRecord {
    /// Returns the key under which the record would be stored.
    #[must_use]
    pub fn key(&self) -> &Value {
        &self.json_key
    }

    /// Returns whether its key is the placeholder of a generated one.
    #[doc(hidden)]
    #[must_use]
    pub fn has_placeholder(&self) -> bool {
        self.has_placeholder
    }

    /// Returns the bytes for `JsonRecords::put_encoded`.
    #[doc(hidden)]
    #[must_use]
    pub fn encoded(&self) -> &[u8] {
        &self.value
    }
}

/// For the command line.
#[doc(hidden)]
impl JsonRecords {
    /// Returns what the records of this type are in JSON. Needs the cargo feature `tools`.
    ///
    /// # Cancel safety
    /// Dropping the future has no effect on the records, and frees what the call holds.
    ///
    /// # Errors
    /// [`Error::InvalidCall`] if the schema has no such record type.
    pub async fn field_types(&self, record_type: &str) -> Result<ValueType> {
        Ok(self.read_version(self.record_type(record_type)?)?.field_types())
    }

    /// Returns the name of the key field in JSON, if the key is generated. Needs the cargo feature `tools`.
    ///
    /// # Errors
    /// [`Error::InvalidCall`] if the schema has no such record type.
    pub fn generated_field(&self, record_type: &str) -> Result<Option<String>> {
        Ok(self.read_version(self.record_type(record_type)?)?.for_tools.generated.clone())
    }

    /// Returns a made-up record that the Rust type accepts. `None` if the type accepts none of the candidates.
    /// Needs the cargo feature `tools`.
    ///
    /// # Cancel safety
    /// Dropping the future has no effect on the records, and frees what the call holds.
    ///
    /// # Errors
    /// [`Error::InvalidCall`] if the schema has no such record type, and [`Error::NoQuorum`].
    pub async fn example(&self, record_type: &str) -> Result<Option<Value>> {
        let record_type = self.record_type(record_type)?;
        self.example_of(record_type, self.read_version(record_type)?).await
    }

    /// Lets the Rust type check each record, and stores nothing. Unique indexes and references are only checked by a write. Needs
    /// the cargo feature `tools`.
    ///
    /// # Cancel safety
    /// Dropping the future has no effect on the records, and frees what the call holds.
    ///
    /// # Errors
    /// For each record, [`Error::Codec`], [`Error::CheckFailed`] or [`Error::RecordTooLarge`]. For the call, those of [`example`](Self::example).
    pub async fn check_records(&self, record_type: &str, records: &[Value]) -> Result<Vec<Result<CheckedRecord>>> {
        let record_type = self.record_type(record_type)?;
        let is_generated = has_generated_key(record_type)?;
        let mut checked = self.check_all(record_type, records, None).await?;
        self.run_check(record_type, &mut checked).await?;

        let checked = checked.into_iter().map(|checked| {
            let (key, value) = checked?;
            let json_key = record_type.key_to_json(&key)?;
            let has_placeholder = is_generated && is_placeholder(&key);
            Ok(CheckedRecord { record_type: record_type.vtable.name, key, json_key, has_placeholder, value })
        });
        Ok(checked.collect())
    }

    /// Replaces each record that the function of `check` refuses by its error.
    async fn run_check(&self, record_type: RecordType<'_>, records: &mut [Result<Checked>]) -> Result<()> {
        if !self.has_check(record_type).await? {
            return Ok(());
        }
        let values = Vec::from_iter(records.iter().flatten().map(|(_, value)| value.clone()));
        let answers = self.ask(record_type, Question::Check, &values).await?;
        for (record, answer) in records.iter_mut().filter(|record| record.is_ok()).zip(answers) {
            if let Err(reason) = answer {
                *record = Err(Error::CheckFailed { record: record_type.vtable.name.to_owned(), reason });
            }
        }
        Ok(())
    }

    /// Stores records as [`put_records`](Self::put_records) does, and returns the outcome of each. It sends no further record after
    /// an error for which `may_continue` is `false`, and the list is then shorter. Needs the cargo feature `tools`.
    ///
    /// # Cancel safety
    /// If you drop the future, no further record is sent. Any of the others may be stored.
    ///
    /// # Errors
    /// For each record, those of [`put_record`](Self::put_record). The call itself fails in the directory of a stopped node.
    pub async fn put_checked(
        &self,
        records: Vec<CheckedRecord>,
        may_continue: fn(&Error) -> bool,
    ) -> Result<Vec<Result<Receipt>>> {
        self.refuse_request_id("put_checked")?;
        let origin = self.origin("put_checked")?;
        let outcomes = Arc::new(Mutex::new(Vec::new()));
        let has_ended = Arc::new(AtomicBool::new(false));
        let note = {
            let outcomes = Arc::clone(&outcomes);
            let has_ended = Arc::clone(&has_ended);
            move |position, outcome: Result<Receipt>| {
                has_ended.fetch_or(outcome.as_ref().is_err_and(|error| !may_continue(error)), Ordering::Relaxed);
                lock(&outcomes).push((position, outcome));
                Ok(Receipt::nothing())
            }
        };

        let only_type = records
            .first()
            .map(|first| first.record_type)
            .filter(|name| records.iter().all(|it| it.record_type == *name));
        let only_type = only_type.map(|name| self.record_type(name)).transpose()?;
        let records = records.into_iter().take_while(|_| !has_ended.load(Ordering::Relaxed));
        if let Some(RecordType { id: record, vtable, .. }) = only_type {
            let puts =
                records.map(|CheckedRecord { key, value, .. }| Ok((key, value.len(), Write::Put { record, value })));
            write_all(origin, vtable, Box::new(puts), note).await?;
        } else {
            let writes = records.enumerate();
            let writes =
                writes.map(|(position, checked)| Ok((checked.key.clone(), checked.value.len(), (position, checked))));
            let put = |(position, CheckedRecord { record_type, value, .. })| {
                let records = self.clone();
                let note = note.clone();
                async move {
                    let record_type = records.record_type(record_type)?;
                    note(position, records.submit(record_type, Write::Put { record: record_type.id, value }).await)
                }
            };
            run_all(writes, IN_FLIGHT_MAX, origin.window(), put).await?;
        }

        let mut outcomes = std::mem::take(&mut *lock(&outcomes));
        outcomes.sort_unstable_by_key(|(position, _): &(usize, _)| *position);
        Ok(outcomes.into_iter().map(|(_, outcome)| outcome).collect())
    }

    /// Stores checked records of an agreed type in their order, all or none. The command line keeps them in a file until it has
    /// checked its whole input. Together they may take [`record_bytes_max`](Self::record_bytes_max) bytes.
    ///
    /// # Cancel safety
    /// If you drop the future, the write may still happen, at most once.
    ///
    /// # Errors
    /// Those of [`put_record`](Self::put_record), and [`Error::InvalidCall`] for an eventually consistent type.
    pub async fn put_encoded(&self, record_type: &str, values: Vec<Vec<u8>>) -> Result<()> {
        self.refuse_request_id("put_encoded")?;
        let origin = self.origin("put_encoded")?;
        let record_type = self.record_type(record_type)?;
        if record_type.vtable.eventual {
            return Err(invalid(format!("`{}` has no transactions: use `put_checked`", record_type.vtable.name)));
        }

        let put = |value: Vec<u8>| Write::Put { record: record_type.id, value: value.into() };
        let transaction = Transaction { writes: values.into_iter().map(put).collect(), ..Transaction::default() };
        origin.submit(Action::Transact(Arc::new(transaction))).await.map(drop)
    }
}

#[cfg(feature = "console")]
impl JsonRecords {
    /// Stores a record if the one under its key meets a condition, in one step, and returns whether it has.
    pub(crate) async fn put_checked_if(
        &self,
        json: &Value,
        CheckedRecord { record_type, key, value, .. }: CheckedRecord,
        condition: impl Fn(Option<Value>) -> bool + Sync,
    ) -> Result<bool> {
        use crate::handle::save::{Change, save};
        use crate::handle::transaction::{Run, TransactOptions, transact};

        let record_type = self.record_type(record_type)?;
        let is_met = |stored: Option<Bytes>| condition(stored.map(|stored| record_type.to_json(&stored)));
        if record_type.vtable.eventual {
            if is_met(None) {
                return match self.submit(record_type, Write::Insert { record: record_type.id, value }).await {
                    Err(Error::AlreadyExists { .. }) => Ok(false),
                    inserted => inserted.map(|_| true),
                };
            }
            let change = async |stored: Bytes| {
                if !is_met(Some(stored.clone())) {
                    return Ok(Change::None);
                }
                if !record_type.newest()?.has_merged_fields() {
                    return Ok(Change::Replace(value.clone()));
                }
                let (before, mut after) = (record_type.to_json(&stored), record_type.to_json(&value));
                // JSON shows a text without its edits.
                record_type.newest()?.take_merged_fields(&mut after, json);
                Ok(Change::Replace(self.checked(record_type, &after, Some(&before)).await?.1))
            };
            return Ok(save(self, record_type.stored_type(), &key, &change).await?.is_some());
        }

        let (key, value, is_met) = (&key, &value, &is_met);
        let put = |run: Arc<Run>| async move {
            if !is_met(run.snapshot.get(record_type.stored_type(), key.clone()).await?) {
                return Ok(false);
            }
            run.write(Write::Put { record: record_type.id, value: value.clone() }).map(|()| true)
        };
        transact(&self.origin("write")?, TransactOptions::default(), put).await.map(|(_, is_stored)| is_stored)
    }
}
