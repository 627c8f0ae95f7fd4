//! A web server with axum: records as JSON in pages, a live feed that resumes where it stopped, and a clean stop.
//!
//! ```sh
//! cargo run -p netabase-examples --bin web -- [DIRECTORY] [ADDRESS]
//! curl -N localhost:3000/feed
//! curl localhost:3000/products --json '{"id": 1, "name": "tea"}'
//! curl localhost:3000/products
//! ```

mod stop_signal;

use axum::extract::{Query, State};
use axum::http::{HeaderMap, StatusCode};
use axum::response::sse::{Event, KeepAlive, Sse};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use axum::{Json, Router};
use futures::StreamExt;
use netabase::prelude::*;
use netabase::{Page, PageToken, Status};
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, Serialize, Deserialize, NetabaseSchema)]
struct Product {
    #[netabase(key)]
    id: u64,
    #[netabase(index)]
    name: String,
}

type Db = State<Netabase<Product>>;

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let argument = |position, default: &str| std::env::args().nth(position).unwrap_or_else(|| default.into());
    let db = Netabase::<Product>::start().data_dir(argument(1, "netabase-data/web")).await?;
    let listener = tokio::net::TcpListener::bind(argument(2, "127.0.0.1:3000")).await?;
    let stop_signal = stop_signal::listen()?;
    println!("listening on {}", listener.local_addr()?);

    let routes =
        Router::new().route("/products", get(list).post(put)).route("/feed", get(feed)).route("/status", get(status));
    let server = axum::serve(listener, routes.with_state(db.clone()));
    // axum waits for all responses, and a feed ends only with its watch. So stop the node first, which ends all watches.
    let stop = async move {
        stop_signal.await;
        if let Err(error) = db.shutdown().await {
            eprintln!("{error}");
        }
    };
    Ok(server.with_graceful_shutdown(stop).await?)
}

#[derive(Deserialize)]
struct Paging {
    page: Option<PageToken>,
}

/// Returns 20 products. The answer has the token for `/products?page=…`.
async fn list(db: Db, Query(paging): Query<Paging>) -> Result<Json<Page<Product>>, Failure> {
    Ok(Json(db.page(Product::by_name(..).limit(20), paging.page).await?))
}

async fn put(db: Db, Json(product): Json<Product>) -> Result<StatusCode, Failure> {
    Ok(if db.put_record(product).await?.existed() { StatusCode::OK } else { StatusCode::CREATED })
}

async fn status(db: Db) -> Result<Json<Status>, Failure> {
    Ok(Json(db.status().await?))
}

/// Sends each change with its cursor as the id. A browser that reconnects sends the last id, which is valid on every node.
async fn feed(db: Db, headers: HeaderMap) -> Result<impl IntoResponse, Failure> {
    let watch = db.watch(Product::all());
    let changes = match headers.get("last-event-id").and_then(|id| id.to_str().ok()) {
        Some(cursor) => watch.after(cursor.parse()?).await?,
        None => watch.await?,
    };
    let events = changes.map(|change| match change {
        Ok(change) => Event::default().id(change.cursor().to_string()).json_data(change),
        // The feed has missed changes, so the page must read the products again.
        Err(error) => Ok(Event::default().event("reload").data(error.to_string())),
    });
    Ok(Sse::new(events).keep_alive(KeepAlive::default()))
}

struct Failure(Error);

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        Failure(error)
    }
}

impl IntoResponse for Failure {
    fn into_response(self) -> Response {
        let status = match self.0 {
            Error::InvalidCall { .. } | Error::RecordTooLarge { .. } => StatusCode::BAD_REQUEST,
            Error::Compacted { .. } => StatusCode::GONE,
            _ => StatusCode::SERVICE_UNAVAILABLE,
        };
        (status, self.0.to_string()).into_response()
    }
}
