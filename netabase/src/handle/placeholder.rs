//! Lets a put under the placeholder of a generated key only replace a record. `schema/generated.rs` has the reason.
//!
//! The check is a read before the put. So a put can follow a concurrent removal of that record, like that of any other one.

use super::origin::Origin;
use super::{Answer, Receipt};
use crate::error::Result;
use crate::read::StoredType;
use crate::schema::{RecordOf, Schema, placeholder_of, put_would_create};

/// The placeholder of a record type, under which a call is about to put a record.
pub(super) struct Placeholder {
    pub(super) record: StoredType,
    pub(super) key: Vec<u8>,
}

impl Placeholder {
    /// Returns `None` if the record has another key.
    pub(super) fn of<S: Schema, R: RecordOf<S>>(record: &R) -> Option<Placeholder> {
        placeholder_of(record).map(|key| Placeholder { record: StoredType::of::<S, R>(), key })
    }

    pub(super) async fn has_record(&self, origin: &Origin) -> Result<bool> {
        // A node that lags could lack the record, or still have it.
        #[cfg(feature = "client")]
        if !self.record.vtable.eventual {
            origin.confirm_reads().await?;
        }
        Ok(origin.get(self.record, self.key.clone()).await?.is_some())
    }

    /// Fails if the put would create a record.
    pub(super) async fn check(&self, origin: &Origin) -> Result<()> {
        if self.has_record(origin).await? { Ok(()) } else { Err(put_would_create(self.record.vtable.name)) }
    }

    /// Starts the put after the check, if it has a placeholder.
    pub(super) fn guard(placeholder: Option<Placeholder>, origin: &Origin, put: Answer<Receipt>) -> Answer<Receipt> {
        let Some(placeholder) = placeholder else { return put };
        let origin = origin.clone();
        Answer::pending(async move {
            placeholder.check(&origin).await?;
            put.await
        })
    }
}
