//! Removes agreed records while the cluster is below protocol level 3, and so cannot decide a large removal at once.
//!
//! ```text
//! read the next keys ─▶ one transaction: if these records are unchanged, remove them ─▶ next keys …
//!                         └─ their cascades are too large: first remove the records that refer to them, in the same way
//! ```
//! Invariant: records go before those to which they refer, so no step leaves a reference to a missing record.

use std::sync::Arc;

use bytes::Bytes;

use crate::collections::HashSet;
use crate::command::{Action, Read, RecordKey, Transaction, Write};
use crate::error::{Error, ErrorInternal as _, Result};
use crate::handle::origin::Origin;
use crate::schema::{After, Bounds, IndexId, OnRemoval, Plan, RecordId, RecordVtable, Search};

const STEP_RECORDS_MAX: usize = 16;

pub(super) async fn remove_all(origin: &Origin, plan: Plan, vtable: &'static RecordVtable) -> Result<u64> {
    // Otherwise this node might not have all records that were acknowledged before the call.
    origin.confirm_reads().await?;
    let mut removal = Removal::new(origin);
    removal.levels.push(Level { rest: Rest::new(plan, vtable), parent: None, removed: 0 });
    removal.run().await.map_err(|error| error.after_writes(removal.removed))
}

/// Runs `remove`, which removes the record `root`. While its cascade is too large, removes a part of that first.
pub(super) async fn with_cascade<T, Fut>(origin: &Origin, root: RecordKey, remove: impl Fn() -> Fut) -> Result<T>
where
    Fut: Future<Output = Result<T>>,
{
    let mut removal = Removal::new(origin);
    let removed = async {
        loop {
            match remove().await {
                Err(error @ Error::CascadeTooLarge { .. }) => removal.descend(root.clone(), error)?,
                removed => return removed,
            }
            removal.run().await?;
        }
    };
    let removed = removed.await;
    removed.map_err(|error| error.after_writes(removal.removed))
}

struct Removal<'o> {
    origin: &'o Origin,
    /// Each level has the records that refer to one record of the level before. A chain of references can be too long for
    /// recursion.
    levels: Vec<Level>,
    parents: HashSet<RecordKey>,
    /// The records of all levels so far.
    removed: u64,
    /// How many levels in a row have found nothing to remove.
    empty_levels: u32,
    /// How many steps in a row were refused.
    conflicts: u32,
}

struct Level {
    rest: Rest,
    parent: Option<RecordKey>,
    removed: u64,
}

impl<'o> Removal<'o> {
    /// Another caller may empty a level first. But the rules for clients may also hide its records for good.
    const EMPTY_LEVELS_MAX: u32 = 8;
    /// A record that is written in every round cannot be removed on a condition.
    const CONFLICTS_MAX: u32 = 256;

    fn new(origin: &'o Origin) -> Self {
        Removal { origin, levels: Vec::new(), parents: HashSet::default(), removed: 0, empty_levels: 0, conflicts: 0 }
    }

    /// Returns the number of records in the first level.
    async fn run(&mut self) -> Result<u64> {
        let mut removed = 0;
        while let Some(level) = self.levels.last_mut() {
            if level.rest.is_empty() {
                removed = level.removed;
                self.empty_levels = if removed == 0 { self.empty_levels + 1 } else { 0 };
                self.levels.pop().and_then(|level| level.parent).map(|parent| self.parents.remove(&parent));
                continue;
            }
            let (step, record) = (level.rest.next_step(self.origin).await?, level.rest.plan.record);
            match (remove_step(self.origin, &level.rest.plan, &step).await, &step.rows[..]) {
                (Ok(()), rows) => {
                    level.removed += rows.len() as u64;
                    self.removed += rows.len() as u64;
                    self.conflicts = 0;
                    level.rest.advance(step);
                }
                (Err(error @ Error::CascadeTooLarge { .. }), [(place, _)]) => {
                    self.descend((record, place.key().to_vec().into()), error)?;
                }
                (Err(Error::Conflict | Error::CascadeTooLarge { .. }), rows)
                    if self.conflicts < Self::CONFLICTS_MAX =>
                {
                    self.conflicts += 1;
                    level.rest.step_records = rows.len().div_ceil(2).max(1);
                }
                (Err(error), _) => return Err(error),
            }
        }
        Ok(removed)
    }

    /// Adds the level of the records that `error` names. Returns the error if that cannot help, as in a large cycle.
    fn descend(&mut self, parent: RecordKey, error: Error) -> Result<()> {
        let Error::CascadeTooLarge { record, index } = &error else { return Err(error) };
        let (record, index) = (RecordId::named(record), IndexId::named(index));
        let Some(vtable) = self.origin.catalog()?.record(record) else { return Err(error) };
        // Records with `clear` must stay.
        let described = self.origin.catalog()?.descriptor().records().iter().filter(|it| it.name == vtable.name);
        let mut indexes = described.flat_map(|it| &it.versions).flat_map(|version| &version.indexes);
        let clears = indexes.any(|it| IndexId::named(&it.name) == index && it.on_removal() == OnRemoval::Clear);
        if clears || self.empty_levels >= Self::EMPTY_LEVELS_MAX || !self.parents.insert(parent.clone()) {
            return Err(error);
        }
        let key = || Bounds::only(parent.1.to_vec());
        let mut referrers = Search::new(Some(index), key());
        if record == parent.0 {
            referrers = referrers.and_not(Search::new(None, key()));
        }
        self.levels.push(Level {
            rest: Rest::new(referrers.into_plan(record, |_| None), vtable),
            parent: Some(parent),
            removed: 0,
        });
        Ok(())
    }
}

/// Removes the records of a step, unless a change may have taken one of them out of the plan.
async fn remove_step(origin: &Origin, plan: &Plan, step: &Step) -> Result<()> {
    let (record, mut transaction) = (plan.record, Transaction::default());
    for (place, round) in &step.rows {
        let key = Bytes::copy_from_slice(place.key());
        if plan.indexes().next().is_some() {
            transaction.reads.push(Read::Record { record, key: key.clone(), round: *round });
        }
        transaction.writes.push(Write::Remove { record, key });
    }
    if step.rows.is_empty() {
        return Ok(());
    }
    if step.rows.len() > 1 && transaction.bytes() > Action::bytes_max(origin.record_bytes_max()) {
        // The caller then takes fewer of these long keys.
        return Err(Error::Conflict);
    }
    if let [only] = &transaction.reads[..] {
        origin.submitter()?.wait_for_turn(None, &Vec::from_iter(only.claims())).await;
    }
    origin.submit(Action::Transact(Arc::new(transaction))).await.map(drop)
}

/// The records of a plan that are still to be removed.
struct Rest {
    plan: Plan,
    vtable: &'static RecordVtable,
    step_records: usize,
}

struct Step {
    /// The position of each record, and the round of its last write.
    rows: Vec<(After, u64)>,
    next: Option<After>,
}

impl Rest {
    fn new(plan: Plan, vtable: &'static RecordVtable) -> Rest {
        Rest { plan, vtable, step_records: STEP_RECORDS_MAX }
    }

    fn is_empty(&self) -> bool {
        self.plan.limit == Some(0)
    }

    async fn next_step(&self, origin: &Origin) -> Result<Step> {
        // A step without records never waits.
        tokio::task::coop::consume_budget().await;
        let limit = self.step_records.min(self.plan.limit.unwrap_or(usize::MAX));
        let plan = Plan { limit: Some(limit), ..self.plan.clone() };
        let crate::read::Part { rows, next } =
            origin.records(self.vtable).read(plan, self.vtable, crate::read::execute::Keys {}).await?;
        let last = rows.last().filter(|_| rows.len() == limit).map(|(place, _)| place.clone());
        Ok(Step { rows, next: next.or(last) })
    }

    fn advance(&mut self, Step { rows, next }: Step) {
        let left = self.plan.limit.map(|limit| limit.saturating_sub(rows.len()));
        self.plan.limit = if next.is_some() { left } else { Some(0) };
        self.plan.continue_after(next);
        self.step_records = STEP_RECORDS_MAX.min(self.step_records + 1);
    }
}
