//! The update of one agreed record, as a transaction that never fails because of other writers.

use std::sync::Arc;

use bytes::Bytes;

use super::encode::encode_update;
use super::transaction::{Run, TransactOptions, transact};
use super::typed::{Untyped, downcast};
use super::{Answer, Netabase, Origin, Receipt};
use crate::command::{RecordKey, Write};
use crate::error::Result;
use crate::read::StoredType;
use crate::schema::{Key, RecordOf, Schema};

/// Gets the stored value, and returns its replacement.
type UntypedChange = Box<dyn Fn(&Origin, Option<&[u8]>) -> Result<Option<Replacement>> + Send + Sync>;

struct Replacement {
    value: Bytes,
    record: Untyped,
}

impl<S: Schema> Netabase<S> {
    /// Replaces a record by the result of `change`, and returns that. If it is `None`, nothing is written.
    pub(crate) fn update_in_turn<R: RecordOf<S>>(
        &self,
        key: &R::Key,
        change: impl Fn(Option<R>) -> Result<Option<R>> + Send + Sync + 'static,
    ) -> Answer<Option<(Receipt, R)>> {
        let change: UntypedChange = Box::new(move |origin, stored| {
            let before = match stored {
                Some(stored) => Some(R::__decode(stored)?),
                None => None,
            };
            let Some(record) = change(before)? else { return Ok(None) };
            let value = encode_update::<S, R>(origin, &record, stored)?;
            Ok(Some(Replacement { value, record: Box::new(record) }))
        });
        with_record(update(self.origin.clone(), StoredType::of::<S, R>(), key.to_bytes(), change))
    }
}

/// A function of its own, so that all updates of a record type share its code.
fn with_record<R: 'static>(updated: Answer<Option<(Receipt, Untyped)>>) -> Answer<Option<(Receipt, R)>> {
    Answer::pending(async move {
        let Some((receipt, record)) = updated.await? else { return Ok(None) };
        Ok(Some((receipt, downcast(record))))
    })
}

fn update(
    origin: Origin,
    stored_type: StoredType,
    key: Vec<u8>,
    change: UntypedChange,
) -> Answer<Option<(Receipt, Untyped)>> {
    Answer::pending(async move {
        let updated: &RecordKey = &(stored_type.id, key.into());
        let change = &change;
        let closure = move |run: Arc<Run>| async move {
            let stored = run.snapshot.get(stored_type, updated.1.to_vec()).await?;
            let Some(Replacement { value, record }) = change(&run.origin, stored.as_deref())? else { return Ok(None) };
            run.write(Write::Put { record: stored_type.id, value })?;
            Ok(Some(record))
        };

        let options = TransactOptions { updated: Some(updated), ..TransactOptions::default() };
        let (receipt, record) = transact(&origin, options, closure).await?;
        Ok(record.map(|record| (receipt.of_update(), record)))
    })
}
