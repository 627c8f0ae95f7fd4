//! The read and the write of `openText`.

use netabase::{Error, TextEdit};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use wasm_bindgen::prelude::*;

use crate::Connection;
use crate::failure::{coded, invalid};
use crate::values::{from_js, json, to_js};

#[wasm_bindgen]
impl Connection {
    /// Returns a field with a text, or `null` if there is no record. A tab of 0.1.4 asks only for the text, and one of
    /// 0.1.5 sends no `last`.
    #[wasm_bindgen(js_name = getText)]
    pub async fn get_text(
        &self,
        record_type: String,
        key: JsValue,
        field: String,
        with_stamp: JsValue,
        last: JsValue,
    ) -> Result<JsValue, JsError> {
        let key = json(&key)?;
        if let Some(LastRead { characters }) = from_js(&last)?
            && self.records.is_merged(&record_type, &field).map_err(coded)?
        {
            match self.records.read_open_text(&record_type, &key, &field, characters.as_deref()).await {
                Ok(None) => return Ok(JsValue::NULL),
                Ok(Some(read)) => {
                    let edits = read.since.map(|(before, edits)| in_units(&before, edits));
                    return to_js(&json!({ "stored": read.text, "characters": read.characters, "edits": edits }));
                }
                Err(Error::UpgradePending { .. }) => {}
                Err(error) => return Err(coded(error)),
            }
        }

        match self.records.get_with_stamp(&record_type, &key).await.map_err(coded)? {
            None => Ok(JsValue::NULL),
            Some((record, _)) if !record[&field].is_string() => {
                Err(invalid(format!("`{record_type}` has no text `{field}`")))
            }
            Some((record, stamp)) if with_stamp.is_truthy() => {
                let is_merged = self.records.is_merged(&record_type, &field).map_err(coded)?;
                to_js(&(&record[&field], stamp, is_merged))
            }
            Some((record, _)) => to_js(&record[&field]),
        }
    }

    /// Makes the edits that lead from the first text to the second one in a field, if the record exists. With the `characters` of
    /// the first text, it returns those of the second one.
    #[wasm_bindgen(js_name = editText)]
    #[allow(clippy::too_many_arguments, reason = "tabs of earlier releases send the others in this form")]
    pub async fn edit_text(
        &self,
        operation: JsValue,
        record_type: String,
        key: JsValue,
        field: String,
        texts: JsValue,
        edits: JsValue,
        stamp: Option<String>,
        follows_save: Option<bool>,
        characters: Option<String>,
        is_retry: Option<bool>,
    ) -> Result<Option<String>, JsError> {
        let records = self.once(&operation)?;
        let key = json(&key)?;
        let [before, after] = from_js::<[String; 2]>(&texts)?;
        if let Some(edits) = from_js(&edits)?
            && records.is_merged(&record_type, &field).map_err(coded)?
        {
            let edits = in_bytes(&before, edits);
            if let Some(characters) = characters {
                match records
                    .save_open_text(&record_type, &key, &field, &characters, &edits, is_retry == Some(true))
                    .await
                {
                    Err(Error::UpgradePending { .. }) => {}
                    saved => return saved.map(Some).map_err(coded),
                }
            }

            let edits = Vec::from_iter(edits.into_iter().map(|edit| (edit.range, edit.text)));
            return records
                .edit_text(&record_type, &key, &field, &before, &edits, stamp.as_deref(), follows_save.unwrap_or(false))
                .await
                .map(|()| None)
                .map_err(coded);
        }

        // The field is a `String`, or a tab of 0.1.3 has sent only the texts.
        let stored = records.get_record(&record_type, &key).await.map_err(coded)?;
        let Some(Value::Object(stored)) = stored else { return Ok(None) };
        let [before, after] = [before, after].map(|text| {
            let mut record = stored.clone();
            record.insert(field.clone(), text.into());
            Value::Object(record)
        });
        records.put_changed_record(&record_type, &before, &after).await.map(|_| None).map_err(coded)
    }
}

#[derive(Deserialize)]
struct LastRead {
    /// `None` before the first one.
    characters: Option<String>,
}

/// Replaces a part of a text. The positions count UTF-16 units.
#[derive(Serialize, Deserialize)]
struct Edit {
    start: usize,
    end: usize,
    text: String,
}

/// Returns ascending edits of a text with ranges of bytes.
fn in_bytes(text: &str, edits: Vec<Edit>) -> Vec<TextEdit> {
    let mut rest = text.chars();
    let mut units = 0;
    let mut advance_to = |position| {
        while units < position
            && let Some(character) = rest.next()
        {
            units += character.len_utf16();
        }
        text.len() - rest.as_str().len()
    };
    edits
        .into_iter()
        .map(|edit| TextEdit { range: advance_to(edit.start)..advance_to(edit.end), text: edit.text })
        .collect()
}

/// The reverse of `in_bytes`.
fn in_units(text: &str, edits: Vec<TextEdit>) -> Vec<Edit> {
    let mut bytes = 0;
    let mut units = 0;
    let mut advance_to = |position: usize| {
        units += text[bytes..position].encode_utf16().count();
        bytes = position;
        units
    };
    edits
        .into_iter()
        .map(|TextEdit { range, text }| Edit { start: advance_to(range.start), end: advance_to(range.end), text })
        .collect()
}
