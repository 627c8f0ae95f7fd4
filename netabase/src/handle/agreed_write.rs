//! Writes to records on which the nodes agree: a majority of the voters decides each one.

use super::origin::Origin;
use super::transaction::{AttachRequestId, transact};
use super::{Receipt, Tx};
use crate::command::Write;
use crate::error::{Error, Result};
use crate::schema::{RecordVtable, Schema};

/// Submits a write. Makes it in a transaction if an expired record is in the way, which no read returns, or if the rules for
/// clients have allowed it for a record that has changed meanwhile.
pub(super) async fn submit<S: Schema>(origin: &Origin, vtable: &RecordVtable, write: Write) -> Result<Receipt> {
    match origin.submit(write.clone().into()).await {
        Err(Error::Conflict) => write_in_transaction::<S>(origin, None, write).await,
        Err(Error::AlreadyExists { .. } | Error::UniqueViolation { .. }) if vtable.expires() => {
            write_in_transaction::<S>(origin, None, write).await
        }
        outcome => outcome.map(Receipt::of),
    }
}

/// Writes in a transaction, which runs again after a conflict, and for a limited time while an expired record prevents the
/// write.
pub(super) async fn write_in_transaction<S: Schema>(
    origin: &Origin,
    name: Option<AttachRequestId<'_, ()>>,
    write: Write,
) -> Result<Receipt> {
    let write = &write;
    let run = move |tx: Tx<S>| async move { tx.write(write.clone()) };
    transact(origin, name, None, run).await.map(|(receipt, ())| receipt)
}
