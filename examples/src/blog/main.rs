//! The backend of a blog with axum: users, follows, articles, tags, favourites, comments and a feed.
//!
//! Three nodes serve it behind a round-robin proxy, and each request sees the writes of all earlier ones. The nodes keep their records
//! in memory. The example `service` shows how to start a node for production.
//!
//! ```sh
//! cargo run -p netabase-examples --bin blog -- [ADDRESS]
//! curl localhost:3000/users --json '{"name": "editor", "password": "a long password"}'    # returns a token
//! curl localhost:3000/articles --oauth2-bearer "$TOKEN" --json '{"title": "Green tea", "body": "…", "tags": ["tea"]}'
//! curl 'localhost:3000/articles?tag=tea&author=editor&search=gre'
//! curl --no-buffer localhost:3000/feed/live --oauth2-bearer "$TOKEN"
//! ```

mod articles;
mod comments;
mod failure;
mod lists;
mod schema;
#[path = "../stop_signal.rs"]
mod stop_signal;
mod users;

use std::net::SocketAddr;
use std::time::Duration;

use axum::Router;
use axum::extract::{Request, State};
use axum::middleware::{self, Next};
use axum::response::Response;
use axum::routing::{delete, get, post, put};
use netabase::prelude::*;
use netabase::testing::Cluster;
use tokio::net::{TcpListener, TcpStream};

use crate::failure::Failure;
use crate::schema::Blog;

const NODES: usize = 3;
const CATCH_UP_TIME_MAX: Duration = Duration::from_secs(10);

type Db = State<Netabase<Blog>>;

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let cluster = Cluster::<Blog>::start(NODES).await?;
    let mut servers = Vec::new();
    for node in 0..NODES {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        servers.push(listener.local_addr()?);
        tokio::spawn(axum::serve(listener, routes(cluster.node(node))).into_future());
    }

    let listener = TcpListener::bind(std::env::args().nth(1).as_deref().unwrap_or("127.0.0.1:3000")).await?;
    let stop_signal = stop_signal::listen()?;
    println!("listening on {}", listener.local_addr()?);
    tokio::select! {
        failed = round_robin(listener, &servers) => failed?,
        () = stop_signal => {}
    }
    Ok(cluster.shutdown().await?)
}

fn routes(db: Netabase<Blog>) -> Router {
    Router::new()
        .route("/users", post(users::sign_up))
        .route("/logins", post(users::log_in))
        .route("/users/{name}/follow", put(users::follow).delete(users::unfollow))
        .route("/articles", get(lists::articles).post(articles::create))
        .route("/articles/{id}", get(articles::show).put(articles::edit).delete(articles::remove))
        .route("/articles/{id}/favourite", put(articles::favour).delete(articles::unfavour))
        .route("/articles/{id}/comments", get(comments::list).post(comments::create))
        .route("/comments/{id}", delete(comments::remove))
        .route("/replies", get(comments::replies))
        .route("/feed", get(lists::feed))
        .route("/feed/live", get(lists::live_feed))
        .route("/favourites", get(lists::favourites))
        .route("/tags", get(lists::tags))
        .layer(middleware::from_fn_with_state(db.clone(), catch_up))
        .with_state(db)
}

/// A user who signs up at one node may reach another one before the write does. This costs one round trip to the leader and a majority.
/// After it, all reads of the request are local.
async fn catch_up(db: Db, request: Request, next: Next) -> Result<Response, Failure> {
    tokio::time::timeout(CATCH_UP_TIME_MAX, db.caught_up()).await.map_err(|_| Error::NoQuorum)??;
    Ok(next.run(request).await)
}

/// Passes each connection to the next server, as a load balancer would.
async fn round_robin(listener: TcpListener, servers: &[SocketAddr]) -> std::io::Result<()> {
    for &server in servers.iter().cycle() {
        let (mut visitor, _) = listener.accept().await?;
        tokio::spawn(async move {
            tokio::io::copy_bidirectional(&mut visitor, &mut TcpStream::connect(server).await?).await
        });
    }
    Ok(())
}
