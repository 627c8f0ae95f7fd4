//! Keeps the fields that the author of a write cannot see.

use bytes::Bytes;

use super::draft::CopyDraft;
use super::stored::stored_value;
use crate::command::{Refusal, Write};
use crate::error::Result;
use crate::schema::RecordId;
use crate::storage::as_written;

/// Why the author of a write may have missed some fields of the record.
#[derive(Clone, Copy, Debug)]
pub(in crate::eventual) enum PartialView {
    /// Its program has this version, and lacks the fields of later ones.
    OlderProgram(u8),
    /// It has written JSON in this version, which has no names for the retired fields.
    ConvertedFrom(u8),
}

impl PartialView {
    /// Returns the value with the unseen fields of the stored record, or why the write must not replace that.
    pub(super) fn complete(
        self,
        draft: &CopyDraft<'_>,
        record: RecordId,
        key: &[u8],
        value: &Bytes,
    ) -> Result<Result<Bytes, String>> {
        let program = draft.program();
        let Some((vtable, stored)) = program.catalog().record(record).zip(stored_value(draft.rows(), record, key)?)
        else {
            return Ok(Ok(value.clone()));
        };
        let stored = as_written(draft.rows(), record, vtable, key, stored)?;
        let version = match self {
            PartialView::OlderProgram(version) if stored.first() <= Some(&version) => return Ok(Ok(value.clone())),
            PartialView::OlderProgram(version) | PartialView::ConvertedFrom(version) => version,
        };

        let bytes_max = program.record_bytes_max();
        Ok(match vtable.with_unseen_parts(value, &stored, version) {
            Some(complete) if vtable.plain(&complete).len() <= bytes_max => Ok(complete),
            Some(_) => {
                Err(format!("with the fields that version {version} lacks, it exceeds {bytes_max} bytes: shorten it"))
            }
            None => Err(format!(
                "a newer program stored this record with a value that version {version} lacks: update this program first"
            )),
        })
    }

    /// Does the same for a put. Other writes stay as they are.
    pub(super) fn complete_put(self, draft: &CopyDraft<'_>, write: &Write) -> Result<Result<Write, Refusal>> {
        let (&Write::Put { record, ref value }, Some(key)) = (write, draft.program().key_of(write)) else {
            return Ok(Ok(write.clone()));
        };
        let complete = self.complete(draft, record, &key, value)?;
        Ok(complete.map(|value| Write::Put { record, value }).map_err(|reason| Refusal::undecodable(record, reason)))
    }
}
