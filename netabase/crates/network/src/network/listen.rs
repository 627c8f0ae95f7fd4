//! Checks listen addresses, and describes why one cannot be used.

use std::{
    error::Error as StdError,
    io,
    net::{IpAddr, SocketAddr},
};

use libp2p::{Multiaddr, multiaddr::Protocol};

use super::address::{is_websocket, without_quic, without_websocket};
use crate::Error;

/// Fails if this is not an address on which a node can listen, or if its port is in use. The errors of libp2p's transports do
/// not always contain the reason.
pub(super) fn check(address: &Multiaddr) -> Result<(), Error> {
    let parts: Vec<_> = address.iter().collect();
    let ip: Option<IpAddr> = match parts.first() {
        Some(Protocol::Ip4(ip)) => Some((*ip).into()),
        Some(Protocol::Ip6(ip)) => Some((*ip).into()),
        _ => None,
    };
    let probe = |bound: io::Result<()>| bound.map_err(|error| bind_error(address, &error));
    match (ip, parts.get(1..).unwrap_or_default()) {
        (Some(ip), [Protocol::Tcp(port)]) => probe(bind_tcp((ip, *port).into())),
        (Some(_), [Protocol::Udp(_), Protocol::QuicV1]) if !cfg!(feature = "quic") => {
            Err(unusable(without_quic(address)))
        }
        (Some(ip), [Protocol::Udp(port), Protocol::QuicV1]) => probe(bind_udp((ip, *port).into())),
        (Some(_), [Protocol::Tcp(_), websocket]) if is_websocket(websocket) && !cfg!(feature = "websocket") => {
            Err(unusable(without_websocket(address)))
        }
        (Some(ip), [Protocol::Tcp(port), websocket]) if is_websocket(websocket) => probe(bind_tcp((ip, *port).into())),
        (_, [.., Protocol::Tls, _] | [.., Protocol::Wss(_)]) => Err(unusable(format!(
            "{address} needs a reverse proxy, which has the certificate: listen on an address such as \
             /ip4/127.0.0.1/tcp/8080/ws, and announce this one"
        ))),
        _ => Err(unusable(format!(
            "{address} cannot be listened on: write /ip4/<address>/tcp/<port>, the same with /ws, or \
             /ip4/<address>/udp/<port>/quic-v1 (or /ip6), with port 0 for any free one"
        ))),
    }
}

/// Binds the port as the transport will, and frees it again.
#[cfg(not(target_family = "wasm"))]
fn bind_tcp(at: SocketAddr) -> io::Result<()> {
    let socket = super::tcp::bind(at)?;
    // If another thread is starting a process, that process holds a copy of the socket until its `exec`. On Linux, this frees
    // the port anyway. Other systems refuse the call.
    let _ = socket.shutdown(std::net::Shutdown::Read);
    Ok(())
}

/// The same for QUIC, which also leaves the port of `0.0.0.0` alone when it binds `::`.
#[cfg(not(target_family = "wasm"))]
fn bind_udp(at: SocketAddr) -> io::Result<()> {
    let socket = socket2::Socket::new(socket2::Domain::for_address(at), socket2::Type::DGRAM, None)?;
    if at.is_ipv6() {
        socket.set_only_v6(true)?;
    }
    socket.bind(&at.into())
}

/// A web page cannot listen.
#[cfg(target_family = "wasm")]
fn bind_tcp(_: SocketAddr) -> io::Result<()> {
    Err(io::ErrorKind::Unsupported.into())
}

#[cfg(target_family = "wasm")]
use self::bind_tcp as bind_udp;

/// Returns an error with the address, the cause and what to do.
pub(super) fn bind_error(address: &Multiaddr, error: &(dyn StdError + 'static)) -> Error {
    let error = root_cause(error);
    unusable(match error.downcast_ref::<io::Error>().map(io::Error::kind) {
        Some(io::ErrorKind::AddrInUse) => format!(
            "{address} is in use by another program or node: stop it, or listen on another port \
             (0 for any free one)"
        ),
        Some(io::ErrorKind::AddrNotAvailable) => format!(
            "{address} is not an address of this machine: listen on one of its own, or on all of them with 0.0.0.0"
        ),
        Some(io::ErrorKind::PermissionDenied) if cfg!(windows) => {
            format!("{address} is reserved, for example by Hyper-V: listen on another port (0 for any free one)")
        }
        Some(io::ErrorKind::PermissionDenied) if cfg!(target_os = "android") => {
            format!("{address} is denied: give the app the permission `INTERNET`, and listen on a port above 1023")
        }
        Some(io::ErrorKind::PermissionDenied) => {
            format!("{address} needs more permissions: listen on a port above 1023")
        }
        _ => format!("{address} cannot be listened on: {error}"),
    })
}

fn unusable(reason: String) -> Error {
    Error::Configuration { option: "listen", reason }
}

/// Returns the system's error, which the transports of libp2p wrap several times.
fn root_cause<'a>(error: &'a (dyn StdError + 'static)) -> &'a (dyn StdError + 'static) {
    causes(error).last().unwrap_or(error)
}

/// Returns the error, its cause, the cause of that, and so on.
pub(super) fn causes<'a>(error: &'a (dyn StdError + 'static)) -> impl Iterator<Item = &'a (dyn StdError + 'static)> {
    std::iter::successors(Some(error), |&error: &&'a (dyn StdError + 'static)| {
        match error.downcast_ref::<io::Error>() {
            // `source` would skip the error that an `io::Error` wraps.
            Some(error) => error.get_ref().map(|wrapped| wrapped as &(dyn StdError + 'static)),
            None => error.source(),
        }
    })
}
