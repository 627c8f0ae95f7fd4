//! Tasks on all nodes transfer money between accounts during random faults. Every transaction must see the same sum
//! of all balances, and at the end the balances must match the transfer records, which are written in the same
//! transactions.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, RwLock};
use std::time::Duration;

use netabase::testing::{Cluster, Simulation, spawn};
use netabase::{Error, Netabase, NetabaseSchema, Record as _, Tuning, Tx};
use netabase_tests::Random;
use serde::{Deserialize, Serialize};

const NODES: usize = 3;
const TASKS: u64 = 16;
const FAULTS: usize = 4;
const ACCOUNTS: u64 = 24;
const INITIAL_BALANCE: i64 = 1_000;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
struct Account {
    #[netabase(key)]
    id: u64,
    balance: i64,
}

/// The record of one transfer, written in the same transaction as the balances.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
struct Transfer {
    #[netabase(key)]
    task: u64,
    #[netabase(key)]
    seq: u64,
    from: u64,
    to: u64,
    amount: i64,
}

#[derive(NetabaseSchema)]
enum Bank {
    Account(Account),
    Transfer(Transfer),
}

/// The state that the tasks share with the test.
struct Shared {
    /// The current handle of each node.
    nodes: RwLock<Vec<Netabase<Bank>>>,
    stop: AtomicBool,
    acknowledged: Mutex<BTreeSet<(u64, u64)>>,
    /// Transfers whose error said that they did not happen.
    refused: Mutex<BTreeSet<(u64, u64)>>,
    sums: AtomicU64,
}

async fn transfer(db: &Netabase<Bank>, planned: &Transfer) -> netabase::Result<()> {
    let moved = db.transaction(async |tx: Tx<Bank>| {
        let account =
            async |id: u64| tx.get_record::<Account>(id).await?.ok_or_else(|| Error::abort(format!("no account {id}")));
        let (mut from, mut to) = (account(planned.from).await?, account(planned.to).await?);
        from.balance -= planned.amount;
        to.balance += planned.amount;
        tx.put_record(from)?;
        tx.put_record(to)?;
        tx.insert_record(planned.clone())
    });
    moved.await.map(|_| ())
}

async fn sum(db: &Netabase<Bank>) -> netabase::Result<i64> {
    let read = async |tx: Tx<Bank>| Ok(tx.query(Account::all()).await?.iter().map(|account| account.balance).sum());
    db.transaction(read).await.map(|(_, sum)| sum)
}

async fn work(shared: Arc<Shared>, task: u64, mut random: Random) {
    let mut seq = 0;
    while !shared.stop.load(Ordering::Relaxed) {
        let node = random.below(NODES as u64) as usize;
        let db = shared.nodes.read().expect("no task panics")[node].clone();
        let result = if random.below(8) == 0 {
            let sum = sum(&db).await;
            if let Ok(sum) = sum {
                assert_eq!(sum, INITIAL_BALANCE * ACCOUNTS as i64, "task {task} read a wrong sum on node {node}");
                shared.sums.fetch_add(1, Ordering::Relaxed);
            }
            sum.map(|_| ())
        } else {
            seq += 1;
            let from = random.below(ACCOUNTS);
            let to = (from + 1 + random.below(ACCOUNTS - 1)) % ACCOUNTS;
            let planned = Transfer { task, seq, from, to, amount: 1 + random.below(50) as i64 };
            let result = transfer(&db, &planned).await;
            match &result {
                Ok(()) => drop(shared.acknowledged.lock().expect("no task panics").insert((task, seq))),
                Err(error) if !error.may_have_happened() => {
                    shared.refused.lock().expect("no task panics").insert((task, seq));
                }
                Err(_) => {}
            }
            result
        };
        match result {
            Ok(()) | Err(Error::Conflict) => tokio::time::sleep(Duration::from_millis(1 + random.below(40))).await,
            // A node is down or there is no quorum. Wait before the next call, like an application would.
            Err(
                Error::NoQuorum
                | Error::Timeout
                | Error::ConnectionLost
                | Error::ShutDown
                | Error::Storage { .. }
                | Error::Overloaded { .. },
            ) => tokio::time::sleep(Duration::from_millis(20)).await,
            Err(other) => panic!("task {task}: {other}"),
        }
    }
}

#[test]
fn every_transaction_reads_the_same_sum() {
    Simulation::seeds(1).run(simulate);
}

async fn simulate(mut random: Random) -> netabase::Result<()> {
    let tuning = Tuning::default().request_timeout(Duration::from_secs(5));
    let mut cluster = Cluster::<Bank>::start(NODES).tuning(tuning).await?;
    cluster.node(0).put_records((0..ACCOUNTS).map(|id| Account { id, balance: INITIAL_BALANCE })).await?;
    cluster.converged().await?;
    let shared = Arc::new(Shared {
        nodes: RwLock::new((0..NODES).map(|node| cluster.node(node)).collect()),
        stop: AtomicBool::new(false),
        acknowledged: Mutex::default(),
        refused: Mutex::default(),
        sums: AtomicU64::new(0),
    });
    let tasks: Vec<_> =
        (0..TASKS).map(|task| spawn(work(Arc::clone(&shared), task, Random::new(random.next_number())))).collect();
    for _ in 0..FAULTS {
        tokio::time::sleep(Duration::from_millis(300 + random.below(900))).await;
        cluster.inject_random_fault(&mut random).await;
        tokio::time::sleep(Duration::from_millis(random.below(400))).await;
        cluster.repair().await?;
        *shared.nodes.write().expect("no task panics") = (0..NODES).map(|node| cluster.node(node)).collect();
    }
    shared.stop.store(true, Ordering::Relaxed);
    for task in tasks {
        task.await.expect("no task panics");
    }
    cluster.leader().await?;
    cluster.converged().await?;

    for node in 0..NODES {
        check(&cluster.node(node), &shared, &format!("node {node}")).await?;
    }
    assert!(shared.sums.load(Ordering::Relaxed) > 0);
    cluster.shutdown().await
}

/// Checks that each acknowledged transfer happened once, that no refused one happened, and that the balances match
/// them.
async fn check(db: &Netabase<Bank>, shared: &Shared, what: &str) -> netabase::Result<()> {
    let transfers = db.query(Transfer::all()).await?;
    let there: BTreeSet<(u64, u64)> = transfers.iter().map(|transfer| (transfer.task, transfer.seq)).collect();
    let acknowledged = shared.acknowledged.lock().expect("no task panics").clone();
    let refused = shared.refused.lock().expect("no task panics").clone();
    let missing: Vec<_> = acknowledged.difference(&there).collect();
    assert!(missing.is_empty(), "{what}: acknowledged but missing: {missing:?}");
    let surplus: Vec<_> = refused.intersection(&there).collect();
    assert!(surplus.is_empty(), "{what}: refused but present: {surplus:?}");
    let mut expected: BTreeMap<u64, i64> = (0..ACCOUNTS).map(|id| (id, INITIAL_BALANCE)).collect();
    for Transfer { from, to, amount, .. } in transfers {
        *expected.entry(from).or_default() -= amount;
        *expected.entry(to).or_default() += amount;
    }
    let balances: BTreeMap<u64, i64> =
        db.query(Account::all()).await?.into_iter().map(|account| (account.id, account.balance)).collect();
    assert_eq!(balances, expected, "{what}");
    assert_eq!(balances.values().sum::<i64>(), INITIAL_BALANCE * ACCOUNTS as i64, "{what}");
    Ok(())
}
