//! Removes the eventually consistent records of retired types. The log removes only the version row of such a type.
//!
//! Invariant: a record is removed only if the current state of the cluster has no version of its type, and no node uses the type.

use std::sync::Arc;
use std::time::Duration;

use crate::consensus::{ReadQueue, Replica};
use crate::error::{Error, Result};
use crate::eventual::EventualRecords;
use crate::schema::RecordId;
use crate::tasks::time;

/// The pause between two checks. They never end, since a client that was offline may still bring records.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The removal of one record type.
pub(super) struct Retirement {
    pub(super) record: RecordId,
    pub(super) records: EventualRecords,
    pub(super) replica: Arc<Replica>,
    pub(super) reads: ReadQueue,
}

impl Retirement {
    pub(super) async fn run(self) {
        loop {
            match self.step().await {
                Ok(true) => continue,
                Ok(false) => {}
                Err(error) => tracing::debug!(%error, "cannot remove the records of a retired type now"),
            }
            time::sleep(CHECK_INTERVAL).await;
        }
    }

    /// Returns whether it has removed records.
    async fn step(&self) -> Result<bool> {
        if !self.is_agreed() || !self.records.has_retired_records(self.record)? {
            return Ok(false);
        }

        // This node may lag, and have applied only the rounds before the type was added. That state looks the same.
        self.reads.wait().await.ok_or(Error::ShutDown)??;
        if self.is_agreed() { self.records.remove_retired(self.record).await } else { Ok(false) }
    }

    fn is_agreed(&self) -> bool {
        let machine = self.replica.machine();
        machine.versions().get(self.record).is_none() && machine.roster().has_retired(self.record)
    }
}
