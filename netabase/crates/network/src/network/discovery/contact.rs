//! How a node tells others where to dial it: its peer id and its ports, each as a text after its length.
//!
//! ```text
//! "12D3KooW…" "/tcp/4001" "/udp/4001/quic-v1"
//! ```
//! The IP address is that of the sender. So no node can make others dial a third machine. Only the sealed contacts in the DHT have whole
//! addresses (`dht/stored_contact.rs`).

use std::{collections::BTreeSet, net::IpAddr};

use libp2p::{Multiaddr, PeerId, multiaddr::Protocol};

use crate::network::address::is_websocket;

/// The greatest number of ports: TCP and QUIC, and as many again.
pub(super) const PORTS_MAX: usize = 4;

/// Returns the ports of these addresses, such as `/tcp/4001`.
pub(super) fn ports<'a>(listen_addresses: impl IntoIterator<Item = &'a Multiaddr>) -> BTreeSet<Multiaddr> {
    let ports: BTreeSet<Multiaddr> = listen_addresses.into_iter().map(port_of).collect();
    ports.into_iter().take(PORTS_MAX).collect()
}

pub(super) fn port_of(address: &Multiaddr) -> Multiaddr {
    address.iter().skip(1).collect()
}

/// Returns `None` if a text is too long, which no listen address is.
pub(super) fn encode<'a>(me: PeerId, places: impl IntoIterator<Item = &'a Multiaddr>) -> Option<Vec<u8>> {
    let mut data = Vec::new();
    for text in [me.to_string()].into_iter().chain(places.into_iter().map(Multiaddr::to_string)) {
        data.push(u8::try_from(text.len()).ok()?);
        data.extend(text.into_bytes());
    }
    Some(data)
}

/// Returns the peer id and the addresses of the sender, whose IP address is `from`. A sender that does not listen has no
/// addresses.
pub(super) fn decode(data: &[u8], from: IpAddr) -> Option<(PeerId, Vec<Multiaddr>)> {
    decode_with(data, |port| at_port(from, port)).filter(|(_, addresses)| addresses.len() <= PORTS_MAX)
}

/// Returns the peer id, and the address for each place that `complete` accepts.
pub(super) fn decode_with(
    mut data: &[u8],
    complete: impl Fn(&Multiaddr) -> Option<Multiaddr>,
) -> Option<(PeerId, Vec<Multiaddr>)> {
    let peer = split_text(&mut data)?.parse().ok()?;
    let mut addresses = Vec::new();
    while !data.is_empty() {
        // A later version may add other texts.
        let address = split_text(&mut data)?.parse().ok().and_then(|place| complete(&place));
        addresses.extend(address);
    }
    Some((peer, addresses))
}

/// Removes the first text, which begins with its length.
fn split_text<'a>(data: &mut &'a [u8]) -> Option<&'a str> {
    let (length, rest) = data.split_first()?;
    let (text, rest) = rest.split_at_checked(usize::from(*length))?;
    *data = rest;
    std::str::from_utf8(text).ok()
}

/// Returns the address of a port, such as `/tcp/4001`. `None` if it is no port to dial.
pub(super) fn at_port(ip: IpAddr, port: &Multiaddr) -> Option<Multiaddr> {
    let is_port = match port.iter().collect::<Vec<_>>()[..] {
        [Protocol::Tcp(1..)] | [Protocol::Udp(1..), Protocol::QuicV1] => true,
        [Protocol::Tcp(1..), ref websocket] => is_websocket(websocket),
        _ => false,
    };
    is_port.then(|| Multiaddr::from(ip).into_iter().chain(port).collect())
}
