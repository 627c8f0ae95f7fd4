//! Detects another running node with the identity of this one, as after a directory was copied to a new device.
//!
//! A node does not dial its own peer id, since all nodes may have the same list of peers. So without this check, the copy
//! would never connect to its original, and report nothing.

use std::time::Duration;

use libp2p::{Multiaddr, PeerId};

use crate::cluster::NetworkSource;
use crate::error::{Error, Result};
use crate::network::{Identity, NetworkEvent, NetworkKey, NetworkLimits, Sockets};
use crate::tasks::time;

/// By how much an address that does not answer delays the start.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);

/// Returns an error if a node with the id `me` answers at one of the addresses that `peers` has for this id. Must be called
/// before this node listens.
pub(super) async fn check(
    me: PeerId,
    key: &NetworkKey,
    peers: &[(PeerId, Vec<Multiaddr>)],
    listen: &[Multiaddr],
) -> Result<()> {
    let given = peers.iter().filter(|(peer, _)| *peer == me).flat_map(|(_, addresses)| addresses);
    // The socket of this node will have such an address, so no other node can.
    let addresses: Vec<Multiaddr> = given.filter(|address| !listen.contains(address)).cloned().collect();
    if addresses.is_empty() {
        return Ok(());
    }
    let (source, peers) = (NetworkSource::dialling(Sockets::System), vec![(me, addresses)]);
    let (_network, mut events, driver) =
        source.start(&Identity::generate(), peers, Some(key.clone()), NetworkLimits::default()).await?;
    tokio::select! {
        biased;
        Some(NetworkEvent::Connected(_)) = events.recv() => {
            return Err(Error::Configuration { option: "peers", reason: advice(me) });
        }
        _ = time::timeout(ANSWER_TIMEOUT, driver) => {}
    }
    if listen.is_empty() {
        tracing::warn!(reason = advice(me), "a peer has the id of this node, and is not dialled");
    }
    Ok(())
}

fn advice(me: PeerId) -> String {
    format!(
        "another node has the identity of this one ({me}), so the two cannot exchange records: if this directory is a copy, \
         delete its file `identity.key` or pass another `identity`, and start again; the records remain"
    )
}
