//! A record type keeps its name, its consistency and its layout. A program that changes one of them is refused, and never starts
//! with an empty type or reads values into the wrong fields.

use std::path::Path;
use std::time::Duration;

use netabase::prelude::*;
use netabase::store::Store;
use netabase::testing::Cluster;
use netabase::{Event, NetworkKey, Schema};
use netabase_tests::{record, test_in_simulation, wait_until};

test_in_simulation!(nodes_with_different_consistencies_refuse_each_other);

const LOOPBACK: &str = "/ip4/127.0.0.1/tcp/0";

record!(Note(name = "note") {});
record!(EventualNote(name = "note", consistency = "eventual") {});
record!(Memo(name = "memo") {});
record!(EventualMemo(name = "memo", consistency = "eventual") {});
record!(Label(consistency = "eventual") {});

#[derive(Clone, Debug, PartialEq, NetabaseSchema)]
enum NotesAndMemos {
    Note(Note),
    Memo(Memo),
}

#[derive(Clone, Debug, PartialEq, NetabaseSchema)]
enum Agreed {
    Note(Note),
    Label(Label),
}

#[derive(Clone, Debug, PartialEq, NetabaseSchema)]
enum AllEventual {
    Note(EventualNote),
    Label(Label),
}

const CONSISTENCY: &str = "a record type keeps its consistency";
const NAME: &str = "#[netabase(name = \"note\")]";

#[track_caller]
fn assert_refused<T>(result: netabase::Result<T>, remedy: &str) {
    match result {
        Err(error @ Error::SchemaMismatch { .. }) => assert!(error.to_string().contains(remedy), "{error}"),
        other => panic!("not refused for its schema: {:?}", other.map(drop)),
    }
}

async fn device<S: Schema>(dir: &Path, key: &NetworkKey, peer: Option<String>) -> netabase::Result<Netabase<S>> {
    Netabase::<S>::start().data_dir(dir).private_network(key.clone()).listen(LOOPBACK).peers(peer).await
}

/// Stores a record with one program, and checks that a start and a restore refuse the other one, and lose nothing.
async fn check_node<Old: Schema + netabase::RecordOf<Old> + Clone, New: Schema>(
    record: Old,
    remedy: &str,
) -> netabase::Result<()> {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let dir = |name: &str| directory.path().join(name);
    let db = Netabase::<Old>::start().data_dir(dir("node")).await?;
    db.put_record(record).await?;
    db.backup(dir("backup")).await?;
    db.shutdown().await?;
    assert_refused(Netabase::<New>::restore(dir("backup"), dir("restored")).await, remedy);
    Netabase::<Old>::restore(dir("backup"), dir("restored")).await?;
    for name in ["node", "restored"] {
        assert_refused(Netabase::<New>::start().data_dir(dir(name)).await, remedy);
        let db = Netabase::<Old>::start().data_dir(dir(name)).await?;
        assert_eq!(db.count(Old::all()).await?, 1);
        db.shutdown().await?;
    }
    Ok(())
}

/// Regression: the node started, and the record type was empty.
#[tokio::test(flavor = "multi_thread")]
async fn a_node_refuses_another_consistency() -> netabase::Result<()> {
    check_node::<Note, EventualNote>(Note { id: 1 }, CONSISTENCY).await?;
    check_node::<EventualNote, Note>(EventualNote { id: 1 }, CONSISTENCY).await
}

#[tokio::test(flavor = "multi_thread")]
async fn another_consistency_is_refused_while_the_records_are_only_in_the_log() -> netabase::Result<()> {
    let mut cluster = Cluster::<Note>::start(1).await?;
    cluster.node(0).put_record(Note { id: 1 }).await?;
    cluster.crash(0).await;
    cluster.change_schema::<EventualNote>()?;
    assert_refused(cluster.restart(0).await, CONSISTENCY);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn the_consistency_is_kept_between_a_cluster_and_a_private_network() -> netabase::Result<()> {
    let (directory, key) = (tempfile::tempdir().expect("a temporary directory"), NetworkKey::generate()?);
    let dir = |name: &str| directory.path().join(name);
    let db = Netabase::<Note>::start().data_dir(dir("node")).await?;
    db.put_record(Note { id: 1 }).await?;
    db.shutdown().await?;
    assert_refused(device::<EventualNote>(&dir("node"), &key, None).await, CONSISTENCY);

    let db = device::<EventualNote>(&dir("device"), &key, None).await?;
    db.put_record(EventualNote { id: 1 }).await?;
    db.backup(dir("backup")).await?;
    db.shutdown().await?;
    assert_refused(Netabase::<Note>::start().data_dir(dir("device")).await, CONSISTENCY);
    assert_refused(Netabase::<Note>::restore(dir("backup"), dir("restored")).await, CONSISTENCY);
    let db = device::<EventualNote>(&dir("device"), &key, None).await?;
    assert_eq!(db.count(EventualNote::all()).await?, 1);
    db.shutdown().await
}

async fn check_client<Old: Schema, New: Schema>() -> netabase::Result<()> {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let mut cluster = Cluster::<Old>::start(1).await?;
    cluster.client_with_copy(directory.path()).await?.shutdown().await?;
    cluster.change_schema::<New>()?;
    assert_refused(cluster.client().await, CONSISTENCY);
    cluster.stop(0).await?;
    assert_refused(cluster.client_with_copy(directory.path()).await, CONSISTENCY);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_with_another_consistency_is_refused_also_without_a_connection() -> netabase::Result<()> {
    check_client::<Agreed, AllEventual>().await?;
    check_client::<AllEventual, Agreed>().await
}

async fn nodes_with_different_consistencies_refuse_each_other() -> netabase::Result<()> {
    #[derive(Clone, Debug, PartialEq, NetabaseSchema)]
    enum Mixed {
        Note(EventualNote),
        Memo(Memo),
    }
    let mut cluster = Cluster::<NotesAndMemos>::start(1).await?;
    cluster.change_schema::<Mixed>()?;
    let new = cluster.join_later(0, Role::Learner).await?;
    cluster.restart(new).await?;
    let db = cluster.node_with::<Mixed>(new);
    let is_refused = |error: Error| error.to_string().contains(CONSISTENCY);
    wait_until(|| async { db.put_record(Memo { id: 1 }).await.is_err_and(is_refused) }).await;
    cluster.node(0).put_record(Note { id: 1 }).await?;
    cluster.shutdown().await
}

/// Regression: the only advice that fitted was `retired`, which removes the records.
#[tokio::test(flavor = "multi_thread")]
async fn a_node_refuses_a_renamed_struct() -> netabase::Result<()> {
    check_node::<Note, Memo>(Note { id: 1 }, NAME).await?;
    check_node::<EventualNote, EventualMemo>(EventualNote { id: 1 }, NAME).await
}

/// Regression: the store opened, and was empty.
#[test]
fn a_store_refuses_only_what_looks_like_a_renamed_struct() -> netabase::Result<()> {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let (file, empty) = (directory.path().join("notes.redb"), directory.path().join("empty.redb"));
    Store::<Note>::open(&file, StoreKind::Redb)?.put_record(Note { id: 1 })?;
    for _ in 0..2 {
        assert_refused(Store::<Memo>::open(&file, StoreKind::Redb), NAME);
    }
    drop(Store::<NotesAndMemos>::open(&file, StoreKind::Redb)?);
    Store::<Memo>::open(&file, StoreKind::Redb)?.put_record(Memo { id: 1 })?;
    assert_eq!(Store::<Note>::open(&file, StoreKind::Redb)?.count(Note::all())?, 1);

    drop(Store::<Note>::open(&empty, StoreKind::Redb)?);
    Store::<Memo>::open(&empty, StoreKind::Redb).map(drop)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_device_refuses_only_what_looks_like_a_renamed_struct() -> netabase::Result<()> {
    let (directory, key) = (tempfile::tempdir().expect("a temporary directory"), NetworkKey::generate()?);
    let db = device::<EventualNote>(directory.path(), &key, None).await?;
    db.put_record(EventualNote { id: 1 }).await?;
    db.shutdown().await?;
    assert_refused(device::<Label>(directory.path(), &key, None).await, NAME);
    device::<AllEventual>(directory.path(), &key, None).await?.shutdown().await?;
    device::<Label>(directory.path(), &key, None).await?.shutdown().await?;
    // The notes were dropped in an earlier start.
    device::<EventualMemo>(directory.path(), &key, None).await?.shutdown().await?;
    let db = device::<EventualNote>(directory.path(), &key, None).await?;
    assert_eq!(db.count(EventualNote::all()).await?, 1);
    db.shutdown().await
}

record!(Contact(consistency = "eventual") { name: String, phone: String });
record!(Swapped(name = "contact", consistency = "eventual") { phone: String, name: String });

/// Regression: the values of the other device arrived in the wrong fields.
#[tokio::test(flavor = "multi_thread")]
async fn a_device_takes_no_records_from_one_with_a_changed_struct() -> netabase::Result<()> {
    let (directory, key) = (tempfile::tempdir().expect("a temporary directory"), NetworkKey::generate()?);
    let dir = |name: &str| directory.path().join(name);
    let contact = |id| Contact { id, name: "Ada".into(), phone: "12345".into() };
    let first = device::<Contact>(&dir("first"), &key, None).await?;
    let address = first.network()?.listen_addresses().first().map(ToString::to_string);
    let mut events = first.events();
    let second = device::<Contact>(&dir("second"), &key, address.clone()).await?;
    second.put_record(contact(1)).await?;
    wait_until(|| async { first.count(Contact::all()).await.is_ok_and(|count| count == 1) }).await;
    second.shutdown().await?;

    // The same peer returns with another program, pushes a write, and is asked for it.
    let identity = netabase::Identity::load_or_create(dir("second"))?;
    let start = Netabase::<Swapped>::start().data_dir(dir("changed")).identity(identity);
    let changed = start.private_network(key.clone()).peers(address.clone()).await?;
    let mut changed_events = changed.events();
    let network = changed.network()?;
    wait_until(|| async { !network.connected_peers().is_empty() }).await;
    changed.put_record(Swapped { id: 2, phone: "12345".into(), name: "Bob".into() }).await?;
    first.put_record(contact(3)).await?;
    let refused = async {
        loop {
            if let Some(Event::RecordsRefused { reason, .. }) = events.next().await {
                break reason;
            }
        }
    };
    let reason = tokio::time::timeout(Duration::from_secs(20), refused).await.expect("the node reports it");
    assert!(reason.contains("`contact` version 1") && reason.contains("without a new version"), "{reason}");
    let refused = async { while !matches!(changed_events.next().await, Some(Event::RecordsRefused { .. })) {} };
    tokio::time::timeout(Duration::from_secs(20), refused).await.expect("the other node reports it, too");
    assert_eq!(changed.audit().await?.skipped.len(), 1);
    assert_eq!((first.count(Contact::all()).await?, changed.count(Swapped::all()).await?), (2, 1));
    changed.shutdown().await?;

    let corrected = device::<Contact>(&dir("second"), &key, address).await?;
    corrected.put_record(contact(4)).await?;
    for db in [&first, &corrected] {
        wait_until(|| async { db.query(Contact::all()).await.is_ok_and(|all| all == [1, 3, 4].map(contact)) }).await;
    }
    corrected.shutdown().await?;
    first.shutdown().await
}
