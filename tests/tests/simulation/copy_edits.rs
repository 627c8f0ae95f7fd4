//! A full copy with an old app edits the records of a newer program.

use std::time::Duration;

use netabase::prelude::*;
use netabase::testing::{Cluster, Device, Simulation};
use netabase::{Counter, Result, Schema, Text};
use netabase_tests::{deploy, scoped};
use serde_json::{Value, json};
use tokio::time::sleep;

const SYNC: Duration = Duration::from_secs(10);

scoped!(First() { title: u8 });
scoped!(Second() { title: u8, #[netabase(since = 2)] due: u8 });
scoped!(Third() { title: u8, #[netabase(since = 2)] due: u8, #[netabase(since = 3)] owner: u8 });

async fn set(db: &Netabase<impl Schema>, id: u64, field: &str, value: u8) -> Result<()> {
    db.json()?.update_record("user", &json!(id), &json!({ field: value })).await?.expect("it exists");
    Ok(())
}

async fn title_and_due(db: &Netabase<impl Schema>, id: u64) -> Result<[Value; 2]> {
    let record = db.json()?.get_record("user", &json!(id)).await?.expect("it exists");
    Ok([record["title"].clone(), record["due"].clone()])
}

/// `put` stores a record with the title 1 and the due date 7.
async fn edit<Old: Schema, New: Schema>(put: impl AsyncFn(&Netabase<New>, u64) -> Result<()>) -> Result<()> {
    let mut cluster = Cluster::<New>::start(3).await?;
    let db = cluster.node(0);
    for id in 1..=3 {
        put(&db, id).await?;
    }
    let page = Device::default();
    let old = cluster.start_copy_with::<Old>(&page).await?;
    sleep(SYNC).await;

    // No completion may overtake the next edit.
    for title in 2..=5 {
        set(&old, 1, "title", title).await?;
    }
    sleep(SYNC).await;
    assert_eq!(title_and_due(&db, 1).await?, [5, 7]);

    cluster.take_offline(&page);
    set(&db, 1, "due", 8).await?;
    sleep(SYNC).await;
    set(&old, 1, "title", 6).await?;
    set(&old, 1, "title", 7).await?;
    let removed = old.json()?.get_record("user", &json!(2)).await?.expect("it exists");
    old.json()?.remove_record("user", &json!(2)).await?;
    old.json()?.put_record("user", &removed).await?;
    cluster.heal();
    sleep(SYNC).await;
    assert_eq!(title_and_due(&db, 1).await?, [7, 8]);
    assert_eq!(title_and_due(&db, 2).await?, [1, 0]);

    // The app is updated before it has sent this edit.
    cluster.take_offline(&page);
    set(&old, 3, "title", 2).await?;
    old.shutdown().await?;
    let updated = cluster.start_copy_with::<New>(&page).await?;
    assert_eq!(title_and_due(&updated, 3).await?, [2, 7]);
    cluster.heal();
    sleep(SYNC).await;
    assert_eq!(title_and_due(&db, 3).await?, [2, 7]);
    assert_eq!(updated.content_hash().await?, cluster.node(2).content_hash().await?);
    cluster.shutdown().await
}

#[test]
fn the_edits_of_an_old_copy_keep_the_new_fields() {
    scoped!(OldMerged(merge_fields) { title: u8, #[netabase(merge)] likes: Counter });
    scoped!(Merged(merge_fields) { title: u8, #[netabase(merge)] likes: Counter, #[netabase(since = 2)] due: u8 });

    Simulation::seeds(1).run(async |_| {
        edit::<First, Second>(async |db, id| db.put_record(Second { id, title: 1, due: 7 }).await.map(drop)).await
    });
    Simulation::seeds(1).run(async |_| {
        let merged = |id| Merged { id, title: 1, likes: Counter::default(), due: 7 };
        edit::<OldMerged, Merged>(async |db, id| db.put_record(merged(id)).await.map(drop)).await
    });
}

/// The calls with which a web page changes a record.
#[derive(Clone, Copy, Debug)]
enum PageCall {
    Update,
    SaveChanges,
    UndoRemovalAndUpdate,
}

impl PageCall {
    const ALL: [Self; 3] = [Self::Update, Self::SaveChanges, Self::UndoRemovalAndUpdate];

    async fn apply(self, page: &Netabase<impl Schema>, key: &Value, patch: &Value) -> Result<()> {
        let records = page.json()?;
        let before = records.get_record("user", key).await?.expect("it exists");
        match self {
            // A save changes no text.
            Self::SaveChanges if patch.get("body").is_none() => {
                records.save_changes("user", &before, &patched(&before, patch)).await.map(drop)
            }
            Self::Update | Self::SaveChanges => records.update_record("user", key, patch).await.map(drop),
            Self::UndoRemovalAndUpdate => {
                let removed = records.take_record("user", key).await?.expect("it exists");
                records.restore_record(&removed).await?;
                records.update_record("user", key, patch).await.map(drop)
            }
        }
    }
}

fn patched(record: &Value, patch: &Value) -> Value {
    let mut record = record.clone();
    for (field, value) in patch.as_object().expect("a patch is an object") {
        // The texts of these tests are replaced as a whole.
        record[field] = value.get("with").unwrap_or(value).clone();
    }
    record
}

/// A page stays open during a release that adds `colour`. It then applies the patch offline, with each call, to records of that
/// release with and without a colour.
fn edit_after_release<Old: Schema, New: Schema>(fields: &Value, patch: &Value) {
    Simulation::seeds(1).run(async |_| {
        let mut cluster = Cluster::<Old>::start(1).await?;
        let device = Device::default();
        let page = cluster.start_copy_with::<Old>(&device).await?;
        page.synced().await?;
        let db = deploy::<New>(&mut cluster, 0).await?;
        sleep(SYNC).await;

        let mut cases = Vec::new();
        for call in PageCall::ALL {
            for colour in [None, Some("red")] {
                let record = patched(fields, &json!({ "id": cases.len(), "colour": colour }));
                db.json()?.put_record("user", &record).await?;
                cases.push((call, record));
            }
        }
        page.synced().await?;

        cluster.take_offline(&device);
        for (call, record) in &cases {
            call.apply(&page, &record["id"], patch).await?;
        }
        cluster.heal();
        sleep(SYNC).await;

        for (call, record) in &cases {
            let stored = db.json()?.get_record("user", &record["id"]).await?;
            assert_eq!(stored, Some(patched(record, patch)), "{call:?}");
            let shown = page.json()?.get_record("user", &record["id"]).await?.expect("it exists");
            assert_eq!(shown, patched(&shown, patch), "{call:?}");
        }
        cluster.shutdown().await
    });
}

#[test]
fn each_call_of_an_old_page_keeps_a_new_field_in_both_encodings() {
    scoped!(Coloured() { title: u8, #[netabase(since = 2)] colour: Option<String> });
    scoped!(OldJson(json) { title: u8 });
    scoped!(Json(json) { title: u8, #[netabase(since = 2)] colour: Option<String> });
    scoped!(NewlyJson(json(since = 2)) { title: u8, #[netabase(since = 2)] colour: Option<String> });

    let fields = json!({ "title": 1 });
    let patch = json!({ "title": 2 });
    edit_after_release::<First, Coloured>(&fields, &patch);
    edit_after_release::<OldJson, Json>(&fields, &patch);
    edit_after_release::<First, NewlyJson>(&fields, &patch);
}

#[test]
fn an_old_page_edits_merged_fields_next_to_new_ones() {
    scoped!(Old(merge_fields) { title: u8, #[netabase(merge)] body: Text });
    scoped!(New(merge_fields) {
        title: u8,
        #[netabase(merge)] body: Text,
        #[netabase(merge, since = 2)] likes: Counter,
        #[netabase(since = 2)] colour: Option<String>,
    });

    let fields = json!({ "title": 1, "body": "milk", "likes": 3 });
    edit_after_release::<Old, New>(&fields, &json!({ "body": { "replace": "milk", "with": "milk and tea" } }));
    edit_after_release::<Old, New>(&fields, &json!({ "title": 2, "body": { "replace": "milk", "with": "tea" } }));
}

#[test]
fn an_edit_passes_through_a_partly_updated_app_and_old_nodes() {
    Simulation::seeds(1).run(async |_| {
        let mut cluster = Cluster::<First>::start(3).await?;
        let db = deploy::<Third>(&mut cluster, 0).await?;
        db.put_records([1, 2].map(|id| Third { id, title: 1, due: 7, owner: 9 })).await?;
        let page = Device::default();
        let old = cluster.start_copy_with::<First>(&page).await?;
        sleep(SYNC).await;

        cluster.stop(0).await?;
        old.put_record(First { id: 1, title: 2 }).await?;
        old.shutdown().await?;
        let newer = cluster.start_copy_with::<Second>(&page).await?;
        sleep(SYNC).await;
        cluster.node(1).update_record::<First>(1, |user| user.title += 1).await?;
        cluster.restart(0).await?;
        sleep(SYNC).await;
        let db = cluster.node_with::<Third>(0);
        assert_eq!(db.get_record(1).await?, Some(Third { id: 1, title: 3, due: 7, owner: 9 }));
        assert_eq!(newer.get_record(1).await?, Some(Second { id: 1, title: 3, due: 7 }));
        assert_eq!(newer.get_record(2).await?, Some(Second { id: 2, title: 1, due: 7 }));

        // Before the switch, this write has version 1, too. But its program has `due`, and clears it.
        newer.put_record(Second { id: 1, title: 3, due: 0 }).await?;
        sleep(SYNC).await;
        assert_eq!(db.get_record(1).await?, Some(Third { id: 1, title: 3, due: 0, owner: 9 }));
        cluster.shutdown().await
    });
}
