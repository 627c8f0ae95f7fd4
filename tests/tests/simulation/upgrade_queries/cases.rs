//! Single situations during an upgrade.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures::FutureExt;
use netabase::prelude::*;
use netabase::testing::{Cluster, Simulation};
use netabase::{Agreed, Error, JsonQuery, Query, RecordOf, Result, Schema};
use netabase_tests::{deploy, impl_from, record};

use super::{Converted, Old, Renamed, event, single_node, soon};

/// Returns a cluster with this many events, and its only node with the new program.
pub(super) async fn one_upgraded<T: Schema>(events: u64) -> Result<(Cluster<Old>, Netabase<T>)> {
    let mut cluster = Cluster::<Old>::start(3).await?;
    cluster.node(0).put_records((0..events).map(event)).await?;
    cluster.converged().await?;
    let db = deploy(&mut cluster, 0).await?;
    Ok((cluster, db))
}

/// Regression: after a change from seconds to milliseconds, a clean-up job removed all fresh records.
#[test]
fn a_large_removal_uses_the_new_unit() {
    Simulation::seeds(1).run(async |_| {
        let (cluster, db) = one_upgraded::<Converted>(630).await?;
        assert_eq!(db.remove_records(Converted::by_at(..1_000)).await?, 0);
        assert_eq!(db.remove_records(Converted::by_at(..6_000)).await?, 350);
        assert_eq!(db.count(Converted::by_at(..)).await?, 280);
        cluster.shutdown().await
    });
}

#[test]
fn a_new_client_makes_a_large_removal_at_an_old_node() {
    Simulation::seeds(4).run(async |_| {
        let cluster = Cluster::<Old>::start(3).await?;
        cluster.node(0).put_records((0..600).map(|id| Old { at: 1, ..event(id) })).await?;
        let client = cluster.client_with::<Converted>().await?;

        // Each record either leaves the query in time and stays, or is removed first.
        let refresh = async {
            let mut refreshed = 0;
            while refreshed < 200 && cluster.node(0).update_record::<Old>(refreshed, |it| it.at = 9).await?.is_some() {
                refreshed += 1;
            }
            Ok(refreshed)
        };
        let (removed, refreshed) = tokio::try_join!(client.remove_records(Converted::by_at(..6_000)), refresh)?;
        assert_eq!(removed + refreshed, 600);
        assert_eq!(client.linearizable().count(Converted::all()).await?, refreshed);
        client.shutdown().await?;
        cluster.shutdown().await
    });
}

/// Regression: the conversion moved a record into the selection without a change, so a live query never showed it.
#[test]
fn a_live_query_shows_records_that_are_not_converted_yet() {
    Simulation::seeds(1).run(async |_| {
        let (cluster, db) = one_upgraded::<Converted>(1).await?;
        let mut live = db.live(Converted::by_at(1_000..)).await?;
        assert_eq!(live.next().await.expect("the node runs")?, [event(0).into()]);
        let mut watch = db.watch(Converted::by_at(1_000..)).with_current().await?;
        assert!(matches!(soon(watch.next()).await, Some(Some(Ok(_)))));
        cluster.shutdown().await
    });
}

/// Regression: a read that a cancelled `next` had begun timed out unpolled, and failed long after the node was back.
#[test]
fn a_paused_live_query_outlasts_the_restart_of_its_node() {
    Simulation::seeds(2).run(async |_| {
        let mut cluster = Cluster::<Old>::start(1).await?;
        let client = cluster.client_with::<Renamed>().await?;
        let mut live = client.live(Renamed::all()).await?;
        cluster.stop(0).await?;
        assert!(live.next().now_or_never().is_none());

        cluster.change_schema::<Renamed>()?;
        cluster.restart(0).await?;
        tokio::time::sleep(Duration::from_secs(30)).await;
        assert_eq!(live.next().await.expect("it runs")?, []);
        client.shutdown().await?;
        cluster.shutdown().await
    });
}

#[test]
fn json_uses_the_version_in_which_records_are_written() {
    Simulation::seeds(1).run(async |_| {
        let (cluster, db) = one_upgraded::<Renamed>(36).await?;
        assert_eq!(db.json()?.count("event", &JsonQuery::index("at").equals(1)).await?, 4);
        assert_eq!(db.json()?.count("event", &JsonQuery::index("room").equals(1)).await?, 9);
        cluster.shutdown().await
    });
}

/// Returns how often a transaction runs, if an old node stores a record between its query and its commit.
async fn runs_with<R: Schema + RecordOf<R> + Agreed>(query: Query<R>, stored: Old) -> Result<u64> {
    let (cluster, db) = one_upgraded::<R>(9).await?;
    let runs = AtomicU64::new(0);
    let transaction = db.transaction(async |tx| {
        tx.remove_records(query.clone()).await?;
        if runs.fetch_add(1, Ordering::Relaxed) == 0 {
            cluster.node(1).put_record(stored.clone()).await?;
        }
        Ok(())
    });
    transaction.await?;
    assert_eq!(db.count(query).await?, 0);
    cluster.converged().await?;
    cluster.shutdown().await?;
    Ok(runs.into_inner())
}

#[test]
fn a_transaction_conflicts_with_an_old_record_that_enters_its_range() {
    Simulation::seeds(1).run(async |_| {
        let stored = Old { at: 5, room: 1, ..event(100) };
        assert_eq!(runs_with(Converted::by_at(5_000), stored.clone()).await?, 2);
        assert_eq!(runs_with(Converted::by_room(1), stored.clone()).await?, 2);
        assert_eq!(runs_with(Renamed::by_hall(1), stored.clone()).await?, 2);
        // Across a `From`, any write could have other keys. A new name causes no more conflicts than usual.
        assert_eq!(runs_with(Converted::by_room(2), stored.clone()).await?, 2);
        assert_eq!(runs_with(Renamed::by_hall(2), stored).await?, 1);
        Ok::<_, Error>(())
    });
}

record!(Note(name = "note") { #[netabase(index)] folder: Option<u64>, text: String });
record!(Searchable(name = "note") {
    #[netabase(index)] folder: Option<u64>,
    #[netabase(index(words, since = 2))] text: String,
});

/// Regression: each `next` failed at once, so a loop that logs errors took a whole core.
#[test]
fn a_live_query_waits_for_a_new_index() {
    Simulation::seeds(1).run(async |_| {
        let mut cluster = Cluster::<Note>::start(3).await?;
        cluster.node(0).put_record(Note { id: 1, folder: None, text: "milk".into() }).await?;
        let client = cluster.client_with::<Searchable>().await?;
        let mut live = client.live(Searchable::by_text("milk")).await?;
        assert!(soon(live.next()).await.is_none(), "no node has the index");

        for host in 0..3 {
            let db = deploy::<Searchable>(&mut cluster, host).await?;
            assert_eq!(db.count(Searchable::by_text("milk")).await?, 1);
        }
        assert_eq!(live.next().await.expect("it runs")?.len(), 1);
        client.shutdown().await?;
        cluster.shutdown().await
    });
}

/// Regression: a query on another index failed with "too many keys in the index `text`".
#[test]
fn a_text_that_is_too_long_for_a_new_index_breaks_no_other_query() {
    Simulation::seeds(1).run(async |_| {
        let mut cluster = single_node::<Note>().await?;
        let text = (0..5_000).map(|number| format!("w{number} ")).collect();
        cluster.node(0).put_record(Note { id: 1, folder: None, text }).await?;
        assert_eq!(deploy::<Searchable>(&mut cluster, 0).await?.count(Searchable::by_folder(None)).await?, 1);
        cluster.shutdown().await
    });
}

#[test]
fn a_query_converts_only_the_records_that_were_written_since_the_last_one() {
    static CONVERSIONS: AtomicU64 = AtomicU64::new(0);
    record!(Counted(name = "event", version = 2, from = Old) { #[netabase(index)] room: u64 });
    impl_from!(Old => Counted, |Old { id, room, .. }| {
        CONVERSIONS.fetch_add(1, Ordering::Relaxed);
        Counted { id, room }
    });

    Simulation::of_seed(1).run(async |_| {
        let mut cluster = Cluster::<Old>::start(3).await?;
        cluster.node(0).put_records((0..40).map(event)).await?;
        let db = deploy::<Counted>(&mut cluster, 0).await?;
        let client = cluster.client_with::<Counted>().await?;
        for (db, room) in [(&db, 1), (&client, 2)] {
            assert_eq!(db.linearizable().count(Counted::by_room(room)).await?, 10);
            cluster.node(1).put_record(event(40 + room)).await?;
            CONVERSIONS.store(0, Ordering::Relaxed);
            assert_eq!(db.linearizable().count(Counted::by_room(room)).await?, 11);
            assert!(CONVERSIONS.load(Ordering::Relaxed) <= 1);
            if room == 1 {
                // From now on, the client has a member with the old program.
                cluster.stop(0).await?;
            }
        }
        client.shutdown().await?;
        cluster.shutdown().await
    });
}

#[test]
fn only_a_query_that_reaches_an_unconvertible_record_fails() {
    record!(Faulty(name = "event", version = 2, from = Old) { #[netabase(index)] room: u64 });
    impl_from!(Old => Faulty, |Old { id, room, .. }| {
        assert_ne!(id, 1, "a bug in the conversion");
        Faulty { id, room: room + 10 }
    });

    Simulation::seeds(1).run(async |_| {
        let mut cluster = single_node::<Old>().await?;
        cluster.node(0).put_records((0..8).map(event)).await?;
        let db = deploy::<Faulty>(&mut cluster, 0).await?;
        assert_eq!(db.count(Faulty::by_room(12)).await?, 2);
        assert!(matches!(db.remove_records(Faulty::by_room(..10)).await, Err(Error::Codec { .. })));
        for error in [db.get_record::<Faulty>(1).await.err(), db.query(Faulty::all()).await.err()] {
            assert!(matches!(&error, Some(Error::Codec { reason, .. }) if reason.contains("`From`")), "{error:?}");
        }
        db.remove_record::<Faulty>(1).await?;
        assert_eq!(db.count(Faulty::by_room(..)).await?, 7);
        cluster.shutdown().await
    });
}

#[test]
fn a_new_client_queries_eventually_consistent_records_at_an_old_node() {
    record!(Vote(consistency = "eventual") { #[netabase(index)] stars: u64 });
    record!(Capped(name = "vote", consistency = "eventual", version = 2, from = Vote) {
        #[netabase(index)] stars: u64,
    });
    impl_from!(Vote => Capped, |Vote { id, stars }| Capped { id, stars: stars.min(5) });

    Simulation::seeds(1).run(async |_| {
        let cluster = Cluster::<Vote>::start(1).await?;
        cluster.node(0).put_records((1..=5).map(|id| Vote { id, stars: id })).await?;
        let client = cluster.client_with::<Capped>().await?;
        assert_eq!(client.remove_records(Capped::by_stars(..3)).await?, 2);
        cluster.node(0).put_record(Vote { id: 9, stars: 9 }).await?;
        assert_eq!(client.count(Capped::by_stars(5)).await?, 2);
        assert!(matches!(client.remove_records(Capped::by_stars(6..)).await, Err(Error::IndexNotReady { .. })));
        client.shutdown().await?;
        cluster.shutdown().await
    });
}
