//! A large removal whose query crosses a reference.
//!
//! Marks lock only the records that go. So the removal names the records of each `matching` by their keys, and the transaction that decides
//! it checks that they are still the same. For other references, it does that with the records of the whole query.

use std::sync::Arc;

use crate::command::{RANGE_ROWS_MAX, Write};
use crate::error::{Error, Result};
use crate::handle::backend::Reads as _;
use crate::handle::origin::Origin;
use crate::handle::transaction::{Run, TransactOptions, transact};
use crate::read::StoredType;
use crate::read::execute::Keys;
use crate::schema::{Bounds, Condition, Plan, Ranges, RecordVtable};

/// A query with keys in place of its references.
pub(super) struct Resolved {
    pub(super) plan: Plan,
    assumed: Vec<Selected>,
}

/// What a query has selected, in its order.
struct Selected {
    plan: Plan,
    vtable: &'static RecordVtable,
    keys: Vec<Vec<u8>>,
}

impl Resolved {
    pub(super) async fn of(origin: &Origin, query: &Plan, vtable: &'static RecordVtable) -> Result<Resolved> {
        let catalog = origin.catalog()?;
        let mut plan = query.clone();
        let mut assumed = Vec::new();
        let mut unvisited = Vec::from_iter(&mut plan.conditions);
        while let Some(condition) = unvisited.pop() {
            if let Condition::Refers(index, target) = condition
                && let Some(record) = target.record
                && let Some(vtable) = catalog.record(record)
            {
                let targets =
                    Plan { conditions: target.conditions.clone(), version: target.version, ..Plan::all(record) };
                if let Some(targets) = Selected::read(origin, targets, vtable).await? {
                    *condition = Condition::In(Some(*index), targets.ranges());
                    assumed.push(targets);
                }
            } else if let Condition::Not(inner) = condition {
                unvisited.extend(inner);
            }
        }
        if !plan.conditions.iter().any(Condition::crosses_reference) {
            return Ok(Resolved { plan, assumed });
        }

        let roots = Selected::read(origin, query.clone(), vtable).await?.ok_or_else(too_large)?;
        let plan = Plan { conditions: vec![Condition::In(None, roots.ranges())], ..Plan::all(query.record) };
        Ok(Resolved { plan, assumed: vec![roots] })
    }

    /// Makes the write if the keys are still the right ones. Otherwise fails with [`Error::Conflict`].
    pub(super) async fn decide(&self, origin: &Origin, write: &Write) -> Result<()> {
        let closure = |run: Arc<Run>| async move {
            for Selected { plan, vtable, keys } in &self.assumed {
                // A tool cannot tell the key of a value, so this compares values.
                let assumed = run.get_all(StoredType { id: plan.record, vtable }, keys.clone()).await?;
                if !run.query(plan.clone(), vtable).await?.into_iter().map(Some).eq(assumed) {
                    return Ok(false);
                }
            }
            run.write(write.clone()).map(|()| true)
        };
        match transact(origin, TransactOptions::default(), closure).await {
            Ok((_, true)) => Ok(()),
            Ok((_, false)) => Err(Error::Conflict),
            Err(Error::TransactionTooLarge { .. } | Error::TransactionTooSlow { .. }) => Err(too_large()),
            Err(error) => Err(error),
        }
    }
}

impl Selected {
    /// Returns `None` if a transaction cannot read so many.
    async fn read(origin: &Origin, plan: Plan, vtable: &'static RecordVtable) -> Result<Option<Selected>> {
        let mut keys = Vec::new();
        let mut rest = plan.clone();
        loop {
            let page = origin.records(vtable).read(rest.clone(), vtable, Keys {}).await?;
            keys.extend(page.rows.iter().map(|(position, _)| position.key().to_vec()));
            if keys.len() as u64 > RANGE_ROWS_MAX {
                return Ok(None);
            }
            match page.rest_of(rest) {
                Some(next) => rest = next,
                None => return Ok(Some(Selected { plan, vtable, keys })),
            }
        }
    }

    fn ranges(&self) -> Ranges {
        Vec::from_iter(self.keys.iter().cloned().map(Bounds::only)).into()
    }
}

fn too_large() -> Error {
    let reason = "its `matching` or `referred_by` reads more than a transaction may, so it cannot be one decision: run the query first, \
                  and remove 200 of its keys at a time with `query.and(range(any_of(keys)))`";
    Error::InvalidCall { call: "remove_records", reason: reason.to_owned() }
}
