//! The login and the scopes of a device, and its refused writes, as JSON.

use bytes::Bytes;
use serde_json::{Value, json};

use super::{JsonRecords, invalid};
use crate::client::SyncStatus;
use crate::cluster::Invite;
use crate::error::{Error, Result};
use crate::eventual::{Refused, ScopeState};
use crate::handle::copy::with_copy;
use crate::handle::refused::own_copy;
use crate::handle::scopes::device;
use crate::schema::{KeyForm, key_from_json, key_to_json};

fn with_state(mut status: Value, state: &ScopeState) -> Value {
    match state {
        ScopeState::Blocked { reason } => (status["state"], status["reason"]) = (json!("Blocked"), json!(reason)),
        state => status["state"] = json!(state),
    }
    status
}

/// For the npm package. A Rust program has these calls on its handle.
#[doc(hidden)]
impl JsonRecords {
    /// Returns [`Netabase::sync_status`](crate::Netabase::sync_status) as an object with `state`, `unsent`, `refused`, `isDownloaded`, `isPaused`, and a
    /// `reason` if it is blocked. Waits until that differs from `last`.
    ///
    /// # Cancel safety
    /// It changes no record.
    ///
    /// # Errors
    /// Those of that call.
    pub async fn sync_status(&self, last: Option<&Value>) -> Result<Value> {
        let to_json = |it: &SyncStatus| {
            with_state(
                json!({ "unsent": it.unsent, "refused": it.refused, "isDownloaded": it.is_downloaded, "isPaused": it.is_paused }),
                &it.state,
            )
        };
        let client = with_copy(self.backend.as_client(), "sync_status")?;
        Ok(to_json(&client.next_sync_status(|status| Some(&to_json(status)) != last).await?))
    }

    /// Waits as [`Netabase::synced`](crate::Netabase::synced) does.
    ///
    /// # Cancel safety
    /// It changes no record.
    ///
    /// # Errors
    /// Those of that call.
    pub async fn synced(&self) -> Result<()> {
        with_copy(self.backend.as_client(), "synced")?.synced().await
    }

    /// Pauses the connection as [`Netabase::pause_sync`](crate::Netabase::pause_sync) does, or resumes it.
    ///
    /// # Errors
    /// Those of that call.
    pub fn set_sync_paused(&self, is_paused: bool) -> Result<()> {
        with_copy(self.backend.as_client(), "set_sync_paused").map(|client| client.set_sync_paused(is_paused))
    }

    /// Replaces the token of this client, as `Netabase::set_token` does.
    ///
    /// # Errors
    /// Those of that call.
    pub fn set_token(&self, token: impl Into<String>) -> Result<()> {
        self.backend.set_token(token.into())
    }

    /// Returns whether a member has refused the token of this client, and none has accepted one since.
    #[doc(hidden)]
    pub fn is_login_refused(&self) -> bool {
        let error = self.backend.as_client().and_then(|client| client.shared.submitter().unavailable_error());
        matches!(error, Some(crate::Error::NotAuthorized { reason }) if reason.cause() == Some(&crate::Cause::LoginRefused))
    }

    /// Replaces the shared invite of this client, as [`Netabase::set_invite`](crate::Netabase::set_invite) does.
    ///
    /// # Cancel safety
    /// If you drop the future, the invite may be replaced. The call can be repeated.
    ///
    /// # Errors
    /// Those of [`Netabase::set_invite`](crate::Netabase::set_invite).
    pub async fn set_invite(&self, invite: Invite) -> Result<()> {
        self.backend.set_invite(invite).await
    }

    /// Lets this device store the records of a scope, as [`Netabase::subscribe`](crate::Netabase::subscribe) does.
    ///
    /// # Cancel safety
    /// If you drop the future, the device may have subscribed. The call can be repeated.
    ///
    /// # Errors
    /// Those of [`Netabase::subscribe`](crate::Netabase::subscribe).
    pub async fn subscribe(&self, scope: &Value) -> Result<()> {
        device(&*self.backend, "subscribe")?.subscribe(self.encode_scope(scope)?).await
    }

    /// Removes the records of a scope from this device, as [`Netabase::unsubscribe`](crate::Netabase::unsubscribe) does.
    ///
    /// # Cancel safety
    /// If you drop the future, the device may have unsubscribed. The call can be repeated.
    ///
    /// # Errors
    /// Those of [`subscribe`](Self::subscribe).
    pub async fn unsubscribe(&self, scope: &Value) -> Result<()> {
        device(&*self.backend, "unsubscribe")?.unsubscribe(self.encode_scope(scope)?).await
    }

    /// Returns the scopes of this device, as [`Netabase::scopes`](crate::Netabase::scopes) does. Each one is an object such as
    /// `{"scope": "team", "state": "Offline", "unsent": 2}`. With the state `Blocked`, it also has a `reason`.
    ///
    /// # Cancel safety
    /// It changes nothing.
    ///
    /// # Errors
    /// Those of [`subscribe`](Self::subscribe).
    pub async fn scopes(&self) -> Result<Vec<Value>> {
        let (scopes, form) = (device(&*self.backend, "scopes")?.scopes()?, self.scope_form()?);
        let to_json = |(scope, state, unsent): (Bytes, ScopeState, u64)| {
            let scope = key_to_json(form, &scope)
                .map_err(|error| Error::Codec { record: "scope".to_owned(), reason: error.to_string() })?;
            Ok(with_state(json!({ "scope": scope, "unsent": unsent }), &state))
        };
        scopes.into_iter().map(to_json).collect()
    }

    /// Returns the changes that this copy has undone, as [`Netabase::refused_writes`](crate::Netabase::refused_writes) does.
    /// Each one is an object with `id`, `key`, `record`, `reason` and `message`. The reason is the name of a variant of
    /// [`WriteRefusal`](crate::WriteRefusal), and the message is its text.
    ///
    /// # Cancel safety
    /// It changes nothing.
    ///
    /// # Errors
    /// [`Error::InvalidCall`] on a client without a copy, or if the schema has no such record type.
    pub async fn refused_writes(&self, record_type: &str) -> Result<Vec<Value>> {
        let record_type = self.record_type(record_type)?;
        let to_json = |Refused { id, key, value, reason, .. }| {
            let (key, record) =
                (record_type.key_to_json(&key)?, value.map(|value| record_type.descriptor.to_json(&value)));
            let name = match json!(reason) {
                Value::Object(variant) => json!(variant.keys().next()),
                name => name,
            };
            Ok(json!({ "id": id, "key": key, "record": record, "reason": name, "message": reason.to_string() }))
        };
        let refused = own_copy(&self.origin("refused_writes")?, "refused_writes")?.refused()?.into_iter();
        refused.filter(|refused| refused.record == record_type.id).map(to_json).collect()
    }

    /// Makes a refused write again, as [`Netabase::retry_refused_write`](crate::Netabase::retry_refused_write) does.
    ///
    /// # Cancel safety
    /// If you drop the future, the write may be made and still be in the list. The call can be repeated.
    ///
    /// # Errors
    /// Those of [`Netabase::retry_refused_write`](crate::Netabase::retry_refused_write).
    pub async fn retry_refused_write(&self, id: u64) -> Result<()> {
        self.refuse_request_id("retry_refused_write")?;
        own_copy(&self.origin("retry_refused_write")?, "retry_refused_write")?.retry(id).await
    }

    /// Removes a refused write from the list, if it is still there.
    ///
    /// # Cancel safety
    /// If you drop the future, the write may be dismissed. The call can be repeated.
    ///
    /// # Errors
    /// Those of [`Netabase::dismiss_refused_write`](crate::Netabase::dismiss_refused_write).
    pub async fn dismiss_refused_write(&self, id: u64) -> Result<()> {
        self.refuse_request_id("dismiss_refused_write")?;
        own_copy(&self.origin("dismiss_refused_write")?, "dismiss_refused_write")?.dismiss(id).await
    }

    /// Returns the form of the first key field of a scoped record type. Unlike that of its Rust type, it has the record's spelling.
    fn scope_form(&self) -> Result<&KeyForm> {
        let mut types =
            self.catalog.descriptor().records().iter().filter_map(|record| self.record_type(&record.name).ok());
        let scoped = types.find(|record_type| record_type.vtable.scope.is_some());
        let none = || invalid("the schema has no scopes: add `#[netabase(scope)]` to a key field".to_owned());
        let version = scoped.ok_or_else(none)?.newest()?;
        match version.key_fields.len() {
            1 => Ok(&version.key),
            _ => version.key.tuple().first().copied().ok_or_else(none),
        }
    }

    fn encode_scope(&self, scope: &Value) -> Result<Bytes> {
        let form = self.scope_form()?;
        let bytes = key_from_json(form, scope).map_err(|reason| invalid(format!("the scope: {reason}")))?;
        // `key_from_json` also accepts the first fields of a tuple.
        key_to_json(form, &bytes)
            .map_err(|_| invalid("the scope: expected an array with all its fields".to_owned()))?;
        Ok(bytes.into())
    }
}
