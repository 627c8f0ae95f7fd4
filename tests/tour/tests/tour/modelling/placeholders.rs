//! No put creates a record under the placeholder of a generated key. New records once replaced each other there.

use netabase::prelude::*;
use netabase::store::Store;
use netabase::testing::Cluster;
use netabase::{Counter, Result};
use netabase_tests::tracker::{Issue, Project, Tracker};
use netabase_tests::{HandleKind, test_in_simulation};
use serde::{Deserialize, Serialize};
use serde_json::json;
use uuid::Uuid;

use super::lists::assert_refused;
use super::{ids, issue, tracker};

test_in_simulation!(node and client:
    no_put_creates_a_record_under_the_placeholder,
    a_record_under_the_placeholder_stays_writable,
    the_nil_uuid_is_a_placeholder,
);

fn titled(title: &str) -> Issue {
    Issue { title: title.into(), ..issue(0, 1) }
}

/// Returns the error of the record at this position.
#[track_caller]
fn failure_at<T>(position: u64, result: Result<T>) -> Result<()> {
    match result.map(drop) {
        Err(Error::Batch { index, source, .. }) if index == position => Err(*source),
        other => panic!("expected a failure of record {position}: {other:?}"),
    }
}

async fn no_put_creates_a_record_under_the_placeholder(kind: HandleKind) -> Result<()> {
    let (cluster, db) = tracker(kind).await?;
    assert_refused(db.put_record(titled("a")).await, "`create_record`");
    assert_refused(db.request_id([1; 16]).put_record(titled("a")).await, "`create_record`");
    assert_refused(failure_at(0, db.put_records([titled("a"), titled("b")]).await), "`create_records`");

    let in_transaction = db.transaction(async |tx| {
        tx.put_record(issue(7, 1))?;
        tx.put_record(titled("a"))?;
        tx.put_record(titled("b"))
    });
    assert_refused(in_transaction.await, "`create_record`");

    let (records, new) = (db.json()?, json!(titled("a")));
    assert_refused(records.put_record("issue", &new).await, "without a key");
    assert_refused(records.put_records("issue", vec![json!(issue(7, 1)), new.clone()]).await, "without a key");
    assert_refused(records.import_records("issue", vec![new.clone(), new]).await, "several records");
    assert_eq!(db.count(Issue::all()).await?, 0);

    let among_others = db.put_records([issue(1, 1), titled("a"), issue(2, 1)]).await;
    assert_refused(failure_at(1, among_others), "`create_records`");
    assert_eq!(db.get_record::<Issue>(0).await?, None);
    cluster.shutdown().await
}

async fn a_record_under_the_placeholder_stays_writable(kind: HandleKind) -> Result<()> {
    let (cluster, db) = tracker(kind).await?;
    assert_eq!(db.import_records([titled("imported")]).await?, 1);
    assert!(db.put_record(titled("put")).await?.existed());
    assert!(db.request_id([1; 16]).put_record(titled("named")).await?.existed());
    assert!(db.json()?.put_record("issue", &json!(titled("JSON"))).await?.existed());
    db.put_records([issue(1, 1), titled("among others")]).await?;
    db.transaction(async |tx| tx.put_record(titled("in a transaction"))).await?;
    assert_eq!(db.get_record::<Issue>(0).await?, Some(titled("in a transaction")));

    assert_refused(failure_at(1, db.put_records([titled("a"), titled("b")]).await), "several records");
    assert_refused(failure_at(1, db.import_records([titled("a"), titled("b")]).await), "several records");

    db.remove_record::<Issue>(0).await?;
    assert_refused(db.put_record(titled("after its removal")).await, "`insert_record`");
    db.transaction(async |tx| {
        tx.insert_record(titled("inserted"))?;
        tx.put_record(titled("replaced"))
    })
    .await?;
    assert_eq!(db.get_record::<Issue>(0).await?, Some(titled("replaced")));
    cluster.shutdown().await
}

#[derive(Clone, Debug, Default, Serialize, Deserialize, NetabaseSchema)]
#[netabase(consistency = "eventual")]
struct Idea {
    #[netabase(key, generated)]
    id: Uuid,
    title: String,
    #[netabase(merge)]
    votes: Counter,
}

async fn the_nil_uuid_is_a_placeholder(kind: HandleKind) -> Result<()> {
    let cluster = Cluster::<Idea>::start(1).await?;
    let db = kind.of(&cluster).await?;
    let idea = || Idea { title: "new".into(), ..Idea::default() };
    assert_refused(db.put_record(idea()).await, "`create_record`");
    assert_refused(failure_at(0, db.put_records([idea(), idea()]).await), "`create_records`");
    assert_refused(db.save_changes(&Idea::default(), &idea()).await, "nothing was stored");
    assert_refused(db.insert_record(idea()).await, "would merge");
    assert_refused(db.json()?.insert_record("idea", &json!(idea())).await, "would merge");
    assert_eq!(db.count(Idea::all()).await?, 0);

    assert_eq!(db.import_records([idea()]).await?, 1);
    assert!(db.put_record(idea()).await?.existed());
    cluster.shutdown().await
}

#[test]
fn a_store_replaces_a_record_under_the_placeholder_but_creates_none() -> Result<()> {
    let store = Store::<Tracker>::open("", StoreKind::Memory)?;
    store.put_record(Project { id: 1 })?;
    assert_refused(store.put_record(titled("a")), "`create_record`");
    assert_refused(store.transaction(|tx| tx.put_record(titled("a"))), "`create_record`");
    assert_refused(failure_at(1, store.put_records([issue(1, 1), titled("a")])), "`create_records`");
    assert_eq!(ids(&store.query(Issue::all())?), [1]);

    store.insert_record(titled("inserted"))?;
    assert!(store.put_record(titled("put"))?.existed());
    store.transaction(|tx| tx.put_record(titled("in a transaction")))?;
    assert_refused(failure_at(1, store.put_records([titled("a"), titled("b")])), "several records");
    Ok(())
}
