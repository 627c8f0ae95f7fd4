//! The calls with which an app states what a write means: an edit, an undo or an import.

use bytes::Bytes;
use serde_json::Value;

use super::check::Checked;
use super::placeholder::only_placeholder;
use super::read_facts::ReadFacts;
#[cfg(doc)]
use crate::Netabase;
use crate::command::Write;
use crate::error::{Error, Result};
use crate::eventual::Basis;
use crate::handle::import::insert_missing;
use crate::handle::json::{JsonRecords, RecordType, invalid};
use crate::handle::save::{Change, explain_replaced, save};
use crate::handle::undo::{Token, read_with_token, restore, take};
use crate::handle::{Receipt, RemovedRecord};
use crate::read::StoredType;
use crate::schema::merge::{EditedFields, Merge as _, Text};

impl JsonRecords {
    /// Stores what has changed from `before` to `after`, as [`Netabase::save_changes`] does. The other fields keep their stored
    /// values, also without `merge_fields`.
    ///
    /// Each call counts, so pass the version of your last save as `before`, and repeat a call only under a
    /// [request id](Self::request_id). If the key has got a new record since, that
    /// one gets the changes. Under a read rule, the call [fails instead](crate::docs::other_calls#removals) if the type has merged fields.
    /// If `before` was read through another node or client, it then also fails after a mere rename.
    ///
    /// # Cancel safety
    /// If you drop the future, the write may still happen, at most once.
    ///
    /// # Errors
    /// Those of [`Netabase::save_changes`] and of [`put_record`](Self::put_record).
    pub async fn save_changes(&self, record_type: &str, before: &Value, after: &Value) -> Result<Receipt> {
        self.origin("save_changes")?;
        let record_type = self.record_type(record_type)?;
        if !record_type.vtable.eventual {
            let name = record_type.vtable.name;
            let reason = format!("`{name}` is not eventually consistent: change its fields in an update");
            return Err(Error::InvalidCall { call: "save_changes", reason });
        }
        let (key, whole) = self.checked(record_type, after, Some(before)).await?;
        let (read_key, read) = self.checked(record_type, before, Some(before)).await?;
        if read_key != key {
            let reason =
                "the two versions have different keys: to move a record, put the new one and remove the old one";
            return Err(invalid(reason.to_owned()));
        }
        let named = self.for_call("save_changes", &[before, after])?;
        if before == after {
            return Ok(Receipt::nothing());
        }
        self.check_placeholder(record_type, &key).await?;

        let facts = ReadFacts::of(self, record_type, &key, before, after).await;
        let edited = |value| with_edits(record_type, value, before, after);
        let change = async |stored: Option<Bytes>| {
            let Some(stored) = stored else {
                let basis = Basis::Edit(EditedFields::between(record_type.vtable, &read, &whole));
                return Ok(Change::Put(basis, facts.attach_to_save(edited(whole.clone())?, None).await?));
            };
            let mut changed = with_changes(record_type.to_json(&stored), before, after);
            record_type.newest()?.take_merged_fields(&mut changed, after);
            let (_, value) = self.checked(record_type, &changed, Some(before)).await?;
            Ok(Change::Replace(facts.attach_to_save(edited(value)?, Some(&stored)).await?))
        };
        let applied = save(&*named, record_type.stored_type(), &key, &change).await.map_err(explain_replaced)?;
        Ok(applied.map_or_else(Receipt::nothing, |applied| facts.on_saved(applied)))
    }

    /// Removes a record, and returns a token for its undo, as [`Netabase::take_record`] does.
    ///
    /// # Cancel safety
    /// If you drop the future, the removal may still happen.
    ///
    /// # Errors
    /// Those of [`Netabase::take_record`] and of [`remove_record`](Self::remove_record).
    pub async fn take_record(&self, record_type: &str, key: &Value) -> Result<Option<RemovedRecord<Value>>> {
        self.refuse_request_id("take_record")?;
        let origin = self.origin("take_record")?;
        let record_type = self.record_type(record_type)?;
        let key = record_type.key(key)?;
        let stored_type = record_type.stored_type();
        let found = read_with_token(origin.clone(), stored_type, key, |value| Ok(record_type.to_json(value))).await?;

        // A tool has no check of its own.
        #[cfg(feature = "tools")]
        if let Some(found) = &found
            && !self.catalog.has_types()
            && let Some(Err(crate::Error::CheckFailed { record, reason })) =
                self.check_records(stored_type.vtable.name, std::slice::from_ref(found.record())).await?.pop()
        {
            return Err(crate::handle::undo::undo_would_fail(&record, &reason));
        }
        take(origin, stored_type, found).await
    }

    /// Undoes that removal, as [`Netabase::restore_record`] does.
    ///
    /// # Cancel safety
    /// If you drop the future, the write may still happen, at most once.
    ///
    /// # Errors
    /// Those of [`Netabase::restore_record`].
    pub async fn restore_record(&self, removed: &RemovedRecord<Value>) -> Result<Receipt> {
        self.refuse_request_id("restore_record")?;
        self.origin("restore_record")?;
        self.restore(removed.token.clone()).await
    }

    /// Stores those of these records whose key has none, as [`Netabase::import_records`] does.
    ///
    /// # Cancel safety
    /// As for [`put_records`](Self::put_records).
    ///
    /// # Errors
    /// Those of [`Netabase::import_records`].
    pub async fn import_records(&self, record_type: &str, records: Vec<Value>) -> Result<u64> {
        self.refuse_request_id("import_records")?;
        let origin = self.origin("import_records")?;
        let record_type = self.record_type(record_type)?;
        let RecordType { id: record, vtable, .. } = record_type;
        let checked = self.check_as_copies(record_type, &records).await?;
        only_placeholder(record_type, &checked)?;

        let insert = move |(key, value): (Vec<u8>, Bytes)| (key, value.len(), Write::Insert { record, value });
        let inserts = Box::new(checked.into_iter().map(move |checked| checked.map(insert)));
        insert_missing(origin, StoredType { id: record, vtable }, inserts).await
    }

    /// Encodes merged values as an earlier read, like those of a deserialized record. As new changes, they would add up with the
    /// import of another copy, and with the original that a device retries.
    async fn check_as_copies(&self, record_type: RecordType<'_>, records: &[Value]) -> Result<Vec<Result<Checked>>> {
        if !record_type.newest()?.has_merged_fields() {
            return self.check_all(record_type, records, None).await;
        }

        let mut checked = Vec::with_capacity(records.len());
        for record in records {
            checked.extend(self.check_all(record_type, std::slice::from_ref(record), Some(record)).await?);
        }
        Ok(checked)
    }

    pub(super) async fn restore(&self, token: Token) -> Result<Receipt> {
        let record_type = self.record_type(&token.record_type)?;
        restore(self.origin("write")?, record_type.stored_type(), record_type.newest()?.has_merged_fields(), token)
            .await
    }
}

/// Gives the stored record those fields of `after` that differ from `before`.
pub(super) fn with_changes(stored: Value, before: &Value, after: &Value) -> Value {
    let (Value::Object(mut fields), Value::Object(old), Value::Object(new)) = (stored, before, after) else {
        return after.clone();
    };
    for name in old.keys().chain(new.keys()).filter(|name| old.get(*name) != new.get(*name)) {
        match new.get(name) {
            Some(value) => fields.insert(name.clone(), value.clone()),
            None => fields.remove(name),
        };
    }
    Value::Object(fields)
}

/// Marks the edits of each text as new ones. The node would otherwise take the equal edit of another user for a repetition.
fn with_edits(record_type: RecordType<'_>, mut value: Bytes, before: &Value, after: &Value) -> Result<Bytes> {
    let version = record_type.newest()?;
    for name in version.text_names().filter(|name| before[name] != after[name]) {
        let Some((old, new)) = before[name].as_str().zip(after[name].as_str()) else { continue };
        let mut text = Text::from(old);
        text.__forget_changes();
        text.set(new);
        text.__begin_write();
        value = version.with_text(&value, name, &text).map_err(|reason| record_type.codec_error(reason))?.into();
    }
    Ok(value)
}
