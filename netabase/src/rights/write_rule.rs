//! The rule of an application for the writes to one record type, and the agreed records that rules read.

use std::sync::{Arc, Mutex};

use bytes::Bytes;

use super::access::{Access, User};
use super::removal_order::Scene;
use crate::error::Result;
use crate::machine::OpenTransaction;
use crate::schema::{Condition, Plan, RecordId, RecordVtable};
use crate::storage::{RowsExt, View};
use crate::sync::lock;

type PlainRule = Box<dyn Fn(&User, Option<&[u8]>, Option<&[u8]>) -> bool + Send + Sync>;
type ReadingRule = Box<dyn Fn(&User, Option<&[u8]>, Option<&[u8]>, RuleRecords) -> Result<bool> + Send + Sync>;

/// Gets the stored value before and after the write.
pub(crate) enum WriteRule {
    Plain(PlainRule),
    /// Also reads agreed records.
    Reading(ReadingRule),
}

#[derive(Debug)]
pub(crate) enum RuleRecords {
    View(View),
    /// Shows the earlier writes of a command, and makes each read a condition of its commit.
    Transaction(Arc<Mutex<OpenTransaction>>),
    /// Lacks the records that a removal has taken before.
    Within(Box<RuleRecords>, Arc<Scene>),
    /// Fails for a type that migration steps may still fill.
    Settled(Box<RuleRecords>, Access),
}

impl RuleRecords {
    /// Lets a rule read through a transaction. The public type that rules get has no lifetime, so the transaction moves into it,
    /// and an empty one on `view` takes its place meanwhile.
    pub(super) fn lend<T>(transaction: &mut OpenTransaction, view: View, rule: impl FnOnce(RuleRecords) -> T) -> T {
        let lent = Arc::new(Mutex::new(std::mem::replace(transaction, OpenTransaction::new(view))));
        let result = rule(RuleRecords::Transaction(Arc::clone(&lent)));
        std::mem::swap(transaction, &mut lock(&lent));
        result
    }

    pub(super) fn within(self, scene: Option<&Arc<Scene>>) -> RuleRecords {
        match scene {
            Some(scene) => RuleRecords::Within(Box::new(self), Arc::clone(scene)),
            None => self,
        }
    }

    pub(super) fn settled_for(self, access: &Access) -> RuleRecords {
        RuleRecords::Settled(Box::new(self), access.clone())
    }

    fn check_settled(&self, access: &Access, record: RecordId) -> Result<u64> {
        match self {
            RuleRecords::View(view) => access.check_settled(view, record),
            RuleRecords::Transaction(transaction) => access.check_settled(lock(transaction).rows(), record),
            RuleRecords::Within(all, _) | RuleRecords::Settled(all, _) => all.check_settled(access, record),
        }
    }

    pub(crate) fn get(&self, record: RecordId, vtable: &RecordVtable, key: &[u8]) -> Result<Option<Bytes>> {
        match self {
            RuleRecords::View(view) => Ok(view.record(record, vtable, key)?.map(|(_, value)| value)),
            RuleRecords::Transaction(transaction) => lock(transaction).get(record, vtable, key),
            RuleRecords::Within(all, scene) => scene.get(all, record, vtable, key),
            RuleRecords::Settled(all, access) => {
                all.check_settled(access, record)?;
                all.get(record, vtable, key)
            }
        }
    }

    pub(crate) fn query(&self, plan: &Plan, vtable: &RecordVtable) -> Result<Vec<Bytes>> {
        match self {
            RuleRecords::View(view) => view.select(plan, vtable)?.values(),
            RuleRecords::Transaction(transaction) => lock(transaction).query(plan, vtable),
            RuleRecords::Within(all, scene) => scene.query(all, plan, vtable),
            RuleRecords::Settled(all, access) => {
                for record in Condition::targets(&plan.conditions).into_iter().chain([plan.record]) {
                    all.check_settled(access, record)?;
                }
                all.query(plan, vtable)
            }
        }
    }
}
