//! All names and numbers of the wire format below the messages: protocols, channels, frame header, size limits.
//!
//! A node can only talk to nodes with the same values, so they never change: a new message gets a protocol level (`level`).

use libp2p::StreamProtocol;

/// The multiplexer of all connections except those over QUIC.
pub(crate) const YAMUX_PROTOCOL: &str = "/yamux/1.0.0";

/// A kind of traffic. Each channel has its own protocol name and, per connection and direction, its own long-lived
/// substream, so the traffic of one channel never waits for that of another.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Channel {
    /// Prepares, proposals and commits.
    Paxos,
    /// The leader's heartbeats and the confirms of linearizable reads. They are small and never wait for other traffic.
    Heartbeat,
    /// Commands that a follower forwards to the leader, and its requests for a read index.
    Forward,
    /// Log ranges and snapshots.
    Sync,
    /// Requests of clients, which hold no data, to a member.
    Client,
    /// Eventually consistent records.
    Records,
}

impl Channel {
    pub(crate) const COUNT: usize = 6;
    pub const ALL: [Channel; Channel::COUNT] =
        [Channel::Paxos, Channel::Heartbeat, Channel::Forward, Channel::Sync, Channel::Client, Channel::Records];

    /// Returns the protocol name that is negotiated for substreams of this channel.
    pub(crate) const fn protocol(self) -> StreamProtocol {
        StreamProtocol::new(match self {
            Channel::Paxos => "/netabase/paxos/1.0.0",
            Channel::Heartbeat => "/netabase/heartbeat/1.0.0",
            Channel::Forward => "/netabase/forward/1.0.0",
            Channel::Sync => "/netabase/sync/1.0.0",
            Channel::Client => "/netabase/client/6.0.0",
            Channel::Records => "/netabase/records/2.0.0",
        })
    }

    /// Returns the index of this channel in arrays with one element per channel.
    pub const fn index(self) -> usize {
        self as usize
    }

    /// Returns whether this channel carries commands, entries or snapshots. Only nodes may use those.
    pub(crate) const fn carries_log(self) -> bool {
        matches!(self, Channel::Paxos | Channel::Forward | Channel::Sync)
    }

    pub(crate) fn of_protocol(protocol: &StreamProtocol) -> Option<Channel> {
        Channel::ALL.into_iter().find(|channel| channel.protocol() == *protocol)
    }
}

/// The protocol version that a node of the DHT announces to its peers through identify.
#[cfg(feature = "dht")]
pub const IDENTIFY_PROTOCOL: &str = "/netabase/id/1.0.0";

/// The distributed hash table. It has its own name, so that its nodes never talk to those of other programs.
#[cfg(feature = "dht")]
pub const DHT_PROTOCOL: StreamProtocol = StreamProtocol::new("/netabase/kad/1");
/// The addresses of the main network, which two members exchange over the connections of the DHT.
#[cfg(feature = "dht")]
pub(super) const CONTACT_PROTOCOL: StreamProtocol = StreamProtocol::new("/netabase/contact/1");

/// The message of a relay to the nodes that are connected to it.
#[cfg(feature = "nat")]
pub(super) const RELAY_INFO_PROTOCOL: StreamProtocol = StreamProtocol::new("/netabase/relay-info/1");

/// A frame: length of the rest (u32), correlation id (u64), kind (u8), payload; big-endian.
pub(crate) const LENGTH_BYTES: usize = 4;
pub(crate) const ID_BYTES: usize = 8;
pub(crate) const KIND_BYTES: usize = 1;
pub(crate) const HEADER_BYTES: usize = LENGTH_BYTES + ID_BYTES + KIND_BYTES;
/// The bytes that the length field counts in addition to the payload.
pub(crate) const COUNTED_BYTES: usize = ID_BYTES + KIND_BYTES;

pub(crate) const KIND_REQUEST: u8 = 1;
pub(crate) const KIND_RESPONSE: u8 = 2;
pub(crate) const KIND_REFUSED: u8 = 3;
/// From protocol level 5 on, and only on the channels of the log (`compression.rs`).
pub(crate) const KIND_NARROW_REQUEST: u8 = 4;
pub(crate) const KIND_COMPRESSED_REQUEST: u8 = 5;
pub(crate) const KIND_COMPRESSED_RESPONSE: u8 = 6;

/// An empty response with this id is a receipt (`transfer.rs`). Requests are numbered from 1.
pub(crate) const RECEIPT_ID: u64 = 0;

/// The greatest length of the reason in a refusal; longer reasons are truncated.
pub(crate) const REFUSAL_BYTES_MAX: usize = 1024;

/// No payload limit can exceed this, whatever is configured: the length field is a u32.
pub(crate) const PAYLOAD_BYTES_CEILING: usize = 1 << 30;

/// One value per channel.
pub(super) type PerChannel<T> = [T; Channel::COUNT];
