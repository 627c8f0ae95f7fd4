//! What a save in JSON tells its node about `before`. `local_copy/merged/guess/read_check.rs` decides whether to refuse it.
//!
//! In `save_changes`, `before` is a version of the record. In `put_changed_record` it may be a template, unless its stamp was kept.

use bytes::Bytes;
use serde_json::{Map, Value};

use super::edits::with_changes;
use crate::command::{Applied, Write};
use crate::error::{Error, Result};
use crate::eventual::Basis;
use crate::handle::Receipt;
use crate::handle::json::{JsonRecords, RecordType};
use crate::schema::merge::{IfMissing, Stamp};

pub(super) struct ReadFacts<'a> {
    records: &'a JsonRecords,
    record_type: RecordType<'a>,
    key: &'a [u8],
    before: &'a Value,
    after: &'a Value,
    kept: Option<Stamp>,
}

impl<'a> ReadFacts<'a> {
    pub(super) async fn of(
        records: &'a JsonRecords,
        record_type: RecordType<'a>,
        key: &'a [u8],
        before: &'a Value,
        after: &'a Value,
    ) -> Self {
        let mut facts = ReadFacts { records, record_type, key, before, after, kept: None };
        if let Some(kept) = records.stamps(record_type).get(before)
            && facts.value_under_key(before).await.is_some()
        {
            facts.kept = Some(kept);
        }
        facts
    }

    /// Returns the value of `save_changes`.
    pub(super) async fn attach_to_save(&self, value: Bytes, stored: Option<&Bytes>) -> Result<Bytes> {
        Ok(if self.can_send_stamp(stored)? { self.stamp(stored).await?.attach(&value) } else { value })
    }

    /// Returns the value of `put_changed_record`.
    pub(super) async fn attach_to_put(&self, value: Bytes, stored: Option<&Bytes>) -> Result<Bytes> {
        if !self.can_send_stamp(stored)? {
            return Ok(value);
        }
        if self.kept.is_some() && !self.replaces_whole_record(stored)? {
            return Ok(self.stamp(stored).await?.attach(&value));
        }
        if !self.lacks_plain(stored).await? {
            return Ok(value);
        }

        // The rules may hide a record.
        let Some(stored) = stored else { return Ok(Stamp::of_unstamped(None, true, IfMissing::Copy).attach(&value)) };
        // The fields that `before` leaves out count as equal to the stored ones.
        let read = with_changes(self.record_type.to_json(stored), &Value::Object(Map::new()), self.before);
        Ok(match self.value_under_key(&read).await {
            Some(read) => Stamp::of_plain(&read).attach(&value),
            None => value,
        })
    }

    /// For a put that leaves a removed record alone. Waits if the node has never had that record, and fails unless it arrives.
    /// Returns whether the key has a record now.
    pub(super) async fn wait_for_record(&self) -> Result<bool> {
        if self.kept.is_none() || self.before == self.after || !self.can_send_stamp(None)? {
            return Ok(false);
        }

        let (_, value) = self.records.checked(self.record_type, self.after, Some(self.before)).await?;
        let value = Stamp::of_unstamped(None, true, IfMissing::Report).attach(&value);
        let question = Write::Put { record: self.record_type.id, value };
        match self.records.origin("write")?.write_eventual(None, Basis::Nothing, question).await {
            Ok(_) | Err(Error::AlreadyExists { .. } | Error::NotAuthorized { .. }) => {}
            Err(error) => return Err(error),
        }
        Ok(self.records.stored(self.record_type, self.key.to_vec()).await?.is_some())
    }

    /// The mark of this save alone would hide from the next one that the node may lack other parts of its text.
    pub(super) fn on_saved(&self, applied: Applied) -> Receipt {
        if self.kept.is_some() { self.on_put(applied) } else { Receipt::local(applied) }
    }

    /// Keeps the stamp for the next save of this editor.
    pub(super) fn on_put(&self, applied: Applied) -> Receipt {
        let stamps = self.records.stamps(self.record_type);
        stamps.on_stored(self.after, self.kept.as_ref(), applied.number);

        // A web page that passes one read to several puts continues with the plain fields of that read.
        if let Some(kept) = &self.kept
            && let Ok(version) = self.record_type.newest()
        {
            let mut continued = self.before.clone();
            version.take_merged_fields(&mut continued, self.after);
            stamps.on_stored(&continued, Some(kept), applied.number);
        }
        Receipt::local(applied)
    }

    async fn stamp(&self, stored: Option<&Bytes>) -> Result<Stamp> {
        // An update never meets a missing record, so it need not wait for all nodes.
        let if_missing = if stored.is_some() { IfMissing::Copy } else { IfMissing::Wait };
        Ok(Stamp::of_unstamped(self.kept.as_ref(), self.lacks_plain(stored).await?, if_missing))
    }

    /// The vtable of a tool shows no merged fields, so it sends a stamp only if the stored value has one.
    fn can_send_stamp(&self, stored: Option<&Bytes>) -> Result<bool> {
        let has_stamp = |stored: &Bytes| Stamp::of(stored).last().is_some();
        Ok(self.record_type.newest()?.has_merged_fields()
            && (self.record_type.vtable.merged.is_some() || stored.is_some_and(has_stamp)))
    }

    /// Such a put stores exactly its record, whichever one it has read.
    fn replaces_whole_record(&self, stored: Option<&Bytes>) -> Result<bool> {
        let (None, Some(stored)) = (self.record_type.vtable.separate, stored) else { return Ok(false) };
        let stored = self.record_type.to_json(stored);
        Ok(self.record_type.newest()?.merged_names().all(|name| stored[name] == self.before[name]))
    }

    /// Returns whether neither version has the stored plain fields.
    async fn lacks_plain(&self, stored: Option<&Bytes>) -> Result<bool> {
        let newest = self.record_type.newest()?;
        let Some(Value::Object(mut plain)) = stored.map(|stored| self.record_type.to_json(stored)) else {
            return Ok(true);
        };
        plain.retain(|name, _| newest.merged_names().all(|merged| merged != name));

        let has_plain = |version: &Value| plain.iter().all(|(name, field)| version.get(name) == Some(field));
        for version in [self.before, self.after] {
            // A caller may leave out a default, or write `1.0` as `1`.
            if has_plain(version)
                || self.value_under_key(version).await.is_some_and(|value| has_plain(&self.record_type.to_json(&value)))
            {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// `None` for a template, and for the record of another key.
    async fn value_under_key(&self, record: &Value) -> Option<Bytes> {
        let (key, value) = self.records.checked(self.record_type, record, Some(record)).await.ok()?;
        (key == self.key).then_some(value)
    }
}
