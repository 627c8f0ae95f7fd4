//! Writes of clients to eventually consistent records, which this member makes as its own.
//!
//! ```text
//! request ─▶ RecentWrites: has the write arrived before? ─ no ──▶ EventualRecords ─▶ outcome
//!                                                        └ yes ─▶ the outcome of the first request
//! ```
//! Invariants:
//! - A write that arrives several times is made once.
//! - If this member may have made a repeated write and forgotten it, it does not make the write again, and says so.

use bytes::Bytes;

use super::access::{Access, Client, derived_id};
use super::older_clients::hash;
use super::recent_writes::WriteResult;
use super::serve::ClientRequestHandler;
use super::vtables::{record_vtable, vtable};
use crate::cluster::client_message::{ServerError, ValueHash, WriteId};
use crate::command::{Refusal, RequestId, Write};
use crate::error::Error;
use crate::eventual::{EventualRecords, READ_EARLIER, REMOVAL_KEYS_MAX};
use crate::schema::{Plan, merge};
use crate::storage::{RowsExt, as_written};
use crate::tasks::time::Instant;

impl ClientRequestHandler {
    pub(super) async fn write(
        &self,
        client: &Client,
        id: WriteId,
        request: Option<RequestId>,
        replaces: Option<ValueHash>,
        write: Write,
    ) -> WriteResult {
        client.permission.check_write()?;
        let records = self.check_write(&write, replaces.is_some())?;
        let older_version =
            client.older_version(write.record(), record_vtable(&self.parts.catalog, write.record())?)?;
        self.once(client, id, self.make_write(&client.access, older_version, records, request, replaces, write)).await
    }

    /// Makes a step of a removal by query.
    pub(super) async fn remove(&self, client: &Client, id: WriteId, plan: Plan, keys: Vec<Bytes>) -> WriteResult {
        client.permission.check_write()?;
        let is_valid = record_vtable(&self.parts.catalog, plan.record)?.eventual && keys.len() <= REMOVAL_KEYS_MAX;
        let records = self.parts.eventual.as_ref().filter(|_| is_valid);
        let records =
            records.ok_or_else(|| ServerError::malformed("the removal needs consensus, or has too many keys"))?;

        let remove = async {
            let vtable = vtable(&self.parts.catalog, &records.view(), &plan, client)?;
            let applied = records.remove_selected(client.access.rights(), plan, *vtable, keys).await;
            Ok(Some(Ok(applied.map_err(write_error)?)))
        };
        self.once(client, id, remove).await
    }

    async fn once(&self, client: &Client, id: WriteId, write: impl Future<Output = WriteResult>) -> WriteResult {
        // A write may be repeated on another connection.
        let writer = client.shared.map_or(client.peer, |shared| derived_id(shared, id.client));
        let result = self.recent_writes.borrow_mut().find(Instant::now(), writer, id)?;
        result.get_or_init(|| write).await.clone()
    }

    /// Checks everything that the handle of a node checks, and returns the records.
    fn check_write(&self, write: &Write, is_replacement: bool) -> Result<&EventualRecords, ServerError> {
        let vtable = record_vtable(&self.parts.catalog, write.record())?;
        let records = self.parts.eventual.as_ref().filter(|_| vtable.eventual && write.is_plain());
        let records = records.ok_or_else(|| ServerError::malformed("the write needs consensus"))?;
        if is_replacement && !matches!(write, Write::Put { .. }) {
            return Err(ServerError::malformed("only a new value can replace a record"));
        }
        // Other members refuse larger records, and could then never catch up with this one.
        let limited = vtable.merged.and_then(|_| merge::plain(write.payload()));
        let key_bytes = self.write_rules.key(write).map_or(0, |key| key.len());
        if limited.as_ref().unwrap_or(write.payload()).len().max(key_bytes) > self.parts.record_bytes_max {
            return Err(ServerError::malformed("the record is larger than the limit"));
        }
        Ok(records)
    }

    /// Refuses a value in JSON whose keys are forged, or of which the program of this member would lose a part. A client that
    /// the rules limit is not trusted with computed keys either: it could evade a unique index.
    pub(super) fn unread(&self, access: &Access, write: &Write) -> Option<Refusal> {
        let (Write::Put { record, value } | Write::Insert { record, value }) = write else { return None };
        let vtable = self.parts.catalog.record(*record)?;
        if !access.is_unlimited()
            && let Err(reason) = vtable.check_computed_keys(value)
        {
            return Some(Refusal::undecodable(*record, reason));
        }
        let reason = vtable.check_foreign(vtable.plain(value)).err()?;
        Some(Refusal::undecodable(*record, format!("update the nodes first, which do not read it whole: {reason}")))
    }

    async fn make_write(
        &self,
        access: &Access,
        older_version: Option<u8>,
        records: &EventualRecords,
        request: Option<RequestId>,
        replaces: Option<ValueHash>,
        write: Write,
    ) -> WriteResult {
        if let Some(refusal) = self.unread(access, &write) {
            return Err(refusal.into_error(&self.parts.catalog).into());
        }
        let record = write.record();
        if let Some(newest) = self.parts.catalog.record(record).map(|vtable| vtable.version)
            && write.value().and_then(|value| value.first()) > Some(&newest)
        {
            return Ok(Some(Err(Refusal::NotActive { record, active: newest })));
        }
        let is_retired = self.parts.catalog.record(record).is_some_and(|vtable| vtable.retired);
        if is_retired && self.parts.replica.versions().active(record).is_none() {
            return Ok(Some(Err(Refusal::UnknownRecord { record })));
        }
        let replaced = match replaces {
            None => None,
            Some(seen) if seen == hash(&READ_EARLIER) => Some(READ_EARLIER),
            // The answer must not confirm a guess of a value that the client may not read.
            Some(seen) => match self.value_behind(records, &write, seen, older_version)? {
                Some(value) if access.may_read(record, &value) => Some(value),
                _ => return Ok(None),
            },
        };

        let catch_up = self.catches_up_from(self.parts.replica.applied());
        access.write_eventual(records, older_version, request, replaced, write, catch_up).await.map_err(write_error)
    }

    /// Returns the current value of the record, if a get would return it with this hash.
    fn value_behind(
        &self,
        records: &EventualRecords,
        write: &Write,
        seen: ValueHash,
        older_version: Option<u8>,
    ) -> Result<Option<Bytes>, ServerError> {
        let record = write.record();
        let vtable = record_vtable(&self.parts.catalog, record)?;
        let key = self.write_rules.key(write).ok_or_else(|| ServerError::malformed("the record cannot be decoded"))?;
        let view = records.view();
        let Some((_, stored)) = view.record(record, vtable, &key)? else { return Ok(None) };
        if hash(&stored) == seen {
            return Ok(Some(stored));
        }

        let written = as_written(&view, record, vtable, &key, stored)?;
        let is_current = match older_version {
            Some(version) => self.older_clients.borrow().is_converted_from(seen, vtable, &written, version),
            None => hash(&written) == seen,
        };
        Ok(is_current.then_some(written))
    }
}

pub(super) fn write_error(error: Error) -> ServerError {
    if error.may_have_happened() {
        return ServerError::OutcomeUnknown;
    }
    error.into()
}
