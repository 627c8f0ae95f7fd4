//! A closure gets the same refusals on each handle, with a request id and without one. An id serves one call, for a day.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use futures::future::try_join_all;
use netabase::prelude::*;
use netabase::testing::Cluster;
use netabase::{JsonQuery, Result};
use netabase_tests::{HandleKind, test_in_simulation, wait_until};
use serde::{Deserialize, Serialize};
use serde_json::json;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
struct Wallet {
    #[netabase(key)]
    user: u64,
    cents: u64,
}

#[derive(Clone, Debug, Serialize, Deserialize, NetabaseSchema)]
struct User {
    #[netabase(key)]
    id: u64,
    #[netabase(unique)]
    email: String,
    changed: u64,
}

#[derive(Clone, Debug, Serialize, Deserialize, NetabaseSchema)]
struct Basket {
    #[netabase(key, generated)]
    id: u64,
    counts: HashMap<u32, u32>,
    coupons: HashSet<u32>,
    steps: Vec<u32>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
#[netabase(consistency = "eventual")]
struct Tip {
    #[netabase(key)]
    user: u64,
    cents: u64,
}

#[derive(NetabaseSchema)]
enum App {
    Basket(Basket),
    Tip(Tip),
    Wallet(Wallet),
    User(User),
}

test_in_simulation!(node and client:
    a_write_with_fresh_values_gets_its_refusal,
    a_closure_handles_the_refusal_of_its_commit,
    another_call_under_a_known_id_is_refused,
    a_closure_needs_a_fingerprint,
    a_fingerprint_replaces_the_comparison_of_values,
    the_order_in_a_hash_map_does_not_count,
    calls_in_json_are_compared,
    calls_that_cannot_count_once_refuse_an_id,
    calls_with_ids_share_a_round_and_count_once
);

test_in_simulation!(a_result_stays_for_a_day_by_the_clocks_of_a_majority);

/// Returns the receipt in the error for a reused id.
fn first_receipt<T>(result: Result<T>) -> Option<Receipt> {
    match result {
        Err(Error::RequestIdReused { first }) => Some(first),
        _ => None,
    }
}

async fn a_write_with_fresh_values_gets_its_refusal(handle_kind: HandleKind) -> Result<()> {
    let cluster = Cluster::<App>::start(1).await?;
    let db = handle_kind.of(&cluster).await?;
    db.put_record(User { id: 0, email: "taken".into(), changed: 0 }).await?;

    for has_fresh_key in [false, true] {
        let runs = &AtomicU64::new(0);
        let sign_up = db.transaction(|tx| async move {
            let changed = runs.fetch_add(1, Relaxed) + 1;
            tx.insert_record(User { id: if has_fresh_key { changed } else { 1 }, email: "taken".into(), changed })
        });
        assert!(matches!(sign_up.await, Err(Error::UniqueViolation { .. })));
        assert!(runs.load(Relaxed) <= 2, "{runs:?} runs");
    }
    cluster.shutdown().await
}

async fn a_closure_handles_the_refusal_of_its_commit(handle_kind: HandleKind) -> Result<()> {
    let cluster = Cluster::<App>::start(1).await?;
    let db = handle_kind.of(&cluster).await?;
    let deposit = async |tx: Tx<App>| match tx.insert_record(Wallet { user: 7, cents: 100 }) {
        Err(Error::AlreadyExists { .. }) => tx.update_record::<Wallet>(7, |wallet| wallet.cents += 100).await.map(drop),
        other => other,
    };
    try_join_all((0..5).map(async |id| db.request_id([id; 16]).fingerprint("deposit").transaction(deposit).await))
        .await?;
    assert_eq!(db.get_record::<Wallet>(7).await?, Some(Wallet { user: 7, cents: 500 }));
    cluster.shutdown().await
}

/// Regression: a second payment under a known id returned `Ok`, and was not stored.
async fn another_call_under_a_known_id_is_refused(handle_kind: HandleKind) -> Result<()> {
    let cluster = Cluster::<App>::start(1).await?;
    let db = handle_kind.of(&cluster).await?;
    let named = db.request_id([7; 16]);
    let wallet = |user, cents| Wallet { user, cents };
    let first = named.put_record(wallet(1, 1)).await?;
    let again = named.put_record(wallet(1, 1)).await?;
    assert!(!first.is_repetition() && again.is_repetition() && again == first);

    let receipts = [
        first_receipt(named.put_record(wallet(1, 2)).await),
        first_receipt(named.put_record(wallet(2, 1)).await),
        first_receipt(named.put_record(User { id: 1, email: "one".into(), changed: 0 }).await),
        first_receipt(named.insert_record(wallet(1, 1)).await),
        first_receipt(named.remove_record::<Wallet>(1).await),
        first_receipt(named.fingerprint("5").update_record::<Wallet>(1, |wallet| wallet.cents = 5).await),
        first_receipt(named.fingerprint("remove").transaction(async |tx| tx.remove_record::<Wallet>(1)).await),
    ];
    assert_eq!(receipts, [Some(first); 7]);

    let removal = db.request_id([8; 16]);
    let removed = removal.remove_record::<Wallet>(9).await?;
    assert_eq!(first_receipt(removal.remove_record::<Wallet>(1).await), Some(removed));

    assert_eq!(db.query(Wallet::all()).await?, [wallet(1, 1)]);
    cluster.shutdown().await
}

/// Regression: a second payment in a closure returned `Ok` under a known id, and was not made.
async fn a_closure_needs_a_fingerprint(handle_kind: HandleKind) -> Result<()> {
    let cluster = Cluster::<App>::start(1).await?;
    let db = handle_kind.of(&cluster).await?;
    db.put_record(Wallet { user: 1, cents: 0 }).await?;
    let named = db.request_id([7; 16]);
    let refused = [
        named.update_record::<Wallet>(1, |wallet| wallet.cents += 1).await.map(drop),
        named.transaction(async |tx| tx.remove_record::<Wallet>(1)).await.map(drop),
        named.try_transaction(async |tx| tx.remove_record::<Wallet>(1)).await.map(drop),
    ];
    for result in refused {
        assert!(
            matches!(&result, Err(Error::InvalidCall { reason, .. }) if reason.contains("fingerprint")),
            "{result:?}"
        );
    }

    let pay = |cents: u64| named.fingerprint(cents.to_string()).update_record::<Wallet>(1, move |it| it.cents += cents);
    let first = pay(5).await?;
    assert_eq!(first_receipt(pay(9).await), first);
    let to_another = named.fingerprint("5").update_record::<Wallet>(2, |it| it.cents += 5);
    assert_eq!(first_receipt(to_another.await), first);
    assert_eq!(db.query(Wallet::all()).await?, [Wallet { user: 1, cents: 5 }]);
    cluster.shutdown().await
}

async fn a_fingerprint_replaces_the_comparison_of_values(handle_kind: HandleKind) -> Result<()> {
    let cluster = Cluster::<App>::start(1).await?;
    let db = handle_kind.of(&cluster).await?;
    let named = db.request_id([7; 16]);
    let wallet = |cents| Wallet { user: 1, cents };
    let first = named.fingerprint("body").put_record(wallet(1)).await?;

    let in_json = db.json()?.request_id([7; 16]).fingerprint("body");
    assert!(named.fingerprint("body").put_record(wallet(2)).await?.is_repetition());
    assert!(in_json.put_record("wallet", &json!(wallet(2))).await?.is_repetition());
    assert!(named.put_record(wallet(1)).await?.is_repetition());

    let receipts = [
        first_receipt(named.fingerprint("another body").put_record(wallet(1)).await),
        first_receipt(named.fingerprint("body").remove_record::<Wallet>(1).await),
        first_receipt(named.put_record(wallet(2)).await),
    ];
    assert_eq!(receipts, [Some(first); 3]);
    assert_eq!(db.query(Wallet::all()).await?, [wallet(1)]);
    cluster.shutdown().await
}

async fn the_order_in_a_hash_map_does_not_count(handle_kind: HandleKind) -> Result<()> {
    let cluster = Cluster::<App>::start(1).await?;
    let db = handle_kind.of(&cluster).await?;
    let named = db.request_id([7; 16]);
    // Each new map and set has another order.
    let basket =
        |steps| Basket { id: 0, counts: (0..50).map(|item| (item, 1)).collect(), coupons: (0..50).collect(), steps };

    let (first, _) = named.create_record(basket(vec![1, 2])).await?;
    assert!(named.create_record(basket(vec![1, 2])).await?.0.is_repetition());
    assert_eq!(first_receipt(named.create_record(basket(vec![2, 1])).await), Some(first));
    assert_eq!(db.count(Basket::all()).await?, 1);
    cluster.shutdown().await
}

async fn calls_in_json_are_compared(handle_kind: HandleKind) -> Result<()> {
    let cluster = Cluster::<App>::start(1).await?;
    let records = handle_kind.of(&cluster).await?.json()?;
    let record = |user: u64, cents: u64| json!({"user": user, "cents": cents});

    for (id, record_type) in [(10, "wallet"), (20, "tip")] {
        let put = records.request_id([id; 16]);
        let first = put.put_record(record_type, &record(1, 1)).await?;
        assert_eq!(put.put_record(record_type, &json!({"cents": 1, "user": 1})).await?, first);
        let receipts = [
            first_receipt(put.put_record(record_type, &record(1, 2)).await),
            first_receipt(put.insert_record(record_type, &record(2, 1)).await),
            first_receipt(put.update_record(record_type, &json!(1), &record(1, 2)).await),
            first_receipt(put.remove_record(record_type, &json!(1)).await),
        ];
        assert_eq!(receipts, [Some(first); 4], "{record_type}");

        let update = records.request_id([id + 1; 16]);
        update.update_record(record_type, &json!(1), &json!({"cents": 3})).await?;
        assert!(update.update_record(record_type, &json!(1), &json!({"cents": 3})).await?.is_some());
        assert!(first_receipt(update.update_record(record_type, &json!(1), &json!({"cents": 4})).await).is_some());

        let described = records.request_id([id + 2; 16]).fingerprint("body");
        let first = described.insert_record(record_type, &record(5, 1)).await?;
        assert_eq!(described.insert_record(record_type, &record(6, 1)).await?, first);
        assert_eq!(records.query(record_type, &JsonQuery::all()).await?, [record(1, 3), record(5, 1)]);
    }

    let save = records.request_id([30; 16]);
    let first = save.save_changes("tip", &record(1, 3), &record(1, 7)).await?;
    assert_eq!(first_receipt(save.save_changes("tip", &record(1, 7), &record(1, 8)).await), Some(first));
    cluster.shutdown().await
}

async fn calls_that_cannot_count_once_refuse_an_id(handle_kind: HandleKind) -> Result<()> {
    let cluster = Cluster::<App>::start(1).await?;
    let records = handle_kind.of(&cluster).await?.json()?;
    let tip = |user: u64| json!({"user": user, "cents": 1});
    records.put_records("tip", vec![tip(1), tip(2)]).await?;
    let taken = records.take_record("tip", &json!(2)).await?.expect("it exists");

    let named = records.request_id([7; 16]);
    let all = JsonQuery::all();
    let errors = [
        named.put_records("tip", vec![tip(3)]).await.err(),
        named.import_records("tip", vec![tip(3)]).await.err(),
        named.update_records("tip", &all, &json!({"cents": 2})).await.err(),
        named.remove_records("tip", &all).await.err(),
        named.take_record("tip", &json!(1)).await.err(),
        named.restore_record(&taken).await.err(),
        named.retry_refused_write(1).await.err(),
        named.dismiss_refused_write(1).await.err(),
        records.fingerprint("without an id").put_record("tip", &tip(3)).await.err(),
    ];
    for error in errors {
        assert!(
            matches!(&error, Some(Error::InvalidCall { reason, .. }) if reason.contains("`request_id`")),
            "{error:?}"
        );
    }
    assert_eq!(records.query("tip", &all).await?, [tip(1)]);
    cluster.shutdown().await
}

async fn a_result_stays_for_a_day_by_the_clocks_of_a_majority() -> Result<()> {
    const HOUR_S: i64 = 3_600;
    const REMOVAL_TIME: Duration = Duration::from_secs(10);

    let cluster = Cluster::<App>::start(3).await?;
    let leader = cluster.leader().await?;
    let named = cluster.node(0).request_id([7; 16]);
    let pay = || named.put_record(Wallet { user: 1, cents: 1 });
    pay().await?;
    tokio::time::sleep(REMOVAL_TIME).await;

    (0..3).for_each(|node| cluster.skew_clock_of(node, 23 * HOUR_S));
    cluster.skew_clock_of(leader, 100 * HOUR_S);
    tokio::time::sleep(REMOVAL_TIME).await;
    assert!(pay().await?.is_repetition());

    (0..3).for_each(|node| cluster.skew_clock_of(node, 25 * HOUR_S));
    wait_until(async || pay().await.is_ok_and(|receipt| !receipt.is_repetition())).await;
    cluster.shutdown().await
}

async fn calls_with_ids_share_a_round_and_count_once(handle_kind: HandleKind) -> Result<()> {
    let mut cluster = Cluster::<App>::start(1).await?;
    let db = handle_kind.of(&cluster).await?;
    db.put_record(Wallet { user: 1, cents: 0 }).await?;
    let pay = |db: &Netabase<App>, id| {
        db.request_id([id; 16]).fingerprint("1").update_record::<Wallet>(1, |wallet| wallet.cents += 1)
    };

    let receipts = try_join_all((0..40).map(|id| pay(&db, id))).await?;
    assert!(BTreeSet::from_iter(receipts.iter().flatten().map(|receipt| receipt.round())).len() < 10, "{receipts:?}");

    // Each call overlaps with its repetition.
    let doubled = try_join_all((80..100).map(|number| pay(&db, number / 2))).await?;
    assert_eq!(doubled.iter().flatten().filter(|receipt| receipt.is_repetition()).count(), 10);

    drop(db);
    cluster.crash(0).await;
    cluster.restart(0).await?;
    let db = cluster.node(0);
    assert_eq!(try_join_all((0..40).map(|id| pay(&db, id))).await?, receipts);
    assert_eq!(db.get_record::<Wallet>(1).await?, Some(Wallet { user: 1, cents: 50 }));
    cluster.shutdown().await
}
