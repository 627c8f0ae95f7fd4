//! Gives an eventually consistent record another key.

use std::sync::Mutex;

use bytes::Bytes;

use super::encode::encode_update;
use super::save::{Change, key_is_kept, save};
use super::{Answer, Netabase, Receipt};
#[cfg(doc)]
use crate::error::Error;
use crate::read::StoredType;
use crate::schema::{Eventual, IntoKey, Key, RecordOf, Schema, merge};
use crate::sync::lock;

impl<S: Schema> Netabase<S> {
    /// Gives a record with `consistency = "eventual"` the key that the closure sets, for example one in another scope. Returns the new
    /// record, or `None` if there is none. The closure may run several times.
    ///
    /// This is an insert and a removal in one step. If someone else changes the record at the same time, that change stays
    /// under the old key, so both records exist. To move a record within a scope, change a plain field such as `folder` instead.
    ///
    /// ```
    /// # use netabase::prelude::*;
    /// # #[derive(Clone, serde::Serialize, serde::Deserialize, NetabaseSchema)]
    /// # #[netabase(consistency = "eventual")]
    /// # struct Note { #[netabase(key, scope)] team: u64, #[netabase(key)] id: u64, title: String }
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> netabase::Result<()> {
    /// # let directory = tempfile::tempdir().expect("a temporary directory");
    /// # let db = Netabase::<Note>::start().data_dir(directory.path()).await?;
    /// db.insert_record(Note { team: 7, id: 1, title: "Plan".into() }).await?;
    /// db.move_record::<Note>((7, 1), |note| note.team = 8).await?;
    /// assert!(db.get_record::<Note>((7, 1)).await?.is_none() && db.get_record::<Note>((8, 1)).await?.is_some());
    /// # db.shutdown().await
    /// # }
    /// ```
    ///
    /// # Errors
    /// Nothing was written:
    /// - [`Error::AlreadyExists`] if the new key has a record.
    /// - [`Error::InvalidCall`] if the closure keeps the key, or if the record has values that only a newer program can read.
    ///
    /// Otherwise as for [`put_record`](Self::put_record).
    pub fn move_record<R: RecordOf<S> + Eventual>(
        &self,
        key: impl IntoKey<R::Key>,
        change: impl Fn(&mut R) + Send + Sync + 'static,
    ) -> Answer<Option<(Receipt, R)>> {
        let origin = self.origin.clone();
        let key = key.into_key().to_bytes();
        Answer::pending(async move {
            let last = Mutex::new(None);
            let moved = async |stored: Bytes| {
                let mut record = R::__decode(&stored)?;
                change(&mut record);
                if record.key().to_bytes() == key {
                    return Err(key_is_kept(R::NAME));
                }

                merge::forget_changes(&mut record);
                let value = encode_update::<S, R>(&origin, &record, Some(&stored))?;
                *lock(&last) = Some(record);
                Ok(Change::Move(value))
            };
            let applied = save(&origin, StoredType::of::<S, R>(), &key, &moved).await?;
            Ok(applied.map(Receipt::local).zip(lock(&last).take()))
        })
    }
}
