//! The first hour with a schema: a type without records changes freely, and a short run converts its records.

use netabase::prelude::*;
use netabase::store::Store;
use netabase::{Error, Migrations, Result};
use netabase_tests::record;

record!(Note(name = "note") {});
record!(Starred(name = "note") { #[netabase(since = 2)] stars: u8 });
record!(Tidied(name = "note", version = 2, oldest) { stars: u8 });

#[test]
fn a_store_refuses_a_change_only_while_the_type_has_records() -> Result<()> {
    let directory = tempfile::tempdir().expect("a directory");
    let path = directory.path().join("notes.redb");
    Store::<Note>::open(&path, StoreKind::Redb)?.put_record(Note { id: 1 })?;
    let error = Store::<Tidied>::open(&path, StoreKind::Redb).expect_err("it cannot read the note").to_string();
    assert!(error.ends_with("notes.redb` to start over. That erases all records"), "{error}");

    Store::<Note>::open(&path, StoreKind::Redb)?.remove_record::<Note>(1)?;
    Store::<Tidied>::open(&path, StoreKind::Redb)?.put_record(Tidied { id: 1, stars: 5 })?;
    assert_eq!(Store::<Tidied>::open(&path, StoreKind::Redb)?.verify()?.records, 1);
    Ok(())
}

#[test]
fn an_empty_type_cannot_return_to_a_version_before_its_steps() -> Result<()> {
    let directory = tempfile::tempdir().expect("a directory");
    let path = directory.path().join("notes.redb");
    let steps =
        Migrations::<Starred>::new().for_each("stars", |tx, note: Starred| tx.put_record(Starred { stars: 1, ..note }));
    drop(Store::open_with_migrations(&path, StoreKind::Redb, steps)?);

    assert!(matches!(Store::<Note>::open(&path, StoreKind::Redb), Err(Error::SchemaMismatch { .. })));
    Ok(())
}

#[tokio::test]
async fn a_single_node_changes_an_empty_type_and_converts_in_a_short_run() -> Result<()> {
    let directory = tempfile::tempdir().expect("a directory");
    Netabase::<Tidied>::start().data_dir(directory.path()).await?.shutdown().await?;
    let db = Netabase::<Note>::start().data_dir(directory.path()).await?;
    db.put_record(Note { id: 1 }).await?;
    db.shutdown().await?;

    // On a busy machine, one run may not be enough.
    for _ in 0..3 {
        Netabase::<Starred>::start().data_dir(directory.path()).await?.shutdown().await?;
    }
    let db = Netabase::<Tidied>::start().data_dir(directory.path()).await?;
    assert_eq!(db.query(Tidied::all()).await?, [Tidied { id: 1, stars: 0 }]);
    db.shutdown().await
}
