//! Forgets the history: each node drops its old changes and rounds, and rewrites its files.
//!
//! Invariant: a node reports that it is done only after all of that is durable. After a crash, it starts over.

use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use libp2p::PeerId;

use super::Node;
use super::damage::SAVE_RECORDS;
use super::upkeep::compact;
use super::volume::{SnapshotFile, Volume};
use crate::cluster::{Round, Submitter};
use crate::command::{Action, ErasureStep, MemberId, RequestsStep};
use crate::consensus::{Replica, member_id};
use crate::error::{Error, Result};
use crate::eventual::{ClusterNodes as _, ExchangedRecords};
use crate::machine::{Erasure, requests_with_values};
use crate::network::Network;
use crate::storage::{StoreKind, Urgency};
use crate::sync::lock;
use crate::tasks::{self, time};

/// In this time, running watches read the changes that are about to be dropped.
const PAUSE: Duration = Duration::from_secs(1);
const RETRY_PAUSE: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(100);
const CALL_TIMEOUT: Duration = Duration::from_secs(300);
/// A single attempt may fail because a reader or a snapshot is using a file.
const FAILURES_MAX: u32 = 3;

const ENGINE_ADVICE: &str = "Only redb can erase them, but new backups do not have them. Restart a node that has \
    `StoreKind::Memory` with `StoreKind::Redb`. Replace a node on fjall or sled by a new one on redb, and then delete its \
    directory. Then repeat the call";

/// Why the attempts of this node keep failing.
pub(super) type ErasureFailure = Arc<Mutex<Option<String>>>;

pub(super) struct Eraser {
    pub(super) me: MemberId,
    pub(super) replica: Weak<Replica>,
    pub(super) volume: Arc<dyn Volume>,
    pub(super) submitter: Arc<Submitter>,
    pub(super) eventual: Option<ExchangedRecords>,
    pub(super) network: Network,
    pub(super) failure: ErasureFailure,
    pub(super) store: StoreKind,
    pub(super) has_agreed_types: bool,
}

impl Eraser {
    pub(super) async fn run(self) -> Option<()> {
        let mut applied = self.replica.upgrade()?.follow();
        let mut failures = 0;
        loop {
            time::sleep(PAUSE).await;
            applied.mark_unchanged();
            if let Err(error) = self.erase_if_pending(&*self.replica.upgrade()?).await {
                tracing::warn!(%error, "cannot forget the history yet, trying again");
                failures += u32::from(matches!(error, Error::Storage { .. }));
                *lock(&self.failure) = (failures >= FAILURES_MAX).then(|| error.to_string());
                time::sleep(RETRY_PAUSE).await;
            } else {
                failures = 0;
                applied.changed().await.ok()?;
            }
        }
    }

    async fn erase_if_pending(&self, replica: &Replica) -> Result<()> {
        let Erasure { round, pending, .. } = last_erasure(replica)?;
        if !pending.contains(&self.me) {
            return Ok(());
        }

        // A removal that arrived later would put its record into the history again.
        let began = time::now();
        while self.eventual.as_ref().is_some_and(|eventual| !eventual.has_fetched_all(began, &self.network)) {
            time::sleep(POLL_INTERVAL).await;
        }

        if let Some(eventual) = &self.eventual {
            eventual.records.erase_removed_fields().await?;
        }

        let eventual =
            self.eventual.as_ref().map(|ExchangedRecords { records, .. }| (records, records.view().applied() + 1));
        time::sleep(PAUSE).await;
        self.erase_agreed(replica, round).await?;
        if let Some((records, next_round)) = eventual {
            records.forget_changes_before(next_round).await?;
            compact(&records.scrubbed, Urgency::Erase).await?;
        }

        let report = self.report(round);
        Arc::clone(&self.submitter).submit(Action::Erasure(Arc::new(report))).await.map(drop)
    }

    /// Eventually consistent records are in redb, whatever the engine of the others is.
    fn engine_keeps_values(&self) -> bool {
        self.store != StoreKind::Redb && self.has_agreed_types
    }

    fn report(&self, round: Round) -> ErasureStep {
        let node = self.me.clone();
        if !self.engine_keeps_values() {
            tracing::info!(round, "this node has forgotten the history");
            return ErasureStep::Done { node, round };
        }

        tracing::warn!(round, store = ?self.store, "removed values remain in the files of this node. {ENGINE_ADVICE}");
        ErasureStep::Incomplete { node, round }
    }

    async fn erase_agreed(&self, replica: &Replica, round: Round) -> Result<()> {
        // Only the log would have the last writes at the next start.
        if self.volume.watched_files().is_some_and(|files| files.has_lost_store()) {
            let reason = format!("the store was deleted or replaced while the node ran. {SAVE_RECORDS}");
            return Err(Error::Storage { reason, source: None });
        }

        let engine = replica.machine().store().scrubbed();
        replica.machine().trim_history(0, round)?;
        replica.flush().await;
        self.volume.remove_snapshot_file(SnapshotFile::Outgoing)?;

        // A store in memory needs its whole log.
        if self.store != StoreKind::Memory {
            let log = replica.log();
            let unwritten = |_| Error::Storage { reason: "the consensus log cannot be rewritten".into(), source: None };
            log.prune(round).map_err(unwritten)?;
            log.rewrite().await.map_err(unwritten)?;
        }
        compact(&engine, Urgency::Erase).await
    }
}

fn last_erasure(replica: &Replica) -> Result<Erasure> {
    let views = replica.machine().views();
    Erasure::load(&views.view())
}

pub(super) async fn forget_history(node: &Node, failure: &ErasureFailure) -> Result<()> {
    let invalid = |reason| Err(Error::InvalidCall { call: "forget_history", reason });
    erase_returned_values(node).await?;
    node.submit(Action::Erasure(Arc::new(ErasureStep::Begin))).await?;

    *lock(failure) = None;
    let deadline = time::now() + CALL_TIMEOUT;
    loop {
        time::sleep(POLL_INTERVAL).await;
        let erasure = last_erasure(&*node.replica()?)?;
        let pending = nodes_among(node, &erasure.pending)?;
        if let Some(cause) = lock(failure).clone() {
            return invalid(format!("node {} cannot erase its history, and keeps trying: {cause}", node.peer_id()));
        }

        let is_running = |peer: &_| *peer == node.peer_id() || node.network().is_connected(*peer);
        if time::now() >= deadline || !pending.iter().any(is_running) {
            let Some(reason) = remains(&pending, &nodes_among(node, &erasure.incomplete)?) else { return Ok(()) };
            return invalid(reason);
        }
    }
}

/// Erases what the transactions with a request id have returned, before the nodes rewrite their files.
async fn erase_returned_values(node: &Node) -> Result<()> {
    node.confirm_reads().await?;
    let mut after = None;
    loop {
        let view = node.view()?;
        let stored_ids = tasks::spawn_blocking(move || requests_with_values(&view, after)).await??;
        after = stored_ids.last().copied();
        if after.is_none() {
            return Ok(());
        }
        node.submit(Action::Requests(Arc::new(RequestsStep::EraseValues { stored_ids }))).await?;
    }
}

/// Returns those of these members that are still nodes of the cluster.
fn nodes_among(node: &Node, members: &[MemberId]) -> Result<Vec<PeerId>> {
    let mut nodes = node.replica()?.list();
    nodes.retain(|node| members.contains(&member_id(node)));
    Ok(nodes)
}

/// Describes where removed values remain. `None` if all nodes have erased them.
fn remains(pending: &[PeerId], incomplete: &[PeerId]) -> Option<String> {
    let names = |nodes: &[PeerId]| Vec::from_iter(nodes.iter().map(ToString::to_string)).join(", ");
    let mut parts = Vec::new();
    if !pending.is_empty() {
        parts.push(format!(
            "these nodes still have the history: {}. Each continues by itself while it runs and its disk has room for a \
             copy of its store, and then logs \"this node has forgotten the history\". Repeat the call after that, \
             since such a node may have had unsent writes",
            names(pending)
        ));
    }
    if !incomplete.is_empty() {
        parts
            .push(format!("removed values remain in the files of these nodes: {}. {ENGINE_ADVICE}", names(incomplete)));
    }
    (!parts.is_empty()).then(|| parts.join(". Also, "))
}
