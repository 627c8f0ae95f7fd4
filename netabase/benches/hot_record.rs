//! Measures `update_record` and `next_ids` while all callers use one record.
//!
//! Three nodes run in this process and communicate over loopback TCP. The callers are spread over the nodes, starting at the
//! leader. Each row shows the failed calls, and each node's share of the others. Run it with `cargo bench -p netabase
//! --features coordination --bench hot_record -- [--nodes N] [--seconds S] [--dir DIR] [CALLERS …]`.

mod cluster;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use cluster::{Plan, Times};
use netabase::coordination::Sequence;

/// The successful and the failed calls of one node.
#[derive(Default)]
struct Counts {
    done: AtomicU64,
    failed: AtomicU64,
}

#[tokio::main]
async fn main() -> netabase::Result<()> {
    let plan = Plan::from_arguments(&[1, 3, 64]);
    let nodes = cluster::start::<Sequence>(&plan).await?;
    nodes[0].next_ids("hot", 1).await?;
    println!("{} nodes, {} s per row", plan.nodes, plan.seconds);
    println!("         call  callers {}  errors  shares", Times::HEAD);
    for call in ["update_record", "next_ids"] {
        for &callers in &plan.numbers {
            let counted: Arc<[_]> = nodes.iter().map(|db| (db.clone(), Counts::default())).collect();
            let shared = Arc::clone(&counted);
            let times = cluster::load(callers, plan.time(), move |caller, _| {
                let nodes = Arc::clone(&shared);
                async move {
                    let (db, counts) = &nodes[caller as usize % nodes.len()];
                    let is_done = match call {
                        "next_ids" => db.next_ids("hot", 1).await.is_ok(),
                        _ => db.update_record::<Sequence>("hot", |sequence| sequence.next += 1).await.is_ok(),
                    };
                    if is_done { &counts.done } else { &counts.failed }.fetch_add(1, Ordering::Relaxed);
                }
            });
            let times = times.await;
            let errors: u64 = counted.iter().map(|(_, counts)| counts.failed.load(Ordering::Relaxed)).sum();
            let done: Vec<u64> = counted.iter().map(|(_, counts)| counts.done.load(Ordering::Relaxed)).collect();
            let total = done.iter().sum::<u64>().max(1);
            let shares: Vec<String> = done.iter().map(|done| format!("{}%", done * 100 / total)).collect();
            println!("{call:>13} {callers:>8} {times} {errors:>7}  {}", shares.join(" "));
        }
    }
    for node in nodes {
        node.shutdown().await?;
    }
    Ok(())
}
