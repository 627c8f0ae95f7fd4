//! The queue of a lock, with a wrong clock.

use super::*;
use crate::clock::skew_thread_clock;
use crate::testing::Cluster;

/// Regression test: each of its tickets had already expired for the cluster, so it yielded to all other waiters.
#[tokio::test]
async fn a_waiter_whose_clock_is_behind_gets_a_place() -> Result<()> {
    let (cluster, lease) = (Cluster::<Lock>::start(1).await?, Duration::from_secs(3_600));
    let db = cluster.client().await?;
    let _held = db.lock("job", "holder", lease).await?;
    skew_thread_clock(-60);
    let has_place = async {
        while db.count(Lock::all()).await? < 2 {
            time::sleep(Duration::from_millis(20)).await;
        }
        Ok::<_, Error>(())
    };
    tokio::select! {
        guard = db.lock("job", "waiter", lease) => panic!("the lock is held: {guard:?}"),
        has_place = time::timeout(Duration::from_secs(30), has_place) => has_place.expect("a ticket stays")?,
    }
    cluster.shutdown().await
}
