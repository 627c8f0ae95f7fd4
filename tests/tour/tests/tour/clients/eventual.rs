//! Clients that read and write eventually consistent records, which the member in use has in its own copy.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::time::Duration;

use netabase::testing::{Cluster, spawn};
use netabase::{Change, ClientRules, Counter, Error, Netabase, NetabaseSchema, Record, Tuning};
use netabase_tests::{Note, next_change, test_in_simulation, wait_until};
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};

test_in_simulation!(
    a_watch_reports_a_change_of_the_member,
    an_addition_counts_once_if_its_member_restarts_before_the_answer,
    each_addition_counts_once_when_messages_are_lost,
    a_client_works_at_a_member_without_a_majority
);

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
#[netabase(consistency = "eventual")]
struct Draft {
    #[netabase(key)]
    id: u64,
    #[netabase(index)]
    author: String,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
#[netabase(consistency = "eventual")]
struct Page {
    #[netabase(key)]
    id: u64,
    #[netabase(merge)]
    visits: Counter,
}

#[derive(Clone, Debug, PartialEq, NetabaseSchema)]
enum Site {
    Note(Note),
    Draft(Draft),
    Page(Page),
}

fn draft(id: u64) -> Draft {
    Draft { id, author: format!("author {}", id % 3) }
}

/// Waits until all running nodes have the same eventually consistent records.
async fn same_records(cluster: &Cluster<Site>) {
    wait_until(|| async {
        let mut hashes = Vec::new();
        for node in (0..cluster.len()).filter(|node| cluster.is_running(*node)) {
            hashes.push(cluster.node(node).content_hash().await.ok());
        }
        hashes.iter().all(|hash| hash.is_some() && *hash == hashes[0])
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_uses_both_kinds_of_records() -> netabase::Result<()> {
    let cluster = Cluster::<Site>::start(3).await?;
    let (db, reader) = (cluster.client().await?, cluster.reader().await?);
    let receipt = db.insert_record(draft(1)).await?;
    assert_eq!((receipt.existed(), receipt.round()), (false, None));
    assert!(matches!(db.insert_record(draft(1)).await, Err(Error::AlreadyExists { .. })));
    db.put_record(Note::of(1)).await?;
    db.put_records((0..1_000).map(draft)).await?;
    // The rounds of the two kinds are independent, so reads of one must not wait for those of the other.
    assert_eq!(db.get_record::<Note>(1).await?, Some(Note::of(1)));
    assert_eq!(db.get_record::<Draft>(1).await?, Some(draft(1)));
    assert_eq!(db.get_records::<Draft>([7, 1_000]).await?, [Some(draft(7)), None]);
    assert_eq!(db.query(Draft::all()).await?.len(), 1_000, "several pages from one snapshot");
    assert_eq!(db.count(Draft::by_author("author 1")).await?, 333);
    assert_eq!(db.first(Draft::by_author("author 2")).await?, Some(draft(2)));
    let (mut stream, mut streamed) = (db.stream(Draft::range(10..)), 0);
    while let Some(draft) = stream.next().await {
        draft?;
        streamed += 1;
    }
    assert_eq!(streamed, 990);
    let updated = db.update_record::<Draft>(1, |draft| draft.author.push('!')).await?;
    assert_eq!(updated.map(|(_, draft)| draft.author).as_deref(), Some("author 1!"));
    assert!(db.update_record::<Draft>(1_000, |_| ()).await?.is_none());
    assert!(db.remove_record::<Draft>(1).await?.existed());
    assert!(!db.remove_record::<Draft>(1).await?.existed());
    assert!(matches!(db.content_hash().await, Err(Error::InvalidCall { .. })));

    same_records(&cluster).await;
    assert_eq!(reader.count(Draft::all()).await?, 999);
    for refused in [
        reader.put_record(draft(1)).await.map(drop),
        reader.remove_record::<Draft>(2).await.map(drop),
        reader.update_record::<Draft>(2, |draft| draft.author.clear()).await.map(drop),
    ] {
        assert!(matches!(refused, Err(Error::NotAuthorized { .. })), "{refused:?}");
    }
    assert_eq!(cluster.node(0).count(Draft::all()).await?, 999);
    cluster.shutdown().await
}

/// Each member numbers these changes by itself, so a watch cannot continue exactly where it was at another member.
async fn a_watch_reports_a_change_of_the_member() -> netabase::Result<()> {
    let mut cluster = Cluster::<Site>::start(3).await?;
    let db = cluster.client().await?;
    db.put_record(draft(0)).await?;
    let mut changes = db.watch(Draft::all()).with_current().await?;
    for id in 1..5 {
        db.put_record(draft(id)).await?;
    }
    let mut cursors = Vec::new();
    for id in 0..5 {
        let change = next_change(&mut changes).await?;
        assert!(matches!(&change, Change::Put { round: None, record, previous: None, .. } if *record == draft(id)));
        cursors.push(change.cursor());
    }
    let mut resumed = db.watch(Draft::all()).after(cursors[3]).await?;
    assert_eq!(next_change(&mut resumed).await?.key().0, 4);

    same_records(&cluster).await;
    let used = member_in_use(&mut cluster, &db).await?;
    same_records(&cluster).await;
    cluster.crash(used).await;
    let lagged = next_change(&mut changes).await.expect_err("the other member has other positions");
    assert!(matches!(lagged, Error::Lagged { missed: 0 }), "{lagged}");
    db.put_record(draft(5)).await?;
    let change = next_change(&mut changes).await?;
    assert_eq!(change.key().0, 5, "the watch continues with the newest changes");
    let refused = db.watch(Draft::all()).after(cursors[3]).await.map(drop);
    assert!(matches!(refused, Err(Error::InvalidCall { call: "after", .. })), "{refused:?}");
    assert!(db.watch(Draft::all()).after(change.cursor()).await.is_ok());
    cluster.shutdown().await
}

/// Separates all nodes from each other, but not from the clients.
fn separate(cluster: &mut Cluster<Site>) {
    for (from, to) in (0..3).flat_map(|from| (0..3).map(move |to| (from, to))).filter(|(from, to)| from != to) {
        cluster.cut(from, to);
    }
}

/// Returns the index of the member that the client uses: the only one that gets its write while the nodes are separated.
async fn member_in_use(cluster: &mut Cluster<Site>, db: &Netabase<Site>) -> netabase::Result<usize> {
    separate(cluster);
    db.put_record(Page { id: u64::MAX, visits: Counter::default() }).await?;
    let mut used = None;
    for node in 0..cluster.len() {
        if cluster.node(node).get_record::<Page>(u64::MAX).await?.is_some() {
            assert_eq!(used.replace(node), None, "the client has written to two members");
        }
    }
    cluster.heal();
    Ok(used.expect("a member has the record"))
}

/// Additions to the counter of one page, and how they ended.
#[derive(Default)]
struct Additions {
    acknowledged: AtomicI64,
    /// They may have happened.
    unknown: AtomicI64,
    stop: AtomicBool,
}

impl Additions {
    async fn run(&self, db: Netabase<Site>) -> netabase::Result<()> {
        while !self.stop.load(Ordering::Relaxed) {
            match db.update_record::<Page>(7, |page| page.visits.add(1)).await {
                Ok(updated) => _ = self.acknowledged.fetch_add(updated.is_some().into(), Ordering::Relaxed),
                Err(error) if error.may_have_happened() => _ = self.unknown.fetch_add(1, Ordering::Relaxed),
                Err(Error::NoQuorum | Error::Network { .. }) => sleep(Duration::from_millis(5)).await,
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// Waits until more additions are acknowledged.
    async fn progress(&self) {
        let before = self.acknowledged.load(Ordering::Relaxed);
        wait_until(|| async { self.acknowledged.load(Ordering::Relaxed) > before + 20 }).await;
    }
}

/// Lets several callers add to the counter of a page during these faults. Checks that every acknowledged addition counts
/// once, and returns how many outcomes were unknown.
async fn check_additions(
    mut cluster: Cluster<Site>,
    faults: impl AsyncFnOnce(&mut Cluster<Site>, &Additions) -> netabase::Result<()>,
) -> netabase::Result<i64> {
    let db = cluster.client().await?;
    db.put_record(Page { id: 7, visits: Counter::default() }).await?;
    same_records(&cluster).await;
    let additions = Arc::new(Additions::default());
    let callers: Vec<_> = (0..4)
        .map(|_| {
            let (additions, db) = (Arc::clone(&additions), db.clone());
            spawn(async move { additions.run(db).await })
        })
        .collect();
    faults(&mut cluster, &additions).await?;
    cluster.calm();
    additions.stop.store(true, Ordering::Relaxed);
    for caller in callers {
        caller.await.expect("a caller does not panic")?;
    }
    // Equal hashes are not enough: two nodes that each lack one addition of the other have the same sum.
    for node in (0..cluster.len()).map(|node| cluster.node(node)) {
        let has_all = |peer: &netabase::PeerStatus| peer.missing_writes == Some(0);
        wait_until(async || node.status().await.is_ok_and(|status| status.peers.iter().all(has_all))).await;
    }
    same_records(&cluster).await;
    let visits = cluster.node(0).get_record::<Page>(7).await?.expect("it was stored").visits.value();
    let (acknowledged, unknown) =
        (additions.acknowledged.load(Ordering::Relaxed), additions.unknown.load(Ordering::Relaxed));
    println!("{visits} visits, {acknowledged} acknowledged, {unknown} unknown");
    assert!((acknowledged..=acknowledged + unknown).contains(&visits), "{visits} visits");
    cluster.shutdown().await?;
    Ok(unknown)
}

#[tokio::test(flavor = "multi_thread")]
async fn each_addition_counts_once_when_members_crash() -> netabase::Result<()> {
    let crashes = async |cluster: &mut Cluster<Site>, additions: &Additions| {
        for node in [0, 1, 2, 0, 1, 2] {
            additions.progress().await;
            cluster.crash(node).await;
            additions.progress().await;
            cluster.restart(node).await?;
            cluster.leader().await?;
        }
        Ok(())
    };
    check_additions(Cluster::<Site>::start(3).await?, crashes).await.map(drop)
}

/// Regression test: a restarted member that did not know the client yet refused a repeated write, which was then sent as a new one.
async fn an_addition_counts_once_if_its_member_restarts_before_the_answer() -> netabase::Result<()> {
    let rules = ClientRules::<Site, u64>::new(|_: &str| Some(1))
        .allow_reads_by_key::<Page>(|_: &u64, _| true)
        .allow_writes(|_: &u64, _: Option<&Page>, _: Option<&Page>| true);
    let mut cluster = Cluster::<Site>::start(3).client_rules(rules).await?;
    let db = cluster.user_with::<Site>("ada").await?;
    db.put_record(Page { id: 7, visits: Counter::default() }).await?;
    same_records(&cluster).await;

    let visits = async |node: Netabase<Site>| node.get_record::<Page>(7).await.ok()?.map(|page| page.visits.value());
    for expected in 1..=3 {
        (0..3).for_each(|node| cluster.delay_disk(node, Some(Duration::from_millis(10)..Duration::from_millis(11))));
        let db = db.clone();
        let addition = spawn(async move { db.update_record::<Page>(7, |page| page.visits.add(1)).await });
        let (began, mut member) = (Instant::now(), 0);
        while visits(cluster.node(member)).await != Some(expected) {
            assert!(began.elapsed() < netabase_tests::DEADLINE);
            member = (member + 1) % 3;
            sleep(Duration::from_millis(1)).await;
        }
        // The write becomes durable, but its answer is lost.
        cluster.lose_messages(1_000);
        sleep(Duration::from_millis(50)).await;
        cluster.crash(member).await;
        cluster.calm();
        sleep(Duration::from_millis(100) * expected as u32).await;
        cluster.restart(member).await?;

        let outcome = addition.await.expect("the caller does not panic");
        assert!(outcome.err().is_none_or(|error| error.may_have_happened()));
        sleep(Duration::from_secs(10)).await;
        assert_eq!(visits(cluster.node(member)).await, Some(expected));
    }
    cluster.shutdown().await
}

/// The member recognises a write that it has received before.
async fn each_addition_counts_once_when_messages_are_lost() -> netabase::Result<()> {
    let losses = async |cluster: &mut Cluster<Site>, additions: &Additions| {
        cluster.refuse_in_partitions(true);
        for _ in 0..10 {
            cluster.lose_messages(20);
            cluster.double_messages(100);
            additions.progress().await;
            cluster.calm();
            // Interrupts only the connections of the client.
            cluster.partition([&[0, 1, 2]]);
            cluster.heal();
            additions.progress().await;
        }
        Ok(())
    };
    let unknown = check_additions(Cluster::<Site>::start(3).await?, losses).await?;
    assert!(unknown <= 4, "{unknown} outcomes are unknown, although all members were running");
    Ok(())
}

async fn a_client_works_at_a_member_without_a_majority() -> netabase::Result<()> {
    let tuning = Tuning::default().request_timeout(Duration::from_secs(2));
    let mut cluster = Cluster::<Site>::start(3).tuning(tuning).await?;
    let db = cluster.client().await?;
    db.put_record(draft(0)).await?;
    let mut changes = db.watch(Draft::all()).await?;
    separate(&mut cluster);
    wait_until(|| async { db.status().await.is_ok_and(|status| status.leader.is_none()) }).await;
    // For longer than the client would stay if another member had a majority.
    let (began, mut id) = (Instant::now(), 0);
    while began.elapsed() < Duration::from_secs(4) {
        id += 1;
        db.insert_record(draft(id)).await?;
        assert_eq!(db.get_record::<Draft>(id).await?, Some(draft(id)));
        assert_eq!(next_change(&mut changes).await?.key().0, id, "the client has changed its member");
        sleep(Duration::from_millis(20)).await;
    }
    for _ in 0..3 {
        let refused = db.put_record(Note::of(1)).await.expect_err("there is no majority");
        assert!(matches!(refused, Error::NoQuorum | Error::Timeout), "{refused}");
    }
    db.insert_record(draft(0)).await.expect_err("it exists at the same member");
    db.insert_record(draft(id + 1)).await?;
    assert_eq!(next_change(&mut changes).await?.key().0, id + 1, "a refused write has changed the member");
    cluster.heal();
    cluster.leader().await?;
    same_records(&cluster).await;
    wait_until(|| async { db.put_record(Note::of(2)).await.is_ok() }).await;
    cluster.shutdown().await
}
