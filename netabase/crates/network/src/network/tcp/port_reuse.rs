//! Dials from the port on which the node listens. A NAT then maps that port, so peers can reach the listener through the
//! mapping (RFC 5128, section 3.4).
//!
//! Linux lets sockets share a port if all of them have `SO_REUSEPORT`. A listener gets that option only once it listens:
//! a second listener still cannot bind, because it does not have the option yet.

use std::{io, net::SocketAddr, time::Duration};

use socket2::SockRef;
use tokio::net::{TcpListener, TcpSocket, TcpStream};

use super::Tcp;
use crate::system::sockets::share_port;

impl Tcp {
    /// Creates a transport that dials from the port of a listener if `DialOpts` requests it.
    pub(in crate::network) fn with_port_reuse(self) -> Self {
        Tcp { reuses_ports: true, ..self }
    }
}

/// Lets dials use the port of this listener.
pub(super) fn allow(listener: &TcpListener) -> io::Result<()> {
    share_port(&SockRef::from(listener))
}

/// Whether a socket that is bound to `from` can connect to `to`.
pub(super) fn can_reach(from: SocketAddr, to: SocketAddr) -> bool {
    from.is_ipv4() == to.is_ipv4() && (from.ip().is_unspecified() || from.ip().is_loopback() == to.ip().is_loopback())
}

pub(super) async fn connect(from: SocketAddr, to: SocketAddr) -> io::Result<TcpStream> {
    let socket = if to.is_ipv4() { TcpSocket::new_v4()? } else { TcpSocket::new_v6()? };
    socket.set_reuseaddr(true)?;
    share_port(&SockRef::from(&socket))?;
    // After a dead connection is closed, the kernel would keep its pair of ports for minutes. The next attempt needs the same pair.
    SockRef::from(&socket).set_linger(Some(Duration::ZERO))?;
    socket.bind(from)?;
    socket.connect(to).await
}

#[cfg(test)]
mod tests {
    use std::{future::poll_fn, pin::Pin};

    use libp2p::core::{
        Endpoint,
        transport::{DialOpts, ListenerId, PortUse, Transport, TransportError, TransportEvent},
    };

    use super::*;
    use crate::network::tcp::{TcpStream as Connection, multiaddr, socket_address};

    const LOOPBACK: &str = "/ip4/127.0.0.1/tcp/0";

    fn listen(transport: &mut Tcp, address: &str) -> Result<SocketAddr, TransportError<io::Error>> {
        transport.listen_on(ListenerId::next(), address.parse().unwrap())?;
        Ok(transport.listeners.last().unwrap().address)
    }

    /// Dials, and returns the address from which the other transport sees the connection.
    async fn dial(from: &mut Tcp, to: &mut Tcp, port: PortUse) -> io::Result<(Connection, SocketAddr)> {
        let address = multiaddr(to.listeners[0].address);
        let options = DialOpts { role: Endpoint::Dialer, port_use: port };
        let stream = from.dial(address, options).map_err(io::Error::other)?.await?;
        loop {
            if let TransportEvent::Incoming { send_back_addr, .. } = poll_fn(|cx| Pin::new(&mut *to).poll(cx)).await {
                return Ok((stream, socket_address(&send_back_addr).unwrap()));
            }
        }
    }

    #[tokio::test]
    async fn a_dial_uses_the_port_of_the_listener_only_on_request() {
        let (mut first, mut second) = (Tcp::default().with_port_reuse(), Tcp::default().with_port_reuse());
        let (own, _) = (listen(&mut first, LOOPBACK).unwrap(), listen(&mut second, LOOPBACK).unwrap());
        let (reusing, from) = dial(&mut first, &mut second, PortUse::Reuse).await.unwrap();
        assert_eq!(from, own);
        assert_ne!(dial(&mut first, &mut second, PortUse::New).await.unwrap().1, own);
        // The port can be used again immediately after the connection was closed.
        drop(reusing);
        assert_eq!(dial(&mut first, &mut second, PortUse::Reuse).await.unwrap().1, own);
    }

    /// If two listeners shared a port, a second node that is started by mistake would get half of the connections.
    #[tokio::test]
    async fn two_listeners_cannot_share_a_port_although_dials_can() {
        let (mut first, mut other) = (Tcp::default().with_port_reuse(), Tcp::default().with_port_reuse());
        let (own, _) = (listen(&mut first, LOOPBACK).unwrap(), listen(&mut other, LOOPBACK).unwrap());
        let address = multiaddr(own).to_string();
        let is_in_use = |mut second: Tcp| match listen(&mut second, &address) {
            Err(TransportError::Other(error)) => error.kind() == io::ErrorKind::AddrInUse,
            _ => false,
        };
        assert!(is_in_use(Tcp::default().with_port_reuse()) && is_in_use(Tcp::default()));
        let connection = dial(&mut first, &mut other, PortUse::Reuse).await.unwrap();
        assert!(
            is_in_use(Tcp::default().with_port_reuse()) && is_in_use(Tcp::default()),
            "while a dialled connection is open"
        );
        drop(connection);
    }
}
