//! Finds the members of this node's network anywhere, with a distributed hash table (DHT) that all nodes form.
//!
//! ```text
//! this node ── "a provider of key K" ─────────▶ DHT ◀── "who provides K?" ── another member
//!     ▲                                                                         │
//!     └──── contact request: "here are my ports, and the proof that I know the network" ◀───┘
//! ```
//! K follows from the key of a private network, or from the id of a cluster, and reveals neither (`rendezvous.rs`). Two
//! members exchange the peer ids and ports of their main networks directly, since the DHT can only tell who might be one.
//!
//! The DHT also stores published records for programs that have no copy: see `signed_value.rs` and `requests.rs`.
//!
//! It is open to strangers, so it has a swarm, an identity and a thread of its own. It has no access to the store of the node,
//! and gets only signed copies of published records.
//!
//! Invariants:
//! - Only a node that knows the network can add a peer to the results.
//! - A node stores and returns a published record only if its publisher has signed it.
//! - Everything that strangers can occupy has a limit in `limits.rs`.

mod behaviour;
mod contacts;
mod dial_limit;
mod handle;
mod limits;
mod node;
mod origins;
mod providers;
mod publisher;
mod record_providers;
mod rendezvous;
mod requests;
mod saved_nodes;
mod signed_value;
mod store;
#[cfg(test)]
mod tests;
mod values;

use std::path::Path;

use libp2p::multiaddr::Protocol;
use libp2p::{Multiaddr, PeerId};
use tokio::sync::watch;

use self::node::DhtConfig;
use self::{node::DhtNode, saved_nodes::SavedNodes};
use super::spawn;
use crate::{
    Error,
    error::Result,
    network::{Identity, address::parse_peer_address, listen},
};

pub(super) use self::handle::RunningDht;
pub use self::publisher::PublisherId;
pub(in crate::network) use self::rendezvous::Rendezvous;
pub use self::{
    handle::DhtHandle,
    publisher::Publisher,
    signed_value::{CONTENT_BYTES_MAX, SignedValue, Unsigned, ValueKey},
};

const LOG_TARGET: &str = "netabase::network::discovery::dht";

const KEY_FILE: &str = "dht.key";
const NODES_FILE: &str = "dht.nodes";

/// The options of [`Discovery::global`](super::Discovery::global).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct DhtOptions {
    bootstrap: Vec<String>,
    pub(super) listen: Option<String>,
}

impl DhtOptions {
    pub(super) fn new(bootstrap: Vec<String>) -> Self {
        DhtOptions { bootstrap, listen: None }
    }

    /// Checks the addresses and loads the files. A client, which has no data directory, gets a new identity and does not
    /// listen.
    pub(super) fn check(&self, data_dir: Option<&Path>) -> Result<DhtConfig> {
        let bootstrap = self.bootstrap.iter().map(|text| {
            let (peer, address) = parse_peer_address("discover", text)?;
            match address.iter().nth(1) {
                Some(Protocol::Tcp(_)) => Ok((peer, address)),
                _ => Err(invalid(format!("`{text}` is not a TCP address: the DHT uses only TCP"))),
            }
        });
        let listen = self.listen.as_deref().unwrap_or("/ip4/0.0.0.0/tcp/0");
        let listen: Multiaddr =
            listen.parse().map_err(|error| invalid(format!("`{listen}` is not a valid address ({error})")))?;
        if !matches!(listen.iter().nth(1), Some(Protocol::Tcp(_))) {
            return Err(invalid(format!("`{listen}` cannot be listened on: write /ip4/0.0.0.0/tcp/<port>")));
        }
        listen::check(&listen)?;
        let identity = match data_dir {
            Some(data_dir) => Identity::load_or_create_file(data_dir.join(KEY_FILE))?,
            None => Identity::generate(),
        };
        Ok(DhtConfig {
            keypair: identity.keypair().clone(),
            bootstrap: bootstrap.collect::<Result<_>>()?,
            listen: data_dir.map(|_| listen),
            saved_nodes: SavedNodes::load(data_dir.map(|data_dir| data_dir.join(NODES_FILE))),
        })
    }
}

fn invalid(reason: String) -> Error {
    Error::Configuration { option: "discover", reason }
}

/// Starts the DHT node. `me` and `own_addresses` are those of the main network, for its other members.
pub(super) fn start(
    config: DhtConfig,
    me: PeerId,
    own_addresses: watch::Receiver<Vec<Multiaddr>>,
) -> Result<RunningDht> {
    let (running, channels) = RunningDht::new(own_addresses);
    spawn("netabase-dht", async move || match DhtNode::new(config, me, channels) {
        Ok(node) => node.run().await,
        Err(error) => {
            tracing::error!(
                target: LOG_TARGET,
                %error, "the DHT cannot be used: this node finds others only on its local network"
            )
        }
    })?;
    Ok(running)
}
