//! The TCP transport: listens, accepts and dials.
//!
//! This is not `libp2p-tcp`, because that always listens with `SO_REUSEPORT`: two nodes could share a port without an error.
//! It also brings a netlink client, which nothing else needs.
//!
//! Invariants:
//! - Two listeners never share a port. A second node that is started by mistake gets an error instead of half of the
//!   first one's connections.
//! - A failed `accept` is reported, and the listener continues after a pause. It keeps its port and the waiting connections,
//!   unless the system has taken its socket away. Then it opens another one.

#[cfg(feature = "nat")]
mod port_reuse;

use std::{
    collections::{BTreeSet, VecDeque},
    future::{self, Ready},
    io,
    net::{IpAddr, Ipv6Addr, SocketAddr},
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
    time::Duration,
};

use futures::{AsyncRead, AsyncWrite, FutureExt, future::BoxFuture};
#[cfg(feature = "nat")]
use libp2p::core::transport::PortUse;
use libp2p::{
    Multiaddr, PeerId,
    core::transport::{DialOpts, ListenerId, Transport, TransportError, TransportEvent},
    multiaddr::Protocol,
};
use socket2::{Domain, Socket, Type};
use tokio::{
    io::{AsyncRead as _, AsyncWrite as _, ReadBuf},
    net::TcpListener,
    time::{Interval, Sleep},
};

use super::address::peer_in;
use super::connection_task::ConnectionTask;
use super::handshakes::OpenHandshakes;
use crate::system::sockets::{allow_rebind, is_listener_lost};

const LOG_TARGET: &str = "netabase::network::tcp";

/// The greatest number of connections that the kernel keeps until they are accepted.
const BACKLOG: i32 = 1_024;
/// How often a listener on all addresses checks which addresses the machine has.
const ADDRESS_CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// The pause after a failed `accept`. The usual cause is that the process has too many open files.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

type Event = TransportEvent<Ready<io::Result<TcpStream>>, io::Error>;

/// The listeners of a node. Must be used within a tokio runtime.
#[derive(Default)]
pub struct Tcp {
    listeners: Vec<Listener>,
    events: VecDeque<Event>,
    handshakes: Arc<OpenHandshakes>,
    /// Whether a dial can use the port of a listener, as hole punching needs it.
    #[cfg(feature = "nat")]
    reuses_ports: bool,
}

/// Sets further options of a listening socket.
type Configure = fn(&TcpListener) -> io::Result<()>;

struct Listener {
    id: ListenerId,
    /// `None` while it cannot be opened again.
    socket: Option<TcpListener>,
    configure: Configure,
    address: SocketAddr,
    reported: BTreeSet<IpAddr>,
    next_check: Interval,
    pause: Option<Pin<Box<Sleep>>>,
}

impl Tcp {
    pub(super) fn new(handshakes: &Arc<OpenHandshakes>) -> Self {
        Tcp { handshakes: Arc::clone(handshakes), ..Tcp::default() }
    }

    /// Returns a transport without listeners that reports its handshakes to the same place.
    #[cfg(feature = "websocket")]
    pub(super) fn sibling(&self) -> Self {
        Tcp::new(&self.handshakes)
    }
}

impl Transport for Tcp {
    type Output = TcpStream;
    type Error = io::Error;
    type ListenerUpgrade = Ready<io::Result<TcpStream>>;
    type Dial = BoxFuture<'static, io::Result<TcpStream>>;

    fn listen_on(&mut self, id: ListenerId, address: Multiaddr) -> Result<(), TransportError<io::Error>> {
        let at = socket_address(&address).ok_or(TransportError::MultiaddrNotSupported(address))?;
        let configure: Configure = |_| Ok(());
        #[cfg(feature = "nat")]
        let configure = if self.reuses_ports { port_reuse::allow } else { configure };
        let mut listener = Listener::bind(id, at, configure).map_err(TransportError::Other)?;
        listener.report_addresses(&mut self.events).map_err(TransportError::Other)?;
        self.listeners.push(listener);
        Ok(())
    }

    fn remove_listener(&mut self, id: ListenerId) -> bool {
        let listeners = self.listeners.len();
        self.listeners.retain(|listener| listener.id != id);
        let is_removed = self.listeners.len() < listeners;
        if is_removed {
            self.events.push_back(TransportEvent::ListenerClosed { listener_id: id, reason: Ok(()) });
        }
        is_removed
    }

    #[cfg_attr(not(feature = "nat"), expect(unused_variables, reason = "only hole punching needs a certain port"))]
    fn dial(&mut self, address: Multiaddr, options: DialOpts) -> Result<Self::Dial, TransportError<io::Error>> {
        let peer = peer_in(&address);
        let at = socket_address(&address).filter(|at| !at.ip().is_unspecified() && at.port() != 0);
        let at = at.ok_or(TransportError::MultiaddrNotSupported(address))?;
        #[cfg(feature = "nat")]
        if self.reuses_ports && options.port_use == PortUse::Reuse {
            let mut listening = self.listeners.iter().map(|listener| listener.address);
            let from = listening.find(|from| port_reuse::can_reach(*from, at));
            let from = from.ok_or_else(|| TransportError::Other(io::ErrorKind::AddrNotAvailable.into()))?;
            return Ok(async move { TcpStream::new(port_reuse::connect(from, at).await.map_err(keep_cause)?) }.boxed());
        }

        let handshakes = Arc::clone(&self.handshakes);
        Ok(Box::pin(async move {
            let socket = tokio::net::TcpStream::connect(at).await.map_err(keep_cause)?;
            Ok(TcpStream { _handshake: peer.map(|peer| handshakes.begin(peer)), ..TcpStream::new(socket)? })
        }))
    }

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Event> {
        let Tcp { listeners, events, .. } = &mut *self;
        if events.is_empty() {
            listeners.iter_mut().for_each(|listener| listener.poll(cx, events));
        }
        events.pop_front().map_or(Poll::Pending, Poll::Ready)
    }
}

impl Listener {
    fn bind(id: ListenerId, at: SocketAddr, configure: Configure) -> io::Result<Self> {
        let socket = Listener::open(at, configure)?;
        Ok(Listener {
            id,
            address: socket.local_addr()?,
            socket: Some(socket),
            configure,
            reported: BTreeSet::new(),
            next_check: tokio::time::interval(ADDRESS_CHECK_INTERVAL),
            pause: None,
        })
    }

    fn open(at: SocketAddr, configure: Configure) -> io::Result<TcpListener> {
        let socket = bind(at)?;
        socket.set_nonblocking(true)?;
        let socket = TcpListener::from_std(socket.into())?;
        configure(&socket).map(|()| socket)
    }

    fn poll_accept(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<(tokio::net::TcpStream, SocketAddr)>> {
        let socket = self.socket.take().map_or_else(|| Listener::open(self.address, self.configure), Ok)?;
        let accepted = socket.poll_accept(cx);
        if !matches!(&accepted, Poll::Ready(Err(error)) if is_listener_lost(error)) {
            self.socket = Some(socket);
        }
        accepted
    }

    fn poll(&mut self, cx: &mut Context<'_>, events: &mut VecDeque<Event>) {
        while self.address.ip().is_unspecified() && self.next_check.poll_tick(cx).is_ready() {
            if let Err(error) = self.report_addresses(events) {
                tracing::warn!(target: LOG_TARGET, %error, "cannot read the addresses of this machine");
            }
        }
        if let Some(pause) = &mut self.pause {
            if pause.poll_unpin(cx).is_pending() {
                return;
            }
            self.pause = None;
        }
        match self.poll_accept(cx) {
            Poll::Ready(Ok((stream, peer))) => events.push_back(TransportEvent::Incoming {
                listener_id: self.id,
                local_addr: multiaddr(stream.local_addr().unwrap_or(self.address)),
                send_back_addr: multiaddr(peer),
                upgrade: future::ready(TcpStream::new(stream)),
            }),
            Poll::Ready(Err(error)) => {
                self.pause = Some(Box::pin(tokio::time::sleep(ACCEPT_PAUSE)));
                events.push_back(TransportEvent::ListenerError { listener_id: self.id, error });
            }
            Poll::Pending => {}
        }
    }

    /// Reports new addresses and those that are gone.
    fn report_addresses(&mut self, events: &mut VecDeque<Event>) -> io::Result<()> {
        let (listener_id, port) = (self.id, self.address.port());
        let current = match self.address.ip() {
            ip if !ip.is_unspecified() => BTreeSet::from([ip]),
            all => if_addrs::get_if_addrs()?
                .iter()
                .map(if_addrs::Interface::ip)
                .filter(|ip| ip.is_ipv4() == all.is_ipv4() && !is_link_local(*ip))
                .collect(),
        };
        let address = |ip: &IpAddr| multiaddr(SocketAddr::new(*ip, port));
        let added = current.difference(&self.reported);
        events.extend(added.map(|ip| TransportEvent::NewAddress { listener_id, listen_addr: address(ip) }));
        let removed = self.reported.difference(&current);
        events.extend(removed.map(|ip| TransportEvent::AddressExpired { listener_id, listen_addr: address(ip) }));
        self.reported = current;
        Ok(())
    }
}

/// Makes the error of the system the source of another one. The upgrades of libp2p pass on only the source of an error.
fn keep_cause(error: io::Error) -> io::Error {
    #[derive(Debug, thiserror::Error)]
    #[error("{0}")]
    struct ConnectError(#[source] io::Error);

    io::Error::new(error.kind(), ConnectError(error))
}

/// Returns a socket that listens at this address.
pub(super) fn bind(at: SocketAddr) -> io::Result<Socket> {
    let socket = Socket::new(Domain::for_address(at), Type::STREAM, None)?;
    if at.is_ipv6() {
        // Otherwise `::` takes the port of `0.0.0.0`, too.
        socket.set_only_v6(true)?;
    }
    allow_rebind(&socket, at)?;
    socket.bind(&at.into())?;
    socket.listen(BACKLOG)?;
    Ok(socket)
}

/// Whether this is an IPv6 address that other machines cannot use without the name of an interface.
fn is_link_local(ip: IpAddr) -> bool {
    matches!(ip, IpAddr::V6(ip) if Ipv6Addr::is_unicast_link_local(&ip))
}

/// Returns the address of a socket, from `/ip4/…/tcp/…` or `/ip6/…/tcp/…`, with or without a peer id.
fn socket_address(address: &Multiaddr) -> Option<SocketAddr> {
    let mut parts = address.iter();
    let ip: IpAddr = match parts.next()? {
        Protocol::Ip4(ip) => ip.into(),
        Protocol::Ip6(ip) => ip.into(),
        _ => return None,
    };
    let Protocol::Tcp(port) = parts.next()? else { return None };
    parts.all(|part| matches!(part, Protocol::P2p(_))).then(|| SocketAddr::new(ip, port))
}

fn multiaddr(at: SocketAddr) -> Multiaddr {
    Multiaddr::from(at.ip()).with(Protocol::Tcp(at.port()))
}

/// A connection, with the I/O traits of `futures`, which libp2p uses.
pub struct TcpStream {
    socket: tokio::net::TcpStream,
    _handshake: Option<Arc<PeerId>>,
}

impl TcpStream {
    pub fn new(stream: tokio::net::TcpStream) -> io::Result<Self> {
        // Messages are small, and each one is awaited: do not wait for more bytes to fill a packet.
        stream.set_nodelay(true)?;
        Ok(TcpStream { socket: stream, _handshake: None })
    }

    /// Moves the socket to the current runtime.
    fn register_again(&mut self) -> io::Result<()> {
        let copy = socket2::SockRef::from(&self.socket).try_clone()?;
        self.socket = tokio::net::TcpStream::from_std(copy.into())?;
        Ok(())
    }

    #[cfg(feature = "websocket")]
    pub(super) fn peer_address(&self) -> io::Result<SocketAddr> {
        self.socket.peer_addr()
    }
}

impl AsyncRead for TcpStream {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut [u8]) -> Poll<io::Result<usize>> {
        // Without a free file descriptor, the earlier runtime keeps reporting for this socket.
        if ConnectionTask::take_has_left_socket() && self.register_again().is_ok() {
            // A write may have been waiting at the earlier runtime.
            cx.waker().wake_by_ref();
        }

        let mut buffer = ReadBuf::new(buffer);
        ready!(Pin::new(&mut self.socket).poll_read(cx, &mut buffer))?;
        Poll::Ready(Ok(buffer.filled().len()))
    }
}

impl AsyncWrite for TcpStream {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.socket).poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_flush(cx)
    }

    fn poll_close(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;

    use super::*;

    async fn next_event(transport: &mut Tcp) -> Event {
        poll_fn(|cx| Pin::new(&mut *transport).poll(cx)).await
    }

    fn listen(transport: &mut Tcp, address: &str) -> Result<(), TransportError<io::Error>> {
        transport.listen_on(ListenerId::next(), address.parse().unwrap())
    }

    #[tokio::test]
    async fn a_listener_on_all_addresses_reports_each_of_them() {
        let mut transport = Tcp::default();
        listen(&mut transport, "/ip4/0.0.0.0/tcp/0").unwrap();
        let port = transport.listeners[0].address.port();
        let loopback: Multiaddr = format!("/ip4/127.0.0.1/tcp/{port}").parse().unwrap();
        loop {
            match next_event(&mut transport).await {
                TransportEvent::NewAddress { listen_addr, .. } if listen_addr == loopback => break,
                TransportEvent::NewAddress { .. } => {}
                other => panic!("{other:?}"),
            }
        }
    }

    #[cfg(target_os = "linux")]
    #[tokio::test]
    async fn a_listener_that_has_lost_its_socket_opens_another_one() {
        let mut transport = Tcp::default();
        listen(&mut transport, "/ip4/127.0.0.1/tcp/0").unwrap();
        let Listener { address, ref socket, .. } = transport.listeners[0];
        socket2::SockRef::from(socket.as_ref().unwrap()).shutdown(std::net::Shutdown::Read).unwrap();

        let accept = async { while !next_event(&mut transport).await.is_upgrade() {} };
        let connect = async {
            while tokio::net::TcpStream::connect(address).await.is_err() {
                tokio::time::sleep(ACCEPT_PAUSE).await;
            }
        };
        tokio::time::timeout(Duration::from_secs(20), futures::future::join(accept, connect)).await.unwrap();
    }

    #[tokio::test]
    async fn two_listeners_cannot_share_a_port_but_ipv4_and_ipv6_can() {
        let (mut first, mut second) = (Tcp::default(), Tcp::default());
        listen(&mut first, "/ip4/0.0.0.0/tcp/0").unwrap();
        let port = first.listeners[0].address.port();
        let error = listen(&mut second, &format!("/ip4/0.0.0.0/tcp/{port}")).unwrap_err();
        assert!(
            matches!(&error, TransportError::Other(error) if error.kind() == io::ErrorKind::AddrInUse),
            "{error:?}"
        );
        listen(&mut second, &format!("/ip6/::/tcp/{port}")).unwrap();
    }
}
