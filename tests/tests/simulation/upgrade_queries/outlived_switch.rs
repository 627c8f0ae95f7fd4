//! A client keeps its program after the switch of an agreed type. `model/upgrades` has the plain calls and the races.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures::{StreamExt as _, TryStreamExt as _};
use netabase::prelude::*;
use netabase::testing::{Cluster, Simulation};
use netabase::{Error, Result};
use netabase_tests::{deploy, wait_until};
use serde::{Deserialize, Serialize};
use tokio::time::sleep;

use super::single_node;

mod old {
    use super::*;

    #[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
    pub(super) enum State {
        Open,
    }

    #[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
    pub(super) struct Task {
        #[netabase(key)]
        pub(super) id: u64,
        #[netabase(index)]
        pub(super) title: String,
        pub(super) state: State,
    }

    pub(super) fn task(id: u64, title: &str) -> Task {
        Task { id, title: title.into(), state: State::Open }
    }
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
enum State {
    Open,
    Blocked,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
#[netabase(since(2, "State::Blocked"))]
struct Task {
    #[netabase(key)]
    id: u64,
    #[netabase(index(retired = 2))]
    title: String,
    state: State,
    #[netabase(since = 2, unique)]
    ticket: Option<u64>,
    #[netabase(since = 2)]
    notes: String,
}

fn task(id: u64, title: &str, ticket: u64) -> Task {
    Task { id, title: title.into(), state: State::Open, ticket: Some(ticket), notes: String::new() }
}

/// Returns a node that has switched, and a client with the old program.
async fn switched() -> Result<(Cluster<old::Task>, Netabase<Task>, Netabase<old::Task>)> {
    let mut cluster = single_node::<old::Task>().await?;
    let db = deploy::<Task>(&mut cluster, 0).await?;
    db.finish_upgrade().await?;
    let client = cluster.client_with::<old::Task>().await?;
    Ok((cluster, db, client))
}

#[test]
fn a_new_variant_fails_its_calls_instead_of_hiding_the_record() {
    Simulation::seeds(1).run(async |_| {
        let (cluster, db, client) = switched().await?;
        let blocked = Task { state: State::Blocked, ..task(2, "buy", 2) };
        db.put_records([task(1, "buy", 1), blocked.clone()]).await?;
        wait_until(async || client.count(old::Task::all()).await.is_ok_and(|count| count == 2)).await;

        for refused in [
            client.get_record::<old::Task>(2).await.map(drop),
            client.query(old::Task::all()).await.map(drop),
            client.query(old::Task::by_title("buy")).await.map(drop),
            client.put_record(old::task(2, "sell")).await.map(drop),
        ] {
            assert!(matches!(refused, Err(Error::Codec { .. })), "{refused:?}");
        }
        assert_eq!(db.get_record::<Task>(2).await?, Some(blocked));

        db.put_record(task(2, "sell", 2)).await?;
        assert_eq!(client.query(old::Task::by_title("buy")).await?, [old::task(1, "buy")]);
        cluster.shutdown().await
    });
}

#[test]
fn its_transaction_notices_a_record_that_enters_a_retired_index() {
    Simulation::seeds(1).run(async |_| {
        let (cluster, db, client) = switched().await?;
        let is_first_run = AtomicBool::new(true);
        let insert_unless_present = client.transaction(async |tx| {
            let is_absent = tx.query(old::Task::by_title("buy")).await?.is_empty();
            if is_first_run.swap(false, Ordering::Relaxed) {
                db.put_record(task(1, "buy", 1)).await?;
            }
            if is_absent {
                tx.put_record(old::task(2, "buy"))?;
            }
            Ok(())
        });
        insert_unless_present.await?;
        assert_eq!(db.query(Task::all()).await?, [task(1, "buy", 1)]);
        cluster.shutdown().await
    });
}

/// Regression test: the member refused the whole request as invalid, and the client reported that it reached no majority.
#[test]
fn the_kept_fields_count_for_the_size_of_its_transaction() {
    Simulation::seeds(1).run(async |_| {
        let (cluster, db, client) = switched().await?;
        db.put_records((0..12).map(|id| Task { notes: "x".repeat(100_000), ..task(id, "buy", id) })).await?;

        let put_all = client.transaction(async |tx| (0..12).try_for_each(|id| tx.put_record(old::task(id, "sell"))));
        let refused = put_all.await.map(drop);
        assert!(matches!(refused, Err(Error::TransactionTooLarge { .. })), "{refused:?}");
        assert_eq!(client.count(old::Task::by_title("buy")).await?, 12);
        cluster.shutdown().await
    });
}

/// Regression test: such a put failed with `Error::Conflict` after 64 runs, although its caller had read nothing.
#[test]
fn its_put_outlasts_another_writer() {
    Simulation::seeds(1).run(async |_| {
        let (cluster, db, client) = switched().await?;
        cluster.delay_messages(Duration::from_millis(2)..Duration::from_millis(3));
        cluster.delay_disk(0, Some(Duration::from_millis(2)..Duration::from_millis(3)));
        let writes = futures::stream::iter(1..=4_000).map(|ticket| db.put_record(task(1, "buy", ticket))).buffered(1);
        let put = async {
            sleep(Duration::from_millis(100)).await;
            client.put_record(old::task(1, "sell")).await
        };
        tokio::try_join!(writes.try_for_each(async |_| Ok(())), put)?;
        assert_eq!(db.get_record::<Task>(1).await?.and_then(|task| task.ticket), Some(4_000));
        cluster.shutdown().await
    });
}
