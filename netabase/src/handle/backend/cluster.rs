//! The calls that need a cluster, on a member and on a client.

use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures::future::BoxFuture;

use crate::client::EarlierRuns;
use crate::cluster::{MarkedRemoval, Roots, Submitter};
use crate::command::{Action, Applied, Call, RequestId, RequestOwner, Write};
use crate::error::{Error, Result};
use crate::handle::Origin;
use crate::handle::create::NumberPool;
use crate::handle::transaction::{Queues, Snapshot};
use crate::level::Level;
use crate::machine::Recorded;
use crate::schema::{Catalog, RecordId};
use crate::storage::Ticket;
use crate::tasks::time;

/// A new cluster with several founders activates its protocol level just after its start, and a client learns that from its next
/// greeting. A handle waits this long for it, once.
const LEVEL_TIMEOUT: Duration = Duration::from_secs(3);
const LEVEL_POLL_INTERVAL: Duration = Duration::from_millis(10);

/// A backend that belongs to a cluster.
pub(crate) trait InCluster: Send + Sync {
    /// Returns the submitter, through which all writes to the cluster go.
    fn submitter(&self) -> &Arc<Submitter>;

    fn is_member(&self) -> bool;

    /// Whether a read rule may hide records from this backend.
    fn may_have_rules(&self) -> bool;

    /// Returns the record types.
    fn catalog(&self) -> &Catalog;

    /// Returns the transactions that contend with each other.
    fn queues(&self) -> &Queues;

    fn number_pool(&self) -> &Arc<NumberPool>;

    /// Returns the stored outcome of a call with a request id. `None` if there is none where this backend reads.
    fn recorded(
        &self,
        id: RequestId,
        owner: RequestOwner,
        call: Option<Call>,
    ) -> BoxFuture<'_, Result<Option<Recorded>>>;

    /// Waits for a read index: later reads include every write that was acknowledged before the call.
    fn confirm_reads(&self) -> BoxFuture<'_, Result<()>>;

    /// Returns an origin that confirms and reads in one request, if that saves a round trip.
    fn linearizable(&self) -> Option<Origin>;

    /// Takes the snapshot for one run of a transaction.
    fn snapshot(&self, earlier_runs: Arc<Mutex<EarlierRuns>>) -> BoxFuture<'_, Result<Box<dyn Snapshot>>>;

    /// Checks a large removal and marks its records. Changes no record.
    fn mark_removal(&self, roots: Roots) -> BoxFuture<'_, Result<MarkedRemoval>>;

    /// Waits until the cluster has finished a decided removal. Gives up one that is not decided.
    fn end_removal(&self, ticket: Ticket) -> BoxFuture<'_, Result<()>>;

    /// Returns the round and the hash of the replicated state.
    fn state_hash(&self) -> BoxFuture<'_, Result<(u64, [u8; 32])>>;

    /// Resolves with the cause when the node shuts down or the client ends.
    fn ended(&self) -> BoxFuture<'_, Error>;
}

impl Origin {
    /// Returns the submitter, through which all writes to the cluster go.
    pub(in crate::handle) fn submitter(&self) -> Result<&Arc<Submitter>> {
        Ok(self.in_cluster("write")?.submitter())
    }

    /// Submits a write or a transaction, and waits until it is applied.
    pub(crate) async fn submit(&self, action: Action) -> Result<Applied> {
        if self.is_new_cluster()? && action.writes().iter().any(|write| self.has_embedded_json(write)) {
            Box::pin(self.settled_level()).await?;
        }
        Arc::clone(self.submitter()?).submit_writes(action, Some(self.record_bytes_max())).await
    }

    /// Looks the level up only until it has risen.
    fn is_new_cluster(&self) -> Result<bool> {
        let has_later_level = &self.submitter()?.has_later_level;
        if has_later_level.load(Ordering::Relaxed) {
            return Ok(false);
        }

        let Ok(level) = self.level() else { return Ok(false) };
        has_later_level.store(level > Level::FIRST, Ordering::Relaxed);
        Ok(level == Level::FIRST)
    }

    fn has_embedded_json(&self, write: &Write) -> bool {
        let vtable = self.catalog().ok().and_then(|catalog| catalog.record(write.record()));
        vtable.zip(write.value()).is_some_and(|(vtable, value)| vtable.has_embedded_json(value))
    }

    /// Returns the protocol level of the cluster, as far as it is known here.
    pub(in crate::handle) fn level(&self) -> Result<Level> {
        Ok(self.active(RecordId::LEVEL)?.map_or(Level::FIRST, Level::new))
    }

    /// The same, but waits briefly if the cluster may be about to leave the first level.
    pub(in crate::handle) async fn settled_level(&self) -> Result<Level> {
        let awaited_at = &self.submitter()?.level_awaited_at;
        let patience = &self.submitter()?.patience;
        let deadline = || *awaited_at.get_or_init(time::now) + LEVEL_TIMEOUT + patience.for_several_rounds();
        while self.level()? == Level::FIRST && time::now() < deadline() {
            time::sleep(LEVEL_POLL_INTERVAL).await;
        }
        self.level()
    }

    pub(in crate::handle) fn catalog(&self) -> Result<&Catalog> {
        Ok(self.in_cluster("write")?.catalog())
    }

    /// Runs the closure of a transaction. Drops it if the node shuts down or the client ends: a shutdown must not wait for
    /// the view that the closure holds.
    pub(in crate::handle) async fn until_shutdown<T>(&self, closure: impl Future<Output = T>) -> Result<T> {
        let ended = async { Err(self.in_cluster("transaction")?.ended().await) };
        tokio::select! {
            biased;
            returned = closure => Ok(returned),
            ended = ended => ended,
        }
    }

    /// Resolves when later reads include every write that any node had acknowledged before the call.
    pub(crate) async fn confirm_reads(&self) -> Result<()> {
        self.in_cluster("linearizable")?.confirm_reads().await
    }
}
