//! The scopes of a device.

use bytes::Bytes;

use super::Netabase;
use super::backend::Backend;
use super::refused::decode_key;
use crate::error::{Error, HandleKind, Result};
use crate::eventual::{Device, ScopeState};
use crate::schema::{IntoScope, Key, Schema, ScopeVtable};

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
        let status = |(scope, state, unsent): (Bytes, _, _)| {
            Ok(ScopeStatus { scope: decode_key("scope", &scope)?, state, unsent })
        };
        device(self.origin.backend(), "scopes")?.scopes()?.into_iter().map(status).collect()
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
