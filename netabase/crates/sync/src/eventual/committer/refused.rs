//! Lists, retries and dismisses the refused writes of a copy.

use super::{Author, EventualRecords};
use crate::command::{RequestId, Write, WriteRequest};
use crate::error::Result;
use crate::eventual::local_copy::{Batch, check_retry, refused_after, to_store_again};
use crate::eventual::scopes::hash;
use crate::eventual::{Basis, Refused};

impl EventualRecords {
    /// Returns the refused writes, oldest first.
    pub fn refused(&self) -> Result<Vec<Refused>> {
        let view = self.view();
        refused_after(&view, 0)?.map(|refused| to_store_again(&view, self.catalog(), refused?)).collect()
    }

    /// Makes a refused write again, and dismisses it. Does nothing if it was dismissed.
    pub async fn retry(&self, id: u64) -> Result<()> {
        let found = refused_after(&self.view(), id.saturating_sub(1))?.next().transpose()?;
        let Some(refused) = found.filter(|refused| refused.id == id) else { return Ok(()) };

        // First, since the write keeps what others have changed in the record.
        let of_record = refused.clone();
        self.change(move |batch| batch.restore_record_of(&of_record)).await??;

        let Refused { record, key, value, .. } = {
            let view = self.view();
            check_retry(&view, self.catalog(), &refused)?;
            to_store_again(&view, self.catalog(), refused)?
        };
        let write = value.map_or(Write::Remove { record, key }, |value| Write::Put { record, value });

        // Overlapping calls have computed the same changes, which must count once.
        let request = WriteRequest::new(RequestId(hash(b"retry", &id.to_be_bytes())));
        let outcome = self.write_or_retry(Author::default(), Some(request), Basis::Nothing, write, Some(id)).await?;
        outcome.map_err(|refusal| refusal.into_error(self.catalog()))?;
        self.dismiss(id).await
    }

    pub async fn dismiss(&self, id: u64) -> Result<()> {
        let dismiss = move |batch: &mut Batch<'_>| {
            batch.dismiss_refused(id);
            Ok(())
        };
        self.change(dismiss).await
    }
}
