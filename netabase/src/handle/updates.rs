//! The update of one agreed record, as a transaction that never fails because of other writers.

use std::sync::Arc;

use super::encode::encode_update;
use super::transaction::{Run, TransactOptions, transact};
use super::{Netabase, Receipt};
use crate::command::{RecordKey, Write};
use crate::error::Result;
use crate::read::StoredType;
use crate::read::typed::decode_found;
use crate::schema::{Key, RecordOf, Schema};

impl<S: Schema> Netabase<S> {
    /// Replaces a record by the result of `change`, and returns that. If it is `None`, nothing is written.
    pub(crate) async fn update_in_turn<R: RecordOf<S>>(
        &self,
        key: &R::Key,
        change: impl Fn(Option<R>) -> Result<Option<R>> + Send + Sync + 'static,
    ) -> Result<Option<(Receipt, R)>> {
        let stored_type = StoredType::of::<S, R>();
        let updated: &RecordKey = &(stored_type.id, key.to_bytes().into());
        let change = &change;
        let closure = move |run: Arc<Run>| async move {
            run.note_write_call();
            let stored = run.snapshot.get(stored_type, updated.1.to_vec()).await?;
            let Some(record) = change(decode_found(stored.clone())?)? else { return Ok(None) };
            let value = encode_update::<S, R>(&run.origin, &record, stored.as_deref())?;
            run.write(Write::Put { record: stored_type.id, value })?;
            Ok(Some(record))
        };

        let options = TransactOptions { updated: Some(updated), ..TransactOptions::default() };
        let (receipt, record) = transact(&self.origin, options, closure).await?;
        Ok(record.map(|record| (receipt.of_update(), record)))
    }
}
