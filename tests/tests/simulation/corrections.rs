//! A release with a mistake, or with a failed check, loses and leaks no value.

use std::time::Duration;

use netabase::prelude::*;
use netabase::testing::{Cluster, Device};
use netabase::{ClientRules, Error, JsonQuery, Limits, Result, Tuning};
use netabase_tests::{deploy, impl_from, open_app, record, scoped};
use serde_json::json;

/// Declares one release of the record type `user`.
macro_rules! user {
    ($name:ident($($attributes:tt)*) { $($fields:tt)* }) => {
        record!($name(name = "user", $($attributes)*) { $($fields)* });
    };
}

fn trial() -> Tuning {
    Tuning::default().upgrade_trial(true)
}

netabase_tests::test_in_simulation!(
    an_eventual_type_is_corrected_in_a_trial,
    a_trial_waits_until_each_node_has_the_rename,
    rules_see_a_retired_eventual_field,
    json_keeps_a_retired_field_in_a_trial,
    a_client_drops_no_cents_after_a_failed_check_or_the_finish,
    a_rename_is_corrected_on_each_node_and_on_a_device,
    a_live_query_and_a_device_follow_a_corrected_from,
    the_plan_says_that_a_new_ttl_erases_records,
    a_device_follows_a_from_that_was_wrong_for_its_last_record_only,
);

async fn an_eventual_type_is_corrected_in_a_trial() -> Result<()> {
    user!(Old(consistency = "eventual") { town: u8 });
    user!(Dropped(consistency = "eventual") { #[netabase(retired = 2)] #[serde(skip)] town: u8 });
    user!(Replaced(consistency = "eventual") { #[netabase(retired = 2)] #[serde(skip)] town: u8, #[netabase(since = 2)] city: u8 });
    user!(Renamed(consistency = "eventual") { #[netabase(renamed(2, from = "town"))] city: u8 });

    let mut cluster = Cluster::<Old>::start(1).tuning(trial()).await?;
    cluster.node(0).put_record(Old { id: 1, town: 7 }).await?;
    deploy::<Dropped>(&mut cluster, 0).await?;
    deploy::<Replaced>(&mut cluster, 0).await?;
    let db = deploy::<Renamed>(&mut cluster, 0).await?;
    db.finish_upgrade().await?;
    assert_eq!(db.query(Renamed::all()).await?, [Renamed { id: 1, city: 7 }]);
    cluster.shutdown().await
}

user!(Town() { town: u8 });
user!(NoTown() { #[netabase(retired = 2)] #[serde(skip)] town: u8, #[netabase(since = 2)] city: u8 });
user!(City() { #[netabase(renamed(2, from = "town"))] city: u8 });

async fn a_trial_waits_until_each_node_has_the_rename() -> Result<()> {
    let mut cluster = Cluster::<Town>::start(3).tuning(trial()).await?;
    cluster.node(0).put_record(Town { id: 1, town: 7 }).await?;
    for node in 0..3 {
        deploy::<NoTown>(&mut cluster, node).await?;
    }
    for node in 0..3 {
        let finished = deploy::<City>(&mut cluster, node).await?.finish_upgrade().await;
        assert_eq!(finished.is_ok(), node == 2, "{finished:?}");
    }
    assert_eq!(cluster.node_with::<City>(2).query(City::all()).await?, [City { id: 1, city: 7 }]);
    cluster.shutdown().await
}

async fn json_keeps_a_retired_field_in_a_trial() -> Result<()> {
    let mut cluster = Cluster::<Town>::start(1).tuning(trial()).await?;
    let records = deploy::<NoTown>(&mut cluster, 0).await?.json()?;
    records.put_record("user", &json!({"id": 1, "town": 7, "city": 0})).await?;
    records.update_record("user", &json!(1), &json!({"city": 0})).await?;
    assert_eq!(deploy::<Town>(&mut cluster, 0).await?.query(Town::all()).await?, [Town { id: 1, town: 7 }]);
    cluster.shutdown().await
}

async fn rules_see_a_retired_eventual_field() -> Result<()> {
    user!(Old(consistency = "eventual") { private: bool });
    user!(New(consistency = "eventual") { #[netabase(retired = 2)] #[serde(skip)] private: bool });

    let mut cluster = Cluster::<Old>::start(1).tuning(trial()).await?;
    cluster.node(0).put_records([0, 1].map(|id| Old { id, private: id == 1 })).await?;
    cluster.change_client_rules(
        ClientRules::<New, u64>::new(|_: &str| Some(1))
            .allow_reads_by_key::<New>(|_, key| key.0 != 1)
            .allow_writes(|_: &u64, before: Option<&New>, _: Option<&New>| before.is_none_or(|it| !it.private)),
    );
    let records = deploy::<New>(&mut cluster, 0).await?.json()?;
    assert!(records.put_record("user", &json!({"id": 2, "private": true})).await.is_err());
    assert!(records.update_record("user", &json!(0), &json!({"private": true})).await.is_err());

    let client = cluster.user_with::<New>("ada").await?;
    assert_eq!(client.get_record::<New>(1).await?, None);
    assert_eq!(client.json()?.query("user", &JsonQuery::all()).await?.len(), 1);
    assert!(client.put_record(New { id: 1, private: false }).await.is_err());
    assert!(client.remove_record::<New>(1).await.is_err());
    assert_eq!(client.remove_records(New::all()).await?, 1);
    cluster.shutdown().await
}

user!(Euros() { euros: u64, #[netabase(references(Euros, cascade))] parent: Option<u64> });
user!(Cents(version = 2, from = Euros, into = Euros) { #[netabase(unique)] cents: u64, parent: Option<u64> });
impl_from!(Euros => Cents, |Euros { id, euros, parent }| Cents { id, cents: euros * 100, parent });
impl_from!(Cents => Euros, |Cents { id, cents, parent }| Euros { id, euros: cents / 100, parent });

const DUPLICATES: [Euros; 2] = [Euros { id: 1, euros: 3, parent: None }, Euros { id: 2, euros: 3, parent: Some(1) }];

async fn a_client_drops_no_cents_after_a_failed_check_or_the_finish() -> Result<()> {
    let mut cluster = Cluster::<Euros>::start(1).tuning(trial()).await?;
    for record in DUPLICATES {
        cluster.node(0).put_record(record).await?;
    }
    let db = deploy::<Cents>(&mut cluster, 0).await?;
    assert!(db.check_upgrade().await.is_err());

    let client = cluster.client_with::<Cents>().await?;
    let exact = Cents { id: 2, cents: 499, parent: None };
    assert!(matches!(client.put_record(exact.clone()).await, Err(Error::ConversionStuck { .. })));
    client.json()?.update_record("user", &json!(2), &json!({"cents": 400})).await?;

    db.finish_upgrade().await?;
    client.put_record(exact.clone()).await?;
    assert_eq!(db.get_record::<Cents>(2).await?, Some(exact));
    cluster.shutdown().await
}

async fn a_rename_is_corrected_on_each_node_and_on_a_device() -> Result<()> {
    scoped!(Old() { town: u8 });
    scoped!(Replaced() { #[netabase(retired = 2)] #[serde(skip)] town: u8, #[netabase(since = 2)] city: u8 });
    scoped!(Renamed() { #[netabase(renamed(2, from = "town"))] city: u8 });

    let mut cluster = Cluster::<Old>::start(3).tuning(trial()).await?;
    cluster.node(0).put_record(Old { id: 1, town: 7 }).await?;
    for node in 0..3 {
        deploy::<Replaced>(&mut cluster, node).await?;
    }
    let device = Device::default();
    let app = cluster.start_device_with::<Replaced>(&device, "ada").await?;
    app.subscribe(1_u64).await?;
    netabase_tests::wait_until(async || app.count(Replaced::all()).await.is_ok_and(|count| count == 1)).await;
    app.shutdown().await?;

    for node in 0..3 {
        let finished = deploy::<Renamed>(&mut cluster, node).await?.finish_upgrade().await;
        assert_eq!(finished.is_ok(), node == 2, "{finished:?}");
    }
    let app = cluster.start_device_with::<Renamed>(&device, "ada").await?;
    assert_eq!(app.query(Renamed::all()).await?, [Renamed { id: 1, city: 7 }]);
    app.shutdown().await?;
    cluster.shutdown().await
}

async fn a_live_query_and_a_device_follow_a_corrected_from() -> Result<()> {
    scoped!(Old() { euros: u64 });
    scoped!(Wrong(version = 2, from = Old) { cents: u64 });
    scoped!(Right(version = 2, from = Old) { cents: u64 });
    impl_from!(Old => Wrong, |Old { id, euros }| Wrong { id, cents: euros * 10 });
    impl_from!(Old => Right, |Old { id, euros }| Right { id, cents: euros * 100 });

    let mut cluster = Cluster::<Old>::start(1).tuning(trial()).await?;
    cluster.node(0).put_record(Old { id: 1, euros: 7 }).await?;
    deploy::<Wrong>(&mut cluster, 0).await?;
    let client = cluster.client_with::<Right>().await?;
    let mut live = client.live(Right::all()).await?;
    assert_eq!(live.next().await.expect("the client runs")?, [Right { id: 1, cents: 70 }]);
    let device = Device::default();
    open_app::<Wrong>(&cluster, &device).await?.shutdown().await?;

    deploy::<Right>(&mut cluster, 0).await?;
    let next = tokio::time::timeout(Duration::from_secs(60), live.next()).await;
    assert_eq!(next.expect("the query runs again").expect("the client runs")?, [Right { id: 1, cents: 700 }]);
    cluster.node_with::<Right>(0).finish_upgrade().await?;
    let app = cluster.start_device_with::<Wrong>(&device, "ada").await?;
    app.synced().await?;
    app.shutdown().await?;
    let app = cluster.start_device_with::<Right>(&device, "ada").await?;
    assert_eq!(app.query(Right::all()).await?, [Right { id: 1, cents: 700 }]);
    app.shutdown().await?;
    cluster.shutdown().await
}

async fn the_plan_says_that_a_new_ttl_erases_records() -> Result<()> {
    user!(Old() { until: u64 });
    user!(New(version = 2, from = Old, ttl = "until") { until: u64 });
    impl_from!(Old => New, |Old { id, until }| New { id, until });

    let mut cluster = Cluster::<Old>::start(1).tuning(trial()).await?;
    let plan = deploy::<New>(&mut cluster, 0).await?.upgrade_plan().await?;
    assert_eq!(plan[0].erased, ["each record whose time under the new `ttl` has passed"]);
    cluster.shutdown().await
}

#[tokio::test]
async fn an_old_device_gets_a_write_back_that_leaves_no_room_for_a_new_field() -> Result<()> {
    scoped!(Old() { text: String });
    scoped!(New() { text: String, #[netabase(since = 2)] photo: String });

    let directory = tempfile::tempdir().unwrap();
    let start = Netabase::<New>::start().data_dir(directory.path().join("node")).listen("/ip4/127.0.0.1/tcp/0");
    let db = start.limits(Limits::default().record_bytes_max(16 << 20)).await?;
    let stored = New { id: 1, text: String::new(), photo: "p".repeat(16_500_000) };
    db.put_record(stored.clone()).await?;
    let invite = db.shared_invite(netabase::Role::Client, Duration::from_secs(600)).await?;
    let old = Netabase::<Old>::connect(invite).data_dir(directory.path().join("phone")).scoped().await?;
    old.subscribe(1_u64).await?;
    old.synced().await?;

    let written = Old { id: 1, text: "t".repeat(600_000) };
    old.put_record(written.clone()).await?;
    netabase_tests::wait_until(async || old.refused_writes::<Old>().await.is_ok_and(|it| !it.is_empty())).await;
    assert!(old.refused_writes::<Old>().await?[0].record == Some(written));
    assert!(db.get_record::<New>(1).await? == Some(stored));
    old.shutdown().await?;
    db.shutdown().await
}

async fn a_device_follows_a_from_that_was_wrong_for_its_last_record_only() -> Result<()> {
    const LAST: u64 = 1_500;
    scoped!(Old() { #[netabase(key)] line: u64 });
    scoped!(Wrong(version = 2, from = Old) { #[netabase(key)] line: u64, rank: u64 });
    scoped!(Right(version = 2, from = Old) { #[netabase(key)] line: u64, rank: u64 });
    impl_from!(Old => Wrong, |Old { id, line }| Wrong { id, line, rank: line % LAST });
    impl_from!(Old => Right, |Old { id, line }| Right { id, line, rank: line });

    let mut cluster = Cluster::<Old>::start(1).await?;
    cluster.node(0).put_records((0..=LAST).map(|line| Old { id: 1, line })).await?;
    deploy::<Right>(&mut cluster, 0).await?;
    let device = Device::default();
    open_app::<Wrong>(&cluster, &device).await?.shutdown().await?;

    let app = cluster.start_device_with::<Right>(&device, "ada").await?;
    assert_eq!(app.get_record::<Right>((1, LAST)).await?.map(|it| it.rank), Some(LAST));
    app.shutdown().await?;
    cluster.shutdown().await
}
