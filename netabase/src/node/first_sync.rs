//! Decides when a new, replaced or rebuilt node has fetched the eventually consistent records.
//!
//! Invariants:
//! - The node needs a complete fetch from each other node, since some of them may be new, too.
//! - It skips the nodes that are gone, but only after a complete fetch from a node whose own first sync is complete.
//! - A restart does not end the wait: a meta row of `eventual.redb` records it.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use libp2p::PeerId;
use tokio::sync::watch;

use crate::cluster::Round;
use crate::cluster::rpc::ask_once;
use crate::cluster::tool_message::HasSynced;
use crate::consensus::{LocalStatus, Replica};
use crate::error::Result;
use crate::eventual::{ClusterNodes, ExchangedRecords};
use crate::network::Network;
use crate::rights::{FirstSync, MissingRules};
use crate::storage::Store;
use crate::tasks::time::{self, Instant};

const META_NAME: &str = "first sync";
const PENDING: Bytes = Bytes::from_static(&[1]);
const COMPLETE: Bytes = Bytes::from_static(&[0]);

pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// A node counts as gone after this time without a connection.
const ABSENCE_MAX: Duration = Duration::from_secs(3);
/// If it is connected, or has left in the middle of a fetch, it counts as gone after this time without any records.
const SILENCE_MAX: Duration = Duration::from_secs(30);
pub(super) const ASK_INTERVAL: Duration = Duration::from_millis(500);
const ASK_SILENCE_MAX: Duration = Duration::from_secs(2);

pub(super) fn begin(eventual: &mut Store) -> Result<()> {
    eventual.set_meta(META_NAME, PENDING)
}

pub(super) fn load(eventual: &Store) -> Result<FirstSync> {
    Ok(FirstSync::new(eventual.meta(META_NAME)? != Some(PENDING)))
}

/// What a node says about its first sync.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Answer {
    Complete,
    Pending,
    Missing,
}

pub(super) async fn ask(network: &Network, node: PeerId) -> Answer {
    match ask_once(network, node, HasSynced {}, ASK_SILENCE_MAX).await {
        Some(Ok(true)) => Answer::Complete,
        Some(Ok(false)) => Answer::Pending,
        _ => Answer::Missing,
    }
}

/// The members with which a node exchanges records. Clients with a full copy are among them only after the first sync, and
/// not in a cluster with rules.
#[derive(Debug)]
pub(super) struct ServedMembers {
    pub(super) replica: Arc<Replica>,
    pub(super) first_sync: FirstSync,
    pub(super) missing_rules: MissingRules,
}

impl ClusterNodes for ServedMembers {
    fn contains(&self, peer: PeerId) -> bool {
        self.replica.contains(peer)
    }

    fn list(&self) -> Vec<PeerId> {
        self.replica.list()
    }

    fn has_client(&self, peer: PeerId) -> bool {
        self.first_sync.is_complete() && !self.missing_rules.are_missing() && self.replica.has_client(peer)
    }
}

pub(super) struct FirstSyncTask {
    pub(super) first_sync: FirstSync,
    pub(super) eventual: ExchangedRecords,
    pub(super) replica: Arc<Replica>,
    pub(super) network: Network,
    pub(super) local_status: watch::Receiver<LocalStatus>,
    pub(super) admitted: Round,
}

impl FirstSyncTask {
    pub(super) async fn run(self) {
        tracing::info!("this node serves no eventually consistent records until it has fetched them");
        self.wait_for_fetches().await;
        self.first_sync.complete();
        tracing::info!("the first sync is complete");

        if let Err(error) = self.eventual.records.put_meta(META_NAME, COMPLETE).await {
            tracing::warn!(%error, "cannot store the end of the first sync, so the next start waits for it again");
        }
    }

    async fn wait_for_fetches(&self) {
        let mut fetched = BTreeSet::new();
        let mut listed = BTreeSet::new();
        let mut progress = None;
        let mut connected_at = Instant::now();
        let mut received_at = connected_at;
        loop {
            let now = Instant::now();
            let Some(mut awaited) = self.other_nodes() else {
                connected_at = now;
                received_at = now;
                time::sleep(POLL_INTERVAL).await;
                continue;
            };

            listed.extend(awaited.iter().copied());
            let fetched_before = fetched.len();
            fetched.extend(awaited.iter().copied().filter(|peer| self.eventual.fetched_at(*peer).is_some()));
            awaited.retain(|peer| !fetched.contains(peer));
            if awaited.is_empty() {
                // A node was removed. The others may have got its records after their fetches.
                if listed != fetched {
                    self.fetch_again(&fetched).await;
                }
                return;
            }

            let progress_before = std::mem::replace(&mut progress, self.eventual.progress());
            // A single page may take minutes on a narrow link.
            let is_receiving = awaited.iter().any(|peer| self.network.has_moved_within(*peer, ABSENCE_MAX));
            if is_receiving || progress != progress_before || fetched.len() > fetched_before {
                received_at = now;
            }
            if awaited.iter().any(|peer| self.network.is_connected(*peer)) {
                connected_at = now;
            }

            let is_interrupted = progress.is_some_and(|progress| progress.done < progress.total);
            let are_absent = now - connected_at >= ABSENCE_MAX && !is_interrupted;
            let are_silent = now - received_at >= SILENCE_MAX;
            if (are_absent || are_silent) && self.may_skip_others(&fetched).await {
                tracing::warn!(nodes = ?awaited, "the first sync skips nodes that send no records: check them");
                return;
            }
            if are_silent {
                tracing::warn!(
                    nodes = ?awaited,
                    "no other node sends all eventually consistent records, so this one serves none: start or repair one \
                     of them. If they are lost, remove them, or use `recover_alone`"
                );
                received_at = now;
            }
            time::sleep(if are_absent { ASK_INTERVAL } else { POLL_INTERVAL }).await;
        }
    }

    /// Returns whether this node has the records of one whose own first sync is complete.
    async fn may_skip_others(&self, fetched: &BTreeSet<PeerId>) -> bool {
        // If this program has the first such type of the cluster, the other nodes exchange no records.
        let is_active = |(record, _)| self.replica.versions().active(record).is_some();
        if !self.eventual.records.catalog().records().any(is_active) {
            return true;
        }

        for node in fetched {
            if ask(&self.network, *node).await == Answer::Complete {
                // The earlier fetch may have preceded the end of its first sync.
                self.fetch_again(fetched).await;
                return self.network.is_connected(*node);
            }
        }
        false
    }

    /// Waits for the next fetch from each connected node, unless these nodes send nothing.
    async fn fetch_again(&self, nodes: &BTreeSet<PeerId>) {
        let since = Instant::now();
        let is_receiving = || nodes.iter().any(|node| self.network.has_moved_within(*node, ABSENCE_MAX));
        while !self.eventual.has_fetched_all(since, &self.network) && (since.elapsed() < ABSENCE_MAX || is_receiving())
        {
            time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Returns `None` while the roster of this node may be an early one.
    fn other_nodes(&self) -> Option<Vec<PeerId>> {
        let LocalStatus { applied, votes, rebuilding, .. } = *self.local_status.borrow();
        let me = self.network.peer_id();
        if applied < self.admitted || rebuilding || !self.replica.contains(me) {
            return None;
        }

        let mut others = self.replica.list();
        others.retain(|peer| *peer != me);
        // A sole founder that has lost its directory is alone in the first rounds, but has no vote there.
        (votes || !others.is_empty()).then_some(others)
    }
}
