//! The connections of a web page. It can only dial, and only the WebSocket addresses of the members.

use std::time::Duration;

use libp2p::{
    PeerId,
    core::{
        Transport as _,
        muxing::StreamMuxerBox,
        transport::{Boxed, timeout::TransportTimeout},
        upgrade::Version,
    },
    websocket_websys,
};

use super::{metered::MeteredNoise, muxer::Yamux};

/// Encrypts the connections like those over TCP, so the page need not trust a proxy or a certificate.
pub(super) fn transport(
    noise: MeteredNoise,
    muxer: Yamux,
    handshake_timeout: Duration,
) -> Boxed<(PeerId, StreamMuxerBox)> {
    let websocket = websocket_websys::Transport::default();
    let encrypted = websocket.upgrade(Version::V1Lazy).authenticate(noise).multiplex(muxer);
    TransportTimeout::new(encrypted.boxed(), handshake_timeout).boxed()
}
