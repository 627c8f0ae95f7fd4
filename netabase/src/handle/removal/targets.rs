//! A large removal whose query has `matching`.
//!
//! Marks lock only the records that go. So the removal names their targets by key, and the transaction that decides it checks that the
//! query still selects the same ones.

use std::sync::Arc;

use crate::command::Write;
use crate::error::{Error, Result};
use crate::handle::backend::Reads as _;
use crate::handle::origin::Origin;
use crate::handle::transaction::{Run, TransactOptions, transact};
use crate::machine::CascadeBudget;
use crate::schema::{Bounds, Condition, Plan, Ranges, Selector, Target};

/// Returns the plan with the keys that each `matching` selects now.
pub(super) async fn named(origin: &Origin, plan: &Plan) -> Result<Plan> {
    if plan.has_referrers() {
        return Err(too_large("`referred_by`"));
    }
    transact(origin, TransactOptions::default(), |run: Arc<Run>| async move { named_in(&run, plan).await })
        .await
        .map(|(_, plan)| plan)
}

/// Makes the write if `plan` still means `named`. Otherwise fails with [`Error::Conflict`].
pub(super) async fn decide(origin: &Origin, plan: &Plan, named: &Plan, write: &Write) -> Result<()> {
    let closure = |run: Arc<Run>| async move {
        if named_in(&run, plan).await? != *named {
            return Ok(false);
        }
        run.note_write_call();
        run.write(write.clone()).map(|()| true)
    };
    let (_, is_decided) = transact(origin, TransactOptions::default(), closure).await?;
    if is_decided { Ok(()) } else { Err(Error::Conflict) }
}

async fn named_in(run: &Run, plan: &Plan) -> Result<Plan> {
    let mut plan = plan.clone();
    let mut unvisited = Vec::from_iter(&mut plan.conditions);
    while let Some(condition) = unvisited.pop() {
        if let Condition::Refers(index, target) = condition {
            *condition = Condition::In(Some(*index), keys_of(run, target).await?);
        } else if let Condition::Not(inner) = condition {
            unvisited.extend(inner);
        }
    }
    Ok(plan)
}

async fn keys_of(run: &Run, target: &Target) -> Result<Ranges> {
    let catalog = run.origin.catalog()?;
    let known = target
        .record
        .and_then(|record| Some((record, catalog.record(record)?)))
        .filter(|_| catalog.has_types() && !target.is_cut);
    let (record, vtable) = known.ok_or_else(|| too_large("`matching` on a type that this program lacks"))?;

    let targets = Plan { conditions: target.conditions.clone(), version: target.version, ..Plan::all(record) };
    let values = match run.query(targets, vtable).await {
        Err(Error::TransactionTooLarge { .. }) => {
            return Err(too_large("a `matching` that reads too many rows for a transaction"));
        }
        values => values?,
    };
    let all = Selector::new(&Plan::all(record), vtable)?;
    values.iter().map(|value| all.key_of(value).map(Bounds::only)).collect::<Result<Vec<_>>>().map(Ranges::from)
}

fn too_large(part: &str) -> Error {
    let reason = format!(
        "a removal of this size with {part} cannot be one decision: repeat it with a `limit` of at most {}, or run the query first \
         and pass its keys to `any_of`",
        CascadeBudget::per_command().records
    );
    Error::InvalidCall { call: "remove_records", reason }
}
