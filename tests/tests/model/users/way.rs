//! The same calls through a handle and over HTTP. Each returns all that its caller can see, as text.

use std::fmt::Debug;

use axum::Router;
use axum::body::{Body, to_bytes};
use axum::http::{Request, Response};
use futures::StreamExt as _;
use futures::stream::LocalBoxStream;
use netabase::{JsonQuery, JsonRecords};
use serde_json::Value;
use tower::ServiceExt as _;

pub(super) type Answer = Result<String, String>;

pub(super) enum Way {
    Handle(JsonRecords),
    Http(Http),
}

pub(super) struct Http {
    pub(super) router: Router,
    pub(super) token: String,
}

fn answer(result: netabase::Result<impl Debug>) -> Answer {
    result.map(|value| format!("{value:?}")).map_err(|error| format!("{error}: {error:?}"))
}

fn path(table: &str, key: &Value) -> String {
    let escaped: Vec<String> = key.to_string().bytes().map(|byte| format!("%{byte:02x}")).collect();
    format!("/records/{table}/{}", escaped.concat())
}

impl Way {
    pub(super) async fn put(&self, table: &str, key: &Value, record: &Value, request: u8) -> Answer {
        match self {
            Way::Handle(db) => answer(db.request_id([request; 16]).put_record(table, record).await),
            Way::Http(http) => {
                http.call("PUT", &path(table, key), (table != "note").then_some(request), Some(record)).await
            }
        }
    }

    pub(super) async fn patch(&self, table: &str, key: &Value, patch: &Value) -> Answer {
        match self {
            Way::Handle(db) => answer(db.update_record(table, key, patch).await),
            Way::Http(http) => http.call("PATCH", &path(table, key), None, Some(patch)).await,
        }
    }

    pub(super) async fn remove(&self, table: &str, key: &Value) -> Answer {
        match self {
            Way::Handle(db) => answer(db.remove_record(table, key).await),
            Way::Http(http) => http.call("DELETE", &path(table, key), None, None).await,
        }
    }

    pub(super) async fn get(&self, table: &str, key: &Value) -> Answer {
        match self {
            Way::Handle(db) => answer(db.get_record(table, key).await),
            Way::Http(http) => http.call("GET", &path(table, key), None, None).await,
        }
    }

    pub(super) async fn list(&self, table: &str) -> Answer {
        match self {
            Way::Handle(db) => answer(db.query(table, &JsonQuery::default()).await),
            Way::Http(http) => http.call("GET", &format!("/records/{table}"), None, None).await,
        }
    }

    pub(super) async fn watch(&self, table: &str) -> netabase::Result<LocalBoxStream<'static, String>> {
        Ok(match self {
            Way::Handle(db) => {
                db.watch(table, &JsonQuery::default(), None).await?.map(|change| format!("{change:?}")).boxed_local()
            }
            Way::Http(http) => {
                let events = http.send("GET", &format!("/watch/{table}?current=true"), None, None).await;
                events.into_body().into_data_stream().map(|event| format!("{event:?}")).boxed_local()
            }
        })
    }
}

impl Http {
    pub(super) async fn call(&self, method: &str, path: &str, request: Option<u8>, body: Option<&Value>) -> Answer {
        let response = self.send(method, path, request, body).await;
        let is_success = response.status().is_success();
        let body = format!("{:?}", to_bytes(response.into_body(), usize::MAX).await);
        if is_success { Ok(body) } else { Err(body) }
    }

    async fn send(&self, method: &str, path: &str, id: Option<u8>, body: Option<&Value>) -> Response<Body> {
        let mut request = Request::builder().method(method).uri(path).header("content-type", "application/json");
        request = request.header("authorization", format!("Bearer {}", self.token));
        if let Some(id) = id {
            request = request.header("idempotency-key", u16::from(id));
        }

        let request = request.body(body.map_or_else(Body::empty, |body| body.to_string().into())).expect("it is valid");
        self.router.clone().oneshot(request).await.expect("a router never fails")
    }
}
