//! Real TCP sockets with injected faults, for tests. Noise and yamux run as usual; a layer below them holds back the
//! bytes that a partition would hold back.
//!
//! ```text
//! swarm ─▶ noise, yamux ─▶ FaultyTransport: peer id to port ─▶ FaultyStream: each read and write ─▶ TCP
//! ```
//! Invariants:
//! - Peers find each other only by peer id, `/p2p/<peer>`. So no address bypasses the faults, and a node is found again
//!   on another port.
//! - Bytes that a blocked link holds back arrive in order once it is healed.
//! - The side that dialled holds back both directions of a connection: before the handshake, only it has the peer id of
//!   the other side.

mod faulty_stream;

use std::{
    collections::{HashMap, HashSet},
    io,
    ops::Range,
    pin::Pin,
    sync::{Arc, Mutex, MutexGuard, PoisonError, Weak},
    task::{Context, Poll},
    time::Duration,
};

use futures::{FutureExt, TryFutureExt, future::BoxFuture};
use libp2p::{
    Multiaddr, PeerId,
    core::{
        muxing::StreamMuxerBox,
        transport::{Boxed, DialOpts, ListenerId, Transport, TransportError, TransportEvent},
        upgrade::Version,
    },
    multiaddr::Protocol,
};

use super::faults::{Faults, PartitionMode};
use super::metered::MeteredNoise;
use super::muxer::Yamux;
use super::tcp::Tcp;
use faulty_stream::{FaultyStream, Wakers};

/// Any free port on loopback, which other machines cannot reach.
const LOOPBACK: &str = "/ip4/127.0.0.1/tcp/0";

/// One network of sockets. Cheap to clone; clones are the same network.
#[derive(Clone, Debug)]
pub struct Links {
    state: Arc<Mutex<State>>,
}

#[derive(Debug)]
struct State {
    faults: Faults,
    /// The address at which each peer listens now.
    listening: HashMap<PeerId, Multiaddr>,
    /// Peers that are cut off until they start again.
    cut_off: HashSet<PeerId>,
    /// The number of streams so far. Those up to `stalled` carry nothing any more.
    streams: u64,
    stalled: u64,
    /// The limits of each connection, per direction.
    bytes_per_second: Option<u64>,
    bytes_max: Option<u64>,
    /// The wakers of all open streams; woken when something changes.
    waiting: Vec<Weak<Wakers>>,
}

/// The faults of one direction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum LinkState {
    Open,
    /// The bytes wait.
    Paused,
    /// The connection is closed.
    Closed,
}

impl Links {
    /// Creates a network without faults. Delays, once set, follow from `seed`.
    pub fn new(seed: u64) -> Self {
        let state = State {
            faults: Faults::new(seed),
            listening: HashMap::new(),
            cut_off: HashSet::new(),
            streams: 0,
            stalled: 0,
            bytes_per_second: None,
            bytes_max: None,
            waiting: Vec::new(),
        };
        Links { state: Arc::new(Mutex::new(state)) }
    }

    /// Returns the address for a peer to listen on: any free port.
    pub fn listen() -> Vec<Multiaddr> {
        vec![LOOPBACK.parse().expect("the address is valid")]
    }

    /// Returns the address at which to dial a peer, whatever its port.
    pub fn address_of(peer: PeerId) -> Multiaddr {
        Protocol::P2p(peer).into()
    }

    /// See `Faults::partition`. Bytes that are in flight between the groups are held back.
    pub fn partition(&self, groups: &[&[PeerId]]) {
        self.change(|state| state.faults.partition(groups));
    }

    /// See `Faults::set_partition_mode`.
    pub fn set_partition_mode(&self, partition_mode: PartitionMode) {
        self.change(|state| state.faults.set_partition_mode(partition_mode));
    }

    /// Holds back everything that `from` sends to `to`, until `heal`.
    pub fn block(&self, from: PeerId, to: PeerId) {
        self.change(|state| state.faults.block(from, to));
    }

    /// Ends the partition and unblocks all links. The bytes that were held back arrive.
    pub fn heal(&self) {
        self.change(|state| state.faults.heal());
    }

    /// Stalls all present connections, as TCP does after a cut until the kernel retransmits. New connections work.
    #[cfg(test)]
    pub(crate) fn stall(&self) {
        self.change(|state| state.stalled = state.streams);
    }

    /// Delays everything that a peer reads from now on by a random duration from this range. The order is kept.
    pub fn set_delay(&self, delay: Range<Duration>) {
        self.change(|state| state.faults.set_delay(delay));
    }

    /// Limits the rate of each connection, in each direction.
    pub fn set_bandwidth(&self, bytes_per_second: Option<u64>) {
        self.change(|state| state.bytes_per_second = bytes_per_second);
    }

    /// Resets each connection when one side has read this many bytes under this limit.
    pub fn set_bytes_max(&self, bytes_max: Option<u64>) {
        self.change(|state| state.bytes_max = bytes_max);
    }

    /// Cuts a peer off until it starts again: its connections are closed and it cannot be dialled.
    pub fn cut(&self, peer: PeerId) {
        self.change(|state| {
            state.cut_off.insert(peer);
            state.listening.remove(&peer);
        });
    }

    /// Returns the transport of this peer. This puts the peer on the network, also after `cut`.
    pub(super) fn transport(
        &self,
        me: PeerId,
        security: MeteredNoise,
        muxer: Yamux,
        handshake_timeout: Duration,
    ) -> Boxed<(PeerId, StreamMuxerBox)> {
        self.lock().cut_off.remove(&me);
        let transport = FaultyTransport { tcp: Tcp::default(), links: self.clone(), me };
        let secured = transport.upgrade(Version::V1Lazy).authenticate(security);
        secured.multiplex(muxer).timeout(handshake_timeout).boxed()
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Changes the state and wakes all streams to check it.
    fn change(&self, change: impl FnOnce(&mut State)) {
        let mut state = self.lock();
        change(&mut state);
        state.waiting.retain(|wakers| wakers.upgrade().inspect(|wakers| wakers.wake()).is_some());
    }

    /// Returns what happens to the bytes from `from` to `to` on the stream `number` of the peer `me`.
    fn link_state(&self, me: PeerId, from: PeerId, to: PeerId, number: u64) -> LinkState {
        let state = self.lock();
        // The end of a peer is noticed even across a partition.
        if [me, from, to].iter().any(|peer| state.cut_off.contains(peer)) || !state.faults.keeps_open(from, to) {
            LinkState::Closed
        } else if state.faults.passes(from, to) && number > state.stalled {
            LinkState::Open
        } else {
            LinkState::Paused
        }
    }

    fn delays(&self) -> bool {
        let state = self.lock();
        state.faults.delays() || state.bytes_per_second.is_some()
    }

    fn draw_delay(&self) -> Duration {
        self.lock().faults.draw_delay()
    }
}

/// TCP on which peers are dialled by their peer id.
struct FaultyTransport {
    tcp: Tcp,
    links: Links,
    me: PeerId,
}

impl FaultyTransport {
    /// Returns the address at which the peer listens, if it can be reached.
    fn find(&self, address: &Multiaddr) -> Result<(PeerId, Multiaddr), TransportError<io::Error>> {
        let Some(Protocol::P2p(peer)) = address.iter().last() else {
            return Err(TransportError::MultiaddrNotSupported(address.clone()));
        };
        let state = self.links.lock();
        let at = state.listening.get(&peer).filter(|_| state.faults.keeps_open(self.me, peer));
        let at = at.ok_or_else(|| TransportError::Other(io::ErrorKind::ConnectionRefused.into()))?;
        Ok((peer, at.clone()))
    }
}

impl Transport for FaultyTransport {
    type Output = FaultyStream;
    type Error = io::Error;
    type ListenerUpgrade = BoxFuture<'static, io::Result<FaultyStream>>;
    type Dial = BoxFuture<'static, io::Result<FaultyStream>>;

    fn listen_on(&mut self, id: ListenerId, address: Multiaddr) -> Result<(), TransportError<io::Error>> {
        self.tcp.listen_on(id, address)
    }

    fn remove_listener(&mut self, id: ListenerId) -> bool {
        self.tcp.remove_listener(id)
    }

    fn dial(&mut self, address: Multiaddr, opts: DialOpts) -> Result<Self::Dial, TransportError<io::Error>> {
        let (peer, at) = self.find(&address)?;
        let (links, me) = (self.links.clone(), self.me);
        Ok(self.tcp.dial(at, opts)?.map_ok(move |stream| FaultyStream::new(stream, links, me, Some(peer))).boxed())
    }

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<TransportEvent<Self::ListenerUpgrade, io::Error>> {
        let (links, me) = (self.links.clone(), self.me);
        Pin::new(&mut self.tcp).poll(cx).map(|event| match event {
            TransportEvent::NewAddress { listener_id, listen_addr } => {
                links.lock().listening.insert(me, listen_addr);
                TransportEvent::NewAddress { listener_id, listen_addr: Links::address_of(me) }
            }
            TransportEvent::AddressExpired { listener_id, .. } => {
                TransportEvent::AddressExpired { listener_id, listen_addr: Links::address_of(me) }
            }
            other => other
                .map_upgrade(|stream| stream.map_ok(move |stream| FaultyStream::new(stream, links, me, None)).boxed()),
        })
    }
}

#[cfg(test)]
mod tests;
