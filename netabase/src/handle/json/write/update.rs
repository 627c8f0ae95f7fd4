//! Writes that change some fields of a stored record, and leave the others.

use bytes::Bytes;
use serde_json::Value;

use super::check::Checked;
use super::earlier_fields::{in_newest_version, with_current_names};
#[cfg(doc)]
use crate::Netabase;
use crate::command::{Applied, Write};
use crate::error::Result;
use crate::handle::Receipt;
use crate::handle::bulk_update::Update;
use crate::handle::json::{JsonQuery, JsonRecords, RecordType, invalid};
use crate::handle::save::{Change, Target, save};
use crate::schema::{Question, evolution, unreadable_value};

impl JsonRecords {
    /// Changes the fields that `patch` names, in one step, as [`Netabase::update_record`] does. Returns `None` if there is no record.
    ///
    /// The patch is a JSON merge patch (RFC 7396): objects merge, and any other value replaces the stored one. `null` removes an entry of
    /// a map, sets an `Option` to `None`, and gives a field with `#[serde(default)]` its default. Another variant of an enum replaces the current one.
    ///
    /// A merged field takes an operation instead of a value:
    ///
    /// | Type | Operation |
    /// | --- | --- |
    /// | `Counter` | `{"add": 1}` |
    /// | `Set` | `{"insert": ["new"], "remove": ["old"]}`, or one of both |
    /// | `Text` | `{"append": "…"}`, or `{"replace": "…", "with": "…"}` for a passage that occurs once |
    ///
    /// ```
    /// # use netabase::prelude::*;
    /// # use serde::{Deserialize, Serialize};
    /// # use serde_json::json;
    /// # #[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
    /// # struct Account { #[netabase(key)] id: u64, city: String, balance: i64 }
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> netabase::Result<()> {
    /// # let directory = tempfile::tempdir().expect("a temporary directory");
    /// # let db = Netabase::<Account>::start().data_dir(directory.path()).await?;
    /// db.put_record(Account { id: 7, city: "Paris".into(), balance: 10 }).await?;
    /// db.json()?.update_record("account", &json!(7), &json!({"city": "Oslo"})).await?;
    /// assert_eq!(db.get_record(7).await?, Some(Account { id: 7, city: "Oslo".into(), balance: 10 }));
    /// # db.shutdown().await
    /// # }
    /// ```
    ///
    /// # Cancel safety
    /// If you drop the future, the write may still happen, at most once.
    ///
    /// # Errors
    /// [`Error::InvalidCall`](crate::Error::InvalidCall) if the patch is no object or changes the key, and those of
    /// [`put_record`](Self::put_record).
    pub async fn update_record(&self, record_type: &str, key: &Value, patch: &Value) -> Result<Option<Receipt>> {
        self.origin("update_record")?;
        let record_type = self.record_type(record_type)?;
        let named = self.for_call("update_record", &[key, patch])?;
        let key = record_type.key(key)?;
        #[cfg(feature = "client")]
        if !record_type.vtable.eventual {
            return named.update_agreed(record_type, key, patch).await;
        }

        Ok(self.update_eventual(&*named, record_type, &key, patch).await?.map(Receipt::local))
    }

    /// Applies a patch to each record that a query selects, as [`Netabase::update_records`] does.
    ///
    /// # Cancel safety
    /// As for [`Netabase::update_records`].
    ///
    /// # Errors
    /// Those of [`Netabase::update_records`], of [`update_record`](Self::update_record) and of [`query`](Self::query).
    pub async fn update_records(&self, record_type: &str, query: &JsonQuery, patch: &Value) -> Result<u64> {
        self.refuse_request_id("update_records")?;
        let origin = self.origin("update_records")?;
        let record_type = self.record_type(record_type)?;
        let plan = query.removal_plan(self, record_type, self.read_version(record_type)?)?;
        let new_value = |stored: Bytes| {
            Box::pin(async move {
                let key = self.ask(record_type, Question::Key, std::slice::from_ref(&stored)).await?.pop();
                let key = key.expect("each value has an answer").map_err(|reason| record_type.codec_error(reason))?;
                Ok(self.patched(record_type, &key, &stored, patch).await?.payload().clone())
            }) as _
        };
        let update = Update { origin: &origin, record: record_type.stored_type(), new_value: &new_value };
        update.run(plan, &record_type.newest()?.key).await
    }

    #[cfg(feature = "client")]
    async fn update_agreed(&self, record_type: RecordType<'_>, key: Vec<u8>, patch: &Value) -> Result<Option<Receipt>> {
        use crate::command::CallKind;
        use crate::handle::request::{Request, transact_once};
        use crate::handle::transaction::{Run, TransactOptions, transact};

        let key = &key;
        let update = |run: std::sync::Arc<Run>| async move {
            let Some(stored) = run.snapshot.get(record_type.stored_type(), key.clone()).await? else {
                return Ok(false);
            };
            run.write(self.patched(record_type, key, &stored, patch).await?)?;
            Ok(true)
        };

        let origin = self.origin("write")?;
        let updated = Some(&(record_type.id, Bytes::from(key.clone())));
        let (receipt, has_existed) = match self.request {
            Some(request) => {
                transact_once(&origin, Request::new(request), CallKind::Update(record_type.id), updated, update).await?
            }
            None => transact(&origin, TransactOptions { updated, ..TransactOptions::default() }, update).await?,
        };
        Ok(has_existed.then(|| receipt.of_update()))
    }

    pub(in crate::handle::json) async fn update_eventual(
        &self,
        target: &dyn Target,
        record_type: RecordType<'_>,
        key: &[u8],
        patch: &Value,
    ) -> Result<Option<Applied>> {
        let change = async |stored: Bytes| {
            Ok(Change::Replace(self.patched(record_type, key, &stored, patch).await?.payload().clone()))
        };
        save(target, record_type.stored_type(), key, &change).await
    }

    /// Returns the write that applies a patch to this stored value.
    pub(in crate::handle::json) async fn patched(
        &self,
        record_type: RecordType<'_>,
        key: &[u8],
        stored: &[u8],
        patch: &Value,
    ) -> Result<Write> {
        let (new_key, value) = self.with_patch(record_type, stored, patch).await?;
        if new_key != key {
            let remedy = if record_type.vtable.eventual {
                "call `move_record`"
            } else {
                "store a new record, and remove this one"
            };
            return Err(invalid(format!("a patch cannot change the key: {remedy}")));
        }
        Ok(Write::Put { record: record_type.id, value })
    }

    pub(super) async fn with_patch(
        &self,
        record_type: RecordType<'_>,
        stored: &[u8],
        patch: &Value,
    ) -> Result<Checked> {
        if !patch.is_object() {
            return Err(invalid("a patch must be an object with the fields to change".to_owned()));
        }

        self.check_retired_fields(record_type, patch)?;
        let before = record_type.to_json(stored);
        let mut version = self.written_version(record_type)?;
        let mut base = before.clone();
        let is_converted = self.names_later_field(record_type, version, patch)?;
        if is_converted {
            base = in_newest_version(record_type, version, stored, patch)?;
            version = record_type.newest()?;
        }
        let mut plain_patch = with_current_names(record_type, version, std::slice::from_ref(patch))[0].clone();
        let operations = version.take_operations(&mut plain_patch);
        let after = version.patched(base, &plain_patch).map_err(|reason| record_type.codec_error(reason))?;
        // Such an object stands for raw bytes, which a user of the rules must not write.
        if unreadable_value(&before).or(unreadable_value(&after)).is_some() {
            return Err(record_type.codec_error("an unreadable record cannot be patched: replace it".to_owned()));
        }

        let (key, mut value) = self.checked(record_type, &after, Some(&after)).await?;
        if !operations.is_empty() {
            value =
                version.with_operations(&value, &operations).map_err(|reason| record_type.codec_error(reason))?.into();
        }

        // A patch that clears a dropped field must not get the stored value back.
        let sets_dropped = |(old, new): &(&str, Option<&str>)| new.is_none() && patch.get(old).is_some();
        if is_converted && !record_type.descriptor.former_fields(version).iter().any(sets_dropped) {
            value = self.within_limit(record_type, evolution::complete_update(record_type.vtable, value, stored))?;
        }
        Ok((key, value))
    }
}
