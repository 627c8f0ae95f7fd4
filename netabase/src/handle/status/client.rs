//! The status of a client.

use libp2p::PeerId;

use super::{MemberStatus, RecordStatus, Status, known, with_roles};
use crate::client::Shared;
use crate::cluster::Role;
use crate::cluster::client_message::Permission;
use crate::error::Result;
use crate::level::Level;
use crate::schema::RecordId;

/// Returns the status that the member reports about itself and the cluster.
pub(in crate::handle) async fn status(client: &Shared) -> Result<Status> {
    let welcome = client.greet().await?;
    let nodes: Vec<PeerId> = welcome.members.iter().map(|(peer, _)| *peer).collect();
    let member = |(peer_id, role)| MemberStatus {
        peer_id,
        role,
        connected: client.network().is_connected(peer_id),
        round_trip: client.network().round_trip(peer_id),
        applied_round: None,
    };
    let role = match welcome.permission {
        Permission::Write => Role::Client,
        Permission::Admin => Role::Admin,
        Permission::Read => Role::Reader,
    };
    let level = welcome.active.get(&RecordId::LEVEL).copied().unwrap_or(Level::FIRST.number());
    Ok(Status {
        leader: welcome.leader,
        members: with_roles(&welcome.voters, &nodes).into_iter().map(member).collect(),
        connections: client.network().connections(),
        epoch: welcome.epoch,
        applied_round: welcome.applied,
        lag: welcome.leader.map(|_| welcome.known.saturating_sub(welcome.applied)),
        durable_round: welcome.durable,
        sync_progress: client.copy().and_then(|copy| copy.exchanged().ok()?.progress()),
        records: known(client.catalog())
            .map(|(record, name, newest)| RecordStatus {
                name,
                newest,
                active: welcome.active.get(&record).copied(),
                oldest: None,
                missing: Vec::new(),
                stuck: None,
            })
            .collect(),
        ..Status::empty(client.network().peer_id(), client.target().cluster, role, level, &client.submitter().memory)
    })
}
