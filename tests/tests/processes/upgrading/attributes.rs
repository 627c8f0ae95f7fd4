//! Changes of a schema that need only an attribute, and the errors for changes without one.

use netabase::Result;
use netabase::prelude::*;
use netabase::store::Store;
use netabase::testing::Cluster;
use netabase_tests::{deploy, record, wait_until};
use serde::{Deserialize, Serialize};

record!(User(name = "user") { #[netabase(index)] fax: String });
record!(NewUser(name = "user", index(name = "by_nickname_id", fields(nickname, id))) {
    #[netabase(since = 2, index)] nickname: Option<String>,
    #[netabase(index, retired = 3)] #[serde(skip)] fax: String,
});

record!(TidyUser(name = "user", version = 3, oldest, index(name = "by_nickname_id", fields(nickname, id))) {
    #[netabase(index)] nickname: Option<String>,
});

record!(Coupon(name = "coupon") { #[netabase(unique)] code: u64 });

#[derive(NetabaseSchema)]
enum Shop {
    User(User),
    Coupon(Coupon),
}

#[derive(NetabaseSchema)]
enum NewShop {
    User(User),
    #[netabase(retired)]
    Coupon(Coupon),
}

fn user(id: u64) -> User {
    User { id, fax: "123".into() }
}

fn coupons() -> impl Iterator<Item = Coupon> {
    (0..600).map(|id| Coupon { id, code: id })
}

#[tokio::test(flavor = "multi_thread")]
async fn fields_are_added_and_retired_on_three_nodes_under_writes() -> Result<()> {
    let mut cluster = Cluster::<User>::start(3).await?;
    cluster.node(0).put_records((0..300).map(user)).await?;
    let db = deploy::<NewUser>(&mut cluster, 0).await?;
    let ada = NewUser { id: 1, nickname: Some("ada".into()), fax: String::new() };
    let early = db.put_record(ada.clone()).await;
    assert!(matches!(early, Err(Error::UpgradePending { .. })), "the nickname would be lost: {early:?}");
    db.update_record::<NewUser>(2, |_| {}).await?;
    assert_eq!(cluster.node(1).linearizable().get_record::<User>(2).await?, Some(user(2)), "old programs keep the fax");

    let write = async {
        let mut id = 300;
        while db.status().await?.records[0].oldest != Some(3) {
            match db.put_record(NewUser { id, nickname: None, fax: String::new() }).await {
                Ok(_) => id += 1,
                Err(Error::NoQuorum) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(id)
    };
    let upgrade = async {
        cluster.crash(1).await;
        cluster.restart(1).await?;
        deploy::<NewUser>(&mut cluster, 2).await?;
        wait_until(async || db.status().await.is_ok_and(|status| status.records[0].oldest == Some(3))).await;
        Ok(())
    };
    let (users, ()) = tokio::try_join!(write, upgrade)?;
    db.put_record(ada.clone()).await?;
    assert_eq!(db.query(NewUser::by_nickname("ada")).await?, [ada]);
    assert_eq!(db.get_record::<NewUser>(2).await?.map(|user| user.fax), Some(String::new()));
    cluster.converged().await?;

    deploy::<TidyUser>(&mut cluster, 1).await?;
    assert_eq!(cluster.node_with::<TidyUser>(1).count(TidyUser::by_nickname_id(..)).await?, users);
    cluster.shutdown().await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_record_type_is_removed_after_all_nodes_have_retired_it() -> Result<()> {
    let mut cluster = Cluster::<Shop>::start(3).await?;
    cluster.node(0).put_record(user(1)).await?;
    deploy::<NewShop>(&mut cluster, 0).await?;
    deploy::<NewShop>(&mut cluster, 1).await?;
    cluster.node(2).put_records(coupons()).await?;
    assert_eq!(cluster.node(2).count(Coupon::all()).await?, 600);
    cluster.crash(2).await;
    cluster.restart(2).await?;
    // This handle still has the old schema.
    let db = cluster.node(0);
    wait_until(async || db.status().await.is_ok_and(|status| status.records[0].active.is_none())).await;
    assert_eq!((db.count(Coupon::all()).await?, db.count(Coupon::by_code(..)).await?), (0, 0));
    let retired = db.status().await?.applied_round;
    for node in (0..3).map(|host| cluster.node(host)) {
        wait_until(async || node.status().await.is_ok_and(|status| status.durable_round >= retired)).await;
    }

    deploy::<User>(&mut cluster, 1).await?;
    let new = cluster.join(1, Role::Learner).await?;
    cluster.converged().await?;
    assert_eq!(cluster.node_with::<User>(new).query(User::all()).await?, [user(1)]);
    cluster.shutdown().await
}

#[test]
fn a_store_removes_retired_records_when_it_is_opened() -> Result<()> {
    let directory = tempfile::tempdir().expect("a directory");
    let path = directory.path().join("store");
    Store::<Shop>::open(&path, StoreKind::Redb)?.put_records(coupons())?;
    drop(Store::<NewShop>::open(&path, StoreKind::Redb)?);
    assert_eq!(Store::<Shop>::open(&path, StoreKind::Redb)?.count(Coupon::all())?, 0);
    Ok(())
}

#[test]
fn a_new_field_gets_the_default_that_serde_would_use() -> Result<()> {
    #[derive(Clone, Serialize, Deserialize, NetabaseSchema)]
    #[netabase(name = "user")]
    #[serde(default = "guest")]
    struct Changed {
        #[netabase(key)]
        id: u64,
        #[netabase(index)]
        fax: String,
        #[netabase(since = 2)]
        #[serde(default = "quota")]
        quota: u8,
        #[netabase(since = 2)]
        is_active: bool,
    }
    fn quota() -> u8 {
        9
    }
    fn guest() -> Changed {
        Changed { id: 0, fax: String::new(), quota: 1, is_active: true }
    }
    let directory = tempfile::tempdir().expect("a directory");
    let path = directory.path().join("store");
    Store::<User>::open(&path, StoreKind::Redb)?.put_record(user(1))?;
    let changed = Store::<Changed>::open(&path, StoreKind::Redb)?.get_record::<Changed>(1)?;
    assert_eq!(changed.map(|user| (user.quota, user.is_active)), Some((9, true)));
    Ok(())
}

#[test]
fn an_undeclared_field_is_named_with_the_way_out() -> Result<()> {
    record!(Changed(name = "user") { age: Option<u8>, #[netabase(index)] fax: String });
    let directory = tempfile::tempdir().expect("a directory");
    let path = directory.path().join("store");
    Store::<User>::open(&path, StoreKind::Redb)?.put_record(user(1))?;
    let error = Store::<Changed>::open(&path, StoreKind::Redb).expect_err("the schemas differ").to_string();
    for part in ["`user` version 1 with `age: Option<u8>`", "without `age`", "add `#[netabase(since = 2)]` to `age`"] {
        assert!(error.contains(part), "{error}");
    }
    Ok(())
}
