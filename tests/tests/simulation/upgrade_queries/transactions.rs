//! Transactions that query an index whose keys an upgrade changes.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures::future::try_join_all;
use netabase::Result;
use netabase::prelude::*;
use netabase::testing::{Cluster, Simulation};
use netabase_tests::deploy;

use super::cases::one_upgraded;
use super::{Converted, Old, event};

/// Stores an event, unless its time is taken. Returns whether it did.
async fn book(db: &Netabase<Converted>, id: u64, at: u64) -> Result<bool> {
    let booking = db.transaction(async |tx| {
        let is_free = tx.count(Converted::by_at(at)).await? == 0;
        if is_free {
            tx.put_record(Converted { at, ..event(id).into() })?;
        }
        Ok(is_free)
    });
    Ok(booking.await?.1)
}

async fn book_concurrently(db: &Netabase<Converted>, at: u64) -> Result<()> {
    let booked = try_join_all((0..4).map(|rival| book(db, at + rival, at))).await?;
    assert_eq!(booked.into_iter().filter(|is_booked| *is_booked).count(), 1);
    Ok(())
}

/// Regression: the commit read all records of the type again, and so failed above 10,000.
#[test]
fn the_number_of_records_is_no_limit() {
    Simulation::of_seed(1).run(async |_| {
        let (cluster, db) = one_upgraded::<Converted>(10_001).await?;
        book_concurrently(&db, 50_000).await?;
        cluster.shutdown().await
    });
}

/// Regression: each write to the type was a conflict, so the transaction never committed.
#[test]
fn transactions_and_steady_writes_take_turns() {
    Simulation::seeds(4).run(async |_| {
        let (cluster, db) = one_upgraded::<Converted>(9).await?;
        let writes = AtomicU64::new(0);
        let write_steadily = async |id| -> Result<()> {
            loop {
                cluster.node(id as usize % 3).put_record(event(id)).await?;
                writes.fetch_add(1, Ordering::Relaxed);
            }
        };
        let bookings = async {
            for second in 50..60 {
                book_concurrently(&db, second * 1_000).await?;
            }
            Result::<()>::Ok(())
        };
        tokio::select! {
            biased;
            failed = try_join_all([1, 2, 4, 5, 7, 8].map(write_steadily)) => drop(failed?),
            booked = bookings => booked?,
        }
        assert!(writes.into_inner() >= 20);
        cluster.converged().await?;
        cluster.shutdown().await
    });
}

#[test]
fn writes_continue_if_the_next_run_commits_nothing() {
    Simulation::seeds(2).run(async |_| {
        let (mut cluster, db) = one_upgraded::<Converted>(9).await?;
        let runs = AtomicU64::new(0);
        let transaction = db.transaction(async |tx| {
            if runs.fetch_add(1, Ordering::Relaxed) == 0 {
                tx.remove_records(Converted::by_at(..)).await?;
            }
            Ok(())
        });
        transaction.await?;

        // A restarted node must hold the same writes as the others.
        let db = deploy::<Converted>(&mut cluster, 0).await?;
        tokio::time::timeout(Duration::from_secs(5), db.remove_record::<Converted>(0)).await.expect("the hold ends")?;
        cluster.converged().await?;
        cluster.shutdown().await
    });
}

/// Regression: while all stored keys were equal in both versions, each transaction checked only its range of stored rows.
#[test]
fn the_first_records_with_other_keys_conflict() {
    Simulation::seeds(2).run(async |_| {
        let mut cluster = Cluster::<Old>::start(3).await?;
        cluster.node(0).put_record(Old { at: 0, ..event(0) }).await?;
        let db = deploy(&mut cluster, 0).await?;
        book_concurrently(&db, 50_000).await?;
        cluster.shutdown().await
    });
}

/// Regression: while all stored keys were equal in both versions, a transaction missed a concurrent put of the first other one.
#[test]
fn a_concurrent_put_of_the_first_other_key_conflicts() {
    Simulation::seeds(1).run(async |_| {
        for is_client in [false, true] {
            let mut cluster = Cluster::<Old>::start(3).await?;
            let old = cluster.node(1);
            old.put_record(Old { at: 0, ..event(0) }).await?;
            cluster.converged().await?;
            let db = if is_client { cluster.client_with().await? } else { deploy(&mut cluster, 0).await? };

            let runs = AtomicU64::new(0);
            let booking = db.transaction(async |tx| {
                let is_free = tx.count(Converted::by_at(50_000)).await? == 0;
                if runs.fetch_add(1, Ordering::Relaxed) == 0 {
                    old.put_record(Old { at: 50, ..event(1) }).await?;
                }
                tx.put_record(Converted { at: 0, ..event(2).into() })?;
                Ok(is_free)
            });
            assert!(!booking.await?.1, "on a client: {is_client}");
            db.shutdown().await?;
            cluster.shutdown().await?;
        }
        Result::<()>::Ok(())
    });
}

/// Regression: the client read all records through its transaction, which failed above 10,000.
#[test]
fn a_new_client_has_no_limit_at_an_old_node() {
    Simulation::of_seed(1).run(async |_| {
        let cluster = Cluster::<Old>::start(1).await?;
        cluster.node(0).put_records((0..10_001).map(event)).await?;
        let client = cluster.client_with().await?;
        assert!(book(&client, 50_000, 50_000).await?);
        client.shutdown().await?;
        cluster.shutdown().await
    });
}

#[test]
fn many_callers_wait_for_their_turns_instead_of_failing() {
    Simulation::seeds(1).run(async |_| {
        let (cluster, db) = one_upgraded::<Converted>(9).await?;
        let booked = try_join_all((100..200).map(|id| book(&db, id, id * 1_000))).await?;
        assert_eq!(booked, [true; 100]);
        cluster.shutdown().await
    });
}

/// Regression: the repetition decoded a record in seconds as one in milliseconds.
#[test]
fn a_repeated_request_returns_no_record_of_another_version() {
    Simulation::seeds(1).run(async |_| {
        let (cluster, new) = one_upgraded::<Converted>(1).await?;
        let old = cluster.node(1);
        for _ in 0..2 {
            let (_, found) =
                old.request_id([1; 16]).fingerprint("query").transaction(async |tx| tx.query(Old::all()).await).await?;
            assert_eq!(found, [event(0)]);
        }
        let repeated =
            new.request_id([1; 16]).fingerprint("query").transaction(async |tx| tx.query(Converted::all()).await).await;
        assert!(repeated.is_err_and(|error| error.to_string().contains("has succeeded")));

        old.request_id([2; 16]).fingerprint("count").transaction(async |tx| tx.count(Old::all()).await).await?;
        assert_eq!(new.request_id([2; 16]).fingerprint("count").transaction(async |_| Ok(7_u64)).await?.1, 1);
        cluster.shutdown().await
    });
}
