//! The transaction of a client ends with its commit. So only the log checks the writes after its last read.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use netabase::prelude::*;
use netabase::testing::Cluster;
use netabase::{Error, Result};
use netabase_tests::test_in_simulation;
use serde::{Deserialize, Serialize};

test_in_simulation!(
    an_update_takes_two_round_trips,
    the_closure_gets_the_refusal_of_its_last_write,
    a_read_before_the_last_write_is_checked,
    commits_and_aborts_leave_no_lease
);

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
struct Seat {
    #[netabase(key)]
    id: u64,
    #[netabase(unique)]
    ticket: u64,
}

async fn cluster_with_client() -> Result<(Cluster<Seat>, Netabase<Seat>)> {
    let cluster = Cluster::<Seat>::start(1).await?;
    let client = cluster.client().await?;
    client.put_records([Seat { id: 1, ticket: 10 }, Seat { id: 2, ticket: 20 }]).await?;
    Ok((cluster, client))
}

/// The time is that of the simulation.
async fn an_update_takes_two_round_trips() -> Result<()> {
    let (cluster, client) = cluster_with_client().await?;
    cluster.delay_messages(Duration::from_millis(100)..Duration::from_millis(101));

    let began = tokio::time::Instant::now();
    client.get_record::<Seat>(2).await?;
    let round_trip = began.elapsed();

    let began = tokio::time::Instant::now();
    client.update_record::<Seat>(1, |seat| seat.ticket += 1).await?;
    assert_eq!(began.elapsed().div_duration_f64(round_trip).round(), 2.0, "a get took {round_trip:?}");
    assert_eq!(cluster.node(0).get_record::<Seat>(1).await?, Some(Seat { id: 1, ticket: 11 }));
    cluster.shutdown().await
}

async fn the_closure_gets_the_refusal_of_its_last_write() -> Result<()> {
    let (cluster, client) = cluster_with_client().await?;

    let runs = AtomicU64::new(0);
    let take_ticket = client.transaction(async |tx| {
        assert!(runs.fetch_add(1, Ordering::Relaxed) < 3, "the closure never gets the refusal");
        tx.get_record::<Seat>(1).await?;
        match tx.put_record(Seat { id: 1, ticket: 20 }) {
            Err(Error::UniqueViolation { .. }) => tx.put_record(Seat { id: 1, ticket: 21 }).map(|()| "the next one"),
            put => put.map(|()| "the wanted one"),
        }
    });
    assert_eq!(take_ticket.await?.1, "the next one");
    assert_eq!(client.get_record::<Seat>(1).await?, Some(Seat { id: 1, ticket: 21 }));
    cluster.shutdown().await
}

/// The reads that are awaited together may reach the member in any order.
async fn a_read_before_the_last_write_is_checked() -> Result<()> {
    let (cluster, client) = cluster_with_client().await?;
    for are_together in [false, true] {
        let node = cluster.node(0);
        let runs = Arc::new(AtomicU64::new(0));
        let copy_ticket = client.transaction(async |tx| {
            let own = tx.get_record::<Seat>(1);
            let others = tx.query(Seat::range(2..3));
            let (_, others) = if are_together { tokio::try_join!(own, others)? } else { (own.await?, others.await?) };

            if runs.fetch_add(1, Ordering::Relaxed) == 0 {
                node.update_record::<Seat>(2, |seat| seat.ticket += 1).await?;
            }
            tx.put_record(Seat { id: 1, ticket: 100 + others[0].ticket })
        });
        copy_ticket.await?;

        let seats = client.query(Seat::all()).await?;
        assert_eq!(seats[0].ticket, 100 + seats[1].ticket, "{are_together}");
    }
    cluster.shutdown().await
}

/// A client may have 64 leases, and a forgotten one lasts for 5 s.
async fn commits_and_aborts_leave_no_lease() -> Result<()> {
    let (cluster, client) = cluster_with_client().await?;

    let began = tokio::time::Instant::now();
    for number in 0..200_u64 {
        let change = client.transaction(async |tx| {
            tx.update_record::<Seat>(1, |seat| seat.ticket = 100 + number).await?;
            if number.is_multiple_of(2) { Ok(()) } else { Err(Error::abort("an odd number")) }
        });
        assert_eq!(change.await.is_ok(), number.is_multiple_of(2));
    }
    assert!(began.elapsed() < Duration::from_secs(4), "{:?}", began.elapsed());
    cluster.shutdown().await
}
