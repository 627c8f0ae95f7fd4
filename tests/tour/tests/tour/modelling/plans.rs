//! In a transaction, a query chooses a plan that fits into the rows that are left.

use netabase::Result;
use netabase::prelude::*;
use netabase::testing::Cluster;
use netabase_tests::test_in_simulation;
use serde::{Deserialize, Serialize};

test_in_simulation!(a_transaction_prefers_an_index_to_a_faster_scan_that_does_not_fit);

const JOBS: u64 = 600;

#[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
struct Job {
    #[netabase(key)]
    id: u64,
    #[netabase(index)]
    day: u64,
}

async fn a_transaction_prefers_an_index_to_a_faster_scan_that_does_not_fit() -> Result<()> {
    let cluster = Cluster::<Job>::start(1).await?;
    let db = cluster.node(0);
    db.put_records((0..JOBS).map(|id| Job { id, day: id / 3 })).await?;
    let early = Job::all().and(Job::by_day(..70));
    assert_eq!(db.explain(early.clone()).await?.rows, JOBS, "outside a transaction, the query scans");

    let found = db.transaction(async |tx| {
        // This leaves 400 of the 10,000 rows.
        for _ in 0..16 {
            tx.count(Job::all()).await?;
        }
        Ok(tx.query(early.clone()).await?.len())
    });
    assert_eq!(found.await?.1, 210);
    Ok(())
}
