//! Stores without a node, clusters of one, and backups.

use std::path::Path;

use netabase::store::Store;
use netabase::{Error, Migrations, Netabase, Record, Result, StoreKind};
use netabase_tests::{Note, NoteV2};

use super::records::{Account, Bank, Voucher, account, accounts, vouchers};
use super::{FIRST_RELEASE, compare, for_each_release, names_in, read_text, unpack, use_node};

fn use_store(path: &Path, kind: StoreKind) -> Result<()> {
    let store = Store::<Bank>::open(path, kind)?;
    assert_eq!((store.query(Account::all())?, store.query(Voucher::all())?), (accounts(), vouchers()));
    store.put_record(account(100))?;
    drop(store);
    let store = Store::<Bank>::open(path, kind)?;
    assert_eq!(store.query(Account::all())?, [accounts(), vec![account(100)]].concat());
    // This also compares the indexes with the records.
    assert_eq!(store.verify()?.records as usize, accounts().len() + 1 + vouchers().len());
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn stores_and_killed_nodes_open_with_each_engine() {
    for_each_release("engines", |folder| async move {
        for name in names_in(&folder) {
            let (user, engine) = name.split_once('-').expect("a name such as `store-redb`");
            let kind = match engine {
                "redb" => StoreKind::Redb,
                "memory" => StoreKind::Memory,
                "sled" => StoreKind::Sled,
                "fjall" => StoreKind::Fjall,
                _ => panic!("this test does not know the engine `{engine}`"),
            };
            match user {
                "store" => use_store(&folder.join(&name), kind)?,
                _ => use_node(Netabase::start().data_dir(folder.join(&name)).store(kind)).await?,
            }
        }
        Ok(())
    })
    .await;
}

/// The old release must still open the directory, so the formats of these files and the protocol level in the log must not rise.
#[tokio::test(flavor = "multi_thread")]
async fn a_refused_upgrade_leaves_the_metadata_and_the_log_of_a_killed_node_unchanged() {
    for_each_release("engines", |folder| async move {
        for (name, kind) in [("node-redb", StoreKind::Redb), ("node-memory", StoreKind::Memory)] {
            let directory = folder.join(name);
            let files = || ["node", "log.redb", "log.journal"].map(|file| std::fs::read(directory.join(file)).ok());
            let before = files();

            let start = Netabase::<Bank>::start().data_dir(&directory).store(kind);
            let steps = Migrations::new().for_each("fail", |_, _: Account| Err(Error::abort("a bug")));
            let refused = start.clone().migrations(steps).await;
            assert!(matches!(refused, Err(Error::MigrationFailed { .. })), "{name}: {refused:?}");
            assert!(files() == before, "{name}");
            use_node(start).await?;
        }
        Ok(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_with_spilled_changes_opens() {
    for_each_release("spilled", |folder| use_node(Netabase::start().data_dir(folder))).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn without_the_spilled_changes_all_records_are_there() {
    for_each_release("spilled", |folder| async move {
        std::fs::remove_file(folder.join("changes.redb")).expect("the fixture has the file");
        let db = Netabase::<Bank>::start().data_dir(folder).await?;
        compare(&db, &[]).await?;
        assert!(matches!(db.watch(Account::all()).from_round(1).await, Err(Error::Compacted { .. })));
        db.shutdown().await
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_is_restored() {
    for_each_release("backup", |folder| async move {
        Netabase::<Bank>::restore(folder.join("backup"), folder.join("node")).await?;
        use_node(Netabase::start().data_dir(folder.join("node"))).await
    })
    .await;
}

/// The file comes from the private file system of a killed Chromium. `stored` is the number of notes that the page had
/// reported. Outside a browser, the same code reads it through another file handle.
#[tokio::test(flavor = "multi_thread")]
async fn the_store_of_a_browser_opens() {
    for_each_release("browser", |folder| async move {
        let stored: u64 = read_text(&folder.join("stored")).parse().expect("a number");
        let notes = |count| (0..count).map(Note::of).collect::<Vec<_>>();
        let open = || Store::<Note>::open(folder.join("notes"), StoreKind::Redb);
        assert_eq!(open()?.query(Note::all())?, notes(stored));
        open()?.put_record(Note::of(stored))?;
        assert_eq!(open()?.query(Note::all())?, notes(stored + 1));
        assert_eq!(open()?.verify()?.records, stored + 1);
        Ok(())
    })
    .await;
}

/// `netabase-test-node` of a9870a47, shortly before the first release, wrote this directory. Its node stored notes 1 and
/// 2, was shut down, stored note 41 and was killed, so note 41 is only in the log.
#[tokio::test(flavor = "multi_thread")]
async fn an_old_directory_is_readable_by_old_and_new_programs() -> Result<()> {
    const WRITTEN: [u64; 3] = [1, 2, 41];
    let dir = unpack(FIRST_RELEASE, "notes").expect("the fixture exists");
    let db = Netabase::<Note>::start().data_dir(dir.path()).store(StoreKind::Redb).await?;
    for id in WRITTEN {
        assert_eq!(db.get_record::<Note>(id).await?, Some(Note::of(id)), "note {id}");
    }
    assert_eq!(db.count(Note::all()).await?, 3);
    assert_eq!(db.query(Note::by_writer("writer 9")).await?, [Note::of(41)]);
    db.put_record(Note::of(5)).await?;
    db.shutdown().await?;

    let later = Netabase::<NoteV2>::start().data_dir(dir.path()).await?;
    for id in WRITTEN {
        assert_eq!(later.get_record::<NoteV2>(id).await?, Some(NoteV2::from(Note::of(id))), "note {id}");
    }
    later.put_record(NoteV2::from(Note::of(80))).await?;
    let status = later.status().await?;
    assert_eq!((status.records[0].newest, status.records[0].active), (2, Some(2)), "{:?}", status.records);
    later.shutdown().await
}
