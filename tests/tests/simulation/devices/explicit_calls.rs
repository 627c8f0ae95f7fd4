//! `take_record`, `restore_record`, `move_record` and `import_records`.

mod comebacks;
mod late_writes;

use std::time::Duration;

use netabase::testing::{Cluster, Device};
use netabase::{ClientRules, Error, Netabase, NetabaseSchema, Record as _, Result, Text};
use serde::{Deserialize, Serialize};
use serde_json::json;
use tokio::time::sleep;

use super::simulate;

const KEY: (u64, u64) = (1, 1);

#[derive(Clone, Debug, Serialize, Deserialize, NetabaseSchema)]
#[netabase(name = "note", consistency = "eventual")]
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
#[netabase(consistency = "eventual")]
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
        edited.owner = "eve".into();
        assert!(ada.save_changes(removed.record(), &edited).await.is_err());
        assert_eq!(read(node).await?, note("bob", "plans"));

        node.remove_record::<Note>(KEY).await?;
        ada.restore_record(&removed).await?;
        let restored = read(node).await?;
        assert_eq!((restored.owner.as_str(), restored.body.as_str()), ("ada", "diary"));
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
