//! Many callers that update one record.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use netabase::Result;
use netabase::coordination::Sequence;
use netabase::prelude::*;
use netabase::testing::Cluster;
use netabase_tests::{HandleKind, test_with_node_and_client};
use tokio::task::JoinSet;

test_with_node_and_client!(an_update_does_not_fail_because_of_the_others_in_its_batch);

async fn next(db: &Netabase<Sequence>) -> Result<u64> {
    let updated = db.update_record::<Sequence>("ids", |sequence| sequence.next += 1).await?;
    let (receipt, sequence) = updated.expect("the record exists");
    assert!(receipt.existed() && receipt.round().is_some());
    Ok(sequence.next - 1)
}

/// Lets this many callers on each handle take ids up to `total`. Returns how many each handle has got.
async fn take_ids(handles: &[Netabase<Sequence>], callers: usize, total: u64) -> Result<Vec<usize>> {
    let first = handles[0].next_ids("ids", 1).await?.end;
    let (started, mut tasks) = (Arc::new(AtomicU64::new(0)), JoinSet::new());
    for caller in 0..callers * handles.len() {
        let (place, started) = (caller % handles.len(), Arc::clone(&started));
        let db = handles[place].clone();
        tasks.spawn(async move {
            let mut ids = Vec::new();
            while started.fetch_add(1, Ordering::Relaxed) < total {
                ids.push(if ids.len() % 2 == 0 { next(&db).await? } else { db.next_ids("ids", 1).await?.start });
            }
            Ok::<_, Error>((place, ids))
        });
    }
    let (mut shares, mut all) = (vec![0; handles.len()], Vec::new());
    for taken in tasks.join_all().await {
        let (place, ids) = taken?;
        shares[place] += ids.len();
        all.extend(ids);
    }
    all.sort_unstable();
    assert!(all.into_iter().eq(first..first + total), "an update was lost or repeated");
    println!("{callers} callers on each handle: {shares:?}");
    Ok(shares)
}

/// Regression test: the caller on the leader won nearly every race, and those on followers failed with a conflict.
#[tokio::test(flavor = "multi_thread")]
async fn nodes_and_clients_take_turns() -> Result<()> {
    let cluster = Cluster::<Sequence>::start(3).await?;
    let handles = [cluster.node(0), cluster.node(1), cluster.node(2), cluster.client().await?, cluster.client().await?];
    for (callers, total) in [(1, 200), (16, 2_000)] {
        let shares = take_ids(&handles, callers, total).await?;
        // A fair share is a fifth.
        assert!(shares.iter().all(|share| *share as u64 >= total / 50), "{shares:?}");
    }
    cluster.shutdown().await
}

async fn an_update_does_not_fail_because_of_the_others_in_its_batch(handle_kind: HandleKind) -> Result<()> {
    let cluster = Cluster::<Sequence>::start(1).await?;
    let db = handle_kind.of(&cluster).await?;
    db.next_ids("ids", 0).await?;
    // This call starts a batch, and is then neither polled nor dropped.
    let mut parked = db.update_record::<Sequence>("ids", |_| {});
    std::future::poll_fn(|cx| std::pin::Pin::new(&mut parked).poll(cx).is_ready().into()).await;
    let calls = async {
        tokio::join!(
            next(&db),
            tokio::spawn(db.update_record::<Sequence>("ids", |_| panic!("a bug of the application"))),
            db.update_record::<Sequence>("ids", |sequence| sequence.name.clear()),
            db.next_ids("ids", u64::MAX),
            next(&db),
        )
    };
    let (one, panicked, moved, too_many, other) =
        tokio::time::timeout(Duration::from_secs(30), calls).await.expect("the parked call blocks no other one");
    assert_eq!(one? + other?, 1 + 2);
    assert!(panicked.is_err_and(|error| error.is_panic()));
    assert!(matches!(moved, Err(Error::InvalidCall { call: "update_record", .. })), "{moved:?}");
    assert!(matches!(too_many, Err(Error::InvalidCall { call: "next_ids", .. })), "{too_many:?}");
    assert_eq!(next(&db).await?, 3);
    cluster.shutdown().await
}

/// Regression test: an update with a request id is in no batch, and lost each race against the batches of its own node.
#[tokio::test]
async fn an_update_with_a_request_id_gets_its_turn() -> Result<()> {
    let cluster = Cluster::<Sequence>::start(1).await?;
    let (db, runs) = (cluster.node(0), Arc::new(AtomicU64::new(0)));
    db.next_ids("ids", 1).await?;
    let updates = async {
        for id in 0..20 {
            let runs = Arc::clone(&runs);
            let change = move |sequence: &mut Sequence| sequence.next += runs.fetch_add(1, Ordering::Relaxed);
            db.request_id([id; 16]).fingerprint("next id").update_record::<Sequence>("ids", change).await?;
        }
        Ok::<_, Error>(())
    };
    tokio::select! {
        biased;
        error = async { loop { if let Err(error) = next(&db).await { break error } } } => return Err(error),
        updated = tokio::time::timeout(Duration::from_secs(30), updates) => updated.expect("no update starves")?,
    }
    assert_eq!(runs.load(Ordering::Relaxed), 20, "no update had a conflict");
    cluster.shutdown().await
}
