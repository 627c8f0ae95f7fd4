//! Eventually consistent records: written without a majority, and exchanged between the members.

use netabase::testing::{Cluster, Random, Unsynced, spawn};
use netabase::{Change, Counter, Error, Event, Netabase, NetabaseSchema, Record, Role, Set, Text};
use netabase_tests::{Note, test_in_simulation, wait_until};
use serde::{Deserialize, Serialize};

test_in_simulation!(
    members_write_without_a_majority_and_agree_afterwards,
    a_write_survives_a_power_cut_of_the_only_node_that_has_it,
    a_new_disk_and_a_new_member_get_all_records,
    a_watch_starts_with_the_existing_records,
    concurrent_changes_to_merged_fields_all_count,
    two_nodes_edit_one_text_without_a_connection,
    an_audit_restores_lost_records
);

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
#[netabase(consistency = "eventual")]
struct Draft {
    #[netabase(key)]
    id: u64,
    #[netabase(index)]
    author: String,
    text: String,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
#[netabase(consistency = "eventual")]
struct Post {
    #[netabase(key)]
    id: u64,
    text: String,
    #[netabase(merge)]
    likes: Counter,
    #[netabase(merge)]
    tags: Set<String>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
#[netabase(consistency = "eventual")]
struct Letter {
    #[netabase(key)]
    id: u64,
    #[netabase(merge)]
    body: Text,
}

#[derive(Clone, Debug, PartialEq, NetabaseSchema)]
enum Office {
    Note(Note),
    Draft(Draft),
    Post(Post),
    Letter(Letter),
}

fn draft(id: u64, text: &str) -> Draft {
    Draft { id, author: format!("author {}", id % 3), text: text.to_owned() }
}

async fn has(db: &Netabase<Office>, expected: &Draft) -> bool {
    db.get_record::<Draft>(expected.id).await.is_ok_and(|found| found.as_ref() == Some(expected))
}

async fn same_drafts(cluster: &Cluster<Office>) {
    wait_until(|| async {
        let first = cluster.node(0).query(Draft::all()).await.ok();
        for node in 1..cluster.len() {
            if first.is_none() || cluster.node(node).query(Draft::all()).await.ok() != first {
                return false;
            }
        }
        true
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_write_reaches_all_members() -> netabase::Result<()> {
    let cluster = Cluster::<Office>::start(3).await?;
    let mut changes = cluster.node(2).watch(Draft::by_author("author 1")).await?;
    let receipt = cluster.node(0).put_record(draft(1, "first")).await?;
    assert_eq!((receipt.existed(), receipt.round()), (false, None));
    assert!(has(&cluster.node(0), &draft(1, "first")).await, "a node reads its own writes");
    let seen = changes.next().await.expect("the node runs")?;
    assert!(matches!(&seen, Change::Put { round: None, record, previous: None, .. } if *record == draft(1, "first")));
    assert_eq!(cluster.node(2).query(Draft::by_author("author 1")).await?, [draft(1, "first")]);

    // The last write wins, and a removal is a write.
    cluster.node(2).put_record(draft(1, "second")).await?;
    wait_until(|| async { has(&cluster.node(0), &draft(1, "second")).await }).await;
    assert!(cluster.node(0).remove_record::<Draft>(1).await?.existed());
    let mut removed = false;
    while !removed {
        removed = matches!(changes.next().await.expect("the node runs")?, Change::Remove { .. });
    }
    assert_eq!(cluster.node(2).count(Draft::all()).await?, 0);

    // Both kinds of records are in one schema.
    cluster.node(1).put_record(Note::of(1)).await?;
    assert_eq!(cluster.node(1).get_record::<Note>(1).await?, Some(Note::of(1)));
    cluster.shutdown().await
}

async fn members_write_without_a_majority_and_agree_afterwards() -> netabase::Result<()> {
    let mut cluster = Cluster::<Office>::start(3).await?;
    cluster.node(0).put_records((0..100).map(|id| draft(id, "before"))).await?;
    same_drafts(&cluster).await;
    cluster.partition([&[0], &[1], &[2]]);
    for node in 0..3 {
        let db = cluster.node(node);
        db.put_record(draft(7, &format!("by node {node}"))).await?;
        db.put_records((0..50).map(move |id| draft(1_000 * (node as u64 + 1) + id, "alone"))).await?;
        db.remove_record::<Draft>(20 + node as u64).await?;
    }
    cluster.heal();
    same_drafts(&cluster).await;
    let db = cluster.node(1);
    assert_eq!(db.count(Draft::all()).await?, 100 + 3 * 50 - 3);
    assert!(db.get_record::<Draft>(7).await?.expect("it was written").text.starts_with("by node"));
    cluster.shutdown().await
}

async fn a_write_survives_a_power_cut_of_the_only_node_that_has_it() -> netabase::Result<()> {
    let mut cluster = Cluster::<Office>::start(3).await?;
    cluster.partition([&[0], &[1, 2]]);
    for id in 0..20 {
        cluster.node(0).put_record(draft(id, "acknowledged")).await?;
    }
    cluster.crash_leaving(0, Unsynced::Lost).await;
    cluster.heal();
    cluster.restart(0).await?;
    assert_eq!(cluster.node(0).count(Draft::all()).await?, 20);
    same_drafts(&cluster).await;
    cluster.shutdown().await
}

async fn a_new_disk_and_a_new_member_get_all_records() -> netabase::Result<()> {
    let mut cluster = Cluster::<Office>::start(3).await?;
    cluster.node(0).put_records((0..2_000).map(|id| draft(id, "kept"))).await?;
    cluster.node(0).put_records((0..500).map(|id| draft(id, "changed"))).await?;
    cluster.node(0).remove_record::<Draft>(3).await?;
    same_drafts(&cluster).await;
    cluster.crash(0).await;
    cluster.lose_directory(0);
    cluster.restart(0).await?;
    same_drafts(&cluster).await;
    cluster.join(1, Role::Learner).await?;
    same_drafts(&cluster).await;
    assert_eq!(cluster.node(3).count(Draft::all()).await?, 1_999);
    cluster.shutdown().await
}

/// Regression: the watch skipped the records that were there before it.
async fn a_watch_starts_with_the_existing_records() -> netabase::Result<()> {
    let cluster = Cluster::<Office>::start(2).await?;
    cluster.node(0).put_records((0..600).map(|id| draft(id, "existing"))).await?;
    same_drafts(&cluster).await;
    let db = cluster.node(1);
    // A write returns when everything before it is durable, too. Watches start with the durable records.
    db.put_record(draft(600, "existing")).await?;
    let mut changes = db.watch(Draft::all()).with_current().await?;
    for id in 0..=600 {
        let change = changes.next().await.expect("the node runs")?;
        assert!(matches!(&change, Change::Put { record, .. } if *record == draft(id, "existing")), "{id}: {change:?}");
        if id == 0 {
            // The watch continues with the records as they were at its start.
            db.put_record(draft(599, "changed")).await?;
        }
    }
    let change = changes.next().await.expect("the node runs")?;
    assert!(matches!(&change, Change::Put { record, .. } if *record == draft(599, "changed")), "{change:?}");
    cluster.shutdown().await
}

/// Regression: the node waited until there were no more writes.
#[tokio::test(flavor = "multi_thread")]
async fn a_node_stops_while_it_is_written_to() -> netabase::Result<()> {
    let mut cluster = Cluster::<Office>::start(1).await?;
    let writers: Vec<_> = (0..8)
        .map(|writer| {
            let db = cluster.node(0);
            tokio::spawn(async move { while db.put_record(draft(writer, "again")).await.is_ok() {} })
        })
        .collect();
    wait_until(|| async { cluster.node(0).count(Draft::all()).await.is_ok_and(|count| count == 8) }).await;
    cluster.stop(0).await?;
    for writer in writers {
        writer.await.expect("the writer ends");
    }
    cluster.restart(0).await?;
    assert_eq!(cluster.node(0).count(Draft::all()).await?, 8);
    cluster.shutdown().await
}

#[tokio::test(flavor = "multi_thread")]
async fn concurrent_updates_on_a_node_are_not_lost() -> netabase::Result<()> {
    let cluster = Cluster::<Office>::start(1).await?;
    cluster.node(0).put_record(draft(1, "")).await?;
    let updates = (0..20).map(|_| {
        let db = cluster.node(0);
        tokio::spawn(async move { db.update_record::<Draft>(1, |draft| draft.text.push('x')).await })
    });
    for update in updates.collect::<Vec<_>>() {
        assert!(update.await.expect("the task does not panic")?.is_some());
    }
    assert_eq!(cluster.node(0).get_record::<Draft>(1).await?.map(|draft| draft.text.len()), Some(20));
    assert!(cluster.node(0).update_record::<Draft>(2, |_| ()).await?.is_none());
    cluster.shutdown().await
}

async fn concurrent_changes_to_merged_fields_all_count() -> netabase::Result<()> {
    let mut cluster = Cluster::<Office>::start(2).await?;
    let post = Post { id: 7, text: "first".to_owned(), likes: Counter::default(), tags: Set::default() };
    cluster.node(0).put_record(post).await?;
    wait_until(|| async { cluster.node(1).get_record::<Post>(7).await.is_ok_and(|post| post.is_some()) }).await;
    cluster.partition([&[0], &[1]]);
    for node in 0..2 {
        for _ in 0..3 {
            cluster.node(node).update_record::<Post>(7, |post| post.likes.add(1)).await?;
        }
        let tag = format!("node {node}");
        let tagged = cluster.node(node).update_record::<Post>(7, move |post| _ = post.tags.insert(tag.clone()));
        let (_, post) = tagged.await?.expect("the node has the post");
        // The returned post has no changes left, so this does not add the likes again.
        cluster.node(node).put_record(post).await?;
    }
    cluster.node(1).update_record::<Post>(7, |post| post.text = "second".to_owned()).await?;
    cluster.heal();
    for node in 0..2 {
        wait_until(|| async {
            let post = cluster.node(node).get_record::<Post>(7).await.ok().flatten();
            post.is_some_and(|post| post.likes.value() == 6 && post.tags.len() == 2 && post.text == "second")
        })
        .await;
    }
    cluster.shutdown().await
}

async fn two_nodes_edit_one_text_without_a_connection() -> netabase::Result<()> {
    async fn body(cluster: &Cluster<Office>, node: usize) -> Option<String> {
        let letter = cluster.node(node).get_record::<Letter>(7).await.ok().flatten();
        letter.map(|letter| letter.body.to_string())
    }

    let mut cluster = Cluster::<Office>::start(2).await?;
    cluster.node(0).put_record(Letter { id: 7, body: "Dear Ada,\nsee you.".into() }).await?;
    wait_until(|| async { body(&cluster, 1).await.is_some() }).await;
    cluster.partition([&[0], &[1]]);
    cluster.node(0).update_record::<Letter>(7, |letter| letter.body.push_str("\nBob")).await?;
    cluster.node(1).update_record::<Letter>(7, |letter| letter.body.insert("Dear Ada".len(), " and Eve")).await?;
    cluster.stop(0).await?;
    cluster.restart(0).await?;
    cluster.heal();
    for node in 0..2 {
        wait_until(|| async { body(&cluster, node).await.as_deref() == Some("Dear Ada and Eve,\nsee you.\nBob") })
            .await;
    }
    cluster.shutdown().await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restored_backup_has_both_kinds_of_records() -> netabase::Result<()> {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let [old, new, other, backup] = ["old", "new", "other", "backup"].map(|name| directory.path().join(name));
    let start = |data_dir| Netabase::<Office>::start().data_dir(data_dir).listen("/ip4/127.0.0.1/tcp/0");
    let db = start(&old).await?;
    db.put_record(Note::of(1)).await?;
    db.put_records((0..100).map(|id| draft(id, "kept"))).await?;
    db.remove_record::<Draft>(3).await?;
    let post = Post { id: 7, text: "first".to_owned(), likes: Counter::default(), tags: Set::default() };
    db.put_record(post).await?;
    db.update_record::<Post>(7, |post| post.likes.add(2)).await?;
    let content = db.content_hash().await?;
    db.backup(&backup).await?;
    db.put_record(draft(100, "after the backup")).await?;
    db.shutdown().await?;

    Netabase::<Office>::restore(&backup, &new).await?;
    let db = start(&new).await?;
    assert_eq!(db.content_hash().await?, content);
    assert_eq!(db.get_record::<Note>(1).await?, Some(Note::of(1)));
    assert_eq!((db.count(Draft::all()).await?, db.count(Draft::by_author("author 0")).await?), (99, 33));
    db.update_record::<Post>(7, |post| post.likes.add(1)).await?;
    let joined = start(&other).join(db.invite(Role::Learner).await?).await?;
    let content = db.content_hash().await?;
    wait_until(|| async { joined.content_hash().await.is_ok_and(|joined| joined == content) }).await;
    assert_eq!(joined.get_record::<Post>(7).await?.map(|post| post.likes.value()), Some(3));
    assert_eq!(joined.get_record::<Note>(1).await?, Some(Note::of(1)));
    joined.shutdown().await?;
    db.shutdown().await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_with_damaged_records_is_refused() -> netabase::Result<()> {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let [old, new, backup] = ["old", "new", "backup"].map(|name| directory.path().join(name));
    // This schema has only eventually consistent records.
    let db = Netabase::<Draft>::start().data_dir(&old).await?;
    db.put_record(draft(1, "last")).await?;
    db.backup(&backup).await?;
    db.shutdown().await?;
    let bytes = std::fs::read(&backup).expect("the file exists");
    let at = bytes.windows(4).rposition(|text| text == b"last").expect("the backup contains the text");
    let mut flipped = bytes.clone();
    flipped[at] ^= 1;
    for damaged in [&flipped[..], &bytes[..bytes.len() - 1]] {
        std::fs::write(&backup, damaged).expect("the file can be written");
        let refused = Netabase::<Draft>::restore(&backup, &new).await;
        assert!(matches!(&refused, Err(Error::Storage { reason, .. }) if reason.contains("damaged")), "{refused:?}");
        assert!(!new.exists(), "the partial directory must be removed");
    }
    std::fs::write(&backup, bytes).expect("the file can be written");
    Netabase::<Draft>::restore(&backup, &new).await?;
    let db = Netabase::<Draft>::start().data_dir(&new).await?;
    assert_eq!(db.query(Draft::all()).await?, [draft(1, "last")]);
    db.shutdown().await
}

/// The vectors of all nodes are equal, so the usual exchange does not find the difference.
async fn an_audit_restores_lost_records() -> netabase::Result<()> {
    let mut cluster = Cluster::<Office>::start(3).await?;
    let post = Post { id: 7, text: "first".to_owned(), likes: Counter::default(), tags: Set::default() };
    cluster.node(0).put_record(post).await?;
    cluster.node(0).put_records((0..3_000).map(|id| draft(id, "kept"))).await?;
    cluster.node(0).remove_record::<Draft>(3).await?;
    cluster.node(0).update_record::<Post>(7, |post| post.likes.add(1)).await?;
    let content = cluster.node(0).content_hash().await?;
    let (mut random, damaged) = (Random::new(7), 1);
    for auditor in [0, damaged] {
        let is_same = async |node| cluster.node(node).content_hash().await.is_ok_and(|hash| hash == content);
        wait_until(|| async { is_same(0).await && is_same(1).await && is_same(2).await }).await;
        cluster.stop(damaged).await?;
        let lost = cluster.lose_records(damaged, &mut random)?;
        cluster.restart(damaged).await?;
        assert_ne!(cluster.node(damaged).content_hash().await?, content);

        let mut events = cluster.node(damaged).events();
        let db = cluster.node(auditor);
        wait_until(|| async { db.status().await.is_ok_and(|status| status.peers.iter().all(|peer| peer.connected)) })
            .await;
        let audit = db.audit().await?;
        assert_eq!((audit.compared.len(), &audit.skipped[..]), (2, &[][..]));
        assert_eq!(audit.repaired.into_iter().collect::<Vec<_>>(), [(cluster.peer_id(damaged), lost)]);
        assert_eq!(cluster.node(damaged).content_hash().await?, content);
        assert_eq!(cluster.node(damaged).count(Draft::by_author("author 1")).await?, 1_000);
        loop {
            if let Event::RecordsRepaired { records, .. } = events.next().await.expect("the node runs") {
                assert_eq!(records, lost);
                break;
            }
        }
    }

    // A node serves one audit at a time, so the others wait, or skip it on a slow machine.
    let audits = [0, 1, 2].map(|node| {
        let db = cluster.node(node);
        spawn(async move { db.audit().await })
    });
    for audit in audits {
        let audit = audit.await.expect("the task does not panic")?;
        assert_eq!((audit.compared.len() + audit.skipped.len(), audit.repaired.len()), (2, 0));
    }
    cluster.shutdown().await
}
