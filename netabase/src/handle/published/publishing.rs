//! Publishes the records of a node in the DHT: each one soon after it has changed, and all of them again every hour. While the DHT
//! is forming, all of them again and again, since the nodes that this one knows may be the wrong ones, or too few.
//!
//! ```text
//! changes of the published types ─┐
//!                                 ├─▶ read the newest version, sign it ─▶ DHT node
//! walk through all records ───────┘
//! ```
//! Of the connected members that belong to the DHT, one publishes each record. The choice changes every hour. So if that
//! member has just died, or its program does not have the record type, the next walk publishes the record.
//!
//! Invariants:
//! - Only durable records are published.
//! - Each step reads a few records. No view and no node is held while this task waits.
//! - A record that may have reached too few nodes is published again by the next walk, which then follows soon.

use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use futures::future;
use futures::stream::{self, StreamExt, TryStreamExt};
use libp2p::PeerId;
use tokio::time::{Instant, sleep, sleep_until};

use super::content;
use super::marker::{Marker, enough_copies};
use super::progress::{Progress, PublishedLog};
use crate::collections::{HashMap, HashSet};
use crate::error::{Error, Result};
use crate::event::{Hub, PAGE_BYTES};
use crate::handle::backend::Running;
use crate::handle::backend::local::LocalRecords;
use crate::handle::origin::Origin;
use crate::network::{CONTENT_BYTES_MAX, ClusterId, DhtHandle, Publisher, SignedValue, Unsigned};
use crate::schema::{Catalog, Plan, RecordId, RecordVtable};
use crate::storage::{ChangePosition, Changes, Pages, RowsExt};
use crate::{clock, tasks};

/// How often all records are published again. The copies of one walk are enough for a day, but nodes of the DHT disappear.
const WALK_INTERVAL: Duration = Duration::from_secs(3_600);
/// After this many records, a walk in a large DHT pauses before each further one. There, each record takes some 25 connections to other
/// nodes, and a DHT node opens only 48. In a small one, all records use the same connections.
const WALK_BURST: usize = 256;
const WALK_PAUSE: Duration = Duration::from_secs(2);
/// The pause before a walk is repeated. It doubles each time, since the DHT may stay as it is.
const REPEAT_PAUSE_MIN: Duration = Duration::from_secs(1);
/// How often a record is sent if too few nodes store it.
const ATTEMPTS_MAX: u32 = 3;
/// The changed records that are published at the same time. With the walk, that leaves one request of the DHT node for fetches.
const PUBLISHING_MAX: usize = 2;

/// Starts to publish, if the node belongs to the DHT and the schema has published types. Ends when the node stops.
pub(in crate::handle) fn start_publishing(node: &Origin, catalog: Catalog) -> Result<Option<Progress>> {
    let types: HashMap<RecordId, &'static RecordVtable> =
        catalog.records().filter(|(_, vtable)| vtable.published).collect();
    let Some(dht) = node.network().dht().filter(|_| !types.is_empty()).cloned() else { return Ok(None) };
    let mut hubs: HashMap<ClusterId, Arc<Hub>> = HashMap::default();
    for vtable in types.values() {
        let (hub, log) = records(node, vtable)?.changes_of(vtable)?;
        hubs.insert(log, hub);
    }
    let node = Arc::downgrade(&node.running);
    let progress = Progress::new(hubs.into_values(), dht.clone());
    let publishing = Publishing { node, catalog, dht, types, progress: progress.clone() };
    tasks::spawn_thread("netabase-publish", async move || {
        let logs = publishing.progress.logs.iter().map(|log| publishing.follow(log));
        let result = tokio::select! {
            biased;
            result = future::try_join_all(logs) => result.map(drop),
            result = publishing.walk() => result,
        };
        match result {
            Ok(()) | Err(Error::ShutDown) => {}
            Err(error) => tracing::warn!(%error, "records are not published any more"),
        }
    })?;
    Ok(Some(progress))
}

fn records<'o>(node: &'o Origin, vtable: &RecordVtable) -> Result<&'o dyn LocalRecords> {
    // Only clients have other records, and they publish nothing.
    node.records(vtable).local().ok_or(Error::ShutDown)
}

struct Publishing {
    /// Does not keep the node running.
    node: Weak<dyn Running>,
    catalog: Catalog,
    dht: DhtHandle,
    /// The published types.
    types: HashMap<RecordId, &'static RecordVtable>,
    progress: Progress,
}

/// The result of an attempt to publish a record.
#[derive(PartialEq)]
enum Outcome {
    /// It is not the task of this node.
    Skipped,
    Published,
    TooFewCopies,
}

impl Publishing {
    /// Publishes each changed record, until the node stops.
    async fn follow(&self, log: &PublishedLog) -> Result<()> {
        let mut next = ChangePosition::after_round(log.round());
        loop {
            let changes = log.hub.view().ok_or(Error::ShutDown)?.changes(next, PAGE_BYTES)?;
            next = match changes {
                Changes::Page { changes, next } => {
                    let changes = changes.into_iter().map(|(_, change)| change);
                    let published = changes.filter(|change| self.types.contains_key(&change.record));
                    // Each record once, however often it has changed.
                    let records: HashSet<_> = published.map(|change| (change.record, change.key)).collect();
                    let results = stream::iter(records).map(async |(record, key)| self.publish(record, &key).await);
                    results.buffer_unordered(PUBLISHING_MAX).try_for_each(async |_| Ok(())).await?;
                    next
                }
                Changes::Pruned { oldest } => {
                    self.progress.repeat_walk();
                    ChangePosition::start_of(oldest)
                }
            };
            log.set_round(next.round.saturating_sub(1));
            log.hub.wait_for_round(next.round).await?;
        }
    }

    /// Publishes all records again and again. Returns when the node stops.
    async fn walk(&self) -> Result<()> {
        let (mut pause, mut missed_before) = (REPEAT_PAUSE_MIN, 0);
        loop {
            self.dht.wait_until_connected().await?;
            let next_walk = Instant::now() + WALK_INTERVAL;
            self.progress.begin_walk();
            let publisher = self.publisher().await?;
            let me = self.node()?.network().peer_id();
            let marker = Marker::publish(&self.dht, &publisher, me).await?;

            let (mut sent, mut missed) = (0, 0);
            for (record, vtable) in &self.types {
                let mut pages = Pages::of(Plan::all(*record));
                while !pages.is_finished() {
                    let page = pages.read(&records(&self.node()?, vtable)?.view_of(vtable)?, vtable);
                    for row in page {
                        let outcome = self.publish(*record, &row?.key).await?;
                        sent += usize::from(outcome != Outcome::Skipped);
                        missed += usize::from(outcome == Outcome::TooFewCopies);
                        let is_large = self.dht.known_nodes() > DhtHandle::COPIES;
                        if is_large && sent > WALK_BURST && outcome != Outcome::Skipped {
                            sleep(WALK_PAUSE).await;
                        }
                    }
                    tokio::task::yield_now().await;
                }
            }
            self.progress.end_walk();
            // A single walk can miss records while the DHT is forming.
            if std::mem::replace(&mut missed_before, missed) > 0 && missed > 0 {
                tracing::warn!(
                    records = missed,
                    "too few nodes of the DHT store these records, because they are full or unreachable: publish fewer \
                     records, or add nodes on other machines"
                );
            }
            tokio::select! {
                biased;
                () = sleep_until(next_walk) => pause = REPEAT_PAUSE_MIN,
                due = self.wait_until_walk_is_due(marker) => {
                    due?;
                    sleep(pause).await;
                    pause = (2 * pause).min(WALK_INTERVAL);
                }
            }
        }
    }

    async fn wait_until_walk_is_due(&self, marker: Option<Marker>) -> Result<()> {
        let Some(marker) = marker else { return self.progress.wait_until_walk_is_due().await };
        tokio::select! {
            biased;
            due = self.progress.wait_until_walk_is_due() => due,
            lost = marker.wait_until_lost(&self.dht) => lost.map(|()| self.progress.repeat_walk()),
        }
    }

    /// Waits until the cluster has agreed on the key that signs its records.
    async fn publisher(&self) -> Result<Publisher> {
        loop {
            let publisher = self.node()?.publisher().cloned();
            match publisher {
                Err(Error::NoQuorum) => sleep(REPEAT_PAUSE_MIN).await,
                publisher => return publisher,
            }
        }
    }

    /// Publishes the current version of a record.
    async fn publish(&self, record: RecordId, key: &[u8]) -> Result<Outcome> {
        let publisher = self.publisher().await?;
        let Some(signed) = self.sign(&publisher, record, key)? else { return Ok(Outcome::Skipped) };
        // A connection can close just when it is needed.
        for _ in 0..ATTEMPTS_MAX {
            if self.dht.known_nodes() == 0 {
                self.progress.on_stored_alone();
            }
            let copies = self.dht.publish(signed.clone()).await?;
            if copies >= enough_copies(self.dht.known_nodes()) {
                return Ok(Outcome::Published);
            }
        }
        self.progress.repeat_walk();
        Ok(Outcome::TooFewCopies)
    }

    /// Returns the current version of a record for the DHT. `None` if this node does not publish it.
    #[expect(clippy::disallowed_methods, reason = "published values expire by the clock")]
    fn sign(&self, publisher: &Publisher, record: RecordId, key: &[u8]) -> Result<Option<SignedValue>> {
        let Some(vtable) = self.types.get(&record) else { return Ok(None) };
        let (node, type_name) = (self.node()?, vtable.name);
        let name = content::name(type_name, key);
        let Some((version, value)) = current_version(&node, record, vtable, key)? else { return Ok(None) };
        // The chosen member sees no change if it gets an eventually consistent record together with its removal.
        let all_publish = vtable.eventual && value.is_none();
        if !(all_publish || self.is_chosen(&node, &name)) {
            return Ok(None);
        }
        let content = match &value {
            None => Vec::new(),
            Some(value) => match content::encode(&self.catalog, type_name, value) {
                None => return Ok(None),
                Some(content) => content,
            },
        };
        let sign = |content: &[u8]| {
            let value = Unsigned { name, version, signed_at_ms: clock::now_ms(), content };
            SignedValue::sign(publisher, &value)
        };
        Ok(sign(&content).or_else(|| {
            let bytes = content.len();
            tracing::warn!(record = type_name, bytes, "not published: at most {CONTENT_BYTES_MAX} bytes are allowed");
            // Replaces an earlier version, which may have been smaller.
            sign(&[])
        }))
    }

    fn node(&self) -> Result<Origin> {
        self.node.upgrade().map(Origin::new).ok_or(Error::ShutDown)
    }

    /// Whether this node publishes the record at the moment, and not another member.
    #[expect(clippy::disallowed_methods, reason = "published values expire by the clock")]
    fn is_chosen(&self, node: &Origin, name: &[u8; 32]) -> bool {
        let in_dht = self.dht.members();
        let connected = node.network().connected_peers();
        let others = connected.iter().filter(|peer| in_dht.contains_key(peer));
        let period = clock::now_ms() / WALK_INTERVAL.as_millis() as u64;
        let rank =
            |peer: &PeerId| *blake3::hash(&[&peer.to_bytes()[..], name, &period.to_be_bytes()].concat()).as_bytes();
        let my_rank = rank(&node.network().peer_id());
        others.map(rank).all(|rank| rank < my_rank)
    }
}

/// Returns the number of the current version, which is the same on every node, and the stored value. That is `None` if the
/// record was removed. Returns nothing if this program cannot read the record.
fn current_version(
    node: &Origin,
    record: RecordId,
    vtable: &RecordVtable,
    key: &[u8],
) -> Result<Option<(u128, Option<Bytes>)>> {
    if vtable.eventual {
        return node.exchanged("publish")?.records.current_version(record, key);
    }
    let view = records(node, vtable)?.view_of(vtable)?;
    Ok(Some(match view.record(record, vtable, key)? {
        Some((round, value)) => (round.into(), Some(value)),
        // Later than every version before the removal, and earlier than all that follow.
        None => (view.applied().into(), None),
    }))
}
