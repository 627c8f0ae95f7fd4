//! D10: only chosen rows are served, replayed and synced to the store, and a chosen row never changes.

use std::time::Duration;

use tokio::time::Instant;

use super::harness::{Harness, passive};
use crate::consensus::fixture::{accepted, entry};
use crate::consensus::log::Mirror;
use crate::consensus::message::PaxosAnswer;
use crate::testing::Unsynced;
use crate::testing::waiting::{simulated, until};

#[test]
fn d10_only_chosen_rows_are_served() {
    simulated(async || {
        let (mut harness, peers) = Harness::start(3, 0, passive()).await;
        peers[0].prepare(1, 4).await.unwrap();
        peers[0].propose(1, 4, &entry(1)).await.unwrap();
        peers[0].propose(2, 4, &entry(2)).await.unwrap();
        let served = peers[1].sync(1).await;
        assert_eq!((served.rows, served.through), (vec![], 0), "an accepted row that may never be chosen is served");
        peers[0].commit(1, 4, &entry(1)).await.unwrap();
        until(|| harness.durable(Mirror::chosen) == 1).await;
        let served = peers[1].sync(1).await;
        assert_eq!((served.rows, served.through), (vec![accepted(1, 4, &entry(1))], 1));
        harness.crash(Unsynced::Lost).await;
        harness.restart(&peers).await;
        assert_eq!(harness.applied(), 1, "an accepted row is not replayed");
        assert_eq!(peers[1].sync(1).await.rows, [accepted(1, 4, &entry(1))]);
    });
}

/// This node has accepted one entry, and the other voters have chosen another: catch-up replaces it by the chosen one.
#[test]
fn d10_catch_up_replaces_an_accepted_entry_by_the_chosen_one() {
    simulated(async || {
        let (harness, peers) = Harness::start(3, 0, passive()).await;
        peers[0].prepare(1, 4).await.unwrap();
        peers[0].propose(1, 4, &entry(1)).await.unwrap();
        peers[1].script().chosen = vec![accepted(1, 5, &entry(9))];
        peers[1].heartbeat(5, 1).await;
        until(|| harness.durable(Mirror::chosen) == 1).await;
        let late = peers[0].propose(1, 4, &entry(1)).await;
        assert!(
            matches!(&late, Ok(PaxosAnswer::Converged { entry: Some(chosen), .. }) if *chosen == entry(9)),
            "{late:?}"
        );
        assert_eq!(peers[1].sync(1).await.rows[0].entry, entry(9));
    });
}

/// After a crash, a store that is ahead of the log makes the node give up its vote, because the log then looks like an
/// older copy (D9).
#[tokio::test(flavor = "multi_thread")]
async fn d10_the_store_is_synced_after_the_log() {
    let (mut harness, peers) = Harness::start(3, 0, passive()).await;
    peers[0].prepare(1, 4).await.unwrap();
    peers[0].propose(1, 4, &entry(1)).await.unwrap();
    harness.log_disk().hold_syncs(true);
    peers[0].commit(1, 4, &entry(1)).await.unwrap();
    until(|| harness.applied() == 1).await;
    harness.until_log_held().await;
    let syncs = harness.store_disk().syncs();
    // The store is flushed once a second.
    let enough = Instant::now() + Duration::from_millis(1_500);
    while Instant::now() < enough {
        peers[1].probe().await;
        assert_eq!(harness.store_disk().syncs(), syncs, "a row was synced before its log row");
    }
    harness.crash(Unsynced::Lost).await;
    harness.log_disk().hold_syncs(false);
    harness.restart(&peers).await;
    assert!(harness.node().local_status().votes);
    assert_eq!(harness.applied(), 0);
    peers[0].commit(1, 4, &entry(1)).await.unwrap();
    harness.until(|node| node.local_status().durable == 1).await;
    assert!(harness.store_disk().syncs() > syncs);
}

#[test]
fn rounds_are_applied_in_order_and_gaps_are_fetched() {
    simulated(async || {
        let (harness, peers) = Harness::start(3, 0, passive()).await;
        peers[1].script().chosen = (1..=3).map(|round| accepted(round, 4, &entry(round))).collect();
        assert_eq!(peers[0].commit(5, 4, &entry(5)).await, Ok(PaxosAnswer::Committed));
        until(|| harness.applied() == 3).await;
        assert_eq!(peers[0].commit(4, 4, &entry(4)).await, Ok(PaxosAnswer::Committed));
        until(|| harness.applied() == 5).await;
        until(|| harness.durable(Mirror::chosen) == 5).await;
        let served: Vec<_> = peers[0].sync(1).await.rows.into_iter().map(|row| row.entry).collect();
        assert_eq!(served, (1..=5).map(entry).collect::<Vec<_>>());
    });
}
