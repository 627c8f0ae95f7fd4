//! A node for Kubernetes or systemd: it reads its options from the environment, answers health probes, and stops at SIGTERM.
//! The files in `examples/deploy` run three of them. To run one:
//!
//! ```sh
//! export NODE_FOUNDERS=$(netabase keys keys node-0=/ip4/127.0.0.1/tcp/4001)
//! export NODE_KEY=keys/node-0.key NODE_DATA=netabase-data/service
//! export NODE_LISTEN=/ip4/127.0.0.1/tcp/4001 NODE_HEALTH=127.0.0.1:8080
//! cargo run -p netabase-examples --bin service
//! curl localhost:8080/readyz
//! ```

mod stop_signal;

use std::process::ExitCode;

use netabase::Identity;
use netabase::prelude::*;
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, Serialize, Deserialize, NetabaseSchema)]
struct Account {
    #[netabase(key)]
    id: u64,
    balance: i64,
}

#[tokio::main]
async fn main() -> ExitCode {
    tracing_subscriber::fmt().with_writer(std::io::stderr).init();
    let Err(error) = run().await else { return ExitCode::SUCCESS };
    eprintln!("error: {error}");
    ExitCode::FAILURE
}

async fn run() -> Result<(), Box<dyn std::error::Error>> {
    let variable =
        |name| std::env::var(name).map_err(|_| format!("the environment variable {name} is missing: set it"));
    let (identity, founders) = (Identity::load_or_create_file(variable("NODE_KEY")?)?, variable("NODE_FOUNDERS")?);
    // The other nodes reach this one at its address in the list, also if its IP address changes.
    let own_suffix = format!("/p2p/{}", identity.peer_id());
    let own_address = founders.split(',').find_map(|founder| founder.strip_suffix(&own_suffix));
    let db = Netabase::<Account>::start()
        .data_dir(variable("NODE_DATA")?)
        .identity(identity)
        .listen(variable("NODE_LISTEN")?)
        .announce(own_address.ok_or("NODE_FOUNDERS does not list NODE_KEY: use a key that `netabase keys` has listed")?)
        .founders(founders.split(','))
        .await?;

    let listener = tokio::net::TcpListener::bind(variable("NODE_HEALTH")?).await?;
    let stop_signal = stop_signal::listen()?;
    println!("serving the probes on {}", listener.local_addr()?);
    let probes: axum::Router = netabase::console::probes(db.inspector()?);
    let mut events = db.events();
    tokio::select! {
        served = axum::serve(listener, probes) => served?,
        () = stop_signal => {}
        // The events end when the node fails. The process then exits with an error, so that systemd restarts it.
        () = async { while events.next().await.is_some() {} } => {}
    }
    let failure = db.failure();
    let stopped = db.shutdown().await;
    Ok(failure.map_or(stopped, Err)?)
}
