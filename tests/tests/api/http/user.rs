//! Sends requests to a router.

use std::collections::HashMap;
use std::time::Duration;

use axum::Router;
use axum::body::{Body, BodyDataStream, to_bytes};
use axum::http::{HeaderMap, Request, Response};
use futures::StreamExt;
use netabase::http::Api;
use netabase::{Netabase, Result};
use serde_json::Value;
use tower::ServiceExt;

use super::Records;

pub(crate) const TOKEN: &str = "the-token-of-this-test";
const DEADLINE: Duration = Duration::from_secs(60);

#[derive(Clone)]
pub(crate) struct HttpUser {
    router: Router,
    headers: HashMap<&'static str, String>,
}

#[derive(Debug)]
pub(crate) struct Answer {
    pub(crate) status: u16,
    pub(crate) headers: HeaderMap,
    pub(crate) body: Value,
}

impl HttpUser {
    pub(crate) fn of(db: &Netabase<Records>) -> Result<HttpUser> {
        HttpUser::of_api(Api::new(db.json()?))
    }

    pub(crate) fn of_api(api: Api) -> Result<HttpUser> {
        let router = Router::new().nest("/api", api.with_token(TOKEN)?.router()?);
        Ok(HttpUser { router, headers: HashMap::new() }.with_token(TOKEN))
    }

    pub(crate) fn with(&self, header: &'static str, value: impl Into<String>) -> HttpUser {
        let mut user = self.clone();
        user.headers.insert(header, value.into());
        user
    }

    pub(crate) fn with_token(&self, token: &str) -> HttpUser {
        self.with("authorization", format!("Bearer {token}"))
    }

    async fn respond(&self, method: &str, path: &str, body: String) -> Response<Body> {
        let request = Request::builder().method(method).uri(format!("/api/{path}"));
        let request = self.headers.iter().fold(request, |request, (name, value)| request.header(*name, value));
        self.router
            .clone()
            .oneshot(request.body(body).expect("the request is valid"))
            .await
            .expect("a router never fails")
    }

    pub(crate) async fn send(&self, method: &str, path: &str, body: impl ToString) -> Answer {
        let (parts, body) = self.respond(method, path, body.to_string()).await.into_parts();
        let body = tokio::time::timeout(DEADLINE, to_bytes(body, usize::MAX))
            .await
            .expect("the body ends")
            .expect("it has no error");
        let body = if body.is_empty() { Value::Null } else { serde_json::from_slice(&body).expect("it is JSON") };
        Answer { status: parts.status.as_u16(), headers: parts.headers, body }
    }

    pub(crate) async fn get(&self, path: &str) -> Answer {
        self.send("GET", path, "").await
    }

    pub(crate) async fn watch(&self, query: &str) -> Events {
        let response = self.respond("GET", &format!("watch/{query}"), String::new()).await;
        assert_eq!(response.status(), 200);
        Events { chunks: response.into_body().into_data_stream(), last_id: None }
    }
}

impl Answer {
    /// Returns the body of a success.
    #[track_caller]
    pub(crate) fn ok(self) -> Value {
        assert!((200..300).contains(&self.status), "{self:?}");
        self.body
    }

    /// Returns the status and the code of a problem that has changed nothing.
    #[track_caller]
    pub(crate) fn problem(&self) -> (u16, &str) {
        assert_eq!(self.headers["content-type"], "application/problem+json", "{self:?}");
        assert!(self.body["status"] == self.status && self.body["may_have_happened"] == false, "{self:?}");
        (self.status, self.body["code"].as_str().expect("a problem has a code"))
    }

    pub(crate) fn etag(&self) -> String {
        self.headers["etag"].to_str().expect("it is ASCII").to_owned()
    }
}

pub(crate) struct Events {
    chunks: BodyDataStream,
    pub(crate) last_id: Option<String>,
}

impl Events {
    /// Returns the data of the next event, which must have this name.
    pub(crate) async fn expect(&mut self, name: &str) -> Value {
        loop {
            let chunk = tokio::time::timeout(DEADLINE, self.chunks.next()).await.expect("an event comes");
            let chunk = chunk.expect("the stream continues").expect("it has no error");
            let text = str::from_utf8(&chunk).expect("it is text");
            let fields: HashMap<_, _> = text.lines().filter_map(|line| line.split_once(": ")).collect();
            self.last_id = fields.get("id").map(|id| (*id).to_owned()).or(self.last_id.take());
            if let Some(data) = fields.get("data").filter(|_| fields["event"] != "quiet") {
                assert_eq!(fields["event"], name, "{text}");
                return serde_json::from_str(data).expect("it is JSON");
            }
        }
    }

    pub(crate) async fn has_ended(&mut self) -> bool {
        self.chunks.next().await.is_none()
    }
}
