//! Eventually consistent records, while nodes run programs with different versions of them.

use std::path::Path;
use std::time::Duration;

use netabase::prelude::*;
use netabase::testing::Cluster;
use netabase::{NetworkKey, Schema};
use netabase_tests::{impl_from, record, wait_until};
use serde::{Deserialize, Serialize};

record!(Task(consistency = "eventual") { text: String });

// Version 2 of the task.
record!(TaskV2(name = "task", version = 2, from = Task, consistency = "eventual") {
    text: String,
    #[netabase(index)] is_done: bool,
});
impl_from!(Task => TaskV2, |Task { id, text }| TaskV2 { id, text, is_done: false });

/// A record type that only the new program has.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
#[netabase(consistency = "eventual")]
struct Label {
    #[netabase(key)]
    name: String,
}

#[derive(Clone, Debug, PartialEq, NetabaseSchema)]
enum Tasks {
    Task(TaskV2),
    Label(Label),
}

fn old(id: u64) -> Task {
    Task { id, text: format!("task {id}") }
}

fn new(id: u64) -> TaskV2 {
    TaskV2 { is_done: true, ..old(id).into() }
}

/// Starts a node that connects to the peer.
async fn start<S: Schema>(dir: &Path, key: &NetworkKey, peer: Option<&str>) -> netabase::Result<Netabase<S>> {
    let start = Netabase::<S>::start().data_dir(dir).private_network(key.clone());
    start.listen("/ip4/127.0.0.1/tcp/0").peers(peer).await
}

fn address<S: Schema>(db: &Netabase<S>) -> netabase::Result<String> {
    Ok(db.network()?.listen_addresses().first().expect("the node listens").to_string())
}

async fn wait_for_same_records<S: Schema, T: Schema>(one: &Netabase<S>, other: &Netabase<T>) {
    wait_until(|| async {
        let hash = one.content_hash().await.ok();
        hash.is_some() && other.content_hash().await.ok() == hash
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn old_and_new_programs_share_a_private_network() -> netabase::Result<()> {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let dir = |name: &str| directory.path().join(name);
    let key = NetworkKey::generate()?;
    // Both new nodes are connected to the old one only.
    let between = start::<Task>(&dir("old"), &key, None).await?;
    let first = start::<Tasks>(&dir("first"), &key, Some(&address(&between)?)).await?;
    let last = start::<Tasks>(&dir("last"), &key, Some(&address(&between)?)).await?;
    let mut changes = between.watch(Task::all()).await?;
    between.put_record(old(1)).await?;
    let cursor = changes.next().await.expect("the node runs")?.cursor();
    first.put_record(new(2)).await?;
    first.put_record(Label { name: "home".into() }).await?;
    wait_for_same_records(&first, &between).await;
    wait_for_same_records(&first, &last).await;
    assert_eq!(last.query(TaskV2::by_is_done(true)).await?, [new(2)]);
    assert_eq!(last.get_record::<TaskV2>(1).await?, Some(old(1).into()));
    assert_eq!(last.count(Label::all()).await?, 1);

    assert_eq!(between.query(Task::all()).await?, [old(1)]);
    assert_eq!(between.status().await?.unread_records, 2);
    let refused = [between.put_record(old(2)).await.map(drop), between.remove_record::<Task>(2).await.map(drop)];
    for refused in refused {
        let Err(Error::Codec { record, reason }) = refused else { panic!("{refused:?}") };
        assert!(record == "task" && reason.contains("update this program first"), "{record}: {reason}");
    }

    between.shutdown().await?;
    let between = start::<Tasks>(&dir("old"), &key, None).await?;
    assert_eq!(between.query(TaskV2::all()).await?, [old(1).into(), new(2)]);
    assert_eq!(between.query(TaskV2::by_is_done(true)).await?, [new(2)]);
    assert_eq!((between.count(Label::all()).await?, between.status().await?.unread_records), (1, 0));
    assert_eq!(between.content_hash().await?, first.content_hash().await?);
    let mut changes = between.watch(TaskV2::all()).after(cursor).await?;
    let change = tokio::time::timeout(Duration::from_secs(20), changes.next()).await;
    assert!(matches!(change, Ok(Some(Ok(Change::Put { ref record, .. }))) if *record == new(2)), "{change:?}");
    between.shutdown().await?;
    first.shutdown().await?;
    last.shutdown().await
}

/// The old members read a record with `into` during the upgrade, and the others after it.
#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_is_upgraded_node_by_node() -> netabase::Result<()> {
    record!(Place(consistency = "eventual") {});
    record!(PlaceV2(name = "place", version = 2, from = Place, into = Place, consistency = "eventual") { floor: u8 });
    impl_from!(Place => PlaceV2, |Place { id }| PlaceV2 { id, floor: 0 });
    impl_from!(PlaceV2 => Place, |PlaceV2 { id, .. }| Place { id });

    #[derive(NetabaseSchema)]
    #[allow(dead_code, reason = "only its record types are used")]
    enum Old {
        Task(Task),
        Place(Place),
    }

    #[derive(NetabaseSchema)]
    #[allow(dead_code, reason = "only its record types are used")]
    enum New {
        Task(TaskV2),
        Place(PlaceV2),
    }

    let mut cluster = Cluster::<Old>::start(3).await?;
    cluster.node(0).put_record(old(1)).await?;
    cluster.change_schema::<New>()?;
    cluster.crash(2).await;
    cluster.restart(2).await?;
    let (before, after) = (cluster.node(0), cluster.node_with::<New>(2));
    after.put_record(PlaceV2 { id: 7, floor: 0 }).await?;
    after.put_record(new(2)).await?;
    wait_for_same_records(&before, &after).await;
    assert_eq!((before.count(Place::all()).await?, before.count(Task::all()).await?), (1, 1));
    assert_eq!(before.status().await?.unread_records, 1);
    assert_eq!(after.query(TaskV2::all()).await?, [old(1).into(), new(2)]);

    for node in [0, 1] {
        cluster.crash(node).await;
        cluster.restart(node).await?;
    }
    for node in 0..3 {
        let db = cluster.node_with::<New>(node);
        assert_eq!(db.query(TaskV2::all()).await?, [old(1).into(), new(2)], "node {node}");
        // From now on, members write the new version.
        wait_until(|| async {
            db.status().await.is_ok_and(|status| status.records.iter().all(|record| record.active == Some(2)))
        })
        .await;
    }
    let db = cluster.node_with::<New>(0);
    db.put_record(PlaceV2 { id: 8, floor: 3 }).await?;
    assert_eq!(db.get_record::<PlaceV2>(8).await?, Some(PlaceV2 { id: 8, floor: 3 }));
    wait_for_same_records(&db, &after).await;
    cluster.shutdown().await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_record_with_merged_fields_gets_a_new_field() -> netabase::Result<()> {
    record!(Post(consistency = "eventual") { #[netabase(merge)] likes: netabase::Counter });
    record!(NewPost(name = "post", consistency = "eventual") {
        #[netabase(since = 2, index)] is_pinned: bool,
        #[netabase(merge)] likes: netabase::Counter,
    });

    let directory = tempfile::tempdir().expect("a temporary directory");
    let (dir, key) = (|name: &str| directory.path().join(name), NetworkKey::generate()?);
    let upgraded = start::<Post>(&dir("upgraded"), &key, None).await?;
    upgraded.put_record(Post { id: 1, likes: 1.into() }).await?;
    upgraded.shutdown().await?;
    let upgraded = start::<NewPost>(&dir("upgraded"), &key, None).await?;
    upgraded.update_record::<NewPost>(1, |post| post.likes.add(10)).await?;

    // No plain field has changed, so the old program still reads the record, and adds to it.
    let old = start::<Post>(&dir("old"), &key, Some(&address(&upgraded)?)).await?;
    wait_for_same_records(&upgraded, &old).await;
    old.update_record::<Post>(1, |post| post.likes.add(100)).await?;
    wait_for_same_records(&upgraded, &old).await;
    let post = |is_pinned| NewPost { id: 1, is_pinned, likes: 111.into() };
    assert_eq!(upgraded.query(NewPost::by_is_pinned(false)).await?, [post(false)]);

    upgraded.update_record::<NewPost>(1, |post| post.is_pinned = true).await?;
    wait_until(|| async { old.status().await.is_ok_and(|status| status.unread_records == 1) }).await;
    old.shutdown().await?;
    let old = start::<NewPost>(&dir("old"), &key, None).await?;
    assert_eq!(old.query(NewPost::by_is_pinned(true)).await?, [post(true)]);
    old.shutdown().await?;
    upgraded.shutdown().await
}

/// Regression: such a record had no versions, and copying it on two devices doubled its counter and its text.
#[tokio::test(flavor = "multi_thread")]
async fn merged_fields_count_once_after_two_devices_have_upgraded_apart() -> netabase::Result<()> {
    record!(Post(consistency = "eventual") {
        #[netabase(merge)] likes: netabase::Counter,
        #[netabase(merge)] body: netabase::Text,
    });

    record!(PinnedPost(name = "post", consistency = "eventual") {
        #[netabase(since = 2)] is_pinned: bool,
        #[netabase(merge)] likes: netabase::Counter,
        #[netabase(merge)] body: netabase::Text,
    });

    let directory = tempfile::tempdir().expect("a temporary directory");
    let (dir, key) = (|name: &str| directory.path().join(name), NetworkKey::generate()?);
    let one = start::<Post>(&dir("one"), &key, None).await?;
    one.put_record(Post { id: 1, likes: 5.into(), body: "Hello.".into() }).await?;
    let other = start::<Post>(&dir("other"), &key, Some(&address(&one)?)).await?;
    wait_for_same_records(&one, &other).await;
    one.shutdown().await?;
    other.shutdown().await?;

    let one = start::<PinnedPost>(&dir("one"), &key, None).await?;
    let other = start::<PinnedPost>(&dir("other"), &key, None).await?;
    for (device, likes) in [(&one, 10), (&other, 100)] {
        let pin = move |post: &mut PinnedPost| {
            post.is_pinned = true;
            post.likes.add(likes);
        };
        device.update_record(1, pin).await?;
    }
    other.network()?.dial(address(&one)?).await?;
    wait_for_same_records(&one, &other).await;
    let expected = PinnedPost { id: 1, is_pinned: true, likes: 115.into(), body: "Hello.".into() };
    assert_eq!(one.get_record(1).await?, Some(expected));
    other.shutdown().await?;
    one.shutdown().await
}
