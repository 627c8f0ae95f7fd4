//! A closure gets the same refusals on each handle, with a request id and without one. An id serves one call.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use futures::future::try_join_all;
use netabase::Result;
use netabase::prelude::*;
use netabase::testing::Cluster;
use netabase_tests::{HandleKind, test_in_simulation};
use serde::{Deserialize, Serialize};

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

#[derive(NetabaseSchema)]
enum App {
    Wallet(Wallet),
    User(User),
}

test_in_simulation!(node and client:
    a_write_with_fresh_values_gets_its_refusal,
    a_closure_handles_the_refusal_of_its_commit,
    another_call_under_a_known_id_is_refused,
    calls_with_ids_share_a_round_and_count_once
);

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
    try_join_all((0..5).map(async |id| db.request_id([id; 16]).transaction(deposit).await)).await?;
    assert_eq!(db.get_record::<Wallet>(7).await?, Some(Wallet { user: 7, cents: 500 }));
    cluster.shutdown().await
}

async fn another_call_under_a_known_id_is_refused(handle_kind: HandleKind) -> Result<()> {
    let cluster = Cluster::<App>::start(1).await?;
    let db = handle_kind.of(&cluster).await?;
    let named = || db.request_id([7; 16]);
    let wallet = |cents| Wallet { user: 1, cents };
    let first = named().fingerprint("body").put_record(wallet(1)).await?;
    assert!(!first.is_repetition());

    for same in [named(), named().fingerprint("body")] {
        let again = same.put_record(wallet(2)).await?;
        assert!(again.is_repetition() && again == first);
    }
    let errors = [
        named().fingerprint("another body").put_record(wallet(3)).await.err(),
        named().put_record(User { id: 1, email: "one".into(), changed: 0 }).await.err(),
        named().insert_record(wallet(4)).await.err(),
        named().remove_record::<Wallet>(1).await.err(),
        named().update_record::<Wallet>(1, |wallet| wallet.cents = 5).await.err(),
        named().transaction(async |tx| tx.remove_record::<Wallet>(1)).await.err(),
    ];
    assert!(
        errors.iter().all(|error| matches!(error, Some(Error::InvalidCall { call: "request_id", .. }))),
        "{errors:#?}"
    );
    assert_eq!(db.query(Wallet::all()).await?, [wallet(1)]);
    cluster.shutdown().await
}

async fn calls_with_ids_share_a_round_and_count_once(handle_kind: HandleKind) -> Result<()> {
    let mut cluster = Cluster::<App>::start(1).await?;
    let db = handle_kind.of(&cluster).await?;
    db.put_record(Wallet { user: 1, cents: 0 }).await?;
    let pay = |db: &Netabase<App>, id| db.request_id([id; 16]).update_record::<Wallet>(1, |wallet| wallet.cents += 1);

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
