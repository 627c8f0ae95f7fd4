//! Removes records on which the nodes agree, in one decision.
//!
//! ```text
//! one command ─ too large, or its records are too busy ─▶ a member marks the records ─▶ one command decides ─▶ wait for the end
//! ```
//! The decision is an ordinary write. So it happens once, and can have a request id or a condition.

use std::sync::Arc;

use bytes::Bytes;

use super::targets::Resolved;
use crate::cluster::{MarkedRemoval, Roots};
use crate::command::{RecordKey, Write};
use crate::error::{Error, Result};
use crate::handle::backend::Reads as _;
use crate::handle::origin::Origin;
use crate::handle::transaction::{Run, TransactOptions, transact};
use crate::machine::CascadeBudget;
use crate::read::execute::Values;
use crate::schema::{Condition, Plan, RecordId, RecordVtable};
use crate::storage::PAGE_BYTES;

/// After this many conflicts, a removal marks its records, which locks them.
pub(in crate::handle) const CONFLICTS_MAX: u32 = 4;
/// How often the records are marked. The leader takes the marks away if their member or the caller pauses for seconds.
const ATTEMPTS_MAX: u32 = 3;

/// Marks the records of a removal, with the rights of its caller.
pub(in crate::handle) type MarkRemoval<'m> =
    &'m (dyn Fn(Roots) -> futures::future::BoxFuture<'m, Result<MarkedRemoval>> + Sync);

pub(super) async fn remove_all(origin: &Origin, plan: Plan, vtable: &'static RecordVtable) -> Result<u64> {
    // A tool lacks the Rust types, and so cannot tell the key of a value.
    if origin.catalog()?.has_types() && !are_large(origin, &plan, vtable).await {
        match remove_few(origin, &plan, vtable).await {
            Ok(Some(removed)) => return Ok(removed),
            Ok(None) | Err(Error::TransactionTooLarge { .. } | Error::TransactionTooSlow { .. }) => {}
            Err(error) if needs_marks(&error) => {}
            Err(error) => return Err(error),
        }
    }

    let cluster = origin.in_cluster("remove_records")?;
    let mark: MarkRemoval<'_> = &|roots| cluster.mark_removal(roots);
    if !plan.conditions.iter().any(Condition::crosses_reference) {
        let decide = |write: Write, roots| async move { origin.submit(write.into()).await.map(|_| roots) };
        return Ok(remove_marked(origin, Roots::Query(plan), ATTEMPTS_MAX, mark, decide).await?.unwrap_or(0));
    }

    for _ in 0..ATTEMPTS_MAX {
        origin.confirm_reads().await?;
        let resolved = &Resolved::of(origin, &plan, vtable).await?;
        let decide = |write, roots| async move { resolved.decide(origin, &write).await.map(|()| roots) };
        match remove_marked(origin, Roots::Query(resolved.plan.clone()), 1, mark, decide).await {
            Err(Error::Conflict) => {}
            removed => return Ok(removed?.unwrap_or(0)),
        }
    }
    Err(Error::Conflict)
}

/// Returns whether the records fill a page with their bytes. One command would then hold them all, for the history.
async fn are_large(origin: &Origin, plan: &Plan, vtable: &'static RecordVtable) -> bool {
    // The removal itself reports an error.
    let Ok(page) = origin.records(vtable).read(plan.clone(), vtable, Values {}).await else { return false };
    let bytes: usize = page.rows.iter().map(Bytes::len).sum();
    page.next.is_some() && bytes >= PAGE_BYTES / 2
}

/// Removes the records in a transaction. `None` if they are too many.
async fn remove_few(origin: &Origin, plan: &Plan, vtable: &'static RecordVtable) -> Result<Option<u64>> {
    let records_max = CascadeBudget::per_command().records;
    let limit = plan.limit.unwrap_or(usize::MAX).min(records_max + 1);
    let closure = |run: Arc<Run>| async move {
        let values = run.query(Plan { limit: Some(limit), ..plan.clone() }, vtable).await?;
        if values.len() > records_max {
            return Ok(None);
        }
        remove_values(&run, plan.record, vtable, &values).map(Some)
    };

    let options = TransactOptions { runs_max: Some(CONFLICTS_MAX), ..TransactOptions::default() };
    transact(origin, options, closure).await.map(|(_, removed)| removed)
}

/// Removes the records that a query of a transaction has returned, and returns their number.
pub(in crate::handle) fn remove_values(
    run: &Run,
    record: RecordId,
    vtable: &RecordVtable,
    values: &[Bytes],
) -> Result<u64> {
    let keys = values.iter().map(|value| Ok(vtable.stored_rows(value)?.1.key));
    let keys: Result<Vec<_>, String> = keys.collect();
    let keys = keys.map_err(|reason| Error::Codec { record: vtable.name.to_owned(), reason })?;

    if keys.len() > 1 {
        run.write(Write::remove_all(record, &keys))?;
    } else {
        keys.into_iter().try_for_each(|key| run.write(Write::Remove { record, key: key.into() }))?;
    }
    Ok(values.len() as u64)
}

/// Removes one record with a cascade of any size. `submit` makes the write that it gets.
pub(in crate::handle) async fn with_cascade<T, Fut>(
    origin: &Origin,
    (record, key): RecordKey,
    mark: MarkRemoval<'_>,
    submit: impl Fn(Write) -> Fut,
) -> Result<T>
where
    Fut: Future<Output = Result<T>>,
{
    let remove = || submit(Write::Remove { record, key: key.clone() });
    match remove().await {
        Err(error) if needs_marks(&error) => {}
        done => return done,
    }

    match remove_marked(origin, Roots::Key(record, key.clone()), ATTEMPTS_MAX, mark, |write, _| submit(write)).await? {
        Some(done) => Ok(done),
        // Another caller was faster. This one still needs its receipt.
        None => remove().await,
    }
}

/// A write rule also refuses if its reads for all records exceed the limit of one transaction. With marks, they have no limit.
fn needs_marks(error: &Error) -> bool {
    matches!(error, Error::CascadeTooLarge { .. } | Error::Conflict | Error::NotAuthorized { .. })
}

/// Makes a large removal. `decide` gets the write that decides it, and the number of roots. `None` if there is no root.
async fn remove_marked<T, Fut>(
    origin: &Origin,
    roots: Roots,
    attempts: u32,
    mark: MarkRemoval<'_>,
    decide: impl Fn(Write, u64) -> Fut,
) -> Result<Option<T>>
where
    Fut: Future<Output = Result<T>>,
{
    let cluster = origin.in_cluster("write")?;
    for _ in 0..attempts {
        let (ticket, count) = match mark(roots.clone()).await {
            Ok(MarkedRemoval::Marked { ticket, roots }) => (ticket, roots),
            Ok(MarkedRemoval::Empty) => return Ok(None),
            Ok(MarkedRemoval::Refused(refusal)) => return Err(refusal.into_error(cluster.catalog())),
            Err(Error::Conflict) => continue,
            Err(error) => return Err(error),
        };

        let write = Write::RemoveMarked { record: roots.record(), ticket: Bytes::copy_from_slice(&ticket) };
        let decided = decide(write, count).await;
        if !decided.as_ref().is_err_and(|error| error.may_have_happened() || matches!(error, Error::NoQuorum)) {
            // The decision stands even if this wait fails, since the leader finishes it.
            let _ = cluster.end_removal(ticket).await;
        }
        if !matches!(decided, Err(Error::CascadeTooLarge { .. } | Error::Conflict)) {
            return decided.map(Some);
        }
    }
    Err(Error::Conflict)
}
