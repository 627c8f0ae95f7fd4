//! An in-memory network with faults on demand. Nodes use it through the same `Network` handle as libp2p.
//!
//! One `Fabric` is one network, and `join` connects a peer with all others, but not two clients with each other. One task per peer delivers messages,
//! through the same bounded queue as over sockets.
//!
//! Invariants:
//! - Messages of one sender and channel arrive in order, except requests that are told to overtake.
//! - The seed determines which messages are lost, delayed, duplicated and reordered.
//! - There is only one lock.

mod link;
mod port;
mod wires;

use std::{
    ops::Range,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use bytes::Bytes;
use libp2p::PeerId;
use tokio::{
    sync::{mpsc, oneshot},
    time::Instant,
};

use crate::collections::{HashMap, HashSet};
use crate::network::{
    Answer, Channel, EVENT_QUEUE_MAX, Faults, Network, NetworkEvent, NetworkLimits, NetworkLimitsInternal as _,
    PartitionMode, RequestError, RequestResult, Routes, compress,
};
use crate::simulated::World;
use link::FabricLink;
use port::{Port, QueuedRequest};
pub use wires::Traffic;
use wires::{Sent, StreamId, Wires};

/// A message in transit, as a filter receives it.
#[derive(Debug)]
pub struct PassingMessage<'a> {
    pub from: PeerId,
    pub to: PeerId,
    pub channel: Channel,
    /// `false` for a request, `true` for an answer.
    pub answer: bool,
    /// The number of the request, which its answer has, too.
    pub request: u64,
    pub payload: &'a [u8],
}

/// Decides for each message whether it is delivered. It runs while the fabric is locked, so it must not call the
/// fabric.
pub(crate) type Filter = Box<dyn FnMut(&PassingMessage<'_>) -> bool + Send>;

/// An in-memory network. Clones are handles to the same network.
#[derive(Clone)]
pub struct Fabric {
    state: Arc<Mutex<State>>,
}

struct State {
    ports: HashMap<PeerId, Port>,
    /// The peers that do not listen.
    clients: HashSet<PeerId>,
    paused: HashSet<PeerId>,
    faults: Faults,
    wires: Wires<Transit>,
    filter: Option<Filter>,
    lost_per_thousand: u64,
    doubled_per_thousand: u64,
    overtaking_per_thousand: u64,
    limits: NetworkLimits,
    /// Requests without an answer, including lost ones. They stay until the requester has given up.
    pending: HashMap<u64, Pending>,
    next_id: u64,
    /// The size of `pending` at which abandoned requests are removed.
    sweep_at: usize,
}

struct Pending {
    from: PeerId,
    to: PeerId,
    channel: Channel,
    /// Whether the request and its answer are compressed.
    is_narrow: bool,
    requester: oneshot::Sender<RequestResult>,
}

/// A message on a wire. Its delay begins when it has left the wire.
struct Transit {
    to: PeerId,
    delay: Duration,
    content: Content,
}

enum Content {
    Request { request: QueuedRequest, overtakes: bool },
    Answer { id: u64, result: RequestResult },
}

/// TCP and QUIC lose a message only together with its connection, and votes and pages of rounds rely on that: they wait while their peer
/// answers. So a lost one fails after this time, as if the connection were reset.
const RESET_AFTER: Duration = Duration::from_secs(1);

const SWEEP_MIN: usize = 1024;

impl std::fmt::Debug for Fabric {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Fabric").finish_non_exhaustive()
    }
}

impl Fabric {
    /// Creates a network without faults. `seed` determines the random numbers of later faults.
    pub fn new(seed: u64) -> Self {
        Fabric {
            state: Arc::new(Mutex::new(State {
                ports: HashMap::default(),
                clients: HashSet::default(),
                paused: HashSet::default(),
                faults: Faults::new(seed),
                wires: Wires::new(),
                filter: None,
                lost_per_thousand: 0,
                doubled_per_thousand: 0,
                overtaking_per_thousand: 0,
                limits: NetworkLimits::default(),
                pending: HashMap::default(),
                next_id: 0,
                sweep_at: SWEEP_MIN,
            })),
        }
    }

    /// Connects a peer to the network, or connects it again after `cut`. Handles from before the cut stay unusable.
    /// Must be called within a tokio runtime, which runs the delivery task.
    pub fn join(&self, peer: PeerId) -> (Network, mpsc::Receiver<NetworkEvent>) {
        let (events, receiver) = mpsc::channel(EVENT_QUEUE_MAX);
        let mut state = self.lock();
        state.forget(peer);
        state.next_id += 1;
        let incarnation = state.next_id;
        let routes = Arc::new(Routes::default());
        state.ports.insert(peer, Port::open(peer, incarnation, events, Arc::clone(&routes), self.clone()));
        state.announce();
        drop(state);
        let link = FabricLink::new(self.clone(), peer, incarnation, routes);
        (Network::new(peer, Arc::new(link)), receiver)
    }

    /// Records that a peer does not listen. It must join afterwards.
    pub fn add_client(&self, peer: PeerId) {
        self.lock().clients.insert(peer);
    }

    /// As `Faults::partition`. Messages in transit between the groups are lost.
    pub fn partition(&self, groups: &[&[PeerId]]) {
        let mut state = self.lock();
        state.faults.partition(groups);
        state.announce();
    }

    /// Chooses whether partitions close connections or drop messages silently. Also changes a partition that exists.
    pub fn set_partition_mode(&self, partition_mode: PartitionMode) {
        let mut state = self.lock();
        state.faults.set_partition_mode(partition_mode);
        state.announce();
    }

    /// Ends the partition and unblocks all links. Lost messages stay lost.
    pub fn heal(&self) {
        let mut state = self.lock();
        state.faults.heal();
        state.announce();
    }

    /// Disconnects a peer as its crash would. Pending requests from and to it return `ConnectionLost`, the other peers
    /// receive `Disconnected`, and its handles return `NotConnected` from then on.
    pub fn cut(&self, peer: PeerId) {
        let mut state = self.lock();
        state.forget(peer);
        state.announce();
    }

    /// Silently drops everything that `from` sends to `to`, including answers, until `heal`.
    pub fn block(&self, from: PeerId, to: PeerId) {
        self.lock().faults.block(from, to);
    }

    /// Delays each request by a random time in this range. Requests on one channel stay in order.
    pub fn set_delay(&self, delay: Range<Duration>) {
        self.lock().faults.set_delay(delay);
    }

    /// Sets how many bytes per second each peer can send to each other one.
    pub fn set_bandwidth(&self, bytes_per_second: Option<u64>) {
        let mut state = self.lock();
        if state.wires.limit_connections(bytes_per_second) != bytes_per_second {
            state.empty_wires(bytes_per_second.is_none());
        }
    }

    /// Sets how many bytes per second a peer can send to all others together. That replaces the limit of its connections.
    pub fn set_uplink(&self, peer: PeerId, bytes_per_second: Option<u64>) {
        let mut state = self.lock();
        if state.wires.limit_uplink(peer, bytes_per_second) != bytes_per_second {
            state.empty_wires(bytes_per_second.is_none());
        }
    }

    pub fn traffic(&self) -> Traffic {
        self.lock().wires.traffic()
    }

    /// Loses this many of a thousand requests, and this many of a thousand answers.
    pub fn set_loss(&self, per_thousand: u64) {
        self.lock().lost_per_thousand = per_thousand;
    }

    /// Delivers this many of a thousand requests twice. The requester receives the first answer.
    pub fn set_doubles(&self, per_thousand: u64) {
        self.lock().doubled_per_thousand = per_thousand;
    }

    /// Lets this many of a thousand requests overtake earlier ones, and delays as many answers. This needs a delay.
    pub fn set_overtaking(&self, per_thousand: u64) {
        self.lock().overtaking_per_thousand = per_thousand;
    }

    /// Passes every message to `filter`; `None` delivers all messages.
    pub fn set_filter(&self, filter: Option<Filter>) {
        self.lock().filter = filter;
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns whether a request in transit can still be delivered.
    fn still_carries(&self, id: u64) -> bool {
        let mut state = self.lock();
        let carries = state.pending.get(&id).is_some_and(|pending| state.faults.together(pending.from, pending.to));
        if !carries {
            state.on_lost(id);
        }
        carries
    }
}

impl State {
    /// Sends a request from the port with this incarnation.
    fn request(&mut self, incarnation: u64, pending: Pending, payload: Bytes) -> Result<(), RequestError> {
        let Pending { from, to, channel, is_narrow, .. } = pending;
        let bytes_max = self.limits.payload_bytes_max(channel);
        if payload.len() > bytes_max {
            return Err(RequestError::TooLarge { bytes: payload.len(), bytes_max });
        }
        let is_alive = self.ports.get(&from).is_some_and(|port| port.incarnation == incarnation);
        if !is_alive || !self.connected(from, to) {
            return Err(RequestError::NotConnected);
        }

        self.sweep();
        self.next_id += 1;
        let id = self.next_id;
        self.pending.insert(id, pending);
        if !self.carries(&PassingMessage { from, to, channel, answer: false, request: id, payload: &payload }) {
            self.on_lost(id);
            return Ok(());
        }

        let copies = 1 + usize::from(self.faults.happens(self.doubled_per_thousand));
        for _ in 0..copies {
            let delay = self.faults.draw_delay();
            let overtakes = self.faults.happens(self.overtaking_per_thousand);
            let request = QueuedRequest { id, from, channel, payload: payload.clone(), due: Instant::now() };
            let transit = Transit { to, delay, content: Content::Request { request, overtakes } };
            self.send(StreamId { from, to, channel, is_answer: false }, &payload, is_narrow, transit);
        }
        Ok(())
    }

    /// Sends the answer to the request `id`.
    fn answer(&mut self, id: u64, answer: Answer) {
        let Some(&Pending { from: to, to: from, channel, is_narrow, .. }) = self.pending.get(&id) else { return };
        let payload = match &answer {
            Answer::Response(payload) => payload.clone(),
            Answer::Refused(_) => Bytes::new(),
        };
        if !self.carries(&PassingMessage { from, to, channel, answer: true, request: id, payload: &payload }) {
            return self.on_lost(id);
        }

        let is_delayed = self.faults.happens(self.overtaking_per_thousand);
        let delay = if is_delayed { self.faults.draw_delay() } else { Duration::ZERO };
        let result = match answer {
            Answer::Response(payload) if payload.len() > self.limits.payload_bytes_max(channel) => {
                Err(RequestError::Refused("the answer is above the size limit of the channel".into()))
            }
            Answer::Response(payload) => Ok(payload),
            Answer::Refused(reason) => Err(RequestError::Refused(reason)),
        };
        let transit = Transit { to, delay, content: Content::Answer { id, result } };
        self.send(StreamId { from, to, channel, is_answer: true }, &payload, is_narrow, transit);
    }

    /// A request or its answer is lost. On most channels, its requester times out.
    fn on_lost(&mut self, id: u64) {
        if let Some(&Pending { from, channel: Channel::Paxos | Channel::Sync, .. }) = self.pending.get(&id) {
            let content = Content::Answer { id, result: Err(RequestError::ConnectionLost) };
            self.deliver(Transit { to: from, delay: RESET_AFTER, content }, Instant::now());
        }
    }

    fn send(&mut self, stream: StreamId, payload: &[u8], is_narrow: bool, transit: Transit) {
        let Some(rate) = self.wires.rate(stream.from) else { return self.deliver(transit, Instant::now()) };
        let compressed = if is_narrow { compress(payload) } else { None };
        self.wires.queue(stream, rate, transit, compressed.as_deref().unwrap_or(payload).len());
        if let Some(port) = self.ports.get(&stream.from) {
            port.wake();
        }
    }

    /// Passes on the messages that leave the wires of this peer, and the answers that have reached it. Returns when more is due.
    fn advance(&mut self, peer: PeerId) -> Option<Instant> {
        for Sent { message, at } in self.wires.transmit(peer) {
            self.deliver(message, at);
        }
        while let Some((id, result)) = self.ports.get_mut(&peer)?.take_due_answer() {
            self.complete(id, result);
        }
        self.wires.due(peer).into_iter().chain(self.ports.get(&peer)?.next_answer_due()).min()
    }

    fn deliver(&mut self, Transit { to, delay, content }: Transit, left_at: Instant) {
        let Some(port) = self.ports.get_mut(&to) else { return };
        let due = left_at + delay;
        match content {
            Content::Request { request, overtakes } => {
                let id = request.id;
                if let Err(error) = port.deliver(QueuedRequest { due, ..request }, overtakes) {
                    self.complete(id, Err(error));
                }
            }
            Content::Answer { id, result } if due <= Instant::now() => self.complete(id, result),
            Content::Answer { id, result } => port.delay_answer(due, id, result),
        }
    }

    /// Lets all messages leave now, since a limit has changed. Otherwise a link would stay slow long after its repair.
    fn empty_wires(&mut self, is_repaired: bool) {
        for transit in self.wires.clear() {
            self.deliver(transit, Instant::now());
        }
        if is_repaired {
            self.ports.values_mut().for_each(Port::hurry);
        }
    }

    fn complete(&mut self, id: u64, result: RequestResult) {
        if let Some(pending) = self.pending.remove(&id) {
            // The requester may have given up.
            let _ = pending.requester.send(result);
        }
    }

    /// Returns whether two peers can send requests to each other.
    fn connected(&self, a: PeerId, b: PeerId) -> bool {
        self.has_connection(a, b) && self.ports[&a].protocol_number == self.ports[&b].protocol_number
    }

    /// Returns whether the connection between two peers is open.
    fn has_connection(&self, a: PeerId, b: PeerId) -> bool {
        let is_paused = self.paused.contains(&a) || self.paused.contains(&b);
        let can_dial = !is_paused && (!self.clients.contains(&a) || !self.clients.contains(&b));
        a != b && can_dial && self.ports.contains_key(&a) && self.ports.contains_key(&b) && self.faults.keeps_open(a, b)
    }

    /// Decides whether this message is delivered.
    fn carries(&mut self, message: &PassingMessage<'_>) -> bool {
        self.wires.count(message.payload.len());
        if let Some(world) = World::current() {
            world.record((message.from, message.to, message.payload));
        }
        self.faults.passes(message.from, message.to)
            && !self.faults.happens(self.lost_per_thousand)
            && self.filter.as_mut().is_none_or(|filter| filter(message))
    }

    /// Removes a peer. Dropping the senders of its pending requests makes them return `ConnectionLost`.
    fn forget(&mut self, peer: PeerId) {
        self.ports.remove(&peer);
        self.paused.remove(&peer);
        self.wires.forget(peer);
        self.pending.retain(|_, pending| pending.from != peer && pending.to != peer);
        self.announce();
    }

    /// Tells every port which peers are connected to it now, and ends pending requests on closed connections.
    fn announce(&mut self) {
        let peers: Vec<PeerId> = self.ports.keys().copied().collect();
        let nodes: Vec<PeerId> = peers.iter().copied().filter(|peer| !self.clients.contains(peer)).collect();
        for peer in &peers {
            let others = if self.clients.contains(peer) { &nodes } else { &peers };
            let others = others.iter().filter(|other| self.connected(*peer, **other));
            let others = others.map(|other| (*other, self.ports[other].incarnation)).collect();
            self.ports.entry(*peer).and_modify(|port| port.announce(others));
        }
        let faults = &self.faults;
        self.pending.retain(|_, pending| faults.keeps_open(pending.from, pending.to));
    }

    fn sweep(&mut self) {
        if self.pending.len() >= self.sweep_at {
            self.pending.retain(|_, pending| !pending.requester.is_closed());
            self.sweep_at = SWEEP_MIN.max(2 * self.pending.len());
        }
    }
}

#[cfg(test)]
mod tests;
