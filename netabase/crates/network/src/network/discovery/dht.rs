//! Finds the members of this node's network anywhere, with a distributed hash table (DHT) that all nodes form.
//!
//! ```text
//! this node ── "a provider of key K" ──▶ DHT ◀── "who provides K?" ───────── another member
//!           ── its sealed contact ─────▶     ◀── "the contact of that one?" ─
//! ```
//! K follows from the key of a private network, or from the id of a cluster, and reveals neither (`rendezvous.rs`). A provider is
//! only a DHT node that might be a member. Its contact has the peer id and the addresses of its main network (`members.rs`).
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
mod config;
mod dial_limit;
mod files;
mod handle;
mod limits;
mod members;
mod names;
mod node;
mod origins;
mod providers;
mod publisher;
mod record_providers;
mod rendezvous;
mod requests;
mod saved_nodes;
mod saved_store;
mod search_schedule;
mod signed_value;
mod store;
mod stored_contact;
#[cfg(test)]
mod tests;
mod values;

use libp2p::{Multiaddr, PeerId};
use tokio::sync::watch;

use self::{config::DhtConfig, node::DhtNode};
use super::spawn;
use crate::error::Result;

pub(super) use self::config::DhtOptions;
pub(super) use self::handle::RunningDht;
pub use self::publisher::PublisherId;
pub(in crate::network) use self::rendezvous::Rendezvous;
pub use self::{
    handle::{DhtHandle, Neighbours},
    publisher::Publisher,
    signed_value::{CONTENT_BYTES_MAX, SignedValue, Unsigned, ValueKey},
};

const LOG_TARGET: &str = "netabase::network::discovery::dht";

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
