//! The changes that a page has made to a record or a text since its read.

use netabase::JsonRecords;
use serde::Deserialize;
use serde_json::Value;
use wasm_bindgen::JsError;

use crate::failure::{coded, invalid};

/// What `package/parts/saves.js` has found out about the `before` of a put.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct Origin {
    /// The record of the put that this one continues.
    saved: Option<Value>,
    /// The fields that the page may have changed in `before`, since that is the record itself.
    overwritten: Vec<String>,
}

impl Origin {
    /// Corrects `before`, so that its difference to the record is what the put must store.
    pub(crate) async fn correct(
        self,
        records: &JsonRecords,
        record_type: &str,
        before: &mut Value,
        record: &Value,
    ) -> Result<(), JsError> {
        if let Some(saved) = self.saved {
            records.skip_saved_changes(record_type, before, &saved, record).await.map_err(coded)?;
        }
        if let Some(field) = records.field_needing_before(record_type, record, self.overwritten).await.map_err(coded)? {
            return Err(invalid(format!(
                "`put` got one object as the record and as `before`, so it cannot tell who has changed `{field}`: \
                 change a copy of the record, or call `update`"
            )));
        }
        Ok(())
    }
}
