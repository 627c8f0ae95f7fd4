//! A process of a measured system: a node, the callers, or both. It gets its role as an argument, and then requests on its
//! standard input. When the input ends, the benchmark has ended, and the worker exits, too.

use std::io::Write;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::io::{AsyncBufReadExt, BufReader};

use crate::Result;
use crate::growth;
use crate::load::{self, Calls, Operation, Store};
#[cfg(feature = "hiqlite")]
use crate::systems::hiqlite;
use crate::systems::{etcd, http, native_db, netabase, redb, sqlite};

/// The hidden argument in front of the role.
pub(crate) const ARGUMENT: &str = "worker";

#[derive(Serialize, Deserialize)]
pub(crate) enum Role {
    EtcdClient(etcd::Client),
    #[cfg(feature = "hiqlite")]
    HiqliteNode(hiqlite::Node),
    HttpClient(http::Client),
    NetabaseNode(netabase::Node),
    NetabaseSingleNode(netabase::SingleNode),
    NetabaseClient(netabase::Client),
    NativeDb(native_db::File),
    Redb(redb::File),
    Sqlite(sqlite::File),
}

#[derive(Serialize, Deserialize)]
pub(crate) enum Request {
    Fill,
    Grow { first: u64, random: bool },
    HasExpectedLeader,
    Run { operation: Operation, callers: u64, time: Duration },
}

#[derive(Serialize, Deserialize)]
pub(crate) enum Reply {
    /// The worker has started, or has done what was requested.
    Done,
    HasExpectedLeader(bool),
    Ran(Calls),
    Failed(String),
}

/// Runs until the standard input ends.
pub(crate) async fn run(role: String) -> Result<()> {
    let outcome = match serde_json::from_str(&role)? {
        Role::EtcdClient(role) => serve(role.connect().await).await,
        #[cfg(feature = "hiqlite")]
        Role::HiqliteNode(role) => serve(role.start().await).await,
        Role::HttpClient(role) => serve(Ok(role.connect())).await,
        Role::NetabaseNode(role) => serve(role.start().await).await,
        Role::NetabaseSingleNode(role) => serve(role.start().await).await,
        Role::NetabaseClient(role) => serve(role.connect().await).await,
        Role::NativeDb(role) => serve(role.open()).await,
        Role::Redb(role) => serve(role.open()).await,
        Role::Sqlite(role) => serve(role.open()).await,
    };
    // The benchmark prints the error.
    outcome.or_else(|error| send(&Reply::Failed(error.to_string())))
}

async fn serve(store: Result<impl Store>) -> Result<()> {
    let store = store?;
    send(&Reply::Done)?;
    let mut requests = BufReader::new(tokio::io::stdin()).lines();
    while let Some(request) = requests.next_line().await? {
        let reply = answer(&store, serde_json::from_str(&request)?).await;
        send(&reply.unwrap_or_else(|error| Reply::Failed(error.to_string())))?;
    }
    Ok(())
}

async fn answer(store: &impl Store, request: Request) -> Result<Reply> {
    Ok(match request {
        Request::Fill => {
            load::fill(store).await?;
            Reply::Done
        }
        Request::Grow { first, random } => {
            growth::load_step(store, first, random).await?;
            Reply::Done
        }
        Request::HasExpectedLeader => Reply::HasExpectedLeader(store.has_expected_leader().await?),
        Request::Run { operation, callers, time } => Reply::Ran(load::run(store, operation, callers, time).await?),
    })
}

fn send(reply: &Reply) -> Result<()> {
    let mut output = std::io::stdout().lock();
    writeln!(output, "{}", serde_json::to_string(reply)?)?;
    Ok(output.flush()?)
}
