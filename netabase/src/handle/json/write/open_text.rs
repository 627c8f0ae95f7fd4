//! The read and the write behind `openText` of the npm package. The page keeps the encoded `StoredText` between its calls, since
//! another tab may have the connection by then.

use data_encoding::BASE64;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::error::Result;
use crate::eventual::TextField;
use crate::handle::editor::{Refreshed, StoredText, TextSource};
use crate::handle::json::{JsonRecords, invalid};
use crate::schema::codec;
use crate::schema::merge::{DeletedText, Deletion, DraftSave, TextEdit};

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

/// Text that a page has deleted. It sends a part of it back when an undo brings that back.
#[doc(hidden)]
#[derive(Debug, Serialize, Deserialize)]
#[allow(unreachable_pub, reason = "its one user need not name it")]
pub struct PageDeletion {
    text: String,
    /// `None` if the characters are unknown.
    deletion: Option<String>,
    /// The characters of the deletion before this part.
    skipped: u64,
}

#[doc(hidden)]
#[derive(Debug, Serialize)]
#[allow(unreachable_pub, reason = "its one user need not name it")]
pub struct PageSaved {
    /// For the next call.
    pub characters: String,
    deleted: Vec<PageDeletion>,
}

/// One save of a page.
#[doc(hidden)]
#[derive(Debug, Default)]
pub struct PageSave {
    pub edits: Vec<TextEdit>,
    /// The `PageDeletion`s that the edits insert.
    pub returning: Vec<Value>,
    /// How often the same save has had an unknown outcome.
    pub doubts: u8,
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
        let Some(mut stored) = characters.map(decode::<StoredText>).transpose()? else {
            return StoredText::read(&source).await?.map(|stored| page_text(&stored, None)).transpose();
        };

        let before = stored.as_str().to_owned();
        match stored.refresh(&source).await? {
            Refreshed::Edited(edits) => page_text(&stored, Some((before, edits))).map(Some),
            Refreshed::Replaced(_) => page_text(&stored, None).map(Some),
            Refreshed::Removed => Ok(None),
        }
    }

    pub async fn save_open_text(
        &self,
        record_type: &str,
        key: &Value,
        field: &str,
        characters: &str,
        PageSave { edits, returning, doubts }: PageSave,
    ) -> Result<PageSaved> {
        let mut stored: StoredText = decode(characters)?;
        let source = self.text_source(record_type, key, field)?;
        let shown = Value::from_iter(edits.iter().map(|edit| json!([edit.range.start, edit.range.end, edit.text])));
        let request = self.for_call("save_open_text", &[key, &json!(field), &shown])?.request;

        let save = DraftSave { edits, returning: returning.into_iter().map(returning_text).collect::<Result<_>>()? };
        let mut deleted = Vec::new();
        for DeletedText { text, deletion } in stored.save(&source, request, &save, doubts).await? {
            deleted.push(PageDeletion { text, deletion: deletion.as_ref().map(encode).transpose()?, skipped: 0 });
        }
        Ok(PageSaved { characters: encode(&stored)?, deleted })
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

fn returning_text(part: Value) -> Result<(Deletion, String)> {
    let PageDeletion { text, deletion, skipped } =
        serde_json::from_value(part).map_err(|error| invalid(error.to_string()))?;
    let deletion: Deletion = decode(&deletion.unwrap_or_default())?;
    Ok((deletion.after(skipped), text))
}

fn encode(state: &impl Serialize) -> Result<String> {
    codec::encode(state).map(|bytes| BASE64.encode(&bytes)).map_err(|error| invalid(error.to_string()))
}

fn decode<T: DeserializeOwned>(characters: &str) -> Result<T> {
    let stored = BASE64.decode(characters.as_bytes()).ok().and_then(|bytes| codec::decode(&bytes).ok());
    stored.ok_or_else(|| invalid("the characters of the editor are damaged: open the text again".to_owned()))
}
