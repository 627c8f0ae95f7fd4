//! The transport of one peer of the fabric.

use std::sync::{Arc, Mutex};

use bytes::Bytes;
use libp2p::{Multiaddr, PeerId};
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;

use super::{Fabric, Pending};
use crate::collections::HashMap;
use crate::network::{
    Access, AddressError, AllowedPeers, Channel, DialFailure, LinkMeter, NetworkEvent, PeerConnection, RefusalCounters,
    RefusalReason, RequestError, RequestResult, RestrictedPeers, Route, Routes, Transport,
};
use crate::sync::lock;

/// The part of a `Network` handle that belongs to the fabric. It is valid until the peer is cut or joins again.
pub(super) struct FabricLink {
    fabric: Fabric,
    peer: PeerId,
    incarnation: u64,
    routes: Arc<Routes>,
    refusals: RefusalCounters,
    meters: Mutex<HashMap<PeerId, Arc<Mutex<LinkMeter>>>>,
}

impl FabricLink {
    pub(super) fn new(fabric: Fabric, peer: PeerId, incarnation: u64, routes: Arc<Routes>) -> Self {
        FabricLink { fabric, peer, incarnation, routes, refusals: RefusalCounters::default(), meters: Mutex::default() }
    }
}

impl Transport for FabricLink {
    fn send(
        &self,
        to: PeerId,
        channel: Channel,
        payload: Bytes,
        _deadline: Instant,
    ) -> Result<oneshot::Receiver<RequestResult>, RequestError> {
        let is_narrow = channel.carries_log() && self.meter(to).is_some_and(|it| lock(&it).estimate().is_narrow());
        let (requester, response) = oneshot::channel();
        let pending = Pending { from: self.peer, to, channel, is_narrow, requester };
        self.fabric.lock().request(self.incarnation, pending, payload)?;
        Ok(response)
    }

    fn listen_addresses(&self) -> Vec<Multiaddr> {
        Vec::new()
    }

    /// Does nothing: the fabric has no addresses.
    fn add_address(&self, _: PeerId, _: Multiaddr) -> Option<bool> {
        Some(true)
    }

    fn remove_address(&self, _: PeerId, _: &Multiaddr) {}

    fn is_connected(&self, peer: PeerId) -> bool {
        self.fabric.lock().connected(self.peer, peer)
    }

    fn set_paused(&self, is_paused: bool) {
        let mut state = self.fabric.lock();
        let _ = if is_paused { state.paused.insert(self.peer) } else { state.paused.remove(&self.peer) };
        state.announce();
    }

    fn is_paused(&self) -> bool {
        self.fabric.lock().paused.contains(&self.peer)
    }

    /// Does nothing: the fabric connects at once.
    fn dial_soon(&self) {}

    fn connected_peers(&self) -> Vec<PeerId> {
        let state = self.fabric.lock();
        state.ports.keys().copied().filter(|peer| *peer != self.peer && state.connected(self.peer, *peer)).collect()
    }

    fn connections(&self) -> Vec<PeerConnection> {
        let state = self.fabric.lock();
        let mut peers =
            Vec::from_iter(state.ports.keys().copied().filter(|peer| state.has_connection(self.peer, *peer)));
        peers.sort_unstable();

        let describe = |peer_id| {
            if state.connected(self.peer, peer_id) {
                PeerConnection { peer_id, route: Some(Route::Direct), errors: Vec::new() }
            } else {
                let error = AddressError::new(&Multiaddr::empty(), DialFailure::OtherProtocol);
                PeerConnection { peer_id, route: None, errors: vec![error] }
            }
        };
        peers.into_iter().map(describe).collect()
    }

    fn answered_at(&self, peer: PeerId) -> Option<Instant> {
        self.fabric.lock().has_connection(self.peer, peer).then(Instant::now)
    }

    fn refusals(&self) -> &RefusalCounters {
        &self.refusals
    }

    fn moved_at(&self, peer: PeerId) -> Option<Instant> {
        self.fabric.lock().wires.moved_at(self.peer, peer)
    }

    fn meter(&self, peer: PeerId) -> Option<Arc<Mutex<LinkMeter>>> {
        Some(Arc::clone(lock(&self.meters).entry(peer).or_default()))
    }

    /// Does nothing: a connection of the fabric never hangs, so no answer has to prove that it works.
    fn record_answer(&self, _peer: &PeerId, _answered: bool) {}

    fn report_bad_message(&self, _peer: &PeerId, reason: RefusalReason) {
        self.refusals.count(reason);
    }

    fn route(&self, channel: Channel, queue: mpsc::Sender<NetworkEvent>) {
        self.routes.open(channel, queue);
    }

    /// Does nothing: every peer may connect here. Access control is tested over sockets.
    fn set_allowed_peers(&self, _members: AllowedPeers, _guests: &RestrictedPeers) {}

    fn set_access(&self, _: PeerId, _: Option<Access>) {}
}
