//! Reads of stored values.

use bytes::Bytes;

use super::local::LocalRecords;
use crate::error::Result;
use crate::handle::Answer;
use crate::handle::watch::StartWatch;
use crate::read::{LoadPlan, LoadedValues, StoredType};
use crate::schema::{After, EncodedGroups, KeyForm, Plan, RecordVtable};
use crate::storage::{
    Change, ChangePosition, Explained, Group, PageKeys, groups_of_values, records_to_total, totals_of_values,
};

/// The reads of a view, of the member of a client, and of a transaction. Each call reads one moment.
pub(crate) trait Reads: Send + Sync {
    /// Returns the value under this key.
    fn get(&self, record: StoredType, key: Vec<u8>) -> Answer<Option<Bytes>>;

    /// Returns the values under these keys, in their order.
    fn get_all(&self, record: StoredType, keys: Vec<Vec<u8>>) -> Answer<Vec<Option<Bytes>>>;

    /// Returns the values that a plan selects.
    fn query(&self, plan: Plan, vtable: &'static RecordVtable) -> Answer<Vec<Bytes>>;

    /// Returns the number of records that a plan selects.
    fn count(&self, plan: Plan, vtable: &'static RecordVtable) -> Answer<u64> {
        self.query(plan, vtable).map(|values| values.len() as u64)
    }

    /// Returns the number of records for each value of the first fields, which have the layout `form`.
    fn groups(&self, plan: Plan, vtable: &'static RecordVtable, form: KeyForm) -> Answer<Vec<Group>> {
        let values = self.query(plan.whole(), vtable);
        values.and_then(move |values| groups_of_values(&values, &plan, vtable, &form))
    }

    fn totals(&self, plan: Plan, vtable: &'static RecordVtable) -> Answer<EncodedGroups> {
        let values = self.query(records_to_total(&plan), vtable);
        values.and_then(move |values| totals_of_values(&values, &plan, vtable))
    }
}

/// The newest records, outside of a transaction.
#[cfg_attr(not(feature = "tools"), allow(dead_code, reason = "typed calls read no entries, histories or counters"))]
pub(crate) trait RecordSource: Reads {
    /// Returns the values of a page, and those to which they refer.
    fn load(&self, load: LoadPlan) -> Answer<LoadedValues>;

    /// Returns which rows a plan reads.
    fn explain(&self, plan: Plan, vtable: &'static RecordVtable) -> Answer<Explained>;

    /// Returns the first values of a plan. An error can follow some values.
    fn values(&self, plan: Plan, vtable: &'static RecordVtable) -> Answer<Part<Result<Bytes>>>;

    /// Returns the first positions of a plan, each with the round of the last write.
    fn keys(&self, plan: Plan, vtable: &'static RecordVtable) -> Answer<PageKeys>;

    /// Returns the first positions of a plan, each with its value.
    fn entries(&self, plan: Plan, vtable: &'static RecordVtable) -> Answer<Part<(After, Bytes)>>;

    /// Returns the last changes with their rounds, the newest first.
    fn history(
        &self,
        record: StoredType,
        key: Option<Bytes>,
        before: Option<ChangePosition>,
        limit: usize,
    ) -> Answer<Vec<(ChangePosition, Change)>>;

    /// Returns the oldest round with all its changes, if that is known.
    fn history_start(&self, record: StoredType) -> Answer<Option<u64>>;

    /// Returns the greatest generated number that is used up, or 0 if that is unknown.
    fn last_number(&self, record: StoredType) -> Answer<u64>;

    /// Prepares a watch of the records of this type.
    fn watch(&self, vtable: &'static RecordVtable) -> StartWatch;

    /// Returns the records if they are in this process.
    fn local(&self) -> Option<&dyn LocalRecords>;
}

/// The first rows of a plan. Even an empty part need not be the last one.
pub(crate) struct Part<T> {
    pub(crate) rows: Vec<T>,
    /// The position after which more rows may follow.
    pub(crate) next: Option<After>,
}
