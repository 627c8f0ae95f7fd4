//! Transactions that exceed their time limit, or make other calls in their closure.

use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use netabase::Result;
use netabase::coordination::Sequence;
use netabase::prelude::*;
use netabase::testing::{Cluster, spawn};
use netabase_tests::{HandleKind, test_in_simulation};
use tokio::time::sleep;

const ABOVE_THE_LIMIT: Duration = Duration::from_millis(5_200);

test_in_simulation!(node and client: slow_transactions_lose_no_update, calls_inside_transactions_finish);

async fn slow_transactions_lose_no_update(handle_kind: HandleKind) -> Result<()> {
    let cluster = Cluster::<Sequence>::start(1).await?;
    let db = handle_kind.of(&cluster).await?;
    // Regression test: a node discarded the reads together with the view, and committed the writes without a check.
    let runs = AtomicU32::new(0);
    let slow_after_its_write = db.transaction(async |tx: Tx<Sequence>| {
        let ids = tx.next_ids("shared", 1).await?;
        if runs.fetch_add(1, Ordering::Relaxed) == 0 {
            assert_eq!(db.next_ids("shared", 1).await?, 1..2);
            sleep(ABOVE_THE_LIMIT).await;
        }
        Ok(ids)
    });
    assert_eq!(slow_after_its_write.await?.1, 2..3);
    cluster.shutdown().await
}

/// Regression test: the outer transactions held all places of a client, and the inner ones waited for a place.
async fn calls_inside_transactions_finish(handle_kind: HandleKind) -> Result<()> {
    let cluster = Cluster::<Sequence>::start(1).await?;
    let db = handle_kind.of(&cluster).await?;
    let call = |number: u64| {
        let db = db.clone();
        async move {
            let run = async |tx: Tx<Sequence>| {
                tx.get_record::<Sequence>(format!("outer {number}")).await?;
                db.next_ids(&format!("inner {}", number % 30), 1).await?;
                tx.next_ids(&format!("outer {number}"), 1).await
            };
            db.transaction(run).await
        }
    };
    let calls: Vec<_> = (0..60).map(call).map(spawn).collect();
    let ended =
        tokio::time::timeout(Duration::from_secs(30), futures::future::join_all(calls)).await.expect("no deadlock");
    for committed in ended {
        assert_eq!(committed.expect("no call panics")?.1, 1..2);
    }
    cluster.shutdown().await
}
