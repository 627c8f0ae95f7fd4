//! Writes to records on which the nodes agree: a majority of the voters decides each one.

use std::sync::Arc;

use super::Receipt;
use super::origin::Origin;
use super::pipeline::Outcomes;
use super::removal::{CONFLICTS_MAX, with_cascade};
use super::request::Request;
use super::transaction::{Run, TransactOptions, transact};
use crate::command::{Action, CallKind, Transaction, Write};
use crate::error::{Error, Result};
use crate::schema::RecordVtable;

/// Submits a write, and waits until it is applied here. With a request id, a repetition counts once.
pub(super) async fn submit(
    origin: &Origin,
    vtable: &RecordVtable,
    request: Option<&Request>,
    write: Write,
) -> Result<Receipt> {
    write.check(origin.catalog()?)?;

    // The rarer ways are in boxes, so that the future of a plain put stays small.
    let submit = |write| async move {
        match request {
            Some(request) => Box::pin(submit_named(origin, request, vtable, write)).await,
            None => submit_unnamed(origin, vtable, write).await,
        }
    };
    match &write {
        Write::Remove { record, key } => {
            let cluster = origin.in_cluster("write")?;
            let mark = |roots| cluster.mark_removal(roots);
            Box::pin(with_cascade(origin, (*record, key.clone()), &mark, submit)).await
        }
        other => {
            if vtable.generated && matches!(other, Write::Put { .. }) {
                origin.in_cluster("write")?.number_pool().end_series(other.record());
            }
            submit(write).await
        }
    }
}

/// Submits several puts or inserts of one type in one command. Returns `None` if none of them has happened, and each must be sent alone.
pub(super) async fn submit_together(origin: &Origin, vtable: &RecordVtable, writes: Vec<Write>) -> Option<Outcomes> {
    let catalog = origin.catalog().ok()?;
    writes.iter().try_for_each(|write| write.check(catalog)).ok()?;
    if vtable.generated
        && let Write::Put { record, .. } = writes.first()?
    {
        origin.in_cluster("write").ok()?.number_pool().end_series(*record);
    }

    let count = writes.len();
    let transaction = Transaction { writes, is_bulk: true, ..Transaction::default() };
    let error = match origin.submit(Action::Transact(Arc::new(transaction))).await {
        Ok(applied) => {
            return Some((0..count).map(|position| Ok(Receipt::of(applied.of_write(position)))).collect());
        }
        Err(error) => error,
    };

    // After these errors, a write of its own could happen twice, or would only wait once more.
    let for_others = || match &error {
        Error::NoQuorum => Some(Error::NoQuorum),
        Error::Network { reason } => Some(Error::Network { reason: reason.clone() }),
        Error::ConnectionLost => Some(Error::ConnectionLost),
        other => other.may_have_happened().then_some(Error::Timeout),
    };
    let others: Outcomes = (1..count).map(|_| for_others().map(Err)).collect::<Option<_>>()?;
    Some(std::iter::once(Err(error)).chain(others).collect())
}

/// Submits a write. Makes it in a transaction if an expired record is in the way, which no read returns, if it must clear
/// references, or if the member has checked or completed it with a record that has changed meanwhile.
async fn submit_unnamed(origin: &Origin, vtable: &RecordVtable, write: Write) -> Result<Receipt> {
    match origin.submit(write.clone().into()).await {
        Err(Error::Conflict) => Box::pin(write_in_transaction(origin, None, write)).await,
        Err(Error::AlreadyExists { .. } | Error::UniqueViolation { .. } | Error::StillReferenced { .. })
            if may_meet_expired(origin, vtable, &write)? =>
        {
            Box::pin(write_in_transaction(origin, None, write)).await
        }
        outcome => outcome.map(Receipt::of),
    }
}

async fn submit_named(origin: &Origin, request: &Request, vtable: &RecordVtable, write: Write) -> Result<Receipt> {
    if may_meet_expired(origin, vtable, &write)? {
        match write_in_transaction(origin, Some(request), write.clone()).await {
            // The first call may have succeeded, and its record now refuses this one. The log has its outcome.
            Err(
                Error::AlreadyExists { .. }
                | Error::UniqueViolation { .. }
                | Error::MissingReference { .. }
                | Error::StillReferenced { .. },
            ) => {}
            outcome => return outcome,
        }
    }

    let name = request.name(origin, CallKind::of(&write))?;
    let transaction = Transaction { name: Some(name), writes: vec![write.clone()], ..Transaction::default() };
    match origin.submit(Action::Transact(Arc::new(transaction))).await {
        // The rules for clients have allowed it for a record that has changed meanwhile.
        Err(Error::Conflict) => write_in_transaction(origin, Some(request), write).await,
        outcome => outcome.map(Receipt::of),
    }
}

/// Returns whether an expired record can prevent this write.
fn may_meet_expired(origin: &Origin, vtable: &RecordVtable, write: &Write) -> Result<bool> {
    if write.value().is_some() {
        return Ok(vtable.expires());
    }
    Ok(origin.catalog()?.records().any(|(_, other)| other.expires()))
}

/// Writes in a transaction, which runs again after a conflict, and for a limited time while an expired record prevents the
/// write.
pub(super) async fn write_in_transaction(origin: &Origin, request: Option<&Request>, write: Write) -> Result<Receipt> {
    let can_mark = write.value().is_none();
    let runs_max = can_mark.then_some(CONFLICTS_MAX);
    // The caller of a put has read nothing, so other writers must not make it fail.
    let updated = match &write {
        Write::Put { record, .. } => write.key(origin.catalog()?).map(|key| (*record, key)),
        _ => None,
    };
    let request = request.map(|request| (request, CallKind::of(&write)));
    let write = &write;
    let closure = move |run: Arc<Run>| async move { run.write(write.clone()) };
    transact(
        origin,
        TransactOptions { request, runs_max, updated: updated.as_ref(), ..TransactOptions::default() },
        closure,
    )
    .await
    .map(|(receipt, ())| receipt)
}
