//! Dials host names: the system's resolver turns `/dns/<name>` into IP addresses, and the transports below dial those.
//! Also checks which peer answers.
//!
//! This is not `libp2p-dns`, because that reads `resolv.conf` only once and bypasses the system's resolver: a node would miss
//! new name servers, and the names that only the system resolves, such as those of mDNS.
//!
//! Invariants:
//! - An address that does not answer delays the next one of the same name only by `DIAL_STAGGER` (RFC 8305).
//! - A connection to another peer than the wanted one counts as a failure of its address. The swarm would only notice it after
//!   it has given up the other addresses of the wanted peer.
//! - A name is resolved again for each dial, because the address behind it may have changed.
//! - At most one lookup per name runs at a time. A lookup occupies a thread until the resolver answers or gives up, which
//!   can take longer than the dial that started it.

use std::{
    collections::HashMap,
    io,
    net::IpAddr,
    pin::Pin,
    sync::{Arc, Mutex},
    task::{Context, Poll},
    time::Duration,
};

use futures::{
    FutureExt, StreamExt,
    future::{BoxFuture, Shared},
    stream::FuturesUnordered,
};
use libp2p::{
    Multiaddr, PeerId,
    core::{
        muxing::StreamMuxerBox,
        transport::{Boxed, DialOpts, ListenerId, Transport, TransportError, TransportEvent},
    },
    multiaddr::Protocol,
};

use super::address::peer_in;
use super::reachability::DialFailure;
use crate::sync::lock;

const LOG_TARGET: &str = "netabase::network::resolve";

/// How long the dial of one address runs alone before the next address is dialled, too. RFC 8305 recommends this value.
const DIAL_STAGGER: Duration = Duration::from_millis(250);

type Output = (PeerId, StreamMuxerBox);
/// The addresses of a name, or why there are none.
type Lookup = Shared<BoxFuture<'static, Result<Vec<IpAddr>, Arc<io::Error>>>>;

/// A transport that also dials names.
pub(super) struct Resolving {
    inner: Arc<Mutex<Boxed<Output>>>,
    lookups: Arc<Mutex<HashMap<String, Lookup>>>,
}

impl Resolving {
    pub(super) fn new(inner: Boxed<Output>) -> Self {
        Resolving { inner: Arc::new(Mutex::new(inner)), lookups: Arc::default() }
    }

    /// Joins the lookup of this name, or starts one.
    fn look_up(&self, name: &str) -> Lookup {
        let start = || {
            let (name, lookups) = (name.to_owned(), Arc::clone(&self.lookups));
            let task = tokio::spawn(async move {
                let found = tokio::net::lookup_host((name.as_str(), 0)).await;
                lock(&lookups).remove(&name);
                Ok(found?.map(|socket| socket.ip()).collect())
            });
            task.map(|ended| ended.unwrap_or_else(|error| Err(error.into())).map_err(Arc::new)).boxed().shared()
        };
        lock(&self.lookups).entry(name.to_owned()).or_insert_with(start).clone()
    }
}

impl Transport for Resolving {
    type Output = Output;
    type Error = io::Error;
    type ListenerUpgrade = <Boxed<Output> as Transport>::ListenerUpgrade;
    type Dial = BoxFuture<'static, io::Result<Output>>;

    fn listen_on(&mut self, id: ListenerId, address: Multiaddr) -> Result<(), TransportError<io::Error>> {
        lock(&self.inner).listen_on(id, address)
    }

    fn remove_listener(&mut self, id: ListenerId) -> bool {
        lock(&self.inner).remove_listener(id)
    }

    fn dial(&mut self, address: Multiaddr, opts: DialOpts) -> Result<Self::Dial, TransportError<io::Error>> {
        let wanted = peer_in(&address);
        let (name, is_wanted): (_, fn(&IpAddr) -> bool) = match address.iter().next() {
            Some(Protocol::Dns(name)) => (name.into_owned(), |_| true),
            Some(Protocol::Dns4(name)) => (name.into_owned(), IpAddr::is_ipv4),
            Some(Protocol::Dns6(name)) => (name.into_owned(), IpAddr::is_ipv6),
            _ => {
                let dial = lock(&self.inner).dial(address, opts)?;
                return Ok(dial.map(move |result| result.and_then(|output| check_peer(output, wanted))).boxed());
            }
        };
        let (inner, lookup) = (Arc::clone(&self.inner), self.look_up(&name));
        Ok(async move {
            let log = |error: &_| tracing::debug!(target: LOG_TARGET, %name, %error, "a lookup failed");
            let found = lookup.await.inspect_err(log).unwrap_or_default();
            let dials = alternate_families(found.into_iter().filter(is_wanted).collect()).into_iter().map(|ip| {
                let dial = lock(&inner).dial(resolved(&address, &name, ip), opts);
                async move { check_peer(dial.map_err(io::Error::other)?.await?, wanted) }
            });
            let no_address = || io::Error::other(DialFailure::UnknownName);
            first_success(dials).await.map_err(|failure| failure.unwrap_or_else(no_address))
        }
        .boxed())
    }

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<TransportEvent<Self::ListenerUpgrade, io::Error>> {
        Pin::new(&mut *lock(&self.inner)).poll(cx)
    }
}

/// Orders the addresses so that IPv6 and IPv4 take turns, since often one family does not work at all. The first stays first.
fn alternate_families(found: Vec<IpAddr>) -> Vec<IpAddr> {
    let (preferred, others): (Vec<IpAddr>, Vec<IpAddr>) =
        found.iter().partition(|ip| ip.is_ipv4() == found[0].is_ipv4());
    (0..found.len()).flat_map(|turn| [preferred.get(turn), others.get(turn)]).flatten().copied().collect()
}

/// Replaces the name by one of its IP addresses. The request for a WebSocket still needs the name, and gets it as `/sni/<name>`.
fn resolved(address: &Multiaddr, name: &str, ip: IpAddr) -> Multiaddr {
    address.iter().skip(1).fold(ip.into(), |resolved: Multiaddr, part| match part {
        Protocol::Ws(_) => resolved.with(Protocol::Sni(name.into())).with(part),
        _ => resolved.with(part),
    })
}

/// Starts the next dial when one fails, and after each `DIAL_STAGGER`. Returns the first connection, which ends the other
/// dials, or the last error.
async fn first_success(
    mut dials: impl ExactSizeIterator<Item: Future<Output = io::Result<Output>>>,
) -> Result<Output, Option<io::Error>> {
    let (mut running, mut failure) = (FuturesUnordered::new(), None);
    loop {
        running.extend(dials.next());
        tokio::select! {
            ended = running.next() => match ended {
                Some(Ok(connection)) => return Ok(connection),
                Some(Err(error)) => failure = Some(error),
                None => return Err(failure),
            },
            () = tokio::time::sleep(DIAL_STAGGER), if dials.len() > 0 => {}
        }
    }
}

fn check_peer(output: Output, wanted: Option<PeerId>) -> io::Result<Output> {
    match wanted {
        Some(wanted) if wanted != output.0 => Err(io::Error::other(DialFailure::OtherPeer(output.0))),
        _ => Ok(output),
    }
}

#[cfg(test)]
mod tests {
    use std::net::{Ipv4Addr, Ipv6Addr, TcpListener};

    use futures::future;
    use libp2p::{
        core::{Endpoint, transport::PortUse, upgrade::Version},
        identity::Keypair,
        noise,
    };

    use super::*;
    use crate::network::{muxer::Yamux, tcp::Tcp};

    fn transport(keypair: &Keypair) -> Boxed<Output> {
        let noise = noise::Config::new(keypair).unwrap();
        Tcp::default().upgrade(Version::V1).authenticate(noise).multiplex(Yamux::new(1, 0)).boxed()
    }

    #[test]
    fn the_families_take_turns() {
        let addresses = |text: &str| text.split_whitespace().map(|ip| ip.parse().unwrap()).collect::<Vec<IpAddr>>();
        for (found, dialled) in [
            ("::1 ::2 ::3 10.0.0.1", "::1 10.0.0.1 ::2 ::3"),
            ("10.0.0.1 ::1 ::2 10.0.0.2", "10.0.0.1 ::1 10.0.0.2 ::2"),
            ("", ""),
        ] {
            assert_eq!(alternate_families(addresses(found)), addresses(dialled));
        }
    }

    /// Regression: the addresses were dialled in turn, so with broken IPv6 each dial timed out at the first one.
    #[tokio::test]
    async fn a_silent_address_does_not_hide_the_next_one() {
        let keypair = Keypair::generate_ed25519();
        let peer = keypair.public().to_peer_id();
        let mut listener = transport(&keypair);
        listener.listen_on(ListenerId::next(), "/ip4/127.0.0.1/tcp/0".parse().unwrap()).unwrap();
        let address = listener.select_next_some().await.into_new_address().unwrap();
        let Some(Protocol::Tcp(port)) = address.iter().nth(1) else { panic!("{address} has no port") };
        let _silent = TcpListener::bind((Ipv6Addr::LOCALHOST, port)).unwrap();

        let mut dialer = Resolving::new(transport(&Keypair::generate_ed25519()));
        let found = vec![Ipv6Addr::LOCALHOST.into(), Ipv4Addr::LOCALHOST.into()];
        lock(&dialer.lookups).insert("db.test".into(), future::ok(found).boxed().shared());
        let opts = DialOpts { role: Endpoint::Dialer, port_use: PortUse::New };
        let dial = dialer.dial(format!("/dns/db.test/tcp/{port}/p2p/{peer}").parse().unwrap(), opts).unwrap();
        let accept = async { listener.select_next_some().await.into_incoming().unwrap().0.await };
        let connected = tokio::time::timeout(Duration::from_secs(20), future::try_join(dial, accept)).await;
        let ((answered, _), _) = connected.expect("the second address is dialled").unwrap();
        assert_eq!(answered, peer);
    }
}
