//! A node of a private network in this process.

use std::sync::Arc;

use futures::future::BoxFuture;

use super::{Backend, RecordSource, Running};
use crate::cluster::Event;
use crate::error::Result;
use crate::event::EventBus;
use crate::eventual::ExchangedRecords;
use crate::handle::{Origin, Status, status};
use crate::memory::Memory;
use crate::network::Network;
use crate::node::PrivateNode;
use crate::schema::{RecordId, RecordVtable};

impl From<Arc<PrivateNode>> for Origin {
    fn from(node: Arc<PrivateNode>) -> Self {
        Origin::new(node)
    }
}

#[cfg(feature = "paxos")]
impl Origin {
    pub(crate) fn as_private_node(&self) -> Option<&PrivateNode> {
        let backend: &dyn Backend = &*self.running;
        backend.downcast()
    }
}

impl Backend for PrivateNode {
    fn records(&self, _: &RecordVtable) -> &dyn RecordSource {
        &*self.eventual
    }

    fn active(&self, record: RecordId) -> Result<Option<u8>> {
        Ok(self.catalog.newest().get(&record).copied())
    }

    fn running(self: Arc<Self>, _: &'static str) -> Result<Origin> {
        Ok(Origin::new(self))
    }
}

impl Running for PrivateNode {
    fn network(&self) -> Network {
        self.network.clone()
    }

    fn memory(&self) -> &Memory {
        &self.memory
    }

    fn event_bus(&self) -> &EventBus<Event> {
        &self.event_bus
    }

    fn record_bytes_max(&self) -> usize {
        self.record_bytes_max
    }

    fn exchanged(&self, _: &'static str) -> Result<ExchangedRecords> {
        self.eventual.exchanged()
    }

    fn status(&self) -> BoxFuture<'_, Result<Status>> {
        Box::pin(async { status::private_network::status(self) })
    }

    fn shut_down(&self) -> BoxFuture<'_, Result<()>> {
        Box::pin(async { PrivateNode::shut_down(self).await })
    }

    #[cfg(feature = "dht")]
    fn publisher(&self) -> Result<&crate::network::Publisher> {
        Ok(&self.publisher)
    }
}
