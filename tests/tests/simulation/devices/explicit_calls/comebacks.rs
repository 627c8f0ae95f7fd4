//! What a record keeps when it returns after a removal, or moves to another key.

use std::time::Duration;

use netabase::testing::{Cluster, Device};
use netabase::{Error, Netabase, NetabaseSchema, Record as _, Result, Text};
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::{KEY, Note, OldNote, note, read, simulate};

/// Has no merged field.
#[derive(Clone, Debug, Serialize, Deserialize, NetabaseSchema)]
#[netabase(name = "note", consistency = "eventual", merge_fields)]
pub(super) struct Item {
    #[netabase(key, scope)]
    id: u64,
    owner: String,
    body: String,
}

/// Has no `merge_fields`.
#[derive(Clone, Debug, Serialize, Deserialize, NetabaseSchema)]
#[netabase(name = "note", consistency = "eventual")]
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
            remover.restore_record(&removed).await?;
            phone.resume_sync()?;
            spread().await;

            for db in [&node, &app] {
                let stored = db.get_record("note", key).await?.expect("it has returned");
                assert_eq!((&stored["owner"], &stored["body"]), (&json!(owner), &record["body"]));
            }
        }
    }

    node.remove_record("note", key).await?;
    let mut edited = record.clone();
    edited["body"] = json!("tea, milk");
    node.save_changes("note", &record, &edited).await?;
    edited["owner"] = json!("2 true");
    assert_eq!(node.get_record("note", key).await?, Some(edited));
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
fn a_save_after_a_removal_keeps_a_rename_although_the_node_has_restarted() {
    simulate(async |_| {
        // Offline and without another date, the device gets its write back.
        for (is_offline, due) in [(false, Some(8)), (true, Some(8)), (true, Some(7))] {
            let mut cluster = Cluster::<Note>::start(1).await?;
            cluster.node(0).put_record(note("ada", "tea")).await?;
            let phone = phone(&cluster).await?;
            let opened = read(&phone).await?;
            phone.pause_sync()?;

            cluster.node(0).update_record::<Note>(KEY, |note| note.owner = "bob".into()).await?;
            cluster.node(0).remove_record::<Note>(KEY).await?;
            cluster.crash(0).await;
            cluster.restart(0).await?;
            spread().await;

            let editor = if is_offline { phone.clone() } else { cluster.client().await? };
            editor.save_changes(&opened, &Note { due, ..note("ada", "tea, milk") }).await?;
            phone.resume_sync()?;
            spread().await;
            phone.synced().await?;
            for refused in phone.refused_writes::<Note>().await? {
                phone.retry_refused_write(refused.id).await?;
            }
            spread().await;
            for db in [&phone, &cluster.node(0)] {
                assert_eq!(read(db).await?, Note { due, ..note("bob", "tea, milk") });
            }
        }
        Ok(())
    });
}

/// Edits one field of a record that was renamed and removed since its read.
async fn check_late_edit<S: netabase::Schema>(
    record: serde_json::Value,
    field: &str,
    value: serde_json::Value,
) -> Result<()> {
    for (is_put, restarts) in [(true, false), (true, true), (false, true)] {
        let cluster = Cluster::<S>::start(1).await?;
        let node = cluster.node(0).json()?;
        let key = &node.key_of("note", &record).await?;
        let device = Device::default();
        let mut phone = cluster.start_device(&device, "").await?;
        phone.subscribe(1_u64).await?;

        node.put_record("note", &record).await?;
        node.update_record("note", key, &json!({"owner": "bob"})).await?;
        spread().await;
        node.remove_record("note", key).await?;
        spread().await;
        if restarts {
            phone.shutdown().await?;
            phone = cluster.start_device(&device, "").await?;
        }

        let app = phone.json()?;
        let mut edited = record.clone();
        edited[field] = value.clone();
        if is_put {
            app.put_changed_record("note", &record, &edited).await?;
        } else {
            app.save_changes("note", &record, &edited).await?;
        }
        spread().await;
        edited["owner"] = json!("bob");
        for db in [&node, &app] {
            assert_eq!(db.get_record("note", key).await?.as_ref(), Some(&edited), "{is_put} {restarts}");
        }
    }
    Ok(())
}

#[test]
fn a_late_edit_keeps_a_rename_although_the_device_has_restarted() {
    simulate(async |_| {
        let record = json!({"id": 1, "owner": "ada", "body": "tea"});
        check_late_edit::<Note>(json!(note("ada", "tea")), "due", json!(8)).await?;
        check_late_edit::<Item>(record.clone(), "body", json!("tea, milk")).await?;
        check_late_edit::<Page>(record, "body", json!("tea, milk")).await
    });
}

#[test]
fn a_put_with_an_empty_template_brings_nothing_back() {
    simulate(async |_| {
        let cluster = Cluster::<Note>::start(1).await?;
        let node = &cluster.node(0);
        node.put_record(Note { due: None, ..note("ada", "tea") }).await?;
        node.remove_record::<Note>(KEY).await?;
        node.json()?.put_changed_record("note", &json!(note("", "")), &json!(note("bob", "milk"))).await?;
        assert_eq!(read(node).await?, note("bob", "milk"));
        Ok(())
    });
}

#[test]
fn forget_history_drops_the_plain_fields_of_a_removed_record() {
    simulate(async |_| {
        for (forgets, owner) in [(false, "bob"), (true, "ada")] {
            let mut cluster = Cluster::<Item>::start(1).await?;
            let item = |owner: &str, body: &str| Item { id: 1, owner: owner.into(), body: body.into() };
            cluster.node(0).put_record(item("bob", "tea")).await?;
            cluster.node(0).remove_record::<Item>(1).await?;
            if forgets {
                cluster.node(0).forget_history().await?;
            }
            cluster.crash(0).await;
            cluster.restart(0).await?;

            let node = cluster.node(0);
            node.save_changes(&item("ada", "tea"), &item("ada", "milk")).await?;
            assert_eq!(node.get_record::<Item>(1).await?.expect("it has returned").owner, owner);
        }
        Ok(())
    });
}

#[test]
fn the_save_of_an_old_app_after_a_removal_keeps_the_new_field() {
    simulate(async |_| {
        let cluster = Cluster::<Note>::start(1).await?;
        let node = &cluster.node(0);
        node.put_record(note("ada", "tea")).await?;
        let apps = old_apps::<OldNote>(&cluster).await?;
        spread().await;

        for old in &apps {
            for is_put in [false, true] {
                let opened = old.get_record::<OldNote>(KEY).await?.expect("it exists");
                node.remove_record::<Note>(KEY).await?;
                spread().await;

                let edited = OldNote { owner: format!("{}!", opened.owner), ..opened.clone() };
                let save = if is_put { old.put_record(edited.clone()) } else { old.save_changes(&opened, &edited) };
                save.await?;
                spread().await;
                assert_eq!(read(node).await?, note(&edited.owner, "tea"));
            }
        }
        Ok(())
    });
}

#[test]
fn an_old_app_cannot_finish_a_move_that_would_lose_a_value() {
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

                let read = old.get_record::<OldNote>((1, id)).await?.expect("it exists");
                old.put_record(OldNote { id: id + 1, ..read }).await?;
                let removal = old.remove_record::<OldNote>((1, id)).await;
                spread().await;

                if due.is_some() || !memo.is_empty() {
                    assert_eq!(node.get_record::<Note>((1, id)).await?, Some(original), "{kind}");
                    if kind == "device" {
                        let refused = old.refused_writes::<OldNote>().await?.pop().expect("the removal");
                        old.retry_refused_write(refused.id).await?;
                    } else {
                        assert!(
                            matches!(removal, Err(Error::Codec { reason, .. }) if reason.ends_with("to drop them"))
                        );
                        old.remove_record::<OldNote>((1, id)).await?;
                    }
                    spread().await;
                }
                assert_eq!(node.get_record::<Note>((1, id)).await?, None, "{kind}");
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
        phone.json()?.put_changed_record("note", &json!(note("ada", "tea")), &json!(moved)).await?;
        phone.json()?.remove_record("note", &json!(KEY)).await?;

        phone.resume_sync()?;
        spread().await;
        assert_eq!(node.query(Note::all()).await?, [note("bob", "tea, milk"), moved]);
        Ok(())
    });
}

/// Regression: the next save of an editor that was still open doubled the text.
#[test]
fn a_record_moves_back_through_other_copies_and_keys() {
    simulate(async |_| {
        for route in [&[1, 2, 1][..], &[1, 2, 3, 1]] {
            let cluster = Cluster::<Note>::start(1).await?;
            let node = &cluster.node(0);
            node.put_record(note("ada", "tea")).await?;
            let phone = &phone(&cluster).await?;
            let opened = read(node).await?;

            for (ids, mover) in route.windows(2).zip([phone, node, phone]) {
                let mut moved = mover.get_record::<Note>((1, ids[0])).await?.expect("it exists");
                moved.body.set("Buy tea");
                mover.put_record(Note { id: ids[1], ..moved }).await?;
                mover.remove_record::<Note>((1, ids[0])).await?;
                spread().await;
            }
            node.save_changes(&opened, &note("ada", "tea, milk")).await?;
            assert_eq!(node.query(Note::all()).await?, [note("ada", "Buy tea, milk")]);
        }
        Ok(())
    });
}
