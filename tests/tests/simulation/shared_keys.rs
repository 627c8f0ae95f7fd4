//! Two users create a record with the same name, at nodes that have not met since.

use std::time::Duration;

use netabase::testing::{Cluster, Simulation};
use netabase::{ClientRules, Error, NetabaseSchema, Record as _, Text};
use netabase_tests::{record, wait_until};
use serde::{Deserialize, Serialize};
use tokio::time::sleep;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
#[netabase(consistency = "eventual")]
struct Page {
    #[netabase(key)]
    owner: String,
    #[netabase(key)]
    name: String,
    #[netabase(merge)]
    body: Text,
}

fn plans(owner: &str, body: &str) -> Page {
    Page { owner: owner.into(), name: "plans".into(), body: body.into() }
}

fn own_writes() -> ClientRules<Page, String> {
    ClientRules::new(|token: &str| Some(token.to_owned()))
        .allow_writes::<Page>(|user, old, new| old.into_iter().chain(new).all(|page| page.owner == *user))
}

#[track_caller]
fn assert_names_remedy(error: Option<Error>) {
    let Some(Error::Configuration { option: "client_rules", reason }) = &error else { panic!("{error:?}") };
    assert!(reason.contains("allow_reads_by_key"), "{reason}");
}

/// With the owner in a plain field, Bob once owned the merged page and read Ada's text. Without merged fields, Ada lost her record.
#[test]
fn a_rule_that_reads_the_fields_of_an_eventual_record_stops_the_start() {
    record!(Plain(consistency = "eventual") { owner: String });

    Simulation::seeds(1).run(async |_| {
        let rules = own_writes().allow_reads(|user, page: &Page| page.owner == *user);
        assert_names_remedy(Cluster::<Page>::start(1).client_rules(rules).await.err());

        let rules = ClientRules::<Plain, String>::new(|token| Some(token.to_owned()))
            .allow_reads_by_key::<Plain>(|_, _| true)
            .allow_reads(|user, plain: &Plain| plain.owner == *user);
        assert_names_remedy(Cluster::<Plain>::start(1).client_rules(rules).await.err());
        Ok::<_, Error>(())
    });
}

#[test]
fn users_stay_apart_at_a_node_that_lacks_the_record() {
    Simulation::seeds(1).run(async |_| {
        let rules = own_writes().allow_reads_by_key::<Page>(|user, key| key.owner == *user);
        let mut cluster = Cluster::<Page>::start(3).client_rules(rules).await?;
        cluster.partition([&[0, 1], &[2]]);
        cluster.node(2).insert_record(plans("ada", "I resign.")).await?;
        sleep(Duration::from_secs(20)).await;
        cluster.crash(2).await;
        cluster.heal();

        let bob = cluster.client_with_token("bob").await?;
        let takeover = bob.insert_record(plans("ada", "Mine.")).await;
        assert!(matches!(takeover, Err(Error::NotAuthorized { .. })), "{takeover:?}");
        bob.insert_record(plans("bob", "Go fishing.")).await?;
        cluster.restart(2).await?;
        for host in 0..3 {
            wait_until(async || matches!(cluster.node(host).count(Page::all()).await, Ok(2))).await;
        }

        let ada = cluster.client_with_token("ada").await?;
        assert_eq!(ada.query(Page::all()).await?, [plans("ada", "I resign.")]);
        assert_eq!(bob.query(Page::all()).await?, [plans("bob", "Go fishing.")]);
        cluster.shutdown().await
    });
}
