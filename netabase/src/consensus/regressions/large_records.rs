//! Records near the size limit stay within the smallest memory budget. The limits once counted only commands and rounds.

use futures::future::try_join_all;

use crate::consensus::id::Round;
use crate::schema::Record as _;
use crate::testing::Cluster;
use crate::testing::fixture::Item;
use crate::testing::waiting::simulated;

const MIB: usize = 1 << 20;

fn large_item(id: u64) -> Item {
    Item { id, name: "n".repeat(1_000_000) }
}

#[test]
fn a_voter_that_restarts_under_many_callers_keeps_few_entries() {
    simulated(async || {
        let mut cluster = Cluster::<Item>::start(3).memory_bytes(64 * MIB).await.unwrap();
        let leader = cluster.leader().await.unwrap();
        let follower = (leader + 1) % 3;
        let db = cluster.node(leader);
        cluster.crash(follower).await;
        db.put_records((0..20).map(large_item)).await.unwrap();
        cluster.restart(follower).await.unwrap();

        let call = async |id| {
            for _ in 0..3 {
                db.put_record(large_item(id)).await?;
                for node in 0..3 {
                    let bytes = cluster.replica(node).log().durable(|log| log.accepted_bytes(0..=Round::MAX));
                    assert!(bytes <= 8 * MIB, "node {node} keeps {} MiB of entries", bytes / MIB);
                }
            }
            crate::Result::<()>::Ok(())
        };
        try_join_all((0..16).map(call)).await.unwrap();
    });
}

#[test]
fn few_large_records_are_removed_in_several_rounds() {
    simulated(async || {
        let cluster = Cluster::<Item>::start(1).memory_bytes(64 * MIB).await.unwrap();
        let db = cluster.node(0);
        db.put_records((0..30).map(large_item)).await.unwrap();

        let before = cluster.replica(0).applied();
        assert_eq!(db.remove_records(Item::all()).await.unwrap(), 30);
        let rounds = cluster.replica(0).applied() - before;
        assert!(rounds >= 6, "{rounds} rounds have removed 30 MB");
    });
}
