//! A founder that serves the HTTP API under `/api`, and under `/leader` whether it is the leader.
//!
//! Arguments: the key file, the data directory, its address, the founders with commas between them, the address for HTTP, the token.

use axum::Router;
use axum::routing::get;
use netabase::http::Api;
use netabase::{Identity, Netabase};
use netabase_tests::tracker::Tracker;
use tokio::net::TcpListener;

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [key_file, data_dir, listen, founders, http, token] = &arguments[..] else {
        return Err("expected six arguments".into());
    };
    let start = Netabase::<Tracker>::start()
        .identity(Identity::load_or_create_file(key_file)?)
        .data_dir(data_dir)
        .listen(listen.as_str());
    let db = start.founders(founders.split(',')).await?;
    let api = Api::new(db.json()?).with_token(token)?.router()?;
    let is_leader = async move || db.status().await.is_ok_and(|status| status.leader == Some(db.peer_id())).to_string();
    Ok(axum::serve(TcpListener::bind(http).await?, Router::new().route("/leader", get(is_leader)).nest("/api", api))
        .await?)
}
