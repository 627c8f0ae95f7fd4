//! Locks whose callers are cancelled, renew them, wait in a queue, or lose the majority.

use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use netabase::coordination::Lock;
use netabase::prelude::*;
use netabase::testing::{Cluster, spawn};
use netabase::{Result, Tuning};
use netabase_tests::{DEADLINE, HandleKind, Note, Random, test_in_simulation, wait_until};
use tokio::time::{sleep, timeout};

test_in_simulation!(waiters_get_the_lock_in_their_order, lock_waits_through_an_outage);

const HOUR: Duration = Duration::from_secs(3_600);

#[derive(NetabaseSchema)]
enum Jobs {
    Note(Note),
    Lock(Lock),
}

test_in_simulation!(
    node and client:
    cancelled_calls_and_dropped_guards_leave_no_lock,
    a_renewal_is_no_conflict_for_the_holder,
    a_check_fails_if_the_lock_has_changed_hands_before_the_commit,
    a_failed_check_conflicts_with_the_arrival_of_the_lock,
);

async fn wait_for_records(db: &Netabase<Jobs>, count: u64) {
    wait_until(async || db.linearizable().count(Lock::all()).await.is_ok_and(|found| found == count)).await;
}

/// Regression test: a call that was dropped during its write kept the lock for the whole lease.
async fn cancelled_calls_and_dropped_guards_leave_no_lock(handle_kind: HandleKind) -> Result<()> {
    let (seed, mut random) = Random::from_environment();
    println!("seed {seed}");
    let cluster = Cluster::<Jobs>::start(1).await?;
    let db = handle_kind.of(&cluster).await?;
    let held = db.lock("held", "holder", HOUR).await?;
    for number in 0..30 {
        let name = format!("job {number}");
        let mut call = Box::pin(async {
            match number % 3 {
                0 => db.try_lock(&name, "cancelled", HOUR).await.map(drop),
                1 => db.lock(&name, "cancelled", HOUR).await.map(drop),
                _ => db.lock("held", "cancelled", HOUR).await.map(drop),
            }
        });
        for _ in 0..=random.below(6) {
            if std::future::poll_fn(|cx| call.as_mut().poll(cx).is_ready().into()).await {
                break;
            }
            sleep(Duration::from_millis(random.below(5))).await;
        }
    }
    wait_for_records(&db, 1).await;
    db.lock("detached", "holder", HOUR).await?.detach();
    drop(held);
    timeout(DEADLINE, db.lock("held", "next", HOUR)).await.expect("the lock is released")?.release().await?;
    wait_for_records(&db, 1).await;
    assert!(db.try_lock("detached", "next", HOUR).await?.is_none());
    cluster.shutdown().await
}

/// Regression test: a transaction that took longer than the time between two renewals never committed.
async fn a_renewal_is_no_conflict_for_the_holder(handle_kind: HandleKind) -> Result<()> {
    let cluster = Cluster::<Jobs>::start(1).await?;
    let db = handle_kind.of(&cluster).await?;
    let guard = db.lock("job", "holder", HOUR).await?;
    // Other reads still conflict, also those of the lock itself.
    for (case, expected_runs) in [("renewal", 1), ("read of the lock", 2), ("other write", 2)] {
        let runs = AtomicU32::new(0);
        db.transaction(async |tx: Tx<Jobs>| {
            tx.check_lock(guard.token()).await?;
            tx.get_record::<Note>(1).await?;
            if case == "read of the lock" {
                tx.get_record::<Lock>("job").await?;
            }
            if runs.fetch_add(1, Ordering::Relaxed) == 0 {
                guard.renew().await?;
                if case == "other write" {
                    db.put_record(Note::of(1)).await?;
                }
            }
            tx.put_record(Note::of(2))
        })
        .await?;
        assert_eq!(runs.into_inner(), expected_runs, "{case}");
    }
    cluster.shutdown().await
}

async fn a_check_fails_if_the_lock_has_changed_hands_before_the_commit(handle_kind: HandleKind) -> Result<()> {
    let cluster = Cluster::<Jobs>::start(1).await?;
    let db = handle_kind.of(&cluster).await?;
    let guard = db.lock("job", "holder", HOUR).await?;
    let written = db.transaction(async |tx: Tx<Jobs>| {
        tx.check_lock(guard.token()).await?;
        db.remove_record::<Lock>("job").await?;
        db.lock("job", "holder", HOUR).await?.detach();
        tx.put_record(Note::of(1))
    });
    assert!(matches!(written.await, Err(Error::LockLost { .. })));
    assert_eq!(db.get_record::<Note>(1).await?, None);
    cluster.shutdown().await
}

/// Regression test: the arrival counted as a renewal, so the writes for a lost lock were committed while it was held.
async fn a_failed_check_conflicts_with_the_arrival_of_the_lock(handle_kind: HandleKind) -> Result<()> {
    let cluster = Cluster::<Jobs>::start(1).await?;
    let db = handle_kind.of(&cluster).await?;
    let guard = db.lock("job", "holder", HOUR).await?;
    let lock = db.get_record::<Lock>("job").await?.expect("it is held");
    db.remove_record::<Lock>("job").await?;
    db.transaction(async |tx: Tx<Jobs>| {
        if tx.check_lock(guard.token()).await.is_err() {
            db.put_record(lock.clone()).await?;
            tx.put_record(Note::of(1))?;
        }
        Ok(())
    })
    .await?;
    assert_eq!(db.get_record::<Note>(1).await?, None);
    cluster.shutdown().await
}

async fn waiters_get_the_lock_in_their_order() -> Result<()> {
    let cluster = Cluster::<Jobs>::start(3).await?;
    let handles = [cluster.client().await?, cluster.node(0), cluster.node(1), cluster.node(2)];
    let first = handles[1].lock("job", "first", HOUR).await?;
    let take_turn = |db: Netabase<Jobs>| async move {
        let guard = db.lock("job", "waiter", HOUR).await?;
        let number = guard.token().number();
        guard.release().await.map(|()| number)
    };
    let mut waiters = Vec::new();
    for (records, db) in (2..10).zip(handles.iter().cycle()) {
        waiters.push(spawn(take_turn(db.clone())));
        wait_for_records(db, records).await;
    }
    let records = handles[1].linearizable().query(Lock::all()).await?;
    assert_eq!(records.iter().filter(|lock| lock.is_waiter()).count(), 8);
    first.release().await?;
    // The former holder does not overtake the others.
    waiters.push(spawn(take_turn(handles[1].clone())));
    let mut numbers = Vec::new();
    for waiter in waiters {
        numbers.push(timeout(DEADLINE, waiter).await.expect("it gets the lock").expect("no task panics")?);
    }
    assert!(numbers.is_sorted(), "{numbers:?}");
    wait_for_records(&handles[1], 0).await;
    cluster.shutdown().await
}

/// Regression test: `lock` returned `NoQuorum`, which ended the election loops of all instances.
async fn lock_waits_through_an_outage() -> Result<()> {
    let tuning = Tuning::default().request_timeout(Duration::from_secs(1));
    let mut cluster = Cluster::<Jobs>::start(3).tuning(tuning).await?;
    let leader = cluster.leader().await?;
    let db = cluster.node(leader);
    cluster.partition([&[leader], &[(leader + 1) % 3, (leader + 2) % 3]]);
    let outage = async {
        // The outage lasts longer than the timeout of the caller's first write.
        for id in 0..2 {
            assert!(db.put_record(Note::of(id)).await.is_err());
        }
        cluster.heal();
    };
    let (guard, ()) = tokio::join!(timeout(DEADLINE, db.lock("job", "waiter", HOUR)), outage);
    drop(guard.expect("no earlier attempt keeps the lock")?);
    wait_for_records(&db, 0).await;
    cluster.shutdown().await
}
