//! Gets generated numbers from the log.

use std::ops::RangeInclusive;
use std::sync::Arc;

use crate::cluster::Submitter;
use crate::command::{Action, Applied, NumbersCommand, NumbersStep, Read, Transaction, Write};
use crate::entropy;
use crate::error::{Error, Result};
use crate::handle::{Origin, Receipt};
use crate::read::StoredType;
use crate::schema::RecordId;

/// Takes the next number of the record type with this id, in a round of its own.
pub(super) async fn take_number(origin: &Origin, record: RecordId) -> Result<u64> {
    take(origin, record, Action::TakeNumber(record)).await
}

async fn take(origin: &Origin, record: RecordId, action: Action) -> Result<u64> {
    let number = match origin.submit(action).await {
        // At most some numbers are lost, and no record is written.
        Err(Error::Timeout | Error::ConnectionLost) => return Err(Error::NoQuorum),
        // Only a member that breaks the protocol returns no number.
        taken => taken?.number.ok_or(Error::NoQuorum)?,
    };
    origin.submitter()?.next_numbers.on_taken(record, number);
    Ok(number)
}

/// The result of an insert under a predicted number.
pub(super) enum Predicted {
    Stored(Receipt),
    /// Nothing was written. If there is a number, it belongs to this call.
    Missed(Option<u64>),
}

/// Takes the next number, and stores the record in the same command if that is the predicted one.
pub(super) async fn insert_predicted(
    origin: &Origin,
    StoredType { id: record, vtable }: StoredType,
    insert: &mut (dyn FnMut(&[u8]) -> Result<Write> + Send),
) -> Result<Predicted> {
    // Otherwise the next transaction of this handle would get a lower number.
    if let Some(number) = origin.in_cluster("write")?.number_pool().take(record) {
        return Ok(Predicted::Missed(Some(number)));
    }

    let numbers = &origin.submitter()?.next_numbers;
    let Some(prediction) = numbers.predict(record) else { return Ok(Predicted::Missed(None)) };
    let number = prediction.number;

    let write = insert(&number.to_be_bytes())?;
    write.check(origin.catalog()?)?;
    let writes = vec![write];
    let transaction =
        Transaction { reads: vec![Read::NextNumber { record, number }], writes, ..Transaction::default() };
    match origin.submit(Action::Transact(Arc::new(transaction))).await {
        Ok(applied @ Applied { number: other, .. }) => {
            numbers.on_taken(record, other.unwrap_or(number));
            Ok(if other.is_some() { Predicted::Missed(other) } else { Predicted::Stored(Receipt::of(applied)) })
        }
        // The rules for clients may have seen the record of another user under a wrongly predicted key.
        Err(Error::NotAuthorized { .. } | Error::Conflict) => Ok(Predicted::Missed(None)),
        // An ordinary insert waits if that record has expired.
        Err(Error::UniqueViolation { .. }) if vtable.expires() => Ok(Predicted::Missed(Some(number))),
        Err(error) => Err(error),
    }
}

/// Numbers that a transaction or a handle has reserved.
#[derive(Debug)]
pub(in crate::handle) struct NumberBlock {
    record: RecordId,
    id: u64,
    pub(in crate::handle) unused: RangeInclusive<u64>,
}

impl NumberBlock {
    pub(in crate::handle) async fn reserve(origin: &Origin, record: RecordId, more: u16) -> Result<NumberBlock> {
        let id = u64::from_be_bytes(entropy::bytes());
        let step = NumbersStep::Reserve { block: id, more };
        let first = take(origin, record, Action::Numbers(NumbersCommand { record, step })).await?;
        Ok(NumberBlock { record, id, unused: first..=first.saturating_add(more.into()) })
    }

    /// Returns the unused numbers. If that fails, they are a gap.
    pub(in crate::handle) async fn give_back(mut self, submitter: &Arc<Submitter>) {
        let Some(first_unused) = self.unused.next() else { return };
        let step = NumbersStep::GiveBack { block: self.id, last_used: first_unused.saturating_sub(1) };
        let _ = Arc::clone(submitter).submit(Action::Numbers(NumbersCommand { record: self.record, step })).await;
    }
}
