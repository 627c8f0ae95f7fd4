//! What a record keeps when it returns after a removal, or moves to another key.

use std::time::Duration;

use netabase::testing::{Cluster, Device};
use netabase::{Error, Netabase, NetabaseSchema, Record as _, Result, Text};
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::{KEY, Note, OldNote, note, simulate};

/// Has no merged field.
#[derive(Clone, Debug, Serialize, Deserialize, NetabaseSchema)]
#[netabase(name = "note", consistency = "eventual")]
pub(super) struct Item {
    #[netabase(key, scope)]
    id: u64,
    owner: String,
    body: String,
}

/// Its plain fields change together.
#[derive(Clone, Debug, Serialize, Deserialize, NetabaseSchema)]
#[netabase(name = "note", consistency = "eventual", merge_fields = false)]
pub(super) struct Page {
    #[netabase(key, scope)]
    id: u64,
    owner: String,
    #[netabase(merge)]
    body: Text,
}

pub(super) async fn spread() {
    tokio::time::sleep(Duration::from_secs(3)).await;
}

pub(super) async fn phone<S: netabase::Schema>(cluster: &Cluster<S>) -> Result<Netabase<S>> {
    let phone = cluster.start_device(&Device::default(), "").await?;
    phone.subscribe(1_u64).await?;
    phone.synced().await?;
    Ok(phone)
}

pub(super) async fn old_apps<Old: netabase::Schema>(
    cluster: &Cluster<impl netabase::Schema>,
) -> Result<[Netabase<Old>; 3]> {
    let device = cluster.start_device_with::<Old>(&Device::default(), "").await?;
    device.subscribe(1_u64).await?;
    Ok([device, cluster.client_with().await?, cluster.start_copy_with(&Device::default()).await?])
}

async fn check_renames<S: netabase::Schema>(record: serde_json::Value) -> Result<()> {
    let cluster = Cluster::<S>::start(1).await?;
    let node = cluster.node(0).json()?;
    let key = &node.key_of("note", &record).await?;
    node.put_record("note", &record).await?;
    let phone = phone(&cluster).await?;
    let app = phone.json()?;

    for (round, (renamer, remover)) in [(&node, &app), (&app, &node), (&app, &app)].into_iter().enumerate() {
        for syncs_before_undo in [false, true] {
            let owner = format!("{round} {syncs_before_undo}");
            phone.pause_sync()?;
            renamer.update_record("note", key, &json!({"owner": owner})).await?;
            spread().await;
            let removed = remover.take_record("note", key).await?.expect("it exists");
            if syncs_before_undo {
                phone.resume_sync()?;
                phone.synced().await?;
            }
            match remover.restore_record(&removed).await {
                // The removal had missed the rename.
                Err(Error::AlreadyExists { .. }) if syncs_before_undo && round < 2 => {}
                restored => drop(restored?),
            }
            phone.resume_sync()?;
            spread().await;
            // The node has had the removal first.
            for write in app.refused_writes("note").await? {
                match write["id"].as_u64().expect("it has an id") {
                    id if write["record"].is_null() => app.dismiss_refused_write(id).await?,
                    id => app.retry_refused_write(id).await?,
                }
            }
            spread().await;

            for db in [&node, &app] {
                let stored = db.get_record("note", key).await?.expect("it has returned");
                assert_eq!((&stored["owner"], &stored["body"]), (&json!(owner), &record["body"]));
            }
        }
    }
    Ok(())
}

/// Regression: an undo gave all plain fields a new time.
#[test]
fn an_undo_keeps_a_concurrent_rename() {
    simulate(async |_| {
        check_renames::<Note>(json!(note("ada", "tea"))).await?;
        check_renames::<Note>(json!(note("ada", ""))).await?;
        check_renames::<Item>(json!({"id": 1, "owner": "ada", "body": "tea"})).await?;
        check_renames::<Page>(json!({"id": 1, "owner": "ada", "body": "tea"})).await
    });
}

#[test]
fn an_old_app_cannot_make_a_move_that_would_lose_a_value() {
    simulate(async |_| {
        let cluster = Cluster::<Note>::start(1).await?;
        let node = &cluster.node(0);
        let mut id = 0;
        for (old, kind) in old_apps::<OldNote>(&cluster).await?.iter().zip(["device", "client", "copy"]) {
            for (due, memo) in [(Some(7), ""), (None, "memo"), (None, "")] {
                id += 2;
                let original = Note { id, due, memo: memo.into(), ..note("ada", "tea") };
                node.put_record(original.clone()).await?;
                spread().await;

                let moved = old.move_record::<OldNote>((1, id), |note| note.id += 1).await.map(drop);
                spread().await;

                let would_lose = due.is_some() || !memo.is_empty();
                let is_refused =
                    matches!(&moved, Err(Error::InvalidCall { reason, .. }) if reason.contains("updated app"));
                assert_eq!(is_refused, would_lose, "{kind}: {moved:?}");
                let expected =
                    if would_lose { [Some(original), None] } else { [None, Some(Note { id: id + 1, ..original })] };
                assert_eq!(node.get_records::<Note>([(1, id), (1, id + 1)]).await?, expected, "{kind}");
            }
        }
        Ok(())
    });
}

#[test]
fn a_move_in_json_loses_no_text() {
    simulate(async |_| {
        let cluster = Cluster::<Note>::start(1).await?;
        let node = &cluster.node(0);
        node.put_record(note("ada", "tea")).await?;
        let phone = phone(&cluster).await?;
        phone.pause_sync()?;

        let typed = node.update_record::<Note>(KEY, |note| {
            note.owner = "bob".into();
            note.body.push_str(", milk");
        });
        typed.await?;
        spread().await;
        let moved = Note { id: 2, ..note("ada", "tea") };
        phone.json()?.move_record("note", &json!(KEY), &json!({"id": 2})).await?;

        phone.resume_sync()?;
        spread().await;
        assert_eq!(node.query(Note::all()).await?, [note("bob", "tea, milk"), moved]);
        Ok(())
    });
}
