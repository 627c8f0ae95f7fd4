//! Dials the peers that discovery has found, and those that are reachable through a relay.

use crate::tasks::time::Instant;

use super::Driver;
use crate::network::dialer::{FoundPeers, merge_found};

/// The latest results.
#[derive(Default)]
pub(super) struct Found {
    #[cfg(feature = "discovery")]
    discovered: FoundPeers,
    #[cfg(feature = "nat")]
    relayed: FoundPeers,
}

impl Driver {
    /// Uses new results. In a cluster, they are only further addresses of its members. In a private network, every found
    /// peer may have the key.
    pub(super) fn update_found_peers(&mut self, now: Instant) {
        let mut has_changed = false;
        #[cfg(feature = "discovery")]
        if let Some(found) = self.discovery.as_mut().and_then(|discovery| discovery.take_found()) {
            (self.found.discovered, has_changed) = (found, true);
        }
        #[cfg(feature = "nat")]
        if let Some(found) = self.relays.take_found() {
            (self.found.relayed, has_changed) = (found, true);
        }
        if !has_changed {
            return;
        }
        let found = merge_found([
            #[cfg(feature = "discovery")]
            &self.found.discovered,
            #[cfg(feature = "nat")]
            &self.found.relayed,
        ]);
        self.dialer.set_found(found, self.directory.is_private, now);
        for peer in self.directory.nodes() {
            self.forget(peer);
        }
    }

    /// A node that was lost may have another address now. Clients have none.
    #[cfg(feature = "dht")]
    pub(super) fn search_for_lost(&self, peer: libp2p::PeerId) {
        let is_node = self.directory.peer_limits(peer).is_some_and(|limits| limits.is_node());
        if let Some(dht) = self.discovery.as_ref().and_then(|discovery| discovery.dht()).filter(|_| is_node) {
            dht.on_peer_lost();
        }
    }

    /// The first other node may start at any time, and may be unable to dial this one.
    #[cfg(feature = "dht")]
    pub(super) fn search_while_alone(&self) {
        let dht = self.discovery.as_ref().and_then(|discovery| discovery.dht());
        if let Some(dht) = dht.filter(|_| self.announced.is_empty()) {
            dht.on_alone();
        }
    }
}
