//! Calls that are dropped before they return leave nothing behind, and happen at most once.
//!
//! The member once kept the request of a dropped watch for 10 s, and the lease of a dropped transaction for 5 s. After 512
//! such watches or 64 such transactions, the client stalled.

mod files;

use std::future::{pending, poll_fn};
use std::pin::pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::task::Poll;
use std::time::Duration;

use netabase::coordination::{Lock, Sequence};
use netabase::testing::Cluster;
use netabase::testing::linearize::{self, Call, Op, Outcome, Registers};
use netabase::{Error, JsonQuery, Netabase, NetabaseSchema, Record as _, Result, Tx};
use netabase_tests::{Draft, HandleKind, Note, Random, test_in_simulation, wait_until};
use serde::{Deserialize, Serialize};
use serde_json::json;

test_in_simulation!(node and client: dropped_calls_leave_nothing_behind, a_dropped_transaction_ends_the_clones_of_its_tx);

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
struct Cell {
    #[netabase(key)]
    id: u64,
    value: u64,
}

#[derive(NetabaseSchema)]
enum App {
    Note(Note),
    Cell(Cell),
    Draft(Draft),
    Lock(Lock),
    Sequence(Sequence),
}

/// More than one page.
const NOTES: u64 = 300;
const HOUR: Duration = Duration::from_secs(3_600);
const READ_KINDS: u64 = 22;
const WRITE_KINDS: u64 = 9;
/// More than the 64 leases of a client.
const DROPS_PER_KIND: u64 = 70;

/// The calls whose effects the history does not follow.
async fn call(db: &Netabase<App>, kind: u64, number: u64) -> Result<()> {
    let name = format!("job {number}");
    match kind {
        0 => db.get_record::<Note>(1).await.map(drop),
        1 => db.get_records::<Note>([1, 2]).await.map(drop),
        2 => db.query(Note::all()).await.map(drop),
        3 => db.count(Note::all()).await.map(drop),
        4 => db.page(Note::all().limit(5), None).await.map(drop),
        5 => db.wait_for_index(Note::by_writer("")).await,
        6 => db.linearizable().query(Note::range(..5)).await.map(drop),
        7 => db.caught_up().await,
        8 => db.stream(Note::all()).next().await.transpose().map(drop),
        9 => db.watch(Note::range(NOTES..)).await?.next().await.transpose().map(drop),
        10 => {
            let mut changes = db.watch(Note::range(..2)).with_current().await?;
            while changes.next_current().await?.is_some() {}
            changes.next().await.transpose().map(drop)
        }
        11 => db.json()?.query("note", &JsonQuery::all().limit(5)).await.map(drop),
        12 => db.json()?.watch_from_now("note", &JsonQuery::all()).await?.next().await.transpose().map(drop),
        13 => db.status().await.map(drop),
        14 if number.is_multiple_of(10) => db.state_hash().await.map(drop),
        14 => db.events().next().await.map(drop).ok_or(Error::ShutDown),
        15 => db.put_record(Draft { id: 1 }).await.map(drop),
        16 => db.next_ids("ids", 1).await.map(drop),
        17 => db.try_lock(&name, "cancelled", HOUR).await.map(drop),
        18 => db.lock("held", "cancelled", HOUR).await.map(drop),
        19 => db.lock(&name, "cancelled", HOUR).await?.release().await,
        20 => db.lock(&name, "cancelled", HOUR).await?.hold_while(pending()).await,
        _ => {
            let never_returns = db.transaction(async |tx| {
                tx.get_record::<Note>(1).await?;
                pending::<Result<()>>().await
            });
            never_returns.await.map(drop)
        }
    }
}

/// Writes a cell. Before it sends anything, it sets `op` to the effect that the write has if it happens.
async fn write(db: &Netabase<App>, kind: u64, cell: Cell, op: &Arc<Mutex<Option<Op>>>) -> Result<Outcome> {
    let (Cell { id, value }, op) = (cell.clone(), Arc::clone(op));
    let set = move |new| *op.lock().unwrap_or_else(PoisonError::into_inner) = Some(new);
    let replacing = move |old| Op::Transact { reads: vec![(id, old)], writes: vec![(id, Some(value))] };
    let once = db.request_id(u128::from(value).to_be_bytes());
    match kind {
        0..4 => set(Op::Put(id, value)),
        4 => set(Op::Insert(id, value)),
        5 => set(Op::Remove(id)),
        _ => {}
    }
    let receipt = match kind {
        0 => db.put_record(cell).await,
        1 => db.put_records([cell]).await,
        2 => once.put_record(cell).await,
        3 => db.json()?.put_record("cell", &json!({"id": id, "value": value})).await,
        4 => db.insert_record(cell).await,
        5 => db.remove_record::<Cell>(id).await,
        6 | 7 => {
            let change = move |cell: &mut Cell| set(replacing(Some(std::mem::replace(&mut cell.value, value))));
            if kind == 6 {
                db.update_record::<Cell>(id, change).await?;
            } else {
                once.fingerprint(id.to_be_bytes()).update_record::<Cell>(id, change).await?;
            }
            return Ok(Outcome::Committed);
        }
        _ => {
            let run = async |tx: Tx<App>| {
                set(replacing(tx.get_record::<Cell>(id).await?.map(|cell| cell.value)));
                tx.put_record(cell.clone())
            };
            return db.transaction(run).await.map(|_| Outcome::Committed);
        }
    };
    match receipt {
        Err(Error::AlreadyExists { .. }) => Ok(Outcome::Refused),
        receipt => Ok(Outcome::Existed(receipt?.existed())),
    }
}

/// Polls the call this many times, and drops it. If the call waits for longer than `patience`, it is dropped earlier.
async fn drop_after<T>(mut polls: u64, patience: Duration, call: impl Future<Output = Result<T>>) -> Result<Option<T>> {
    let mut call = pin!(call);
    let polled = poll_fn(|cx| {
        polls -= 1;
        match call.as_mut().poll(cx) {
            Poll::Pending if polls == 0 => Poll::Ready(Ok(None)),
            polled => polled.map_ok(Some),
        }
    });
    tokio::time::timeout(patience, polled).await.unwrap_or(Ok(None))
}

#[derive(Default)]
struct History {
    clock: AtomicU64,
    calls: Mutex<Vec<Call<Registers>>>,
}

impl History {
    fn tick(&self) -> u64 {
        self.clock.fetch_add(1, Ordering::Relaxed)
    }

    fn add(&self, called: u64, op: Op, outcome: Option<Outcome>) {
        let call = Call { client: 0, op, called, returned: outcome.map(|outcome| (self.tick(), outcome)) };
        self.calls.lock().unwrap_or_else(PoisonError::into_inner).push(call);
    }

    /// Writes a new value, and drops the call after these polls.
    async fn write(&self, db: &Netabase<App>, kind: u64, id: u64, polls: u64) -> Result<()> {
        let (called, op) = (self.tick(), Arc::default());
        let outcome = drop_after(polls, HOUR, write(db, kind, Cell { id, value: called }, &op)).await?;
        if let Some(op) = op.lock().unwrap_or_else(PoisonError::into_inner).take() {
            self.add(called, op, outcome);
        }
        Ok(())
    }

    async fn read(&self, db: &Netabase<App>, id: u64) -> Result<()> {
        let called = self.tick();
        let cell = db.linearizable().get_record::<Cell>(id).await?;
        self.add(called, Op::Get(id), Some(Outcome::Value(cell.map(|cell| cell.value))));
        Ok(())
    }
}

async fn assert_nothing_is_left(cluster: &Cluster<App>, db: &Netabase<App>, kind: &str) -> Result<()> {
    // The lock that the test holds.
    wait_until(async || db.linearizable().count(Lock::all()).await.is_ok_and(|locks| locks == 1)).await;
    // A member takes the requests of a client in their order, and may end a cancelled one only after the next.
    db.status().await?;
    db.status().await?;
    assert_eq!(cluster.watches(), 0, "watches after {kind}");
    // This needs a place on a client, and a lease at its member.
    let read = db.transaction(|tx| tx.get_record::<Note>(1)).await;
    assert!(matches!(read, Ok((_, Some(_)))), "after {kind}: {read:?}");
    Ok(())
}

async fn dropped_calls_leave_nothing_behind(handle_kind: HandleKind) -> Result<()> {
    let (_, mut random) = Random::from_environment();
    let cluster = Cluster::<App>::start(1).await?;
    let (db, other) = (handle_kind.of(&cluster).await?, cluster.client().await?);
    db.put_records((0..NOTES).map(Note::of)).await?;
    let _held = other.lock("held", "holder", HOUR).await?;
    for kind in 0..READ_KINDS {
        for number in 0..DROPS_PER_KIND {
            drop_after(1 + random.below(5), Duration::from_millis(3), call(&db, kind, number)).await?;
        }
        assert_nothing_is_left(&cluster, &db, &format!("call {kind}")).await?;
    }

    let history = History::default();
    for kind in 0..WRITE_KINDS {
        for id in (0..DROPS_PER_KIND / 7).map(|id| id + 100 * kind) {
            history.write(&other, 0, id, u64::MAX).await?;
            let polls: Vec<u64> = (0..7).map(|_| 1 + random.below(4)).collect();
            let dropped = async {
                for polls in polls {
                    history.write(&db, kind, id, polls).await?;
                }
                history.read(&db, id).await
            };
            let finished = async {
                history.read(&other, id).await?;
                history.write(&other, 0, id, u64::MAX).await?;
                history.read(&other, id).await
            };
            tokio::try_join!(dropped, finished)?;
            history.read(&other, id).await?;
        }
        assert_nothing_is_left(&cluster, &db, &format!("write {kind}")).await?;
    }
    let calls = history.calls.into_inner().unwrap_or_else(PoisonError::into_inner);
    assert!(calls.iter().any(|call| call.returned.is_none()), "no write was dropped");
    linearize::check(&calls).unwrap_or_else(|violation| panic!("{violation}"));

    let mut watches = Vec::new();
    for _ in 0..256 {
        watches.push(db.watch(Note::range(NOTES..)).await?);
    }
    cluster.shutdown().await
}

/// Regression test: a clone in another task kept the view and the place of the transaction, and its writes returned `Ok`.
async fn a_dropped_transaction_ends_the_clones_of_its_tx(handle_kind: HandleKind) -> Result<()> {
    let cluster = Cluster::<App>::start(1).await?;
    let db = handle_kind.of(&cluster).await?;
    let (sender, mut clones) = tokio::sync::mpsc::channel(1);
    let transaction = db.transaction(async |tx| {
        tx.get_record::<Note>(1).await?;
        let _ = sender.send(tx.clone()).await;
        pending::<Result<()>>().await
    });
    let tx = tokio::select! {
        biased;
        ended = transaction => panic!("it never ends: {ended:?}"),
        tx = clones.recv() => tx.expect("the sender exists"),
    };
    assert!(matches!(tx.put_record(Note::of(1)), Err(Error::InvalidCall { .. })));
    cluster.shutdown().await
}
