//! A closure that runs again on a client gets the records of its last run in one round trip.

use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures::future::try_join_all;
use netabase::Result;
use netabase::prelude::*;
use netabase::testing::Cluster;
use netabase_tests::test_in_simulation;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

test_in_simulation!(
    the_second_run_reads_its_records_in_one_round_trip,
    a_record_that_was_fetched_ahead_is_checked,
    the_second_run_reads_its_own_writes,
    records_of_an_earlier_run_cause_one_conflict_at_most,
    long_closures_on_a_busy_record_read_at_the_same_time
);

const SHELVES: u64 = 12;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
struct Shelf {
    #[netabase(key)]
    id: u64,
    books: u64,
}

/// Each shelf has one book.
async fn cluster_with_client() -> Result<(Cluster<Shelf>, Netabase<Shelf>)> {
    let cluster = Cluster::<Shelf>::start(1).await?;
    let client = cluster.client().await?;
    client.put_records((0..SHELVES).map(|id| Shelf { id, books: 1 })).await?;
    Ok((cluster, client))
}

/// Slows the link down, and returns the simulated time of a get.
async fn slow_round_trip(cluster: &Cluster<Shelf>, client: &Netabase<Shelf>) -> Result<Duration> {
    cluster.delay_messages(Duration::from_millis(10)..Duration::from_millis(11));
    let began = Instant::now();
    client.get_record::<Shelf>(0).await?;
    Ok(began.elapsed())
}

/// Reads one shelf after the other.
async fn count_books(tx: &Tx<Shelf>, shelves: impl Iterator<Item = u64>) -> Result<u64> {
    let mut books = 0;
    for id in shelves {
        books += tx.get_record::<Shelf>(id).await?.map_or(0, |shelf| shelf.books);
    }
    Ok(books)
}

async fn add_book(node: &Netabase<Shelf>, id: u64) -> Result<()> {
    node.update_record::<Shelf>(id, |shelf| shelf.books += 1).await.map(drop)
}

async fn the_second_run_reads_its_records_in_one_round_trip() -> Result<()> {
    let (cluster, client) = cluster_with_client().await?;
    let round_trip = slow_round_trip(&cluster, &client).await?;

    let round_trips = Mutex::new(Vec::new());
    let count = client.transaction(async |tx| {
        let began = Instant::now();
        let books = count_books(&tx, 0..SHELVES).await?;
        round_trips.lock().expect("no run has panicked").push(began.elapsed().div_duration_f64(round_trip));

        if books == SHELVES {
            add_book(&cluster.node(0), 7).await?;
        }
        tx.put_record(Shelf { id: 100, books })
    });
    count.await?;

    let round_trips = round_trips.into_inner().expect("no run has panicked");
    assert!(matches!(round_trips[..], [first, second] if first > 10.0 && second < 1.5), "{round_trips:?}");
    assert_eq!(client.get_record::<Shelf>(100).await?, Some(Shelf { id: 100, books: SHELVES + 1 }));
    cluster.shutdown().await
}

async fn a_record_that_was_fetched_ahead_is_checked() -> Result<()> {
    let (cluster, client) = cluster_with_client().await?;

    let runs = AtomicU64::new(0);
    let count = client.transaction(async |tx| {
        let first = count_books(&tx, 0..1).await?;
        if runs.fetch_add(1, Ordering::Relaxed) < 2 {
            add_book(&cluster.node(0), 7).await?;
        }
        let others = count_books(&tx, 1..SHELVES).await?;
        tx.put_record(Shelf { id: 100, books: first + others })
    });
    count.await?;

    assert_eq!(runs.into_inner(), 3);
    assert_eq!(client.get_record::<Shelf>(100).await?, Some(Shelf { id: 100, books: SHELVES + 2 }));
    cluster.shutdown().await
}

async fn the_second_run_reads_its_own_writes() -> Result<()> {
    let (cluster, client) = cluster_with_client().await?;

    let count = client.transaction(async |tx| {
        if count_books(&tx, 0..1).await? == 1 {
            add_book(&cluster.node(0), 0).await?;
            tx.put_record(Shelf { id: 100, books: 0 })?;
            return Ok([count_books(&tx, 1..4).await?; 2]);
        }

        tx.put_record(Shelf { id: 1, books: 10 })?;
        let after_put = count_books(&tx, 1..4).await?;
        tx.remove_record::<Shelf>(2)?;
        Ok([after_put, count_books(&tx, 1..4).await?])
    });
    assert_eq!(count.await?.1, [12, 11]);
    cluster.shutdown().await
}

/// Each run reads another shelf, as a worker takes the next job. Meanwhile, the shelf of the run before it changes.
async fn records_of_an_earlier_run_cause_one_conflict_at_most() -> Result<()> {
    let (cluster, client) = cluster_with_client().await?;

    let runs = AtomicU64::new(0);
    let take_next = client.transaction(async |tx| {
        let run = runs.fetch_add(1, Ordering::Relaxed);
        let books = count_books(&tx, [0, 1 + run].into_iter()).await?;
        cluster.node(0).put_record(Shelf { id: run.max(1), books: 10 + run }).await?;
        tx.put_record(Shelf { id: 100, books })
    });
    take_next.await?;

    assert_eq!(runs.into_inner(), 3);
    cluster.shutdown().await
}

/// One after the other, each call would take 13 round trips.
async fn long_closures_on_a_busy_record_read_at_the_same_time() -> Result<()> {
    const CALLERS: u64 = 8;
    const CALLS: u64 = 5;
    let (cluster, client) = cluster_with_client().await?;
    let round_trip = slow_round_trip(&cluster, &client).await?;

    let began = Instant::now();
    let call_in_a_loop = async |_| {
        for _ in 0..CALLS {
            let add_others = client.transaction(async |tx| {
                let books = count_books(&tx, 0..SHELVES).await?;
                tx.put_record(Shelf { id: 0, books })
            });
            add_others.await?;
        }
        Result::Ok(())
    };
    try_join_all((0..CALLERS).map(call_in_a_loop)).await?;

    let round_trips = began.elapsed().div_duration_f64(round_trip) / (CALLERS * CALLS) as f64;
    assert!(round_trips < 5.0, "each call has held the others for {round_trips} round trips");
    let books = 1 + CALLERS * CALLS * (SHELVES - 1);
    assert_eq!(client.get_record::<Shelf>(0).await?, Some(Shelf { id: 0, books }));
    cluster.shutdown().await
}
