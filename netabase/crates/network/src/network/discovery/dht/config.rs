//! The options of a DHT node, as the user writes them and after their check.

use std::{
    path::{Path, PathBuf},
    time::Duration,
};

use libp2p::{Multiaddr, PeerId, identity::Keypair, multiaddr::Protocol};

use super::limits::HANDSHAKE_TIMEOUT;
use super::saved_nodes::SavedNodes;
use crate::network::IdentityInternal as _;
use crate::sealing::Encryption;
use crate::{
    Error,
    error::Result,
    network::{Identity, address::parse_peer_address, listen},
};

const KEY_FILE: &str = "dht.key";
const NODES_FILE: &str = "dht.nodes";
const STORE_FILE: &str = "dht.store";
const ANY_PORT: &str = "/ip4/0.0.0.0/tcp/0";

/// The options of [`Discovery::global`](super::super::Discovery::global).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(in crate::network::discovery) struct DhtOptions {
    bootstrap: Vec<String>,
    /// At most one address per IP version.
    listen: Vec<String>,
}

/// The checked options of a DHT node.
pub(in crate::network::discovery) struct DhtConfig {
    pub(super) keypair: Keypair,
    pub(super) bootstrap: Vec<(PeerId, Multiaddr)>,
    /// Empty for a client, which only asks.
    pub(super) listen: Vec<Multiaddr>,
    pub(super) saved_nodes: SavedNodes,
    /// `None` unless the user has chosen a port. Phones and laptops do not write the data of strangers to their disks.
    pub(super) store_file: Option<PathBuf>,
}

impl DhtOptions {
    pub(in crate::network::discovery) fn new(bootstrap: Vec<String>) -> Self {
        DhtOptions { bootstrap, listen: Vec::new() }
    }

    /// Replaces the address of the same IP version.
    pub(in crate::network::discovery) fn listen_on(&mut self, address: String) {
        let is_ipv6 = |address: &str| address.starts_with("/ip6/");
        self.listen.retain(|other| is_ipv6(other) != is_ipv6(&address));
        self.listen.push(address);
    }

    /// Checks the addresses and loads the files. A client, which has no data directory, gets a new identity and does not
    /// listen.
    pub(in crate::network::discovery) fn check(
        &self,
        data_dir: Option<&Path>,
        encryption: &Encryption,
    ) -> Result<DhtConfig> {
        let listen: Vec<Multiaddr> = match &self.listen[..] {
            [] => vec![parse_listen(ANY_PORT)?],
            chosen => chosen.iter().map(|text| parse_listen(text)).collect::<Result<_>>()?,
        };
        let identity = match data_dir {
            Some(data_dir) => Identity::load_or_create_with(&data_dir.join(KEY_FILE), encryption)?,
            None => Identity::generate(),
        };
        Ok(DhtConfig {
            keypair: identity.keypair().clone(),
            bootstrap: self.bootstrap.iter().map(|text| parse_bootstrap(text)).collect::<Result<_>>()?,
            listen: if data_dir.is_some() { listen } else { Vec::new() },
            saved_nodes: SavedNodes::load(data_dir.map(|data_dir| data_dir.join(NODES_FILE))),
            store_file: data_dir.filter(|_| !self.listen.is_empty()).map(|data_dir| data_dir.join(STORE_FILE)),
        })
    }
}

impl DhtConfig {
    /// Returns how long this node waits for others before it works alone. `None` if it never does: readers enter the DHT through
    /// other nodes, and would not find what it stores.
    pub(super) fn time_until_only_node(&self) -> Option<Duration> {
        let me = self.keypair.public().to_peer_id();
        let is_listed = self.bootstrap.is_empty() || self.bootstrap.iter().any(|(peer, _)| *peer == me);
        let has_others = self.bootstrap.iter().cloned().chain(self.saved_nodes.nodes()).any(|(peer, _)| peer != me);
        (is_listed && !self.listen.is_empty()).then_some(if has_others { HANDSHAKE_TIMEOUT } else { Duration::ZERO })
    }
}

fn parse_bootstrap(text: &str) -> Result<(PeerId, Multiaddr)> {
    let (peer, address) = parse_peer_address("discover", text)?;
    match address.iter().nth(1) {
        Some(Protocol::Tcp(_)) => Ok((peer, address)),
        _ => Err(invalid(format!("`{text}` is not a TCP address: the DHT uses only TCP"))),
    }
}

fn parse_listen(text: &str) -> Result<Multiaddr> {
    let address: Multiaddr =
        text.parse().map_err(|error| invalid(format!("`{text}` is not a valid address ({error})")))?;
    if !matches!(address.iter().nth(1), Some(Protocol::Tcp(_))) {
        return Err(invalid(format!("`{address}` cannot be listened on: write /ip4/0.0.0.0/tcp/<port>")));
    }
    listen::check(&address)?;
    Ok(address)
}

fn invalid(reason: String) -> Error {
    Error::Configuration { option: "discover", reason }
}
