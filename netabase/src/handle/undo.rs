//! Removes a record with a token for its undo.
//!
//! Invariant: a token gives no right. A read fills it, and the undo is a write, so the rules for clients judge both as always.

use std::fmt;
use std::time::SystemTime;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::origin::Origin;
use super::write::submit;
use super::{Answer, Netabase, Receipt};
use crate::command::Write;
use crate::error::{Error, Result};
use crate::eventual::{Basis, RecordFacts};
use crate::read::StoredType;
use crate::schema::merge;
use crate::schema::{Eventual, IntoKey, Key, RecordOf, Schema};

/// A removed record, with all that [`Netabase::restore_record`] needs to bring it back. Returned by [`Netabase::take_record`] and
/// [`Netabase::trash`].
#[derive(Clone)]
pub struct RemovedRecord<R> {
    pub(super) record: R,
    pub(super) token: Token,
    pub(super) removed_at: Option<SystemTime>,
}

impl<R> RemovedRecord<R> {
    /// Returns the record as it was read before its removal.
    #[must_use]
    pub fn record(&self) -> &R {
        &self.record
    }

    /// Returns when a record in the trash was removed, by the clock of its remover. `None` for the result of `take_record`.
    #[must_use]
    pub fn removed_at(&self) -> Option<SystemTime> {
        self.removed_at
    }
}

impl<R: fmt::Debug> fmt::Debug for RemovedRecord<R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RemovedRecord").field("record", &self.record).finish_non_exhaustive()
    }
}

/// Its encoding only passes between the tabs of one web page.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Token {
    pub(super) record_type: String,
    pub(super) key: Bytes,
    pub(super) value: Bytes,
    pub(super) facts: RecordFacts,
}

impl<S: Schema> Netabase<S> {
    /// Removes a record with `consistency = "eventual"`, and returns a token for [`restore_record`](Self::restore_record).
    /// [The guide](crate::docs::merged_fields#removals) has an example.
    ///
    /// Returns `None` and removes nothing if there is no record, or if the rules hide it.
    ///
    /// # Errors
    /// [`Error::InvalidCall`] if the record fails the `check` of its type, which would refuse the undo. Otherwise as for
    /// [`get_record`](Self::get_record) and [`remove_record`](Self::remove_record).
    pub fn take_record<R: RecordOf<S> + Eventual>(
        &self,
        key: impl IntoKey<R::Key>,
    ) -> Answer<Option<RemovedRecord<R>>> {
        let origin = self.origin.clone();
        let record_type = StoredType::of::<S, R>();
        let key = key.into_key().to_bytes();
        Answer::pending(async move {
            let found = read_with_token(origin.clone(), record_type, key, R::__decode).await?;
            take(origin, record_type, found).await
        })
    }

    /// Brings back a record from [`take_record`](Self::take_record) or the [`trash`](Self::trash). The rules for clients judge this like
    /// an insert.
    ///
    /// The record returns with the fields that only a newer program has, and with what others have changed meanwhile. If two users
    /// restore it, each value counts once. If it has left the trash, the call stores a copy of [`RemovedRecord::record`].
    ///
    /// # Errors
    /// [`Error::AlreadyExists`] if the key has a record again: nothing was written, and you can put the record under a new key.
    /// Otherwise as for [`put_record`](Self::put_record).
    pub fn restore_record<R: RecordOf<S> + Eventual>(&self, removed: &RemovedRecord<R>) -> Answer<Receipt> {
        restore(self.origin.clone(), StoredType::of::<S, R>(), R::__VTABLE.merged.is_some(), removed.token.clone())
    }
}

/// Removes the result of `read_with_token`.
pub(super) async fn take<R>(
    origin: Origin,
    record_type: StoredType,
    found: Option<RemovedRecord<R>>,
) -> Result<Option<RemovedRecord<R>>> {
    let Some(removed) = found else { return Ok(None) };
    let write = Write::Remove { record: record_type.id, key: removed.token.key.clone() };
    let removal = submit(origin, record_type.vtable, None, write).await?;
    Ok(removal.existed().then_some(removed))
}

/// The first half of `take_record`, which changes nothing.
pub(super) async fn read_with_token<R>(
    origin: Origin,
    record_type: StoredType,
    key: Vec<u8>,
    decode: impl FnOnce(&[u8]) -> Result<R>,
) -> Result<Option<RemovedRecord<R>>> {
    let vtable = record_type.vtable;
    if !vtable.eventual {
        let reason = format!("`{}` is not eventually consistent: mark it as removed in a field instead", vtable.name);
        return Err(Error::InvalidCall { call: "take_record", reason });
    }

    // The facts must not be newer than the value.
    let key = Bytes::from(key);
    let Some(facts) = origin.facts(record_type, key.clone()).await? else { return Ok(None) };
    let Some(value) = origin.get(record_type, key.to_vec()).await? else { return Ok(None) };
    if let Some(reason) = vtable.failed_check(&value) {
        return Err(undo_would_fail(vtable.name, &reason));
    }
    let record = decode(&value)?;

    let token = Token { record_type: vtable.name.to_owned(), key, value, facts };
    Ok(Some(RemovedRecord { record, token, removed_at: None }))
}

/// The error for a record that was stored before its check.
pub(super) fn undo_would_fail(record: &str, reason: &str) -> Error {
    let reason = format!(
        "the check of `{record}` refuses this record ({reason}), so its removal could not be undone: correct it first, or remove it \
         without an undo"
    );
    Error::InvalidCall { call: "take_record", reason }
}

/// The vtable of a tool does not show whether the type `has_merged_fields`.
pub(super) fn restore(
    origin: Origin,
    record_type: StoredType,
    has_merged_fields: bool,
    token: Token,
) -> Answer<Receipt> {
    Answer::pending(async move {
        let StoredType { id: record, vtable } = record_type;
        let Token { value, facts: RecordFacts { identity, later_fields }, .. } = token;
        let basis = Basis::Restore(identity);
        let write_of = |value| Write::Insert { record, value };
        let has_copy = origin.records(vtable).local().is_some();
        match later_fields {
            Some(later) if has_copy => {
                let copy = origin.exchanged("restore_record")?.records;
                copy.write_with_later_fields(origin.author(), basis, write_of(value), later).await.map(Receipt::local)
            }
            later => {
                let plain = if has_merged_fields { merge::plain(&value) } else { None };
                let merged_fields = &value[plain.map_or(value.len(), |plain| plain.len())..];
                let completed = later.map(|later| Bytes::from([&later[..], merged_fields].concat()));
                let write = write_of(completed.unwrap_or(value));
                origin.write_eventual(None, basis, write).await.map(Receipt::local)
            }
        }
    })
}
