//! A process of a measured system: a node, the callers, or both. It gets its role as an argument, and then requests on its
//! standard input. When the input ends, the benchmark has ended, and the worker exits, too.

use std::io::Write;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::io::{AsyncBufReadExt, BufReader};

use crate::load::{self, Calls, Operation, Store};
use crate::postgres::Address;
#[cfg(feature = "hiqlite")]
use crate::systems::hiqlite;
use crate::systems::{etcd, http, native_db, netabase, postgres, redb, sqlite};
use crate::{Result, describe, growth};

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
    PostgresClient(Address),
    Redb(redb::File),
    Sqlite(sqlite::File),
}

#[derive(Serialize, Deserialize)]
pub(crate) enum Request {
    Connect { callers: usize },
    Fill,
    Grow { first: u64, random: bool },
    HasExpectedLeader,
    Run { operation: Operation, time: Duration },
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
        Role::PostgresClient(address) => serve(postgres::Handle::connect(address).await).await,
        Role::Redb(role) => serve(role.open()).await,
        Role::Sqlite(role) => serve(role.open()).await,
    };
    // The benchmark prints the error.
    outcome.or_else(|error| send(&Reply::Failed(describe(&*error))))
}

async fn serve(store: Result<impl Store>) -> Result<()> {
    let store = store?;
    send(&Reply::Done)?;
    let mut callers = Vec::new();
    let mut requests = BufReader::new(tokio::io::stdin()).lines();
    while let Some(request) = requests.next_line().await? {
        let reply = answer(&store, &mut callers, serde_json::from_str(&request)?).await;
        send(&reply.unwrap_or_else(|error| Reply::Failed(describe(&*error))))?;
    }
    Ok(())
}

async fn answer<S: Store>(store: &S, callers: &mut Vec<S>, request: Request) -> Result<Reply> {
    Ok(match request {
        Request::Connect { callers: count } => {
            callers.truncate(count);
            while callers.len() < count {
                callers.push(store.for_caller().await?);
            }
            Reply::Done
        }
        Request::Fill => {
            load::fill(store).await?;
            Reply::Done
        }
        Request::Grow { first, random } => {
            growth::load_step(store, first, random).await?;
            Reply::Done
        }
        Request::HasExpectedLeader => Reply::HasExpectedLeader(store.has_expected_leader().await?),
        Request::Run { operation, time } => Reply::Ran(load::run(callers, operation, time).await?),
    })
}

fn send(reply: &Reply) -> Result<()> {
    let mut output = std::io::stdout().lock();
    writeln!(output, "{}", serde_json::to_string(reply)?)?;
    Ok(output.flush()?)
}
