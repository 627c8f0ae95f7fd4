//! Devices that change the same record while they are apart, and records that live for long.

use std::path::Path;

use netabase::prelude::*;
use netabase::testing::{Cluster, SlowLink, in_own_process, skew_clock};
use netabase::{Counter, NetworkKey, Schema, Start, Text};
use netabase_tests::{test_in_simulation, wait_until};
use serde::{Deserialize, Serialize};
use serde_json::json;

test_in_simulation!(a_forgotten_text_is_in_no_backup, an_edit_an_undo_and_an_import_keep_a_rename);

type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error>>;

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, NetabaseSchema)]
#[netabase(consistency = "eventual")]
struct Task {
    #[netabase(key)]
    id: u64,
    title: String,
    #[netabase(index)]
    done: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, NetabaseSchema)]
#[netabase(consistency = "eventual")]
struct Note {
    #[netabase(key)]
    id: u64,
    title: String,
    #[netabase(merge)]
    body: Text,
    #[netabase(merge)]
    saves: Counter,
}

fn note(id: u64, body: &str) -> Note {
    Note { id, body: body.into(), ..Note::default() }
}

fn device<S: Schema>(directory: &Path, name: &str, key: &NetworkKey) -> Start<S> {
    Netabase::start().data_dir(directory.join(name)).private_network(key.clone()).listen("/ip4/127.0.0.1/tcp/0")
}

async fn meet<S: Schema>(one: &Netabase<S>, other: &Netabase<S>) -> Result {
    one.network()?.dial(other.network()?.listen_addresses()[0].to_string()).await?;
    wait_until(|| async { one.content_hash().await.ok() == other.content_hash().await.ok() }).await;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rename_remains_when_another_device_ticks_the_task() -> Result {
    let (directory, key) = (tempfile::tempdir()?, NetworkKey::generate()?);
    let start = |name| device::<Task>(directory.path(), name, &key);
    let (a, b) = (start("a").await?, start("b").await?);
    a.put_record(Task { id: 1, title: "old".into(), done: false }).await?;
    meet(&b, &a).await?;
    b.shutdown().await?;
    let b = start("b").await?;
    a.update_record::<Task>(1, |task| task.title = "new".into()).await?;
    b.json()?.update_record("task", &json!(1), &json!({"done": true})).await?;
    meet(&b, &a).await?;
    assert_eq!(a.query(Task::by_done(true)).await?, [Task { id: 1, title: "new".into(), done: true }]);
    b.shutdown().await?;
    Ok(a.shutdown().await?)
}

/// Regression test: each keystroke of a web page stored the title again, and so undid an earlier rename by another device.
#[tokio::test(flavor = "multi_thread")]
async fn typing_in_json_keeps_the_rename_of_another_device() -> Result {
    let (directory, key) = (tempfile::tempdir()?, NetworkKey::generate()?);
    let start = |name| device::<Note>(directory.path(), name, &key);
    let (a, b) = (start("a").await?, start("b").await?);
    a.put_record(note(1, "Dear")).await?;
    meet(&b, &a).await?;
    b.shutdown().await?;
    a.update_record::<Note>(1, |note| note.title = "Letter".into()).await?;

    let b = start("b").await?;
    b.json()?.update_record("note", &json!(1), &json!({"body": {"append": " Ada"}})).await?;
    meet(&b, &a).await?;
    assert_eq!(a.query(Note::all()).await?, [Note { title: "Letter".into(), ..note(1, "Dear Ada") }]);
    a.shutdown().await?;
    Ok(b.shutdown().await?)
}

/// Regression: above 8 MiB of removed text, the changes of some starts were ignored.
#[tokio::test(flavor = "multi_thread")]
async fn each_start_can_replace_a_large_text() -> Result {
    let (directory, key) = (tempfile::tempdir()?, NetworkKey::generate()?);
    for start in 1..=6 {
        let (db, text) = (device::<Note>(directory.path(), "a", &key).await?, start.to_string().repeat(2 << 20));
        db.import_records([Note::default()]).await?;
        let typed = text.clone();
        let replace = move |note: &mut Note| {
            note.body.replace_range(0..note.body.len(), &typed);
            note.saves.add(1);
        };
        db.update_record(0, replace).await?;
        let found = db.get_record::<Note>(0).await?.ok_or("the note exists")?;
        assert!(found.body == text.as_str() && found.saves.value() == start, "start {start}");
        db.shutdown().await?;
    }
    Ok(())
}

/// Regression: the texts of removed records reached new devices for ever.
#[tokio::test(flavor = "multi_thread")]
async fn removed_texts_are_dropped_unless_a_device_that_was_away_undoes_a_removal() -> Result {
    if !in_own_process() {
        return Ok(());
    }
    let (directory, key) = (tempfile::tempdir()?, NetworkKey::generate()?);
    let start = |name| device::<Note>(directory.path(), name, &key);
    let (desk, phone, text) = (start("desk").await?, start("phone").await?, "a removed sentence. ".repeat(1_000));
    desk.put_records((0..10).map(|id| note(id, &text)).collect::<Vec<_>>()).await?;
    meet(&phone, &desk).await?;
    phone.shutdown().await?;
    for id in 0..10 {
        desk.remove_record::<Note>(id).await?;
    }
    desk.put_record(note(10, "kept")).await?;
    desk.shutdown().await?;
    skew_clock(60 * 86_400);

    let desk = start("desk").await?;
    // The first step of the clean-up is not later than the second write after a start.
    desk.put_record(note(11, "")).await?;
    desk.put_record(note(12, "")).await?;
    let link = SlowLink::to(&desk.network()?.listen_addresses()[0]).await?;
    let new = start("new").peers([link.address().to_string()]).await?;
    wait_until(|| async { new.count(Note::all()).await.is_ok_and(|count| count == 3) }).await;
    let file = std::fs::read(directory.path().join("new/eventual.redb"))?;
    assert!(link.bytes() < 20_000 && !String::from_utf8_lossy(&file).contains("a removed"), "{} bytes", link.bytes());

    let phone = start("phone").await?;
    let removed = phone.take_record::<Note>(3).await?.expect("the removal has not arrived");
    phone.restore_record(&removed).await?;
    phone.update_record::<Note>(3, |note| note.title = "needed".into()).await?;
    meet(&phone, &desk).await?;
    let revived = Some(Note { title: "needed".into(), ..note(3, &text) });
    wait_until(|| async { new.get_record::<Note>(3).await.is_ok_and(|found| found == revived) }).await;
    assert_eq!((desk.get_record::<Note>(3).await?, phone.count(Note::all()).await?), (revived, 4));
    for db in [desk, phone, new] {
        db.shutdown().await?;
    }
    Ok(())
}

async fn a_forgotten_text_is_in_no_backup() -> Result {
    let cluster = Cluster::<Note>::start(1).await?;
    let db = cluster.node(0);
    db.put_records([note(1, "a removed text"), note(2, "a live text")]).await?;
    db.remove_record::<Note>(1).await?;
    db.forget_history().await?;

    let (_, backup) = db.backup_to(Vec::new()).await?;
    let backup = String::from_utf8_lossy(&backup);
    assert!(backup.contains("a live text") && !backup.contains("a removed text"));
    Ok(())
}

async fn an_edit_an_undo_and_an_import_keep_a_rename() -> Result {
    let cluster = Cluster::<Note>::start(1).await?;
    let db = cluster.node(0);
    db.put_record(note(1, "Dear")).await?;
    let opened = db.get_record::<Note>(1).await?.ok_or("the note exists")?;
    db.update_record::<Note>(1, |note| note.title = "Letter".into()).await?;

    let mut edited = opened.clone();
    edited.saves.add(1);
    db.save_changes(&opened, &edited).await?;
    let removed = db.take_record::<Note>(1).await?.ok_or("the note exists")?;
    assert_eq!(db.count(Note::all()).await?, 0);
    db.restore_record(&removed).await?;
    assert_eq!(db.import_records([note(1, "Dear"), note(2, "Hello")]).await?, 1);

    assert_eq!(
        db.query(Note::all()).await?,
        [Note { title: "Letter".into(), saves: 1.into(), ..note(1, "Dear") }, note(2, "Hello")]
    );
    Ok(cluster.shutdown().await?)
}
