//! Calls that are dropped before they return leave nothing behind.
//!
//! The member once kept the request of a dropped watch for 10 s, and the lease of a dropped transaction for 5 s. After 512
//! such watches or 64 such transactions, the client stalled.

use std::future::{pending, poll_fn};
use std::pin::pin;
use std::sync::atomic::{AtomicU32, Ordering};
use std::task::Poll;
use std::time::Duration;

use netabase::testing::Cluster;
use netabase::{Netabase, Record as _};
use netabase_tests::{HandleKind, Note, Random, test_with_node_and_client};

test_with_node_and_client!(dropped_calls_leave_nothing_behind);

/// More than one page.
const NOTES: u64 = 300;
const KINDS: u64 = 12;
/// More than the 64 leases of a client.
const DROPS_PER_KIND: u64 = 70;

async fn call(db: &Netabase<Note>, kind: u64) -> netabase::Result<()> {
    match kind {
        0 => db.get_record::<Note>(1).await.map(drop),
        1 => db.query(Note::all()).await.map(drop),
        2 => db.count(Note::all()).await.map(drop),
        3 => db.linearizable().query(Note::range(..5)).await.map(drop),
        4 => db.stream(Note::all()).next().await.transpose().map(drop),
        5 => db.watch(Note::range(NOTES..)).await?.next().await.transpose().map(drop),
        6 => {
            let mut changes = db.watch(Note::range(..2)).with_current().await?;
            while changes.next().await.transpose()?.is_some() {}
            Ok(())
        }
        7 => db.put_record(Note::of(10)).await.map(drop),
        8 => db.put_records((20..24).map(Note::of)).await.map(drop),
        9 => db.update_record::<Note>(30, |note| note.text.push('x')).await.map(drop),
        10 => db.transaction(async |tx| tx.put_record(Note::of(40))).await.map(drop),
        _ => {
            let never_returns = db.transaction(async |tx| {
                tx.get_record::<Note>(1).await?;
                pending::<netabase::Result<()>>().await
            });
            never_returns.await.map(drop)
        }
    }
}

/// Polls the call this many times, and drops it. If the call waits for longer than a moment, it is dropped earlier.
async fn drop_after(mut polls: u64, call: impl Future<Output = netabase::Result<()>>) -> netabase::Result<()> {
    let mut call = pin!(call);
    let polled = poll_fn(|cx| {
        polls -= 1;
        match call.as_mut().poll(cx) {
            Poll::Pending if polls == 0 => Poll::Ready(Ok(())),
            polled => polled,
        }
    });
    tokio::time::timeout(Duration::from_millis(3), polled).await.unwrap_or(Ok(()))
}

/// A member takes the requests of a client in their order, and may end a cancelled one only after the next.
async fn wait_for_earlier_requests(db: &Netabase<Note>) -> netabase::Result<()> {
    db.status().await?;
    db.status().await.map(drop)
}

async fn dropped_calls_leave_nothing_behind(handle_kind: HandleKind) -> netabase::Result<()> {
    let (_, mut random) = Random::from_environment();
    let cluster = Cluster::<Note>::start(1).await?;
    let db = handle_kind.of(&cluster).await?;
    db.put_records((0..NOTES).map(Note::of)).await?;
    for kind in 0..KINDS {
        for _ in 0..DROPS_PER_KIND {
            drop_after(1 + random.below(5), call(&db, kind)).await?;
        }
        wait_for_earlier_requests(&db).await?;
        assert_eq!(cluster.watches(), 0, "watches after kind {kind}");

        // The closure runs again if the member has no lease left for it.
        let runs = AtomicU32::new(0);
        let read = db.transaction(|tx| {
            runs.fetch_add(1, Ordering::Relaxed);
            tx.get_record::<Note>(1)
        });
        assert_eq!(read.await?.1, Some(Note::of(1)));
        assert_eq!(runs.into_inner(), 1, "runs after kind {kind}");
    }
    let mut watches = Vec::new();
    for _ in 0..256 {
        watches.push(db.watch(Note::range(NOTES..)).await?);
    }
    cluster.shutdown().await
}
