//! Stores those of some records that the database lacks.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use super::bulk::{Writes, encode_all, import_all};
use super::origin::Origin;
use super::{Answer, Netabase, Receipt};
use crate::command::Write;
use crate::error::{Error, Result};
use crate::read::StoredType;
use crate::schema::{RecordOf, Schema};

impl<S: Schema> Netabase<S> {
    /// Stores those of these records whose key has none, and returns their number. You can repeat the call.
    ///
    /// A key with a record in the [`trash`](Self::trash) gets that record back. Equal imports count once, also on different copies. A client
    /// with a copy of these records syncs first. A node uses the records that it has: in a private network, let it meet a peer first.
    ///
    /// ```rust,no_run
    /// use netabase::{Text, prelude::*};
    ///
    /// #[derive(Clone, serde::Serialize, serde::Deserialize, NetabaseSchema)]
    /// #[netabase(consistency = "eventual")]
    /// struct Note {
    ///     #[netabase(key)]   id: u64,
    ///     #[netabase(merge)] body: Text,
    /// }
    ///
    /// async fn import(db: &Netabase<Note>, file: &str) -> Result<u64, Box<dyn std::error::Error>> {
    ///     let notes: Vec<Note> = serde_json::from_str(file)?;
    ///     Ok(db.import_records(notes).await?)
    /// }
    /// ```
    ///
    /// # Cancel safety
    /// As for [`put_records`](Self::put_records).
    ///
    /// # Errors
    /// [`Error::Network`] if the copy is offline or blocked: nothing was written. Otherwise as for [`put_records`](Self::put_records),
    /// whose [`Error::Batch`] counts the skipped records as written.
    pub fn import_records<R, I>(&self, records: I) -> Answer<u64>
    where
        R: RecordOf<S>,
        I: IntoIterator<Item = R>,
        I::IntoIter: Send + 'static,
    {
        let stored = StoredType::of::<S, R>();
        let insert = move |value| Write::Insert { record: stored.id, value };
        let inserts = encode_all::<S, R>(self.origin.clone(), records.into_iter(), insert);
        Answer::pending(insert_missing(self.origin.clone(), stored, inserts))
    }
}

/// Makes the inserts, and returns the number of new records.
pub(super) async fn insert_missing(origin: Origin, stored: StoredType, inserts: Writes<'_>) -> Result<u64> {
    origin.sync_copy_of(stored.id).await?;

    let new = Arc::new(AtomicU64::new(0));
    let counter = Arc::clone(&new);
    let count = move |_, outcome| match outcome {
        Ok(receipt) => {
            counter.fetch_add(1, Ordering::Relaxed);
            Ok(receipt)
        }
        Err(Error::AlreadyExists { .. }) => Ok(Receipt::nothing()),
        Err(error) => Err(error),
    };
    import_all(origin, stored.vtable, inserts, count).await?;
    Ok(new.load(Ordering::Relaxed))
}
