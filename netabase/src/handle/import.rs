//! Stores those of some records that the database lacks.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use futures::FutureExt;

use super::bulk::{Writes, encode_all, with_sizes, write_all};
use super::origin::Origin;
use super::pipeline::{IN_FLIGHT_MAX, run_all};
use super::{Answer, Netabase, Receipt};
use crate::command::Write;
use crate::error::{Error, Result};
use crate::read::StoredType;
use crate::schema::{RecordOf, Schema};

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
        let stored = StoredType::of::<S, R>();
        if const { R::__VTABLE.merged.is_none() } {
            let insert = move |value| Write::Insert { record: stored.id, value };
            let inserts = encode_all::<S, R>(db.origin.clone(), records, insert);
            return Answer::pending(insert_missing(db.origin.clone(), stored, inserts));
        }

        Answer::pending(async move {
            let origin = &db.origin;
            origin.sync_copy_of(stored.id).await?;

            let new = NewRecords::default();
            let sized = with_sizes::<S, R>(origin.clone(), Box::new(records));
            let insert = |record| FutureExt::map(db.insert_record(record), new.counter());
            run_all(sized, IN_FLIGHT_MAX, origin.window(), insert).await?;
            Ok(new.count())
        })
    }
}

/// Makes the inserts, and returns the number of new records.
pub(super) async fn insert_missing(origin: Origin, stored: StoredType, inserts: Writes<'_>) -> Result<u64> {
    origin.sync_copy_of(stored.id).await?;

    let new = NewRecords::default();
    let count = new.counter();
    write_all(origin, stored.vtable, inserts, move |_, outcome| count(outcome)).await?;
    Ok(new.count())
}

#[derive(Default)]
struct NewRecords(Arc<AtomicU64>);

impl NewRecords {
    /// Returns a function for the outcome of each insert. A record that exists is no failure.
    fn counter(&self) -> impl Fn(Result<Receipt>) -> Result<Receipt> + use<> {
        let count = Arc::clone(&self.0);
        move |outcome| match outcome {
            Ok(receipt) => {
                count.fetch_add(1, Ordering::Relaxed);
                Ok(receipt)
            }
            Err(Error::AlreadyExists { .. }) => Ok(Receipt::nothing()),
            Err(error) => Err(error),
        }
    }

    fn count(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}
