//! A client, which works through a member. It can have a copy of the eventually consistent records.

mod reads;
mod snapshot;

use std::sync::{Arc, Mutex};

use futures::future::BoxFuture;

use self::reads::RemoteRecords;
use self::snapshot::RemoteSnapshot;
use super::cluster::InCluster;
use super::{Backend, RecordSource, Running};
use crate::client::{Client, EarlierRuns, MemberReader, Run};
use crate::cluster::client_message::Age;
use crate::cluster::{Event, Invite, MarkedRemoval, Roots, Submitter};
use crate::command::{Call, RequestId, RequestOwner};
use crate::error::{Error, HandleKind, Result};
use crate::event::EventBus;
use crate::eventual::ExchangedRecords;
use crate::handle::create::NumberPool;
use crate::handle::transaction::{Queues, Snapshot};
use crate::handle::{Origin, Status, status};
use crate::machine::Recorded;
use crate::memory::Memory;
use crate::network::Network;
use crate::schema::{Catalog, Plan, RecordId, RecordVtable};
use crate::storage::Ticket;

#[derive(Clone, Debug)]
struct ClientBackend {
    client: Arc<Client>,
    remote: RemoteRecords,
    queues: Arc<Queues>,
    number_pool: Arc<NumberPool>,
}

impl ClientBackend {
    fn with_age(&self, age: Age) -> Origin {
        let remote = RemoteRecords(MemberReader { shared: Arc::clone(&self.client.shared), age });
        Origin::new(Arc::new(ClientBackend { remote, ..self.clone() }))
    }
}

impl From<Arc<Client>> for Origin {
    fn from(client: Arc<Client>) -> Self {
        let remote = RemoteRecords(MemberReader { shared: Arc::clone(&client.shared), age: Age::Fresh });
        Origin::new(Arc::new(ClientBackend { client, remote, queues: Arc::default(), number_pool: Arc::default() }))
    }
}

impl dyn Backend {
    pub(crate) fn as_client(&self) -> Option<&Client> {
        self.downcast::<ClientBackend>().map(|backend| &*backend.client)
    }

    pub(in crate::handle) fn set_token(&self, token: String) -> Result<()> {
        let client = self.as_client().ok_or_else(|| HandleKind::Client.needed_by("set_token"))?;
        client.set_token(token)
    }

    pub(in crate::handle) async fn set_invite(&self, invite: Invite) -> Result<()> {
        let client =
            self.as_client().ok_or_else(|| HandleKind::ClientWithCopyOrSharedInvite.needed_by("set_invite"))?;
        client.set_invite(invite).await
    }
}

impl Backend for ClientBackend {
    fn records(&self, vtable: &RecordVtable) -> &dyn RecordSource {
        match self.client.shared.copy() {
            Some(copy) if copy.stores(vtable) => &**copy,
            _ => &self.remote,
        }
    }

    fn stale(&self) -> Option<Origin> {
        Some(self.with_age(Age::Stale))
    }

    fn active(&self, record: RecordId) -> Result<Option<u8>> {
        Ok(self.client.shared.active(record))
    }

    #[cfg(feature = "json")]
    fn version_of_copy(&self, record: RecordId, ours: &RecordVtable) -> Option<u8> {
        let shared = &self.client.shared;
        if shared.stores(record) { Some(ours.version) } else { shared.stored_version(record) }
    }

    fn running(self: Arc<Self>, _: &'static str) -> Result<Origin> {
        Ok(Origin::new(self))
    }
}

impl Running for ClientBackend {
    fn network(&self) -> Network {
        self.client.shared.network()
    }

    fn memory(&self) -> &Memory {
        &self.client.shared.submitter().memory
    }

    fn event_bus(&self) -> &EventBus<Event> {
        self.client.shared.event_bus()
    }

    fn record_bytes_max(&self) -> usize {
        self.client.shared.record_bytes_max()
    }

    fn exchanged(&self, call: &'static str) -> Result<ExchangedRecords> {
        self.client.shared.copy().ok_or_else(|| HandleKind::NodeOrFullCopy.needed_by(call))?.exchanged()
    }

    fn status(&self) -> BoxFuture<'_, Result<Status>> {
        Box::pin(status::client::status(&self.client.shared))
    }

    fn shut_down(&self) -> BoxFuture<'_, Result<()>> {
        Box::pin(async {
            self.number_pool.give_back_all(self.submitter()).await;
            self.client.shut_down().await;
            Ok(())
        })
    }

    fn in_cluster(&self, _: &'static str) -> Result<&dyn InCluster> {
        Ok(self)
    }

    fn token_hash(&self) -> Option<[u8; 32]> {
        Some(self.client.shared.token_hash())
    }

    fn is_client(&self) -> bool {
        true
    }

    fn sync_copy_of(&self, record: RecordId) -> BoxFuture<'_, Result<()>> {
        let shared = &self.client.shared;
        Box::pin(async move { if shared.stores(record) { shared.synced().await } else { Ok(()) } })
    }

    fn check_removable<'a>(&'a self, plan: &'a Plan) -> BoxFuture<'a, Result<()>> {
        let shared = &self.client.shared;
        Box::pin(async { if shared.stores(plan.record) { Ok(()) } else { shared.check_removable(plan).await } })
    }
}

impl InCluster for ClientBackend {
    fn submitter(&self) -> &Arc<Submitter> {
        self.client.shared.submitter()
    }

    fn catalog(&self) -> &Catalog {
        self.client.shared.catalog()
    }

    fn queues(&self) -> &Queues {
        &self.queues
    }

    fn number_pool(&self) -> &Arc<NumberPool> {
        &self.number_pool
    }

    fn may_have_rules(&self) -> bool {
        self.client.shared.may_have_rules()
    }

    fn recorded(&self, id: RequestId, _: RequestOwner, call: Option<Call>) -> BoxFuture<'_, Result<Option<Recorded>>> {
        Box::pin(self.client.shared.recorded(id, call))
    }

    fn confirm_reads(&self) -> BoxFuture<'_, Result<()>> {
        Box::pin(self.client.shared.confirm_reads())
    }

    fn linearizable(&self) -> Option<Origin> {
        Some(self.with_age(Age::Linearizable))
    }

    fn snapshot(&self, earlier_runs: Arc<Mutex<EarlierRuns>>) -> BoxFuture<'_, Result<Box<dyn Snapshot>>> {
        Box::pin(async {
            let run = Run::begin(Arc::clone(&self.client.shared), earlier_runs).await?;
            Ok(Box::new(RemoteSnapshot(Arc::new(run))) as _)
        })
    }

    fn mark_removal(&self, roots: Roots) -> BoxFuture<'_, Result<MarkedRemoval>> {
        Box::pin(self.client.shared.mark_removal(roots))
    }

    fn end_removal(&self, ticket: Ticket) -> BoxFuture<'_, Result<()>> {
        Box::pin(self.client.shared.end_removal(ticket))
    }

    fn state_hash(&self) -> BoxFuture<'_, Result<(u64, [u8; 32])>> {
        Box::pin(self.client.shared.state_hash())
    }

    fn ended(&self) -> BoxFuture<'_, Error> {
        Box::pin(self.client.shared.ended())
    }
}
