//! The reasons why a running node does not take part in writes.

use std::fmt;

use libp2p::PeerId;
use serde::{Deserialize, Serialize};

/// A node that runs, but has made no progress for some seconds. Listed in [`Status::stalls`](crate::Status::stalls).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Stall {
    /// The affected node.
    pub node: PeerId,
    /// What is stuck there.
    pub cause: StallCause,
}

/// The cause of a [`Stall`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum StallCause {
    /// An fsync of its log does not return, so it does not vote.
    HungDisk,
    /// No majority of the voters answers it.
    NoMajority,
    /// A majority answers it, but it has no leader.
    NoLeader,
    /// It leads, and a round does not close. All later writes wait for that round.
    OpenRound {
        /// The number of that round.
        round: u64,
    },
    /// It needs a snapshot to catch up, and its disk has no room for that. A start that waits for the snapshot fails with
    /// `Error::Storage`.
    NoRoom {
        /// How much free space the disk must have.
        needed_bytes: u64,
    },
    /// It lacks decided rounds, and applies none.
    NotCatchingUp,
    /// It answers the leader, but its votes do not arrive, or it lags too far to vote.
    NoVotes,
    /// Its write buffer is full, and a flush of its store takes long. Writes that need this node wait for that flush, for up to ten
    /// minutes. A leader hands over if the stores of a majority keep up.
    SlowStore,
    /// Another node in its list of founders runs as another cluster, and its own cluster lacks a majority of that list. So it refuses
    /// agreed writes.
    OtherCluster,
}

impl StallCause {
    /// The remedy for [`StallCause::OtherCluster`].
    #[cfg(feature = "paxos")]
    pub(crate) const ONE_CLUSTER: &str = "Restore a backup on only one founder. Stop the others, move their directories away, and start \
        them again: they then copy its records.";

    /// Returns its name in JSON and in the metrics, such as `hung_disk`.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            StallCause::HungDisk => "hung_disk",
            StallCause::NoMajority => "no_majority",
            StallCause::NoLeader => "no_leader",
            StallCause::OpenRound { .. } => "open_round",
            StallCause::NoRoom { .. } => "no_room",
            StallCause::NotCatchingUp => "not_catching_up",
            StallCause::NoVotes => "no_votes",
            StallCause::SlowStore => "slow_store",
            StallCause::OtherCluster => "other_cluster",
        }
    }
}

impl fmt::Display for Stall {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "node {} {}", self.node, self.cause)
    }
}

/// Completes a sentence that begins with the node.
impl fmt::Display for StallCause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            StallCause::HungDisk => f.write_str("answers, but an fsync of its log hangs"),
            StallCause::NoMajority => f.write_str("gets no answers from a majority of the voters"),
            StallCause::NoLeader => f.write_str("reaches a majority of the voters, but no leader"),
            StallCause::OpenRound { round } => write!(f, "leads, but round {round} does not close"),
            StallCause::NoRoom { needed_bytes } => {
                write!(f, "needs {} MiB of free disk space to catch up from a snapshot", needed_bytes.div_ceil(1 << 20))
            }
            StallCause::NotCatchingUp => f.write_str("answers, but does not catch up"),
            StallCause::NoVotes => f.write_str("answers, but does not vote"),
            StallCause::SlowStore => f.write_str("holds writes back until a long flush of its store has ended"),
            StallCause::OtherCluster => f.write_str("refuses writes, since another founder runs as another cluster"),
        }
    }
}
