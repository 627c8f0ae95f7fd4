//! The calls with which a page states what a write means: an edit, a move, a restore or an import.

use std::time::UNIX_EPOCH;

use netabase::RemovedRecord;
use serde_json::{Value, json};
use wasm_bindgen::prelude::*;

use crate::Connection;
use crate::failure::coded;
use crate::values::{from_js, json, restore_digits, to_js};

#[wasm_bindgen]
impl Connection {
    /// Stores the difference between two versions of a record.
    #[wasm_bindgen(js_name = saveChanges)]
    pub async fn save_changes(
        &self,
        operation: JsValue,
        record_type: String,
        before: JsValue,
        after: JsValue,
    ) -> Result<(), JsError> {
        let mut before = json(&before)?;
        let mut after = json(&after)?;
        if let Some(stored) = self.stored_digits(&record_type, &after).await? {
            restore_digits(&mut before, &stored);
            restore_digits(&mut after, &stored);
        }
        self.once(&operation, &record_type)?.save_changes(&record_type, &before, &after).await.map(drop).map_err(coded)
    }

    /// Gives a record the key that a patch sets. Returns whether the record exists.
    #[wasm_bindgen(js_name = "move")]
    pub async fn move_record(
        &self,
        record_type: String,
        key: JsValue,
        patch: JsValue,
        step: Option<String>,
    ) -> Result<bool, JsError> {
        let moved = self.in_step(step, &record_type)?.move_record(&record_type, &json(&key)?, &json(&patch)?).await;
        Ok(moved.map_err(coded)?.is_some())
    }

    /// Returns a record with the token that undoes its removal, or `null`.
    #[wasm_bindgen(js_name = getWithToken)]
    pub async fn get_with_token(&self, record_type: String, key: JsValue) -> Result<JsValue, JsError> {
        let removed = self.records.get_with_token(&record_type, &json(&key)?).await.map_err(coded)?;
        to_js(&removed.map(|removed| with_token(&record_type, &removed)).transpose()?)
    }

    /// Returns the removed records that a query selects, and that can still be restored.
    pub async fn trash(&self, record_type: String, query: JsValue) -> Result<JsValue, JsError> {
        let trash = self.records.trash(&record_type, &from_js(&query)?).await.map_err(coded)?;
        to_js(&trash.iter().map(|removed| with_token(&record_type, removed)).collect::<Result<Vec<_>, _>>()?)
    }

    /// Restores a record from there. Returns whether the trash had it.
    #[wasm_bindgen(js_name = restoreFromTrash)]
    pub async fn restore_from_trash(
        &self,
        record_type: String,
        key: JsValue,
        step: Option<String>,
    ) -> Result<bool, JsError> {
        Ok(self
            .in_step(step, &record_type)?
            .restore_from_trash(&record_type, &json(&key)?)
            .await
            .map_err(coded)?
            .is_some())
    }

    /// Brings back a record that has come with a token.
    pub async fn restore(&self, record_type: String, token: String) -> Result<(), JsError> {
        self.records.restore_encoded(&record_type, &token).await.map(drop).map_err(coded)
    }

    /// Stores the records whose key has none. Returns their number.
    #[wasm_bindgen(js_name = importAll)]
    pub async fn import_all(&self, record_type: String, records: JsValue) -> Result<JsValue, JsError> {
        to_js(&self.records.import_records(&record_type, from_js(&records)?).await.map_err(coded)?)
    }
}

fn with_token(record_type: &str, removed: &RemovedRecord<Value>) -> Result<Value, JsError> {
    let token = removed.encoded_token().map_err(coded)?;
    let removed_at = removed.removed_at().and_then(|time| time.duration_since(UNIX_EPOCH).ok());
    let milliseconds = removed_at.map(|since| since.as_millis());
    Ok(json!({ "type": record_type, "record": removed.record(), "token": token, "removedAt": milliseconds }))
}
