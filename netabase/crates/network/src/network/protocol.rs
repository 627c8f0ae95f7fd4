//! All names and numbers of the wire format below the messages: protocols, channels, frame header, size limits.
//!
//! Two programs talk to each other only if they have the same [`PROTOCOL_NUMBER`]. It is a part of the name of each channel, so
//! libp2p compares it when it opens a substream, before any request is written or read.

use libp2p::StreamProtocol;

/// The number of all messages and frames. A release that changes one of them gets the next number.
pub const PROTOCOL_NUMBER: u8 = 7;

/// The names for which this program accepts substreams: first those of its channels, and then the same channels of Netabase 0.1.
/// The latter are accepted only to refuse each request with [`OTHER_PROTOCOL_REFUSAL`], which the old program shows.
pub(super) static STREAM_NAMES: [StreamProtocol; 2 * Channel::COUNT] = [
    StreamProtocol::new("/netabase/7/paxos"),
    StreamProtocol::new("/netabase/7/heartbeat"),
    StreamProtocol::new("/netabase/7/forward"),
    StreamProtocol::new("/netabase/7/sync"),
    StreamProtocol::new("/netabase/7/client"),
    StreamProtocol::new("/netabase/7/records"),
    StreamProtocol::new("/netabase/paxos/1.0.0"),
    StreamProtocol::new("/netabase/heartbeat/1.0.0"),
    StreamProtocol::new("/netabase/forward/1.0.0"),
    StreamProtocol::new("/netabase/sync/1.0.0"),
    StreamProtocol::new("/netabase/client/6.0.0"),
    StreamProtocol::new("/netabase/records/2.0.0"),
];

/// A client of Netabase 0.1 shows this text and tries again. It erases or locks its copy only for two other texts.
pub(super) const OTHER_PROTOCOL_REFUSAL: &str = "this node runs a later Netabase, which cannot talk to Netabase 0.1: build your program with the Netabase of this node";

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
    pub(crate) fn protocol(self) -> &'static StreamProtocol {
        &STREAM_NAMES[self.index()]
    }

    /// Returns the index of this channel in arrays with one element per channel.
    pub const fn index(self) -> usize {
        self as usize
    }

    /// Returns whether this channel carries commands, entries or snapshots. Only nodes may use those.
    pub(crate) const fn carries_log(self) -> bool {
        matches!(self, Channel::Paxos | Channel::Forward | Channel::Sync)
    }

    /// Returns the channel that one of the [`STREAM_NAMES`] stands for.
    pub(super) fn of_protocol(protocol: &StreamProtocol) -> Option<Channel> {
        let index = STREAM_NAMES.iter().position(|name| name == protocol)?;
        Some(Channel::ALL[index % Channel::COUNT])
    }
}

/// The protocol version that a node of the DHT announces to its peers through identify.
#[cfg(feature = "dht")]
pub const IDENTIFY_PROTOCOL: &str = "/netabase/id/1.0.0";

/// The distributed hash table. It has its own name, so that its nodes never talk to those of other programs.
#[cfg(feature = "dht")]
pub const DHT_PROTOCOL: StreamProtocol = StreamProtocol::new("/netabase/kad/1");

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
/// Only on the channels of the log (`compression.rs`).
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_name_of_each_channel_has_the_protocol_number() {
        for channel in Channel::ALL {
            let name = format!("/netabase/{PROTOCOL_NUMBER}/{channel:?}").to_lowercase();
            assert_eq!(channel.protocol().as_ref(), name);
        }
    }
}
