//! The node whose records the schedule saves.
//!
//! Invariant: waiting for other nodes does not keep this one running.

use std::sync::{Arc, Weak};
use std::time::Duration;

use futures::future::BoxFuture;

use crate::backup::format::{BackupParts, BackupSource, label, label_text};
use crate::directory::Disk;
use crate::error::{Error, Result};
use crate::eventual::ExchangedRecords;
use crate::network::{ClusterId, Network};
use crate::tasks::time;

/// How long the first backup waits for eventually consistent records while none arrive.
const FETCH_SILENCE_MAX: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(100);
const SERIES_DIGITS: usize = 16;

/// What backups need from a running node.
pub(crate) trait NodeRecords: Send + Sync {
    /// Returns the id of its cluster or its private network.
    fn network_id(&self) -> ClusterId;

    /// Returns the id from which the first archive of its backups takes its label.
    fn first_archive_id(&self) -> Result<ClusterId>;

    /// Returns the cluster that it has left with `recover_alone`.
    fn left_cluster(&self) -> Option<ClusterId>;

    fn network(&self) -> &Network;

    fn exchanged(&self) -> Result<Option<ExchangedRecords>>;

    fn disk(&self) -> Result<Weak<dyn Disk>>;

    /// Fails unless a member has every write on which its cluster has agreed, and its first sync is complete.
    fn confirm_current(&self) -> BoxFuture<'static, Result<()>>;

    /// Returns all records for a backup, with every write that it has applied. Writes nothing to the disk.
    fn backup_parts(&self) -> Result<BackupParts<BackupSource>>;
}

#[derive(Debug)]
pub(crate) struct BackedUpNode {
    node: Weak<dyn NodeRecords>,
    /// Whether the first backup waits for a connection to another node.
    awaits_peer: bool,
}

impl BackedUpNode {
    pub(crate) fn new(node: &Arc<impl NodeRecords + 'static>) -> Self {
        BackedUpNode { node: Arc::downgrade(node) as Weak<dyn NodeRecords>, awaits_peer: false }
    }

    pub(crate) fn awaiting_peer(self, awaits_peer: bool) -> Self {
        BackedUpNode { awaits_peer, ..self }
    }

    /// Returns the name of the series: a hash of the cluster, the node, and its copy of the eventually consistent records.
    ///
    /// So a node begins a new series if it has founded another cluster after a lost disk. It also does if it has lost that copy,
    /// since nothing can confirm that the new one has all records.
    pub(super) fn series(&self) -> Result<String> {
        let node = self.running()?;
        let mut hasher = blake3::Hasher::new_derive_key("netabase series of backups v1");
        hasher.update(&node.network_id().0).update(&node.network().peer_id().to_bytes());
        if let Some(eventual) = node.exchanged()? {
            hasher.update(&eventual.records.copy().0);
        }
        Ok(hasher.finalize().to_hex()[..SERIES_DIGITS].to_owned())
    }

    /// Returns the label that the first archive of its backups has.
    pub(super) fn label(&self) -> Result<String> {
        Ok(label_text(label(self.running()?.first_archive_id()?)))
    }

    /// Returns the label of the cluster that this node has left with `recover_alone`.
    pub(super) fn recovered_from(&self) -> Result<Option<String>> {
        Ok(self.running()?.left_cluster().map(|left| label_text(label(left))))
    }

    pub(super) fn disk(&self) -> Result<Weak<dyn Disk>> {
        self.running()?.disk()
    }

    /// Waits while a new node fetches the eventually consistent records. Otherwise its only backup would be empty for an interval.
    pub(super) async fn wait_for_first_fetch(&self, started: time::Instant) -> Result<()> {
        let mut progress = None;
        let mut deadline = time::now() + FETCH_SILENCE_MAX;
        while time::now() < deadline && self.is_fetching(started)? {
            time::sleep(POLL_INTERVAL).await;

            let current = self.running()?.exchanged()?.and_then(|eventual| eventual.progress());
            if current != progress {
                progress = current;
                deadline = time::now() + FETCH_SILENCE_MAX;
            }
        }
        Ok(())
    }

    fn is_fetching(&self, started: time::Instant) -> Result<bool> {
        let node = self.running()?;
        if self.awaits_peer && node.network().connected_peers().is_empty() {
            return Ok(true);
        }
        Ok(node.exchanged()?.is_some_and(|eventual| !eventual.has_fetched_all(started, node.network())))
    }

    pub(super) async fn confirm_current(&self) -> Result<()> {
        let confirmed = self.running()?.confirm_current();
        confirmed.await
    }

    pub(super) fn parts(&self) -> Result<BackupParts<BackupSource>> {
        self.running()?.backup_parts()
    }

    fn running(&self) -> Result<Arc<dyn NodeRecords>> {
        self.node.upgrade().ok_or(Error::ShutDown)
    }
}
