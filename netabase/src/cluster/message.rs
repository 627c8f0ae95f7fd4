//! The messages with which two peers find out whether they belong together: those of members, and those with which a node or a
//! client joins. `consensus::message` has the others.

use bytes::Bytes;
use libp2p::PeerId;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::genesis::Admission;
use super::id::{Ballot, Epoch, Incarnation, Round};
use crate::machine::Consistencies;
use crate::network::ClusterId;
use crate::schema::Summary;
use crate::schema::codec::{self, CodecError};

/// A message with its cluster and epoch, and with the incarnation and process of the sender.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Envelope<T> {
    pub(crate) cluster: ClusterId,
    pub(crate) epoch: Epoch,
    pub(crate) incarnation: Incarnation,
    pub(crate) start: u64,
    pub(crate) body: T,
}

impl<T: Serialize> Envelope<T> {
    pub(crate) fn encode(&self) -> Result<Bytes, CodecError> {
        codec::encode(self).map(Bytes::from)
    }
}

impl<T: DeserializeOwned> Envelope<T> {
    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, CodecError> {
        codec::decode(bytes)
    }
}

/// The greeting, sent once per connection on channel `Heartbeat`. It is not in an [`Envelope`], because it decides
/// whether the two nodes belong together. It contains no peer id and no signature: the connection has already proved
/// who both peers are, so copying another node's greeting gains nothing.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Greeting {
    pub(crate) cluster: ClusterId,
    pub(crate) epoch: Epoch,
    pub(crate) incarnation: Incarnation,
    /// The random number that identifies the sender's process.
    pub(crate) start: u64,
    /// A summary of the sender's record types.
    pub(crate) schema: Summary,
    /// Which of them are eventually consistent. If that differed, each node would write records that the other one never shows.
    pub(crate) is_eventual: Consistencies,
    /// The sender's size limit for records, which must be the same on all members.
    pub(crate) record_bytes_max: u64,
    /// The greatest ballot under which the sender counted a vote of the receiver (D14).
    pub(crate) counted: Ballot,
    /// The incarnation with which the receiver votes, according to the sender (D14).
    pub(crate) remembered: Option<Incarnation>,
    /// The progress of the receiver when the sender last received it.
    pub(crate) seen: Option<LastSeen>,
    pub(crate) applied: Round,
    /// Whether the cluster has rules for clients. A node that lags or joins must not wait for the round that stores this.
    pub(crate) has_rules: bool,
}

/// The last known progress of a peer. If its directory turns out to be older, it is an old copy (D9).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct LastSeen {
    /// The incarnation of the peer's directory.
    pub(crate) incarnation: Incarnation,
    /// The number that the peer's process drew at its start.
    pub(crate) start: u64,
    /// The last round that the peer's store had synced.
    pub(crate) durable: Round,
}

/// Any message on channel `Heartbeat`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum HeartbeatMessage<T> {
    Greeting(Box<Greeting>),
    InEpoch(Envelope<T>),
    /// From the holder of an invite. The connection has proved that it holds the secret.
    JoinRequest(Box<JoinRequest>),
    JoinAnswer(Box<JoinAnswer>),
    /// From a node whose data directory belongs to no cluster.
    Inquiry(Box<Inquiry>),
    InquiryAnswer(Box<InquiryAnswer>),
    /// From a member, to a node that does not answer as a member.
    Recall(Box<Recall>),
    Recalled,
}

/// A node whose data directory belongs to no cluster asks whether it is a member of the receiver's cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Inquiry {
    /// The incarnation with which the sender would found a cluster.
    pub(crate) incarnation: Incarnation,
    /// The founders of that cluster in order, including the sender. Empty if the sender would not found one.
    pub(crate) founders: Vec<PeerId>,
    pub(crate) schema: Summary,
    pub(crate) record_bytes_max: u64,
}

/// The answer to an [`Inquiry`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum InquiryAnswer {
    /// The sender of the inquiry is a member of this cluster.
    Member {
        admission: Admission,
        /// Whether the answering node votes.
        votes: bool,
    },
    /// The answering node belongs to no cluster either.
    New(Inquiry),
    /// The sender of the inquiry is not a member of the answering node's cluster.
    Unknown { cluster: ClusterId },
    /// The sender of the inquiry was removed from this cluster.
    Removed { cluster: ClusterId },
    /// The sender of the inquiry will be a member once the cluster has agreed on it.
    Later,
}

/// A member tells a node that it belongs to its cluster. Only a member can open the connection for this (see
/// `node::recall`).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Recall {
    pub(crate) admission: Admission,
    /// The incarnation with which the node was a member. The node can verify that it was its own.
    pub(crate) incarnation: Incarnation,
    /// Whether the cluster has a leader and therefore accepts writes.
    pub(crate) is_led: bool,
}

/// The holder of an invite asks to be admitted. It may send no other message.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct JoinRequest {
    pub(crate) cluster: ClusterId,
    /// The peer id of the new member, which has its own key.
    pub(crate) member: Vec<u8>,
    pub(crate) schema: Summary,
    /// The record size limit of the new member. `None` for a client, which has no such limit.
    pub(crate) record_bytes_max: Option<u64>,
}

/// The answer to a [`JoinRequest`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum JoinAnswer {
    Admitted(Admission),
    /// The invite is not valid, for the given reason.
    Invalid(String),
    SchemaMismatch {
        ours: String,
        theirs: String,
    },
    /// Not now: there is no quorum, or the member is too busy.
    Later,
}
