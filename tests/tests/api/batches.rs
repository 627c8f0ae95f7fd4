//! `put_records` limits the bytes in flight. It once sent 512 records of any size, which then timed out in the queue.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use netabase::Record as _;
use netabase::testing::Cluster;
use netabase_tests::{Note, test_in_simulation};

test_in_simulation!(a_batch_first_reads_only_64_kib_ahead, a_dropped_batch_sends_no_further_records);

/// This runtime has one thread, so no write starts before the call waits for the first time.
async fn a_batch_first_reads_only_64_kib_ahead() -> netabase::Result<()> {
    let cluster = Cluster::<Note>::start(1).await?;
    let (db, taken) = (cluster.node(0), Arc::new(AtomicU64::new(0)));
    let counter = Arc::clone(&taken);
    let notes = (0..20).map(move |id| {
        counter.fetch_add(1, Ordering::Relaxed);
        Note { text: "x".repeat(7_800), ..Note::of(id) }
    });
    let mut batch = db.put_records(notes);
    tokio::select! {
        biased;
        _ = &mut batch => panic!("no write has started"),
        () = std::future::ready(()) => {}
    }
    assert_eq!(taken.load(Ordering::Relaxed), 9, "8 are in flight, and one waits");
    batch.await?;
    assert_eq!(db.count(Note::all()).await?, 20);
    cluster.shutdown().await
}

async fn a_dropped_batch_sends_no_further_records() -> netabase::Result<()> {
    let cluster = Cluster::<Note>::start(1).await?;
    let db = cluster.node(0);
    tokio::select! {
        biased;
        _ = db.put_records((0..10).map(Note::of)) => panic!("no write has started"),
        () = std::future::ready(()) => {}
    }
    for id in 10..13 {
        db.put_record(Note::of(id)).await?;
    }
    assert_eq!(db.count(Note::all()).await?, 3);
    cluster.shutdown().await
}
