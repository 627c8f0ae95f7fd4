//! Nodes on the networks that people have: NATs, firewalls, proxies, Docker bridges and slow uplinks. Each machine is a network
//! namespace, so the fixed ports cannot collide.
#![cfg(target_os = "linux")]

mod addresses;
mod dht;
mod failures;
mod relays;
mod retries;

use std::time::{Duration, Instant};

use netabase::{Netabase, NetabaseSchema, NetworkKey, PeerConnection, PeerId, Route, Schema, Start};
use netabase_tests::net::Machine;
use serde::{Deserialize, Serialize};
use tempfile::TempDir;

type Outcome<T = ()> = Result<T, Box<dyn std::error::Error>>;

const ANY: &str = "/ip4/0.0.0.0/tcp/4001";
const DEADLINE: Duration = Duration::from_secs(60);

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
#[netabase(consistency = "eventual", publish)]
struct Profile {
    #[netabase(key)]
    id: u64,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
struct Document {
    #[netabase(key)]
    id: u64,
    text: String,
}

/// The data directories of a test.
struct Nodes(TempDir);

impl Nodes {
    fn new() -> Outcome<Self> {
        Ok(Nodes(tempfile::tempdir()?))
    }

    /// Returns the start of a node of a cluster, without a listen address.
    fn member(&self, name: &str) -> Start<Document> {
        Netabase::start().data_dir(self.0.path().join(name))
    }

    /// The same for the private network with this number.
    fn private(&self, name: &str, network: u8) -> Start<Profile> {
        Netabase::start().data_dir(self.0.path().join(name)).private_network(NetworkKey::from_secret([network; 32]))
    }
}

/// Calls `check` until it returns a value.
#[expect(clippy::disallowed_methods, reason = "polls the nodes of other runtimes, with a deadline")]
fn wait_for<T>(what: &str, mut check: impl FnMut() -> Outcome<Option<T>>) -> Outcome<T> {
    let start = Instant::now();
    loop {
        if let Some(value) = check()? {
            println!("{what}: after {:?}", start.elapsed());
            return Ok(value);
        }
        if start.elapsed() > DEADLINE {
            return Err(format!("not in time: {what}").into());
        }
        std::thread::sleep(Duration::from_millis(50));
    }
}

fn wait_until(what: &str, mut holds: impl FnMut() -> Outcome<bool>) -> Outcome {
    wait_for(what, || Ok(holds()?.then_some(())))
}

fn status<S: Schema>(db: &Netabase<S>) -> Outcome<netabase::Status> {
    Ok(futures::executor::block_on(db.status())?)
}

fn connection<S: Schema>(db: &Netabase<S>, to: PeerId) -> Outcome<Option<PeerConnection>> {
    Ok(status(db)?.connections.into_iter().find(|connection| connection.peer_id == to))
}

fn wait_for_route<S: Schema>(db: &Netabase<S>, to: &Netabase<S>, route: Route) -> Outcome {
    let has_route = || Ok(connection(db, to.peer_id())?.and_then(|connection| connection.route) == Some(route));
    wait_until(&format!("the connection is {route}"), has_route)
}

fn stop<S: Schema>(machine: &Machine, db: Netabase<S>) -> Outcome {
    Ok(machine.run(async move { db.shutdown().await })?)
}

/// Drops all new connections from other machines, except those to these ports.
fn open_only(machine: &Machine, ports: &str) -> Outcome {
    let rule = format!("iifname != lo ct state new tcp dport != {{ {ports} }} drop");
    Ok(machine.filter(&format!("chain wall {{ type filter hook input priority 0; {rule}; }};"))?)
}
