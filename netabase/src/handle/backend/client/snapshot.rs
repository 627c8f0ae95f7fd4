//! The snapshot of a transaction on a client: its member holds the view.

use std::sync::Arc;

use bytes::Bytes;
use futures::future::BoxFuture;

use crate::client::{Run, RunResult};
use crate::command::Write;
use crate::error::Result;
use crate::handle::Answer;
use crate::handle::backend::Reads;
use crate::handle::transaction::Snapshot;
use crate::read::StoredType;
use crate::schema::{Plan, RecordVtable};

pub(super) struct RemoteSnapshot(pub(super) Arc<Run>);

impl Reads for RemoteSnapshot {
    fn get(&self, record: StoredType, key: Vec<u8>) -> Answer<Option<Bytes>> {
        let run = Arc::clone(&self.0);
        Answer::pending(async move { Ok(run.get_all(record.id, vec![key.into()]).await?.pop().flatten()) })
    }

    fn get_all(&self, record: StoredType, keys: Vec<Vec<u8>>) -> Answer<Vec<Option<Bytes>>> {
        let run = Arc::clone(&self.0);
        let keys = keys.into_iter().map(Bytes::from).collect();
        Answer::pending(async move { run.get_all(record.id, keys).await })
    }

    fn query(&self, plan: Plan, _: &'static RecordVtable) -> Answer<Vec<Bytes>> {
        let run = Arc::clone(&self.0);
        Answer::pending(async move { run.query(plan).await })
    }
}

impl Snapshot for RemoteSnapshot {
    fn write(&self, write: Write) -> Result<()> {
        self.0.write(write)
    }

    fn release(&self) {
        self.0.release();
    }

    fn abandon(&self) {
        self.0.abandon();
    }

    fn end(&self, returned_ok: bool, named: bool) -> BoxFuture<'_, Result<RunResult>> {
        Box::pin(self.0.end(returned_ok, named))
    }

    fn is_current(&self) -> bool {
        self.0.is_current()
    }

    fn may_be_stale(&self) -> Result<bool> {
        Ok(self.0.may_be_stale())
    }
}
