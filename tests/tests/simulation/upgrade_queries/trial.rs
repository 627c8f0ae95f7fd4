//! The answers before and after the end of a trial.

use netabase::prelude::*;
use netabase::testing::{Cluster, Simulation};
use netabase::{Error, JsonQuery};
use netabase_tests::{deploy, impl_from, record};
use serde_json::json;

use super::{Converted, Old, event, single_node, soon};

/// Regression: a live query kept its result in seconds. Other reads selected by milliseconds, but returned seconds.
#[test]
fn json_follows_the_switch() {
    Simulation::seeds(1).run(async |_| {
        // A single node would convert the record at once.
        let mut cluster = Cluster::<Old>::start(2).tuning(netabase::Tuning::default().upgrade_trial(true)).await?;
        cluster.node(0).put_record(event(0)).await?;
        deploy::<Converted>(&mut cluster, 1).await?;
        let db = deploy::<Converted>(&mut cluster, 0).await?;
        let client = cluster.client_with::<Converted>().await?;
        let query = JsonQuery::index("at").from(1_000);
        let mut both = [db.json()?.live("event", &query).await?, client.json()?.live("event", &query).await?];
        for live in &mut both {
            assert!(live.next().await.expect("it runs")?.is_empty());
        }

        db.finish_upgrade().await?;
        let expected = vec![json!(Converted::from(event(0)))];
        for live in &mut both {
            assert_eq!(soon(live.next()).await.flatten().expect("a new result")?, expected);
        }
        for json in [db.json()?, client.json()?] {
            assert_eq!(json.query("event", &query).await?, expected);
            assert_eq!(json.get_record("event", &json!(0)).await?.as_slice(), expected);
            assert_eq!(json.page("event", &query, None).await?.records[0].record, expected[0]);
            assert_eq!(json.watch("event", &query, None).await?.next_current().await?.as_slice(), expected);
        }
        assert_eq!(db.status().await?.records[0].oldest, Some(1), "the record is not converted yet");
        client.shutdown().await?;
        cluster.shutdown().await
    });
}

#[test]
fn the_check_names_a_record_whose_conversion_changes_its_key() {
    record!(Moved(name = "event", version = 2, from = Old) {});
    impl_from!(Old => Moved, |Old { id, .. }| Moved { id: id + 1 });

    Simulation::seeds(1).run(async |_| {
        let mut cluster = single_node::<Old>().await?;
        cluster.node(0).put_record(event(3)).await?;
        let db = deploy::<Moved>(&mut cluster, 0).await?;
        let results =
            (soon(db.check_upgrade()).await.expect("the check does not pause first"), db.get_record::<Moved>(3).await);
        assert!(matches!(results, (Err(Error::ConversionStuck { .. }), Err(Error::Codec { .. }))), "{results:?}");
        db.remove_record::<Moved>(3).await?;
        db.check_upgrade().await?;
        cluster.shutdown().await
    });
}

#[test]
fn only_the_nodes_with_the_old_program_are_missing() {
    #[derive(NetabaseSchema)]
    enum Both {
        Event(Old),
        Price(Price),
    }
    #[derive(NetabaseSchema)]
    enum Retiring {
        Event(Old),
        #[netabase(retired)]
        Price(Price),
    }

    Simulation::seeds(1).run(async |_| {
        let mut cluster = Cluster::<Both>::start(3).await?;
        let db = deploy::<Retiring>(&mut cluster, 0).await?;
        let error = db.finish_upgrade().await.expect_err("two nodes are old").to_string();
        let missing: usize = db.status().await?.records.iter().map(|it| it.missing.len()).sum();
        assert!(missing == 2 && error.contains("different programs"), "{missing}: {error}");
        cluster.shutdown().await
    });
}

record!(Price(consistency = "eventual") { #[netabase(index)] amount: u64 });
record!(InCents(name = "price", consistency = "eventual", version = 2, from = Price, into = Price) {
    #[netabase(index)] amount: u64,
});
impl_from!(Price => InCents, |Price { id, amount }| {
    InCents { id, amount: amount.checked_mul(100).expect("a bug in the conversion") }
});
impl_from!(InCents => Price, |InCents { id, amount }| Price { id, amount: amount / 100 });

/// Regression: a read returned 300 cents, and a put of that stored 300 euros.
#[test]
fn json_reads_and_writes_an_eventual_record_in_one_version() {
    Simulation::seeds(1).run(async |_| {
        let mut cluster = single_node::<Price>().await?;
        cluster.node(0).put_record(Price { id: 1, amount: 3 }).await?;
        let db = deploy::<InCents>(&mut cluster, 0).await?;
        let client = cluster.client_with::<InCents>().await?;
        for json in [db.json()?, client.json()?] {
            let found = json.first("price", &JsonQuery::index("amount").equals(300)).await?;
            json.put_record("price", &found.expect("it has 300 cents")).await?;
        }
        client.shutdown().await?;

        let old = deploy::<Price>(&mut cluster, 0).await?;
        assert_eq!(old.query(Price::all()).await?, [Price { id: 1, amount: 3 }]);
        cluster.shutdown().await
    });
}

#[test]
fn a_stuck_eventual_record_prevents_the_end_of_a_trial() {
    Simulation::seeds(1).run(async |_| {
        let mut cluster = single_node::<Price>().await?;
        cluster.node(0).put_record(Price { id: 1, amount: u64::MAX }).await?;
        let db = deploy::<InCents>(&mut cluster, 0).await?;
        assert!(matches!(db.check_upgrade().await, Err(Error::ConversionStuck { .. })));
        assert!(matches!(db.finish_upgrade().await, Err(Error::ConversionStuck { .. })));
        assert_eq!(db.status().await?.records[0].active, Some(1));
        db.remove_record::<InCents>(1).await?;
        db.finish_upgrade().await?;
        cluster.shutdown().await
    });
}
