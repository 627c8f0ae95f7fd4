//! What the writes of the npm package need beyond the public calls.

use data_encoding::BASE64;
use serde_json::Value;

use super::check::Checked;
use crate::cluster::Window;
use crate::command::{RequestId, Write, WriteRequest};
use crate::error::Result;
use crate::eventual::{Basis, EventualRecords, UndoLog};
use crate::handle::json::{JsonRecords, RecordType, invalid};
use crate::handle::pipeline::run_all;
use crate::handle::save::Target as _;
use crate::handle::undo::{Token, read_with_token};
use crate::handle::undo_step::{check_undoable, undo_logged};
use crate::handle::{Receipt, RemovedRecord};
use crate::schema::{RecordId, codec};

impl JsonRecords {
    pub(super) fn is_in_copy(&self, record_type: RecordType<'_>) -> bool {
        record_type.vtable.eventual && self.source(record_type).local().is_some()
    }

    /// Stores records in few commits. No session limits the writes to a copy.
    pub(super) async fn put_all_in_copy(&self, record: RecordId, checked: Vec<Result<Checked>>) -> Result<Receipt> {
        let origin = self.origin("write")?;
        let writes = checked.into_iter().map(|checked| checked.map(|(key, value)| (key, value.len(), value)));

        let put = |value| {
            let origin = origin.clone();
            async move { origin.write_on(Basis::Nothing, Write::Put { record, value }).await.map(Receipt::local) }
        };
        run_all(writes, EventualRecords::BATCH_WRITES_MAX, Window::for_local_writes(origin.memory().budget()), put)
            .await
    }
}

/// Only `netabase-javascript` calls these.
#[doc(hidden)]
impl JsonRecords {
    /// Like `request_id`, for a tab that counts its writes with the id.
    pub fn numbered_request_id(&self, id: [u8; 16]) -> JsonRecords {
        let request = WriteRequest { is_numbered: true, ..WriteRequest::new(RequestId(id)) };
        JsonRecords { request: Some(request), ..self.clone() }
    }

    /// Like `Netabase::undo_step`, for the writes to one record type.
    pub fn undo_step(&self, record_type: &str) -> Result<JsonRecords> {
        check_undoable(&self.origin("undo_step")?, self.record_type(record_type)?.vtable)?;
        Ok(JsonRecords { undo_log: Some(UndoLog::default()), ..self.clone() })
    }

    /// Undoes the writes of such a step.
    pub async fn undo_writes(&self) -> Result<bool> {
        undo_logged(self.origin("undo")?).await
    }

    /// Like `take_record`, but leaves the removal to the caller, which gives it a request id.
    pub async fn get_with_token(&self, record_type: &str, key: &Value) -> Result<Option<RemovedRecord<Value>>> {
        let record_type = self.record_type(record_type)?;
        let key = record_type.key(key)?;
        read_with_token(self.origin("write")?, record_type.stored_type(), key, |value| Ok(record_type.to_json(value)))
            .await
    }

    /// Like `restore_record`, for the result of `encoded_token`.
    pub async fn restore_encoded(&self, record_type: &str, token: &str) -> Result<Receipt> {
        self.refuse_request_id("restore_encoded")?;
        match BASE64.decode(token.as_bytes()).ok().and_then(|bytes| codec::decode::<Token>(&bytes).ok()) {
            Some(token) if token.record_type == record_type => self.restore(token).await,
            _ => Err(invalid("the token is damaged: pass the result of `take` as it is".to_owned())),
        }
    }

    /// Returns whether a write with a request id counts once, although another connection repeats it at another member.
    pub fn detects_repetitions(&self, record_type: &str) -> Result<bool> {
        let record_type = self.record_type(record_type)?;
        Ok(!record_type.vtable.eventual || self.is_in_copy(record_type))
    }

    /// Returns whether a field has `merge`.
    pub fn is_merged(&self, record_type: &str, field: &str) -> Result<bool> {
        Ok(self.written_version(self.record_type(record_type)?)?.merged_names().any(|name| name == field))
    }
}

#[doc(hidden)]
impl RemovedRecord<Value> {
    /// Returns the token as a text, since the worker of another tab may make the undo.
    pub fn encoded_token(&self) -> Result<String> {
        codec::encode(&self.token).map(|bytes| BASE64.encode(&bytes)).map_err(|error| invalid(error.to_string()))
    }
}
