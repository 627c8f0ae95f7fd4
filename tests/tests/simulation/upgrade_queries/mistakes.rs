//! The ordinary mistakes around an upgrade: a failed check, a skipped release, and callers that nobody has updated.

use std::time::{Duration, UNIX_EPOCH};

use netabase::prelude::*;
use netabase::store::Store;
use netabase::testing::{Cluster, Device, Simulation};
use netabase::{Error, Migrations, Result};
use netabase_tests::{deploy, impl_from, record, scoped};
use serde_json::json;
use tokio::time::sleep;

use super::single_node;

macro_rules! schema {
    ($name:ident: $($record:ident),*) => {
        #[derive(NetabaseSchema)]
        enum $name { $($record($record)),* }
    };
}

record!(User(name = "user") { #[netabase(filter)] phone: u64 });
record!(Unique(name = "user") { #[netabase(unique(since = 2))] phone: u64 });
record!(Indexed(name = "user") { #[netabase(index(since = 2))] phone: u64 });
record!(Team(name = "team") {});

const LONG: Duration = Duration::from_secs(10);

async fn with_failed_check() -> Result<Cluster<User>> {
    let mut cluster = Cluster::<User>::start(3).await?;
    cluster.node(0).put_records([1, 2].map(|id| User { id, phone: 7 })).await?;
    for node in 0..3 {
        deploy::<Unique>(&mut cluster, node).await?;
    }
    assert!(matches!(cluster.node(0).check_upgrade().await, Err(Error::ConversionStuck { .. })));
    Ok(cluster)
}

#[test]
fn a_corrected_program_switches_only_once_all_nodes_run_it() {
    Simulation::seeds(3).run(async |_| {
        let mut cluster = with_failed_check().await?;
        for node in 0..3 {
            let db = deploy::<Indexed>(&mut cluster, node).await?;
            db.put_record(Indexed { id: 2, phone: 8 }).await?;
            assert_eq!(db.query(Indexed::by_phone(8)).await?, [Indexed { id: 2, phone: 8 }]);
            sleep(LONG).await;
            assert_eq!(db.status().await?.records[0].active, Some(if node == 2 { 2 } else { 1 }));
        }
        cluster.shutdown().await
    });
}

#[test]
fn a_node_that_has_missed_the_switch_cannot_return_with_another_definition() {
    Simulation::seeds(2).run(async |_| {
        let mut cluster = with_failed_check().await?;
        cluster.stop(2).await?;
        cluster.leader().await?;
        cluster.node(0).remove_record::<User>(2).await?;
        cluster.node(0).finish_upgrade().await?;

        cluster.change_schema::<Indexed>()?;
        cluster.restart(2).await?;
        let refused = cluster.node_with::<Indexed>(2).put_record(Indexed { id: 2, phone: 7 }).await;
        assert!(matches!(refused, Err(Error::SchemaMismatch { .. })), "{refused:?}");
        deploy::<Unique>(&mut cluster, 2).await?.put_record(Unique { id: 2, phone: 8 }).await?;
        cluster.shutdown().await
    });
}

#[test]
fn the_plan_names_each_change_and_the_first_violations() {
    record!(Before(name = "user") { phone: u64, #[netabase(index)] town: String, fax: String });
    record!(After(name = "user") {
        #[netabase(unique(since = 2))] phone: u64,
        #[netabase(index, renamed(2, from = "town"))] city: String,
        #[netabase(retired = 2)] #[serde(skip)] fax: String,
        #[netabase(since = 2)] note: String,
    });

    Simulation::seeds(1).run(async |_| {
        let mut cluster = Cluster::<Before>::start(3).await?;
        cluster.node(0).put_records((0..300).map(|id| Before { id, phone: id / 2, ..Before::default() })).await?;
        assert_eq!(cluster.node(0).upgrade_plan().await?, []);

        let change = deploy::<After>(&mut cluster, 0).await?.upgrade_plan().await?.remove(0);
        assert_eq!((change.records, change.violating_records, change.violations.len()), (300, 150, 100));
        assert_eq!(change.added, ["the field `note`", "the unique index `by_phone` of `phone`"]);
        assert_eq!(
            change.converted,
            ["the field `town`, renamed to `city`", "the index `by_town` of `town` to the index `by_city` of `city`"]
        );
        assert_eq!(change.erased, ["the values of the field `fax`"]);
        assert!(change.violations[99].contains("198 and 199"), "{change:?}");
        cluster.shutdown().await
    });
}

#[test]
fn a_violation_holds_back_all_types() {
    record!(Named(name = "team") { #[netabase(since = 2)] name: String });
    schema!(Before: User, Team);
    schema!(After: Unique, Named);

    Simulation::seeds(2).run(async |_| {
        let mut cluster = Cluster::<Before>::start(2).await?;
        cluster.node(0).put_records([1, 2].map(|id| User { id, phone: 7 })).await?;
        deploy::<After>(&mut cluster, 1).await?;
        let db = deploy::<After>(&mut cluster, 0).await?;
        assert!(matches!(db.check_upgrade().await, Err(Error::ConversionStuck { .. })));
        let named = db.put_record(Named { id: 1, name: "red".into() }).await;
        assert!(matches!(named, Err(Error::UpgradePending { .. })), "{named:?}");

        let client = cluster.client_with::<After>().await?;
        assert_eq!(client.count(Unique::by_phone(7)).await?, 2);
        assert!(matches!(client.wait_for_index(Unique::by_phone(7)).await, Err(Error::ConversionStuck { .. })));
        client.remove_record::<Unique>(2).await?;
        client.wait_for_index(Unique::by_phone(7)).await?;
        db.put_record(Named { id: 1, name: "red".into() }).await?;
        client.shutdown().await?;
        cluster.shutdown().await
    });
}

#[test]
fn a_type_without_into_does_not_switch_with_a_stuck_record() {
    record!(Before(name = "user") { #[netabase(unique)] phone: u64, #[netabase(references(Team))] team: u64, age: u64 });
    record!(After(name = "user", version = 2, from = Before) {
        #[netabase(unique)] mobile: u64, #[netabase(references(Team))] team: u64, age: u8
    });
    impl_from!(Before => After, |Before { id, phone, team, age }| {
        After { id, mobile: phone, team, age: age.try_into().expect("a bug in the conversion") }
    });
    schema!(First: Before, Team);
    schema!(Second: After, Team);

    Simulation::seeds(1).run(async |_| {
        let mut cluster = Cluster::<First>::start(2).await?;
        cluster.node(0).put_record(Team { id: 0 }).await?;
        cluster.node(0).put_record(Before { id: 1, age: 1_000, ..Before::default() }).await?;
        deploy::<Second>(&mut cluster, 1).await?;
        let db = deploy::<Second>(&mut cluster, 0).await?;
        assert!(matches!(db.check_upgrade().await, Err(Error::ConversionStuck { .. })));

        deploy::<First>(&mut cluster, 0).await?.put_record(Before { id: 1, age: 100, ..Before::default() }).await?;
        let db = deploy::<Second>(&mut cluster, 0).await?;
        db.finish_upgrade().await?;
        assert!(matches!(db.put_record(After::default()).await, Err(Error::UniqueViolation { .. })));
        assert!(matches!(db.remove_record::<Team>(0).await, Err(Error::StillReferenced { .. })));
        cluster.shutdown().await
    });
}

#[test]
fn a_store_can_skip_a_release_and_an_older_program_breaks_no_reference() -> Result<()> {
    record!(Member(name = "user") { phone: u64, #[netabase(since = 2, references(Team))] team: u64 });
    schema!(Third: Member, Team);
    let directory = tempfile::tempdir().expect("a directory");
    let path = directory.path().join("store");

    Store::<User>::open(&path, StoreKind::Redb)?.put_record(User::default())?;
    let refused = Store::<Third>::open(&path, StoreKind::Redb).expect_err("there is no team").to_string();
    assert!(refused.contains("`Migrations::seed`"), "{refused}");
    let teams = Migrations::<Third>::new().seed("teams", |tx| (0..2).try_for_each(|id| tx.put_record(Team { id })));
    assert_eq!(Store::open_with_migrations(&path, StoreKind::Redb, teams)?.count(Member::by_team(0))?, 1);

    let without_users = Store::<Team>::open(&path, StoreKind::Redb)?;
    assert!(matches!(without_users.remove_record::<Team>(0), Err(Error::SchemaMismatch { .. })));
    without_users.remove_record::<Team>(1)?;
    assert_eq!(without_users.query(Team::all())?, [Team { id: 0 }]);
    Ok(())
}

#[test]
fn the_present_time_is_never_taken_for_a_default() {
    fn now() -> u64 {
        netabase::testing::now().duration_since(UNIX_EPOCH).expect("a time after 1970").as_secs()
    }
    record!(Dated(name = "team") { #[netabase(since = 2)] #[serde(default = "now")] created: u64 });

    Simulation::seeds(1).run(async |_| {
        let mut cluster = single_node::<Team>().await?;
        let db = deploy::<Dated>(&mut cluster, 0).await?;
        assert!(matches!(db.put_record(Dated { id: 1, created: now() }).await, Err(Error::UpgradePending { .. })));
        cluster.shutdown().await
    });
}

#[test]
fn old_callers_keep_writing_but_cannot_select_by_a_retired_field() {
    record!(Before(name = "user") { town: String, #[netabase(index)] seen: u64, #[netabase(filter)] age: u8 });
    record!(After(name = "user") {
        #[netabase(renamed(2, from = "town"))] city: String,
        #[netabase(index, retired = 2)] #[serde(skip)] seen: u64,
        #[netabase(filter, retired = 2)] #[serde(skip)] age: u8,
        #[netabase(since = 2)] pinned: bool,
    });

    Simulation::seeds(1).run(async |_| {
        let mut cluster = Cluster::<Before>::start(1).await?;
        let job = cluster.client().await?;
        let db = deploy::<After>(&mut cluster, 0).await?;
        db.finish_upgrade().await?;
        for (id, script) in [(1, db.json()?), (2, cluster.tool().await?)] {
            script.put_record("user", &json!({"id": id, "town": "Oslo", "seen": 9, "age": 9})).await?;
            assert!(script.put_record("user", &json!({"id": id})).await.is_err());
            script.update_record("user", &json!(id), &json!({"town": "Oslo"})).await?;
            assert_eq!(db.get_record::<After>(id).await?, Some(After { id, city: "Oslo".into(), ..After::default() }));
        }

        for query in [Before::by_seen(..5), Before::by_age(..5), Before::all().and_not(Before::by_seen(5..))] {
            let error = job.remove_records(query).await.expect_err("the field is gone").to_string();
            assert!(error.contains("no longer stores"), "{error}");
        }
        assert_eq!(job.count(Before::all()).await?, 2);
        job.shutdown().await?;
        cluster.shutdown().await
    });
}

#[test]
fn an_old_device_removes_nothing_by_a_retired_field() {
    scoped!(Old() { #[netabase(index)] seen: u8 });
    scoped!(New() { #[netabase(index, retired = 2)] #[serde(skip)] seen: u8 });

    Simulation::seeds(1).run(async |_| {
        let mut cluster = Cluster::<Old>::start(1).await?;
        let old = cluster.start_device(&Device::default(), "ada").await?;
        old.subscribe(1_u64).await?;
        let db = deploy::<New>(&mut cluster, 0).await?;
        db.finish_upgrade().await?;
        sleep(LONG).await;
        db.put_record(New { id: 1, seen: 9 }).await?;
        sleep(LONG).await;

        assert!(matches!(old.remove_records(Old::by_seen(..5)).await, Err(Error::Codec { .. })));
        assert!(old.remove_record::<Old>(1).await?.existed());
        old.shutdown().await?;
        cluster.shutdown().await
    });
}

#[test]
fn the_watch_of_an_old_client_fails_when_its_field_is_retired() {
    record!(Retired(name = "user") { #[netabase(filter, retired = 2)] #[serde(skip)] phone: u64 });
    Simulation::seeds(1).run(async |_| {
        let mut cluster = Cluster::<User>::start(1).await?;
        let old = cluster.client().await?;
        let mut changes = old.watch(User::by_phone(7)).await?;
        deploy::<Retired>(&mut cluster, 0).await?.finish_upgrade().await?;
        assert!(matches!(changes.next().await, Some(Err(Error::InvalidCall { .. }))));
        cluster.shutdown().await
    });
}
