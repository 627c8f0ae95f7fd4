//! The answers before and after the end of a trial.

use std::time::{SystemTime, UNIX_EPOCH};

use netabase::prelude::*;
use netabase::testing::{Cluster, Simulation};
use netabase::{JsonQuery, Result, Schema, Tuning};
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::{Converted, Old, event, soon, upgrade};

async fn single_node<S: Schema>() -> Result<Cluster<S>> {
    Cluster::start(1).tuning(Tuning::default().upgrade_trial(true)).await
}

/// Regression: a live query kept its result in seconds. Other reads selected by milliseconds, but returned seconds.
#[test]
fn json_follows_the_switch() {
    Simulation::seeds(1).run(async |_| {
        let mut cluster = single_node::<Old>().await?;
        cluster.node(0).put_record(event(0)).await?;
        let db = upgrade::<_, Converted>(&mut cluster, 0).await?;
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
fn a_new_ttl_holds_when_the_trial_has_finished() {
    #[derive(Clone, Debug, Serialize, Deserialize, NetabaseSchema)]
    #[netabase(name = "event", version = 2, from = Old, ttl = "until")]
    struct Expiring {
        #[netabase(key)]
        id: u64,
        until: SystemTime,
    }
    impl From<Old> for Expiring {
        fn from(Old { id, .. }: Old) -> Self {
            Expiring { id, until: UNIX_EPOCH }
        }
    }

    Simulation::seeds(1).run(async |_| {
        let mut cluster = single_node::<Old>().await?;
        cluster.node(0).put_record(event(0)).await?;
        let db = upgrade::<_, Expiring>(&mut cluster, 0).await?;
        db.check_upgrade().await?;
        assert_eq!(db.count(Expiring::all()).await?, 1, "the old program can return without a loss");
        db.finish_upgrade().await?;
        assert_eq!(db.count(Expiring::all()).await?, 0);
        cluster.shutdown().await
    });
}
