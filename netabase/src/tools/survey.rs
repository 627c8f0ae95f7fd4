//! Asks all nodes of a cluster for their health, at the same time. Needs no quorum.

use std::time::Duration;

use futures::future::try_join_all;
use libp2p::{Multiaddr, PeerId};

use crate::client::{Shared, ask_health};
use crate::client_server::ManagedNode as _;
use crate::clock;
use crate::cluster::tool_message::Health;
use crate::error::{Error, Result};
use crate::network::{ClusterId, Network, PeerConnection};
use crate::node::Node;
use crate::tasks::time::{self, Instant};

/// How long a new client waits for its connections to all nodes.
pub(super) const CONNECT_WAIT: Duration = Duration::from_secs(3);

pub(super) struct Survey {
    pub(super) cluster: ClusterId,
    /// The voters first, and sorted by id.
    pub(super) nodes: Vec<SurveyedNode>,
    /// The connections of the node or client that has asked.
    pub(super) connections: Vec<PeerConnection>,
}

pub(super) struct SurveyedNode {
    pub(super) peer: PeerId,
    pub(super) is_voter: bool,
    pub(super) addresses: Vec<Multiaddr>,
    /// `None` if the node does not answer.
    pub(super) health: Option<Health>,
    /// How far its clock is ahead of that of this machine.
    pub(super) clock_offset_ms: i128,
}

impl Survey {
    pub(super) async fn of_client(client: &Shared, connect_by: Instant) -> Result<Self> {
        let welcome = client.greet().await?;
        let nodes = ask_all(&client.network(), welcome.members, &welcome.voters, connect_by).await?;
        Ok(Survey { cluster: client.target().cluster, nodes, connections: client.network().connections() })
    }

    pub(super) async fn of_node(node: &Node) -> Result<Self> {
        node.failure().map_or(Ok(()), Err)?;
        let voters: Vec<PeerId> = node.local_status().voters.iter().copied().collect();
        let mut nodes = ask_all(node.network(), node.membership().member_addresses()?, &voters, time::now()).await?;
        if let Some(this_node) = nodes.iter_mut().find(|other| other.peer == node.peer_id()) {
            this_node.health = Some(node.health()?);
        }
        Ok(Survey { cluster: node.cluster(), nodes, connections: node.network().connections() })
    }

    pub(super) fn answers(&self) -> impl Iterator<Item = (&SurveyedNode, &Health)> {
        self.nodes.iter().filter_map(|node| Some((node, node.health.as_ref()?)))
    }

    pub(super) fn leader(&self) -> Option<PeerId> {
        self.answers().find(|(_, health)| health.leads).map(|(node, _)| node.peer)
    }

    /// Returns the node with the newest records; `avoid` only if no other one answers.
    pub(super) fn best_member(&self, avoid: Option<PeerId>) -> Result<PeerId> {
        let best = self.answers().max_by_key(|(node, health)| (Some(node.peer) != avoid, health.applied, health.leads));
        best.map(|(node, _)| node.peer).ok_or(Error::NoQuorum)
    }
}

#[expect(clippy::disallowed_methods, reason = "compares the clock of a node with its own")]
async fn ask_all(
    network: &Network,
    mut nodes: Vec<(PeerId, Vec<Multiaddr>)>,
    voters: &[PeerId],
    connect_by: Instant,
) -> Result<Vec<SurveyedNode>> {
    nodes.sort_unstable_by_key(|(peer, _)| (!voters.contains(peer), *peer));
    let ask = |(peer, addresses)| async move {
        let answer = ask_health(network, peer, connect_by).await?;
        let clock_offset_ms = answer.as_ref().map_or(0, |(health, round_trip)| {
            i128::from(health.clock_ms) + (round_trip.as_millis() / 2) as i128 - i128::from(clock::now_ms())
        });
        Ok(SurveyedNode {
            peer,
            is_voter: voters.contains(&peer),
            addresses,
            health: answer.map(|(health, _)| health),
            clock_offset_ms,
        })
    };
    try_join_all(nodes.into_iter().map(ask)).await
}
