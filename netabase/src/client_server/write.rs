//! Writes of clients to eventually consistent records, which this member makes as its own.
//!
//! ```text
//! request ─▶ RecentWrites: has the write arrived before? ─ no ──▶ EventualRecords ─▶ outcome
//!                                                        └ yes ─▶ the outcome of the first request
//! ```
//! Invariants:
//! - A write that arrives several times is made once.
//! - If this member may have made a repeated write and forgotten it, it does not make the write again, and says so.

use std::cell::RefCell;
use std::rc::Rc;

use bytes::Bytes;

use super::client::{Client, derived_id};
use super::greeting::Clients;
use super::older_clients::hash;
use super::parts::ClientServerParts;
use super::recent_writes::{RecentWrites, WriteAnswer, WriteResult};
use super::vtables::{check_removal, record_vtable, vtable};
use crate::cluster::client_message::{
    RemoveEventual, SaveText, SentBasis, ServerError, ValueHash, WriteEventual, WriteId,
};
use crate::command::{Outcome, Refusal, Write, WriteRequest};
use crate::error::Error;
use crate::eventual::{Basis, REMOVAL_KEYS_MAX, TextOutcome};
use crate::rights::ValueForm;
use crate::schema::{RecordId, ValueVersion, merge};
use crate::tasks::time::Instant;

pub(super) struct EventualWrites {
    parts: Rc<ClientServerParts>,
    clients: Rc<Clients>,
    recent_writes: RefCell<RecentWrites>,
}

impl EventualWrites {
    pub(super) fn new(parts: &Rc<ClientServerParts>, clients: &Rc<Clients>) -> Self {
        EventualWrites { parts: Rc::clone(parts), clients: Rc::clone(clients), recent_writes: RefCell::default() }
    }

    pub(super) async fn write(&self, client: &Client, request: WriteEventual) -> Result<Outcome, ServerError> {
        let WriteEventual { id, request, basis, write } = request;
        client.permission.check_write()?;
        self.check_write(&write, &basis)?;
        let older_version =
            client.older_version(write.record(), record_vtable(&self.parts.catalog, write.record())?)?;

        let client = &self.with_confirmed_login(client).await?;
        let make =
            async { self.make_write(client, older_version, request, basis, write).await.map(WriteAnswer::Outcome) };
        self.once(client, id, make).await?.into_outcome()
    }

    pub(super) async fn save_text(&self, client: &Client, request: SaveText) -> Result<TextOutcome, ServerError> {
        let SaveText { id, request, save } = request;
        client.permission.check_write()?;
        let vtable = record_vtable(&self.parts.catalog, save.field.record)?;
        if vtable.merged.is_none() {
            return Err(ServerError::malformed("the record has no text"));
        }

        let client = &self.with_confirmed_login(client).await?;
        let store = async {
            let catch_up = self.parts.catches_up_from(self.parts.replica.applied());
            let saved = self.parts.gate.save_text(&client.access, request, save, catch_up).await;
            Ok(WriteAnswer::Text(Box::new(saved.map_err(write_error)?)))
        };
        self.once(client, id, store).await?.into_text()
    }

    /// Makes a step of a removal by query.
    pub(super) async fn remove(&self, client: &Client, request: RemoveEventual) -> Result<Outcome, ServerError> {
        let RemoveEventual { id, plan, keys } = request;
        client.permission.check_write()?;
        let is_valid = record_vtable(&self.parts.catalog, plan.record)?.eventual && keys.len() <= REMOVAL_KEYS_MAX;
        if !is_valid {
            return Err(ServerError::malformed("the removal needs consensus, or has too many keys"));
        }

        let client = &self.with_confirmed_login(client).await?;
        let remove = async {
            let vtable =
                vtable(&self.parts.catalog, self.parts.gate.eventual(&client.access)?.versions(), &plan, client)?;
            check_removal(&plan, vtable, self.parts.replica.versions().active(plan.record))?;
            let applied = self.parts.gate.remove_eventual(&client.access, plan, vtable, keys).await;
            Ok(WriteAnswer::Outcome(Ok(applied.map_err(write_error)?)))
        };
        self.once(client, id, remove).await?.into_outcome()
    }

    /// No log checks the login of such a write. It may be a repetition, so the error must not say that it was not made.
    async fn with_confirmed_login(&self, client: &Client) -> Result<Client, ServerError> {
        let elsewhere = |error: Error| ServerError::Elsewhere { reason: error.to_string().into() };
        if client.access.login_reads() {
            self.parts.confirm().await.map_err(|_| elsewhere(Error::NoQuorum))?;
        }
        Ok(Client { access: client.access.current().map_err(elsewhere)?, ..client.clone() })
    }

    async fn once(&self, client: &Client, id: WriteId, write: impl Future<Output = WriteResult>) -> WriteResult {
        // A write may be repeated on another connection.
        let writer = client.shared.map_or(client.peer, |shared| derived_id(shared, id.client));
        let result = self.recent_writes.borrow_mut().find(Instant::now(), writer, id)?;
        result.get_or_init(|| write).await.clone()
    }

    /// Checks everything that the handle of a node checks.
    fn check_write(&self, write: &Write, basis: &SentBasis) -> Result<(), ServerError> {
        let vtable = record_vtable(&self.parts.catalog, write.record())?;
        if !vtable.eventual || !write.is_plain() {
            return Err(ServerError::malformed("the write needs consensus"));
        }
        let fits_basis = match basis {
            Basis::Nothing => true,
            Basis::Stored(_) => matches!(write, Write::Put { .. }),
            Basis::Import | Basis::Restore(_) | Basis::Move { .. } | Basis::Copy => {
                matches!(write, Write::Insert { .. })
            }
        };
        if !fits_basis {
            return Err(ServerError::malformed("the write does not fit its basis"));
        }
        // Other members refuse larger records, and could then never catch up with this one.
        let limited = vtable.merged.and_then(|_| merge::plain(write.payload()));
        let key_bytes = self.parts.write_rules.key(write).map_or(0, |key| key.len());
        if limited.as_ref().unwrap_or(write.payload()).len().max(key_bytes) > self.parts.record_bytes_max {
            return Err(ServerError::malformed("the record is larger than the limit"));
        }
        Ok(())
    }

    async fn make_write(
        &self,
        client: &Client,
        older_version: Option<u8>,
        request: Option<WriteRequest>,
        basis: SentBasis,
        write: Write,
    ) -> Result<Outcome, ServerError> {
        let access = &client.access;
        if let Some(refusal) = self.parts.unread(access, &write) {
            return Err(refusal.into_error(&self.parts.catalog).into());
        }
        let record = write.record();
        if let Some(newest) = self.parts.catalog.record(record).map(|vtable| vtable.version)
            && write.value().is_some_and(|value| ValueVersion::of(value) > newest)
        {
            return Ok(Err(Refusal::NotActive { record, active: newest }));
        }
        let is_retired = self.parts.catalog.record(record).is_some_and(|vtable| vtable.retired);
        if is_retired && self.parts.replica.versions().active(record).is_none() {
            return Ok(Err(Refusal::UnknownRecord { record }));
        }
        // The answer must not confirm a guess of a value that the client may not read.
        let value_behind = |key: &[u8], seen| self.value_behind(client, (record, key), seen, older_version);
        let basis = match basis {
            Basis::Nothing => Some(Basis::Nothing),
            Basis::Import => Some(Basis::Import),
            Basis::Copy => Some(Basis::Copy),
            Basis::Restore(identity) => Some(Basis::Restore(identity)),
            Basis::Stored(seen) => {
                let key = self.parts.write_rules.key(&write);
                value_behind(&key.ok_or_else(|| ServerError::malformed("the record cannot be decoded"))?, seen)?
                    .map(Basis::Stored)
            }
            Basis::Move { key, stored } => value_behind(&key, stored)?.map(|stored| Basis::Move { key, stored }),
        };
        let Some(basis) = basis else { return Ok(Err(Refusal::Conflict)) };

        let catch_up = self.parts.catches_up_from(self.parts.replica.applied());
        let outcome = self.parts.gate.write_eventual(access, older_version, request, basis, write, catch_up).await;
        outcome.map_err(write_error)
    }

    /// Returns the current value of the record, if a get would return it with this hash.
    fn value_behind(
        &self,
        client: &Client,
        (record, key): (RecordId, &[u8]),
        seen: ValueHash,
        older_version: Option<u8>,
    ) -> Result<Option<Bytes>, ServerError> {
        let vtable = record_vtable(&self.parts.catalog, record)?;
        let view = self.parts.gate.eventual(&client.access)?;
        let Some(stored) = view.get(record, vtable, key, ValueForm::Converted)? else { return Ok(None) };
        if hash(&stored) == seen {
            return Ok(Some(stored));
        }

        let written = view.get(record, vtable, key, ValueForm::AsWritten)?.unwrap_or(stored);
        let is_current = match older_version {
            Some(version) => self.clients.older.borrow().is_converted_from(seen, vtable, &written, version),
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
