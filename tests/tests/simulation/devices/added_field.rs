//! A release adds a merged field, while an old app keeps typing.

use netabase::testing::{Cluster, Device};
use netabase::{Counter, Netabase, NetabaseSchema, Text};
use netabase_tests::{deploy, wait_until};
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::simulate;

const KEY: (u64, u64) = (1, 1);

#[derive(Clone, Debug, Serialize, Deserialize, NetabaseSchema)]
#[netabase(name = "post", consistency = "eventual")]
struct OldPost {
    #[netabase(key, scope)]
    team: u64,
    #[netabase(key)]
    id: u64,
    #[netabase(merge)]
    body: Text,
}

#[derive(Clone, Debug, Serialize, Deserialize, NetabaseSchema)]
#[netabase(consistency = "eventual")]
struct Post {
    #[netabase(key, scope)]
    team: u64,
    #[netabase(key)]
    id: u64,
    #[netabase(merge)]
    body: Text,
    #[netabase(merge, since = 2)]
    likes: Counter,
}

async fn until_old_app_shows(db: &Netabase<OldPost>, body: &str) {
    wait_until(async || matches!(db.get_record::<OldPost>(KEY).await, Ok(Some(post)) if post.body == body)).await;
}

async fn until_new_app_shows(db: &Netabase<Post>, body: &str, likes: i64) {
    wait_until(async || matches!(db.get_record::<Post>(KEY).await, Ok(Some(post)) if post.body == body && post.likes.value() == likes)).await;
}

#[test]
fn old_and_new_apps_keep_the_changes_of_each_other() {
    simulate(async |_| {
        let mut cluster = Cluster::<OldPost>::start(1).await?;
        cluster.node(0).put_record(OldPost { team: 1, id: 1, body: "a".into() }).await?;
        let phone = Device::default();
        let old = cluster.start_device(&phone, "").await?;
        let new = cluster.start_device_with::<Post>(&Device::default(), "").await?;
        old.subscribe(1_u64).await?;
        new.subscribe(1_u64).await?;
        until_new_app_shows(&new, "a", 0).await;

        let like = |post: &mut Post| {
            post.body.push_str("+");
            post.likes.add(1);
        };
        new.update_record(KEY, like).await?;
        let node = deploy::<Post>(&mut cluster, 0).await?;
        until_new_app_shows(&node, "a+", 1).await;
        node.update_record(KEY, like).await?;

        for (db, before) in [(&old, "a++"), (&cluster.client_with::<OldPost>().await?, "a++b")] {
            until_old_app_shows(db, before).await;
            db.update_record::<OldPost>(KEY, |post| post.body.push_str("b")).await?;
        }
        old.shutdown().await?;
        for db in [&node, &new, &cluster.start_device_with::<Post>(&phone, "").await?] {
            until_new_app_shows(db, "a++bb", 2).await;
            let as_json = db.json()?.get_record("post", &json!(KEY)).await?;
            assert_eq!(as_json, Some(json!({"team": 1, "id": 1, "body": "a++bb", "likes": 2})));
        }
        Ok(())
    });
}

#[test]
fn an_old_app_shows_the_record_that_its_newer_version_has_left_unsent() {
    simulate(async |_| {
        let mut cluster = Cluster::<Post>::start(1).await?;
        let phone = Device::default();
        let new = cluster.start_device(&phone, "").await?;
        new.subscribe(1_u64).await?;
        cluster.take_offline(&phone);
        new.put_record(Post { team: 1, id: 1, body: "a".into(), likes: 1.into() }).await?;
        new.shutdown().await?;

        let old = cluster.start_device_with::<OldPost>(&phone, "").await?;
        cluster.heal();
        until_old_app_shows(&old, "a").await;
        Ok(())
    });
}

/// Regression test: `synced` never returned, and the status said that the download was incomplete.
#[test]
fn a_write_that_waits_for_the_nodes_blocks_its_scope() {
    simulate(async |_| {
        let mut cluster = Cluster::<OldPost>::start(1).await?;
        let db = cluster.start_device_with::<Post>(&Device::default(), "").await?;
        db.subscribe(1_u64).await?;
        db.put_record(Post { team: 1, id: 1, body: "a".into(), likes: 1.into() }).await?;

        let failed = db.synced().await;
        assert!(failed.as_ref().is_err_and(|error| error.to_string().contains("update the nodes")), "{failed:?}");
        assert!(db.sync_status().await?.is_downloaded);

        let node = deploy::<Post>(&mut cluster, 0).await?;
        db.synced().await?;
        assert!(node.get_record::<Post>(KEY).await?.is_some());
        Ok(())
    });
}
