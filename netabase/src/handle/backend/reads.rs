//! Reads of stored values.

use bytes::Bytes;

use super::local::LocalRecords;
use crate::handle::Answer;
use crate::handle::watch::StartWatch;
use crate::read::{Found, LoadPlan, LoadedValues, Read, ReadKind, StoredType};
use crate::schema::{Plan, RecordVtable};

/// The reads of a view, of the member of a client, and of a transaction. Each call reads one moment.
pub(crate) trait Reads: Send + Sync {
    /// Returns the value under this key.
    fn get(&self, record: StoredType, key: Vec<u8>) -> Answer<Option<Bytes>>;

    /// Returns the values under these keys, in their order.
    fn get_all(&self, record: StoredType, keys: Vec<Vec<u8>>) -> Answer<Vec<Option<Bytes>>>;

    /// Returns the values that a plan selects.
    fn query(&self, plan: Plan, vtable: &'static RecordVtable) -> Answer<Vec<Bytes>>;

    /// Makes any other read. By default, it computes the result from the selected values, as a transaction does.
    fn execute(&self, plan: Plan, vtable: &'static RecordVtable, read: Read) -> Answer<Found> {
        let Some(records) = read.records(&plan) else {
            let reason = "it cannot make this read: make it before the transaction".to_owned();
            return Answer::ready(Err(crate::Error::InvalidCall { call: "transaction", reason }));
        };
        self.query(records, vtable).and_then(move |values| read.of_values(values, &plan, vtable))
    }
}

impl dyn Reads + '_ {
    pub(crate) fn read<K: ReadKind>(&self, plan: Plan, vtable: &'static RecordVtable, kind: K) -> Answer<K::Output> {
        self.execute(plan, vtable, kind.into()).and_then(K::output)
    }
}

/// The newest records, outside of a transaction.
pub(crate) trait RecordSource: Reads {
    /// Returns the values of a page, and those to which they refer.
    fn load(&self, load: LoadPlan) -> Answer<LoadedValues>;

    /// Prepares a watch of the records of this type.
    fn watch(&self, vtable: &'static RecordVtable) -> StartWatch;

    /// Returns the records if they are in this process.
    fn local(&self) -> Option<&dyn LocalRecords>;
}

impl dyn RecordSource + '_ {
    pub(crate) fn read<K: ReadKind>(&self, plan: Plan, vtable: &'static RecordVtable, kind: K) -> Answer<K::Output> {
        (self as &dyn Reads).read(plan, vtable, kind)
    }
}
