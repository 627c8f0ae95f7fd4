//! The WebSocket transport, for browsers: TCP connections that begin with an HTTP request. Everything above it, such as the
//! handshake that proves who a peer is, is the same as on plain TCP.
//!
//! ```text
//! browser ── wss://db.example.com ──▶ reverse proxy ── ws://127.0.0.1:8080 ──▶ node     with TLS, and a certificate
//! client  ── ws://10.0.0.1:8080 ─────────────────────────────────────────────▶ node     without
//! ```
//! `soketto` implements the protocol. `libp2p-websocket` uses it, too, but always brings a TLS stack. Nodes need none: their
//! connections are encrypted anyway, and browsers accept only certificates that the reverse proxy already has.
//!
//! Invariants, whatever a peer sends:
//! - Memory stays bounded: the HTTP request, its answer and each message have a greatest size.
//! - The timeout for handshakes includes the HTTP request.

mod handshake;
mod stream;

use std::{
    io,
    pin::Pin,
    task::{Context, Poll},
};

use futures::{AsyncRead, AsyncWrite, FutureExt, TryFutureExt, future::BoxFuture};
use libp2p::{
    Multiaddr,
    core::transport::{DialOpts, ListenerId, PortUse, Transport, TransportError, TransportEvent},
    multiaddr::Protocol,
};

use self::stream::WebSocketStream;
use super::address::peer_in;
use super::tcp::Tcp;

/// Adds WebSocket to TCP, for addresses that end with `/ws`.
pub(super) fn with_websocket(
    tcp: Tcp,
) -> impl Transport<
    Output = impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
    Error = io::Error,
    ListenerUpgrade: Send,
    Dial: Send,
> + Send
+ Unpin
+ 'static {
    let websocket = WebSocket(tcp.sibling());
    tcp.or_transport(websocket).map_err(|error| error.into_inner())
}

/// The listeners for WebSocket of a node.
struct WebSocket(Tcp);

impl Transport for WebSocket {
    type Output = WebSocketStream;
    type Error = io::Error;
    type ListenerUpgrade = BoxFuture<'static, io::Result<WebSocketStream>>;
    type Dial = BoxFuture<'static, io::Result<WebSocketStream>>;

    fn listen_on(&mut self, id: ListenerId, address: Multiaddr) -> Result<(), TransportError<io::Error>> {
        on_tcp(address, |tcp_address| self.0.listen_on(id, tcp_address))
    }

    fn remove_listener(&mut self, id: ListenerId) -> bool {
        self.0.remove_listener(id)
    }

    fn dial(&mut self, address: Multiaddr, options: DialOpts) -> Result<Self::Dial, TransportError<io::Error>> {
        // Only hole punching requests the port of a listener, and it needs the one for TCP.
        if options.port_use == PortUse::Reuse {
            return Err(TransportError::MultiaddrNotSupported(address));
        }
        let name = host_name(&address);
        let dial = on_tcp(address, |tcp_address| self.0.dial(tcp_address, options))?;
        Ok(dial.and_then(|socket| handshake::request(socket, name)).boxed())
    }

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<TransportEvent<Self::ListenerUpgrade, io::Error>> {
        Pin::new(&mut self.0).poll(cx).map(|event| match event {
            TransportEvent::NewAddress { listener_id, listen_addr } => {
                TransportEvent::NewAddress { listener_id, listen_addr: websocket_address(listen_addr) }
            }
            TransportEvent::AddressExpired { listener_id, listen_addr } => {
                TransportEvent::AddressExpired { listener_id, listen_addr: websocket_address(listen_addr) }
            }
            other => other.map_upgrade(|socket| socket.and_then(handshake::accept).boxed()),
        })
    }
}

/// Calls `act` with the TCP address below this WebSocket address. Other addresses are returned in the error, because
/// another transport may support them.
fn on_tcp<T>(
    address: Multiaddr,
    act: impl FnOnce(Multiaddr) -> Result<T, TransportError<io::Error>>,
) -> Result<T, TransportError<io::Error>> {
    let result = match tcp_address(&address) {
        Some(tcp_address) => act(tcp_address),
        None => return Err(TransportError::MultiaddrNotSupported(address)),
    };
    result.map_err(|error| match error {
        TransportError::MultiaddrNotSupported(_) => TransportError::MultiaddrNotSupported(address),
        TransportError::Other(error) => TransportError::Other(error),
    })
}

/// Returns `/ip4/…/tcp/…` of `/ip4/…/tcp/…/ws`, without the name. A peer id stays.
fn tcp_address(address: &Multiaddr) -> Option<Multiaddr> {
    let mut address: Multiaddr = address.iter().filter(|part| !matches!(part, Protocol::Sni(_))).collect();
    let peer = peer_in(&address).and_then(|_| address.pop());
    let is_websocket = address.pop()? == Protocol::Ws("/".into());
    is_websocket.then(|| address.iter().chain(peer).collect())
}

/// Returns the name that the resolver has left in the address. Peers choose addresses, so a name with other characters is
/// skipped: it could add lines to the request.
fn host_name(address: &Multiaddr) -> Option<String> {
    let is_name = |name: &str| name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._".contains(&byte));
    address.iter().find_map(|part| match part {
        Protocol::Sni(name) if is_name(&name) => Some(name.into_owned()),
        _ => None,
    })
}

fn websocket_address(tcp_address: Multiaddr) -> Multiaddr {
    tcp_address.with(Protocol::Ws("/".into()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_cannot_add_lines_to_the_request() {
        let name = |name: &str| host_name(&Multiaddr::empty().with(Protocol::Sni(name.into())));
        assert_eq!(name("db-1.example.com").as_deref(), Some("db-1.example.com"));
        assert_eq!(name("db.example.com\r\nCookie"), None);
    }
}
