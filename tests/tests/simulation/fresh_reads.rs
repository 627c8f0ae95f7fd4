//! A plain read is never more than a few seconds old, and a transaction is never older than its call.

use std::cell::{Cell, RefCell};
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use futures::future::{join_all, try_join_all};
use netabase::prelude::*;
use netabase::testing::{Cluster, Random, Simulation, note};
use netabase::{Cause, ClientRules, Error, Result};
use netabase_tests::boards::{Banner, Boards};
use netabase_tests::test_in_simulation;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep, timeout};

/// What the manual states for fast links.
const AGE_MAX: Duration = Duration::from_secs(5);
const MINUTE: Duration = Duration::from_secs(60);
const CUT_OFF: usize = 2;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
struct Login {
    #[netabase(key)]
    token: String,
    renewals: u64,
}

fn login(renewals: u64) -> Login {
    Login { token: "stolen".into(), renewals }
}

test_in_simulation!(
    a_node_that_is_cut_off_answers_only_stale_reads,
    a_client_without_a_majority_answers_only_stale_reads,
    a_user_gets_no_stale_read,
    an_ended_login_is_refused_while_a_node_is_cut_off,
    watches_and_live_queries_report_an_outage_and_continue,
    a_client_without_a_node_reports_that_to_a_watch_on_eventual_records,
    a_fresh_node_reads_without_a_message,
    the_only_voter_reads_without_its_learner,
    a_transaction_at_the_only_node_runs_once,
);

async fn cluster_with_login() -> Result<Cluster<Login>> {
    let cluster = Cluster::<Login>::start(3).await?;
    cluster.node(0).put_record(login(0)).await?;
    cluster.converged().await?;
    Ok(cluster)
}

/// Returns the result of each kind of read, as the number of records that it has found.
async fn all_reads(db: &Netabase<Login>) -> Vec<Result<usize>> {
    let json = async { db.json()?.get_record("login", &"stolen".into()).await };
    vec![
        db.get_record::<Login>("stolen").await.map(|found| found.iter().len()),
        db.get_records::<Login>(["stolen"]).await.map(|found| found.iter().flatten().count()),
        db.query(Login::all()).await.map(|found| found.len()),
        db.count(Login::all()).await.map(|count| count as usize),
        db.page(Login::all(), None).await.map(|page| page.records.len()),
        db.load(Login::all(), None).await.map(|page| page.records.len()),
        db.stream(Login::all()).next().await.transpose().map(|found| found.iter().len()),
        json.await.map(|found| found.iter().len()),
    ]
}

async fn check_only_stale_reads_work(db: &Netabase<Login>) {
    for (kind, read) in all_reads(db).await.into_iter().enumerate() {
        assert!(matches!(read, Err(Error::NoQuorum)), "read {kind}: {read:?}");
    }
    assert!(matches!(db.watch(Login::all()).await, Err(Error::NoQuorum)));

    for db in [db, &db.stale()] {
        let read = db.transaction(|tx| async move { tx.get_record::<Login>("stolen").await }).await;
        assert!(matches!(read, Err(Error::NoQuorum)), "{read:?}");
    }
    for (kind, read) in all_reads(&db.stale()).await.into_iter().enumerate() {
        assert!(matches!(read, Ok(1)), "stale read {kind}: {read:?}");
    }
}

async fn a_node_that_is_cut_off_answers_only_stale_reads() -> Result<()> {
    let mut cluster = cluster_with_login().await?;
    cluster.partition([&[0, 1], &[CUT_OFF]]);
    cluster.node(0).remove_record::<Login>("stolen").await?;
    sleep(AGE_MAX).await;
    check_only_stale_reads_work(&cluster.node(CUT_OFF)).await;

    cluster.heal();
    cluster.node(CUT_OFF).caught_up().await?;
    assert_eq!(cluster.node(CUT_OFF).get_record::<Login>("stolen").await?, None);
    Ok(())
}

async fn a_client_without_a_majority_answers_only_stale_reads() -> Result<()> {
    let mut cluster = cluster_with_login().await?;
    let client = cluster.client().await?;
    cluster.converged().await?;
    cluster.crash(0).await;
    cluster.crash(1).await;
    sleep(AGE_MAX).await;
    check_only_stale_reads_work(&client).await;
    Ok(())
}

async fn cluster_with_user() -> Result<Cluster<Login>> {
    let rules = ClientRules::new_with(|token, records| records.get_record::<Login>(token))
        .allow_reads::<Login>(|user, record| user.token == record.token);
    let cluster = Cluster::<Login>::start(3).client_rules(rules).await?;
    cluster.node(0).put_record(login(0)).await?;
    Ok(cluster)
}

async fn a_user_gets_no_stale_read() -> Result<()> {
    let mut cluster = cluster_with_user().await?;
    let user = cluster.client_with_token("stolen").await?.stale();
    cluster.converged().await?;
    assert_eq!(user.count(Login::all()).await?, 1);

    cluster.crash(0).await;
    cluster.crash(1).await;
    sleep(AGE_MAX).await;
    assert!(matches!(user.count(Login::all()).await, Err(Error::NoQuorum)));
    Ok(())
}

/// Regression: the client stayed with the node that was cut off, and got `NoQuorum`.
async fn an_ended_login_is_refused_while_a_node_is_cut_off() -> Result<()> {
    let mut cluster = cluster_with_user().await?;
    let users = try_join_all((0..6).map(|_| cluster.client_with_token("stolen"))).await?;
    cluster.converged().await?;
    // A partition would also cut the clients off.
    for other in [0, 1] {
        cluster.cut(other, CUT_OFF);
        cluster.cut(CUT_OFF, other);
    }
    sleep(MINUTE).await;
    cluster.node(0).remove_record::<Login>("stolen").await?;
    sleep(MINUTE).await;

    for user in users {
        let read = user.count(Login::all()).await;
        let cause = if let Err(Error::NotAuthorized { reason }) = &read { reason.cause() } else { None };
        assert_eq!(cause, Some(&Cause::LoginRefused), "{read:?}");
    }
    Ok(())
}

async fn watches_and_live_queries_report_an_outage_and_continue() -> Result<()> {
    for uses_client in [false, true] {
        let mut cluster = cluster_with_login().await?;
        let db = if uses_client { cluster.client().await? } else { cluster.node(CUT_OFF) };
        let mut changes = db.watch(Login::all()).await?;
        let mut stale_changes = db.stale().watch(Login::all()).await?;
        let mut live = db.live(Login::all()).await?;
        assert_eq!(live.next().await.transpose()?, Some(vec![login(0)]));
        cluster.converged().await?;

        cluster.crash(0).await;
        cluster.crash(1).await;
        assert!(matches!(timeout(MINUTE, changes.next()).await, Ok(Some(Err(Error::NoQuorum)))));
        assert!(matches!(timeout(MINUTE, live.next()).await, Ok(Some(Err(Error::NoQuorum)))));
        assert!(timeout(MINUTE, stale_changes.next()).await.is_err(), "a stale watch only waits");

        cluster.restart_together(&[0, 1]).await?;
        db.caught_up().await?;
        assert_eq!(live.next().await.transpose()?, Some(vec![login(0)]), "the same result ends the outage");
        cluster.node(0).put_record(login(1)).await?;
        for changes in [&mut changes, &mut stale_changes] {
            let change = changes.next().await.transpose()?;
            assert!(matches!(change, Some(Change::Put { record, .. }) if record == login(1)));
        }
    }
    Ok(())
}

/// Regression: such a watch stayed silent.
async fn a_client_without_a_node_reports_that_to_a_watch_on_eventual_records() -> Result<()> {
    let mut cluster = Cluster::<Boards>::start(1).await?;
    let client = cluster.client().await?;
    let mut changes = client.watch(Banner::all()).await?;
    cluster.crash(0).await;
    assert!(matches!(timeout(MINUTE, changes.next()).await, Ok(Some(Err(Error::NoQuorum)))));
    Ok(())
}

async fn a_fresh_node_reads_without_a_message() -> Result<()> {
    let cluster = cluster_with_login().await?;
    cluster.delay_messages(Duration::from_millis(20)..Duration::from_millis(40));
    for _ in 0..30 {
        sleep(Duration::from_secs(2)).await;
        let began = Instant::now();
        for node in 0..3 {
            assert_eq!(cluster.node(node).get_record::<Login>("stolen").await?, Some(login(0)));
        }
        assert!(began.elapsed() < Duration::from_millis(20));
    }
    Ok(())
}

async fn the_only_voter_reads_without_its_learner() -> Result<()> {
    let mut cluster = Cluster::<Login>::start(1).await?;
    cluster.node(0).put_record(login(0)).await?;
    let learner = cluster.join(0, Role::Learner).await?;
    cluster.partition([&[0], &[learner]]);
    sleep(MINUTE).await;

    assert_eq!(cluster.node(0).count(Login::all()).await?, 1);
    assert!(matches!(cluster.node(learner).count(Login::all()).await, Err(Error::NoQuorum)));
    Ok(())
}

async fn a_transaction_at_the_only_node_runs_once() -> Result<()> {
    let cluster = Cluster::<Login>::start(1).await?;
    let node = cluster.node(0);
    for db in [cluster.node(0), cluster.client().await?] {
        let runs = AtomicU32::new(0);
        let read = db.transaction(async |tx| {
            runs.fetch_add(1, Ordering::Relaxed);
            let count = tx.count(Login::all()).await?;
            node.put_record(login(count)).await
        });
        read.await?;
        assert_eq!(runs.into_inner(), 1);
    }
    Ok(())
}

/// When each renewal of the login was acknowledged.
#[derive(Default)]
struct Acknowledged(RefCell<Vec<(Instant, u64)>>);

impl Acknowledged {
    /// Returns the last renewal that was at least this old at that time.
    fn older_than(&self, age: Duration, at: Instant) -> u64 {
        self.0.borrow().iter().rfind(|(time, _)| *time + age < at).map_or(0, |(_, renewals)| *renewals)
    }
}

#[test]
fn no_read_exceeds_its_age_under_partitions_pauses_and_wrong_clocks() {
    Simulation::seeds(4).time_limit(Duration::from_secs(1_800)).run(read_under_faults);
}

/// In these seeds, the late answers of a paused node had raised the bound.
#[test]
fn a_pause_does_not_count_as_a_slow_link() {
    for seed in [264, 278, 458] {
        Simulation::of_seed(seed).time_limit(Duration::from_secs(1_800)).run(read_under_faults);
    }
}

async fn read_under_faults(mut random: Random) -> Result<()> {
    let mut cluster = cluster_with_login().await?;
    let handles = [cluster.node(0), cluster.node(1), cluster.node(2), cluster.client().await?];
    let acknowledged = Acknowledged::default();
    let is_over = Cell::new(false);

    let write = async |db: &Netabase<Login>| {
        while !is_over.get() {
            if let Ok(Some((_, login))) = db.update_record::<Login>("stolen", |login| login.renewals += 1).await {
                acknowledged.0.borrow_mut().push((Instant::now(), login.renewals));
            }
            sleep(Duration::from_millis(700)).await;
        }
    };
    let read = async |db: &Netabase<Login>, in_transaction: bool| {
        let mut answered = 0;
        while !is_over.get() {
            let called = Instant::now();
            let (found, age) = if in_transaction {
                let read = db.transaction(|tx| async move { tx.get_record::<Login>("stolen").await }).await;
                (read.map(|(_, found)| found), Duration::ZERO)
            } else {
                (db.get_record::<Login>("stolen").await, AGE_MAX)
            };
            if let Ok(found) = found {
                let expected = acknowledged.older_than(age, called);
                assert!(found.as_ref().is_some_and(|login| login.renewals >= expected), "{found:?} lacks {expected}");
                answered += 1;
            }
            sleep(Duration::from_millis(300)).await;
        }
        assert!(answered > 0);
    };
    let faults = async {
        for _ in 0..6 {
            let node = random.index(3);
            let duration = Duration::from_secs(1 + random.index(15) as u64);
            let fault = random.index(3);
            note(format_args!("fault {fault} at node {node} for {duration:?}"));
            match fault {
                0 => cluster.partition([&[node], &[(node + 1) % 3, (node + 2) % 3]]),
                1 => cluster.freeze(node, duration),
                _ => cluster.skew_clock_of(node, random.index(1_200) as i64 - 600),
            }
            sleep(duration).await;
            cluster.heal();
            sleep(Duration::from_secs(2)).await;
        }
        is_over.set(true);
    };

    let writers = join_all(handles[..2].iter().map(write));
    let readers = join_all(handles.iter().flat_map(|db| [read(db, false), read(db, true)]));
    futures::join!(writers, readers, faults);
    assert!(acknowledged.older_than(AGE_MAX, Instant::now()) > 0);
    Ok(())
}
