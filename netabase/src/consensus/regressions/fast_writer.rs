//! On a small disk, the size of the log does not depend on the speed of the writer.
//!
//! The log was pruned by at most 4 MiB in each run of the housekeeping, so a faster writer filled a small disk. Here writes take no
//! virtual time, so this writer is faster than any machine.

use std::time::Duration;

use crate::cluster::Role;
use crate::node::Tuning;
use crate::tasks::time::sleep;
use crate::testing::Cluster;
use crate::testing::fixture::Item;
use crate::testing::waiting::simulated;

const MIB: u64 = 1 << 20;

#[test]
fn the_pruning_of_the_log_keeps_pace_with_the_writer() {
    simulated(async || {
        // A flush of this buffer releases several steps of the pruning.
        let buffer_bytes = 24 * MIB;
        let tuning = Tuning::default().write_buffer_bytes(buffer_bytes as usize);
        let cluster = Cluster::<Item>::start(1).tuning(tuning).await.unwrap();
        cluster.set_disk_size(0, 1_000 * MIB);

        for id in 0..320 {
            cluster.node(0).put_record(Item { id, name: "n".repeat(250_000) }).await.unwrap();
            let log_bytes = cluster.replica(0).log().bytes_above(0);
            assert!(log_bytes <= buffer_bytes, "the log has {} MiB after {id} writes", log_bytes / MIB);
        }
    });
}

/// A member was away for a moment, and has left 10 MB of free pages in the log. Puts were refused until a rewrite gave them back.
#[test]
fn the_free_pages_of_the_log_cause_no_refusal() {
    simulated(async || {
        let item = |id| Item { id, name: "n".repeat(250_000) };
        let mut cluster = Cluster::<Item>::start(1).await.unwrap();
        let learner = cluster.join(0, Role::Learner).await.unwrap();
        cluster.crash(learner).await;
        cluster.node(0).put_records((0..40).map(item)).await.unwrap();
        cluster.restart(learner).await.unwrap();
        while cluster.replica(0).log().bytes_above(0) > 2 * MIB {
            // These writes keep the node from a rewrite, and the flushes let it prune.
            cluster.node(0).put_record(item(0)).await.unwrap();
            for node in [0, learner] {
                cluster.replica(node).flush().await;
            }
        }

        for (free_mib, is_accepted) in [(60, true), (40, false)] {
            cluster.set_disk_size(0, cluster.disk_bytes_used(0) + free_mib * MIB);
            sleep(Duration::from_millis(600)).await;
            let put = cluster.node(0).put_record(Item { id: 0, name: "small".into() }).await;
            assert_eq!(put.is_ok(), is_accepted, "{free_mib} MiB are free: {put:?}");
        }
    });
}
