//! Converting stored records to a new version: all nodes get the same bytes, and a conversion that cannot finish says why.

use std::collections::{HashMap, HashSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use netabase::prelude::*;
use netabase::store::Store;
use netabase::testing::{Cluster, Device, Simulation};
use netabase::{ClientRules, NetworkKey, Schema, Tuning};
use netabase_tests::{impl_from, plain, record, wait_until};

// Has fields whose bytes differ each time they are decoded and encoded again.
record!(Profile(name = "profile") { settings: HashMap<String, u8>, tags: HashSet<u8> });
record!(ProfileV2(name = "profile") {
    settings: HashMap<String, u8>,
    tags: HashSet<u8>,
    #[netabase(since = 2)] nickname: Option<String>,
});

record!(Old(name = "labels", consistency = "eventual") { labels: HashMap<u8, HashSet<u8>> });
record!(New(name = "labels", consistency = "eventual") {
    labels: HashMap<u8, HashSet<u8>>,
    #[netabase(since = 2)] note: String,
});

fn profile(id: u64) -> Profile {
    Profile { id, settings: (0..10).map(|n| (n.to_string(), n)).collect(), tags: (0..10).collect() }
}

fn profile_v2(id: u64) -> ProfileV2 {
    let Profile { id, settings, tags } = profile(id);
    ProfileV2 { id, settings, tags, nickname: None }
}

async fn upgrade<S: Schema>(cluster: &mut Cluster<S>, hosts: &[usize]) -> netabase::Result<()> {
    for &host in hosts {
        cluster.stop(host).await?;
        cluster.restart(host).await?;
    }
    Ok(())
}

async fn wait_until_converted<S: Schema>(db: &Netabase<S>) {
    wait_until(|| async { db.status().await.is_ok_and(|status| status.records[0].oldest == Some(2)) }).await;
}

/// Waits for an index, but not forever.
async fn waited(index: impl Future<Output = netabase::Result<()>>) -> netabase::Result<()> {
    tokio::time::timeout(Duration::from_secs(20), index).await.expect("the wait for the index ends")
}

/// Regression: each node encoded the converted records in its own hash order, and a healthy node was quarantined.
#[tokio::test(flavor = "multi_thread")]
async fn nodes_stay_equal_when_hash_maps_are_converted() -> netabase::Result<()> {
    let mut cluster = Cluster::<Profile>::start(3).await?;
    cluster.node(0).put_records((0..600).map(profile)).await?;
    cluster.change_schema::<ProfileV2>()?;
    upgrade(&mut cluster, &[0, 1]).await?;
    // These calls encode their records now, in version 1, and send them when they are awaited.
    let db = cluster.node_with::<ProfileV2>(0);
    let (early, late) = (db.put_record(profile_v2(600)), db.insert_record(profile_v2(601)));
    let late_with_id = db.request_id([7; 16]).put_record(profile_v2(602));
    upgrade(&mut cluster, &[2]).await?;

    wait_until(|| async { db.status().await.is_ok_and(|status| status.records[0].active == Some(2)) }).await;
    early.await?;
    cluster.converged().await?;
    wait_until_converted(&db).await;
    late.await?;
    late_with_id.await?;
    // This node gets the records from a snapshot or from the log.
    cluster.join(0, Role::Voter).await?;
    cluster.converged().await?;
    assert_eq!(
        cluster.node_with::<ProfileV2>(3).query(ProfileV2::all()).await?,
        Vec::from_iter((0..603).map(profile_v2))
    );
    cluster.shutdown().await
}

#[tokio::test(flavor = "multi_thread")]
async fn devices_agree_although_each_converts_hash_maps_itself() -> netabase::Result<()> {
    let (directory, key) = (tempfile::tempdir().expect("a temporary directory"), NetworkKey::generate()?);
    let dir = |name: &str| directory.path().join(name);
    let old = Netabase::<Old>::start().data_dir(dir("first")).private_network(key.clone()).await?;
    old.put_record(Old { id: 1, labels: (0..10).map(|n| (n, (0..10).collect())).collect() }).await?;
    let hash = old.content_hash().await?;
    old.shutdown().await?;

    let start = |name| Netabase::<New>::start().data_dir(dir(name)).private_network(key.clone());
    let first = start("first").listen("/ip4/127.0.0.1/tcp/0").await?;
    let second = start("second").peers([first.network()?.listen_addresses()[0].to_string()]).await?;
    wait_until(|| async { second.content_hash().await.is_ok_and(|theirs| theirs == hash) }).await;
    let audit = second.audit().await?;
    assert!(audit.compared.len() == 1 && audit.repaired.is_empty(), "{audit:?}");
    first.backup(dir("backup")).await?;
    Netabase::<New>::restore(dir("backup"), dir("restored")).await?;
    for db in [first, second, start("restored").await?] {
        assert_eq!(db.content_hash().await?, hash);
        db.shutdown().await?;
    }
    Ok(())
}

record!(User(name = "user") { email: String });
record!(UniqueUser(name = "user", version = 2, from = User) { #[netabase(unique)] email: String });
impl_from!(User => UniqueUser, |User { id, email }| UniqueUser { id, email });

fn duplicates() -> [User; 3] {
    [(71, "ada"), (72, "ada"), (73, "bob")].map(|(id, email)| User { id, email: email.into() })
}

#[track_caller]
fn assert_names_duplicates<T: std::fmt::Debug>(result: netabase::Result<T>) {
    let Err(error @ Error::ConversionStuck { records: 1, .. }) = result else { panic!("{result:?}") };
    let parts = ["`user`", "keys 71 and 72", "`email`", "change or remove one of them"];
    assert!(parts.iter().all(|part| error.to_string().contains(part)), "{error}");
}

/// Regression: `wait_for_index` waited forever, and queries said that the index was still being built.
#[tokio::test(flavor = "multi_thread")]
async fn a_unique_index_over_duplicates_fails_until_they_are_corrected() -> netabase::Result<()> {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let old = Netabase::<User>::start().data_dir(directory.path()).await?;
    old.put_records(duplicates()).await?;
    old.shutdown().await?;

    assert_names_duplicates(Netabase::<UniqueUser>::start().data_dir(directory.path()).await);

    let rules = ClientRules::<UniqueUser, ()>::new(|_: &str| Some(())).allow_reads(|(): &(), _: &UniqueUser| false);
    let start = Netabase::<UniqueUser>::start().data_dir(directory.path()).listen("/ip4/127.0.0.1/tcp/0");
    let db = start.client_rules(rules).tuning(Tuning::default().upgrade_trial(true)).await?;
    assert_names_duplicates(db.check_upgrade().await);
    let admin = Netabase::<UniqueUser>::connect(db.invite(Role::Admin).await?).await?;
    for db in [&db, &admin] {
        assert_names_duplicates(waited(db.wait_for_index(UniqueUser::by_email(..))).await);
        assert_eq!(db.count(UniqueUser::by_email("ada")).await?, 2);
    }
    let stuck = db.status().await?.records[0].stuck.clone();
    assert!(matches!(&stuck, Some((1, reason)) if reason.contains("keys 71 and 72")), "{stuck:?}");
    let limited = Netabase::<UniqueUser>::connect(db.invite(Role::Client).await?).await?;
    let hidden = waited(limited.wait_for_index(UniqueUser::by_email(..))).await;
    assert!(matches!(&hidden, Err(Error::ConversionStuck { reason, .. }) if !reason.contains("71")), "{hidden:?}");

    admin.remove_record::<UniqueUser>(71).await?;
    db.finish_upgrade().await?;
    waited(admin.wait_for_index(UniqueUser::by_email(..))).await?;
    assert_eq!(db.first(UniqueUser::by_email("ada")).await?.map(|user| user.id), Some(72));
    assert_eq!(db.status().await?.records[0].stuck, None);
    limited.shutdown().await?;
    admin.shutdown().await?;
    db.shutdown().await
}

#[test]
fn a_store_names_the_duplicates_of_a_new_unique_index() -> netabase::Result<()> {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let file = directory.path().join("users.redb");
    Store::<User>::open(&file, StoreKind::Redb)?.put_records(duplicates())?;
    assert_names_duplicates(Store::<UniqueUser>::open(&file, StoreKind::Redb));
    Store::<User>::open(&file, StoreKind::Redb)?.remove_record::<User>(72)?;
    assert_eq!(Store::<UniqueUser>::open(&file, StoreKind::Redb)?.count(UniqueUser::by_email(..))?, 2);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_corrected_program_finishes_a_stuck_conversion() -> netabase::Result<()> {
    static IS_CORRECTED: AtomicBool = AtomicBool::new(false);
    record!(Indexed(name = "user", version = 2, from = User) { #[netabase(index)] email: String });
    impl_from!(User => Indexed, |User { id, email }| {
        assert!(id != 73 || IS_CORRECTED.load(Ordering::Relaxed), "a bug in the conversion");
        Indexed { id, email }
    });
    let mut cluster = Cluster::<User>::start(1).await?;
    cluster.node(0).put_records(duplicates()).await?;
    cluster.change_schema::<Indexed>()?;
    let stuck = upgrade(&mut cluster, &[0]).await;
    assert!(matches!(&stuck, Err(Error::ConversionStuck { reason, .. }) if reason.contains("key 73")), "{stuck:?}");

    IS_CORRECTED.store(true, Ordering::Relaxed);
    upgrade(&mut cluster, &[0]).await?;
    waited(cluster.node_with::<Indexed>(0).wait_for_index(Indexed::by_email(..))).await?;
    cluster.shutdown().await
}

#[test]
fn an_old_full_copy_edits_a_newer_record_and_keeps_its_new_field() {
    Simulation::seeds(1).run(async |_| -> netabase::Result<()> {
        let cluster = Cluster::<New>::start(1).await?;
        let node = cluster.node(0);
        node.put_record(New { id: 1, labels: HashMap::new(), note: "kept".into() }).await?;
        let copy = cluster.start_copy_with::<Old>(&Device::default()).await?;
        wait_until(async || matches!(copy.get_record::<Old>(1).await, Ok(Some(_)))).await;

        copy.update_record::<Old>(1, |old| old.labels = HashMap::from([(7, HashSet::new())])).await?;
        wait_until(async || matches!(node.get_record::<New>(1).await, Ok(Some(new)) if new.labels.contains_key(&7)))
            .await;
        assert_eq!(node.get_record::<New>(1).await?.map(|new| new.note).as_deref(), Some("kept"));
        Ok(())
    });
}

#[test]
fn a_value_with_an_id_keeps_its_new_field_when_an_old_app_renames_its_key() {
    plain! {
        struct OldShelf { id: u8 }
        struct Shelf { id: u8, height: u8 }
    }
    record!(OldRoom(name = "room", consistency = "eventual") { shelves: HashMap<String, OldShelf> });
    record!(Room(name = "room", consistency = "eventual", since(2, "Shelf::height")) {
        shelves: HashMap<String, Shelf>,
    });

    Simulation::seeds(1).run(async |_| -> netabase::Result<()> {
        let cluster = Cluster::<Room>::start(1).await?;
        let node = cluster.node(0);
        let room = |key: &str| Room { id: 1, shelves: HashMap::from([(key.into(), Shelf { id: 5, height: 90 })]) };
        node.put_record(room("left")).await?;
        let copy = cluster.start_copy_with::<OldRoom>(&Device::default()).await?;
        wait_until(async || matches!(copy.get_record::<OldRoom>(1).await, Ok(Some(_)))).await;

        copy.put_record(OldRoom { id: 1, shelves: HashMap::from([("right".into(), OldShelf { id: 5 })]) }).await?;
        let is_renamed = |room: Room| room.shelves.contains_key("right");
        wait_until(async || node.get_record::<Room>(1).await.is_ok_and(|room| room.is_some_and(is_renamed))).await;
        assert_eq!(node.get_record::<Room>(1).await?, Some(room("right")));
        Ok(())
    });
}
