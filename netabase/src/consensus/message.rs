//! The messages between members. Each one names the cluster, the epoch, the incarnation of the sender's data directory
//! and the start of its process.
//!
//! The network module frames and transports the encoded messages. The guard limits their content.

use std::time::Duration;

use bytes::Bytes;
use libp2p::PeerId;
use serde::{Deserialize, Serialize};

use super::checkpoint::{Checkpoint, CheckpointComparison};
use super::id::{Ballot, Round};
pub(crate) use crate::cluster::message::{
    Envelope, Greeting, HeartbeatMessage, InquiryAnswer, JoinAnswer, JoinRequest, LastSeen, Recall,
};
use crate::cluster::{Stall, StallCause};
use crate::command::{Entry, EntryId};
use crate::error::Error;
use crate::machine::SnapshotId;
use crate::schema::codec::{self, CodecError};

/// Requests to an acceptor, on channel `Paxos`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum PaxosRequest {
    /// Phase 1a.
    Prepare { round: Round, ballot: Ballot },
    /// Phase 2a.
    Propose { round: Round, ballot: Ballot, entry: Entry },
    /// The entry is chosen. A leader sends `CommitById` instead. Tests use this to commit an entry that was not proposed.
    Commit { round: Round, ballot: Ballot, entry: Entry },
    /// The entry, which was proposed to the receiver, is chosen.
    CommitById { round: Round, ballot: Ballot, id: EntryId },
}

impl Envelope<PaxosRequest> {
    /// Like `decode`, but the entry of a proposal shares the memory of the payload.
    pub(crate) fn decode_shared(payload: &Bytes) -> Result<Self, CodecError> {
        /// The first two variants of a [`PaxosRequest`], up to the body of the entry.
        #[derive(Deserialize)]
        enum Head {
            Prepare,
            Propose { round: Round, ballot: Ballot, id: EntryId, body_bytes: usize },
        }

        let mut body = &payload[..];
        match codec::decode_from(&mut body) {
            Ok(Envelope {
                cluster,
                epoch,
                incarnation,
                start,
                body: Head::Propose { round, ballot, id, body_bytes },
            }) if body_bytes == body.len() => {
                let entry = Entry { id, body: payload.slice_ref(body) };
                Ok(Envelope {
                    cluster,
                    epoch,
                    incarnation,
                    start,
                    body: PaxosRequest::Propose { round, ballot, entry },
                })
            }
            _ => Envelope::decode(payload),
        }
    }
}

/// Answers of an acceptor, on channel `Paxos`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum PaxosAnswer {
    /// Phase 1b: the entries that were accepted at or above the round of the prepare.
    Promise(Vec<Accepted>),
    /// Phase 2b.
    Accepted,
    /// The acceptor promised a greater ballot.
    Supplanted { ballot: Ballot },
    /// The round is already decided. `entry` is `None` if the acceptor no longer has it, or not durably.
    Converged { ballot: Ballot, entry: Option<Entry> },
    /// The acceptor processed the commit.
    Committed,
    /// The acceptor never accepted that entry. It will fetch the round.
    Unknown,
}

/// An accepted or chosen entry and its ballot: in the log, in a promise, or in a catch-up answer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Accepted {
    pub(crate) round: Round,
    pub(crate) ballot: Ballot,
    pub(crate) entry: Entry,
}

/// Requests between voters, on channel `Heartbeat`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum HeartbeatRequest {
    /// The heartbeat of a leader. Rounds up to `decided` are decided, and the store of every voter is durable up to
    /// `synced_by_all_round`. `comparison` is the result of comparing the voters' checkpoints. `synced_rounds` has a round on each
    /// voter's disk, in the order of the voters. The receivers record it to detect an older copy of a data directory.
    Heartbeat {
        ballot: Ballot,
        decided: Round,
        synced_by_all_round: Round,
        comparison: Option<CheckpointComparison>,
        synced_rounds: Vec<Round>,
    },
    /// A pre-vote: the sender no longer receives heartbeats and asks whether the receiver still does.
    PreVote,
    /// The leader of this ballot asks for the greatest ballot that the receiver has used, to confirm a read index.
    Confirm { ballot: Ballot },
    /// The leader of this ballot asks the receiver to campaign immediately. Rounds up to `decided` are
    /// decided.
    TransferLeadership { ballot: Ballot, decided: Round },
    /// Measures the link, and exchanges the conditions of both nodes.
    Probe(Condition),
}

/// What a node reports about itself in a probe. No safety rule depends on it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Condition {
    pub(crate) activity: Activity,
    /// Whether large messages are crossing its links to the voters.
    pub(crate) is_transferring: bool,
    /// The usual duration of its recent fsyncs, and the longest one.
    pub(crate) usual_sync: Duration,
    pub(crate) longest_sync: Duration,
    /// One bit for the position of each voter that answers its probes, and one for itself.
    pub(crate) reached_voters: u32,
    /// The stalls that it has detected itself.
    pub(crate) stalls: Vec<Stall>,
}

impl Condition {
    pub(crate) fn has_slow_store(&self) -> bool {
        self.stalls.iter().any(|stall| stall.cause == StallCause::SlowStore)
    }
}

/// The part that a node has in Paxos at the moment.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Activity {
    /// It has no vote, is stopping, or its disk is full or hangs.
    #[default]
    Passive,
    Following,
    Campaigning,
    Leading,
}

/// Answers to [`HeartbeatRequest`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum HeartbeatAnswer {
    /// The answer to a heartbeat: the greatest promised ballot (if it is greater than the leader's, the sender does not
    /// follow that leader), the progress of the sender, its checkpoints, and its clock in milliseconds since 1970.
    Heartbeat {
        promised: Ballot,
        applied: Round,
        durable: Round,
        checkpoints: Vec<Checkpoint>,
        clock_ms: u64,
    },
    /// The answer to a pre-vote: whether the sender has no leader either, and does not campaign.
    PreVote {
        agrees: bool,
        decided: Round,
    },
    /// The greatest ballot that this voter promised, accepted or campaigned with.
    Confirm {
        promised: Ballot,
    },
    /// Whether this node campaigns as the successor of the leader.
    TransferLeadership {
        agrees: bool,
    },
    Probe(Condition),
}

/// Requests to the leader, on channel `Forward`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum ForwardRequest {
    /// Encoded commands to propose.
    Commands(Vec<Bytes>),
    /// Asks for a read index: the round that a linearizable read must wait for.
    Read,
    /// The request of an operator.
    Operator(LeaderRequest),
}

/// A request that only the leader can answer, since it has the progress of all voters.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum LeaderRequest {
    /// Check whether the cluster keeps a working majority without this member.
    CheckLeave(PeerId),
    /// Begin to hand the leadership to this voter.
    MoveTo(PeerId),
}

impl LeaderRequest {
    pub(super) fn verdict(self, answer: ForwardAnswer) -> Result<(), Error> {
        let call = match self {
            LeaderRequest::CheckLeave(_) => "remove_member",
            LeaderRequest::MoveTo(_) => "move_leader",
        };
        match answer {
            ForwardAnswer::Taken => Ok(()),
            ForwardAnswer::Refused { reason } => Err(Error::InvalidCall { call, reason }),
            _ => Err(Error::NoQuorum),
        }
    }
}

/// Answers on channel `Forward`. They only say whether the leader will propose the commands. The outcomes arrive with
/// the log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum ForwardAnswer {
    Taken,
    /// The read index.
    Index(Round),
    NotLeader,
    NoQuorum,
    Overloaded,
    /// The member cannot leave or lead, for the given reason.
    Refused {
        reason: String,
    },
}

/// Catch-up requests, on channel `Sync`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum SyncRequest {
    /// Requests the chosen rows from this round on.
    Rows { from: Round, bytes_max: u64 },
    /// Requests a snapshot of a later round. Repeating the request keeps the snapshot available.
    Snapshot { above: Round },
    /// Requests a chunk of the snapshot. Each has `CHUNK_BYTES`, except for the last one.
    Chunk { id: SnapshotId, offset: u64 },
    /// The snapshot is installed and the following rows have been fetched, so the sender no longer needs it.
    Release { id: SnapshotId },
}

/// Answers on channel `Sync`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum SyncAnswer {
    /// Chosen rows from the requested round on, without a gap. `through` is the last chosen round of the answering
    /// node.
    Rows { rows: Vec<Accepted>, through: Round },
    /// The requested round is decided, but its row was pruned. The node needs a snapshot.
    Compacted { through: Round },
    /// The available snapshot.
    Snapshot(SnapshotId),
    /// The snapshot is being created, or another one is in use. Retry later.
    Preparing,
    /// The chunk, and the blake3 hash that it had when it was written.
    Chunk { bytes: Bytes, hash: [u8; 32] },
    /// There is no snapshot, or the requested one is gone.
    NoSnapshot,
    /// The proposal and the commit of the requested round are on their way from this leader.
    UnderWay,
    /// The asking peer is a removed member as of this round, and no voter needs its rows any more.
    Removed { as_of: Round },
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::consensus::id::{Epoch, Incarnation};
    use crate::network::ClusterId;

    #[test]
    fn a_proposal_shares_its_payload_and_other_requests_decode_as_usual() {
        let envelope = |body| Envelope {
            cluster: ClusterId::random(),
            epoch: Epoch(2),
            incarnation: Incarnation([3; 16]),
            start: 4,
            body,
        };
        let entry = Entry { id: EntryId::from_bytes([5; 24]), body: vec![6; 300].into() };
        let requests = [
            PaxosRequest::Prepare { round: 7, ballot: 8 },
            PaxosRequest::Propose { round: 7, ballot: 8, entry: entry.clone() },
            PaxosRequest::CommitById { round: 7, ballot: 8, id: entry.id },
        ];

        for sent in requests.map(envelope) {
            let payload = sent.encode().unwrap();
            let received = Envelope::decode_shared(&payload).unwrap();
            assert_eq!(received, sent);
            if let PaxosRequest::Propose { entry, .. } = received.body {
                assert!(payload.as_ptr_range().contains(&entry.body.as_ptr()));
            }

            assert!(Envelope::decode_shared(&payload.slice(..payload.len() - 1)).is_err());
            assert!(Envelope::decode_shared(&[&payload[..], &[0]].concat().into()).is_err());
        }
    }
}
