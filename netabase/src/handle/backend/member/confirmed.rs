//! The plain reads of a node whose agreed records may be too old. Each first waits for a read index.

use std::sync::Arc;

use bytes::Bytes;

use super::NodeRecords;
use crate::handle::Answer;
use crate::handle::backend::local::LocalRecords;
use crate::handle::backend::{Reads, RecordSource};
use crate::handle::watch::StartWatch;
use crate::read::{Found, LoadPlan, LoadedValues, Read, StoredType};
use crate::schema::{Plan, RecordVtable};

#[derive(Clone, Debug)]
pub(super) struct ConfirmedRecords(pub(super) NodeRecords);

impl ConfirmedRecords {
    fn confirmed<T: Send + 'static>(&self, read: impl FnOnce(&NodeRecords) -> Answer<T> + Send + 'static) -> Answer<T> {
        let records = self.0.clone();
        Answer::pending(async move {
            records.node.confirm_reads().await?;
            read(&records).await
        })
    }
}

impl Reads for ConfirmedRecords {
    fn get(&self, record: StoredType, key: Vec<u8>) -> Answer<Option<Bytes>> {
        self.confirmed(move |records| records.get(record, key))
    }

    fn get_all(&self, record: StoredType, keys: Vec<Vec<u8>>) -> Answer<Vec<Option<Bytes>>> {
        self.confirmed(move |records| records.get_all(record, keys))
    }

    fn query(&self, plan: Plan, vtable: &'static RecordVtable) -> Answer<Vec<Bytes>> {
        self.confirmed(move |records| records.query(plan, vtable))
    }

    fn execute(&self, plan: Plan, vtable: &'static RecordVtable, read: Read) -> Answer<Found> {
        self.confirmed(move |records| records.execute(plan, vtable, read))
    }
}

impl RecordSource for ConfirmedRecords {
    fn load(&self, load: LoadPlan) -> Answer<LoadedValues> {
        self.confirmed(move |records| records.load(load))
    }

    fn watch(&self, vtable: &'static RecordVtable) -> StartWatch {
        let node = Arc::clone(&self.0.node);
        self.0.watch(vtable).after(async move { node.confirm_reads().await })
    }

    fn local(&self) -> Option<&dyn LocalRecords> {
        Some(&self.0)
    }
}
