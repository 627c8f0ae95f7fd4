//! The connections of a node, and the addresses at which it dials others.

use std::future::poll_fn;
use std::time::Duration;

use libp2p::{Multiaddr, PeerId, multiaddr::Protocol};

use super::{Netabase, Origin};
use crate::error::{Error, Result};
use crate::network::{describe_addresses, parse_peer_address};
use crate::schema::Schema;
use crate::tasks::time;

/// How long [`NodeNetwork::dial`] waits for the connection.
const DIAL_TIMEOUT: Duration = Duration::from_secs(10);

/// The connections of a node to other nodes. Returned by [`Netabase::network`].
#[derive(Clone, Debug)]
pub struct NodeNetwork(Origin);

impl<S: Schema> Netabase<S> {
    /// Returns the connections of this node to other nodes: with it, a program can add addresses while it runs.
    ///
    /// A node keeps dialling its [`peers`](crate::Start::peers), the members of its cluster, and the nodes that
    /// [`discover`](crate::Start#method.discover) has found. So only a node that is at none of the known addresses needs a
    /// new one.
    ///
    /// ```
    /// use netabase::{NetworkKey, prelude::*};
    /// # use serde::{Deserialize, Serialize};
    /// # #[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
    /// # #[netabase(consistency = "eventual")]
    /// # struct Note { #[netabase(key)] id: u64 }
    /// # #[tokio::main]
    /// # async fn main() -> netabase::Result<()> {
    /// # let directory = tempfile::tempdir().expect("a temporary directory");
    /// # let (home, office) = (directory.path().join("home"), directory.path().join("office"));
    /// let key = NetworkKey::generate()?;
    /// let start = || Netabase::<Note>::start().private_network(key.clone()).listen("/ip4/127.0.0.1/tcp/0");
    /// let first = start().data_dir(home).await?;
    /// let second = start().data_dir(office).await?;
    ///
    /// let address = first.network()?.listen_addresses().remove(0);
    /// second.network()?.dial(address.to_string()).await?;
    /// assert_eq!(second.network()?.connected_peers(), [first.peer_id()]);
    /// # second.shutdown().await?;
    /// # first.shutdown().await
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`Error::InvalidCall`] on a client, which finds the members of its cluster by itself.
    pub fn network(&self) -> Result<NodeNetwork> {
        self.origin.check_node("network").map(|()| NodeNetwork(self.origin.clone()))
    }
}

impl NodeNetwork {
    /// Returns the addresses on which this node listens, each with its peer id. Another node can dial them, and can have
    /// them in its [`peers`](crate::Start::peers).
    pub fn listen_addresses(&self) -> Vec<Multiaddr> {
        let with_peer = |address: Multiaddr| address.with(Protocol::P2p(self.0.network().peer_id()));
        self.0.network().listen_addresses().into_iter().map(with_peer).collect()
    }

    /// Returns the nodes that are connected now. [`events`](crate::Netabase::events) reports changes.
    pub fn connected_peers(&self) -> Vec<PeerId> {
        self.0.network().connected_peers()
    }

    /// Dials a node at this address now, and again whenever it is not connected, until this node stops or
    /// [`remove_address`](Self::remove_address) is called.
    ///
    /// # Errors
    /// [`Error::InvalidCall`] if the address is not complete, or if the node does not belong to this cluster.
    pub fn add_address(&self, address: impl AsRef<str>) -> Result<PeerId> {
        self.add(address.as_ref()).map(|(peer, _)| peer)
    }

    /// Adds an address, and returns whether it is new.
    fn add(&self, address: &str) -> Result<(PeerId, bool)> {
        let (peer, address) = parse_argument("add_address", address)?;
        let is_new = self.0.network().add_address(peer, address).ok_or_else(|| Error::InvalidCall {
            call: "add_address",
            reason: format!("{peer} does not belong to this cluster: let it join with an invite"),
        })?;
        Ok((peer, is_new))
    }

    /// Removes an address that was added. An open connection stays open.
    ///
    /// # Errors
    /// [`Error::InvalidCall`] if the address is not complete.
    pub fn remove_address(&self, address: impl AsRef<str>) -> Result<()> {
        let (peer, address) = parse_argument("remove_address", address.as_ref())?;
        self.0.network().remove_address(peer, &address);
        Ok(())
    }

    /// Adds an address like [`add_address`](Self::add_address), and waits until the node is connected.
    ///
    /// # Cancel safety
    /// If you drop the future, the node may still connect.
    ///
    /// # Errors
    /// - Those of [`add_address`](Self::add_address).
    /// - [`Error::Network`] if there is no connection after 10 seconds. Then the address is removed again, if it is new.
    ///   Immediately if the address has the id of this node.
    pub async fn dial(&self, address: impl AsRef<str>) -> Result<PeerId> {
        let address = address.as_ref();
        if parse_argument("add_address", address)?.0 == self.0.network().peer_id() {
            return Err(Error::Network {
                reason: format!(
                    "{address} has the id of this node: dial another one, or give a copied directory an identity of its own"
                ).into(),
            });
        }
        let mut events = self.0.event_bus().read();
        let (peer, is_new) = self.add(address)?;
        let connected = async {
            while !self.0.network().is_connected(peer) {
                if poll_fn(|cx| events.poll_next(cx)).await.is_none() {
                    return Err(Error::ShutDown);
                }
            }
            Ok(peer)
        };
        if let Ok(connected) = time::timeout(DIAL_TIMEOUT, connected).await {
            return connected;
        }

        let (_, place) = parse_argument("add_address", address)?;
        let failure = describe_addresses(&self.0.network().connections(), peer, &[place]);
        if is_new {
            self.remove_address(address)?;
        }
        Err(Error::Network {
            reason: format!(
                "no connection to {peer} after {} s, at {failure}: check that the node runs there and belongs to the same network",
                DIAL_TIMEOUT.as_secs()
            ).into(),
        })
    }
}

fn parse_argument(call: &'static str, address: &str) -> Result<(PeerId, Multiaddr)> {
    parse_peer_address(call, address).map_err(|error| match error {
        Error::Configuration { reason, .. } => Error::InvalidCall { call, reason },
        other => other,
    })
}
