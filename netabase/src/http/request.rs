//! The parts of a request. Its token is checked before anything else is read.

use std::collections::BTreeMap;
use std::str::FromStr;
use std::sync::Arc;

use axum::body::Bytes;
use axum::extract::rejection::BytesRejection;
use axum::extract::{FromRequestParts, Query, RawPathParams};
use axum::http::request::Parts;
use axum::http::{HeaderMap, StatusCode};
use serde::Deserialize;
use serde_json::Value;
use serde_json::value::RawValue;

use super::Api;
use super::problem::Problem;
use crate::Error;
use crate::handle::{Caller, Condition, JsonQuery};

/// A request with a valid token, and without its body.
pub(super) struct Call {
    pub(super) api: Arc<Api>,
    pub(super) caller: Caller,
    /// Empty if the route has none.
    pub(super) record_type: String,
    key: String,
    /// The parameters that were not taken yet.
    parameters: Vec<(String, String)>,
    headers: HeaderMap,
    /// Empty if there is none.
    pub(super) token: String,
}

impl FromRequestParts<Arc<Api>> for Call {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, api: &Arc<Api>) -> Result<Call, Problem> {
        Call::of(parts, api, bearer_token(&parts.headers).to_owned()).await
    }
}

/// A call whose token may also be in the parameter `access_token`, since a browser's `EventSource` sends no headers.
pub(super) struct WatchCall(pub(super) Call);

impl FromRequestParts<Arc<Api>> for WatchCall {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, api: &Arc<Api>) -> Result<WatchCall, Problem> {
        const PARAMETER: &str = "access_token";

        let parameters = Query::<BTreeMap<String, String>>::try_from_uri(&parts.uri).ok();
        let token = parameters.and_then(|Query(mut parameters)| parameters.remove(PARAMETER));
        let token = token.unwrap_or_else(|| bearer_token(&parts.headers).to_owned());

        let mut call = Call::of(parts, api, token).await?;
        call.take::<String>(PARAMETER, "a token")?;
        Ok(WatchCall(call))
    }
}

impl Call {
    async fn of(parts: &mut Parts, api: &Arc<Api>, token: String) -> Result<Call, Problem> {
        let caller = api.log_in(&token).await?;
        if !api.writing && !parts.method.is_safe() {
            let detail = "this API only reads: start it with `--edit`, or with `writing(true)`";
            return Err(Problem::new(StatusCode::FORBIDDEN, "not_allowed", detail));
        }
        let path = RawPathParams::from_request_parts(parts, api).await.map_err(Problem::invalid)?;
        let segment = |wanted| path.iter().filter(|(name, _)| *name == wanted).last().map(|(_, text)| text.to_owned());
        let (record_type, key) = (segment("type"), segment("key").unwrap_or_default());
        if let Some(Err(Error::InvalidCall { reason, .. })) = record_type.as_ref().map(|name| caller.version(name)) {
            return Err(Problem::new(StatusCode::NOT_FOUND, "unknown_type", reason));
        }
        let Query(parameters) = Query::try_from_uri(&parts.uri).map_err(Problem::invalid)?;
        let (record_type, headers) = (record_type.unwrap_or_default(), parts.headers.clone());
        caller.wait_until_served(&record_type).await?;
        Ok(Call { api: Arc::clone(api), caller, record_type, key, parameters, headers, token })
    }

    /// Checks the token again: it may have expired, or its user may have other rights.
    pub(super) async fn renew(&mut self) -> Result<(), Problem> {
        self.caller = self.api.log_in(&self.token).await?;
        Ok(())
    }

    pub(super) fn key(&self) -> Result<Value, Problem> {
        Ok(self.caller.parse_key(&self.record_type, &self.key)?)
    }

    /// Parses a record or a patch, with all digits of its numbers.
    pub(super) fn record(&self, record_type: &str, json: &RawValue) -> Result<Value, Problem> {
        let mut record = parse(json.get().as_bytes())?;
        // The operation reports an unknown type, with its position.
        if let Ok(version) = self.caller.version(record_type) {
            let refusal =
                |error: serde_json::Error| Error::Codec { record: record_type.to_owned(), reason: error.to_string() };
            version.field_types().restore_digits(&mut record, json.get()).map_err(refusal)?;
        }
        Ok(record)
    }

    /// Joins the lines of a header that occurs several times. It cannot be ignored, since it may be a condition.
    pub(super) fn header(&self, name: &str) -> Option<String> {
        let lines: Vec<_> =
            self.headers.get_all(name).iter().map(|line| String::from_utf8_lossy(line.as_bytes())).collect();
        (!lines.is_empty()).then(|| lines.join(","))
    }

    pub(super) fn condition(&self) -> Condition {
        Condition { if_match: self.header("if-match"), if_none_match: self.header("if-none-match") }
    }

    /// Takes a parameter. `expected` describes a valid value.
    pub(super) fn take<T: FromStr>(&mut self, name: &str, expected: &str) -> Result<Option<T>, Problem> {
        let taken: Vec<_> = self.parameters.extract_if(.., |(given, _)| given == name).collect();
        match &taken[..] {
            [] => Ok(None),
            [(_, text)] => text.parse().map(Some).map_err(|_| Problem::invalid(format!("`{name}` must be {expected}"))),
            _ => Err(Problem::invalid(format!("`{name}` is given twice: remove one"))),
        }
    }

    pub(super) fn take_flag(&mut self, name: &str) -> Result<bool, Problem> {
        Ok(self.take(name, "`true` or `false`")?.unwrap_or(false))
    }

    /// Returns the query of all remaining parameters.
    pub(super) fn query(&self) -> Result<JsonQuery, Problem> {
        let options: Vec<(&str, &str)> = self.parameters.iter().map(|(name, text)| (&**name, &**text)).collect();
        Ok(self.caller.parse_query(&self.record_type, &options)?)
    }

    /// Refuses the remaining parameters.
    pub(super) fn no_query(&self) -> Result<(), Problem> {
        match self.parameters.first() {
            Some((name, _)) => Err(Problem::invalid(format!("this route has no parameter `{name}`: remove it"))),
            None => Ok(()),
        }
    }

    /// Makes the next read include all acknowledged writes, unless the parameter `stale` is set.
    pub(super) async fn catch_up(&mut self) -> Result<(), Problem> {
        if self.take_flag("stale")? {
            self.caller = self.caller.stale();
        } else {
            self.caller.catch_up(&self.record_type).await?;
        }
        Ok(())
    }
}

/// Empty if there is none.
fn bearer_token(headers: &HeaderMap) -> &str {
    let parts = headers.get("authorization").and_then(|value| value.to_str().ok()?.split_once(' '));
    parts.filter(|(scheme, _)| scheme.eq_ignore_ascii_case("bearer")).map_or("", |(_, token)| token.trim_start())
}

/// A body within the limit of axum. Its media type does not matter, so that `curl -d` works.
pub(super) type Body = Result<Bytes, BytesRejection>;

pub(super) fn bytes_of(body: Body) -> Result<Bytes, Problem> {
    body.map_err(|rejection| match rejection.status() {
        status @ StatusCode::PAYLOAD_TOO_LARGE => {
            Problem::new(status, "too_large", "the body exceeds the limit, by default 2 MiB: send less at a time")
        }
        _ => Problem::invalid(rejection),
    })
}

pub(super) fn parse<'b, T: Deserialize<'b>>(body: &'b [u8]) -> Result<T, Problem> {
    serde_json::from_slice(body).map_err(|error| Problem::invalid(format!("the body cannot be read as JSON: {error}")))
}
