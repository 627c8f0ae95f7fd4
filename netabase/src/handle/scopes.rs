//! The scopes of a device, and its refused writes.

use bytes::Bytes;

use super::Netabase;
use super::backend::Backend;
use crate::error::{Error, HandleKind, Result};
use crate::eventual::WriteRefusal;
use crate::eventual::{Device, Refused, ScopeState};
use crate::schema::{Eventual, IntoScope, Key, Record, RecordId, RecordOf, Schema, ScopeVtable, decode_all};

/// A scope to which a device subscribes. Returned by [`Netabase::scopes`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ScopeStatus<K> {
    /// The value of the field with `scope`.
    pub scope: K,
    /// How it relates to the members.
    pub state: ScopeState,
    /// The number of records with changes that no member has accepted yet.
    pub unsent: u64,
}

/// A change that a device has undone, because the members did not accept it. Returned by [`Netabase::refused_writes`].
///
/// A member decides about all unsent changes to one record together (above 4 MiB, in parts). The write rule gets that member's record
/// before and after these changes.
///
/// - A write that loses against a later one does not count as refused.
/// - The removal of a record that no member has ever had leaves no trace, since no rule could judge it. So the record of another device
///   with the same key can still arrive, even if it was written earlier.
/// - A refused change can still appear, if another member has accepted it before and its answer was lost. So read the record before you
///   offer to restore a refused version.
///
/// # After a loss
/// The members can [lose writes](crate::docs::scopes#after-a-loss) that a device has: after a restore, after
/// `recover_alone`, or if a disk fails before its node has passed them on. The device then reports the scope as
/// `Blocked` until it has done the following. New writes still sync meanwhile.
///
/// | Lost write | The device |
/// | --- | --- |
/// | its own | uploads it again after 5 seconds. It passes the rules again, and counts once |
/// | its own, which someone else has overwritten since | uploads that later version in the same way, unless it is a removal |
/// | that of another device, or of a member | keeps it for 5 minutes, also across restarts, in case it returns. Then it hands the record to the app as a refused write, and downloads the scope again |
/// | its own, in a scope that the members now deny because they have also lost the right | hands the record to the app as a refused write. Retry it once the user has the right again |
///
/// If users have typed in turns, their changes build on each other. They return by themselves if those devices reach the same member
/// within the 5 minutes. Otherwise retry the refused writes: each change counts once, however many devices retry it, and however late
/// its author returns. Dismiss those that a restore was meant to undo.
///
/// A member tells a denied user nothing about a scope. So after a disk has failed, let a device sync before you take
/// its scope away.
///
/// # Old apps
/// - If an [old app](crate::docs::old_apps) can no longer see a record, its unsent changes to the merged fields return as a refused write,
///   although a member may still accept them.
/// - If an edit conflicts with values that a hand-written `into` has hidden, its retry fails, too. Show the refused record, but do not
///   store it. The user then edits the current record in the updated app.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct RefusedWrite<R: Record> {
    /// For [`Netabase::retry_refused_write`] and [`Netabase::dismiss_refused_write`].
    pub id: u64,
    /// The key of the record.
    pub key: R::Key,
    /// The record as the device had it, with all its unsent changes. `None` if it was removed.
    pub record: Option<R>,
    /// The cause.
    pub reason: WriteRefusal,
}

impl<S: Schema> Netabase<S> {
    /// Lets this device store the records of a scope, from now on and after each restart. Needs no connection, and returns
    /// before the records have arrived: [`scopes`](Self::scopes) shows when they have. See the guide [Scopes](crate::docs::scopes).
    ///
    /// The call also succeeds for a forbidden scope, whose state becomes `Denied`.
    ///
    /// A device adapts to round trips of several seconds. But opening a connection takes about four of them, and must end within 5 seconds.
    ///
    /// # Cancel safety
    /// If you drop the future, the device may have subscribed. The call can be repeated.
    ///
    /// # Errors
    /// [`Error::InvalidCall`] if this is no client with a [`scoped`](crate::Connect::scoped) copy, if the scopes of the schema
    /// have another type, if the scope takes more than 256 bytes, or if the device has 4,096 scopes.
    pub async fn subscribe(&self, scope: impl IntoScope) -> Result<()> {
        device(self.origin.backend(), "subscribe")?.subscribe(encode::<S, _>("subscribe", &scope.into_scope())?).await
    }

    /// Removes the records of a scope from this device. If it has unsent writes, that happens after the members have decided
    /// about them. Needs no connection.
    ///
    /// # Cancel safety
    /// If you drop the future, the device may have unsubscribed. The call can be repeated.
    ///
    /// # Errors
    /// As [`subscribe`](Self::subscribe).
    pub async fn unsubscribe(&self, scope: impl IntoScope) -> Result<()> {
        device(self.origin.backend(), "unsubscribe")?
            .unsubscribe(encode::<S, _>("unsubscribe", &scope.into_scope())?)
            .await
    }

    /// Returns the scopes of this device in their order. `K` is the type of the field with `scope`.
    /// [`Event::ScopesChanged`](crate::Event::ScopesChanged) says when to call this again. Needs no connection.
    ///
    /// # Cancel safety
    /// It changes nothing.
    ///
    /// # Errors
    /// As [`subscribe`](Self::subscribe).
    pub async fn scopes<K: Key>(&self) -> Result<Vec<ScopeStatus<K>>> {
        check_type::<S, K>("scopes")?;
        let status =
            |(scope, state, unsent): (Bytes, _, _)| Ok(ScopeStatus { scope: decode("scope", &scope)?, state, unsent });
        device(self.origin.backend(), "scopes")?.scopes()?.into_iter().map(status).collect()
    }

    /// Returns the changes to records of one type that this device has undone, oldest first. They stay until you
    /// [dismiss](Self::dismiss_refused_write) them, also after a restart.
    ///
    /// # Cancel safety
    /// It changes nothing.
    ///
    /// # Errors
    /// [`Error::InvalidCall`] if this is no client with a [`scoped`](crate::Connect::scoped) copy.
    pub async fn refused_writes<R: RecordOf<S> + Eventual>(&self) -> Result<Vec<RefusedWrite<R>>> {
        let typed = |Refused { id, key, value, reason, .. }| {
            let record = value.map(|value| R::__decode(&value)).transpose()?;
            Ok(RefusedWrite { id, key: decode(R::__NAME, &key)?, record, reason })
        };
        let refused = device(self.origin.backend(), "refused_writes")?.refused()?.into_iter();
        refused.filter(|refused| refused.record == RecordId::of_member::<S, R>()).map(typed).collect()
    }

    /// Makes a refused write again, as a new write of this device, and dismisses it. It changes only the
    /// fields that this device has edited, or with `merge_fields = false` all plain fields. Merged fields keep what
    /// others have changed since. If the members refuse it again, it gets a new id.
    /// If the record was removed, it returns. Does nothing if the write is no longer in the list.
    ///
    /// # Cancel safety
    /// If you drop the future, the write may be made and still be in the list. The call can be repeated.
    ///
    /// # Errors
    /// As [`put_record`](Self::put_record), for example while the scope is denied. [`Error::InvalidCall`] if an older
    /// app has made the write, and it conflicts with values that this app could not see. Also if the type has merged fields, and
    /// the key has another record by now. The write then stays in the list.
    pub async fn retry_refused_write(&self, id: u64) -> Result<()> {
        device(self.origin.backend(), "retry_refused_write")?.retry(id).await
    }

    /// Removes a refused write from the list, if it is still there.
    ///
    /// # Cancel safety
    /// If you drop the future, the write may be dismissed. The call can be repeated.
    ///
    /// # Errors
    /// As [`refused_writes`](Self::refused_writes).
    pub async fn dismiss_refused_write(&self, id: u64) -> Result<()> {
        device(self.origin.backend(), "dismiss_refused_write")?.dismiss(id).await
    }
}

/// Returns the copy of a device, whose calls work on encoded scopes and values.
pub(super) fn device(backend: &dyn Backend, call: &'static str) -> Result<Device> {
    let refused = || HandleKind::Device.needed_by(call);
    let copy = backend.as_client().and_then(|client| client.shared.copy()).ok_or_else(refused)?;
    copy.exchanged()?.device().ok_or_else(refused)
}

fn check_type<S: Schema, K: Key>(call: &'static str) -> Result<()> {
    let checked =
        S::__RECORDS.iter().find_map(|vtable| vtable.scope).map(|scope| scope.check_same(&ScopeVtable::of::<K>()));
    checked
        .unwrap_or(Ok(()))
        .map_err(|reason| Error::InvalidCall { call, reason: format!("{reason}: use the first one") })
}

fn encode<S: Schema, K: Key>(call: &'static str, scope: &K) -> Result<Bytes> {
    check_type::<S, K>(call).map(|()| scope.to_bytes().into())
}

fn decode<K: Key>(record: &str, key: &[u8]) -> Result<K> {
    decode_all(key).map_err(|error| Error::Codec { record: record.to_owned(), reason: error.to_string() })
}
