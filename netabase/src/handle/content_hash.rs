//! A hash by which two nodes can be compared.

use std::fmt;

use super::Netabase;
use crate::error::Result;
use crate::schema::Schema;
use crate::tasks;

/// A hash of all eventually consistent records of a node. Returned by [`Netabase::content_hash`].
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub struct ContentHash([u8; 32]);

impl<S: Schema> Netabase<S> {
    /// Returns a hash of all records with `consistency = "eventual"`. Nodes with the same records have the same hash, also if
    /// their programs have different versions of a record type.
    ///
    /// The call reads every such record. For the other records, there is [`state_hash`](Self::state_hash).
    ///
    /// ```
    /// # use netabase::prelude::*;
    /// # use serde::{Deserialize, Serialize};
    /// #[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
    /// #[netabase(consistency = "eventual")]
    /// struct Note {
    ///     #[netabase(key)]
    ///     id: u64,
    /// }
    ///
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> netabase::Result<()> {
    /// # let directory = tempfile::tempdir().expect("a temporary directory");
    /// # let db = Netabase::<Note>::start().data_dir(directory.path()).await?;
    /// let before = db.content_hash().await?;
    /// db.put_record(Note { id: 7 }).await?;
    /// assert_ne!(db.content_hash().await?, before);
    /// db.remove_record::<Note>(7).await?;
    /// assert_eq!(db.content_hash().await?, before);
    /// # db.shutdown().await
    /// # }
    /// ```
    ///
    /// # Cancel safety
    /// Dropping the future has no effect on the records. A pass over them that has begun runs to its end.
    ///
    /// # Errors
    /// - [`Error::InvalidCall`](crate::Error::InvalidCall) on a client without a copy, and on a device.
    /// - [`Error::Storage`](crate::Error::Storage) if the records cannot be read.
    /// - [`Error::Configuration`](crate::Error::Configuration) if the schema has no such records.
    /// - [`Error::ShutDown`](crate::Error::ShutDown) after a shutdown.
    pub async fn content_hash(&self) -> Result<ContentHash> {
        let records = self.origin.full_copy("content_hash")?.records;
        let hash = tasks::spawn_blocking(move || records.content_hash()).await;
        hash?.map(ContentHash)
    }
}

impl fmt::Display for ContentHash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}

impl fmt::Debug for ContentHash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}
