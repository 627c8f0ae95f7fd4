//! Generated keys, and the caller's own errors.

use std::time::Duration;

use futures::future::try_join_all;
use netabase::store::Store;
use netabase::testing::Cluster;
use netabase::{Counter, Error, NetabaseKey, NetabaseSchema, Record as _, Result, StoreKind};
use netabase_tests::tracker::{Issue, Project, Tracker};
use netabase_tests::{HandleKind, test_in_simulation};
use serde::{Deserialize, Serialize};
use serde_json::json;
use uuid::Uuid;

use super::{issue, tracker};

test_in_simulation!(node and client:
    numbers_follow_the_stored_keys_and_are_never_used_again,
    a_removed_explicit_key_is_not_generated,
    numbers_cost_no_round_each_and_leave_no_gaps,
    many_new_records_share_their_rounds_and_leave_no_gap,
    a_refused_new_record_is_named_by_its_position,
    a_transaction_refers_to_a_new_record_and_returns_its_own_error,
    eventual_records_get_uuids_and_have_all_kinds_of_queries,
);

async fn numbers_follow_the_stored_keys_and_are_never_used_again(kind: HandleKind) -> Result<()> {
    let (mut cluster, db) = tracker(kind).await?;
    let created = try_join_all((0..50).map(|_| db.create_record(Project { id: 0 }))).await?;
    let mut numbers: Vec<u64> = created.iter().map(|(_, project)| project.id).collect();
    numbers.sort_unstable();
    assert_eq!(numbers, Vec::from_iter(3..53));
    db.remove_records(Project::range(2..)).await?;
    cluster.stop(0).await?;
    cluster.restart(0).await?;
    assert_eq!(kind.of(&cluster).await?.json()?.with_new_key("project", json!({})).await?, json!({"id": 53}));
    let db = kind.of(&cluster).await?;
    db.put_record(Project { id: u64::MAX }).await?;
    assert!(
        db.create_record(Project { id: 0 })
            .await
            .expect_err("the last number is taken")
            .to_string()
            .contains("no number is left")
    );
    cluster.shutdown().await
}

async fn a_removed_explicit_key_is_not_generated(kind: HandleKind) -> Result<()> {
    let (cluster, db) = tracker(kind).await?;
    db.put_records([issue(70, 1), issue(u64::MAX, 1)]).await?;
    db.remove_record::<Project>(1).await?;
    assert_eq!(db.create_record(issue(0, 2)).await?.1.id, 71);
    cluster.shutdown().await
}

async fn numbers_cost_no_round_each_and_leave_no_gaps(kind: HandleKind) -> Result<()> {
    let (cluster, db) = tracker(kind).await?;
    let round = |receipt: netabase::Receipt| receipt.round().expect("the nodes agree on issues");
    let first = round(db.create_record(issue(0, 1)).await?.0);
    let second = round(db.create_record(issue(0, 1)).await?.0);
    assert_eq!(second, first + 1);

    let many = db.transaction(async |tx| try_join_all((0..500).map(|_| tx.create_record(issue(0, 1)))).await);
    let rounds = round(many.await?.0) - second;
    assert!(rounds <= 6, "{rounds}");

    // Each handle now predicts wrongly.
    let other = cluster.client().await?;
    for handle in [&other, &db, &other, &db] {
        handle.create_record(issue(0, 1)).await?;
    }
    assert_eq!(super::ids(&db.query(Issue::all()).await?), Vec::from_iter(1..=506));
    cluster.shutdown().await
}

/// Each title is the key that its issue should get. The filter hides the length, so a handle reserves too few numbers first, and
/// then too many.
fn numbered(ids: std::ops::Range<u64>) -> impl Iterator<Item = Issue> + Send {
    let kept = (ids.start..ids.end + 50).filter(move |id| ids.contains(id));
    kept.map(|id| Issue { title: id.to_string(), ..issue(0, 1) })
}

fn are_numbered(issues: &[Issue]) -> bool {
    issues.iter().all(|issue| issue.title == issue.id.to_string())
}

async fn many_new_records_share_their_rounds_and_leave_no_gap(kind: HandleKind) -> Result<()> {
    let (cluster, db) = tracker(kind).await?;
    let (first, keys) = db.create_records(Vec::from_iter(numbered(1..11))).await?;
    assert_eq!(Vec::from_iter(keys.iter().map(|key| key.0)), Vec::from_iter(1..11));

    let (second, keys) = db.create_records(numbered(11..1_011)).await?;
    assert_eq!(Vec::from_iter(keys.iter().map(|key| key.0)), Vec::from_iter(11..1_011));
    let rounds = second.round().expect("it has written") - first.round().expect("it has written");
    assert!(rounds < 100, "{rounds}");

    assert!(db.create_records(numbered(0..0)).await?.1.is_empty());
    let issues = db.query(Issue::all()).await?;
    assert!(issues.len() == 1_010 && are_numbered(&issues));
    assert_eq!(db.create_record(issue(0, 1)).await?.1.id, 1_011);
    cluster.shutdown().await
}

async fn a_refused_new_record_is_named_by_its_position(kind: HandleKind) -> Result<()> {
    let (cluster, db) = tracker(kind).await?;
    let refused = db.create_records(numbered(1..301).chain([issue(0, 99)])).await;
    assert!(matches!(refused, Err(Error::Batch { applied: 300, index: 300, unknown: 0, .. })), "{refused:?}");
    assert_eq!(db.count(Issue::all()).await?, 300);
    cluster.shutdown().await
}

#[test]
fn a_store_numbers_many_new_records_and_reuses_no_key() -> Result<()> {
    let store = Store::<Tracker>::open("", StoreKind::Memory)?;
    store.put_record(Project { id: 1 })?;
    let keys = store.create_records(numbered(1..101))?;
    assert_eq!(Vec::from_iter(keys.iter().map(|key| key.0)), Vec::from_iter(1..101));
    assert!(are_numbered(&store.query(Issue::all())?));

    assert_eq!(store.remove_records(Issue::all())?, 100);
    assert_eq!(store.create_records(numbered(101..102))?[0].0, 101);
    store.verify().map(drop)
}

#[derive(Debug, thiserror::Error)]
enum OwnError {
    #[error("changed my mind about {0}")]
    Undone(u64),
    #[error(transparent)]
    Database(#[from] Error),
}

async fn a_transaction_refers_to_a_new_record_and_returns_its_own_error(kind: HandleKind) -> Result<()> {
    let (cluster, db) = tracker(kind).await?;
    let create = async |id: u8, is_undone: bool| {
        let once = db.request_id([id; 16]).fingerprint("create");
        let created = once.try_transaction(async |tx| {
            let project = tx.create_record(Project { id: 0 }).await?.id;
            let created = tx.create_record(issue(0, project)).await?;
            if is_undone { Err(OwnError::Undone(project)) } else { Ok(created) }
        });
        created.await.map(|(_, issue)| issue)
    };
    assert!(matches!(create(1, true).await, Err(OwnError::Undone(_))));
    let created = create(2, false).await.expect("it commits");
    assert_eq!(create(2, false).await.expect("it commits"), created);
    assert_eq!((db.query(Issue::all()).await?, db.count(Project::all()).await?), (vec![created], 3));
    let refused = db.try_transaction(async |tx| Ok::<_, OwnError>(tx.create_record(issue(0, 99)).await?)).await;
    assert!(matches!(refused, Err(OwnError::Database(Error::MissingReference { .. }))), "{refused:?}");
    cluster.shutdown().await
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, NetabaseKey)]
struct CardId(Uuid);

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, NetabaseSchema)]
#[netabase(consistency = "eventual", merge_fields)]
#[serde(rename_all = "camelCase")]
struct Card {
    #[netabase(key, generated)]
    card_id: CardId,
    #[netabase(index(words))]
    title: String,
    #[netabase(index)]
    tags: Vec<String>,
    #[netabase(merge)]
    votes: Counter,
}

async fn eventual_records_get_uuids_and_have_all_kinds_of_queries(kind: HandleKind) -> Result<()> {
    let cluster = Cluster::<Card>::start(1).await?;
    let (db, mut cards) = (kind.of(&cluster).await?, Vec::new());
    for number in 0..40 {
        let card = Card { title: format!("Card {number}"), tags: vec![format!("t{}", number % 2)], ..Card::default() };
        cards.push(db.create_record(card).await?.1);
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    assert_eq!((cards[0].card_id.0.get_version_num(), cards[0].card_id.0.get_variant()), (7, uuid::Variant::RFC4122));
    assert_eq!(db.query(Card::all()).await?, cards, "the keys ascend");
    let mut found = db.live(Card::by_title("RENAMED")).await?;
    assert_eq!(found.next().await.expect("the node runs")?, []);
    db.update_record::<Card>(cards[3].key(), |card| (card.votes.add(1), card.title = "Renamed".into()).0).await?;
    assert_eq!(found.next().await.expect("the node runs")?[0].votes.value(), 1);

    let records = db.json()?;
    let card = records.with_new_key("card", json!({"title": "From JSON", "tags": ["t1"]})).await?;
    records.insert_record("card", &card).await?;
    assert_eq!(db.count(Card::by_title("json fr")).await?, 1);
    assert_eq!(db.remove_records(Card::by_title("card")).await?, 39);
    assert_eq!(db.count_by(Card::by_tags(..)).await?, [("t1".to_owned(), 2)]);

    let voted = |votes: i64| Card { votes: Counter::from(votes), ..Card::default() };
    let (_, keys) = db.create_records([1, 2, 3].map(voted)).await?;
    let stored = db.get_records::<Card>(keys).await?;
    assert_eq!(Vec::from_iter(stored.iter().flatten().map(|card| card.votes.value())), [1, 2, 3]);
    cluster.shutdown().await
}
