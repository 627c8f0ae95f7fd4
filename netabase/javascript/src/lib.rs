//! Netabase for web pages without Rust code.
//!
//! A package with this line becomes an npm package:
//!
//! ```ignore
//! netabase_javascript::export!(Board); // the schema of the cluster
//! ```
//!
//! `netabase/javascript/build` builds it. Its worker, `package/netabase_worker.js`, calls the exported functions. All values pass as
//! JSON, as `netabase::JsonRecords` describes it.

#![cfg(target_family = "wasm")]

mod edits;
mod failure;
mod open;
mod streams;
mod texts;
mod undo_steps;
mod values;

use std::cell::Cell;
use std::pin::pin;
use std::task::{Context, Poll, Waker};
use std::time::UNIX_EPOCH;

use netabase::{Cursor, Events, Invite, JsonQuery, JsonRecords, Schema};
use serde::Deserialize;
use serde_json::Value;
use wasm_bindgen::prelude::*;

#[doc(hidden)]
pub use {wasm_bindgen, wasm_bindgen_futures};

use crate::failure::{coded, invalid, of_watch};
pub use crate::open::Settings;
pub use crate::streams::{Changes, LiveList, ScopeEvents};
use crate::undo_steps::UndoSteps;
use crate::values::{from_js, has_large_numbers, json, restore_digits, to_js};

/// Exports the functions that the npm package needs, for this schema.
#[macro_export]
macro_rules! export {
    ($schema:ty) => {
        const _: () = {
            // `wasm_bindgen` generates code that names these.
            use $crate::{wasm_bindgen, wasm_bindgen_futures};

            #[wasm_bindgen::prelude::wasm_bindgen]
            #[allow(clippy::too_many_arguments, reason = "JavaScript passes them by position")]
            pub async fn connect(
                invite: ::std::option::Option<::std::string::String>,
                token: ::std::option::Option<::std::string::String>,
                copy: ::std::option::Option<::std::string::String>,
                scoped: ::std::option::Option<bool>,
                user: ::std::option::Option<::std::string::String>,
                accepts_restored_cluster: ::std::option::Option<bool>,
                offered_invite: ::std::option::Option<::std::string::String>,
                secret: ::std::option::Option<::std::vec::Vec<u8>>,
                is_in_memory: ::std::option::Option<bool>,
                encryption_key: ::std::option::Option<::std::vec::Vec<u8>>,
                previous_key: ::std::option::Option<::std::vec::Vec<u8>>,
            ) -> ::std::result::Result<$crate::Connection, wasm_bindgen::JsError> {
                let settings = $crate::Settings {
                    token,
                    copy,
                    is_scoped: scoped.unwrap_or(false),
                    user,
                    accepts_restored_cluster: accepts_restored_cluster.unwrap_or(false),
                    offered_invite,
                    secret,
                    encryption_key: None,
                };
                let settings = settings.with_keys(encryption_key, previous_key)?;
                match (invite, is_in_memory) {
                    (Some(invite), Some(true)) => {
                        $crate::Connection::open_in_memory::<$schema>(&invite, settings).await
                    }
                    (Some(invite), _) => $crate::Connection::open_with::<$schema>(&invite, settings).await,
                    (None, _) => $crate::Connection::open_without_invite::<$schema>(settings).await,
                }
            }

            #[wasm_bindgen::prelude::wasm_bindgen]
            pub fn typescript() -> ::std::result::Result<::std::string::String, wasm_bindgen::JsError> {
                $crate::typescript::<$schema>()
            }
        };
    };
}

/// Returns the types of the records. A last comment has their versions and that of this package, by which
/// `package/parts/release.js` orders releases.
#[doc(hidden)]
pub fn typescript<S: Schema>() -> Result<String, JsError> {
    let types = netabase::typescript::<S>()?;
    let of_records = S::__RECORDS.iter().map(|record| (record.name, u64::from(record.version)));
    let versions: Value = of_records.chain([("(package)", package_version()?)]).collect();
    Ok(format!("{types}\n// Versions: {versions}\n"))
}

/// Returns the version of this package as one number, such as 2,001 for 0.2.1.
fn package_version() -> Result<u64, JsError> {
    let mut number = 0;
    for part in [env!("CARGO_PKG_VERSION_MAJOR"), env!("CARGO_PKG_VERSION_MINOR"), env!("CARGO_PKG_VERSION_PATCH")] {
        number = 1_000 * number + part.parse::<u64>()?;
    }
    Ok(number)
}

/// A connection to a cluster. It ends when it is dropped.
#[wasm_bindgen]
pub struct Connection {
    records: JsonRecords,
    /// Calls `Netabase::events`. `wasm-bindgen` exports no generic types.
    events: Box<dyn Fn() -> Events>,
    /// When the invite expires, in milliseconds since 1970. `None` unless it is a shared one.
    shared_until_ms: Cell<Option<f64>>,
    undo_steps: UndoSteps,
}

#[wasm_bindgen]
impl Connection {
    /// Returns a record, or `null`.
    pub async fn get(&self, record_type: String, key: JsValue) -> Result<JsValue, JsError> {
        to_js(&self.records.get_record(&record_type, &from_js(&key)?).await.map_err(coded)?)
    }

    /// Stores a record.
    pub async fn put(&self, operation: JsValue, record_type: String, record: JsValue) -> Result<(), JsError> {
        let mut record = json(&record)?;
        if let Some(stored) = self.stored_digits(&record_type, &record).await? {
            restore_digits(&mut record, &stored);
        }
        self.once(&operation, &record_type)?.put_record(&record_type, &record).await.map(drop).map_err(coded)
    }

    /// Stores many records.
    #[wasm_bindgen(js_name = putAll)]
    pub async fn put_all(&self, record_type: String, records: JsValue) -> Result<(), JsError> {
        let Value::Array(mut records) = json(&records)? else {
            return Err(invalid("`putAll` needs an array of records"));
        };
        for record in &mut records {
            if let Some(stored) = self.stored_digits(&record_type, record).await? {
                restore_digits(record, &stored);
            }
        }
        self.records.put_records(&record_type, records).await.map(drop).map_err(coded)
    }

    /// Applies a merge patch. Returns whether the record exists.
    pub async fn update(
        &self,
        operation: JsValue,
        record_type: String,
        key: JsValue,
        patch: JsValue,
    ) -> Result<bool, JsError> {
        let key = json(&key)?;
        let mut patch = json(&patch)?;
        if has_large_numbers(&patch)
            && let Some(stored) = self.records.get_record(&record_type, &key).await.map_err(coded)?
        {
            restore_digits(&mut patch, &stored);
        }

        let updated = self.once(&operation, &record_type)?.update_record(&record_type, &key, &patch).await;
        Ok(updated.map_err(coded)?.is_some())
    }

    /// Returns whether a write to a record of this type counts once, although another connection has made it already.
    #[wasm_bindgen(js_name = detectsRepetitions)]
    pub fn detects_repetitions(&self, record_type: &str) -> Result<bool, JsError> {
        self.records.detects_repetitions(record_type).map_err(coded)
    }

    /// Returns the key of a record, or `null` if it is invalid. This program has the Rust types, so it waits for nothing.
    #[wasm_bindgen(js_name = keyOf)]
    pub fn key_of(&self, record_type: &str, record: &JsValue) -> Result<JsValue, JsError> {
        let record = json(record)?;
        match pin!(self.records.key_of(record_type, &record)).poll(&mut Context::from_waker(Waker::noop())) {
            Poll::Ready(Ok(key)) => to_js(&key),
            _ => Ok(JsValue::NULL),
        }
    }

    /// Returns when the invite expires, in milliseconds since 1970, or `null` unless it is a shared one.
    #[wasm_bindgen(js_name = sharedInviteExpiry)]
    pub fn shared_invite_expiry(&self) -> JsValue {
        self.shared_until_ms.get().map_or(JsValue::NULL, JsValue::from)
    }

    /// Returns the record with a generated key.
    #[wasm_bindgen(js_name = withNewKey)]
    pub async fn with_new_key(&self, record_type: String, record: JsValue) -> Result<JsValue, JsError> {
        to_js(&self.records.with_new_key(&record_type, from_js(&record)?).await.map_err(coded)?)
    }

    /// Stores a record if there is none with its key. Returns it as a read does.
    pub async fn insert(&self, operation: JsValue, record_type: String, record: JsValue) -> Result<JsValue, JsError> {
        let record = json(&record)?;
        let stored = self.records.as_stored(&record_type, &record).await.map_err(coded)?;
        self.once(&operation, &record_type)?.insert_record(&record_type, &record).await.map_err(coded)?;
        to_js(&stored)
    }

    /// Removes the records that a query selects. Returns their number.
    #[wasm_bindgen(js_name = removeAll)]
    pub async fn remove_all(
        &self,
        record_type: String,
        query: JsValue,
        step: Option<String>,
    ) -> Result<JsValue, JsError> {
        to_js(&self.in_step(step, &record_type)?.remove_records(&record_type, &from_js(&query)?).await.map_err(coded)?)
    }

    /// Returns the number of records that a query selects.
    pub async fn count(&self, record_type: String, query: JsValue) -> Result<JsValue, JsError> {
        to_js(&self.records.count(&record_type, &from_js(&query)?).await.map_err(coded)?)
    }

    /// Returns the number of records for each value of the first fields of the index.
    #[wasm_bindgen(js_name = countBy)]
    pub async fn count_by(&self, record_type: String, query: JsValue, fields: usize) -> Result<JsValue, JsError> {
        to_js(&self.records.count_by(&record_type, &from_js(&query)?, fields).await.map_err(coded)?)
    }

    /// Returns the count, sum, minimum and maximum of an index or a filter.
    pub async fn totals(&self, record_type: String, query: JsValue, of: String) -> Result<JsValue, JsError> {
        to_js(&self.records.totals(&record_type, &from_js(&query)?, &of).await.map_err(coded)?)
    }

    /// Returns the totals for each value of another index or filter.
    #[wasm_bindgen(js_name = totalsBy)]
    pub async fn totals_by(
        &self,
        record_type: String,
        query: JsValue,
        by: String,
        of: String,
    ) -> Result<JsValue, JsError> {
        to_js(&self.records.totals_by(&record_type, &from_js(&query)?, &by, &of).await.map_err(coded)?)
    }

    /// Removes a record. Returns whether it existed.
    pub async fn remove(&self, operation: JsValue, record_type: String, key: JsValue) -> Result<bool, JsError> {
        Ok(self
            .once(&operation, &record_type)?
            .remove_record(&record_type, &from_js(&key)?)
            .await
            .map_err(coded)?
            .existed())
    }

    /// Returns the records that a query selects.
    pub async fn query(&self, record_type: String, query: JsValue) -> Result<JsValue, JsError> {
        to_js(&self.records.query(&record_type, &from_js::<JsonQuery>(&query)?).await.map_err(coded)?)
    }

    /// Returns how far the copy has got with its last long fetch, or `null`.
    #[wasm_bindgen(js_name = syncProgress)]
    pub fn sync_progress(&self) -> Result<JsValue, JsError> {
        to_js(&self.records.sync_progress())
    }

    /// Starts a watch, after a cursor or with the current records. `query.after` is the record of the cursor.
    pub async fn watch(&self, record_type: String, query: JsValue, after: JsValue) -> Result<Changes, JsError> {
        let after: Option<Cursor> =
            from_js::<Option<String>>(&after)?.map(|cursor| cursor.parse()).transpose().map_err(invalid)?;
        let changes = self.records.watch(&record_type, &from_js(&query)?, after).await.map_err(of_watch)?;
        Ok(Changes::new(changes))
    }

    /// Starts a live query.
    pub async fn live(&self, record_type: String, query: JsValue) -> Result<LiveList, JsError> {
        Ok(LiveList::new(self.records.live(&record_type, &from_js(&query)?).await.map_err(of_watch)?))
    }

    /// Replaces the token of the login.
    #[wasm_bindgen(js_name = setToken)]
    pub fn set_token(&self, token: String) -> Result<(), JsError> {
        self.records.set_token(token).map_err(coded)
    }

    /// Returns whether the members refuse the token.
    #[wasm_bindgen(js_name = isLoginRefused)]
    pub fn is_login_refused(&self) -> bool {
        self.records.is_login_refused()
    }

    /// Replaces the shared invite.
    #[wasm_bindgen(js_name = setInvite)]
    pub async fn set_invite(&self, invite: String) -> Result<(), JsError> {
        let invite = invite.parse().map_err(coded)?;
        let until_ms = shared_until_ms(&invite);
        self.records.set_invite(invite).await.map_err(coded)?;
        self.shared_until_ms.set(self.shared_until_ms.get().and(until_ms));
        Ok(())
    }

    /// Returns the state of the sync, as soon as it differs from `last`.
    #[wasm_bindgen(js_name = nextSyncStatus)]
    pub async fn next_sync_status(&self, last: JsValue) -> Result<JsValue, JsError> {
        to_js(&self.records.sync_status(Some(&from_js(&last)?)).await.map_err(coded)?)
    }

    /// Waits until the copy has synced.
    pub async fn synced(&self) -> Result<(), JsError> {
        self.records.synced().await.map_err(coded)
    }

    /// Pauses the connection of the copy, or resumes it.
    #[wasm_bindgen(js_name = setSyncPaused)]
    pub fn set_sync_paused(&self, is_paused: bool) -> Result<(), JsError> {
        self.records.set_sync_paused(is_paused).map_err(coded)
    }

    /// Adds a scope to the copy.
    pub async fn subscribe(&self, scope: JsValue) -> Result<(), JsError> {
        self.records.subscribe(&from_js(&scope)?).await.map_err(coded)
    }

    /// Removes a scope from the copy.
    pub async fn unsubscribe(&self, scope: JsValue) -> Result<(), JsError> {
        self.records.unsubscribe(&from_js(&scope)?).await.map_err(coded)
    }

    /// Returns the subscribed scopes, and their states.
    pub async fn scopes(&self) -> Result<JsValue, JsError> {
        to_js(&self.records.scopes().await.map_err(coded)?)
    }

    /// Returns the writes to records of this type that the members have refused.
    #[wasm_bindgen(js_name = refusedWrites)]
    pub async fn refused_writes(&self, record_type: String) -> Result<JsValue, JsError> {
        to_js(&self.records.refused_writes(&record_type).await.map_err(coded)?)
    }

    /// Makes a refused write again, and dismisses it.
    #[wasm_bindgen(js_name = retryRefusedWrite)]
    pub async fn retry_refused_write(&self, id: JsValue) -> Result<(), JsError> {
        self.records.retry_refused_write(from_js(&id)?).await.map_err(coded)
    }

    /// Removes a refused write from the copy.
    #[wasm_bindgen(js_name = dismissRefusedWrite)]
    pub async fn dismiss_refused_write(&self, id: JsValue) -> Result<(), JsError> {
        self.records.dismiss_refused_write(from_js(&id)?).await.map_err(coded)
    }

    /// Returns the events about scopes and refused writes from now on.
    #[wasm_bindgen(js_name = scopeEvents)]
    pub fn scope_events(&self) -> ScopeEvents {
        ScopeEvents::new((self.events)())
    }
}

impl Connection {
    /// Returns the stored record with the key of this one, if JavaScript may have rounded some of its numbers.
    async fn stored_digits(&self, record_type: &str, record: &Value) -> Result<Option<Value>, JsError> {
        if !has_large_numbers(record) {
            return Ok(None);
        }
        // The write reports an invalid record, and its position in a batch.
        let Ok(key) = self.records.key_of(record_type, record).await else { return Ok(None) };
        self.records.get_record(record_type, &key).await.map_err(coded)
    }

    /// Returns the records for a write that counts once, although another connection may repeat it.
    fn once(&self, operation: &JsValue, record_type: &str) -> Result<JsonRecords, JsError> {
        let Operation { tab, number, step } = from_js(operation)?;
        let tab = u128::from_str_radix(&tab.replace('-', ""), 16)?;
        // Random numbers of 128 bits stay far apart.
        Ok(self.in_step(step, record_type)?.numbered_request_id(tab.wrapping_add(number.into()).to_be_bytes()))
    }
}

fn shared_until_ms(invite: &Invite) -> Option<f64> {
    let until = invite.expires_at().duration_since(UNIX_EPOCH).ok().filter(|_| invite.is_shared())?;
    Some(until.as_secs_f64() * 1e3)
}

/// Identifies a write.
#[derive(Deserialize)]
struct Operation {
    /// The random UUID of the tab that makes the write.
    tab: String,
    /// Grows with each write of the tab.
    number: u64,
    /// The name of its undo step.
    step: Option<String>,
}
