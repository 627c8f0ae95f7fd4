//! The status of a client.

use libp2p::PeerId;

use super::{MemberStatus, RecordStatus, Status, known, with_roles};
use crate::client::Shared;
use crate::cluster::Role;
use crate::cluster::client_message::Permission;
use crate::error::Result;
use crate::level::Level;
use crate::network::Refused;
use crate::schema::RecordId;

/// Returns the status that the member reports about itself and the cluster.
pub(in crate::handle) async fn of_client(client: &Shared) -> Result<Status> {
    let welcome = client.greet().await?;
    let nodes: Vec<PeerId> = welcome.members.iter().map(|(peer, _)| *peer).collect();
    let member = |(peer_id, role)| MemberStatus {
        peer_id,
        role,
        connected: client.is_connected(peer_id),
        applied_round: None,
        protocol_level: None,
    };
    Ok(Status {
        peer_id: client.peer_id,
        cluster: client.target.cluster.to_string(),
        role: match welcome.permission {
            Permission::Write => Role::Client,
            Permission::Admin => Role::Admin,
            Permission::Read => Role::Reader,
        },
        failure: None,
        leader: welcome.leader,
        members: with_roles(&welcome.voters, &nodes).into_iter().map(member).collect(),
        epoch: welcome.epoch,
        protocol_level: welcome.active.get(&RecordId::LEVEL).copied().unwrap_or(Level::FIRST.number()),
        listen_addresses: Vec::new(),
        dht_addresses: Vec::new(),
        dht_nodes: 0,
        published: false,
        applied_round: welcome.applied,
        lag: welcome.leader.map(|_| welcome.known.saturating_sub(welcome.applied)),
        durable_round: welcome.durable,
        refused: Refused::default(),
        paxos_restarts: 0,
        #[allow(deprecated)]
        keeper_restarts: 0,
        #[cfg(feature = "paxos")]
        recovery: None,
        differs: None,
        peers: Vec::new(),
        unread_records: 0,
        sync_progress: client.copy.get().and_then(|copy| copy.exchanged().ok()?.progress()),
        records: known(&client.catalog)
            .map(|(record, name, newest)| RecordStatus {
                name,
                newest,
                active: welcome.active.get(&record).copied(),
                oldest: None,
                missing: Vec::new(),
                stuck: None,
            })
            .collect(),
    })
}
