//! Retries, offline edits and old apps that meet a removal.

use std::time::Duration;

use netabase::testing::{Cluster, Device};
use netabase::{NetabaseSchema, Result, Text};
use serde::{Deserialize, Serialize};
use serde_json::json;
use tokio::time::sleep;

use super::comebacks::{Item, Page, old_apps, phone, spread};
use super::{KEY, Note, note, read, simulate};

#[derive(Clone, Debug, Serialize, Deserialize, NetabaseSchema)]
#[netabase(name = "task", consistency = "eventual", merge_fields = false)]
struct OldTask {
    #[netabase(key, scope)]
    id: u64,
    title: String,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
#[netabase(consistency = "eventual", merge_fields = false)]
struct Task {
    #[netabase(key, scope)]
    id: u64,
    title: String,
    #[netabase(since = 2)]
    due: Option<u32>,
}

#[derive(Clone, Debug, Serialize, Deserialize, NetabaseSchema)]
#[netabase(name = "note", consistency = "eventual", merge_fields = false)]
struct RatedPage {
    #[netabase(key, scope)]
    id: u64,
    owner: String,
    #[netabase(merge)]
    body: Text,
    #[netabase(since = 2)]
    #[serde(default = "default_stars")]
    stars: u8,
}

fn default_stars() -> u8 {
    3
}

async fn check_retry<S: netabase::Schema>(record: serde_json::Value) -> Result<()> {
    let cluster = Cluster::<S>::start(1).await?;
    let node = cluster.node(0).json()?;
    let key = &node.key_of("note", &record).await?;
    node.put_record("note", &record).await?;
    let device = Device::default();
    let phone = cluster.start_device(&device, "").await?;
    phone.subscribe(1_u64).await?;
    phone.synced().await?;

    phone.pause_sync()?;
    let mut edited = record.clone();
    edited["body"] = json!("tea, milk");
    phone.json()?.update_record("note", key, &json!({"body": {"append": ", milk"}})).await?;
    node.update_record("note", key, &json!({"owner": "bob"})).await?;
    node.remove_record("note", key).await?;
    phone.resume_sync()?;
    spread().await;
    phone.shutdown().await?;

    let phone = cluster.start_device(&device, "").await?;
    let app = phone.json()?;
    let refused = app.refused_writes("note").await?;
    app.retry_refused_write(refused[0]["id"].as_u64().expect("it has an id")).await?;
    spread().await;
    edited["owner"] = json!("bob");
    for db in [&node, &app] {
        assert_eq!(db.get_record("note", key).await?.as_ref(), Some(&edited));
    }
    Ok(())
}

#[test]
fn a_retry_after_a_restart_keeps_a_rename() {
    simulate(async |_| {
        check_retry::<Note>(json!(note("ada", "tea"))).await?;
        check_retry::<Page>(json!({"id": 1, "owner": "ada", "body": "tea"})).await
    });
}

#[test]
fn an_old_app_brings_a_plain_record_back_with_its_new_field() {
    simulate(async |_| {
        let cluster = Cluster::<Task>::start(1).await?;
        let node = &cluster.node(0);
        let old_task = |title: &str| OldTask { id: 1, title: title.into() };

        for (old, kind) in old_apps::<OldTask>(&cluster).await?.iter().zip(["device", "client", "copy"]) {
            let expect = async |title: &str, due| {
                spread().await;
                let stored = node.get_record::<Task>(1).await.expect("the node runs");
                assert_eq!(stored, Some(Task { id: 1, title: title.into(), due }), "{kind}");
            };
            node.put_record(Task { id: 1, title: "read".into(), due: Some(7) }).await?;
            spread().await;
            old.save_changes(&old_task("read"), &old_task("saved")).await?;
            expect("saved", Some(7)).await;

            if kind != "client" {
                old.pause_sync()?;
                node.remove_record::<Task>(1).await?;
                spread().await;
                old.put_record(old_task("offline")).await?;
                old.resume_sync()?;
                expect("offline", Some(7)).await;
            }

            old.put_record(old_task("taken")).await?;
            let removed = old.take_record::<OldTask>(1).await?.expect("it exists");
            spread().await;
            old.restore_record(&removed).await?;
            old.put_record(old_task("restored")).await?;
            expect("restored", Some(7)).await;

            old.remove_record::<OldTask>(1).await?;
            spread().await;
            old.put_record(old_task("another one")).await?;
            expect("another one", None).await;
        }
        Ok(())
    });
}

/// Regression: the member refused the insert because of its mark.
#[test]
fn a_client_restores_a_record_without_merged_fields() {
    simulate(async |_| {
        let cluster = Cluster::<Item>::start(1).await?;
        let client = cluster.client().await?;
        client.json()?.put_record("note", &json!({"id": 1, "owner": "ada", "body": "tea"})).await?;
        let removed = client.take_record::<Item>(1).await?.expect("it exists");
        client.restore_record(&removed).await?;
        assert!(client.get_record::<Item>(1).await?.is_some());
        Ok(())
    });
}

/// Regression: the edit left its device before the removal arrived there, so other devices got an empty note until the undo.
#[test]
fn the_edit_of_a_device_never_shows_a_removed_record_without_its_text() {
    simulate(async |_| {
        let step = Duration::from_millis(50);
        let cluster = Cluster::<Note>::start(1).await?;
        let node = &cluster.node(0);
        node.put_record(note("ada", "tea")).await?;
        let ada = phone(&cluster).await?;
        let bob = phone(&cluster).await?;
        spread().await;
        cluster.delay_messages(3 * step..4 * step);

        ada.remove_record::<Note>(KEY).await?;
        sleep(step).await;
        bob.update_record::<Note>(KEY, |note| note.owner = "bob".into()).await?;
        while node.get_record::<Note>(KEY).await?.is_none_or(|note| note.owner == "ada") {
            if let Some(write) = bob.refused_writes::<Note>().await?.pop() {
                bob.retry_refused_write(write.id).await?;
            }
            sleep(step).await;
        }
        assert_eq!(read(node).await?, note("bob", "tea"));
        Ok(())
    });
}

/// Regression: the copy took 0 for the default.
#[test]
fn an_old_copy_moves_a_record_whose_new_field_has_its_default() {
    simulate(async |_| {
        let cluster = Cluster::<RatedPage>::start(1).await?;
        let copy = cluster.start_copy_with::<Page>(&Device::default()).await?;
        let old = copy.json()?;
        for (id, stars) in [(2, 3), (4, 0), (6, 5)] {
            cluster.node(0).put_record(RatedPage { id, owner: "ada".into(), body: "tea".into(), stars }).await?;
            spread().await;

            let moved = old.move_record("note", &json!(id), &json!({"id": id + 1})).await;
            assert_eq!(moved.is_ok(), stars == 3, "{stars} stars");
        }
        Ok(())
    });
}
