//! What a login that reads records costs, and what it survives.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, UNIX_EPOCH};

use futures::StreamExt as _;
use netabase::testing::{Cluster, Device, now};
use netabase::{Error, Netabase, Record as _, Result, Tuning};
use netabase_tests::{next_change, test_in_simulation};
use tokio::time::sleep;

use super::TEAM;
use super::app::{App, Logins, Member, Note, Order, http, member, order, rules};
use crate::users::way::Way;

test_in_simulation!(
    unrelated_writes_run_no_login,
    busy_members_starve_no_user,
    a_failing_login_loses_nothing,
    a_membership_ends_when_it_expires,
    a_lagging_node_refuses_no_new_user,
    a_watch_reports_a_short_membership,
    a_removal_in_a_snapshot_reaches_a_watch,
    a_repeated_removal_finds_nothing,
);

async fn start(nodes: usize) -> Result<(Cluster<App>, Netabase<App>, Arc<Logins>)> {
    let logins = Arc::default();
    let cluster = Cluster::<App>::start(nodes).client_rules(rules(&logins)).await?;
    cluster.node(0).put_record(member("ada", TEAM)).await?;
    let ada = cluster.client_with_token("ada").await?;
    Ok((cluster, ada, logins))
}

async fn unrelated_writes_run_no_login() -> Result<()> {
    let (cluster, ada, logins) = start(1).await?;
    let mut changes = ada.watch(Order::all()).await?;
    logins.calls.store(0, Ordering::Relaxed);
    for id in 0..30 {
        cluster.node(0).put_record(member(&format!("user {id}"), TEAM)).await?;
        ada.put_record(order(TEAM, id, "")).await?;
        next_change(&mut changes).await?;
    }
    assert!(logins.calls.load(Ordering::Relaxed) <= 1, "only a greeting may log in");
    Ok(())
}

async fn busy_members_starve_no_user() -> Result<()> {
    let (cluster, ada, _) = start(3).await?;
    cluster.delay_messages(Duration::from_millis(4)..Duration::from_millis(6));
    let leader = cluster.leader().await?;
    let rewrite = async {
        loop {
            cluster.node(leader).put_record(member("ada", TEAM)).await?;
        }
    };
    let work = async {
        let mut changes = ada.watch(Order::all()).await?;
        ada.put_record(order(TEAM, 1, "")).await?;
        ada.transaction(async |tx| tx.put_record(order(TEAM, 2, ""))).await?;
        ada.put_records([order(TEAM, 3, ""), order(TEAM, 4, "")]).await?;
        ada.remove_record::<Order>((TEAM, 1_u64)).await?;
        let record = serde_json::json!(order(TEAM, 5, ""));
        http(&cluster, (leader + 1) % 3, "ada")?
            .call("POST", "/records/order", None, Some(&record))
            .await
            .expect("a member may write");
        ada.remove_records(Order::all()).await?;
        for _ in 0..10 {
            next_change(&mut changes).await?;
        }
        Ok(())
    };
    tokio::select! {
        biased;
        result = work => result,
        result = rewrite => result,
    }
}

async fn a_failing_login_loses_nothing() -> Result<()> {
    let (cluster, ada, logins) = start(1).await?;
    let device = cluster.start_device(&Device::default(), "ada").await?;
    device.subscribe(TEAM).await?;
    device.synced().await?;
    let mut changes = ada.watch(Note::all()).await?;

    logins.are_failing.store(true, Ordering::Relaxed);
    cluster.node(0).put_record(member("ada", "blue")).await?;
    device.put_record(Note::of(TEAM, 1, "kept")).await?;
    let fail = async {
        let error = ada.count(Order::all()).await.expect_err("the login fails");
        assert!(matches!(&error, Error::Network { reason } if reason.contains("login function")), "{error}");
        let problem =
            http(&cluster, 0, "ada")?.call("GET", "/records/order", None, None).await.expect_err("the login fails");
        assert!(problem.contains("503"), "{problem}");
        logins.are_failing.store(false, Ordering::Relaxed);
        Ok(())
    };
    let watch = async {
        // Without a login, the client cannot confirm that its watch is current.
        match next_change(&mut changes).await {
            Err(Error::NoQuorum) => next_change(&mut changes).await,
            change => change,
        }
    };
    tokio::try_join!(biased; fail, watch)?;

    device.synced().await?;
    assert_eq!(ada.query(Note::all()).await?, [Note::of(TEAM, 1, "kept")]);
    Ok(())
}

async fn a_membership_ends_when_it_expires() -> Result<()> {
    let (cluster, ada, _) = start(1).await?;
    cluster.node(0).put_record(order("blue", 1, "")).await?;
    let until_ms = Some(now().duration_since(UNIX_EPOCH).expect("it is after 1970").as_millis() as u64 + 50);
    cluster.node(0).put_record(Member { until_ms, ..member("ada", "blue") }).await?;
    assert_eq!(ada.count(Order::all()).await?, 1);
    sleep(Duration::from_millis(51)).await;
    assert_eq!(ada.count(Order::all()).await?, 0);
    Ok(())
}

async fn a_lagging_node_refuses_no_new_user() -> Result<()> {
    let (mut cluster, ..) = start(3).await?;
    let leader = cluster.leader().await?;
    let follower = (leader + 1) % 3;
    cluster.cut(leader, follower);
    cluster.node(leader).put_record(member("bob", TEAM)).await?;
    cluster.heal();

    let bob = http(&cluster, follower, "bob")?;
    bob.call("GET", "/records/order", None, None).await.expect("the node catches up");
    cluster.node(leader).remove_record::<Member>(("bob", TEAM)).await?;
    assert!(
        bob.call("GET", "/records/order", None, None)
            .await
            .expect_err("the user has no team")
            .contains("invalid_token")
    );
    assert!(matches!(cluster.client_with_token("bob").await, Err(Error::NotAuthorized { .. })));
    Ok(())
}

async fn a_watch_reports_a_short_membership() -> Result<()> {
    let (cluster, ada, _) = start(1).await?;
    let node = cluster.node(0);
    node.put_record(order("blue", 1, "")).await?;
    let mut changes = ada.watch(Order::all()).await?;

    node.put_record(member("ada", "blue")).await?;
    assert_eq!(ada.query(Order::all()).await?.len(), 1);
    node.remove_record::<Member>(("ada", "blue")).await?;
    assert!(matches!(next_change(&mut changes).await, Err(Error::Lagged { .. })));
    Ok(())
}

async fn a_removal_in_a_snapshot_reaches_a_watch() -> Result<()> {
    let setup = Cluster::<App>::start(3).tuning(Tuning::default().log_bytes_max(0));
    let mut cluster = setup.client_rules(rules(&Arc::default())).await?;
    let leader = cluster.leader().await?;
    let follower = (leader + 1) % 3;
    let db = cluster.node(leader);
    db.put_records([member("ada", "home"), member("ada", TEAM)]).await?;
    let events = Way::Http(http(&cluster, follower, "ada")?).watch("order").await?;

    let lag = async {
        cluster.partition([&[leader, (leader + 2) % 3], &[follower]]);
        db.remove_record::<Member>(("ada", TEAM)).await?;
        db.put_records((0..4).map(|id| order(TEAM, id, &"marker".repeat(50_000)))).await?;
        sleep(Duration::from_secs(3)).await;

        cluster.limit_bandwidth(Some(1 << 20));
        cluster.heal();
        while !cluster.files(follower).contains(&"snapshot.part") {
            sleep(Duration::from_millis(10)).await;
        }
        Ok(())
    };
    let (events, lagged) = tokio::join!(events.collect::<String>(), lag);
    assert!(events.contains("missed_changes") && !events.contains("marker"));
    lagged
}

/// The rules once got `None` twice, and refused it.
async fn a_repeated_removal_finds_nothing() -> Result<()> {
    let (_cluster, ada, _) = start(1).await?;
    super::write(&ada, "").await?;
    for existed in [true, false] {
        assert_eq!(ada.remove_record::<Order>((TEAM, 1_u64)).await?.existed(), existed);
        assert_eq!(ada.remove_record::<Note>((TEAM, 1_u64)).await?.existed(), existed);
    }
    Ok(())
}
