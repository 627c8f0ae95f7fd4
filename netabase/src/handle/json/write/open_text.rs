//! The read and the write behind `openText` of the npm package. The page keeps the encoded `StoredText` between its calls, since
//! another tab may have the connection by then.

use data_encoding::BASE64;
use serde_json::{Value, json};

use crate::error::Result;
use crate::eventual::TextField;
use crate::handle::editor::{Refreshed, StoredText, TextSource};
use crate::handle::json::{JsonRecords, invalid};
use crate::schema::codec;
use crate::schema::merge::TextEdit;

#[doc(hidden)]
#[derive(Debug)]
#[allow(unreachable_pub, reason = "its one user need not name it")]
pub struct PageText {
    pub text: String,
    /// For the next call.
    pub characters: String,
    /// The text of the last call, and the edits of others since. `None` for the first read, and for another record under the key.
    pub since: Option<(String, Vec<TextEdit>)>,
}

/// Only `netabase-javascript` calls these.
#[doc(hidden)]
impl JsonRecords {
    /// Returns `None` if there is no record.
    pub async fn read_open_text(
        &self,
        record_type: &str,
        key: &Value,
        field: &str,
        characters: Option<&str>,
    ) -> Result<Option<PageText>> {
        let source = self.text_source(record_type, key, field)?;
        let Some(mut stored) = characters.map(decode).transpose()? else {
            return StoredText::read(&source).await?.map(|stored| page_text(&stored, None)).transpose();
        };

        let before = stored.as_str().to_owned();
        match stored.refresh(&source).await? {
            Refreshed::Edited(edits) => page_text(&stored, Some((before, edits))).map(Some),
            Refreshed::Replaced(_) => page_text(&stored, None).map(Some),
            Refreshed::Removed => Ok(None),
        }
    }

    /// Returns the characters after these edits. `is_retry` says that a call with the same ones had an unknown outcome.
    pub async fn save_open_text(
        &self,
        record_type: &str,
        key: &Value,
        field: &str,
        characters: &str,
        edits: &[TextEdit],
        is_retry: bool,
    ) -> Result<String> {
        let mut stored = decode(characters)?;
        let source = self.text_source(record_type, key, field)?;
        let shown = Value::from_iter(edits.iter().map(|edit| json!([edit.range.start, edit.range.end, edit.text])));
        let request = self.for_call("save_open_text", &[key, &json!(field), &shown])?.request;
        if !(is_retry && stored.confirm(&source, edits).await?) {
            stored.save(&source, request, edits).await?;
        }
        encode(&stored)
    }

    fn text_source(&self, record_type: &str, key: &Value, field: &str) -> Result<TextSource> {
        let record_type = self.record_type(record_type)?;
        let newest = record_type.newest()?;
        let mut names = newest.merged_names().zip(0..);
        let position = names.find(|(name, _)| *name == field && newest.text_names().any(|text| text == field));
        let (_, position) =
            position.ok_or_else(|| invalid(format!("`{}` has no text `{field}`", record_type.vtable.name)))?;

        let field = TextField { record: record_type.id, key: record_type.key(key)?.into(), position };
        Ok(TextSource { origin: self.origin("open_text")?, vtable: record_type.vtable, field })
    }
}

fn page_text(stored: &StoredText, since: Option<(String, Vec<TextEdit>)>) -> Result<PageText> {
    Ok(PageText { text: stored.as_str().to_owned(), characters: encode(stored)?, since })
}

fn encode(stored: &StoredText) -> Result<String> {
    codec::encode(stored).map(|bytes| BASE64.encode(&bytes)).map_err(|error| invalid(error.to_string()))
}

fn decode(characters: &str) -> Result<StoredText> {
    let stored = BASE64.decode(characters.as_bytes()).ok().and_then(|bytes| codec::decode(&bytes).ok());
    stored.ok_or_else(|| invalid("the characters of the editor are damaged: open the text again".to_owned()))
}
