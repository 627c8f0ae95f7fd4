//! Stores those of some records that the database lacks.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use super::encode::encode_unmarked;
use super::origin::Origin;
use super::pipeline::{IN_FLIGHT_MAX, run_all};
use super::{Answer, Netabase, Receipt};
use crate::error::{Error, Result};
use crate::schema::{Key, RecordId, RecordOf, Schema};

impl<S: Schema> Netabase<S> {
    /// Stores those of these records whose key has none, and returns their number. You can repeat the call.
    ///
    /// A put on a new copy would create records that the nodes already have, and each text would then be there twice. So a client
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
        let db = self.clone();
        let records = records.into_iter();
        Answer::pending(async move {
            let origin = &db.origin;
            let sized = records
                .map(|record| Ok((record.key().to_bytes(), encode_unmarked::<S, R>(origin, &record)?.len(), record)));
            insert_missing(origin, RecordId::of_member::<S, R>(), sized, |record| db.insert_record(record)).await
        })
    }
}

/// Runs `insert` for each value, which comes with its key and its size in bytes. Returns the number of new records.
pub(super) async fn insert_missing<V>(
    origin: &Origin,
    record: RecordId,
    values: impl Iterator<Item = Result<(Vec<u8>, usize, V)>>,
    insert: impl Fn(V) -> Answer<Receipt>,
) -> Result<u64> {
    origin.sync_copy_of(record).await?;

    let count = Arc::new(AtomicU64::new(0));
    run_all(values, IN_FLIGHT_MAX, origin.window(), |value| counted(insert(value), Arc::clone(&count))).await?;
    Ok(count.load(Ordering::Relaxed))
}

async fn counted(insert: Answer<Receipt>, count: Arc<AtomicU64>) -> Result<Receipt> {
    match insert.await {
        Ok(receipt) => {
            count.fetch_add(1, Ordering::Relaxed);
            Ok(receipt)
        }
        Err(Error::AlreadyExists { .. }) => Ok(Receipt::nothing()),
        Err(error) => Err(error),
    }
}
