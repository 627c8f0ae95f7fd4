//! The calls that need a cluster, on a member and on a client.

use std::sync::{Arc, Mutex};

use futures::future::BoxFuture;

use crate::client::EarlierRuns;
use crate::cluster::{MarkedRemoval, Roots, Submitter};
use crate::command::{Action, Applied, Call, RequestId, RequestOwner};
use crate::error::{Error, Result};
use crate::handle::Origin;
use crate::handle::create::NumberPool;
use crate::handle::transaction::{Queues, Snapshot};
use crate::machine::Recorded;
use crate::schema::Catalog;
use crate::storage::Ticket;

/// A backend that belongs to a cluster.
pub(crate) trait InCluster: Send + Sync {
    /// Returns the submitter, through which all writes to the cluster go.
    fn submitter(&self) -> &Arc<Submitter>;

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
        Arc::clone(self.submitter()?).submit_writes(action, Some(self.record_bytes_max())).await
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
