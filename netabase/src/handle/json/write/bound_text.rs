//! The read and the write behind `openText` if its tab or its member runs 0.1.5 or earlier, and so cannot name characters.

use std::ops::Range;

use bytes::Bytes;
use data_encoding::BASE64;
use serde_json::Value;

use crate::error::Result;
use crate::handle::json::{JsonRecords, invalid};
use crate::handle::save::{Change, explain_replaced, save};
use crate::schema::codec;
use crate::schema::merge::{IfMissing, Merge, Stamp, StampSource, Text};

/// Only `netabase-javascript` calls these.
#[doc(hidden)]
impl JsonRecords {
    /// Returns a record, and its stamp for `edit_text`.
    pub async fn get_with_stamp(&self, record_type: &str, key: &Value) -> Result<Option<(Value, String)>> {
        let record_type = self.record_type(record_type)?;
        let Some(stored) = self.stored(record_type, record_type.key(key)?).await? else { return Ok(None) };
        let stamp = codec::encode(&Stamp::of(&stored)).map_err(|error| record_type.codec_error(error.to_string()))?;
        Ok(Some((record_type.to_json(&stored), BASE64.encode(&stamp))))
    }

    /// Makes ascending edits in a `Text` that was read as `before`, if the record exists. Unlike `put_changed_record`, it replaces
    /// no whole words, and never takes the equal edit of another user for a repetition. A tab of 0.1.4 sends no `stamp`.
    ///
    /// With `follows_save`, `before` is the result of the editor's last call, and may lack the edits of others.
    #[allow(clippy::too_many_arguments, reason = "they are those of the worker's `editText`")]
    pub async fn edit_text(
        &self,
        record_type: &str,
        key: &Value,
        field: &str,
        before: &str,
        edits: &[(Range<usize>, String)],
        stamp: Option<&str>,
        follows_save: bool,
    ) -> Result<()> {
        let record_type = self.record_type(record_type)?;
        let key = record_type.key(key)?;
        let read = stamp.map(decode_stamp).transpose()?;

        let mut text = Text::from(before);
        text.__forget_changes();
        for (range, inserted) in edits.iter().rev() {
            text.get(range.clone()).ok_or_else(|| invalid("the edits do not fit the text".to_owned()))?;
            text.remove(range.clone());
            text.insert(range.start, inserted);
        }
        if follows_save {
            text.__follow_save();
        }
        text.__begin_write();

        let change = async |stored: Option<Bytes>| {
            let Some(stored) = stored else { return Ok(Change::None) };
            let record = record_type.to_json(&stored);
            let (_, unchanged) = self.checked(record_type, &record, Some(&record)).await?;
            let value = self.written_version(record_type)?.with_text(&unchanged, field, &text);
            let value = value.map_err(|reason| record_type.codec_error(reason))?;

            let stamp = match &read {
                // The member may be too old for a stamp.
                _ if Stamp::of(&stored).last().is_none() => Stamp::default(),
                Some(read) if read.last().is_some() => read.clone().with_source(StampSource::Binding),
                // 0.1.4 had written the record that was read.
                Some(_) if record[field].as_str() != Some(before) => Stamp::of_unstamped(None, true, IfMissing::Copy),
                Some(_) | None => Stamp::default(),
            };
            Ok(Change::Replace(stamp.attach(&value.into())))
        };
        save(self, record_type.stored_type(), &key, &change).await.map(drop).map_err(explain_replaced)
    }
}

fn decode_stamp(encoded: &str) -> Result<Stamp> {
    let stamp = BASE64.decode(encoded.as_bytes()).ok().and_then(|bytes| codec::decode(&bytes).ok());
    stamp.ok_or_else(|| invalid("the stamp is damaged: read the text again".to_owned()))
}
