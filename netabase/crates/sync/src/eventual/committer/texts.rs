//! Queues the requests of editors.

use std::sync::Arc;

use bytes::Bytes;

use super::EventualRecords;
use super::thread::RequestKind;
use crate::command::{Write, WriteRequest};
use crate::error::Result;
use crate::eventual::local_copy::{Batch, Rights, record_version};
use crate::eventual::{Basis, RecordVersion, TextField, TextOutcome, TextRead, TextSave, TextSaved};

impl EventualRecords {
    /// Reads a text with the identities of its characters, unless its record still has the version `last`. For a user, the caller must
    /// have checked that the record is readable.
    pub async fn read_text(&self, rights: Rights, field: TextField, last: Option<RecordVersion>) -> Result<TextRead> {
        match record_version(&self.view(), field.record, &field.key)? {
            None => return Ok(TextRead::NoRecord),
            Some(version) if last == Some(version) => return Ok(TextRead::Unchanged),
            Some(_) => {}
        }

        // Only the thread has the joined contributions.
        let read = move |batch: &mut Batch<'_>| batch.with_rights(rights, |batch| batch.read_text(&field));
        self.result(self.queue(RequestKind::Read, read).await?).await?
    }

    /// Stores edits of a text. Returns when they are durable here.
    pub async fn save_text(
        &self,
        rights: Rights,
        request: Option<WriteRequest>,
        save: TextSave,
    ) -> Result<TextOutcome> {
        let _timer = self.writes.start();
        let TextField { record, ref key, .. } = save.field;
        let Some(vtable) = self.catalog.record(record) else { return Ok(Ok(TextSaved::NoRecord)) };
        let upgrades = self.upgrades.clone();
        let check_version = move |value: &Bytes| {
            upgrades.convert(vtable, &Basis::Nothing, &mut Write::Put { record, value: value.clone() }).map(drop)
        };

        let write_to_key = Write::Remove { record, key: key.clone() };
        let pauses = Arc::clone(&self.pauses);
        let store = move |batch: &mut Batch<'_>| match batch
            .scope_error(&Basis::Nothing, &write_to_key)?
            .or(pauses.check().err())
        {
            Some(error) => Ok(Err(error)),
            None => batch.save_text(request, &save, check_version).map(Ok),
        };
        self.result(self.queue(RequestKind::Write, |batch| batch.with_rights(rights, store)).await?).await?
    }
}
