//! Netabase for web pages without Rust code.
//!
//! A package with these lines, and `crate-type = ["cdylib"]`, becomes an npm package:
//!
//! ```ignore
//! netabase_javascript::export!(Board); // the schema of the cluster
//! ```
//!
//! `netabase/javascript/build` builds it. Its worker, `package/netabase_worker.js`, calls the exported functions. All values pass as
//! JSON, as `netabase::JsonRecords` describes it.

#![cfg(target_family = "wasm")]

mod streams;

use netabase::{Cursor, Events, JsonQuery, JsonRecords, Netabase, Schema};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use wasm_bindgen::prelude::*;

#[doc(hidden)]
pub use {wasm_bindgen, wasm_bindgen_futures};

pub use crate::streams::{Changes, LiveList, ScopeEvents};

/// Exports the functions that the npm package needs, for this schema.
#[macro_export]
macro_rules! export {
    ($schema:ty) => {
        const _: () = {
            // `wasm_bindgen` generates code that names these.
            use $crate::{wasm_bindgen, wasm_bindgen_futures};

            #[wasm_bindgen::prelude::wasm_bindgen]
            pub async fn connect(
                invite: ::std::string::String,
                token: ::std::option::Option<::std::string::String>,
                copy: ::std::option::Option<::std::string::String>,
                scoped: ::std::option::Option<bool>,
                user: ::std::option::Option<::std::string::String>,
                accepts_restored_cluster: ::std::option::Option<bool>,
            ) -> ::std::result::Result<$crate::Connection, wasm_bindgen::JsError> {
                let settings = $crate::Settings {
                    token,
                    copy,
                    is_scoped: scoped.unwrap_or(false),
                    user,
                    accepts_restored_cluster: accepts_restored_cluster.unwrap_or(false),
                };
                $crate::Connection::open_with::<$schema>(&invite, settings).await
            }

            #[wasm_bindgen::prelude::wasm_bindgen]
            pub fn typescript() -> ::std::result::Result<::std::string::String, wasm_bindgen::JsError> {
                $crate::typescript::<$schema>()
            }
        };
    };
}

#[doc(hidden)]
pub fn typescript<S: Schema>() -> Result<String, JsError> {
    Ok(netabase::typescript::<S>()?)
}

/// The options of `connect` in the npm package.
#[doc(hidden)]
#[derive(Debug, Default)]
pub struct Settings {
    pub token: Option<String>,
    pub copy: Option<String>,
    pub is_scoped: bool,
    pub user: Option<String>,
    pub accepts_restored_cluster: bool,
}

/// A connection to a cluster. It ends when it is dropped.
#[wasm_bindgen]
pub struct Connection {
    records: JsonRecords,
    /// Calls `Netabase::events`. `wasm-bindgen` exports no generic types.
    events: Box<dyn Fn() -> Events>,
}

impl Connection {
    /// Connects to a cluster with this schema. With the name of a copy, keeps the eventually consistent records in the browser.
    ///
    /// # Errors
    /// Those of `Netabase::connect`.
    pub async fn open<S: Schema>(invite: &str, token: Option<String>, copy: Option<String>) -> Result<Self, JsError> {
        Self::open_with::<S>(invite, Settings { token, copy, ..Settings::default() }).await
    }

    /// Connects to a cluster with this schema, and keeps the subscribed scopes in the copy with this name.
    ///
    /// # Errors
    /// Those of `Netabase::connect`.
    pub async fn open_scoped<S: Schema>(invite: &str, token: Option<String>, copy: String) -> Result<Self, JsError> {
        Self::open_with::<S>(invite, Settings { token, copy: Some(copy), is_scoped: true, ..Settings::default() }).await
    }

    #[doc(hidden)]
    pub async fn open_with<S: Schema>(invite: &str, settings: Settings) -> Result<Self, JsError> {
        let mut connect = Netabase::<S>::connect(invite.parse()?).token(settings.token.unwrap_or_default());
        if let Some(copy) = settings.copy {
            connect = connect.data_dir(copy);
            connect = if settings.is_scoped { connect.scoped() } else { connect };
        }
        if let Some(user) = settings.user {
            connect = connect.user(user);
        }
        if settings.accepts_restored_cluster {
            connect = connect.accept_restored_cluster();
        }

        let db = connect.await?;
        Ok(Connection { records: db.json()?, events: Box::new(move || db.events()) })
    }
}

#[wasm_bindgen]
impl Connection {
    /// Returns a record, or `null`.
    pub async fn get(&self, record_type: String, key: JsValue) -> Result<JsValue, JsError> {
        to_js(&self.records.get_record(&record_type, &from_js(&key)?).await?)
    }

    /// Stores a record. With `before`, only the difference counts in merged fields.
    pub async fn put(
        &self,
        operation: JsValue,
        record_type: String,
        record: JsValue,
        before: JsValue,
    ) -> Result<(), JsError> {
        let (records, record) = (self.once(&operation)?, from_js(&record)?);
        match from_js(&before)? {
            Value::Null => records.put_record(&record_type, &record).await?,
            before => records.put_changed_record(&record_type, &before, &record).await?,
        };
        Ok(())
    }

    /// Returns the record with a generated key.
    #[wasm_bindgen(js_name = withNewKey)]
    pub async fn with_new_key(&self, record_type: String, record: JsValue) -> Result<JsValue, JsError> {
        to_js(&self.records.with_new_key(&record_type, from_js(&record)?).await?)
    }

    /// Stores a record if there is none with its key.
    pub async fn insert(&self, operation: JsValue, record_type: String, record: JsValue) -> Result<(), JsError> {
        self.once(&operation)?.insert_record(&record_type, &from_js(&record)?).await?;
        Ok(())
    }

    /// Removes the records that a query selects. Returns their number.
    #[wasm_bindgen(js_name = removeAll)]
    pub async fn remove_all(&self, record_type: String, query: JsValue) -> Result<JsValue, JsError> {
        to_js(&self.records.remove_records(&record_type, &from_js(&query)?).await?)
    }

    /// Returns the number of records that a query selects.
    pub async fn count(&self, record_type: String, query: JsValue) -> Result<JsValue, JsError> {
        to_js(&self.records.count(&record_type, &from_js(&query)?).await?)
    }

    /// Returns the number of records for each value of the first fields of the index.
    #[wasm_bindgen(js_name = countBy)]
    pub async fn count_by(&self, record_type: String, query: JsValue, fields: usize) -> Result<JsValue, JsError> {
        to_js(&self.records.count_by(&record_type, &from_js(&query)?, fields).await?)
    }

    /// Removes a record. Returns whether it existed.
    pub async fn remove(&self, operation: JsValue, record_type: String, key: JsValue) -> Result<bool, JsError> {
        Ok(self.once(&operation)?.remove_record(&record_type, &from_js(&key)?).await?.existed())
    }

    /// Returns the records that a query selects.
    pub async fn query(&self, record_type: String, query: JsValue) -> Result<JsValue, JsError> {
        to_js(&self.records.query(&record_type, &from_js::<JsonQuery>(&query)?).await?)
    }

    /// Returns how far the copy has got with its last long fetch, or `null`.
    #[wasm_bindgen(js_name = syncProgress)]
    pub fn sync_progress(&self) -> Result<JsValue, JsError> {
        to_js(&self.records.sync_progress())
    }

    /// Starts a watch, after a cursor or with the current records. `query.after` is the record of the cursor.
    pub async fn watch(&self, record_type: String, query: JsValue, after: JsValue) -> Result<Changes, JsError> {
        let after: Option<Cursor> = from_js::<Option<String>>(&after)?.map(|cursor| cursor.parse()).transpose()?;
        let changes = self.records.watch(&record_type, &from_js(&query)?, after).await?;
        Ok(Changes::new(changes))
    }

    /// Starts a live query.
    pub async fn live(&self, record_type: String, query: JsValue) -> Result<LiveList, JsError> {
        Ok(LiveList::new(self.records.live(&record_type, &from_js(&query)?).await?))
    }

    /// Replaces the token of the login.
    #[wasm_bindgen(js_name = setToken)]
    pub fn set_token(&self, token: String) {
        self.records.set_token(token);
    }

    /// Replaces the shared invite.
    #[wasm_bindgen(js_name = setInvite)]
    pub async fn set_invite(&self, invite: String) -> Result<(), JsError> {
        Ok(self.records.set_invite(invite.parse()?).await?)
    }

    /// Adds a scope to the copy.
    pub async fn subscribe(&self, scope: JsValue) -> Result<(), JsError> {
        Ok(self.records.subscribe(&from_js(&scope)?).await?)
    }

    /// Removes a scope from the copy.
    pub async fn unsubscribe(&self, scope: JsValue) -> Result<(), JsError> {
        Ok(self.records.unsubscribe(&from_js(&scope)?).await?)
    }

    /// Returns the subscribed scopes, and their states.
    pub async fn scopes(&self) -> Result<JsValue, JsError> {
        to_js(&self.records.scopes().await?)
    }

    /// Returns the writes to records of this type that the members have refused.
    #[wasm_bindgen(js_name = refusedWrites)]
    pub async fn refused_writes(&self, record_type: String) -> Result<JsValue, JsError> {
        to_js(&self.records.refused_writes(&record_type).await?)
    }

    /// Makes a refused write again, and dismisses it.
    #[wasm_bindgen(js_name = retryRefusedWrite)]
    pub async fn retry_refused_write(&self, id: JsValue) -> Result<(), JsError> {
        Ok(self.records.retry_refused_write(from_js(&id)?).await?)
    }

    /// Removes a refused write from the copy.
    #[wasm_bindgen(js_name = dismissRefusedWrite)]
    pub async fn dismiss_refused_write(&self, id: JsValue) -> Result<(), JsError> {
        Ok(self.records.dismiss_refused_write(from_js(&id)?).await?)
    }

    /// Returns the events about scopes and refused writes from now on.
    #[wasm_bindgen(js_name = scopeEvents)]
    pub fn scope_events(&self) -> ScopeEvents {
        ScopeEvents::new((self.events)())
    }
}

impl Connection {
    /// Returns the records for a write that counts once, although another connection may repeat it.
    fn once(&self, operation: &JsValue) -> Result<JsonRecords, JsError> {
        let Operation { tab, number } = from_js(operation)?;
        let tab = u128::from_str_radix(&tab.replace('-', ""), 16)?;
        // Random numbers of 128 bits stay far apart.
        Ok(self.records.request_id(tab.wrapping_add(number.into()).to_be_bytes()))
    }
}

/// Identifies a write.
#[derive(Deserialize)]
struct Operation {
    /// The random UUID of the tab that makes the write.
    tab: String,
    /// Grows with each write of the tab.
    number: u64,
}

/// Missing values become `null`.
fn from_js<T: DeserializeOwned>(value: &JsValue) -> Result<T, JsError> {
    let json = js_sys::JSON::stringify(value).ok().and_then(|json| json.as_string());
    Ok(serde_json::from_str(json.as_deref().unwrap_or("null"))?)
}

fn to_js(value: &impl Serialize) -> Result<JsValue, JsError> {
    parse(&serde_json::to_string(value)?)
}

fn parse(json: &str) -> Result<JsValue, JsError> {
    js_sys::JSON::parse(json).map_err(|_| JsError::new("the answer is no JSON"))
}
