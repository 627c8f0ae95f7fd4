//! The status of a node of a private network.

use super::{PeerStatus, RecordStatus, Status, known};
use crate::cluster::Role;
use crate::error::Result;
use crate::eventual::ExchangedRecords;
use crate::level::Level;
use crate::memory::Memory;
use crate::network::{ClusterId, Network};
use crate::node::PrivateNode;

/// Returns the nodes with which this one exchanges eventually consistent records.
fn peers(exchanged: &ExchangedRecords, network: &Network) -> Result<Vec<PeerStatus>> {
    let missing_writes = exchanged.missing_writes(network)?.into_iter();
    let status = |(peer_id, missing_writes)| PeerStatus {
        peer_id,
        connected: network.is_connected(peer_id),
        round_trip: network.round_trip(peer_id),
        missing_writes,
    };
    Ok(missing_writes.map(status).collect())
}

/// Returns the status of a node without a cluster.
pub(in crate::handle) fn status(node: &PrivateNode) -> Result<Status> {
    let exchanged = node.eventual.exchanged()?;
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
        damage: node.damage.to_vec(),
        #[cfg(feature = "paxos")]
        backups: node.backups.status(),
        applied_round: view.applied(),
        durable_round: records.durable_view().applied(),
        records: known(&node.catalog).map(record_status).collect(),
        ..of_node(&node.network, node.network_id, Role::Learner, Level::NEWEST, Some(&exchanged), &node.memory)?
    })
}

/// Returns the values that all nodes have: those of the network and of the eventually consistent records.
pub(super) fn of_node(
    network: &Network,
    cluster: ClusterId,
    role: Role,
    level: Level,
    eventual: Option<&ExchangedRecords>,
    memory: &Memory,
) -> Result<Status> {
    Ok(Status {
        listen_addresses: network.listen_addresses(),
        connections: network.connections(),
        dht_addresses: network.dht_addresses(),
        dht_nodes: network.dht_nodes(),
        refused: network.refusals().all(),
        peers: eventual.map(|exchanged| peers(exchanged, network)).transpose()?.unwrap_or_default(),
        sync_progress: eventual.and_then(ExchangedRecords::progress),
        unread_records: eventual.map_or(Ok(0), |exchanged| exchanged.records.unread())?,
        ..Status::empty(network.peer_id(), cluster, role, level.number(), memory)
    })
}
