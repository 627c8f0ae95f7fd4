//! Completes the write of an old client to an agreed record with the fields that it cannot see.
//!
//! Invariant: the write commits only if the record from which those fields come is unchanged. So it undoes no concurrent write to them.

use super::access::Client;
use super::serve::ClientRequestHandler;
use super::vtables::record_vtable;
use crate::cluster::client_message::ServerError;
use crate::command::{Refusal, Write};
use crate::machine::OpenTransaction;
use crate::storage::RowsExt;

pub(super) enum Completion {
    /// The client sees all fields, or the write has none.
    NotNeeded,
    /// The write in the active version.
    Complete(Write),
    Refused(Refusal),
}

impl ClientRequestHandler {
    /// Completes a write as of the view of a transaction, which then depends on the stored record.
    pub(super) fn complete(
        &self,
        client: &Client,
        transaction: &mut OpenTransaction,
        write: &Write,
    ) -> Result<Completion, ServerError> {
        let (&Write::Put { record, ref value } | &Write::Insert { record, ref value }) = write else {
            return Ok(Completion::NotNeeded);
        };
        let newest = record_vtable(&self.parts.catalog, record)?;
        let Some(version) = client.older_version(record, newest)? else { return Ok(Completion::NotNeeded) };
        let active =
            transaction.rows().versions_of(record)?.map(|(_, active)| active).filter(|active| version < *active);
        let Some((active, key)) = active.zip(self.write_rules.key(write)) else { return Ok(Completion::NotNeeded) };
        if !newest.converts_for(version, active) {
            // The next greeting ends this client.
            return Ok(Completion::Refused(Refusal::Outdated { record, version, active }));
        }

        let is_put = matches!(write, Write::Put { .. });
        let stored = if is_put { transaction.get(record, newest, &key)? } else { None };
        let complete = match stored.filter(|stored| stored.first() > Some(&version)) {
            Some(stored) => newest.completed(value, &stored, version, self.parts.record_bytes_max),
            None => Ok(value.clone()),
        };
        Ok(match complete.and_then(|value| self.write_rules.convert(record, active, &value)) {
            Ok(value) if is_put => Completion::Complete(Write::Put { record, value }),
            Ok(value) => Completion::Complete(Write::Insert { record, value }),
            Err(reason) => Completion::Refused(Refusal::undecodable(record, reason)),
        })
    }
}
