//! A node of a private network.

use std::sync::Arc;

use futures::future::BoxFuture;
use libp2p::PeerId;

#[cfg(feature = "client")]
use super::ClusterMember;
use super::{LocalNode, LocalRecords};
use crate::cluster::Event;
use crate::error::Result;
use crate::event::{EventBus, Hub};
use crate::eventual::ExchangedRecords;
use crate::handle::status::{Status, of_private_node};
#[cfg(feature = "dht")]
use crate::network::Publisher;
use crate::network::{ClusterId, Network};
#[cfg(feature = "paxos")]
use crate::node::Node;
use crate::node::PrivateNode;
use crate::schema::{RecordId, RecordVtable};
use crate::storage::View;

impl LocalRecords for PrivateNode {
    fn view_of(&self, _: &RecordVtable) -> Result<View> {
        Ok(self.exchanged()?.records.view())
    }

    fn changes_of(&self, _: &RecordVtable) -> (Arc<Hub>, ClusterId) {
        (Arc::clone(&self.hub), self.copy)
    }

    fn exchanged(&self) -> Result<ExchangedRecords> {
        self.exchanged()
    }
}

impl LocalNode for PrivateNode {
    fn peer_id(&self) -> PeerId {
        self.peer_id
    }

    fn record_bytes_max(&self) -> usize {
        self.record_bytes_max
    }

    fn active(&self, record: RecordId) -> Result<Option<u8>> {
        Ok(self.catalog.newest().get(&record).copied())
    }

    fn network(&self) -> &Network {
        &self.network
    }

    #[cfg(feature = "dht")]
    fn publisher(&self) -> Result<&Publisher> {
        Ok(&self.publisher)
    }

    fn event_bus(&self) -> &EventBus<Event> {
        &self.event_bus
    }

    fn status(&self) -> Result<Status> {
        of_private_node(self)
    }

    fn shut_down(&self) -> BoxFuture<'_, Result<()>> {
        Box::pin(async {
            self.shut_down().await;
            Ok(())
        })
    }

    #[cfg(feature = "client")]
    fn member(self: Arc<Self>) -> Option<Arc<dyn ClusterMember>> {
        None
    }

    #[cfg(feature = "paxos")]
    fn cluster_node(self: Arc<Self>) -> Option<Arc<Node>> {
        None
    }
}
