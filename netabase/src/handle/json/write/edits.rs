//! The calls with which an app states what a write means: an edit, a move, an undo or an import.

use bytes::Bytes;
use serde_json::Value;

use super::placeholder::only_placeholder;
#[cfg(doc)]
use crate::Netabase;
use crate::command::Write;
use crate::error::{Error, Result};
use crate::handle::import::insert_missing;
use crate::handle::json::{JsonQuery, JsonRecords, RecordType, invalid};
use crate::handle::save::{Change, Target, key_is_kept, nothing_to_save, save};
use crate::handle::trash::Trash;
use crate::handle::undo::{Token, read_with_token, restore, take};
use crate::handle::{Receipt, RemovedRecord};
use crate::read::StoredType;

impl JsonRecords {
    /// Stores what has changed from `before` to `after`, as [`Netabase::save_changes`] does. The other fields keep their stored
    /// values, also with `merge_fields = false`.
    ///
    /// Each call counts, so pass the version of your last save as `before`, and repeat a call only under a
    /// [request id](Self::request_id).
    ///
    /// # Cancel safety
    /// If you drop the future, the write may still happen, at most once.
    ///
    /// # Errors
    /// Those of [`Netabase::save_changes`] and of [`put_record`](Self::put_record).
    pub async fn save_changes(&self, record_type: &str, before: &Value, after: &Value) -> Result<Receipt> {
        self.origin("save_changes")?;
        let record_type = self.record_type(record_type)?;
        let name = record_type.vtable.name;
        let refusal = |reason| Error::InvalidCall { call: "save_changes", reason };
        if !record_type.vtable.eventual {
            return Err(refusal(format!("`{name}` is not eventually consistent: change its fields in an update")));
        }
        let is_changed = |text: &&str| after.get(*text).is_some_and(|after| before.get(*text) != Some(after));
        if let Some(text) = record_type.newest()?.text_names().find(is_changed) {
            return Err(refusal(format!(
                "the two versions differ in the text `{text}`, but do not show where it was edited: edit it in an editor, or with \
                 `append` or `replace` in a patch"
            )));
        }
        let (key, _) = self.checked(record_type, after, Some(before)).await?;
        if self.checked(record_type, before, Some(before)).await?.0 != key {
            return Err(invalid(
                "the two versions have different keys: call `move_record` to give a record another key".to_owned(),
            ));
        }
        let named = self.for_call("save_changes", &[before, after])?;
        if before == after {
            return Ok(Receipt::nothing());
        }

        let change = async |stored: Bytes| {
            let mut changed = with_changes(record_type.to_json(&stored), before, after);
            record_type.newest()?.take_merged_fields(&mut changed, after);
            Ok(Change::Replace(self.checked(record_type, &changed, Some(before)).await?.1))
        };
        let applied = save(&*named, record_type.stored_type(), &key, &change).await?;
        applied.map(Receipt::local).ok_or_else(|| nothing_to_save(name))
    }

    /// Gives a record the key that a [patch](Self::update_record) sets, as [`Netabase::move_record`] does. Returns `None` if there is no record.
    ///
    /// # Cancel safety
    /// If you drop the future, the move may still happen.
    ///
    /// # Errors
    /// [`Error::InvalidCall`] if the type is agreed, or if the patch names a merged field. Otherwise those of [`Netabase::move_record`].
    pub async fn move_record(&self, record_type: &str, key: &Value, patch: &Value) -> Result<Option<Receipt>> {
        self.refuse_request_id("move_record")?;
        self.move_in(self, record_type, key, patch).await
    }

    pub(in crate::handle::json) async fn move_in(
        &self,
        target: &dyn Target,
        record_type: &str,
        key: &Value,
        patch: &Value,
    ) -> Result<Option<Receipt>> {
        self.origin("move_record")?;
        let record_type = self.record_type(record_type)?;
        let name = record_type.vtable.name;
        let refusal = |reason| Error::InvalidCall { call: "move_record", reason };
        if !record_type.vtable.eventual {
            return Err(refusal(format!(
                "`{name}` is not eventually consistent: insert and remove it in a transaction"
            )));
        }
        if let Some(merged) = record_type.newest()?.merged_names().find(|merged| patch.get(*merged).is_some()) {
            return Err(refusal(format!("a move keeps the merged field `{merged}`: change that in an update")));
        }

        let key = record_type.key(key)?;
        let change = async |stored: Bytes| match self.with_patch(record_type, &stored, patch).await? {
            (new_key, _) if new_key == key => Err(key_is_kept(name)),
            (_, value) => Ok(Change::Move(value)),
        };
        Ok(save(target, record_type.stored_type(), &key, &change).await?.map(Receipt::local))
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

    /// Brings a removed record back, as [`Netabase::restore_record`] does.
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

    /// Returns the removed records that can still be restored, as [`Netabase::trash`] does.
    ///
    /// # Cancel safety
    /// It changes nothing.
    ///
    /// # Errors
    /// Those of [`Netabase::trash`] and of [`query`](Self::query).
    pub async fn trash(&self, record_type: &str, query: &JsonQuery) -> Result<Vec<RemovedRecord<Value>>> {
        let record_type = self.record_type(record_type)?;
        let plan = query.plan(self, record_type, self.read_version(record_type)?)?;
        self.trash_of("trash", record_type)?.list("trash", plan, |value| Ok(record_type.to_json(value))).await
    }

    /// Restores the record with this key, as [`Netabase::restore_from_trash`] does.
    ///
    /// # Cancel safety
    /// If you drop the future, the write may still happen, at most once.
    ///
    /// # Errors
    /// Those of [`Netabase::restore_from_trash`].
    pub async fn restore_from_trash(&self, record_type: &str, key: &Value) -> Result<Option<Receipt>> {
        self.refuse_request_id("restore_from_trash")?;
        let record_type = self.record_type(record_type)?;
        self.trash_of("restore_from_trash", record_type)?.restore(record_type.key(key)?).await
    }

    pub(in crate::handle::json) fn trash_of(&self, call: &'static str, record_type: RecordType<'_>) -> Result<Trash> {
        let has_merged_fields = record_type.newest()?.has_merged_fields();
        Ok(Trash { origin: self.origin(call)?, record_type: record_type.stored_type(), has_merged_fields })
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
        let checked = self.check_all(record_type, &records, None).await?;
        only_placeholder(record_type, &checked)?;

        let insert = move |(key, value): (Vec<u8>, Bytes)| (key, value.len(), Write::Insert { record, value });
        let inserts = Box::new(checked.into_iter().map(move |checked| checked.map(insert)));
        insert_missing(origin, StoredType { id: record, vtable }, inserts).await
    }

    pub(super) async fn restore(&self, token: Token) -> Result<Receipt> {
        let record_type = self.record_type(&token.record_type)?;
        restore(self.origin("write")?, record_type.stored_type(), record_type.newest()?.has_merged_fields(), token)
            .await
    }
}

/// Gives the stored record those fields of `after` that differ from `before`.
fn with_changes(stored: Value, before: &Value, after: &Value) -> Value {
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
