//! The history comes in pages, and can be erased.

use std::path::Path;
use std::time::Duration;

use netabase::prelude::*;
use netabase::store::Store;
use netabase::{Set, Text, Tuning};
use netabase_tests::Memo;
use serde::{Deserialize, Serialize};

const MARKER: &str = "a removed user has written this";

#[derive(Clone, Debug, Serialize, Deserialize, NetabaseSchema)]
struct Doc {
    #[netabase(key)]
    id: u64,
    #[netabase(index)]
    title: String,
    body: String,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, NetabaseSchema)]
#[netabase(consistency = "eventual", merge_fields)]
struct Page {
    #[netabase(key)]
    id: u64,
    title: String,
    #[netabase(merge)]
    tags: Set<String>,
    #[netabase(merge)]
    body: Text,
}

#[derive(NetabaseSchema)]
enum App {
    Doc(Doc),
    Memo(Memo),
    Page(Page),
}

fn docs() -> impl Iterator<Item = Doc> {
    (1..=500).map(|id| Doc { id, title: String::new(), body: format!("{id:6000}") })
}

fn files_with_marker(path: &Path) -> Vec<String> {
    match path.read_dir() {
        Ok(entries) => entries.flatten().flat_map(|entry| files_with_marker(&entry.path())).collect(),
        Err(_) => {
            let has_marker = std::fs::read(path).is_ok_and(|bytes| String::from_utf8_lossy(&bytes).contains(MARKER));
            Vec::from_iter(has_marker.then(|| path.display().to_string()))
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_forgotten_record_is_in_no_file() -> netabase::Result<()> {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let tuning = || Tuning::default().write_buffer_bytes(4 << 20);
    let start = |name| {
        Netabase::<App>::start().data_dir(directory.path().join(name)).tuning(tuning()).listen("/ip4/127.0.0.1/tcp/0")
    };
    let a = start("a").await?;
    let b = start("b").join(a.invite(Role::Voter).await?).await?;
    let c = start("c").join(a.invite(Role::Voter).await?).await?;
    let admin = Netabase::<App>::connect(a.shared_invite(Role::Admin, Duration::from_secs(600)).await?).await?;

    a.put_record(Memo { id: 0, text: MARKER.into() }).await?;
    a.put_record(Doc { id: 0, title: MARKER.into(), body: String::new() }).await?;
    a.request_id([1; 16]).fingerprint("update").update_record::<Doc>(0, |doc| doc.body = MARKER.into()).await?;
    b.request_id([2; 16]).fingerprint("read").transaction(async |_| Ok(MARKER.to_owned())).await?;
    let tags = Set::from_iter([MARKER.to_owned()]);
    a.put_record(Page { id: 0, title: MARKER.into(), tags, body: MARKER.repeat(100).as_str().into() }).await?;
    a.put_records(docs()).await?;
    a.remove_record::<Memo>(0).await?;
    a.remove_record::<Page>(0).await?;
    admin.remove_record::<Doc>(0).await?;
    assert_eq!(admin.json()?.history("doc", None, 1_000).await?.len(), 503);
    assert!(files_with_marker(directory.path()).len() >= 6);

    let mut changes = a.watch(Doc::range(1..2)).await?;
    admin.inspector()?.forget_history().await?;
    b.backup(directory.path().join("backup")).await?;
    assert_eq!(files_with_marker(directory.path()), [""; 0]);

    c.remove_record::<Doc>(1).await?;
    assert!(matches!(changes.next().await, Some(Ok(_))));
    assert_eq!(c.count(Doc::all()).await?, 499);
    for db in [admin, c, b, a] {
        db.shutdown().await?;
    }
    Ok(())
}

/// Regression: a large record is stored as a patch to an earlier value, which had the replaced title.
#[tokio::test(flavor = "multi_thread")]
async fn a_replaced_field_of_a_large_merged_record_is_in_no_file() -> netabase::Result<()> {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let db = Netabase::<Page>::start().data_dir(directory.path()).await?;
    let body = "stays ".repeat(1_000).as_str().into();
    db.put_record(Page { title: MARKER.into(), body, ..Page::default() }).await?;
    db.update_record::<Page>(0, |page| page.title.clear()).await?;

    db.forget_history().await?;
    assert_eq!(files_with_marker(directory.path()), [""; 0]);
    db.update_record::<Page>(0, |page| page.body.push_str("stays ")).await?;
    db.shutdown().await?;

    let db = Netabase::<Page>::start().data_dir(directory.path()).await?;
    assert_eq!(db.get_record::<Page>(0).await?.expect("it exists").body.as_str(), "stays ".repeat(1_001));
    db.shutdown().await
}

#[tokio::test(flavor = "multi_thread")]
async fn nodes_that_cannot_erase_are_named_and_the_advice_works() -> netabase::Result<()> {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let path = |name: &str| directory.path().join(name);
    let start = |name| Netabase::<Doc>::start().data_dir(path(name)).listen("/ip4/127.0.0.1/tcp/0");
    let redb = start("redb").await?;
    let memory = start("memory").store(StoreKind::Memory).join(redb.invite(Role::Learner).await?).await?;
    let fjall = start("fjall").store(StoreKind::Fjall).join(redb.invite(Role::Learner).await?).await?;
    let sled = start("sled").store(StoreKind::Sled).join(redb.invite(Role::Learner).await?).await?;
    redb.put_record(Doc { id: 0, title: MARKER.into(), body: String::new() }).await?;
    redb.put_records(docs().take(1)).await?;
    redb.remove_record::<Doc>(0).await?;

    let error = redb.forget_history().await.expect_err("three nodes keep the record").to_string();
    let is_named = [&redb, &memory, &fjall, &sled].map(|db| error.contains(&db.peer_id().to_string()));
    assert_eq!(is_named, [false, true, true, true], "{error}");

    memory.backup(path("memory.backup")).await?;
    memory.shutdown().await?;
    let restarted = start("memory").await?;
    for (name, db) in [("fjall", fjall), ("sled", sled)] {
        db.backup(path(&format!("{name}.backup"))).await?;
        db.clone().shutdown().await?;
        redb.remove_member(db.peer_id()).await?;
        std::fs::remove_dir_all(path(name)).expect("it is closed");
    }
    restarted.forget_history().await?;
    assert_eq!(files_with_marker(directory.path()), [""; 0]);
    assert_eq!(restarted.count(Doc::all()).await?, 1);
    restarted.shutdown().await?;
    redb.shutdown().await
}

#[cfg(unix)]
#[test]
fn a_store_gives_the_space_of_removed_records_back() -> netabase::Result<()> {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let file = directory.path().join("docs.redb");
    let kib = || std::os::unix::fs::MetadataExt::blocks(&file.metadata().expect("it exists")) / 2;
    let store = Store::<Doc>::open(&file, StoreKind::Redb)?;
    store.put_records(docs())?;
    assert!(kib() > 3_000);

    store.remove_records(Doc::range(..500))?;
    assert!(kib() < 500 && Store::<Doc>::open(&file, StoreKind::Redb).is_err());
    drop(store);
    assert_eq!(Store::<Doc>::open(&file, StoreKind::Redb)?.verify()?.records, 1);
    Ok(())
}
