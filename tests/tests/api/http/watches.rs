//! Server-sent events.

use netabase::Result;
use netabase::testing::Cluster;
use netabase_tests::test_in_simulation;
use netabase_tests::tracker::Project;
use serde_json::json;

use super::Records;
use super::user::HttpUser;

test_in_simulation!(closed_watches_make_room_for_new_ones);

#[tokio::test]
async fn a_watch_continues_at_another_node_after_the_leader_has_died() -> Result<()> {
    let mut cluster = Cluster::<Records>::start(3).await?;
    let leader = cluster.leader().await?;
    let other = cluster.node((leader + 1) % 3);
    other.put_records([1, 2, 10].map(|id| Project { id })).await?;
    let query = "project?below=10&current=true";
    let mut events = HttpUser::of(&cluster.node(leader))?.watch(query).await;
    for id in [1, 2] {
        assert_eq!((events.expect("record").await, &events.last_id), (json!({"id": id}), &None));
    }
    events.expect("ready").await;
    let ready = events.last_id.clone().expect("`ready` has an id");
    other.put_record(Project { id: 3 }).await?;
    assert_eq!(events.expect("change").await, json!({"key": 3, "record": {"id": 3}, "previous": null}));

    cluster.crash(leader).await;
    assert_eq!(events.expect("problem").await["code"], "unavailable");
    assert!(events.has_ended().await);
    other.caught_up().await?;
    other.remove_record::<Project>(10).await?;
    other.remove_record::<Project>(1).await?;
    let mut notes = HttpUser::of(&other)?.watch("note").await;
    notes.expect("ready").await;
    let elsewhere =
        HttpUser::of(&cluster.node((leader + 2) % 3))?.with("last-event-id", notes.last_id.expect("`ready` has an id"));
    assert_eq!(elsewhere.get("watch/note").await.problem(), (410, "missed_changes"));
    for (user, id, keys) in [
        (HttpUser::of(&other)?, ready, &[3, 1][..]),
        (HttpUser::of(&cluster.client().await?)?, events.last_id.expect("a change has an id"), &[1]),
    ] {
        let mut events = user.with("last-event-id", id).watch(query).await;
        events.expect("ready").await;
        for key in keys {
            assert_eq!(events.expect("change").await["key"], *key);
        }
    }
    cluster.shutdown().await
}

async fn closed_watches_make_room_for_new_ones() -> Result<()> {
    let cluster = Cluster::<Records>::start(1).await?;
    let (user, mut open) = (HttpUser::of(&cluster.node(0))?, Vec::new());
    assert_eq!(user.with("last-event-id", "x").get("watch/project").await.problem(), (400, "invalid_request"));
    for _ in 0..1_024 {
        open.push(user.watch("project?stale=true").await);
    }
    assert_eq!(user.get("watch/project").await.problem(), (503, "unavailable"));
    open.pop();
    user.watch("project").await.expect("ready").await;
    cluster.shutdown().await
}
