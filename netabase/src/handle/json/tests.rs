use serde::{Deserialize, Serialize};
use serde_json::json;

use super::*;
use crate::{Counter, NetabaseSchema, Role};

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
#[netabase(crate = "crate")]
struct Card {
    #[netabase(key)]
    board: String,
    #[netabase(key)]
    id: u64,
    #[netabase(index)]
    column: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
#[netabase(crate = "crate", consistency = "eventual")]
struct Post {
    #[netabase(key)]
    id: u64,
    text: String,
    #[netabase(merge)]
    likes: Counter,
}

#[derive(NetabaseSchema)]
#[netabase(crate = "crate")]
enum Board {
    #[netabase(name = "cards")]
    Card(Card),
    Post(Post),
}

fn card(id: u64, column: &str) -> Value {
    json!({"board": "home", "id": id, "column": column})
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_and_a_client_read_and_write_json() -> Result<()> {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let db = Netabase::<Board>::start().data_dir(directory.path()).listen("/ip4/127.0.0.1/tcp/0").await?;
    let client = Netabase::<Board>::connect(db.invite(Role::Client).await?).await?;
    for (number, db) in [(1, &db), (2, &client)] {
        let records = db.json()?;
        for (id, column) in [(number, "todo"), (number + 10, "done"), (number + 20, "todo")] {
            records.put_record("cards", &card(id, column)).await?;
        }
        let key = json!(["home", number]);
        assert_eq!(records.get_record("cards", &key).await?, Some(card(number, "todo")));
        let in_todo = JsonQuery::index("column").equals("todo");
        let first = records.query("cards", &in_todo.clone().limit(1)).await?;
        assert_eq!(first, [card(number, "todo")]);
        let after_first = records.query("cards", &in_todo.after(first[0].clone())).await?;
        assert_eq!(after_first, [card(number + 20, "todo")]);
        let some = JsonQuery::all().from(json!(["home", number + 1])).below(json!(["home", 21])).reverse();
        assert_eq!(records.query("cards", &some).await?, [card(number + 10, "done")]);

        for query in [JsonQuery::all(), JsonQuery::index("column")] {
            let mut all = Vec::new();
            let mut changes = records.watch("cards", &query, None).await?;
            for _ in 0..3 {
                let change = changes.next().await.expect("the node runs")?;
                let query = query.clone().after(change.record.clone().expect("it exists"));
                changes = records.watch("cards", &query, Some(change.cursor)).await?;
                all.push(change.record.expect("it exists"));
            }
            assert_eq!(all, records.query("cards", &query).await?, "each watch continues after the previous one");
        }

        let mut changes = records.watch("cards", &JsonQuery::all().equals(key.clone()), None).await?;
        assert_eq!(changes.next().await.expect("the node runs")?.record, Some(card(number, "todo")));
        for id in [number, number + 10, number + 20] {
            records.remove_record("cards", &json!(["home", id])).await?;
        }
        let removed = changes.next().await.expect("the node runs")?;
        assert_eq!((removed.key, removed.record, removed.previous), (key, None, Some(card(number, "todo"))));
    }
    client.shutdown().await?;
    db.shutdown().await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_merged_field_changes_by_the_difference() -> Result<()> {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let db = Netabase::<Board>::start().data_dir(directory.path()).await?;
    let records = db.json()?;
    records.put_record("post", &json!({"id": 1, "text": "Hello", "likes": 5})).await?;
    records.update_record("post", &json!(1), &json!({"text": "Hello again", "likes": {"add": 1}})).await?;
    let post = db.get_record::<Post>(1).await?.expect("it is stored");
    assert_eq!((post.text.as_str(), post.likes.value()), ("Hello again", 6));
    // A page has read an earlier version, and adds one to that.
    let (before, after) = (json!({"id": 1, "text": "Hello", "likes": 5}), json!({"id": 1, "text": "Hi", "likes": 6}));
    records.save_changes("post", &before, &after).await?;
    let post = db.get_record::<Post>(1).await?.expect("it is stored");
    assert_eq!((post.text.as_str(), post.likes.value()), ("Hi", 7));
    db.shutdown().await
}

#[tokio::test(flavor = "multi_thread")]
async fn errors_say_what_exists_and_what_is_wrong() -> Result<()> {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let db = Netabase::<Board>::start().data_dir(directory.path()).await?;
    let records = db.json()?;
    let query = async |query: JsonQuery| db_error(records.query("cards", &query).await);
    for (error, expected) in [
        (query(JsonQuery::index("color")).await, "`cards` has no index `color`: it has column"),
        (query(JsonQuery::all().from(json!(["home", "x"]))).await, "`from`: `1`: expected an integer"),
        (query(JsonQuery::all().from("a").equals("b")).await, "`equals` excludes `from` and `below`"),
        (db_error(records.get_record("card", &json!(1)).await), "no record type `card`: it has cards, post"),
        (db_error(records.put_record("post", &json!({"id": 1})).await), "`text`: this field is missing"),
    ] {
        assert!(error.contains(expected), "{error}");
    }
    db.shutdown().await
}

fn db_error<T: std::fmt::Debug>(result: Result<T>) -> String {
    result.expect_err("it is refused").to_string()
}
