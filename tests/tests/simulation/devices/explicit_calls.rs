//! `save_changes`, `take_record`, `restore_record` and `import_records`.

mod comebacks;
mod late_writes;
mod missing_records;
mod other_reads;

use std::time::Duration;

use netabase::testing::{Cluster, Device};
use netabase::{ClientRules, Error, Netabase, NetabaseSchema, Record as _, Result, Text};
use serde::{Deserialize, Serialize};
use serde_json::json;
use tokio::time::sleep;

use super::simulate;

const KEY: (u64, u64) = (1, 1);

#[derive(Clone, Debug, Serialize, Deserialize, NetabaseSchema)]
#[netabase(name = "note", consistency = "eventual", merge_fields)]
struct OldNote {
    #[netabase(key, scope)]
    team: u64,
    #[netabase(key)]
    id: u64,
    owner: String,
    #[netabase(merge)]
    body: Text,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
#[netabase(consistency = "eventual", merge_fields)]
struct Note {
    #[netabase(key, scope)]
    team: u64,
    #[netabase(key)]
    id: u64,
    owner: String,
    #[netabase(merge)]
    body: Text,
    #[netabase(since = 2)]
    due: Option<u32>,
    #[netabase(merge, since = 2)]
    memo: Text,
}

fn note(owner: &str, body: &str) -> Note {
    Note { team: 1, id: 1, owner: owner.into(), body: body.into(), due: Some(7), memo: Text::default() }
}

fn through_json(note: &Note) -> Note {
    serde_json::from_value(json!(note)).expect("it is a note")
}

async fn read(db: &Netabase<Note>) -> Result<Note> {
    Ok(db.get_record(KEY).await?.expect("the note exists"))
}

/// Regression: an editor that put its record undid the changes of others to the plain fields.
#[test]
fn an_editor_saves_only_its_changes() {
    let ways_to_type: [fn(&mut Note, &str); 3] = [
        |edited, text| edited.body.set(text),
        |edited, text| edited.body = text.into(),
        |edited, text| edited.body = through_json(&note("", text)).body,
    ];
    simulate(async |_| {
        for type_text in ways_to_type {
            let cluster = Cluster::<Note>::start(1).await?;
            let db = cluster.client().await?;
            db.put_record(note("ada", "tea")).await?;
            let mut saved = read(&db).await?;
            let as_json = |owner, body| json!(note(owner, body));
            db.json()?.save_changes("note", &as_json("ada", "tea"), &as_json("ada", "Buy tea")).await?;
            db.json()?.save_changes("note", &as_json("ada", "tea"), &as_json("bob", "tea")).await?;

            for (text, due) in [("tea, mlk", Some(7)), ("tea, mlk", None), ("tea, milk", Some(7)), ("tea", Some(7))] {
                let mut edited = Note { due, ..saved.clone() };
                if edited.body != text {
                    type_text(&mut edited, text);
                }
                db.save_changes(&saved, &edited).await?;
                db.save_changes(&saved, &edited).await?;
                assert_eq!(read(&db).await?, Note { due, ..note("bob", &format!("Buy {text}")) });
                saved = edited;
            }
        }
        Ok(())
    });
}

#[test]
fn a_save_undoes_a_removal_only_with_a_valid_change() {
    simulate(async |_| {
        let cluster = Cluster::<Note>::start(1).await?;
        let db = &cluster.node(0);
        db.put_record(note("ada", "tea")).await?;
        let opened = read(db).await?;
        let mut edited = opened.clone();
        edited.body.push_str(", milk");
        db.update_record::<Note>(KEY, |note| note.body.insert(0, "Buy ")).await?;
        db.remove_record::<Note>(KEY).await?;

        db.save_changes(&opened, &opened).await?;
        for (before, after) in [(&edited, &opened), (&opened, &Note { id: 2, ..edited.clone() })] {
            assert!(matches!(db.save_changes(before, after).await, Err(Error::InvalidCall { .. })));
        }
        assert_eq!(db.count(Note::all()).await?, 0);
        db.save_changes(&opened, &edited).await?;
        assert_eq!(read(db).await?.body, "Buy tea, milk");

        // Two users of JSON type the same.
        db.remove_record::<Note>(KEY).await?;
        for _ in 0..2 {
            db.json()?.save_changes("note", &json!(edited), &json!(note("ada", "tea, milk!"))).await?;
        }
        assert_eq!(read(db).await?.body, "Buy tea, milk!!");
        Ok(())
    });
}

/// Regression: an old app undid a removal with a put, which erased the field that it lacked.
#[test]
fn the_undo_of_an_old_app_keeps_the_new_field() {
    simulate(async |_| {
        let cluster = Cluster::<Note>::start(1).await?;
        let node = &cluster.node(0);
        node.put_record(note("ada", "tea")).await?;
        let device = cluster.start_device_with::<OldNote>(&Device::default(), "").await?;
        device.subscribe(1_u64).await?;
        let copy = cluster.start_copy_with::<OldNote>(&Device::default()).await?;
        let apps = [device, copy, cluster.client_with::<OldNote>().await?];
        let spread_time = Duration::from_secs(5);
        sleep(spread_time).await;

        for old in &apps {
            for pause in [Duration::ZERO, spread_time] {
                let removed = old.take_record::<OldNote>(KEY).await?.expect("the note exists");
                sleep(pause).await;
                old.restore_record(&removed).await?;
                assert!(matches!(old.restore_record(&removed).await, Err(Error::AlreadyExists { .. })));

                sleep(spread_time).await;
                assert_eq!(read(node).await?, note("ada", "tea"));
                for app in &apps {
                    assert!(app.get_record::<OldNote>(KEY).await?.is_some_and(|note| note.body == "tea"));
                }
            }
        }
        Ok(())
    });
}

#[test]
fn a_token_gives_no_right() {
    simulate(async |_| {
        let rules = ClientRules::new(|token: &str| Some(token.to_owned()))
            .allow_reads_by_key::<Note>(|user: &String, _| user == "ada")
            .allow_writes(|user: &String, before: Option<&Note>, after: Option<&Note>| {
                before.into_iter().chain(after).all(|note| note.owner == *user)
            });
        let cluster = Cluster::<Note>::start(1).client_rules(rules).await?;
        let node = &cluster.node(0);
        let ada = cluster.user_with::<OldNote>("ada").await?;
        let bob = cluster.user_with::<OldNote>("bob").await?;
        node.put_record(note("ada", "diary")).await?;

        assert!(bob.take_record::<OldNote>(KEY).await?.is_none());
        let removed = ada.take_record::<OldNote>(KEY).await?.expect("Bob has removed nothing");
        assert!(matches!(bob.restore_record(&removed).await, Err(Error::NotAuthorized { .. })));

        // Neither an undo nor a late save reaches the record of the next owner.
        node.put_record(note("bob", "plans")).await?;
        assert!(ada.restore_record(&removed).await.is_err());
        let mut edited = removed.record().clone();
        edited.body.push_str(" of Ada");
        for app in [&ada, &bob] {
            assert!(app.save_changes(removed.record(), &edited).await.is_err());
        }
        assert_eq!(read(node).await?, note("bob", "plans"));

        node.remove_record::<Note>(KEY).await?;
        ada.restore_record(&removed).await?;
        assert_eq!(read(node).await?, note("ada", "diary"));
        Ok(())
    });
}

/// Saves in each way that has no stamp, and returns how many of the three were refused.
async fn refusals_without_stamp(db: &Netabase<Note>, before: &Note, after: &Note) -> Result<usize> {
    let outcomes = [
        db.save_changes(&through_json(before), &through_json(after)).await,
        db.json()?.save_changes("note", &json!(before), &json!(after)).await,
        db.json()?.put_changed_record("note", &json!(before), &json!(after)).await,
    ];
    let mut refusals = 0;
    for outcome in outcomes {
        match outcome {
            Ok(_) => {}
            Err(Error::InvalidCall { reason, .. }) if reason.contains("new key") => refusals += 1,
            Err(error) => return Err(error),
        }
    }
    Ok(refusals)
}

/// Regression: a backend that saved the JSON of Ada put her words into the new record of Bob.
#[test]
fn a_late_save_without_a_stamp_stays_out_of_the_record_of_another_owner() {
    simulate(async |_| {
        for text in ["diary", ""] {
            let rules = ClientRules::new(|token: &str| Some(token.to_owned()))
                .allow_reads_by_key::<Note>(|_: &String, _| true)
                .allow_writes(|_: &String, _: Option<&Note>, _: Option<&Note>| true);
            let cluster = Cluster::<Note>::start(1).client_rules(rules).await?;
            let node = &cluster.node(0);
            let ada = &cluster.client_with_token("ada").await?;
            let bob = &cluster.client_with_token("bob").await?;
            let before = note("ada", text);

            // The first record of a key takes a save, whatever has changed.
            node.put_record(Note { due: None, ..note("ada", text) }).await?;
            let postponed = |due| Note { due: Some(due), ..note("ada", text) };
            assert_eq!(refusals_without_stamp(node, &before, &postponed(8)).await?, 0);

            node.remove_record::<Note>(KEY).await?;
            node.put_record(note("bob", text)).await?;
            let after = Note { body: "secret".into(), ..postponed(9) };
            for db in [node, ada, bob] {
                assert_eq!(refusals_without_stamp(db, &before, &after).await?, 3);
            }
            assert_eq!(read(node).await?, note("bob", text));

            assert_eq!(refusals_without_stamp(bob, &note("bob", text), &note("bob", "plans")).await?, 0);
        }
        Ok(())
    });
}

/// Regression: a put before the first download doubled the text on all devices.
#[test]
fn an_import_on_a_new_device_adds_only_the_missing_records() {
    simulate(async |_| {
        let cluster = Cluster::<Note>::start(1).await?;
        cluster.node(0).put_record(note("ada", "tea")).await?;
        let export = || [1, 2].map(|id| through_json(&Note { id, ..note("ada", "tea") }));
        let phone = cluster.start_device(&Device::default(), "").await?;
        phone.pause_sync()?;
        phone.subscribe(1_u64).await?;
        assert!(matches!(phone.import_records(export()).await, Err(Error::Network { .. })));

        phone.resume_sync()?;
        assert_eq!(phone.import_records(export()).await?, 1);
        assert_eq!(phone.json()?.import_records("note", export().map(|note| json!(note)).into()).await?, 0);
        assert_eq!(cluster.node(0).query(Note::all()).await?, export());
        Ok(())
    });
}

/// Regression: imports in JSON counted as new changes, so each node added the text again.
#[test]
fn the_imports_of_one_record_at_separate_nodes_count_once() {
    simulate(async |_| {
        let mut cluster = Cluster::<Note>::start(3).await?;
        let exported = note("ada", "tea");
        cluster.partition([&[0], &[1], &[2]]);
        assert_eq!(cluster.node(0).import_records([through_json(&exported)]).await?, 1);
        for node in [1, 2] {
            assert_eq!(cluster.node(node).json()?.import_records("note", vec![json!(exported)]).await?, 1);
        }

        cluster.heal();
        sleep(Duration::from_secs(60)).await;
        for node in 0..3 {
            assert_eq!(read(&cluster.node(node)).await?, exported);
        }
        Ok(())
    });
}
