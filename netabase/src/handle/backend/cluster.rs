//! The calls that need a cluster, on a member and on a client.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures::future::BoxFuture;

use crate::client::PredictedRefusals;
use crate::cluster::Submitter;
use crate::command::{Action, Applied, RequestId};
use crate::error::{Error, Result};
use crate::handle::Origin;
use crate::handle::transaction::Snapshot;
use crate::handle::updates::UpdateQueues;
use crate::level::Level;
use crate::machine::Recorded;
use crate::schema::{Catalog, RecordId};
use crate::tasks::time;

/// How long a call waits for the second protocol level. A new cluster activates it just after its start, and a client learns
/// that from its next greeting.
const LEVEL_TIMEOUT: Duration = Duration::from_secs(5);
const LEVEL_POLL_INTERVAL: Duration = Duration::from_millis(10);

/// A backend that belongs to a cluster.
pub(crate) trait InCluster: Send + Sync {
    /// Returns the submitter, through which all writes to the cluster go.
    fn submitter(&self) -> &Arc<Submitter>;

    /// Returns the record types.
    fn catalog(&self) -> &Catalog;

    /// Returns the updates that wait for their turn.
    fn update_queues(&self) -> &UpdateQueues;

    /// Returns the stored outcome of a call with a request id. `None` if there is none where this backend reads.
    fn recorded(&self, id: RequestId) -> BoxFuture<'_, Result<Option<Recorded>>>;

    /// Waits for a read index: later reads include every write that was acknowledged before the call.
    fn confirm_reads(&self) -> BoxFuture<'_, Result<()>>;

    /// Returns an origin that confirms and reads in one request, if that saves a round trip.
    fn linearizable(&self) -> Option<Origin>;

    /// Takes the snapshot for one run of a transaction.
    fn snapshot(&self, predicted_refusals: Arc<Mutex<PredictedRefusals>>) -> BoxFuture<'_, Result<Box<dyn Snapshot>>>;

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

    /// Takes the next number for a generated key of the record type with this id and name.
    pub(in crate::handle) async fn take_number(&self, (record, name): (RecordId, &str)) -> Result<u64> {
        let deadline = time::now() + LEVEL_TIMEOUT;
        while self.active(RecordId::LEVEL)? < Some(Level::SECOND.number()) {
            self.confirm_reads().await?;
            if time::now() >= deadline {
                return Err(Error::UpgradePending { record: name.to_owned(), active: None });
            }
            time::sleep(LEVEL_POLL_INTERVAL).await;
        }
        match self.submit(Action::TakeNumber(record)).await {
            // At most a number is lost, and no record is written.
            Err(Error::Timeout | Error::ConnectionLost) => Err(Error::NoQuorum),
            // Only a member that breaks the protocol returns no number.
            taken => taken?.number.ok_or(Error::NoQuorum),
        }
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
