//! The status of a node of a private network.

use super::{PeerStatus, RecordStatus, Status, known};
use crate::cluster::Role;
use crate::error::Result;
use crate::eventual::ExchangedRecords;
use crate::level::Level;
use crate::network::Network;
use crate::node::PrivateNode;

/// Returns the nodes with which this one exchanges eventually consistent records.
pub(super) fn peers(exchanged: &ExchangedRecords, network: &Network) -> Result<Vec<PeerStatus>> {
    let missing_writes = exchanged.missing_writes(network)?.into_iter();
    let status = |(peer_id, missing_writes)| PeerStatus {
        peer_id,
        connected: network.is_connected(peer_id),
        missing_writes,
        protocol_level: network.level_with(peer_id).map(Level::number),
    };
    Ok(missing_writes.map(status).collect())
}

/// Returns the status of a node without a cluster.
pub(in crate::handle) fn of_private_node(node: &PrivateNode) -> Result<Status> {
    let exchanged = node.exchanged()?;
    let records = &exchanged.records;
    let view = records.view();
    let record_status = |(_, name, newest)| RecordStatus {
        name,
        newest,
        active: Some(newest),
        oldest: Some(newest),
        missing: Vec::new(),
        stuck: None,
    };
    Ok(Status {
        peer_id: node.peer_id,
        cluster: node.network_id.to_string(),
        role: Role::Learner,
        failure: None,
        leader: None,
        members: Vec::new(),
        epoch: 0,
        protocol_level: Level::of_program().number(),
        listen_addresses: node.network.listen_addresses(),
        dht_addresses: node.network.dht_addresses(),
        dht_nodes: node.network.dht_nodes(),
        published: false,
        applied_round: view.applied(),
        lag: None,
        durable_round: records.durable_view().applied(),
        refused: node.network.refusals().all(),
        paxos_restarts: 0,
        #[allow(deprecated)]
        keeper_restarts: 0,
        #[cfg(feature = "paxos")]
        recovery: None,
        differs: None,
        peers: peers(&exchanged, &node.network)?,
        sync_progress: exchanged.progress(),
        unread_records: records.unread()?,
        records: known(&node.catalog).map(record_status).collect(),
    })
}
