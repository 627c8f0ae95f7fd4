//! A member of a cluster in this process.

mod confirmed;
mod snapshot;

use std::sync::{Arc, Mutex};

use futures::future::BoxFuture;
use tokio::sync::watch;

use self::confirmed::ConfirmedRecords;
use self::snapshot::LocalSnapshot;
use super::cluster::InCluster;
use super::local::LocalRecords;
use super::{Backend, RecordSource, Running};
use crate::client::EarlierRuns;
use crate::cluster::{Event, MarkedRemoval, Roots, Submitter};
use crate::command::{Call, RequestId, RequestOwner};
use crate::error::{Error, HandleKind, Result};
use crate::event::{EventBus, Hub};
use crate::eventual::ExchangedRecords;
use crate::handle::create::NumberPool;
use crate::handle::transaction::{Queues, Snapshot};
use crate::handle::{Origin, Status, status};
use crate::machine::{Recorded, recorded};
use crate::memory::Memory;
use crate::network::{ClusterId, Network};
use crate::node::Node;
use crate::rights::Access;
use crate::schema::{Catalog, RecordId, RecordVtable};
use crate::storage::{RowsExt, Ticket, View};
use crate::tasks;
use crate::timing::Timer;

#[derive(Clone, Debug)]
struct MemberBackend {
    node: Arc<Node>,
    records: NodeRecords,
    confirmed: ConfirmedRecords,
    queues: Arc<Queues>,
    number_pool: Arc<NumberPool>,
}

/// The records as the node has them now.
#[derive(Clone, Debug)]
struct NodeRecords {
    node: Arc<Node>,
    /// Whether the caller accepts records of any age.
    is_stale: bool,
}

impl From<Arc<Node>> for Origin {
    fn from(node: Arc<Node>) -> Self {
        let records = NodeRecords { node: Arc::clone(&node), is_stale: false };
        Origin::new(Arc::new(MemberBackend {
            node,
            confirmed: ConfirmedRecords(records.clone()),
            records,
            queues: Arc::default(),
            number_pool: Arc::default(),
        }))
    }
}

impl dyn Backend {
    pub(crate) fn as_member(&self) -> Option<&Arc<Node>> {
        self.downcast::<MemberBackend>().map(|member| &member.node)
    }
}

impl Origin {
    /// Returns the node if it is a member of a cluster, which `call` needs.
    pub(crate) fn node(&self, call: &'static str) -> Result<Arc<Node>> {
        self.backend().as_member().cloned().ok_or_else(|| HandleKind::NodeOfCluster.needed_by(call))
    }
}

impl LocalRecords for NodeRecords {
    fn view_of(&self, vtable: &RecordVtable) -> Result<View> {
        self.node.view_of(vtable)
    }

    fn changes_of(&self, vtable: &RecordVtable) -> Result<(Arc<Hub>, ClusterId)> {
        Ok(self.node.changes_of(vtable))
    }

    fn read_timer(&self) -> Option<Timer<'_>> {
        self.node.reads().timings().reads.start()
    }

    fn outages_of(&self, vtable: &RecordVtable) -> Option<watch::Receiver<bool>> {
        if vtable.eventual || self.is_stale { None } else { Some(self.node.reads().freshness().outages()) }
    }
}

impl Backend for MemberBackend {
    fn records(&self, vtable: &RecordVtable) -> &dyn RecordSource {
        if vtable.eventual || self.records.is_stale || self.node.reads().freshness().is_fresh() {
            &self.records
        } else {
            &self.confirmed
        }
    }

    fn stale(&self) -> Option<Origin> {
        let records = NodeRecords { is_stale: true, ..self.records.clone() };
        Some(Origin::new(Arc::new(MemberBackend { records, ..self.clone() })))
    }

    fn active(&self, record: RecordId) -> Result<Option<u8>> {
        Ok(self.node.view()?.versions_of(record)?.map(|(_, active)| active))
    }

    fn running(self: Arc<Self>, _: &'static str) -> Result<Origin> {
        Ok(Origin::new(self))
    }
}

impl Running for MemberBackend {
    fn network(&self) -> Network {
        self.node.network().clone()
    }

    fn memory(&self) -> &Memory {
        &self.node.submitter().memory
    }

    fn event_bus(&self) -> &EventBus<Event> {
        self.node.event_bus()
    }

    fn record_bytes_max(&self) -> usize {
        self.node.program().record_bytes_max
    }

    fn exchanged(&self, _: &'static str) -> Result<ExchangedRecords> {
        self.node.eventual()?.ok_or_else(|| Error::Configuration {
            option: "schema",
            reason: "it has no record with `consistency = \"eventual\"`".into(),
        })
    }

    fn status(&self) -> BoxFuture<'_, Result<Status>> {
        Box::pin(async { status::cluster::status(&self.node) })
    }

    fn shut_down(&self) -> BoxFuture<'_, Result<()>> {
        Box::pin(async {
            self.number_pool.give_back_all(self.submitter()).await;
            self.node.shut_down().await
        })
    }

    fn in_cluster(&self, _: &'static str) -> Result<&dyn InCluster> {
        Ok(self)
    }

    #[cfg(feature = "dht")]
    fn publisher(&self) -> Result<&crate::network::Publisher> {
        self.node.agreed_publisher()
    }
}

impl InCluster for MemberBackend {
    fn submitter(&self) -> &Arc<Submitter> {
        self.node.submitter()
    }

    fn catalog(&self) -> &Catalog {
        &self.node.program().catalog
    }

    fn queues(&self) -> &Queues {
        &self.queues
    }

    fn number_pool(&self) -> &Arc<NumberPool> {
        &self.number_pool
    }

    fn may_have_rules(&self) -> bool {
        false
    }

    fn recorded(
        &self,
        id: RequestId,
        owner: RequestOwner,
        call: Option<Call>,
    ) -> BoxFuture<'_, Result<Option<Recorded>>> {
        Box::pin(async move { Ok(recorded(&self.node.view()?, id, owner)?.map(|recorded| recorded.for_call(call))) })
    }

    fn confirm_reads(&self) -> BoxFuture<'_, Result<()>> {
        Box::pin(self.node.confirm_reads())
    }

    fn linearizable(&self) -> Option<Origin> {
        None
    }

    fn snapshot(&self, earlier_runs: Arc<Mutex<EarlierRuns>>) -> BoxFuture<'_, Result<Box<dyn Snapshot>>> {
        Box::pin(async { Ok(Box::new(LocalSnapshot::new(Arc::clone(&self.node), earlier_runs)?) as _) })
    }

    fn mark_removal(&self, roots: Roots) -> BoxFuture<'_, Result<MarkedRemoval>> {
        Box::pin(async { self.node.large_removals().mark(roots, Access::UNLIMITED).await })
    }

    fn end_removal(&self, ticket: Ticket) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move { self.node.large_removals().end(ticket).await })
    }

    fn state_hash(&self) -> BoxFuture<'_, Result<(u64, [u8; 32])>> {
        Box::pin(async {
            let state = self.node.replica()?.machine().state();
            let round = state.applied();
            let hash = tasks::spawn_blocking(move || state.hash()).await??;
            Ok((round, hash.into()))
        })
    }

    fn ended(&self) -> BoxFuture<'_, Error> {
        Box::pin(async {
            self.node.shutting_down().await;
            Error::ShutDown
        })
    }
}
