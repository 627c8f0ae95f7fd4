//! The routes that write. Each is a list of operations, mostly with only one.

use axum::Json;
use axum::http::StatusCode;
use axum::http::header::{ETAG, LOCATION};
use axum::response::{AppendHeaders, IntoResponse, Response};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde::Deserialize;
use serde_json::value::RawValue;
use serde_json::{Value, json};

use super::problem::Problem;
use super::request::{Body, Call, bytes_of, parse};
use crate::handle::{Condition, Operation, OperationKind, Written};

pub(super) const IDEMPOTENCY_KEY_CHARS_MAX: usize = 255;
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'_').remove(b'-');

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Transaction {
    operations: Vec<ListedOperation>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct ListedOperation {
    op: String,
    #[serde(rename = "type")]
    record_type: String,
    key: Option<Value>,
    record: Option<Box<RawValue>>,
    if_match: Option<String>,
    if_none_match: Option<String>,
}

impl ListedOperation {
    fn checked(self, call: &Call) -> Result<Operation, Problem> {
        let ListedOperation { op, record_type, key, record, if_match, if_none_match } = self;
        let record = record.map(|json| call.record(&record_type, &json)).transpose()?;
        let kind = match (&*op, key, record) {
            ("check", Some(key), None) => OperationKind::Check(key),
            ("remove", Some(key), None) => OperationKind::Remove(key),
            ("put", None, Some(record)) => OperationKind::Put { key: None, record },
            ("patch", Some(key), Some(patch)) => OperationKind::Patch { key, patch },
            ("create", None, Some(record)) => OperationKind::Create(record),
            _ => {
                return Err(Problem::invalid(
                    "`op` must be `check` or `remove` with a `key`, `put` or `create` with a `record`, or `patch` with both",
                ));
            }
        };
        Ok(Operation { record_type, kind, condition: Condition { if_match, if_none_match } })
    }
}

pub(super) async fn create(call: Call, body: Body) -> Result<Response, Problem> {
    let written = call.write_one(OperationKind::Create(call.record_in(body)?)).await?;
    // Relative to the address of the request, so it stays right behind any proxy.
    let key = written.key.to_string();
    let [record_type, key] = [&call.record_type, &key].map(|segment| utf8_percent_encode(segment, ESCAPED));
    Ok((StatusCode::CREATED, [(LOCATION, format!("{record_type}/{key}"))], answer(&written)).into_response())
}

pub(super) async fn patch(call: Call, body: Body) -> Result<Response, Problem> {
    Ok(answer(&call.write_one(OperationKind::Patch { key: call.key()?, patch: call.record_in(body)? }).await?))
}

pub(super) async fn put(call: Call, body: Body) -> Result<Response, Problem> {
    Ok(answer(&call.write_one(OperationKind::Put { key: Some(call.key()?), record: call.record_in(body)? }).await?))
}

pub(super) async fn remove(call: Call) -> Result<StatusCode, Problem> {
    call.write_one(OperationKind::Remove(call.key()?)).await.map(|_| StatusCode::NO_CONTENT)
}

pub(super) async fn transaction(call: Call, body: Body) -> Result<Json<Value>, Problem> {
    if call.condition() != Condition::default() {
        return Err(Problem::invalid("a transaction has no conditions in headers: move them into its operations"));
    }
    let Transaction { operations } = parse(&bytes_of(body)?)?;
    let operations: Vec<_> = operations.into_iter().map(|it| it.checked(&call)).collect::<Result<_, _>>()?;
    for operation in &operations {
        call.caller.wait_until_served(&operation.record_type).await?;
    }
    Ok(Json(json!({"results": call.write(&operations).await?.iter().map(to_json).collect::<Value>()})))
}

impl Call {
    pub(super) fn record_in(&self, body: Body) -> Result<Value, Problem> {
        self.record(&self.record_type, parse(&bytes_of(body)?)?)
    }

    async fn write_one(&self, kind: OperationKind) -> Result<Written, Problem> {
        let operation = Operation { record_type: self.record_type.clone(), kind, condition: self.condition() };
        Ok(self.write(&[operation]).await?.pop().expect("each operation has a result"))
    }

    async fn write(&self, operations: &[Operation]) -> Result<Vec<Written>, Problem> {
        self.no_query()?;
        let idempotency_key = self.header("idempotency-key");
        if idempotency_key.as_ref().is_some_and(|key| !(1..=IDEMPOTENCY_KEY_CHARS_MAX).contains(&key.chars().count())) {
            let detail = format!("`Idempotency-Key` needs 1 to {IDEMPOTENCY_KEY_CHARS_MAX} characters: use a UUID");
            return Err(Problem::invalid(detail));
        }
        self.caller.run(operations, idempotency_key.as_deref()).await.map_err(|error| Problem::of_write(&error))
    }
}

fn answer(written: &Written) -> Response {
    (AppendHeaders(written.tag.map(|tag| (ETAG, tag.to_string()))), Json(to_json(written))).into_response()
}

fn to_json(Written { key, tag }: &Written) -> Value {
    json!({"key": key, "etag": tag.map(|tag| tag.to_string())})
}
