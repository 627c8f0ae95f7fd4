//! The node in this process, as a handle uses it: a member of a cluster, or a node of a private network. A client can have the
//! records alone.

use std::fmt::Debug;
use std::sync::Arc;

use futures::future::BoxFuture;
use libp2p::PeerId;

use super::status::Status;
use crate::cluster::Event;
use crate::error::Result;
use crate::event::{EventBus, Hub};
use crate::eventual::{EventualRecords, ExchangedRecords};
#[cfg(feature = "dht")]
use crate::network::Publisher;
use crate::network::{ClusterId, Network};
#[cfg(feature = "paxos")]
use crate::node::Node;
use crate::schema::{RecordId, RecordVtable};
use crate::storage::View;
use crate::timing::Timer;

#[cfg(feature = "client")]
mod client_copy;
#[cfg(feature = "client")]
mod cluster_member;
#[cfg(feature = "paxos")]
mod member;
#[cfg(feature = "native")]
mod private_node;

#[cfg(feature = "client")]
pub(super) use self::cluster_member::ClusterMember;

/// Records that are in this process.
pub(crate) trait LocalRecords: Debug + Send + Sync {
    /// Returns the newest view of the records of this type.
    fn view_of(&self, vtable: &RecordVtable) -> Result<View>;
    /// Returns the hub that delivers the changes of the records of this type, and the id of the log that numbers them.
    fn changes_of(&self, vtable: &RecordVtable) -> (Arc<Hub>, ClusterId);
    /// Returns the eventually consistent records, and their exchange with other nodes.
    fn exchanged(&self) -> Result<ExchangedRecords>;

    /// Measures a read until the result is dropped.
    fn time_read(&self) -> Option<Timer<'_>> {
        None
    }

    fn eventual(&self) -> Result<EventualRecords> {
        Ok(self.exchanged()?.records)
    }
}

pub(crate) trait LocalNode: LocalRecords {
    fn peer_id(&self) -> PeerId;
    fn record_bytes_max(&self) -> usize;
    /// Returns the version in which records of this type are written. `None` if they cannot be written yet.
    fn active(&self, record: RecordId) -> Result<Option<u8>>;
    fn network(&self) -> &Network;
    /// Returns the key pair with which all members of the network sign what they publish. Fails with
    /// `NoQuorum` while the members have yet to agree on it.
    #[cfg(feature = "dht")]
    fn publisher(&self) -> Result<&Publisher>;
    fn event_bus(&self) -> &EventBus<Event>;
    fn status(&self) -> Result<Status>;
    fn shut_down(&self) -> BoxFuture<'_, Result<()>>;
    /// Returns the node if it is a member of a cluster.
    #[cfg(feature = "client")]
    fn member(self: Arc<Self>) -> Option<Arc<dyn ClusterMember>>;
    /// The same, for the calls that manage the cluster.
    #[cfg(feature = "paxos")]
    fn cluster_node(self: Arc<Self>) -> Option<Arc<Node>>;
}
