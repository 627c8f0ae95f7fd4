//! Parses the addresses that users write.

use std::{fmt::Display, net::IpAddr};

use libp2p::{Multiaddr, PeerId, multiaddr::Protocol};

use crate::Error;

/// Parses the full address of a peer, `/ip4/…/tcp/…/p2p/<id>`, into its peer id and the address to dial.
///
/// # Errors
/// `Error::Configuration` for `option`, with an example of a valid address.
pub fn parse_peer_address(option: &'static str, text: &str) -> Result<(PeerId, Multiaddr), Error> {
    let wrong = |what: &str| Error::Configuration {
        option,
        reason: format!(
            "`{text}` {what}: write the full address that the node logs when it starts (level info), such as \
             /ip4/10.0.0.1/tcp/4710/p2p/12D3KooW…"
        ),
    };
    let mut address: Multiaddr = text.trim().parse().map_err(|error| wrong(&format!("is not an address ({error})")))?;
    let Some(Protocol::P2p(peer)) = address.pop() else {
        return Err(wrong("does not end with /p2p/ and a peer id"));
    };
    let dialable = match address.iter().collect::<Vec<_>>()[..] {
        [ref host, Protocol::Tcp(port)] => is_host(host) && port != 0,
        [ref host, Protocol::Udp(port), Protocol::QuicV1] => {
            if !cfg!(feature = "quic") {
                return Err(Error::Configuration { option, reason: without_quic(text) });
            }
            is_host(host) && port != 0
        }
        [ref host, Protocol::Tcp(port), ref websocket] if is_websocket(websocket) => {
            if !cfg!(feature = "websocket") {
                return Err(Error::Configuration { option, reason: without_websocket(text) });
            }
            is_host(host) && port != 0
        }
        [.., Protocol::Tls, _] | [.., Protocol::Wss(_)] => {
            return Err(wrong("is an address for browsers, and nodes cannot dial it"));
        }
        _ => false,
    };
    if !dialable {
        return Err(wrong(
            "cannot be dialled: it must have a host with /tcp/<port>, /tcp/<port>/ws or /udp/<port>/quic-v1",
        ));
    }
    Ok((peer, address))
}

/// Parses an address at which others are to reach this node. They may have other cargo features, or be browsers.
///
/// # Errors
/// `Error::Configuration` for `announce` if no program can dial it.
pub fn parse_announced_address(text: &str) -> Result<Multiaddr, Error> {
    let wrong = |what: &str| Error::Configuration {
        option: "announce",
        reason: format!(
            "`{text}` {what}: write it like `/dns4/node-0.example/tcp/4001` or `/ip4/203.0.113.7/tcp/4001`"
        ),
    };
    let address: Multiaddr = text.parse().map_err(|error| wrong(&format!("is not a valid address ({error})")))?;
    match address.iter().collect::<Vec<_>>()[..] {
        [ref host, ..] if !is_host(host) || ip_of(&address).is_some_and(is_group_or_link) => {
            Err(wrong("does not name a machine that others can dial"))
        }
        [_, Protocol::Tcp(1..), ..] | [_, Protocol::Udp(1..), Protocol::QuicV1, ..] => Ok(address),
        _ => Err(wrong("has no port that others can dial")),
    }
}

/// Returns the IP address with which this address begins.
pub(super) fn ip_of(address: &Multiaddr) -> Option<IpAddr> {
    match address.iter().next()? {
        Protocol::Ip4(ip) => Some(ip.into()),
        Protocol::Ip6(ip) => Some(ip.to_ipv4_mapped().map_or(ip.into(), IpAddr::from)),
        _ => None,
    }
}

/// Whether this address leads through a relay.
pub(super) fn is_relayed(address: &Multiaddr) -> bool {
    address.iter().any(|part| part == Protocol::P2pCircuit)
}

/// Returns the part of an address that identifies a host, for limits per host. One host usually has a whole /64 of IPv6
/// addresses to itself.
pub(super) fn host_prefix(ip: IpAddr) -> IpAddr {
    match ip {
        IpAddr::V4(_) => ip,
        IpAddr::V6(ip) => IpAddr::from((u128::from(ip) >> 64 << 64).to_be_bytes()),
    }
}

/// The error message for a QUIC address in a program that has no QUIC.
pub(super) fn without_quic(address: &(impl Display + ?Sized)) -> String {
    format!("{address} needs QUIC: enable the feature `quic` of netabase, or use /tcp/<port>")
}

/// The error message for a WebSocket address in a program that has no WebSocket.
pub(super) fn without_websocket(address: &(impl Display + ?Sized)) -> String {
    format!("{address} needs WebSocket: enable the feature `websocket` of netabase, or use /tcp/<port>")
}

/// Whether this is `/ws`, without a path.
pub(super) fn is_websocket(part: &Protocol<'_>) -> bool {
    matches!(part, Protocol::Ws(path) if path == "/")
}

/// Whether an address names many machines, or needs the name of an interface.
fn is_group_or_link(ip: IpAddr) -> bool {
    match ip {
        IpAddr::V4(ip) => ip.is_multicast() || ip.is_broadcast(),
        IpAddr::V6(ip) => ip.is_multicast() || ip.is_unicast_link_local(),
    }
}

fn is_host(part: &Protocol<'_>) -> bool {
    match part {
        Protocol::Ip4(ip) => !ip.is_unspecified(),
        Protocol::Ip6(ip) => !ip.is_unspecified(),
        Protocol::Dns(_) | Protocol::Dns4(_) | Protocol::Dns6(_) => true,
        _ => false,
    }
}

/// Returns the peer id at the end of an address.
pub(super) fn peer_in(address: &Multiaddr) -> Option<PeerId> {
    if let Protocol::P2p(peer) = address.iter().last()? { Some(peer) } else { None }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_address_is_split_into_peer_and_address() {
        let peer = PeerId::random();
        for place in [
            "/ip4/10.0.0.1/tcp/4710",
            #[cfg(feature = "quic")]
            "/ip6/::1/udp/4710/quic-v1",
            #[cfg(feature = "websocket")]
            "/dns/db.example/tcp/4710/ws",
        ] {
            let parsed = parse_peer_address("founders", &format!("{place}/p2p/{peer}")).unwrap();
            assert_eq!(parsed, (peer, place.parse().unwrap()));
        }
    }

    #[test]
    fn only_an_address_that_someone_can_dial_is_announced() {
        for text in ["/dns4/db.test/tcp/443/tls/ws", "/ip6/2001:db8::1/udp/1/quic-v1", "/ip4/10.0.0.1/tcp/1"] {
            assert_eq!(parse_announced_address(text).unwrap().to_string(), text);
        }
        let no_machine =
            ["/ip4/0.0.0.0/tcp/1", "/ip6/::/tcp/1", "/ip4/224.0.0.1/tcp/1", "/ip6/fe80::1/tcp/1", "/tcp/1"];
        for text in ["", "/dns4/db.test", "/dns4/db.test/tcp/0"].into_iter().chain(no_machine) {
            let error = parse_announced_address(text).unwrap_err();
            assert!(matches!(error, Error::Configuration { option: "announce", .. }), "{text}: {error}");
        }
    }

    #[test]
    fn invalid_addresses_are_refused_with_an_example() {
        let peer = PeerId::random();
        for text in [
            String::new(),
            "10.0.0.1:4710".into(),
            "/ip4/10.0.0.1/tcp/4710".into(),
            "/ip4/10.0.0.1/tcp/4710/p2p/unknown".into(),
            format!("/p2p/{peer}"),
            format!("/ip4/10.0.0.1/p2p/{peer}"),
            format!("/ip4/0.0.0.0/tcp/4710/p2p/{peer}"),
            format!("/ip4/10.0.0.1/tcp/0/p2p/{peer}"),
            format!("/ip4/10.0.0.1/udp/4710/p2p/{peer}"),
            #[cfg(feature = "websocket")]
            format!("/ip4/10.0.0.1/tcp/0/ws/p2p/{peer}"),
            #[cfg(feature = "websocket")]
            format!("/dns4/db.example/tcp/443/tls/ws/p2p/{peer}"),
        ] {
            let error = parse_peer_address("founders", &text).unwrap_err();
            let Error::Configuration { option: "founders", reason } = &error else { panic!("{error:?}") };
            assert!(reason.contains(&text) && reason.contains("/ip4/10.0.0.1/tcp/4710/p2p/"), "{reason}");
        }
    }
}
