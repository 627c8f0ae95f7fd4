//! Reads that need no majority.

use super::Netabase;
use crate::schema::Schema;

impl<S: Schema> Netabase<S> {
    /// Returns a handle whose reads return what the node has, however old that is. Its watches wait through an outage without an error.
    ///
    /// A plain read has each write that was acknowledged more than 5 seconds ago, or on slow links up to 30. A node that cannot be
    /// sure of that first asks a majority, and fails with [`Error::NoQuorum`](crate::Error::NoQuorum) without one. Use this handle
    /// where old records are better than none, and never for logins or balances.
    ///
    /// Writes, transactions and [`linearizable`](Self::linearizable) reads still need a majority. So do the reads of a client that
    /// [`ClientRules`](crate::ClientRules) limit, since its user may have lost their rights. Eventually consistent records never do.
    ///
    /// ```
    /// # use netabase::prelude::*;
    /// # use netabase::testing::Cluster;
    /// # use serde::{Deserialize, Serialize};
    /// # #[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
    /// # struct Article { #[netabase(key)] id: u64 }
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> netabase::Result<()> {
    /// # let mut cluster = Cluster::<Article>::start(3).await?;
    /// let db = cluster.node(0);
    /// db.put_record(Article { id: 7 }).await?;
    /// cluster.partition([&[0], &[1, 2]]);
    /// assert_eq!(db.stale().count(Article::all()).await?, 1);
    /// # cluster.heal();
    /// # cluster.shutdown().await
    /// # }
    /// ```
    #[must_use]
    pub fn stale(&self) -> Netabase<S> {
        Netabase { origin: self.origin.stale(), ..self.clone() }
    }
}
