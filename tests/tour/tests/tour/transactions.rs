//! Transactions, calls with a request id, and `update_record` through the handle, including the errors of invalid
//! calls.

use std::panic::AssertUnwindSafe;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures::FutureExt as _;
use netabase::testing::{Cluster, spawn};
use netabase::{Error, Netabase, NetabaseSchema, Query, Record as _, Tx};
use netabase_tests::{HandleKind, test_in_simulation};
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
struct Account {
    #[netabase(key)]
    id: u64,
    #[netabase(unique)]
    email: String,
    #[netabase(index)]
    city: String,
    balance: i64,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
struct Entry {
    #[netabase(key)]
    account: u64,
    #[netabase(key)]
    seq: u32,
    amount: i64,
}

#[derive(NetabaseSchema)]
enum Bank {
    Account(Account),
    Entry(Entry),
}

#[derive(Debug, PartialEq, thiserror::Error)]
#[error("{0} missing")]
struct InsufficientFunds(i64);

fn account(id: u64, balance: i64) -> Account {
    Account {
        id,
        email: format!("{id}@x.org"),
        city: if id.is_multiple_of(2) { "Paris" } else { "Rome" }.into(),
        balance,
    }
}

test_in_simulation!(
    node and client:
    a_transaction_reads_and_commits_its_own_writes,
    an_aborted_transaction_has_no_effect,
    a_read_only_transaction_needs_no_round,
    a_transaction_runs_again_after_a_conflict,
    transactions_on_one_record_take_turns,
    a_refused_write_returns_its_error_in_the_closure,
    invalid_calls_return_errors,
    a_transaction_that_reads_too_long_runs_again,
    a_failed_batch_reports_the_position_and_the_stored_records
);

test_in_simulation!(
    a_request_id_is_applied_once_on_all_nodes_and_after_a_restart,
    a_repeated_purchase_returns_the_first_outcome,
    an_update_at_a_lagging_node_finds_the_record
);

async fn start_one() -> netabase::Result<Cluster<Bank>> {
    Cluster::start(1).await
}

async fn balance(db: &Netabase<Bank>, id: u64) -> i64 {
    db.get_record::<Account>(id).await.expect("a local read works").expect("the account exists").balance
}

async fn transfer(db: &Netabase<Bank>, from: u64, to: u64, amount: i64) -> netabase::Result<()> {
    let done = db.transaction(async |tx: Tx<Bank>| {
        let mut payer = tx.get_record::<Account>(from).await?.ok_or_else(|| Error::abort("no such account"))?;
        if payer.balance < amount {
            return Err(Error::abort(InsufficientFunds(amount - payer.balance)));
        }
        payer.balance -= amount;
        tx.put_record(payer)?;
        let mut payee = tx.get_record::<Account>(to).await?.ok_or_else(|| Error::abort("no such account"))?;
        payee.balance += amount;
        tx.put_record(payee)
    });
    done.await.map(|_| ())
}

async fn a_transaction_reads_and_commits_its_own_writes(handle_kind: HandleKind) -> netabase::Result<()> {
    let cluster = start_one().await?;
    let db = handle_kind.of(&cluster).await?;
    db.put_records(vec![account(1, 10), account(2, 0), account(3, 7)]).await?;
    let (receipt, seen) = db
        .transaction(async |tx| {
            tx.put_record(Account { balance: 99, ..account(2, 0) })?;
            tx.remove_record::<Account>(1)?;
            tx.insert_record(account(4, 1))?;
            tx.put_record(Entry { account: 4, seq: 1, amount: 1 })?;
            let by_key: Vec<u64> = tx.query(Account::all()).await?.iter().map(|account| account.id).collect();
            let in_paris: Vec<i64> =
                tx.query(Account::by_city("Paris").reverse()).await?.iter().map(|account| account.balance).collect();
            assert_eq!(tx.query(Entry::prefix(4)).await?.len(), 1);
            assert_eq!(tx.query(Account::all().limit(0)).await?, []);
            assert_eq!(tx.get_record::<Account>(1).await?, None);
            Ok((by_key, in_paris))
        })
        .await?;
    assert_eq!(seen, (vec![2, 3, 4], vec![1, 99]));
    // With clients, the cluster also applies rounds for the addresses of its nodes, so the last round can be higher.
    let applied = db.status().await?.applied_round;
    assert!(receipt.round() == Some(applied) || handle_kind == HandleKind::Client && receipt.round() < Some(applied));
    assert_eq!(db.query(Account::all()).await?.len(), 3);
    assert_eq!(balance(&db, 2).await, 99);
    cluster.shutdown().await
}

async fn an_aborted_transaction_has_no_effect(handle_kind: HandleKind) -> netabase::Result<()> {
    let cluster = start_one().await?;
    let db = handle_kind.of(&cluster).await?;
    db.put_records(vec![account(1, 10), account(2, 0)]).await?;
    let before = (db.query(Account::all()).await?, db.state_hash().await?.hash);
    let error = transfer(&db, 1, 2, 25).await.expect_err("the balance is too low");
    assert_eq!(error.aborted::<InsufficientFunds>(), Some(&InsufficientFunds(15)));
    assert!(!error.may_have_happened());
    assert_eq!(
        transfer(&db, 1, 9, 5).await.expect_err("there is no account 9").to_string(),
        "the transaction was aborted: no such account"
    );
    // A panic in the closure reaches the caller and has no other effect.
    let panicking = db.clone();
    let panicked = AssertUnwindSafe(async move {
        panicking
            .transaction(async |tx| {
                tx.put_record(account(5, 5))?;
                if tx.get_record::<Account>(5).await?.is_some() {
                    panic!("a bug of the application");
                }
                Ok(())
            })
            .await
    });
    assert!(panicked.catch_unwind().await.is_err(), "the closure panics");
    assert_eq!(db.query(Account::all()).await?, before.0);
    if handle_kind == HandleKind::Node {
        assert_eq!(db.state_hash().await?.hash, before.1);
    }
    transfer(&db, 1, 2, 5).await?;
    assert_eq!((balance(&db, 1).await, balance(&db, 2).await), (5, 5));
    cluster.shutdown().await
}

async fn a_read_only_transaction_needs_no_round(handle_kind: HandleKind) -> netabase::Result<()> {
    let cluster = start_one().await?;
    let db = handle_kind.of(&cluster).await?;
    db.put_records((1..=4).map(|id| account(id, 10))).await?;
    let round = db.status().await?.applied_round;
    let (receipt, sum) = db
        .transaction(async |tx: Tx<Bank>| {
            Ok(tx.query(Account::all()).await?.iter().map(|account| account.balance).sum::<i64>())
        })
        .await?;
    assert_eq!((sum, receipt.round()), (40, None));
    if handle_kind == HandleKind::Node {
        assert_eq!(db.status().await?.applied_round, round);
    }
    cluster.shutdown().await
}

/// During the first run of each closure, another writer adds a record to what the closure has read.
async fn a_transaction_runs_again_after_a_conflict(handle_kind: HandleKind) -> netabase::Result<()> {
    let cluster = start_one().await?;
    let db = handle_kind.of(&cluster).await?;
    db.put_records((1..=4).map(|id| account(id, 10))).await?;
    let queries: [fn() -> Query<Account>; 4] =
        [Account::all, || Account::range(3..), || Account::by_city("Rome"), || Account::by_city(..).reverse().limit(3)];
    for (n, query) in (10..).zip(queries) {
        let runs = AtomicU32::new(0);
        // Odd accounts are in Rome. This one is the last in key order and in the order of the cities.
        let new = account(2 * n + 1, 1);
        let (_, ids) = db
            .transaction(async |tx: Tx<Bank>| {
                let ids: Vec<u64> = tx.query(query()).await?.iter().map(|account| account.id).collect();
                if runs.fetch_add(1, Ordering::Relaxed) == 0 {
                    db.put_record(new.clone()).await?;
                }
                tx.put_record(Entry { account: n, seq: 1, amount: ids.len() as i64 })?;
                Ok(ids)
            })
            .await?;
        assert_eq!(runs.into_inner(), 2, "query {n}: a phantom record was not detected");
        assert!(ids.contains(&new.id), "query {n}: {ids:?}");
    }
    // Records after the limit were not read, so a change there is no conflict.
    let runs = AtomicU32::new(0);
    db.transaction(async |tx: Tx<Bank>| {
        assert_eq!(tx.query(Account::all().limit(2)).await?.len(), 2);
        if runs.fetch_add(1, Ordering::Relaxed) == 0 {
            db.put_record(account(100, 1)).await?;
        }
        tx.put_record(Entry { account: 0, seq: 2, amount: 0 })
    })
    .await?;
    assert_eq!(runs.into_inner(), 1);
    cluster.shutdown().await
}

async fn a_refused_write_returns_its_error_in_the_closure(handle_kind: HandleKind) -> netabase::Result<()> {
    let cluster = start_one().await?;
    let db = handle_kind.of(&cluster).await?;
    db.put_record(account(1, 10)).await?;
    let exists = db.transaction(async |tx: Tx<Bank>| Ok(tx.insert_record(account(1, 0)))).await?.1;
    assert!(matches!(exists, Err(Error::AlreadyExists { .. })), "{exists:?}");
    let taken = Account { email: "1@x.org".into(), ..account(2, 0) };
    let told = Mutex::new(Vec::new());
    db.transaction(async |tx: Tx<Bank>| {
        let refused = tx.put_record(taken.clone());
        let runs = {
            let mut told = told.lock().expect("no test panics here");
            told.push(matches!(refused, Err(Error::UniqueViolation { .. })));
            told.len()
        };
        if runs == 1 {
            // The owner of the address is removed, so the refusal no longer applies and the closure must run again.
            db.remove_record::<Account>(1).await?;
        }
        if refused.is_err() {
            tx.put_record(account(2, 0))?;
        }
        Ok(())
    })
    .await?;
    // A client's write reaches the member after the closure has removed the owner, so it is not refused.
    let expected = if handle_kind == HandleKind::Node { &[true, false][..] } else { &[false] };
    assert_eq!(told.into_inner().expect("no test panics here"), expected);
    assert_eq!(db.query(Account::by_email("1@x.org")).await?, [taken]);
    cluster.shutdown().await
}

async fn invalid_calls_return_errors(handle_kind: HandleKind) -> netabase::Result<()> {
    let cluster = start_one().await?;
    let db = handle_kind.of(&cluster).await?;
    db.put_record(account(1, 10)).await?;
    // The last write of a key wins.
    db.transaction(async |tx| {
        tx.put_record(account(7, 1))?;
        tx.put_record(account(7, 2))
    })
    .await?;
    assert_eq!(balance(&db, 7).await, 2);

    // `tx` is used after its closure has ended.
    let kept: Mutex<Option<Tx<Bank>>> = Mutex::new(None);
    db.transaction(async |tx: Tx<Bank>| {
        *kept.lock().expect("no test panics here") = Some(tx.clone());
        Ok(())
    })
    .await?;
    let kept = kept.into_inner().expect("no test panics here").expect("the closure ran");
    assert!(matches!(kept.put_record(account(8, 1)), Err(Error::InvalidCall { call: "transaction", .. })));
    assert!(matches!(kept.get_record::<Account>(1).await, Err(Error::InvalidCall { .. })));

    let large = db
        .transaction(async |tx: Tx<Bank>| {
            for id in 0..40 {
                tx.put_record(Account { city: "x".repeat(50_000), ..account(100 + id, 0) })?;
            }
            Ok(())
        })
        .await
        .expect_err("the transaction has 2 MB");
    assert!(matches!(large, Error::TransactionTooLarge { .. }), "{large}");
    assert!(db.get_record::<Account>(100).await?.is_none());

    db.put_records((0..10_100).map(|seq| Entry { account: 1, seq, amount: 1 })).await?;
    let greedy = db.transaction(async |tx: Tx<Bank>| tx.query(Entry::all()).await.map(|_| ())).await;
    assert!(matches!(greedy, Err(Error::TransactionTooLarge { .. })), "{greedy:?}");

    let moved = db.update_record::<Account>(1, |account| account.id = 2).await.expect_err("the update changes the key");
    assert!(matches!(moved, Error::InvalidCall { call: "update_record", .. }), "{moved}");
    assert!(db.update_record::<Account>(77, |account| account.balance = 1).await?.is_none());

    // Another writer changes the record in every run, so the transaction gives up.
    let stubborn = db.transaction(async |tx: Tx<Bank>| {
        let read = tx.get_record::<Account>(1).await?.expect("the account exists");
        db.put_record(read.clone()).await?;
        tx.put_record(read)
    });
    assert!(matches!(stubborn.await, Err(Error::Conflict)));
    cluster.shutdown().await
}

/// A transaction can read for five seconds. If it reads later, it must run again.
async fn a_transaction_that_reads_too_long_runs_again(handle_kind: HandleKind) -> netabase::Result<()> {
    let cluster = start_one().await?;
    let db = handle_kind.of(&cluster).await?;
    db.put_record(account(1, 10)).await?;
    let runs = AtomicU32::new(0);
    db.transaction(async |tx: Tx<Bank>| {
        let read = tx.get_record::<Account>(1).await?.expect("the account exists");
        if runs.fetch_add(1, Ordering::Relaxed) == 0 {
            // Exceeds the five seconds on purpose.
            tokio::time::sleep(Duration::from_millis(5_200)).await;
            assert!(tx.get_record::<Account>(1).await.is_err());
            // The transaction runs again, no matter what the closure returns.
            return Err(Error::abort("an error that is not returned"));
        }
        tx.put_record(Account { balance: read.balance + 1, ..read })
    })
    .await?;
    assert_eq!((runs.into_inner(), balance(&db, 1).await), (2, 11));
    cluster.shutdown().await
}

#[tokio::test(flavor = "multi_thread")]
async fn updates_on_all_nodes_are_all_applied() -> netabase::Result<()> {
    let cluster = Cluster::<Bank>::start(3).await?;
    cluster.node(0).put_record(account(1, 0)).await?;
    cluster.converged().await?;
    let updates = (0..60).map(|n| {
        let db = cluster.node(n % 3);
        tokio::spawn(async move { db.update_record::<Account>(1, |account| account.balance += 1).await })
    });
    for update in updates.collect::<Vec<_>>() {
        assert!(update.await.expect("no task panics")?.is_some());
    }
    cluster.converged().await?;
    assert_eq!(balance(&cluster.node(2), 1).await, 60);
    cluster.shutdown().await
}

/// Regression test: all but one lost in each round, and slept. With enough of them, some lost 64 times and failed.
async fn transactions_on_one_record_take_turns(handle_kind: HandleKind) -> netabase::Result<()> {
    let cluster = start_one().await?;
    let db = handle_kind.of(&cluster).await?;
    db.put_records((0..=100).map(|id| account(id, 1))).await?;

    // The last one waits for several seconds.
    let runs = &AtomicU32::new(0);
    let pay = |payer: u64| {
        db.transaction(move |tx| async move {
            runs.fetch_add(1, Ordering::Relaxed);
            tokio::time::sleep(Duration::from_millis(50)).await;
            tx.update_record::<Account>(payer, |account| account.balance -= 1).await?;
            tx.update_record::<Account>(0, |account| account.balance += 1).await
        })
    };
    futures::future::try_join_all((1..=100).map(pay)).await?;
    assert_eq!(balance(&db, 0).await, 101);
    assert!(runs.load(Ordering::Relaxed) <= 200, "{runs:?} runs");
    cluster.shutdown().await
}

/// 1,000 parallel writes on all nodes compete for 100 e-mail addresses.
#[tokio::test(flavor = "multi_thread")]
async fn a_unique_value_belongs_to_one_record() -> netabase::Result<()> {
    let cluster = Cluster::<Bank>::start(3).await?;
    let claims = (0..1_000_u64).map(|n| {
        let db = cluster.node((n % 3) as usize);
        let claim = Account { email: format!("{}@y.org", n % 100), ..account(n, 0) };
        tokio::spawn(async move {
            match n % 4 {
                0 => db.put_record(claim).await.map(|_| ()),
                1 => db.insert_record(claim).await.map(|_| ()),
                2 => db
                    .request_id([n.to_be_bytes(), [0; 8]].concat().try_into().expect("16 bytes"))
                    .put_record(claim)
                    .await
                    .map(|_| ()),
                _ => db.transaction(async |tx: Tx<Bank>| tx.insert_record(claim.clone())).await.map(|_| ()),
            }
        })
    });
    let mut succeeded = 0;
    for claim in claims.collect::<Vec<_>>() {
        match claim.await.expect("no task panics") {
            Ok(()) => succeeded += 1,
            Err(Error::UniqueViolation { record, index }) => {
                assert_eq!((record.as_str(), index.as_str()), ("account", "email"));
            }
            Err(other) => panic!("{other}"),
        }
    }
    assert_eq!(succeeded, 100);
    cluster.converged().await?;
    for node in 0..3 {
        let db = cluster.node(node);
        assert_eq!(db.count(Account::all()).await?, 100);
        for n in 0..100 {
            assert_eq!(db.query(Account::by_email(format!("{n}@y.org"))).await?.len(), 1);
        }
    }
    cluster.shutdown().await
}

async fn a_failed_batch_reports_the_position_and_the_stored_records(handle_kind: HandleKind) -> netabase::Result<()> {
    let cluster = start_one().await?;
    let db = handle_kind.of(&cluster).await?;
    db.put_record(account(1_000_000, 0)).await?;
    let batch = (0..5_000).map(|id| match id {
        700 | 900 => Account { email: "1000000@x.org".into(), ..account(id, 0) },
        _ => account(id, 0),
    });
    match db.put_records(batch).await {
        Err(Error::Batch { applied, index: 700, unknown: 0, source }) => {
            assert!(matches!(*source, Error::UniqueViolation { .. }), "{source}");
            assert_eq!(db.count(Account::all()).await?, applied + 1);
            assert!((700..5_000).contains(&applied), "{applied}");
        }
        other => panic!("{other:?}"),
    }
    cluster.shutdown().await
}

async fn a_request_id_is_applied_once_on_all_nodes_and_after_a_restart() -> netabase::Result<()> {
    let mut cluster = Cluster::<Bank>::start(3).await?;
    cluster.node(0).put_record(account(1, 0)).await?;
    cluster.converged().await?;
    let id = *b"the first deposit";
    let id: [u8; 16] = id[..16].try_into().expect("16 bytes");
    let deposit = |db: Netabase<Bank>| async move {
        db.request_id(id).fingerprint("5").update_record::<Account>(1, |account| account.balance += 5).await
    };
    let first = deposit(cluster.node(0)).await?.expect("the account exists");
    for node in 0..3 {
        assert_eq!(deposit(cluster.node(node)).await?, Some(first));
    }
    cluster.converged().await?;
    cluster.crash_all(netabase::testing::Unsynced::Lost).await;
    for node in 0..3 {
        cluster.restart(node).await?;
    }
    cluster.leader().await?;
    let again = deposit(cluster.node(1)).await?;
    assert_eq!(again, Some(first));
    assert_eq!(balance(&cluster.node(1), 1).await, 5);

    // A transaction with a known request id returns the first outcome without running its closure.
    let named = [9; 16];
    let once = Arc::new(AtomicU32::new(0));
    let open = |db: Netabase<Bank>, runs: Arc<AtomicU32>| async move {
        db.request_id(named)
            .fingerprint("open")
            .transaction(async |tx: Tx<Bank>| {
                runs.fetch_add(1, Ordering::Relaxed);
                if tx.get_record::<Account>(50).await?.is_none() {
                    tx.insert_record(account(50, 1))?;
                }
                Ok(())
            })
            .await
    };
    let (opened, ()) = open(cluster.node(2), Arc::clone(&once)).await?;
    let (again, ()) = open(cluster.node(2), Arc::clone(&once)).await?;
    assert_eq!(opened, again);
    assert!(opened.round().is_some());
    assert_eq!(once.load(Ordering::Relaxed), 1, "the second call must not run the closure");
    cluster.shutdown().await
}

/// The last item is sold, but the answer is lost. The repeated call must return the purchase, not "sold out".
async fn a_repeated_purchase_returns_the_first_outcome() -> netabase::Result<()> {
    let cluster = Cluster::<Bank>::start(3).await?;
    cluster.node(0).put_record(account(1, 1)).await?;
    let buy = |db: Netabase<Bank>, order: u8| async move {
        db.request_id([order; 16])
            .fingerprint("buy")
            .transaction(async |tx: Tx<Bank>| {
                let mut stock = tx.get_record::<Account>(1).await?.ok_or_else(|| Error::abort("no such product"))?;
                if stock.balance == 0 {
                    return Err(Error::abort("sold out"));
                }
                stock.balance -= 1;
                tx.put_record(stock)?;
                Ok(format!("order {order}"))
            })
            .await
    };
    let client = cluster.client().await?;
    let bought = buy(cluster.node(1), 1).await?;
    assert_eq!(bought.1, "order 1");
    for db in [cluster.node(0), cluster.node(1), cluster.node(2), client.clone()] {
        assert_eq!(buy(db.clone(), 1).await?, bought);
        assert!(buy(db, 2).await.is_err_and(|error| error.to_string().contains("sold out")));
    }
    // Parallel calls with the same request id: only one of them buys the item, and all return its outcome.
    cluster.node(2).update_record::<Account>(1, |stock| stock.balance = 1).await?;
    let dbs = [cluster.node(0), client.clone(), cluster.node(1), client, cluster.node(2)];
    let mut bought = Vec::new();
    for purchase in dbs.map(|db| spawn(buy(db, 3))) {
        bought.push(purchase.await.expect("no task panics")?);
    }
    assert!(bought.iter().all(|(receipt, order)| *receipt == bought[0].0 && order == "order 3"), "{bought:?}");
    assert_eq!(cluster.node(1).linearizable().get_record::<Account>(1).await?.map(|stock| stock.balance), Some(0));

    let large = cluster
        .node(0)
        .request_id([4; 16])
        .fingerprint("large")
        .transaction(async |_: Tx<Bank>| Ok("x".repeat(5_000)))
        .await;
    assert!(matches!(&large, Err(Error::TransactionTooLarge { reason }) if reason.contains("5003 bytes")), "{large:?}");
    let other = cluster.node(0).request_id([3; 16]).fingerprint("buy").transaction(async |_: Tx<Bank>| Ok(7_u64)).await;
    assert!(matches!(&other, Err(Error::Codec { .. })), "{other:?}");
    cluster.shutdown().await
}

/// An update must not skip a record only because this node has not received it yet.
async fn an_update_at_a_lagging_node_finds_the_record() -> netabase::Result<()> {
    let mut cluster = Cluster::<Bank>::start(3).await?;
    let leader = cluster.leader().await?;
    let (behind, other) = ((leader + 1) % 3, (leader + 2) % 3);
    cluster.partition([&[leader, other], &[behind]]);
    cluster.node(leader).put_record(account(1, 10)).await?;
    assert_eq!(cluster.node(behind).get_record::<Account>(1).await?, None);
    cluster.heal();
    let updated = cluster.node(behind).update_record::<Account>(1, |account| account.balance = 20).await?;
    assert!(updated.is_some(), "the record existed before the update");
    let none = cluster.node(behind).update_record::<Account>(2, |account| account.balance = 20).await?;
    assert!(none.is_none());
    cluster.shutdown().await
}
