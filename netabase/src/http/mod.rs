//! An HTTP API for the records, as a router of axum. Needs the cargo feature `http`. The [guide](crate::docs::http) has the routes.
//!
//! ```no_run
//! # use netabase::prelude::*;
//! # #[derive(Clone, serde::Serialize, serde::Deserialize, NetabaseSchema)]
//! # struct Account { #[netabase(key)] id: u64 }
//! # async fn run(db: Netabase<Account>) -> Result<(), Box<dyn std::error::Error>> {
//! let api = netabase::http::Api::new(db.json()?).with_token(std::env::var("API_TOKEN")?)?;
//! let app = axum::Router::new().nest("/api", api.router()?);
//! axum::serve(tokio::net::TcpListener::bind("127.0.0.1:3000").await?, app).await?;
//! # Ok(())
//! # }
//! ```
//!
//! # Records and keys
//!
//! A write accepts what a read returns, and what `serde_json` writes for the record. It refuses an unknown field.
//!
//! Reads show a UUID or a network address as its bytes, unless you pass `db.json()?.readable()`, or add `--readable` to
//! `netabase serve`.
//!
//! In a path, write the keys `.`, `..`, the empty text and a text that begins with a quote as JSON strings: `%22..%22`.
//!
//! # Patches
//!
//! In a patch, objects merge, and any other value replaces the stored one. `null` removes an entry of a map, sets an `Option` to `None`,
//! and gives a field with `#[serde(default)]` its default. For any other field, the request fails with 422.
//! For another variant of an enum with `serde(tag)` or `untagged`, set the fields of the old one to `null`.
//!
//! A merged field takes [an operation](crate::docs::merged_fields#json) such as `{"add": 1}`, and a `PUT` only creates a record with such fields.
//!
//! Concurrent patches to different fields all count. With `merge_fields = false`, that holds only at one node.
//!
//! # Queries and totals
//!
//! The condition in `where` cannot sort, skip or limit. If you repeat `where`, all conditions must hold. In `then_by`,
//! `-` means descending.
//!
//! Totals cover only the records that the user may read. `values` counts those with a value. Records without a value in `by` have the
//! group `null`.
//!
//! # Idempotency keys
//!
//! A key stays in use for a day, and another request with it fails. A failed condition or the patch of a missing record does not use up its key.
//!
//! # Watches
//!
//! | Event | Data |
//! | --- | --- |
//! | `record` | with `current=true`, each record that the query selects at the start |
//! | `ready` | `{}`. Changes follow |
//! | `change` | `key`, `record` and `previous`. Each of these two records is `null` unless it exists, the query selects it, and the user may read it. With `"has_left": true`, the record still exists |
//! | `quiet` | `{}`, after 15 seconds without another event |
//! | `problem` | an error, which ends the stream |
//!
//! After a lost connection, send the last id as `Last-Event-ID`, and the watch
//! [continues](crate::docs::guarantees#watches) there. If you have no id yet, or get the code `missed_changes`, discard
//! the records and start again. A watch also ends with this code if a [change of the
//! rights](crate::docs::watches#when-rights-change) shows or hides selected records. Under rules, one with `current=true` never
//! continues, since the rights may have changed meanwhile.
//!
//! # Errors
//!
//! In an error, `operation` is the position of an invalid operation or of a failed condition.
//!
//! | Status | `code` |
//! | --- | --- |
//! | 400 | `invalid_request` |
//! | 401, 403 | `invalid_token`, `not_allowed` |
//! | 404, 405 | `not_found`, `unknown_type`, `no_route` |
//! | 409 | `already_exists`, `unique_violation`, `missing_reference`, `still_referenced`, `cascade_too_large`, `other_key`, `conflict` |
//! | 410 | `missed_changes` |
//! | 412 | `condition_failed` |
//! | 413 | `too_large` |
//! | 422 | `invalid_record`, `check_failed` with the message of the app as its `detail`, `reused_idempotency_key` |
//! | 500, 503 | `failed`, `unavailable`: try another node |
//!
//! # The document `openapi.json`
//!
//! During a change of the schema, a watch, or a read of a record that cannot be converted, can return an older version than the
//! document describes.
//!
//! Netabase finds the required fields of a record with sample values. If your own `Deserialize` refuses those, for example with a pattern,
//! the document marks no field as required. A write still needs them. The TypeScript type then also lacks the `?` of fields with
//! `skip_serializing_if`.

mod eventual;
mod openapi;
mod origins;
mod problem;
mod read;
mod request;
mod watch;
mod write;

use std::fmt;
use std::sync::Arc;

use axum::Router;
use axum::http::{HeaderValue, StatusCode};
use axum::routing::{get, post};

use self::problem::Problem;
use self::watch::OpenWatches;
use crate::error::{Error, Result};
use crate::handle::{Caller, JsonRecords};

const TOKEN_CHARS_MIN: usize = 16;

/// The options of an HTTP API.
///
/// Each request needs a bearer token. Choose which ones count with [`with_token`](Self::with_token) and
/// [`with_client_rules`](Self::with_client_rules).
pub struct Api {
    unlimited: Caller,
    /// Hashes are compared in constant time.
    token: Option<blake3::Hash>,
    has_users: bool,
    writing: bool,
    watches: OpenWatches,
    further_clients: Vec<Caller>,
    origins: Vec<HeaderValue>,
}

impl Api {
    /// Creates an API for the result of [`Netabase::json`](crate::Netabase::json). It keeps the handle running like a clone.
    #[must_use]
    pub fn new(records: JsonRecords) -> Self {
        Api {
            unlimited: Caller::unlimited(records),
            token: None,
            has_users: false,
            writing: true,
            watches: OpenWatches::default(),
            further_clients: Vec::new(),
            origins: Vec::new(),
        }
    }

    /// Sets the token that has all rights of the handle. Treat it like a password.
    ///
    /// # Errors
    /// [`Error::Configuration`] unless it has at least 16 characters of ASCII, without spaces.
    pub fn with_token(self, token: impl AsRef<str>) -> Result<Self> {
        let token = token.as_ref().as_bytes();
        if token.len() < TOKEN_CHARS_MIN || !token.iter().all(u8::is_ascii_graphic) {
            return Err(invalid_token(format!("use at least {TOKEN_CHARS_MIN} random letters and digits")));
        }
        Ok(Api { token: Some(blake3::hash(token)), ..self })
    }

    /// Passes any other token to the [`client_rules`](crate::Start::client_rules) of this node. Its user then reads and writes what
    /// the rules allow, and needs no invite.
    ///
    /// # Errors
    /// [`Error::Configuration`] unless the handle is that of a node with rules.
    pub fn with_client_rules(self) -> Result<Self> {
        if self.unlimited.rules().is_none() {
            let reason = "the API needs a node that was started with them".to_owned();
            return Err(Error::Configuration { option: "client_rules", reason });
        }
        Ok(Api { has_users: true, ..self })
    }

    /// Sets whether requests can write. By default they can.
    #[must_use]
    pub fn writing(self, writing: bool) -> Self {
        Api { writing, ..self }
    }

    /// Lets the pages of this origin use the API, such as `https://app.example.org`. Call it for each origin. By default a browser
    /// allows only the pages of the API's own origin.
    ///
    /// # Errors
    /// [`Error::Configuration`] if this is not a scheme with a host, and optionally a port.
    pub fn allow_origin(mut self, origin: &str) -> Result<Self> {
        self.origins.push(origins::parse(origin)?);
        Ok(self)
    }

    /// Adds a client of the same cluster for the watches that exceed the 256 of one client. An API on a node needs none.
    #[must_use]
    pub fn with_further_client(mut self, records: JsonRecords) -> Self {
        self.further_clients.push(Caller::unlimited(records));
        self
    }

    /// Returns the routes, for `Router::nest` or as a whole site.
    ///
    /// # Errors
    /// [`Error::Configuration`] if there are neither rules nor a token, so that every request would be refused, or if the records
    /// have a request id.
    pub fn router<T>(self) -> Result<Router<T>> {
        if self.token.is_none() && !self.has_users {
            let reason = "nobody could use the API: call `with_token` or `with_client_rules`";
            return Err(invalid_token(reason.into()));
        }
        if self.unlimited.has_request_id() {
            let reason = "all requests would share it: pass `db.json()?` to `Api::new`, and let each request send an `Idempotency-Key`";
            return Err(Error::Configuration { option: "request_id", reason: reason.to_owned() });
        }
        let no_route = |status| Problem::new(status, "no_route", "there is no such route: `openapi.json` lists them");
        let cors = (!self.origins.is_empty()).then(|| origins::layer(&self.origins));
        let router = Router::new()
            .route("/openapi.json", get(openapi::document))
            .route("/records/{type}", get(read::page).post(write::create))
            .route("/records/{type}/{key}", get(read::record).put(write::put).patch(write::patch).delete(write::remove))
            .route("/count/{type}", get(read::count))
            .route("/totals/{type}", get(read::totals))
            .route("/totals_by/{type}", get(read::totals_by))
            .route("/trash/{type}", get(eventual::trash))
            .route("/trash/{type}/{key}", post(eventual::restore))
            .route("/move/{type}/{key}", post(eventual::move_record))
            .route("/watch/{type}", get(watch::watch))
            .route("/transaction", post(write::transaction))
            .method_not_allowed_fallback(async move || no_route(StatusCode::METHOD_NOT_ALLOWED))
            .fallback(async move || no_route(StatusCode::NOT_FOUND));
        Ok(cors.into_iter().fold(router, Router::layer).with_state(Arc::new(self)))
    }

    async fn log_in(&self, token: &str) -> Result<Caller, Problem> {
        if self.token == Some(blake3::hash(token.as_bytes())) {
            return Ok(self.unlimited.clone());
        }
        // Any web page could send a request without a token.
        if !self.has_users || token.is_empty() {
            return Err(Problem::invalid_token());
        }
        Ok(self.unlimited.log_in(token).await?)
    }
}

fn invalid_token(reason: String) -> Error {
    Error::Configuration { option: "token", reason }
}

/// Omits the token.
impl fmt::Debug for Api {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Api").field("writing", &self.writing).finish_non_exhaustive()
    }
}
