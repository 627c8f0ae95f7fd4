//! What each call that reads a record before it writes does if that record is gone.

use netabase::testing::Cluster;
use netabase::{Netabase, Result};
use serde_json::json;

use super::{KEY, Note, note, read, simulate};

#[derive(Clone, Copy, Debug)]
enum Call {
    Update,
    SaveChanges,
    Put,
    JsonUpdate,
    JsonSaveChanges,
    JsonPut,
    JsonPutChangedText,
    JsonPutChangedOwner,
}

/// The owner and the text after each call. Since Ada's read of "a", Bob has become the owner and has appended "b".
const RESULTS: [(Call, &str, Option<&str>); 8] = [
    // The call, its result, and its result after a removal.
    (Call::Update, "bob: xab", None),
    (Call::SaveChanges, "bob: xab", Some("bob: xab")),
    (Call::Put, "ada: xab", Some("ada: xab")),
    (Call::JsonUpdate, "bob: xa", None),
    (Call::JsonSaveChanges, "bob: xab", Some("bob: xab")),
    (Call::JsonPut, "ada: xa", Some("ada: xa")),
    (Call::JsonPutChangedText, "bob: xab", None),
    (Call::JsonPutChangedOwner, "eve: ab", Some("eve: ab")),
];

async fn make(db: &Netabase<Note>, call: Call, before: &Note) -> Result<()> {
    let mut after = before.clone();
    after.body.insert(0, "x");
    let records = db.json()?;
    let key = json!(KEY);
    let renamed = json!(Note { owner: "eve".into(), ..before.clone() });

    match call {
        Call::Update => db.update_record::<Note>(KEY, |note| note.body.insert(0, "x")).await.map(drop),
        Call::SaveChanges => db.save_changes(before, &after).await.map(drop),
        Call::Put => db.put_record(after).await.map(drop),
        Call::JsonUpdate => records.update_record("note", &key, &json!({ "body": "xa" })).await.map(drop),
        Call::JsonSaveChanges => records.save_changes("note", &json!(before), &json!(after)).await.map(drop),
        Call::JsonPut => records.put_record("note", &json!(after)).await.map(drop),
        Call::JsonPutChangedText => records.put_changed_record("note", &json!(before), &json!(after)).await.map(drop),
        Call::JsonPutChangedOwner => records.put_changed_record("note", &json!(before), &renamed).await.map(drop),
    }
}

async fn result_of(call: Call, is_removed: bool, through_client: bool) -> Result<Option<String>> {
    let cluster = Cluster::<Note>::start(1).await?;
    let node = cluster.node(0);
    let db = if through_client { cluster.client().await? } else { node.clone() };
    db.put_record(note("ada", "a")).await?;
    let before = read(&db).await?;

    node.update_record::<Note>(KEY, |note| note.owner = "bob".into()).await?;
    node.update_record::<Note>(KEY, |note| note.body.push_str("b")).await?;
    if is_removed {
        node.remove_record::<Note>(KEY).await?;
    }

    make(&db, call, &before).await?;
    Ok(node.get_record::<Note>(KEY).await?.map(|note| format!("{}: {}", note.owner, note.body)))
}

#[test]
fn each_save_treats_a_removed_record_in_its_own_way() {
    simulate(async |_| {
        for through_client in [false, true] {
            let mut found = Vec::new();
            let mut expected = Vec::new();
            for (call, stored, after_removal) in RESULTS {
                let results =
                    [result_of(call, false, through_client).await?, result_of(call, true, through_client).await?];
                found.push(format!("{call:?} {results:?}"));
                expected.push(format!("{call:?} {:?}", [Some(stored), after_removal]));
            }
            assert_eq!(found, expected, "through a client: {through_client}");
        }
        Ok(())
    });
}
