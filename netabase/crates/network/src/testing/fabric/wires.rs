//! The bandwidth between the peers of the fabric, and the count of all messages.
//!
//! ```text
//! one stream per receiver, channel and direction ─▶ frames, in turns ─▶ buffer ─▶ wire
//! ```
//! A *wire* is the uplink of a peer, or else one of its connections. As with yamux over TCP, a heartbeat overtakes a large entry, but
//! waits for the frames in the buffer. A message occupies the wire even if its requester has given up.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use libp2p::PeerId;
use tokio::time::Instant;

use crate::collections::HashMap;
use crate::network::{Channel, Pacer};

const FRAME_BYTES: usize = 4 << 10;
/// The buffer of a connection is that of its socket, and that of an uplink is the queue of a router.
const SOCKET_BUFFER_BYTES: usize = 64 << 10;
const ROUTER_QUEUE: Duration = Duration::from_millis(100);

/// The messages that nodes and clients have sent, from `Cluster::traffic`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Traffic {
    /// The requests and the answers, including lost ones.
    pub messages: u64,
    /// The size of their contents, before compression and without the frames of a transport.
    pub bytes: u64,
}

/// The messages of one stream stay in order.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct StreamId {
    pub(super) from: PeerId,
    pub(super) to: PeerId,
    pub(super) channel: Channel,
    pub(super) is_answer: bool,
}

/// A message, and when its last byte leaves.
pub(super) struct Sent<M> {
    pub(super) message: M,
    pub(super) at: Instant,
}

pub(super) struct Wires<M> {
    connection_rate: Option<u64>,
    uplink_rates: HashMap<PeerId, u64>,
    /// For each sender, its wires by their receiver. An uplink has none.
    wires: BTreeMap<PeerId, BTreeMap<Option<PeerId>, Wire<M>>>,
    bursts: HashMap<(PeerId, PeerId), Burst>,
    traffic: Traffic,
}

struct Wire<M> {
    bytes_per_second: u64,
    /// How long a full buffer takes to leave.
    buffer: Duration,
    /// When the last frame in the buffer has left.
    busy_until: Instant,
    /// The streams with unsent bytes. The first one has the next turn.
    streams: VecDeque<Stream<M>>,
}

struct Stream<M> {
    id: StreamId,
    /// Each with its unsent bytes.
    messages: VecDeque<(M, usize)>,
}

/// The frames from one peer to another one that follow each other without a pause.
#[derive(Default)]
struct Burst {
    bytes: usize,
    until: Option<Instant>,
    /// The end of the last burst of several packets. Only those arrive in parts (`network/transfer.rs`).
    moves_until: Option<Instant>,
}

impl<M> Wires<M> {
    pub(super) fn new() -> Self {
        Wires {
            connection_rate: None,
            uplink_rates: HashMap::default(),
            wires: BTreeMap::new(),
            bursts: HashMap::default(),
            traffic: Traffic::default(),
        }
    }

    /// Returns the earlier limit.
    pub(super) fn limit_connections(&mut self, bytes_per_second: Option<u64>) -> Option<u64> {
        std::mem::replace(&mut self.connection_rate, bytes_per_second)
    }

    /// Returns the earlier limit.
    pub(super) fn limit_uplink(&mut self, peer: PeerId, bytes_per_second: Option<u64>) -> Option<u64> {
        match bytes_per_second {
            Some(rate) => self.uplink_rates.insert(peer, rate),
            None => self.uplink_rates.remove(&peer),
        }
    }

    /// Returns the rate of the wires of this sender. `None` without a limit.
    pub(super) fn rate(&self, from: PeerId) -> Option<u64> {
        self.uplink_rates.get(&from).copied().or(self.connection_rate)
    }

    /// Removes all wires, and returns their unsent messages.
    pub(super) fn clear(&mut self) -> Vec<M> {
        self.bursts.clear();
        let wires = std::mem::take(&mut self.wires).into_values().flat_map(BTreeMap::into_values);
        wires.flat_map(|wire| wire.streams).flat_map(|stream| stream.messages).map(|(message, _)| message).collect()
    }

    /// Drops the unsent messages from and to a peer whose connections have closed.
    pub(super) fn forget(&mut self, peer: PeerId) {
        self.wires.remove(&peer);
        for wire in self.wires.values_mut().flat_map(BTreeMap::values_mut) {
            wire.streams.retain(|stream| stream.id.to != peer);
        }
    }

    pub(super) fn traffic(&self) -> Traffic {
        self.traffic
    }

    pub(super) fn count(&mut self, bytes: usize) {
        self.traffic.messages += 1;
        self.traffic.bytes += bytes as u64;
    }

    /// Queues a message of a sender with this [rate](Self::rate).
    pub(super) fn queue(&mut self, id: StreamId, bytes_per_second: u64, message: M, bytes: usize) {
        let receiver = if self.uplink_rates.contains_key(&id.from) { None } else { Some(id.to) };
        let buffer = if receiver.is_some() { time_for(SOCKET_BUFFER_BYTES, bytes_per_second) } else { ROUTER_QUEUE };
        let idle = || Wire { bytes_per_second, buffer, busy_until: Instant::now(), streams: VecDeque::new() };
        let wire = self.wires.entry(id.from).or_default().entry(receiver).or_insert_with(idle);

        match wire.streams.iter_mut().find(|stream| stream.id == id) {
            Some(stream) => stream.messages.push_back((message, bytes)),
            None => wire.streams.push_back(Stream { id, messages: [(message, bytes)].into() }),
        }
    }

    /// Fills the buffers of this sender. Returns the messages whose last frame is in a buffer now.
    pub(super) fn transmit(&mut self, from: PeerId) -> Vec<Sent<M>> {
        let now = Instant::now();
        let mut sent = Vec::new();
        for wire in self.wires.get_mut(&from).into_iter().flat_map(BTreeMap::values_mut) {
            while wire.time_until_room(now).is_zero()
                && let Some(mut stream) = wire.streams.pop_front()
                && let Some((message, unsent_bytes)) = stream.messages.pop_front()
            {
                let bytes = unsent_bytes.min(FRAME_BYTES);
                wire.busy_until = wire.busy_until.max(now) + time_for(bytes, wire.bytes_per_second);
                self.bursts.entry((from, stream.id.to)).or_default().add(now, bytes, wire.busy_until);

                if bytes < unsent_bytes {
                    stream.messages.push_front((message, unsent_bytes - bytes));
                } else {
                    sent.push(Sent { message, at: wire.busy_until });
                }
                if !stream.messages.is_empty() {
                    wire.streams.push_back(stream);
                }
            }
        }
        sent
    }

    /// Returns when to call [`transmit`](Self::transmit) again.
    pub(super) fn due(&self, from: PeerId) -> Option<Instant> {
        let waiting = self.wires.get(&from)?.values().filter(|wire| !wire.streams.is_empty());
        let now = Instant::now();
        waiting.map(|wire| now + wire.time_until_room(now)).min()
    }

    /// Returns when parts of messages have last moved between two peers. `None` without a limit, since messages then arrive whole.
    pub(super) fn moved_at(&self, a: PeerId, b: PeerId) -> Option<Instant> {
        let last = [(a, b), (b, a)].iter().filter_map(|pair| self.bursts.get(pair)?.moves_until).max()?;
        Some(Instant::now().min(last))
    }
}

fn time_for(bytes: usize, bytes_per_second: u64) -> Duration {
    Duration::from_micros(bytes as u64 * 1_000_000 / bytes_per_second.max(1))
}

impl<M> Wire<M> {
    fn time_until_room(&self, now: Instant) -> Duration {
        self.busy_until.saturating_duration_since(now + self.buffer)
    }
}

impl Burst {
    fn add(&mut self, now: Instant, bytes: usize, leaves_at: Instant) {
        if self.until < Some(now) {
            self.bytes = 0;
        }
        self.bytes += bytes;
        self.until = Some(leaves_at);
        if self.bytes > Pacer::PIECE_BYTES {
            self.moves_until = self.until;
        }
    }
}
