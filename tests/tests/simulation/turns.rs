//! Transactions of one handle that wait for each other.

use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use netabase::NetabaseSchema;
use netabase::testing::{Cluster, Simulation};
use serde::{Deserialize, Serialize};
use tokio::time::sleep;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
struct Product {
    #[netabase(key)]
    id: u64,
    sold: u32,
}

/// Regression test: after one slow run, all waiting transactions ran at once, and kept conflicting with each other.
#[test]
fn the_waiters_keep_their_turns_after_a_slow_transaction() {
    const BUYERS: u32 = 100;
    Simulation::seeds(1).run(async |_| {
        let cluster = Cluster::<Product>::start(1).await?;
        let db = cluster.client().await?;
        db.put_record(Product { id: 0, sold: 0 }).await?;

        let runs = &AtomicU32::new(0);
        let buy = |_| {
            db.transaction(move |tx| async move {
                let is_slow = runs.fetch_add(1, Ordering::Relaxed) == BUYERS + 10;
                tx.update_record::<Product>(0, |product| product.sold += 1).await?;
                sleep(Duration::from_millis(if is_slow { 2_500 } else { 50 })).await;
                Ok(())
            })
        };
        futures::future::try_join_all((0..BUYERS).map(buy)).await?;

        assert_eq!(db.get_record::<Product>(0).await?, Some(Product { id: 0, sold: BUYERS }));
        assert!(runs.load(Ordering::Relaxed) < 3 * BUYERS, "{runs:?} runs");
        cluster.shutdown().await
    });
}
