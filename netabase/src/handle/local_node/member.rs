//! A member of a cluster.

use std::sync::Arc;

use futures::future::BoxFuture;
use libp2p::PeerId;

use super::{ClusterMember, LocalNode, LocalRecords};
use crate::cluster::{Event, Submitter};
use crate::error::{Error, Result};
use crate::event::{EventBus, Hub};
use crate::eventual::ExchangedRecords;
use crate::handle::status::{Status, of_member};
use crate::machine::WriteRules;
#[cfg(feature = "dht")]
use crate::network::Publisher;
use crate::network::{ClusterId, Network};
use crate::node::Node;
use crate::schema::{Catalog, RecordId, RecordVtable};
use crate::storage::{RowsExt, View};
use crate::timing::Timer;

impl LocalRecords for Node {
    fn view_of(&self, vtable: &RecordVtable) -> Result<View> {
        self.view_of(vtable)
    }

    fn changes_of(&self, vtable: &RecordVtable) -> (Arc<Hub>, ClusterId) {
        self.changes_of(vtable)
    }

    fn time_read(&self) -> Option<Timer<'_>> {
        self.reads.timings().reads.start()
    }

    fn exchanged(&self) -> Result<ExchangedRecords> {
        self.eventual()?.ok_or_else(|| Error::Configuration {
            option: "schema",
            reason: "it has no record with `consistency = \"eventual\"`".into(),
        })
    }
}

impl LocalNode for Node {
    fn peer_id(&self) -> PeerId {
        self.peer_id
    }

    fn record_bytes_max(&self) -> usize {
        self.record_bytes_max
    }

    fn active(&self, record: RecordId) -> Result<Option<u8>> {
        Ok(self.view()?.versions_of(record)?.map(|(_, active)| active))
    }

    fn network(&self) -> &Network {
        &self.network
    }

    #[cfg(feature = "dht")]
    fn publisher(&self) -> Result<&Publisher> {
        self.agreed_publisher()
    }

    fn event_bus(&self) -> &EventBus<Event> {
        &self.event_bus
    }

    fn status(&self) -> Result<Status> {
        of_member(self)
    }

    fn shut_down(&self) -> BoxFuture<'_, Result<()>> {
        Box::pin(self.shut_down())
    }

    fn member(self: Arc<Self>) -> Option<Arc<dyn ClusterMember>> {
        Some(self)
    }

    fn cluster_node(self: Arc<Self>) -> Option<Arc<Node>> {
        Some(self)
    }
}

impl ClusterMember for Node {
    fn catalog(&self) -> &Catalog {
        &self.catalog
    }

    fn write_rules(&self) -> &WriteRules {
        &self.write_rules
    }

    fn submitter(&self) -> &Arc<Submitter> {
        &self.submitter
    }

    fn view(&self) -> Result<View> {
        self.view()
    }

    fn confirm_reads(&self) -> BoxFuture<'_, Result<()>> {
        Box::pin(self.confirm_reads())
    }

    fn shutting_down(&self) -> BoxFuture<'_, ()> {
        Box::pin(self.shutting_down())
    }
}
