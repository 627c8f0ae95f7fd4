//! Transactions on busy records, and over a slow link. All times are those of the simulation.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use futures::future::try_join_all;
use netabase::Result;
use netabase::prelude::*;
use netabase::testing::{Cluster, Simulation};
use netabase_tests::{HandleKind, test_in_simulation};
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};

const DELAY: Duration = Duration::from_millis(10);

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
struct Account {
    #[netabase(key)]
    id: u64,
    cents: u64,
}

test_in_simulation!(node and client:
    a_long_reader_holds_only_the_puts_of_what_it_has_read,
    contended_closures_wait_instead_of_running_twice,
    contended_closures_share_commits,
    a_cancelled_call_ends_its_turn,
    known_records_take_no_round_trip,
    refusals_follow_their_values_in_any_order,
    concurrent_updates_in_one_closure_all_count,
    readers_of_one_record_do_not_wait_for_each_other
);

async fn start(handle_kind: HandleKind) -> Result<(Cluster<Account>, Netabase<Account>)> {
    let cluster = Cluster::<Account>::start(1).await?;
    let db = handle_kind.of(&cluster).await?;
    db.put_records((0..300).map(|id| Account { id, cents: 0 })).await?;
    cluster.delay_disk(0, Some(DELAY..DELAY + Duration::from_micros(1)));
    cluster.delay_messages(DELAY..DELAY + Duration::from_micros(1));
    Ok((cluster, db))
}

async fn add(tx: &Tx<Account>, id: u64) -> Result<()> {
    tx.update_record::<Account>(id, |account| account.cents += 1).await.map(drop)
}

async fn cents(db: &Netabase<Account>, id: u64) -> Result<u64> {
    Ok(db.get_record::<Account>(id).await?.expect("the account exists").cents)
}

async fn a_long_reader_holds_only_the_puts_of_what_it_has_read(handle_kind: HandleKind) -> Result<()> {
    const READ_TIME: Duration = Duration::from_millis(500);
    let (cluster, db) = start(handle_kind).await?;
    let is_done = AtomicBool::new(false);
    let longest_put = async |id| {
        let mut longest = Duration::ZERO;
        while !is_done.load(Relaxed) {
            let began = Instant::now();
            db.put_record(Account { id, cents: 0 }).await?;
            longest = longest.max(began.elapsed());
        }
        Ok(longest)
    };

    let runs = &AtomicU64::new(0);
    let reader = db.transaction(|tx| async move {
        runs.fetch_add(1, Relaxed);
        tx.query(Account::range(0..10)).await?;
        sleep(READ_TIME).await;
        add(&tx, 100).await
    });
    let reader = async { reader.await.map(|_| is_done.store(true, Relaxed)) };
    let (inside, outside, ()) = futures::try_join!(longest_put(9), longest_put(10), reader)?;

    assert!((3..=4).contains(&runs.load(Relaxed)), "{runs:?} runs");
    assert!((READ_TIME..3 * READ_TIME).contains(&inside) && outside < READ_TIME / 2, "{inside:?}, {outside:?}");
    cluster.shutdown().await
}

async fn contended_closures_wait_instead_of_running_twice(handle_kind: HandleKind) -> Result<()> {
    let (cluster, db) = start(handle_kind).await?;
    let runs = &AtomicU64::new(0);
    let caller = async |_| {
        for _ in 0..10 {
            let closure = |tx| async move {
                runs.fetch_add(1, Relaxed);
                add(&tx, 0).await
            };
            db.transaction(closure).await?;
        }
        Result::<()>::Ok(())
    };
    try_join_all((0..8).map(caller)).await?;

    assert_eq!(cents(&db, 0).await?, 80);
    assert!(runs.load(Relaxed) < 100, "{runs:?} runs");
    cluster.shutdown().await
}

/// Neither reads that share a request nor a first read that waits may miss the write of a sibling.
async fn concurrent_updates_in_one_closure_all_count(handle_kind: HandleKind) -> Result<()> {
    let (cluster, db) = start(handle_kind).await?;
    let call = |_| db.transaction(|tx| async move { try_join_all([0, 1, 0, 0].map(|id| add(&tx, id))).await });
    try_join_all((0..5).map(call)).await?;
    assert_eq!([cents(&db, 0).await?, cents(&db, 1).await?], [15, 5]);
    cluster.shutdown().await
}

async fn readers_of_one_record_do_not_wait_for_each_other(handle_kind: HandleKind) -> Result<()> {
    let (cluster, db) = start(handle_kind).await?;
    let call = |id| {
        db.transaction(move |tx| async move {
            tx.get_record::<Account>(0).await?;
            sleep(10 * DELAY).await;
            add(&tx, id).await
        })
    };
    let changes = async {
        for _ in 0..3 {
            sleep(8 * DELAY).await;
            db.update_record::<Account>(0, |account| account.cents += 1).await?;
        }
        Ok(())
    };

    let began = Instant::now();
    futures::try_join!(try_join_all((1..=30).map(call)), changes)?;
    assert!(began.elapsed() < 120 * DELAY, "{:?}", began.elapsed());
    cluster.shutdown().await
}

async fn contended_closures_share_commits(handle_kind: HandleKind) -> Result<()> {
    let (cluster, db) = start(handle_kind).await?;
    let buy = |order| {
        db.transaction(move |tx| async move {
            add(&tx, 0).await?;
            Ok(tx.insert_record(Account { id: order, cents: 1 }).is_ok())
        })
    };
    let bought = try_join_all((300..340).map(buy)).await?;
    let rounds = std::collections::BTreeSet::from_iter(bought.iter().map(|(receipt, _)| receipt.round()));
    assert!(rounds.len() < 5, "{rounds:?}");

    let bought = try_join_all([340, 341, 342, 300, 343].map(buy)).await?;
    assert!(bought.iter().map(|(_, is_new)| *is_new).eq([true, true, true, false, true]));
    assert_eq!(cents(&db, 0).await?, 45);
    cluster.shutdown().await
}

async fn a_cancelled_call_ends_its_turn(handle_kind: HandleKind) -> Result<()> {
    let (cluster, db) = start(handle_kind).await?;
    let node = &cluster.node(0);
    let runs = &AtomicU64::new(0);
    let has_turn = &tokio::sync::Notify::new();
    let loser = db.transaction(|tx| async move {
        add(&tx, 0).await?;
        if runs.fetch_add(1, Relaxed) < 2 {
            node.put_record(Account { id: 0, cents: 0 }).await?;
        } else {
            has_turn.notify_one();
        }
        sleep(200 * DELAY).await;
        Ok(())
    });
    tokio::select! {
        ended = loser => panic!("it has ended before its third run: {ended:?}"),
        () = has_turn.notified() => {}
    }

    let began = Instant::now();
    node.put_record(Account { id: 0, cents: 0 }).await?;
    assert!(began.elapsed() < 20 * DELAY, "{:?}", began.elapsed());
    cluster.shutdown().await
}

async fn known_records_take_no_round_trip(handle_kind: HandleKind) -> Result<()> {
    let (cluster, db) = start(handle_kind).await?;
    let update_all = |tx: Tx<Account>| async move {
        let accounts = tx.query(Account::range(..120)).await?;
        tx.put_record(Account { id: 0, cents: 1_000 })?;
        let began = Instant::now();
        for account in &accounts[1..] {
            add(&tx, account.id).await?;
            add(&tx, 0).await?;
        }
        assert!(began.elapsed() < DELAY, "{:?}", began.elapsed());

        tx.remove_record::<Account>(1)?;
        tx.get_record::<Account>(1).await
    };
    assert_eq!(db.transaction(update_all).await?.1, None);
    assert_eq!([cents(&db, 0).await?, cents(&db, 119).await?], [1_119, 1]);
    cluster.shutdown().await
}

/// An import with new UUIDs, in the order of a `HashSet`, ended in `Conflict` on a client.
async fn refusals_follow_their_values_in_any_order(handle_kind: HandleKind) -> Result<()> {
    #[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
    struct Ticket {
        #[netabase(key)]
        id: u64,
        #[netabase(unique)]
        seat: u64,
    }

    let cluster = Cluster::<Ticket>::start(1).await?;
    let db = handle_kind.of(&cluster).await?;
    db.put_records([3, 11].map(|seat| Ticket { id: seat, seat })).await?;
    let runs = &AtomicU64::new(0);
    let book_all = |tx: Tx<Ticket>| async move {
        let run = runs.fetch_add(1, Relaxed) + 1;
        let seats = (0..20).map(|seat| (seat + run) % 20);
        Ok(Vec::from_iter(seats.filter(|&seat| tx.insert_record(Ticket { id: 100 * run + seat, seat }).is_err())))
    };
    assert_eq!(db.transaction(book_all).await?.1, [3, 11]);
    assert!(runs.load(Relaxed) <= 2, "{runs:?} runs");
    cluster.shutdown().await
}

#[test]
fn the_first_queries_of_a_client_take_one_round_trip() {
    Simulation::seeds(1).run(async |_| {
        let (cluster, db) = start(HandleKind::Client).await?;
        // These delays change the order of the requests.
        cluster.delay_messages(DELAY / 2..DELAY);
        let began = Instant::now();
        let count = |tx: Tx<Account>| try_join_all((0..20).map(move |end| tx.count(Account::range(..end))));
        assert_eq!(db.transaction(count).await?.1, Vec::from_iter(0..20));
        assert!(began.elapsed() <= 2 * DELAY, "{:?}", began.elapsed());
        cluster.shutdown().await
    });
}

#[test]
fn the_reads_that_a_client_awaits_together_take_one_round_trip() {
    Simulation::seeds(1).run(async |_| {
        let (cluster, db) = start(HandleKind::Client).await?;
        let read = |tx: Tx<Account>| async move {
            let began = Instant::now();
            let all = tx.get_records::<Account>(50..300).await?;
            assert!(all.iter().flatten().map(|account| account.id).eq(50..300));
            let first = began.elapsed();

            let updates = try_join_all((0..50).map(|id| add(&tx, id)));
            let (low, high, _) =
                futures::try_join!(tx.count(Account::range(..7)), tx.count(Account::range(290..)), updates)?;
            assert_eq!([low, high], [7, 10]);
            Ok([first, began.elapsed() - first])
        };
        let (_, times) = db.transaction(read).await?;
        assert!(times.iter().all(|time| *time < 3 * DELAY), "{times:?}");
        cluster.shutdown().await
    });
}
