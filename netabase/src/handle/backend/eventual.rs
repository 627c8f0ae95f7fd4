//! The calls on eventually consistent records. They use the copy in this process, or else the member of this client.
//!
//! Their futures are in boxes, so that they stay out of the futures of their callers, and out of the user's crate.

use bytes::Bytes;
use futures::future::BoxFuture;

use crate::command::{Applied, Write, WriteRequest};
use crate::error::Result;
use crate::eventual::{
    Author, Basis, RecordFacts, RecordVersion, Rights, TextField, TextRead, TextSave, TextSaved, TrashPage, TrashQuery,
};
use crate::handle::Origin;
use crate::read::StoredType;
use crate::schema::{Plan, RecordId, RecordVtable};

impl Origin {
    /// Returns this client if it has no copy of these records.
    #[cfg(feature = "client")]
    fn client_without(&self, record: RecordId) -> Option<&crate::client::Shared> {
        let client = &self.backend().as_client()?.shared;
        if client.stores(record) { None } else { Some(client) }
    }

    pub(in crate::handle) fn author(&self) -> Author {
        Author { undo_log: self.undo_log.clone(), ..Author::default() }
    }

    /// Makes a write. Repetitions with the same request id count once in each copy.
    pub(crate) fn write_eventual(
        &self,
        request: Option<WriteRequest>,
        basis: Basis,
        write: Write,
    ) -> BoxFuture<'_, Result<Applied>> {
        #[cfg(feature = "client")]
        if let Some(client) = self.client_without(write.record()) {
            return Box::pin(async move {
                if let Some(refusal) = basis.failed_check(&write, client.catalog()) {
                    return Err(refusal.into_error(client.catalog()));
                }
                client.write(request, basis, write).await
            });
        }
        Box::pin(async move {
            let records = self.exchanged("write")?.records;
            let outcome = records.write(self.author(), request, basis, write).await?;
            outcome.map_err(|refusal| refusal.into_error(records.catalog()))
        })
    }

    /// Reads a text for an editor, unless its record still has the version `last`.
    pub(crate) fn read_text(&self, field: TextField, last: Option<RecordVersion>) -> BoxFuture<'_, Result<TextRead>> {
        #[cfg(feature = "client")]
        if let Some(client) = self.client_without(field.record) {
            return Box::pin(client.read_text(field, last));
        }
        Box::pin(async move { self.exchanged("open_text")?.records.read_text(None, field, last).await })
    }

    /// Stores the edits of an editor.
    pub(crate) fn save_text(&self, request: Option<WriteRequest>, save: TextSave) -> BoxFuture<'_, Result<TextSaved>> {
        #[cfg(feature = "client")]
        if let Some(client) = self.client_without(save.field.record) {
            return Box::pin(client.save_text(request, save));
        }
        Box::pin(async move {
            let records = self.exchanged("open_text")?.records;
            records.save_text(None, request, save).await?.map_err(|refusal| refusal.into_error(records.catalog()))
        })
    }

    pub(crate) fn facts(&self, record: StoredType, key: Bytes) -> BoxFuture<'_, Result<Option<RecordFacts>>> {
        #[cfg(feature = "client")]
        if let Some(client) = self.client_without(record.id) {
            return Box::pin(client.facts(record.id, key));
        }
        Box::pin(async move { self.exchanged("take_record")?.records.facts(record.id, &key, record.vtable.version) })
    }

    /// Returns the next records in the trash, in the version of this program. A client always has the rights of its login.
    pub(crate) fn trash_page<'a>(
        &'a self,
        rights: Rights,
        query: TrashQuery,
        vtable: &'a RecordVtable,
    ) -> BoxFuture<'a, Result<TrashPage>> {
        #[cfg(feature = "client")]
        if let Some(client) = self.client_without(query.plan.record) {
            return Box::pin(client.trash_page(query));
        }
        Box::pin(async move {
            let page = self.exchanged("trash")?.records.trash_page(rights, query, *vtable).await?;
            Ok(page.converted(|written| vtable.in_version(written, vtable.version)))
        })
    }

    /// Removes those of these records that the plan still selects, and returns their number.
    pub(crate) fn remove_selected<'a>(
        &'a self,
        plan: &'a Plan,
        vtable: &'a RecordVtable,
        keys: Vec<Bytes>,
    ) -> BoxFuture<'a, Result<u64>> {
        #[cfg(feature = "client")]
        if let Some(client) = self.client_without(plan.record) {
            return Box::pin(client.remove_selected(plan, keys));
        }
        Box::pin(async move {
            let records = self.exchanged("remove_records")?.records;
            Ok(records.remove_selected(self.author(), plan.clone(), *vtable, keys).await?.number.unwrap_or(0))
        })
    }
}
