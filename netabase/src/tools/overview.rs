//! The members of a cluster, as they report themselves.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use libp2p::{Multiaddr, PeerId};
use serde::Serialize;

use super::survey::Survey;
use super::{Finding, Inspector, doctor};
use crate::cluster::{BackupStatus, Role};
use crate::consensus::{Addresses, member_id};
use crate::error::Result;
use crate::network::PeerConnection;
use crate::node::{PrivateNode, StoppedNode};

/// The state of a cluster. Returned by [`Inspector::overview`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Overview {
    /// The id of the cluster. `None` in a private network, which has no members either.
    pub cluster: Option<String>,
    /// The node that leads with a majority.
    pub leader: Option<PeerId>,
    /// The last round that any of the nodes has applied.
    pub round: u64,
    /// The voters and the learners.
    pub members: Vec<MemberOverview>,
    /// The faults that show without a check of the files. [`examine`](super::examine) finds all.
    pub findings: Vec<Finding>,
}

/// A node in an [`Overview`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct MemberOverview {
    /// The id of the node.
    pub peer_id: PeerId,
    /// Voter or learner.
    pub role: Role,
    /// The addresses that it has announced.
    pub addresses: Vec<Multiaddr>,
    /// Its connections to the other nodes. Empty if it does not answer, and in a directory.
    pub connections: Vec<PeerConnection>,
    /// Its measured round trips to the connected nodes.
    pub round_trips: BTreeMap<PeerId, Duration>,
    /// Its scheduled backups. `None` if it has no schedule or does not answer, and in a directory.
    pub backups: Option<BackupStatus>,
    /// `None` if it does not answer. A directory has only the state of its own node.
    pub state: Option<NodeState>,
}

/// The progress and the disk of a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct NodeState {
    /// The last round that it has applied.
    pub applied_round: u64,
    /// The number of rounds that it lacks of [`Overview::round`].
    pub lag: u64,
    /// The size of the files of its records.
    pub store_bytes: u64,
    /// The size of the file of its consensus log.
    pub log_bytes: u64,
    /// The free space on its disk, if that is known.
    pub free_bytes: Option<u64>,
}

impl Inspector {
    /// Asks every node for its state. Needs no quorum.
    ///
    /// # Cancel safety
    /// Dropping the future has no effect on the records, and frees what the call holds.
    ///
    /// # Errors
    /// [`Error::NoQuorum`](crate::Error::NoQuorum) if a client reaches no member, or the reason why this node has stopped.
    pub async fn overview(&self) -> Result<Overview> {
        if let Some(client) = self.backend.as_client() {
            Survey::of_client(&client.shared, self.connect_by).await.map(of_survey)
        } else if let Some(node) = self.backend.as_member() {
            Survey::of_node(node).await.map(of_survey)
        } else if let Some(node) = self.stopped() {
            of_stopped(&node)
        } else {
            // A private network has no members.
            let node = Arc::downcast::<PrivateNode>(self.backend.clone()).ok();
            let failure = node.and_then(|node| doctor::failed_backup(node.network.peer_id(), &node.backups.status()?));
            Ok(Overview { findings: Vec::from_iter(failure), ..Overview::default() })
        }
    }
}

fn role(is_voter: bool) -> Role {
    if is_voter { Role::Voter } else { Role::Learner }
}

fn of_survey(survey: Survey) -> Overview {
    Overview {
        cluster: Some(survey.cluster.to_string()),
        leader: survey.leader(),
        round: last_round(&survey),
        findings: doctor::of_cluster(&survey),
        members: members(survey),
    }
}

fn last_round(survey: &Survey) -> u64 {
    survey.answers().map(|(_, health)| health.applied).max().unwrap_or(0)
}

pub(super) fn members(survey: Survey) -> Vec<MemberOverview> {
    let round = last_round(&survey);
    let members = survey.nodes.into_iter().map(|node| MemberOverview {
        peer_id: node.peer,
        role: role(node.is_voter),
        addresses: node.addresses,
        connections: node.health.iter().flat_map(|health| health.connections.clone()).collect(),
        round_trips: node.health.iter().flat_map(|health| health.round_trips.clone()).collect(),
        backups: node.health.as_ref().and_then(|health| health.backups.clone()),
        state: node.health.map(|health| NodeState {
            applied_round: health.applied,
            lag: round - health.applied,
            store_bytes: health.store_bytes,
            log_bytes: health.log_bytes,
            free_bytes: health.free_bytes,
        }),
    });
    members.collect()
}

fn of_stopped(node: &StoppedNode) -> Result<Overview> {
    let (roster, round, metadata) = (node.roster()?, node.applied(), node.metadata.as_ref());
    let (store_bytes, log_bytes) = node.directory.file_bytes();
    let state =
        NodeState { applied_round: round, lag: 0, store_bytes, log_bytes, free_bytes: node.directory.free_bytes() };
    let members = Addresses::default().nodes(&roster).into_iter().map(|(peer_id, addresses)| MemberOverview {
        peer_id,
        role: role(roster.is_voter(&member_id(&peer_id))),
        addresses,
        connections: Vec::new(),
        round_trips: BTreeMap::new(),
        backups: None,
        state: metadata.is_some_and(|metadata| metadata.peer == peer_id).then(|| state.clone()),
    });
    let cluster = metadata.map(|metadata| metadata.cluster().to_string());
    Ok(Overview { cluster, leader: None, round, members: members.collect(), findings: doctor::of_stopped(node) })
}
