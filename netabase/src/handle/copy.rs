//! The state of the sync of a copy.

use super::Netabase;
use crate::client::{Client, Shared, SyncStatus};
#[cfg(doc)]
use crate::error::Error;
use crate::error::{HandleKind, Result};
use crate::schema::Schema;

impl<S: Schema> Netabase<S> {
    /// Returns whether the copy of this client has synced, and if not, why. Needs no connection.
    ///
    /// # Cancel safety
    /// It changes no record.
    ///
    /// # Errors
    /// [`Error::InvalidCall`] if this is no client with a [`data_dir`](crate::Connect::data_dir).
    pub async fn sync_status(&self) -> Result<SyncStatus> {
        self.with_copy("sync_status")?.sync_status().await
    }

    /// Waits until the status differs from this one, and returns it.
    ///
    /// # Cancel safety
    /// It changes no record.
    ///
    /// # Errors
    /// As [`sync_status`](Self::sync_status).
    pub async fn sync_status_after(&self, last: &SyncStatus) -> Result<SyncStatus> {
        self.with_copy("sync_status_after")?.next_sync_status(|status| status != last).await
    }

    /// Waits until a member has decided about the writes before this call, and the copy has the records of that member. Call it before
    /// the first read of a new copy, and before a short program ends. A device may have [refused writes](Self::refused_writes) then.
    /// It waits neither for later writes nor for denied [scopes](Self::scopes).
    ///
    /// # Cancel safety
    /// It changes no record, and the sync continues.
    ///
    /// # Errors
    /// Those of [`sync_status`](Self::sync_status), and [`Error::Network`] with the cause if the copy is offline or blocked for
    /// as long as a call may take, for example because a write waits for an upgrade of the nodes.
    pub async fn synced(&self) -> Result<()> {
        self.with_copy("synced")?.synced().await
    }

    /// Closes the connections of this copy, for example while the app is in the background. It then works as without a network.
    ///
    /// # Errors
    /// As [`sync_status`](Self::sync_status).
    pub fn pause_sync(&self) -> Result<()> {
        self.with_copy("pause_sync").map(|client| client.set_sync_paused(true))
    }

    /// Connects again, after a pause or when the system reports a new network. It replaces the open connections, which may be
    /// dead. A call that waits for a member meanwhile is treated as after any lost connection.
    ///
    /// Without this call, an idle copy takes up to half a minute to detect that its node has failed or returned. It sends only a few
    /// messages per minute until its next write, and still receives changes.
    ///
    /// A copy that the nodes refuse, as after its token has expired, also idles for up to half a minute. This call, `set_token` and
    /// `synced` end that wait.
    ///
    /// # Errors
    /// As [`sync_status`](Self::sync_status).
    pub fn resume_sync(&self) -> Result<()> {
        self.with_copy("resume_sync").map(|client| client.set_sync_paused(false))
    }

    fn with_copy(&self, call: &'static str) -> Result<&Shared> {
        with_copy(self.origin.backend().as_client(), call)
    }
}

pub(super) fn with_copy<'c>(client: Option<&'c Client>, call: &'static str) -> Result<&'c Shared> {
    let refused = || HandleKind::ClientWithCopy.needed_by(call);
    client.map(|client| &*client.shared).filter(|client| client.copy().is_some()).ok_or_else(refused)
}
