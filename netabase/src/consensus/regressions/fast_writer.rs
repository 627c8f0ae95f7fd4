//! On a small disk, the size of the log does not depend on the speed of the writer.
//!
//! The log was pruned by at most 4 MiB in each run of the housekeeping, so a faster writer filled a small disk. Here writes take no
//! virtual time, so this writer is faster than any machine.

use crate::node::Tuning;
use crate::testing::Cluster;
use crate::testing::fixture::Item;
use crate::testing::waiting::simulated;

const MIB: u64 = 1 << 20;

#[test]
fn the_pruning_of_the_log_keeps_pace_with_the_writer() {
    simulated(async || {
        let buffer_bytes = 8 * MIB;
        let tuning = Tuning::default().write_buffer_bytes(buffer_bytes as usize);
        let cluster = Cluster::<Item>::start(1).tuning(tuning).await.unwrap();
        cluster.set_disk_size(0, 1_000 * MIB);

        for id in 0..400 {
            cluster.node(0).put_record(Item { id, name: "n".repeat(250_000) }).await.unwrap();
            let log_bytes = cluster.replica(0).log().bytes_above(0);
            assert!(log_bytes <= buffer_bytes, "the log has {} MiB after {id} writes", log_bytes / MIB);
        }
    });
}
