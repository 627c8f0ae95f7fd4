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
        for peer in self.peers.clone() {
            self.forget(peer);
        }
    }
}
