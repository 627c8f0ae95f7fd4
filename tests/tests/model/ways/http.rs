//! Calls through the router of the HTTP API, without sockets.

use axum::Router;
use axum::body::{Body, to_bytes};
use axum::http::request::Builder;
use axum::http::{Request, Response};
use serde::Deserialize as _;
use serde_json::{Value, json};
use tower::ServiceExt as _;

use super::Way;
use super::json::{json_key, selection};
use crate::call::{Bounds, Call, Edit, INVALID_REASON, Op, Outcome, Refusal, Row, Select, Table, elements, number};
use crate::coverage;

/// Has all rights of the handle.
pub(crate) const TOKEN: &str = "the-token-of-the-model-test";

const RECORD: &str = "/records/{type}/{key}";
const RECORDS: &str = "/records/{type}";

pub(crate) struct Client<'c> {
    way: &'c Way,
    router: &'c Router,
}

struct Answer {
    /// `null` if the record was not found.
    body: Value,
    etag: Option<axum::http::HeaderValue>,
}

impl<'c> Client<'c> {
    pub(crate) fn new(way: &'c Way, router: &'c Router) -> Self {
        Client { way, router }
    }

    pub(super) async fn run(&self, call: &Call) -> Result<Outcome, Refusal> {
        let table = call.table;
        let to_record = |method, key: &[u64]| self.request(method, RECORD, table, key, "");
        let post = |route| self.request("POST", route, table, &[], "");
        let done = |_| Outcome::Done;

        match &call.op {
            Op::Get(key) => Ok(Outcome::of(self.send(to_record("GET", key), None).await?.body)),
            Op::Pages(select) => self.pages(table, select).await,
            Op::Count(select) => {
                let answer =
                    self.send(self.request("GET", "/count/{type}", table, &[], &parameters(select)), None).await?;
                // The route has no limit.
                Ok(Outcome::of(number(&answer.body["count"]).min(select.limit.map_or(u64::MAX, |limit| limit as u64))))
            }
            Op::Totals(select, of) => {
                let parameters = format!("of={of}&{}", limited_parameters(select));
                Ok(Outcome::of(
                    self.send(self.request("GET", "/totals/{type}", table, &[], &parameters), None).await?.body,
                ))
            }
            Op::TotalsBy { select, by, of } => {
                let parameters = format!("by={by}&of={of}&{}", limited_parameters(select));
                let answer = self.send(self.request("GET", "/totals_by/{type}", table, &[], &parameters), None).await?;
                let groups = elements(&answer.body["groups"]).iter().map(|it| json!([it["value"], it["totals"]]));
                Ok(Outcome::of(groups.collect::<Value>()))
            }
            Op::Put(row) => self.send(to_record("PUT", &table.key_of(row)), Some(row)).await.map(done),
            Op::Insert(row) if table.is_generated() => {
                match self.send(to_record("PUT", &table.key_of(row)).header("if-none-match", "*"), Some(row)).await {
                    Err(Refusal::ConditionFailed) => Err(Refusal::AlreadyExists),
                    answer => answer.map(done),
                }
            }
            Op::Insert(row) => self.send(post(RECORDS), Some(row)).await.map(done),
            Op::Create(row) => Ok(written(call, &self.send(post(RECORDS), Some(&without_id(row))).await?.body)),
            Op::Update(key, edit) => self.update(table, key, edit).await,
            Op::Patch(key, field, value) => {
                let answer = self.send(to_record("PATCH", key), Some(&json!({ field: value }))).await?;
                Ok(Outcome::of(!answer.body.is_null()))
            }
            Op::Remove(key) => self.send(to_record("DELETE", key), None).await.map(done),
            Op::Operations(calls) => {
                let body = json!({"operations": calls.iter().map(operation).collect::<Value>()});
                let answer = self.send(post("/transaction"), Some(&body)).await?;
                let results = calls.iter().zip(elements(&answer.body["results"]));
                let outcomes = results.map(|(call, result)| written(call, result)).collect();
                Ok(Outcome::Transaction { outcomes, run: 0, refusal: None })
            }
            op => unreachable!("HTTP has no {op:?}"),
        }
    }

    /// Returns the server-sent events, which begin with the current records.
    pub(crate) async fn watch(&self, table: Table, select: &Select) -> Body {
        let parameters = format!("current=true&{}", parameters(select));
        self.respond(self.request("GET", "/watch/{type}", table, &[], &parameters), None).await.into_body()
    }

    async fn pages(&self, table: Table, select: &Select) -> Result<Outcome, Refusal> {
        let limit = select.limit.expect("pages have a size");
        let first = limited_parameters(select);
        let mut parameters = first.clone();
        let mut rows = Vec::new();
        loop {
            let page = self.send(self.request("GET", RECORDS, table, &[], &parameters), None).await?.body;
            assert!(elements(&page["records"]).len() <= limit, "a page exceeds its limit");
            rows.extend(elements(&page["records"]).iter().map(|entry| entry["record"].clone()));

            let Some(next) = page["next"].as_str() else { return Ok(Outcome::of(rows)) };
            parameters = format!("page={next}&{first}");
        }
    }

    async fn update(&self, table: Table, key: &[u64], edit: &Edit) -> Result<Outcome, Refusal> {
        loop {
            let read = self.send(self.request("GET", RECORD, table, key, ""), None).await?;
            let Some(etag) = read.etag else { return Ok(Outcome::of(read.body)) };

            let row = edit.apply(read.body);
            match self.send(self.request("PUT", RECORD, table, key, "").header("if-match", etag), Some(&row)).await {
                Err(Refusal::ConditionFailed) => {}
                answer => return answer.map(|_| Outcome::of(row)),
            }
        }
    }

    fn request(
        &self,
        method: &'static str,
        route: &'static str,
        table: Table,
        key: &[u64],
        parameters: &str,
    ) -> Builder {
        coverage::record(self.way.place, method, route);
        let path = route.replace("{type}", &table.name()).replace("{key}", &encode(&json_key(key).to_string()));
        let token = self.way.caller.user.map_or(TOKEN.to_owned(), |user| user.to_string());

        let request = Request::builder().method(method).uri(format!("{path}?{parameters}"));
        let request = request.header("authorization", format!("Bearer {token}"));
        match self.way.request_id {
            Some(id) => request.header("idempotency-key", u128::from_le_bytes(id).to_string()),
            None => request,
        }
    }

    async fn respond(&self, request: Builder, body: Option<&Value>) -> Response<Body> {
        let request = request.body(body.map(Value::to_string).unwrap_or_default()).expect("the request is valid");
        self.router.clone().oneshot(request).await.expect("a router never fails")
    }

    async fn send(&self, request: Builder, body: Option<&Value>) -> Result<Answer, Refusal> {
        let (mut head, body) = self.respond(request, body).await.into_parts();
        let bytes = to_bytes(body, usize::MAX).await.expect("the body is in memory");
        let body: Value = serde_json::from_slice(&bytes).unwrap_or_default();

        if head.status.is_success() {
            Ok(Answer { body, etag: head.headers.remove("etag") })
        } else if body["code"] == "not_found" {
            Ok(Answer { body: Value::Null, etag: None })
        } else if body["code"] == "invalid_record" && body.to_string().contains(INVALID_REASON) {
            Err(Refusal::CheckFailed)
        } else {
            Err(Refusal::deserialize(&body["code"]).unwrap_or_else(|_| Refusal::Other(body.to_string())))
        }
    }
}

fn operation(call: &Call) -> Value {
    let name = call.table.name();
    match &call.op {
        Op::Put(row) => json!({"op": "put", "type": name, "record": row}),
        Op::Create(row) => json!({"op": "create", "type": name, "record": without_id(row)}),
        Op::Remove(key) => json!({"op": "remove", "type": name, "key": json_key(key)}),
        op => unreachable!("{op:?} is not an operation"),
    }
}

fn without_id(row: &Row) -> Row {
    let mut row = row.clone();
    row.as_object_mut().expect("a row is an object").remove("id");
    row
}

fn written(call: &Call, result: &Value) -> Outcome {
    let Op::Create(row) = &call.op else { return Outcome::Done };
    let mut row = row.clone();
    row["id"] = result["key"].clone();
    Outcome::of(row)
}

fn limited_parameters(select: &Select) -> String {
    let limit = select.limit.map(|limit| format!("limit={limit}&")).unwrap_or_default();
    format!("{limit}reverse={}&{}", select.reverse, parameters(select))
}

/// Returns a query without `limit` and `reverse`.
fn parameters(select: &Select) -> String {
    let mut parameters = format!("{}&offset={}", conditions(select), select.offset);
    parameters.extend(select.order_by.map(|index| format!("&order_by={index}")));
    parameters.extend(select.ranking_total().map(|total| format!("&order_groups_by={total}")));
    for (position, then) in select.then_by.iter().enumerate() {
        parameters.extend([
            if position == 0 { "&then_by=" } else { "," },
            if then.descends { "-" } else { "" },
            then.index,
        ]);
    }
    parameters
}

fn conditions(select: &Select) -> String {
    let in_json = |condition: Value| format!("&where={}", encode(&condition.to_string()));
    if let Some(other) = select.or {
        let all: Vec<_> = [select.by].into_iter().chain(select.and).map(selection).collect();
        let first = json!({"and": all, "and_not": select.and_not.map(selection).as_slice()});
        // An entry without a condition would be refused.
        return in_json(json!({"or": [first, {"and": [selection(other)]}]}));
    }

    let index = select.by.index.map(|index| format!("index=by_{index}&")).unwrap_or_default();
    let mut parameters = match select.by.bounds {
        Bounds::Any => index,
        Bounds::Is(value) => format!("{index}equals={value}"),
        Bounds::Between(from, below) => format!("{index}from={from}&below={below}"),
        Bounds::Above(start, None) => format!("{index}above={start}"),
        Bounds::Above(start, Some(end)) => format!("{index}above={start}&through={end}"),
        Bounds::Leading(first, from, below) => format!("{index}leading={first}&from={from}&below={below}"),
        Bounds::Text(text) | Bounds::Words(text) => format!("{index}equals={}", encode(text)),
        Bounds::StartsWith(prefix) => format!("{index}starts_with={prefix}"),
        Bounds::Missing => format!("where=!{}", select.by.index.expect("a key is never missing")),
        _ => in_json(json!(selection(select.by))),
    };
    for (condition, sign, key) in [(select.and, "=", "and"), (select.and_not, "!=", "and_not")] {
        let Some(condition) = condition else { continue };
        let value = match condition.bounds {
            Bounds::Is(value) => value.to_string(),
            Bounds::Text(text) | Bounds::Words(text) => encode(text),
            _ => {
                parameters += &in_json(json!({key: [selection(condition)]}));
                continue;
            }
        };
        parameters += &format!("&where=by_{}{sign}{value}", condition.index.expect("a condition names a field"));
    }
    parameters
}

fn encode(text: &str) -> String {
    url::form_urlencoded::byte_serialize(text.as_bytes()).collect()
}
