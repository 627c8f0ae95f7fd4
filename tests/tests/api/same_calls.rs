//! A call means the same on a handle, on a `Store`, and in their transactions.

use netabase::prelude::*;
use netabase::store::Store;
use netabase::testing::Cluster;
use netabase::{JsonQuery, Result};
use netabase_tests::{HandleKind, test_in_simulation};
use serde::{Deserialize, Serialize};
use serde_json::json;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
struct Issue {
    #[netabase(key, generated)]
    id: u64,
    #[netabase(filter)]
    owner: u64,
    #[netabase(index)]
    author: u64,
    #[netabase(index(each))]
    labels: Vec<u64>,
    text: String,
}

fn issue(id: u64) -> Issue {
    Issue { id, owner: id % 2, author: id % 3, labels: vec![id % 4, id % 5], text: String::new() }
}

test_in_simulation!(node and client: reads_agree, a_repeated_creation_returns_the_first_key);

async fn reads_agree(kind: HandleKind) -> Result<()> {
    let cluster = Cluster::<Issue>::start(1).await?;
    let db = kind.of(&cluster).await?;
    let store = Store::<Issue>::open("", StoreKind::Memory)?;
    db.put_records((1..=20).map(issue)).await?;
    store.put_records((1..=20).map(issue))?;

    for query in [
        Issue::all().limit(7),
        Issue::by_author(..).reverse().limit(2),
        Issue::by_labels(1..4_u64),
        Issue::by_labels(..).and(Issue::by_owner(1_u64)).limit(3),
    ] {
        let query = || query.clone();
        assert_eq!(store.explain(query())?, db.explain(query()).await?);

        let groups: Vec<(u64, u64)> = db.count_by(query()).await?;
        assert_eq!(groups, db.transaction(|tx| tx.count_by(query())).await?.1);
        assert_eq!(groups, store.transaction(|tx| tx.count_by(query()))?);

        let mut token = None;
        loop {
            let page = db.page(query(), token.clone()).await?;
            assert_eq!(page, db.transaction(|tx| tx.page(query(), token.clone())).await?.1);
            assert_eq!(page, store.page(query(), token.clone())?);
            assert_eq!(page, store.transaction(|tx| tx.page(query(), token))?);
            let Some(next) = page.next else { break };
            token = Some(next);
        }
    }

    let json = db.json()?;
    assert_eq!(json.get_records("issue", &[json!(99), json!(2)]).await?, [None, Some(json!(issue(2)))]);
    assert_eq!(json.first("issue", &JsonQuery::all().reverse()).await?, Some(json!(issue(20))));
    store.transaction(|tx| {
        tx.update_record::<Issue>(2_u64, |issue| issue.owner = 9)?;
        assert_eq!(tx.get_records::<Issue>([99_u64, 2])?, [None, Some(Issue { owner: 9, ..issue(2) })]);
        Ok(())
    })?;
    cluster.shutdown().await
}

async fn a_repeated_creation_returns_the_first_key(kind: HandleKind) -> Result<()> {
    let cluster = Cluster::<Issue>::start(1).await?;
    let db = kind.of(&cluster).await?;
    let large = Issue { text: "x".repeat(10_000), ..issue(0) };

    let first = db.request_id([1; 16]).create_record(large.clone()).await?;
    assert_eq!(db.request_id([1; 16]).create_record(large).await?, first);
    assert_eq!(db.query(Issue::all()).await?, [first.1]);
    cluster.shutdown().await
}

#[test]
fn the_backup_of_a_store_opens_as_a_store() -> Result<()> {
    for kind in [StoreKind::Redb, StoreKind::Memory, StoreKind::Sled, StoreKind::Fjall] {
        let directory = tempfile::tempdir().unwrap();
        let backup = directory.path().join("backup");
        let store = Store::<Issue>::open(directory.path().join("store"), kind)?;
        // The large record makes the backup take two parts.
        let bytes = if kind == StoreKind::Memory { 17 << 20 } else { 1 };
        let kept = store.create_record(Issue { text: "x".repeat(bytes), ..issue(0) })?;
        let removed = store.create_record(issue(0))?;
        store.remove_record::<Issue>(removed.id)?;

        store.backup(&backup)?;
        store.put_record(issue(50))?;
        assert!(matches!(store.backup(&backup), Err(Error::InvalidCall { .. })));
        assert!(matches!(store.backup(directory.path().join("missing/backup")), Err(Error::Storage { .. })));
        assert!(!backup.with_extension("unfinished").exists());

        let restored = Store::<Issue>::open(&backup, StoreKind::Redb)?;
        restored.verify()?;
        assert!(restored.query(Issue::by_author(..))? == [kept], "{kind:?}");
        assert!(restored.create_record(issue(0))?.id > removed.id, "a number was used twice");
    }
    Ok(())
}
