//! The dials whose TCP connection is open, and whose handshake is not complete.
//!
//! A second dial helps if the first packets were lost. Once the connection is open, the peer is only slow, and another handshake
//! would add to its work. libp2p reports nothing between the start and the end of a dial, so the sockets register here.

use std::sync::{Arc, Mutex, Weak};

use libp2p::PeerId;

use crate::sync::lock;

#[derive(Debug, Default)]
pub(super) struct OpenHandshakes(Mutex<Vec<Weak<PeerId>>>);

impl OpenHandshakes {
    /// The handshake counts until its socket drops the result, or until the peer is connected.
    pub(super) fn begin(&self, peer: PeerId) -> Arc<PeerId> {
        let handshake = Arc::new(peer);
        let mut open = lock(&self.0);
        open.retain(|other| other.strong_count() > 0);
        open.push(Arc::downgrade(&handshake));
        handshake
    }

    pub(super) fn on_connected(&self, peer: PeerId) {
        lock(&self.0).retain(|other| other.upgrade().is_some_and(|other| *other != peer));
    }

    pub(super) fn peers(&self) -> Vec<PeerId> {
        lock(&self.0).iter().filter_map(Weak::upgrade).map(|peer| *peer).collect()
    }
}
