//! The node whose records the schedule saves.
//!
//! Invariant: waiting for other nodes does not keep this one running.

use std::sync::{Arc, Weak};
use std::time::Duration;

use crate::directory::Disk;
use crate::error::{Error, Result};
use crate::eventual::ExchangedRecords;
use crate::network::{ClusterId, Network};
use crate::node::backup::{BackupParts, BackupSource, label, label_text};
use crate::node::{Node, PrivateNode};
use crate::tasks::time;

/// How long the first backup waits for eventually consistent records while none arrive.
const FETCH_SILENCE_MAX: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(100);
const SERIES_DIGITS: usize = 16;

#[derive(Debug)]
pub(crate) enum BackedUpNode {
    Member(Weak<Node>),
    Private { node: Weak<PrivateNode>, has_peers: bool },
}

impl BackedUpNode {
    /// Returns the name of the series: a hash of the cluster, the node, and its copy of the eventually consistent records.
    ///
    /// So a node begins a new series if it has founded another cluster after a lost disk. It also does if it has lost that copy,
    /// since nothing can confirm that the new one has all records.
    pub(super) fn series(&self) -> Result<String> {
        let cluster = match self {
            BackedUpNode::Member(node) => running(node)?.cluster,
            BackedUpNode::Private { node, .. } => running(node)?.network_id,
        };
        let mut hasher = blake3::Hasher::new_derive_key("netabase series of backups v1");
        hasher.update(&cluster.0).update(&self.network()?.peer_id().to_bytes());
        if let Some(eventual) = self.eventual()? {
            hasher.update(&eventual.records.copy().0);
        }
        Ok(hasher.finalize().to_hex()[..SERIES_DIGITS].to_owned())
    }

    /// Returns the label that the first archive of its backups has.
    pub(super) fn label(&self) -> Result<String> {
        let id = match self {
            BackedUpNode::Member(node) => running(node)?.cluster,
            BackedUpNode::Private { node, .. } => running(node)?.eventual.exchanged()?.records.copy(),
        };
        Ok(label_text(label(id)))
    }

    /// Returns the label of the cluster that this node has left with `recover_alone`.
    pub(super) fn recovered_from(&self) -> Result<Option<String>> {
        let BackedUpNode::Member(node) = self else { return Ok(None) };
        let left = running(node)?.recovery.as_ref().and_then(|recovery| ClusterId::parse(&recovery.left));
        Ok(left.map(|left| label_text(label(left))))
    }

    pub(super) fn disk(&self) -> Result<Weak<dyn Disk>> {
        match self {
            BackedUpNode::Member(node) => Ok(Arc::downgrade(&(running(node)?.volume()? as Arc<dyn Disk>))),
            BackedUpNode::Private { node, .. } => Ok(running(node)?.disk.clone()),
        }
    }

    /// Waits while a new node fetches the eventually consistent records. Otherwise its only backup would be empty for an interval.
    pub(super) async fn wait_for_first_fetch(&self, started: time::Instant) -> Result<()> {
        let mut progress = None;
        let mut deadline = time::now() + FETCH_SILENCE_MAX;
        while time::now() < deadline && self.is_fetching(started)? {
            time::sleep(POLL_INTERVAL).await;

            let current = self.eventual()?.and_then(|eventual| eventual.progress());
            if current != progress {
                progress = current;
                deadline = time::now() + FETCH_SILENCE_MAX;
            }
        }
        Ok(())
    }

    fn is_fetching(&self, started: time::Instant) -> Result<bool> {
        let network = self.network()?;
        if matches!(self, BackedUpNode::Private { has_peers: true, .. }) && network.connected_peers().is_empty() {
            return Ok(true);
        }
        Ok(self.eventual()?.is_some_and(|eventual| !eventual.has_fetched_all(started, &network)))
    }

    /// Fails unless a member has every write on which its cluster has agreed, and its first sync is complete.
    pub(super) async fn confirm_current(&self) -> Result<()> {
        let BackedUpNode::Member(node) = self else { return Ok(()) };
        let first_sync = running(node)?.first_sync.clone();
        first_sync.wait_briefly().await?;

        let reads = running(node)?.reads.clone();
        reads.wait().await.unwrap_or(Err(Error::ShutDown))
    }

    pub(super) fn parts(&self) -> Result<BackupParts<BackupSource>> {
        match self {
            BackedUpNode::Member(node) => running(node)?.backup_parts(),
            BackedUpNode::Private { node, .. } => running(node)?.backup_parts(),
        }
    }

    fn network(&self) -> Result<Network> {
        match self {
            BackedUpNode::Member(node) => Ok(running(node)?.network.clone()),
            BackedUpNode::Private { node, .. } => Ok(running(node)?.network.clone()),
        }
    }

    fn eventual(&self) -> Result<Option<ExchangedRecords>> {
        match self {
            BackedUpNode::Member(node) => running(node)?.eventual(),
            BackedUpNode::Private { node, .. } => running(node)?.eventual.exchanged().map(Some),
        }
    }
}

fn running<N>(node: &Weak<N>) -> Result<Arc<N>> {
    node.upgrade().ok_or(Error::ShutDown)
}
