//! The bounds of the network: every queue, every buffer and every number of connections. `discovery` and `dialer` have those
//! for peers that were found on the local network.

use std::time::Duration;

use super::protocol::{Channel, PAYLOAD_BYTES_CEILING};
use crate::Error;

/// Events that wait for the node. While the queue is full, peers are not read.
pub(crate) const EVENT_QUEUE_MAX: usize = 1024;
/// Requests that wait in the queue of their channel. While it is full, no more of them are read.
pub(crate) const ROUTE_QUEUE_MAX: usize = 1024;
/// Requests that wait for their substream, per connection and channel.
pub(crate) const OUTBOUND_QUEUE_MAX: usize = 4096;
/// Requests that were sent and have no answer yet, per connection and channel.
pub(crate) const IN_FLIGHT_MAX: usize = 8192;
/// Unanswered requests of one peer per channel. Beyond it the peer is not read.
pub(crate) const UNANSWERED_MAX: usize = 512;
/// How far the receive windows of one connection may grow at most, beyond the 256 KiB of each stream. With a round trip of
/// 100 ms, this allows 160 MiB per second.
pub(crate) const WINDOW_GROWTH_BYTES_MAX: usize = 16 << 20;
/// Bytes read from a substream at a time: the first number until a read has filled the buffer. Most clients send little.
pub(crate) const FIRST_READ_BUFFER_BYTES: usize = 4 << 10;
pub(crate) const READ_BUFFER_BYTES: usize = 32 << 10;
/// Bytes of frames that are gathered before they are written and flushed.
pub(crate) const WRITE_BUFFER_BYTES: usize = 64 << 10;
/// A payload of at least this size is written without copying it into the buffer.
pub(crate) const WRITE_DIRECT_BYTES: usize = 16 << 10;
/// Streams that a peer may open per second once it has opened `streams_max`. One per channel is enough; a new one
/// replaces it only after a failure.
pub(crate) const NEW_STREAMS_PER_SECOND: u32 = 4;
/// Connections that a peer that is not a node may open per second, once it has opened twice `connections_per_peer_max`.
pub(crate) const NEW_CONNECTIONS_PER_SECOND: u32 = 2;
/// Bad messages that are accepted from one peer, also from a member: messages that cannot be decoded, or that belong to
/// another cluster or epoch. The burst is for the change of an epoch under a busy leader. A peer that sends more is
/// read at this rate.
pub(crate) const BAD_MESSAGES_BURST: u32 = 2048;
pub(crate) const BAD_MESSAGES_PER_SECOND: u32 = 256;
/// Addresses of strangers that have a rate limit of their own. All others share one.
pub(crate) const STRANGER_ADDRESSES_MAX: usize = 1024;
/// The size of the WebSocket messages that this side sends. They arrive whole, so large ones would look like silence.
pub(crate) const WEBSOCKET_MESSAGE_BYTES: usize = 4 << 10;
/// The least time between two receipts on a connection (`transfer.rs`).
pub(crate) const RECEIPT_INTERVAL: Duration = Duration::from_millis(200);
/// How long a request may wait behind other messages. In this time, 2 MB cross a link of 32 kbit/s.
pub(crate) const TRANSFER_TIME_MAX: Duration = Duration::from_secs(600);
/// How long a closing connection may wait for its socket. A dead one with unsent bytes would keep its place for many minutes.
pub(crate) const CLOSE_TIME_MAX: Duration = Duration::from_secs(2);
/// Frames handled per poll, before other substreams and connections get their turn.
pub(crate) const FRAMES_PER_POLL: usize = 256;

/// Limits on what peers can take from a node, above all strangers and clients. Set with
/// `Start::network_limits`.
///
/// The defaults suit a cluster of five members with a thousand clients. What exceeds a limit is refused or has to wait,
/// and `Status::refused` counts it. The consensus messages of members have no rate limit, but
/// their size and the number that may wait are bounded, too.
///
/// After 16 connections, a client may open two per second. Above that, it counts as an unknown peer for its address.
///
/// ```
/// # use netabase::{Netabase, NetworkLimits};
/// # #[derive(Clone, Debug, PartialEq, serde::Serialize, serde::Deserialize, netabase::NetabaseSchema)]
/// # struct Account { #[netabase(key)] id: u64, balance: i64 }
/// let limits = NetworkLimits::default().connections_max(200).requests_per_second_max(1_000);
/// let start = Netabase::<Account>::start().network_limits(limits);
/// # drop(start);
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct NetworkLimits {
    /// The greatest payload of a request or response on the consensus channel. A promise carries the entries of all
    /// open rounds, so this must be at least the number of open rounds times the greatest entry.
    pub(crate) paxos_bytes_max: usize,
    pub(crate) heartbeat_bytes_max: usize,
    pub(crate) forward_bytes_max: usize,
    pub(crate) sync_bytes_max: usize,
    pub(crate) client_bytes_max: usize,
    /// Established connections of one peer: one each way, and room for new ones while dead ones take long to close.
    pub(crate) connections_per_peer_max: u32,
    /// Established connections of all peers that are not nodes, together.
    pub(crate) connections_max: u32,
    /// Substreams of one connection, in both directions and of all protocols.
    pub(crate) streams_max: u32,
    /// Bytes of the unanswered requests of one client, and of the answers that it has not read.
    pub(crate) bytes_in_flight_max: usize,
    /// The same for each channel of a node. The memory budget sets it. One request always fits.
    pub(crate) queue_bytes_max: usize,
    /// Requests of one peer that is not a node.
    pub(crate) requests_per_second_max: u32,
    /// Strangers from one address. Beyond it, connections from there are refused without a handshake.
    pub(crate) strangers_per_second_max: u32,
    /// How long a peer may read nothing while an answer waits for it.
    pub(crate) slow_reader_timeout: Duration,
    /// Handshakes in progress. A stranger can occupy one of them for `handshake_timeout` at most.
    pub(crate) pending_incoming_max: u32,
    pub(crate) pending_outgoing_max: u32,
    pub(crate) handshake_timeout: Duration,
    /// The interval of frequent pings. A connection whose ping gets no answer within `ping_timeout` is closed, unless
    /// a message is crossing it. This detects a machine that disappeared without closing its connections.
    pub(crate) ping_interval: Duration,
    pub(crate) ping_timeout: Duration,
    /// The pause before a failed dial is repeated. It doubles from `redial_min` to `redial_max`.
    pub(crate) redial_min: Duration,
    pub(crate) redial_max: Duration,
    pub(crate) is_resting: bool,
}

impl Default for NetworkLimits {
    fn default() -> Self {
        NetworkLimits {
            paxos_bytes_max: 64 << 20,
            heartbeat_bytes_max: 64 << 10,
            forward_bytes_max: 4 << 20,
            sync_bytes_max: 8 << 20,
            client_bytes_max: 4 << 20,
            connections_per_peer_max: 8,
            connections_max: 2048,
            streams_max: 64,
            bytes_in_flight_max: 16 << 20,
            queue_bytes_max: 64 << 20,
            requests_per_second_max: 100_000,
            strangers_per_second_max: 32,
            slow_reader_timeout: Duration::from_secs(10),
            pending_incoming_max: 64,
            pending_outgoing_max: 256,
            handshake_timeout: Duration::from_secs(5),
            ping_interval: Duration::from_secs(3),
            ping_timeout: Duration::from_secs(20),
            is_resting: false,
            redial_min: Duration::from_millis(50),
            redial_max: Duration::from_secs(1),
        }
    }
}

/// Six channels and ping in each direction, and as many again while failed ones are closing.
const STREAMS_MIN: u32 = 32;
/// Each stream may hold 256 KiB of unread bytes, and all together `WINDOW_GROWTH_BYTES_MAX` more.
const STREAMS_CEILING: u32 = 1024;

impl NetworkLimits {
    /// Sets how many connections clients, readers and holders of invites may have, all together. The default is 2,048.
    /// Each takes a file descriptor. The members of the cluster are not counted, so clients cannot crowd them out.
    #[must_use]
    pub fn connections_max(mut self, connections: u32) -> Self {
        self.connections_max = connections;
        self
    }

    /// Sets how many connections one peer may have. The default is 8, the minimum 2: one each way. When a peer connects
    /// again, its dead connections are closed.
    #[must_use]
    pub fn connections_per_peer_max(mut self, connections: u32) -> Self {
        self.connections_per_peer_max = connections;
        self
    }

    /// Sets how many streams a connection may carry, in both directions together: from 32 to 1,024. The default is 64.
    /// A peer that opens more, or that keeps opening new ones, loses the connection. A peer can send 256 KiB per stream
    /// and up to 16 MiB more per connection before the node reads them.
    ///
    /// With the cargo feature `nat`, a node relays half as many connections, and a quarter as many for one node.
    #[must_use]
    pub fn streams_per_connection_max(mut self, streams: u32) -> Self {
        self.streams_max = streams;
        self
    }

    /// Sets how many bytes of one client may be in flight: its unanswered requests, and the answers that it has not
    /// read. The default is 16 MiB. Beyond it, the node stops reading from the client. One request always fits.
    #[must_use]
    pub fn bytes_in_flight_max(mut self, bytes: usize) -> Self {
        self.bytes_in_flight_max = bytes;
        self
    }

    /// Sets how many requests per second are accepted from one client, or from a member that was removed. The default
    /// is 100,000. After a pause, as many may arrive at the same time. Further requests wait. A request may carry many
    /// commands. Members have no such limit. A client whose requests wait gets `Event::SlowedDown`.
    #[must_use]
    pub fn requests_per_second_max(mut self, requests: u32) -> Self {
        self.requests_per_second_max = requests;
        self
    }

    /// Sets how many handshakes per second one address gets for strangers and for clients that keep reconnecting. The
    /// default is 32. Only the handshake reveals who a peer is. So beyond this rate, all connections from the address
    /// are refused before it, also those of members; this node still dials members itself.
    #[must_use]
    pub fn strangers_per_second_max(mut self, strangers: u32) -> Self {
        self.strangers_per_second_max = strangers;
        self
    }

    /// Sets how long a peer may read nothing of an answer before its connection is closed. The default is 10 s.
    #[must_use]
    pub fn slow_reader_timeout(mut self, timeout: Duration) -> Self {
        self.slow_reader_timeout = timeout;
        self
    }
}

impl NetworkLimits {
    /// Returns the payload bytes of the requests that may wait, per connection and channel. One request always fits.
    pub(crate) fn outbound_bytes_max(&self) -> usize {
        // A full queue fails a request, so the proposals of all open rounds must fit. They are a quarter of a promise.
        (2 * self.queue_bytes_max).max(self.paxos_bytes_max / 3)
    }

    pub(crate) fn window_growth_bytes(&self) -> usize {
        (self.queue_bytes_max / 2).min(WINDOW_GROWTH_BYTES_MAX)
    }
}

/// The methods of [`NetworkLimits`] for the other crates of Netabase. Users cannot name this trait.
#[doc(hidden)]
pub trait NetworkLimitsInternal: Sized {
    /// Checks that a node can work with these limits.
    ///
    /// # Errors
    /// `Error::Configuration` names the first limit that is out of range.
    fn check(&self) -> Result<(), Error>;

    /// Returns the greatest payload of a channel.
    fn payload_bytes_max(&self, channel: Channel) -> usize;

    fn with_payload_bytes_max(self, channel: Channel, bytes: usize) -> Self;

    /// Sets the bytes that may wait in each queue from and to a node.
    fn with_queue_bytes_max(self, bytes: usize) -> Self;

    /// Sets the longest pause between two attempts to connect.
    fn with_redial_max(self, redial_max: Duration) -> Self;

    /// For a client with a copy: it pings rarely, and dials less and less often while nothing needs a connection.
    fn resting(self) -> Self;
}

impl NetworkLimitsInternal for NetworkLimits {
    fn check(&self) -> Result<(), Error> {
        let at_least_one = |name, value: usize| (name, value >= 1, "at least 1".to_owned());
        let checks = [
            at_least_one("connections_max", self.connections_max as usize),
            ("connections_per_peer_max", self.connections_per_peer_max >= 2, "at least 2: one each way".to_owned()),
            (
                "streams_per_connection_max",
                (STREAMS_MIN..=STREAMS_CEILING).contains(&self.streams_max),
                format!("from {STREAMS_MIN} to {STREAMS_CEILING}"),
            ),
            at_least_one("bytes_in_flight_max", self.bytes_in_flight_max),
            at_least_one("requests_per_second_max", self.requests_per_second_max as usize),
            at_least_one("strangers_per_second_max", self.strangers_per_second_max as usize),
            ("slow_reader_timeout", self.slow_reader_timeout >= Duration::from_millis(1), "at least 1 ms".to_owned()),
        ];
        match checks.into_iter().find(|(_, fits, _)| !fits) {
            None => Ok(()),
            Some((name, _, range)) => Err(Error::Configuration {
                option: "network_limits",
                reason: format!("`{name}` is out of range: it must be {range}"),
            }),
        }
    }

    fn payload_bytes_max(&self, channel: Channel) -> usize {
        let configured = match channel {
            Channel::Paxos => self.paxos_bytes_max,
            Channel::Heartbeat => self.heartbeat_bytes_max,
            Channel::Forward => self.forward_bytes_max,
            Channel::Sync | Channel::Records => self.sync_bytes_max,
            Channel::Client => self.client_bytes_max,
        };
        configured.min(PAYLOAD_BYTES_CEILING)
    }

    fn with_payload_bytes_max(mut self, channel: Channel, bytes: usize) -> Self {
        match channel {
            Channel::Paxos => self.paxos_bytes_max = bytes,
            Channel::Heartbeat => self.heartbeat_bytes_max = bytes,
            Channel::Forward => self.forward_bytes_max = bytes,
            Channel::Sync | Channel::Records => self.sync_bytes_max = bytes,
            Channel::Client => self.client_bytes_max = bytes,
        }
        self
    }

    fn with_queue_bytes_max(self, queue_bytes_max: usize) -> Self {
        NetworkLimits { queue_bytes_max, ..self }
    }

    fn with_redial_max(self, redial_max: Duration) -> Self {
        NetworkLimits { redial_max, ..self }
    }

    fn resting(self) -> Self {
        NetworkLimits { is_resting: true, ..self }
    }
}
