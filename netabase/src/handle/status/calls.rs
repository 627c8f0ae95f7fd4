//! The calls that return the status.

use super::Status;
use crate::error::Result;
use crate::eventual::SyncProgress;
use crate::handle::Netabase;
#[cfg(feature = "dht")]
use crate::handle::published::Progress;
use crate::schema::Schema;

impl<S: Schema> Netabase<S> {
    /// Returns the current state of this node and its cluster, also after the node has [failed](Status::failure).
    ///
    /// ```
    /// # use netabase::prelude::*;
    /// # use serde::{Deserialize, Serialize};
    /// # #[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
    /// # struct Account { #[netabase(key)] id: u64 }
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> netabase::Result<()> {
    /// # let directory = tempfile::tempdir().expect("a temporary directory");
    /// # let db = Netabase::<Account>::start().data_dir(directory.path()).await?;
    /// let status = db.status().await?;
    /// println!("cluster {}, {} voters, leader {:?}", status.cluster, status.voters().count(), status.leader);
    /// assert_eq!(status.leader, Some(db.peer_id())); // a cluster of one leads itself
    /// # db.shutdown().await
    /// # }
    /// ```
    ///
    /// # Cancel safety
    /// Dropping the future has no effect on the records, and frees what the call holds.
    ///
    /// # Errors
    /// - [`Error::ShutDown`](crate::Error::ShutDown) after a shutdown.
    /// - [`Error::NoQuorum`](crate::Error::NoQuorum) if a client reaches no member.
    pub async fn status(&self) -> Result<Status> {
        let status = self.origin.status().await?;
        #[cfg(feature = "dht")]
        let status = Status { published: self.publishing.as_ref().is_some_and(Progress::is_complete), ..status };
        Ok(status)
    }

    /// Returns how far this node, or the copy of this client, has got with its last long fetch of eventually consistent records.
    /// [`Event::SyncProgressed`](crate::Event::SyncProgressed) reports changes. This call needs no connection.
    ///
    /// `None` if there was no such fetch since the start. A fetch of a few kilobytes is not reported.
    #[must_use]
    pub fn sync_progress(&self) -> Option<SyncProgress> {
        self.origin.exchanged("sync_progress").ok()?.progress()
    }
}
