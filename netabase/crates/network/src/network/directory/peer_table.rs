//! The allowed peers. Thousands of them may be clients that have left, so only a new list walks over all of them.

use std::collections::{BTreeSet, HashMap};

use libp2p::PeerId;

use super::Peer;
use crate::network::limits::NetworkLimits;
use crate::network::peer_limits::Access;

/// A peer that is no longer allowed. The driver closes its connections.
#[derive(Debug)]
pub(in crate::network) struct Dismissed {
    pub(in crate::network) peer: PeerId,
    pub(in crate::network) was_shared: bool,
}

#[derive(Debug, Default)]
pub(super) struct PeerTable {
    all: HashMap<PeerId, Peer>,
    nodes: BTreeSet<PeerId>,
    dismissed: Vec<Dismissed>,
}

impl PeerTable {
    pub(super) fn get(&self, id: &PeerId) -> Option<&Peer> {
        self.all.get(id)
    }

    pub(super) fn get_mut(&mut self, id: &PeerId) -> Option<&mut Peer> {
        self.all.get_mut(id)
    }

    pub(super) fn nodes(&self) -> impl Iterator<Item = PeerId> {
        self.nodes.iter().copied()
    }

    /// Adds a peer, or changes its access.
    pub(super) fn allow(&mut self, id: PeerId, access: Access, limits: &NetworkLimits) {
        self.all.entry(id).or_insert_with(|| Peer::new(limits, access)).peer_limits.set_access(access);
        if access == Access::Node {
            self.nodes.insert(id);
        } else {
            self.nodes.remove(&id);
        }
    }

    pub(super) fn remove(&mut self, id: &PeerId) -> Option<Peer> {
        self.nodes.remove(id);
        self.all.remove(id)
    }

    pub(super) fn dismiss(&mut self, id: PeerId) {
        if let Some(peer) = self.remove(&id) {
            self.dismissed.push(Dismissed { peer: id, was_shared: peer.peer_limits.is_shared() });
        }
    }

    pub(super) fn replace(&mut self, allowed: HashMap<PeerId, Access>, limits: &NetworkLimits) {
        let others: Vec<PeerId> = self.all.keys().copied().filter(|id| !allowed.contains_key(id)).collect();
        for id in others {
            self.dismiss(id);
        }
        for (id, access) in allowed {
            self.allow(id, access, limits);
        }
    }

    pub(super) fn take_dismissed(&mut self) -> Vec<Dismissed> {
        std::mem::take(&mut self.dismissed)
    }

    pub(super) fn remove_connections(&mut self) {
        self.all.values_mut().for_each(|peer| peer.connections.clear());
    }
}
