//! Compares the eventually consistent records with those of the other nodes.

use super::Netabase;
use crate::error::Result;
use crate::eventual::Audit;
use crate::schema::Schema;

impl<S: Schema> Netabase<S> {
    /// Compares all records with `consistency = "eventual"` with those of each connected node, and restores what a node has
    /// lost.
    ///
    /// Nodes exchange new writes all the time, but do not notice that a disk has lost or changed an old record. So each node
    /// does this by itself with another one once a day. Call it if you doubt a disk. Reads and writes continue meanwhile.
    ///
    /// ```
    /// # use netabase::prelude::*;
    /// # use serde::{Deserialize, Serialize};
    /// # #[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
    /// # #[netabase(consistency = "eventual")]
    /// # struct Note { #[netabase(key)] id: u64 }
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> netabase::Result<()> {
    /// # let directory = tempfile::tempdir().expect("a temporary directory");
    /// # let db = Netabase::<Note>::start().data_dir(directory.path()).await?;
    /// let audit = db.audit().await?;
    /// for (node, records) in &audit.repaired {
    ///     println!("{node} had lost {records} records: check its disk");
    /// }
    /// # assert!(audit.compared.is_empty(), "there is no other node");
    /// # db.shutdown().await
    /// # }
    /// ```
    ///
    /// # Cancel safety
    /// If you drop the future, the audit continues, and its result is discarded.
    ///
    /// # Errors
    /// - [`Error::InvalidCall`](crate::Error::InvalidCall) on a client without a copy, and on a device. To download a scope
    ///   again, unsubscribe and subscribe.
    /// - [`Error::Configuration`](crate::Error::Configuration) if the schema has no such records.
    /// - [`Error::ShutDown`](crate::Error::ShutDown) after a shutdown.
    ///
    /// If a node cannot be compared, that is no error: it is in [`Audit::skipped`].
    pub async fn audit(&self) -> Result<Audit> {
        self.origin.full_copy("audit")?.audit().await
    }
}
