//! Eventually consistent records: all nodes write during random faults, and have the same records afterwards. Clocks jump by
//! years, and tombstones are dropped so early that nodes are often away for longer. The nodes that restart have a new version
//! of one record type.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, RwLock};
use std::time::Duration;

use netabase::testing::{Cluster, Random, Simulation, fault, in_own_process, keep_tombstones, spawn};
use netabase::{Counter, Netabase, NetabaseSchema, Record, Result, Set};
use netabase_tests::{draw_encryption, impl_from, record, wait_until};

use super::wait_between_faults;

const NODES: usize = 3;
const PAGES: u64 = 8;
const POLLS: u64 = 3;
/// The number of writes between two faults.
const WRITES_BETWEEN: u64 = 60;
/// For how long nodes keep tombstones: about as long as a fault takes.
const TOMBSTONES_KEPT: Duration = Duration::from_millis(200);
const YEAR_S: i64 = 365 * 86_400;
/// By how many seconds the clock of a node may be wrong.
const SKEWS_S: [i64; 6] = [-20 * YEAR_S, -300, 0, 0, 300, 20 * YEAR_S];

// The last write wins.
record!(Page(consistency = "eventual") { #[netabase(index)] text: u64 });

// Version 2 of the page.
record!(PageV2(name = "page", version = 2, from = Page, consistency = "eventual") {
    #[netabase(index)] text: u64,
    #[netabase(index)] digits: u64,
});

impl PageV2 {
    fn new(id: u64, text: u64) -> Self {
        PageV2 { id, text, digits: text.to_string().len() as u64 }
    }
}

impl_from!(Page => PageV2, |Page { id, text }| PageV2::new(id, text));

// All votes count.
record!(Poll(consistency = "eventual") { #[netabase(merge)] votes: Counter, #[netabase(merge)] voters: Set<u64> });

#[derive(NetabaseSchema)]
enum Wiki {
    Page(Page),
    Poll(Poll),
}

#[derive(NetabaseSchema)]
enum WikiV2 {
    Page(PageV2),
    Poll(Poll),
}

/// The handle of a node with the old or the new program.
#[derive(Clone)]
enum Handle {
    Old(Netabase<Wiki>),
    New(Netabase<WikiV2>),
}

impl Handle {
    async fn of(cluster: &Cluster<Wiki>, node: usize) -> Handle {
        // A node that is down refuses all calls, whatever its handle is.
        let records = cluster.node(node).status().await.map(|status| status.records).unwrap_or_default();
        if records.iter().any(|record| record.name == Page::NAME && record.newest == 2) {
            Handle::New(cluster.node_with(node))
        } else {
            Handle::Old(cluster.node(node))
        }
    }

    async fn put_page(&self, id: u64, text: u64) {
        let _ = match self {
            Handle::Old(db) => db.put_record(Page { id, text }).await,
            Handle::New(db) => db.put_record(PageV2::new(id, text)).await,
        };
    }

    async fn remove_page(&self, id: u64) {
        let _ = match self {
            Handle::Old(db) => db.remove_record::<Page>(id).await,
            Handle::New(db) => db.remove_record::<PageV2>(id).await,
        };
    }

    /// Returns whether the vote was acknowledged.
    async fn vote(&self, id: u64, voter: u64) -> bool {
        let vote = move |poll: &mut Poll| {
            poll.votes.add(1);
            poll.voters.insert(voter);
        };
        match self {
            Handle::Old(db) => matches!(db.update_record(id, vote).await, Ok(Some(_))),
            Handle::New(db) => matches!(db.update_record(id, vote).await, Ok(Some(_))),
        }
    }
}

/// The writes of the clients.
#[derive(Default)]
struct Written {
    /// The texts of each page.
    texts: BTreeMap<u64, BTreeSet<u64>>,
    /// The acknowledged votes of each node.
    votes: BTreeMap<usize, Vec<u64>>,
}

#[derive(Default)]
struct Load {
    /// The handles of the nodes. A node that is down refuses all calls.
    handles: RwLock<Vec<Handle>>,
    stop: AtomicBool,
    /// The next value. Each one is used only once.
    values: AtomicU64,
    written: Mutex<Written>,
}

impl Load {
    async fn update_handles(&self, cluster: &Cluster<Wiki>) {
        let mut handles = Vec::new();
        for node in 0..NODES {
            handles.push(Handle::of(cluster, node).await);
        }
        *self.handles.write().expect("no holder of the lock panics") = handles;
    }

    async fn wait_for_more_writes(&self) {
        let wanted = self.values.load(Ordering::Relaxed) + WRITES_BETWEEN;
        wait_until(|| async { self.values.load(Ordering::Relaxed) >= wanted }).await;
    }

    /// Writes one record after the other at one node.
    async fn run(self: Arc<Self>, node: usize, mut random: Random) {
        while !self.stop.load(Ordering::Relaxed) {
            tokio::time::sleep(Duration::from_millis(1 + random.below(20))).await;
            let db = self.handles.read().expect("no holder of the lock panics")[node].clone();
            let value = self.values.fetch_add(1, Ordering::Relaxed);
            let id = random.below(PAGES);
            match random.below(8) {
                0 => db.remove_page(id).await,
                1..4 => {
                    self.written().texts.entry(id).or_default().insert(value);
                    db.put_page(id, value).await;
                }
                _ => {
                    if db.vote(id % POLLS, value).await {
                        self.written().votes.entry(node).or_default().push(value);
                    }
                }
            }
        }
    }

    fn written(&self) -> MutexGuard<'_, Written> {
        self.written.lock().expect("no holder of the lock panics")
    }
}

#[test]
fn records_that_are_written_offline_converge_for_every_seed() {
    if in_own_process() {
        keep_tombstones(TOMBSTONES_KEPT);
        Simulation::seeds(4).run(simulate);
    }
}

pub(super) async fn simulate(mut random: Random) -> Result<()> {
    draw_encryption(&random);
    let mut cluster = Cluster::<Wiki>::start(NODES).await?;
    for id in 0..POLLS {
        let poll = Poll { id, votes: Counter::default(), voters: Set::default() };
        cluster.node(0).put_record(poll).await.expect("the node runs");
    }
    let load = Arc::new(Load::default());
    load.update_handles(&cluster).await;
    let clients: Vec<_> =
        (0..NODES).map(|node| spawn(Arc::clone(&load).run(node, Random::new(random.next_number())))).collect();
    load.wait_for_more_writes().await;
    let copied = random.index(NODES);
    cluster.crash(copied).await;
    let mut old_copy = Some(cluster.copy_directory(copied));
    cluster.change_schema::<WikiV2>().expect("the schema is valid");
    cluster.restart(copied).await?;
    load.update_handles(&cluster).await;
    let mut lost = None;
    for _ in 0..2 + random.below(3) {
        load.wait_for_more_writes().await;
        let skews_s = [(); NODES].map(|()| SKEWS_S[random.index(SKEWS_S.len())]);
        if fault(format_args!("the clocks are wrong by {skews_s:?} s")) {
            skews_s.into_iter().enumerate().for_each(|(node, seconds)| cluster.skew_clock_of(node, seconds));
        }
        if random.below(3) > 0 {
            cluster.inject_random_fault(&mut random).await;
        } else if let Some(copy) = old_copy.take() {
            let copy = random.happens(500).then_some(copy);
            if fault(format_args!("node {copied} gets {} disk", if copy.is_some() { "an old" } else { "an empty" })) {
                cluster.crash(copied).await;
                cluster.lose_directory(copied);
                copy.into_iter().for_each(|copy| cluster.put_back(copied, copy));
                lost = Some(copied);
            }
        }
        wait_between_faults(&mut random).await;
        cluster.repair().await?;
        load.update_handles(&cluster).await;
    }
    load.wait_for_more_writes().await;
    load.stop.store(true, Ordering::Relaxed);
    for client in clients {
        client.await.expect("a client does not panic");
    }
    // The hash does not depend on the program.
    wait_for_same_records(&cluster).await;
    for node in 0..cluster.len() {
        if let Handle::Old(_) = Handle::of(&cluster, node).await {
            cluster.crash(node).await;
            cluster.restart(node).await?;
        }
    }
    let written = std::mem::take(&mut *load.written());
    check(&cluster, &written, lost).await;
    check_removals(&mut cluster, &mut random).await?;
    check_audit(&mut cluster, &mut random).await?;
    cluster.shutdown().await
}

/// Waits until all running nodes have the same records.
async fn wait_for_same_records(cluster: &Cluster<Wiki>) {
    wait_until(|| async {
        let mut hashes = BTreeSet::new();
        for node in (0..cluster.len()).filter(|node| cluster.is_running(*node)) {
            hashes.insert(cluster.node(node).content_hash().await.map(|hash| hash.to_string()).ok());
        }
        hashes.len() == 1 && !hashes.contains(&None)
    })
    .await;
}

/// Removes all pages while a node is away, mostly until the others have dropped the tombstones.
async fn check_removals(cluster: &mut Cluster<Wiki>, random: &mut Random) -> Result<()> {
    // A write that only this node has would be a later edit to the others.
    wait_until(|| async {
        for node in 0..cluster.len() {
            let Ok(status) = cluster.node(node).status().await else { return false };
            if status.peers.iter().any(|peer| peer.missing_writes != Some(0)) {
                return false;
            }
        }
        true
    })
    .await;
    let away = random.index(cluster.len());
    cluster.crash(away).await;
    let db = cluster.node_with::<WikiV2>((away + 1) % cluster.len());
    for id in 0..PAGES {
        db.remove_record::<PageV2>(id).await?;
    }
    wait_for_same_records(cluster).await;
    tokio::time::sleep(random.duration(Duration::ZERO..3 * TOMBSTONES_KEPT)).await;
    cluster.repair().await?;
    wait_for_same_records(cluster).await;
    let pages = cluster.node_with::<WikiV2>(away).query(PageV2::all()).await.expect("the node runs");
    assert_eq!(pages, [], "removed pages came back");
    Ok(())
}

/// Removes records from the disk of one node. An audit by any node restores them.
async fn check_audit(cluster: &mut Cluster<Wiki>, random: &mut Random) -> Result<()> {
    let (damaged, auditor) = (random.index(cluster.len()), random.index(cluster.len()));
    cluster.crash(damaged).await;
    cluster.lose_records(damaged, random)?;
    cluster.restart(damaged).await?;
    let other = if auditor == damaged { (damaged + 1) % cluster.len() } else { damaged };
    wait_until(|| async {
        let audit = cluster.node(auditor).audit().await;
        audit.is_ok_and(|audit| audit.compared.contains(&cluster.peer_id(other)))
    })
    .await;
    wait_for_same_records(cluster).await;
    Ok(())
}

async fn check(cluster: &Cluster<Wiki>, written: &Written, lost: Option<usize>) {
    wait_for_same_records(cluster).await;
    let db = cluster.node_with::<WikiV2>(0);
    for page in db.query(PageV2::all()).await.expect("the node runs") {
        assert!(written.texts[&page.id].contains(&page.text), "{page:?} was never written");
        let found = db.query(PageV2::by_text(page.text)).await.expect("the node runs");
        let found_by_digits = db.query(PageV2::by_digits(page.digits)).await.expect("the node runs");
        assert!(found_by_digits.contains(&page), "{page:?} is not in the new index");
        assert_eq!(found, [page], "the index differs from the records");
    }
    let polls = db.query(Poll::all()).await.expect("the node runs");
    let voters: BTreeSet<u64> = polls.iter().flat_map(|poll| poll.voters.iter().copied()).collect();
    for poll in &polls {
        assert_eq!(poll.votes.value(), poll.voters.len() as i64, "a part of a write is missing in {poll:?}");
    }
    // A vote that no other node had yet was lost with the disk.
    for (node, votes) in written.votes.iter().filter(|(node, _)| Some(**node) != lost) {
        let missing: Vec<_> = votes.iter().filter(|vote| !voters.contains(vote)).collect();
        assert!(missing.is_empty(), "node {node} lost the votes {missing:?}");
    }
}
