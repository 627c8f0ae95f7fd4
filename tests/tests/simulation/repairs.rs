//! The methods of `Cluster` that end faults, and wait until the nodes have recovered.

use std::time::Duration;

use netabase::Result;
use netabase::testing::{Cluster, Unsynced};
use netabase_tests::{Note, test_in_simulation};

test_in_simulation!(
    converged_nodes_hold_the_last_write_before_a_power_cut,
    converged_waits_for_no_leader_in_a_partition,
    a_repair_reboots_a_node_whose_start_failed_to_sync
);

/// Regression test: the nodes had applied the same rounds, so `converged` returned before an election had chosen the last one again.
async fn converged_nodes_hold_the_last_write_before_a_power_cut() -> Result<()> {
    let mut cluster = Cluster::<Note>::start(3).await?;
    cluster.node(0).put_record(Note::of(1)).await?;
    cluster.crash_all(Unsynced::Lost).await;
    cluster.restart_together(&[0, 1, 2]).await?;
    cluster.converged().await?;
    assert_eq!(cluster.node(1).get_record::<Note>(1).await?, Some(Note::of(1)));
    cluster.shutdown().await
}

async fn converged_waits_for_no_leader_in_a_partition() -> Result<()> {
    let mut cluster = Cluster::<Note>::start(3).await?;
    tokio::time::sleep(Duration::from_secs(1)).await;
    cluster.partition([]);
    let converged = tokio::time::timeout(Duration::from_millis(100), cluster.converged()).await;
    assert!(matches!(converged, Ok(Ok(_))), "{converged:?}");
    Ok(())
}

/// Regression test: the failed sync still counted after the restart, so the next repair waited for the node to stop.
async fn a_repair_reboots_a_node_whose_start_failed_to_sync() -> Result<()> {
    let mut cluster = Cluster::<Note>::start(3).await?;
    cluster.crash(0).await;
    cluster.store_disk(0).fail_syncs(true);
    assert!(cluster.restart(0).await.is_err());
    cluster.repair().await?;
    cluster.repair().await?;
    cluster.node(0).put_record(Note::of(1)).await?;
    cluster.shutdown().await
}
