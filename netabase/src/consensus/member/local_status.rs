//! The requests of the node to its consensus task, and the status that the task publishes.

use std::collections::BTreeMap;
use std::sync::Arc;

use libp2p::PeerId;
use tokio::sync::oneshot;

use crate::cluster::Stall;
use crate::consensus::id::{Epoch, Round, Voters};
use crate::consensus::message::LeaderRequest;
use crate::error::Result;

/// A request of the node to its consensus task.
#[derive(Debug)]
pub(crate) enum Control {
    /// Stop after making everything durable. The sender is dropped when that is done.
    ShutDown(#[expect(dead_code, reason = "only dropping it matters")] oneshot::Sender<()>),
    /// Pass this request to the leader. The error names the reason of a refusal.
    AskLeader { request: LeaderRequest, answer: oneshot::Sender<Result<()>> },
    /// The stored rows do not match their checksum.
    StoreDamaged,
}

/// The status that the consensus task publishes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct LocalStatus {
    /// Whether this node is the leader; and below, whether it votes.
    pub(crate) leads: bool,
    pub(crate) votes: bool,
    /// Whether a majority answers the heartbeats of this leader.
    pub(crate) has_quorum: bool,
    /// The stalls that this node has detected, or that others have reported to it.
    pub(crate) stalls: Arc<[Stall]>,
    /// Whether a campaign of this node is in flight. It may succeed although this node already follows another one.
    pub(crate) campaigns: bool,
    pub(crate) leader: Option<PeerId>,
    pub(crate) applied: Round,
    pub(crate) durable: Round,
    /// The greatest round that is said to be decided. This node lags by the difference to `applied`.
    pub(crate) known: Round,
    pub(crate) epoch: Epoch,
    pub(crate) voters: Voters,
    /// The connected nodes, each with the last applied round that it reported to this leader.
    pub(crate) peers: Arc<BTreeMap<PeerId, Option<Round>>>,
    /// The members with a copy of the data that have not exchanged greetings with this node.
    pub(crate) missing: Arc<[PeerId]>,
    /// Whether another node defines a pending version in another way. No upgrade switches meanwhile.
    pub(crate) has_other_program: bool,
    /// Whether this node is paused because its disk is full.
    pub(crate) full: bool,
    /// Whether it applies nothing, because its log or its store waits for disk space.
    pub(crate) is_stalled: bool,
    /// Whether this node is fetching a snapshot. Until that is installed, it applies nothing.
    pub(crate) fetches_snapshot: bool,
    /// The round at which the voters' records differ without a majority; `None` if they do not.
    pub(crate) differs: Option<Round>,
    /// Whether this node is replacing all its records. Until that is done, it serves no reads.
    pub(crate) rebuilding: bool,
    /// How often the Paxos instance was restarted.
    pub(crate) instance_restarts: u64,
    /// Whether a majority of the voters has entered this epoch. Only then may voters that the last seal removed stop.
    pub(crate) entered_by_majority: bool,
}

impl LocalStatus {
    /// Returns the leader, unless that is this node and no majority answers it.
    pub(crate) fn working_leader(&self) -> Option<PeerId> {
        self.leader.filter(|_| !self.leads || self.has_quorum)
    }
}
