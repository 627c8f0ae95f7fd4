//! A node serves no eventually consistent records before it has fetched them.
//!
//! Regression tests: a new node took the keys of old records for free ones, so another user could take those over.

use std::time::Duration;

use axum::Router;
use netabase::testing::{Cluster, Damage, Device, Random};
use netabase::{Error, Netabase, Record as _, Result, Role};
use netabase_tests::boards::{Boards, Grant, Note};
use netabase_tests::wait_until;
use tokio::time::sleep;
use tower::ServiceExt as _;

use super::{TEAM, letters, simulate, start};

const NOTES: u64 = 40;
const TOKEN: &str = "a-token-with-all-rights";
const MINUTE: Duration = Duration::from_secs(60);

/// A fetch of these notes takes about 20 s.
async fn slow_cluster(voters: usize, random: &mut Random) -> Result<Cluster<Boards>> {
    let cluster = Cluster::<Boards>::start(voters).await?;
    let notes = Vec::from_iter((0..NOTES).map(|id| Note::of(TEAM, id, &letters(10_000, random))));
    cluster.node(0).put_records(notes).await?;
    for host in 0..voters {
        wait_until(async || cluster.node(host).count(Note::all()).await.is_ok_and(|count| count == NOTES)).await;
    }
    cluster.limit_bandwidth(Some(20_000));
    Ok(cluster)
}

async fn status(node: &Netabase<Boards>, method: &str, path: &str, body: &str) -> Result<u16> {
    let api: Router = netabase::http::Api::new(node.json()?).with_token(TOKEN)?.router()?;
    let routes = api.merge(netabase::console::probes(node.inspector()?));
    let request =
        axum::http::Request::builder().method(method).uri(path).header("authorization", format!("Bearer {TOKEN}"));
    let Ok(response) = routes.oneshot(request.body(body.to_owned()).expect("the request is valid")).await;
    Ok(response.status().as_u16())
}

async fn until_served(node: &Netabase<Boards>) -> Result<()> {
    wait_until(async || matches!(status(node, "GET", "/count/note", "").await, Ok(200))).await;
    assert_eq!(node.count(Note::all()).await?, NOTES);
    Ok(())
}

#[test]
fn users_get_their_records_from_an_old_node_while_two_new_ones_fetch_them() {
    simulate(async |mut random| {
        let mut cluster = slow_cluster(1, &mut random).await?;
        cluster.join(0, Role::Learner).await?;
        cluster.join(0, Role::Learner).await?;
        assert_eq!(status(&cluster.node(2), "GET", "/readyz", "").await?, 503);

        for _ in 0..6 {
            let inserted = cluster.client().await?.insert_record(Note::of(TEAM, NOTES - 1, "mine")).await;
            assert!(matches!(inserted, Err(Error::AlreadyExists { .. })), "{inserted:?}");
        }
        for copy in [start(&cluster, &Device::default()).await?, cluster.start_copy(&Device::default()).await?] {
            copy.synced().await?;
            assert_eq!(copy.count(Note::all()).await?, NOTES);
        }

        cluster.calm();
        until_served(&cluster.node(2)).await?;
        assert_eq!(status(&cluster.node(2), "GET", "/readyz", "").await?, 200);
        Ok(())
    });
}

#[test]
fn a_node_without_a_source_serves_only_agreed_records_also_after_a_restart() {
    simulate(async |mut random| {
        let mut cluster = slow_cluster(1, &mut random).await?;
        cluster.join(0, Role::Learner).await?;
        let client = cluster.client().await?;
        let copy = cluster.start_copy(&Device::default()).await?;
        cluster.converged().await?;
        cluster.crash(0).await;
        cluster.stop(1).await?;
        cluster.restart(1).await?;
        sleep(MINUTE).await;

        assert_eq!(client.stale().count(Grant::all()).await?, 0);
        let read = client.count(Note::all()).await.map(drop);
        let backup = cluster.node(1).backup_to(Vec::new()).await.map(drop);
        for refused in [read, backup, copy.synced().await] {
            assert!(refused.as_ref().is_err_and(|error| error.to_string().contains("first sync")), "{refused:?}");
        }

        let node = cluster.node(1);
        let removal = r#"{"operations": [{"op": "remove", "type": "note", "key": ["team", 1]}]}"#;
        assert_eq!(status(&node, "POST", "/transaction", removal).await?, 503);
        assert_eq!(status(&node, "GET", "/watch/note", "").await?, 503);
        assert_eq!(status(&node, "GET", "/count/grant?stale=true", "").await?, 200);

        cluster.calm();
        cluster.restart(0).await?;
        until_served(&node).await?;

        // From now on, the node needs no other one.
        cluster.stop(0).await?;
        cluster.stop(1).await?;
        cluster.restart(1).await?;
        until_served(&cluster.node(1)).await
    });
}

#[test]
fn new_nodes_neither_remove_their_only_source_nor_take_each_other_for_one() {
    simulate(async |mut random| {
        let mut cluster = slow_cluster(1, &mut random).await?;
        cluster.join(0, Role::Learner).await?;
        cluster.join(0, Role::Learner).await?;
        let refused = cluster.node(0).remove_member(cluster.peer_id(0)).await;
        assert!(refused.as_ref().is_err_and(|error| error.to_string().contains("first sync")), "{refused:?}");

        cluster.crash(0).await;
        cluster.calm();
        sleep(MINUTE).await;
        assert_eq!(status(&cluster.node(1), "GET", "/count/note", "").await?, 503);
        cluster.restart(0).await?;
        until_served(&cluster.node(1)).await
    });
}

#[test]
fn a_removal_waits_for_the_last_writes_of_the_node() {
    for caller in [0, 1] {
        simulate(async |mut random| {
            let cluster = Cluster::<Boards>::start(2).await?;
            wait_until(async || matches!(status(&cluster.node(1), "GET", "/readyz", "").await, Ok(200))).await;
            cluster.limit_bandwidth(Some(20_000));
            for id in 0..NOTES {
                cluster.node(0).put_record(Note::of(TEAM, id, &letters(5_000, &mut random))).await?;
            }

            cluster.node(caller).remove_member(cluster.peer_id(0)).await?;
            assert_eq!(cluster.node(1).count(Note::all()).await?, NOTES);
            Ok(())
        });
    }
}

#[test]
fn a_node_takes_no_write_that_its_removal_would_lose() {
    for caller in [0, 1] {
        simulate(async |mut random| {
            let cluster = Cluster::<Boards>::start(2).await?;
            wait_until(async || matches!(status(&cluster.node(1), "GET", "/readyz", "").await, Ok(200))).await;
            let apps = [cluster.client().await?, start(&cluster, &Device::default()).await?];
            let leaving = cluster.node(0);
            cluster.limit_bandwidth(Some(20_000));

            let write = async {
                let mut id = 0;
                let error = loop {
                    match leaving.put_record(Note::of(TEAM, id, &letters(5_000, &mut random))).await {
                        Ok(_) => id += 1,
                        Err(error) => break error,
                    }
                    sleep(Duration::from_millis(100)).await;
                };
                assert!(error.to_string().contains("being removed") && !error.may_have_happened(), "{error}");

                for app in &apps {
                    app.put_record(Note::of(TEAM, id, "elsewhere")).await?;
                    id += 1;
                }
                Ok(id)
            };
            let remove = async {
                sleep(Duration::from_secs(1)).await;
                cluster.node(caller).remove_member(cluster.peer_id(0)).await
            };
            let (written, ()) = tokio::try_join!(write, remove)?;
            apps[1].synced().await?;
            assert_eq!(cluster.node(1).count(Note::all()).await?, written);
            Ok(())
        });
    }
}

#[test]
fn a_node_takes_writes_again_after_its_removal_was_cancelled_or_has_failed() {
    simulate(async |mut random| {
        let cluster = Cluster::<Boards>::start(2).await?;
        wait_until(async || matches!(status(&cluster.node(1), "GET", "/readyz", "").await, Ok(200))).await;
        cluster.limit_bandwidth(Some(5_000));
        let leaving = cluster.node(0);
        for id in 0..3 * NOTES {
            leaving.put_record(Note::of(TEAM, id, &letters(5_000, &mut random))).await?;
        }
        let remove = async || cluster.node(1).remove_member(cluster.peer_id(0)).await;

        assert!(tokio::time::timeout(MINUTE / 3, remove()).await.is_err());
        assert_eq!(status(&leaving, "DELETE", "/records/note/%5B%22team%22,1%5D", "").await?, 503);
        sleep(MINUTE / 4).await;
        leaving.put_record(Note::of(TEAM, 0, "cancelled")).await?;

        assert!(remove().await.is_err_and(|error| error.to_string().contains("still sending")));
        leaving.put_record(Note::of(TEAM, 0, "failed")).await.map(drop)
    });
}

#[test]
fn a_node_that_has_lost_its_records_waits_for_them_but_not_for_a_member_that_is_gone() {
    for has_lost_directory in [false, true] {
        simulate(async |mut random| {
            let mut cluster = slow_cluster(3, &mut random).await?;
            let gone = cluster.join(0, Role::Learner).await?;
            cluster.crash(gone).await;
            cluster.stop(1).await?;
            if has_lost_directory {
                cluster.lose_directory(1);
            } else {
                cluster.damage(1, "eventual.redb", Damage::Missing, &mut random);
            }

            cluster.restart(1).await?;
            assert_eq!(status(&cluster.node(1), "GET", "/count/note", "").await?, 503);
            cluster.calm();
            until_served(&cluster.node(1)).await
        });
    }
}
