//! A page reads about a page, and a query in a transaction finds rows that fit.

use std::ops::RangeFull;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};

use netabase::SortDirection::{Ascending, Descending};
use netabase::prelude::*;
use netabase::store::Store;
use netabase::testing::Cluster;
use netabase::{Error, Result};
use netabase_tests::test_in_simulation;
use serde::{Deserialize, Serialize};

test_in_simulation!(
    queries_fit_into_the_last_rows_of_a_transaction,
    a_record_that_enters_a_page_is_a_conflict,
    a_page_of_matching_does_not_depend_on_all_targets,
    a_transaction_takes_many_jobs_one_by_one,
);

const JOBS: u64 = 600;
/// The limit of a transaction.
const ROWS_MAX: u64 = 10_000;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
#[netabase(index(name = "by_state_due", fields(state, due)))]
#[netabase(index(name = "by_team_name", fields(team, lowercase(name), hours)))]
struct Job {
    #[netabase(key)]
    id: u64,
    #[netabase(references(Self))]
    parent: Option<u64>,
    #[netabase(index)]
    team: u64,
    #[netabase(filter)]
    state: u8,
    #[netabase(index)]
    day: u64,
    #[netabase(index)]
    due: Option<u64>,
    #[netabase(filter)]
    hours: u64,
    #[netabase(index(lowercase))]
    name: String,
    #[netabase(index(lowercase))]
    note: Option<String>,
}

type Field = fn(RangeFull) -> Query<Job>;

fn job(id: u64) -> Job {
    Job {
        id,
        parent: (id > 0).then_some(if id < JOBS / 2 { id / 2 } else { 200 }),
        team: id % 3,
        // The last state has no successor.
        state: [0, u8::MAX][id as usize % 2],
        day: id / 3,
        due: (!id.is_multiple_of(5)).then_some(id % 47),
        hours: id % 7,
        name: format!("{} {}", ["Job", "job"][id as usize % 2], id % 97),
        note: id.is_multiple_of(4).then(|| format!("Note {}", id % 8)),
    }
}

/// Returns the order in all four directions.
fn orders(query: Query<Job>, first: Field, second: Field) -> impl Iterator<Item = Query<Job>> {
    let forward = [Ascending, Descending].map(|direction| query.clone().order_by(first).then_by(second, direction));
    forward.into_iter().flat_map(|query| [query.clone(), query.reverse()])
}

/// Indexes serve each of these.
fn indexed_orders() -> impl Iterator<Item = Query<Job>> {
    orders(Job::all(), Job::by_day, Job::by_hours)
        .chain(orders(Job::all(), Job::by_team, Job::range))
        .chain(orders(Job::all(), Job::by_team, Job::by_day))
        .chain(orders(Job::all(), Job::by_state, Job::by_due))
        .chain(orders(Job::by_team(1), Job::by_name, Job::by_hours))
}

#[test]
fn pages_of_then_by_add_up_to_the_sorted_result() -> Result<()> {
    let store = Store::<Job>::open("", StoreKind::Memory)?;
    store.put_records((0..150).map(job))?;

    let with_none = orders(Job::all(), Job::by_note, Job::by_due);
    let of_three = orders(Job::all(), Job::by_state, Job::by_due).map(|query| query.then_by(Job::by_name, Descending));
    for query in indexed_orders().chain(with_none).chain(of_three) {
        let mut page = store.page(query.clone().limit(13), None)?;
        let mut jobs = page.records;
        while page.next.is_some() {
            page = store.page(query.clone().limit(13), page.next)?;
            jobs.extend(page.records);
        }
        assert_eq!(jobs, store.query(query.clone())?, "{query:?}");
    }
    Ok(())
}

#[test]
fn indexes_serve_lowercase_orders_and_none() -> Result<()> {
    let store = Store::<Job>::open("", StoreKind::Memory)?;
    store.put_records((0..100).map(job))?;

    assert_eq!(store.explain(Job::all().order_by(Job::by_name).limit(20))?.rows, 20);
    assert_eq!(store.query(Job::all().order_by(Job::by_note).limit(1))?, [job(1)]);
    assert_eq!(store.explain(Job::by_state(0).and(Job::by_due(None)))?.rows, 10);
    assert_eq!(store.count(Job::by_due(None))?, 20);
    assert_eq!(store.count(Job::by_note(None))?, 75);
    Ok(())
}

async fn filled() -> Result<Cluster<Job>> {
    let cluster = Cluster::<Job>::start(1).await?;
    cluster.node(0).put_records((0..JOBS).map(job)).await?;
    Ok(cluster)
}

/// Runs the queries in a transaction that has this many rows left.
async fn check_fit(db: &Netabase<Job>, rows: u64, queries: &[Query<Job>]) -> Result<()> {
    db.transaction(async |tx| {
        for spent in (rows..ROWS_MAX).step_by(JOBS as usize) {
            tx.count(Job::range(..ROWS_MAX - spent)).await?;
        }
        for query in queries {
            assert_eq!(tx.query(query.clone()).await?, db.query(query.clone()).await?, "{query:?}");
        }
        Ok(())
    })
    .await?;
    Ok(())
}

async fn queries_fit_into_the_last_rows_of_a_transaction() -> Result<()> {
    let cluster = filled().await?;
    let db = cluster.node(0);
    let refused = check_fit(&db, 250, &[Job::by_hours(0)]).await;
    assert!(matches!(refused, Err(Error::TransactionTooLarge { .. })), "{refused:?}");

    // A scan is faster for each of these.
    for query in [
        Job::all().and(Job::by_day(..70)),
        Job::by_team(1).order_by(Job::by_hours).limit(3),
        Job::all().order_by(Job::by_team).then_by(Job::by_hours, Ascending).limit(3),
        Job::by_parent(matching(Job::range(..70))),
        Job::by_parent(matching(Job::range(200..=200))).limit(3),
        Job::referred_by(Job::by_parent, Job::range(..100)),
    ] {
        check_fit(&db, 250, std::slice::from_ref(&query)).await.unwrap_or_else(|error| panic!("{query:?}: {error}"));
    }

    // These are fewer rows than a team has.
    let pages = Vec::from_iter(indexed_orders().map(|query| query.limit(3)));
    for two in pages.chunks(2) {
        check_fit(&db, 150, two).await.unwrap_or_else(|error| panic!("{two:?}: {error}"));
    }
    cluster.shutdown().await
}

async fn a_record_that_enters_a_page_is_a_conflict() -> Result<()> {
    let cluster = filled().await?;
    let db = cluster.node(0);
    for query in indexed_orders() {
        let query = query.and(Job::range(JOBS / 2..)).limit(5);
        let expected = db.query(query.clone()).await?;
        db.remove_record::<Job>(expected[4].id).await?;

        let is_first_run = AtomicBool::new(true);
        let page = db.transaction(async |tx| {
            let page = tx.query(query.clone()).await?;
            if is_first_run.swap(false, Ordering::Relaxed) {
                db.put_record(expected[4].clone()).await?;
            }
            tx.put_record(job(0))?;
            Ok(page)
        });
        assert_eq!(page.await?.1, expected, "{query:?}");
    }
    cluster.shutdown().await
}

/// A scan would pass the children of 150 other parents first, and the transaction would have read all these parents.
async fn a_page_of_matching_does_not_depend_on_all_targets() -> Result<()> {
    let cluster = filled().await?;
    let db = cluster.node(0);
    let children = Job::by_parent(matching(Job::range(200..=200))).limit(3);

    for (parent, expected_runs) in [(100, 1), (200, 2)] {
        let runs = AtomicU32::new(0);
        let page = db.transaction(async |tx| {
            let page = tx.query(children.clone()).await?;
            if runs.fetch_add(1, Ordering::Relaxed) == 0 {
                db.put_record(Job { hours: 99, ..job(parent) }).await?;
            }
            tx.put_record(job(0))?;
            Ok(page)
        });
        assert_eq!(page.await?.1, [300, 301, 302].map(job));
        assert_eq!(runs.into_inner(), expected_runs, "after a change of {parent}");
    }
    cluster.shutdown().await
}

/// The ranges of these pages overlap. Together, they would exceed the limit.
async fn a_transaction_takes_many_jobs_one_by_one() -> Result<()> {
    let cluster = Cluster::<Job>::start(1).await?;
    let db = cluster.node(0);
    db.put_records((0..150).map(job)).await?;

    let next = Job::all().order_by(Job::by_day).then_by(Job::by_hours, Ascending).limit(1);
    db.transaction(async |tx| {
        for _ in 0..150 {
            tx.put_record(Job { day: u64::MAX, ..tx.query(next.clone()).await?.remove(0) })?;
        }
        Ok(())
    })
    .await?;
    assert_eq!(db.count(Job::by_day(u64::MAX)).await?, 150);
    cluster.shutdown().await
}
