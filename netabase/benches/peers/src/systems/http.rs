//! The HTTP API of Netabase, with JSON over HTTP/1.1.

use axum::Router;
use axum::body::{Body, Bytes, to_bytes};
use axum::http::{Method, Request};
use axum::routing::get;
use data_encoding::HEXLOWER;
use hyper_util::client::legacy::{self, connect::HttpConnector};
use hyper_util::rt::TokioExecutor;
use netabase::http::Api;
use netabase::{Netabase, Schema};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tokio::net::TcpListener;

use crate::Result;
use crate::load::Store;

const TOKEN: &str = "the-token-of-the-benchmark";

#[derive(Serialize, Deserialize)]
pub(crate) struct Client {
    pub(crate) port: u16,
}

#[derive(Clone)]
pub(crate) struct Handle {
    connections: legacy::Client<HttpConnector, Body>,
    port: u16,
}

#[derive(Deserialize)]
struct Blob {
    value: String,
}

/// Serves the API in a task, and under `/leader` whether this node is the leader.
pub(crate) async fn serve<S: Schema>(db: &Netabase<S>, port: u16) -> Result<()> {
    let (api, db) = (Api::new(db.json()?).with_token(TOKEN)?.router()?, db.clone());
    let is_leader = async move || db.status().await.is_ok_and(|status| status.leader == Some(db.peer_id())).to_string();
    let app = Router::new().route("/leader", get(is_leader)).merge(api);
    tokio::spawn(axum::serve(TcpListener::bind(("127.0.0.1", port)).await?, app).into_future());
    Ok(())
}

impl Client {
    pub(crate) fn connect(self) -> Handle {
        let mut connector = HttpConnector::new();
        connector.set_nodelay(true);
        Handle { connections: legacy::Client::builder(TokioExecutor::new()).build(connector), port: self.port }
    }
}

impl Handle {
    async fn call(&self, method: Method, path: &str, body: Option<Value>) -> Result<Bytes> {
        let request = Request::builder().method(method).uri(format!("http://127.0.0.1:{}/{path}", self.port));
        let request = request.header("authorization", format!("Bearer {TOKEN}"));
        let body = body.map_or_else(Body::empty, |json| json.to_string().into());
        let (answer, body) = self.connections.request(request.body(body)?).await?.into_parts();
        let body = to_bytes(Body::new(body), usize::MAX).await?;
        if answer.status.is_success() { Ok(body) } else { Err(String::from_utf8_lossy(&body).into()) }
    }
}

fn blob(id: u64, value: &[u8]) -> Value {
    json!({"id": id, "value": HEXLOWER.encode(value)})
}

impl Store for Handle {
    async fn put(&self, id: u64, value: Vec<u8>) -> Result<()> {
        self.call(Method::PUT, &format!("records/blob/{id}"), Some(blob(id, &value))).await.map(drop)
    }

    async fn put_all(&self, records: Vec<(u64, Vec<u8>)>) -> Result<()> {
        let puts = records.iter().map(|(id, value)| json!({"op": "put", "type": "blob", "record": blob(*id, value)}));
        self.call(Method::POST, "transaction", Some(json!({"operations": puts.collect::<Value>()}))).await.map(drop)
    }

    async fn get(&self, id: u64, linearizable: bool) -> Result<Option<Vec<u8>>> {
        let body = self.call(Method::GET, &format!("records/blob/{id}?stale={}", !linearizable), None).await?;
        Ok(Some(HEXLOWER.decode(serde_json::from_slice::<Blob>(&body)?.value.as_bytes())?))
    }

    async fn has_expected_leader(&self) -> Result<bool> {
        Ok(self.call(Method::GET, "leader", None).await? == "true")
    }
}
