//! The read and the write of `openText`.

use netabase::{PageSave, TextEdit};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use wasm_bindgen::prelude::*;

use crate::Connection;
use crate::failure::{coded, invalid};
use crate::values::{from_js, json, to_js};

#[wasm_bindgen]
impl Connection {
    /// Returns the text in a field. A `Text` also has its characters, and the edits since the `characters` of an earlier call.
    #[wasm_bindgen(js_name = getText)]
    pub async fn get_text(
        &self,
        record_type: String,
        key: JsValue,
        field: String,
        characters: Option<String>,
    ) -> Result<JsValue, JsError> {
        let key = json(&key)?;
        if self.records.is_merged(&record_type, &field).map_err(coded)? {
            let read = self.records.read_open_text(&record_type, &key, &field, characters.as_deref()).await;
            let Some(read) = read.map_err(coded)? else { return to_js(&Read::default()) };
            let edits = read.since.map(|(before, edits)| in_units(&before, edits));
            return to_js(&Read { stored: Some(read.text), characters: Some(read.characters), edits });
        }

        let Some(record) = self.records.get_record(&record_type, &key).await.map_err(coded)? else {
            return to_js(&Read::default());
        };
        let Some(text) = record[&field].as_str() else {
            return Err(invalid(format!("`{record_type}` has no text `{field}`")));
        };
        to_js(&Read { stored: Some(text.to_owned()), ..Read::default() })
    }

    /// Makes the edits that lead from the first text to the second one in a field, if the record exists. With the `characters` of
    /// the first text, it returns those of the second one, and the deleted text.
    #[wasm_bindgen(js_name = editText)]
    pub async fn edit_text(
        &self,
        operation: JsValue,
        record_type: String,
        key: JsValue,
        field: String,
        texts: JsValue,
        save: JsValue,
    ) -> Result<JsValue, JsError> {
        let records = self.once(&operation, &record_type)?;
        let key = json(&key)?;
        let [before, after] = from_js::<[String; 2]>(&texts)?;
        let Save { edits, returning, characters, doubts } = from_js(&save)?;
        if let Some(characters) = characters {
            let save = PageSave { edits: in_bytes(&before, edits), returning, doubts };
            let saved = records.save_open_text(&record_type, &key, &field, &characters, save).await;
            return to_js(&saved.map_err(coded)?);
        }

        // The field is a `String`.
        records.update_record(&record_type, &key, &json!({ field: after })).await.map(|_| JsValue::NULL).map_err(coded)
    }
}

/// As in `package/parts/text_binding.js`.
#[derive(Default, Serialize)]
struct Read {
    /// `None` if there is no record.
    stored: Option<String>,
    characters: Option<String>,
    edits: Option<Vec<Edit>>,
}

#[derive(Deserialize)]
struct Save {
    edits: Vec<Edit>,
    returning: Vec<Value>,
    /// `None` for a `String`.
    characters: Option<String>,
    doubts: u8,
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
