//! A cluster retires an eventually consistent record type.

use std::time::Duration;

use netabase::prelude::*;
use netabase::testing::Cluster;
use netabase::{Counter, NetworkKey, Result};
use netabase_tests::{deploy, record, test_in_simulation, wait_until};

test_in_simulation!(
    the_records_go_after_the_last_node_has_retired_their_type,
    a_node_without_a_majority_removes_nothing
);

/// A node checks every second whether it must remove records.
const SEVERAL_CHECKS: Duration = Duration::from_secs(3);

record!(Task(consistency = "eventual") {});
record!(Poll(consistency = "eventual") { #[netabase(merge)] votes: Counter });

#[derive(NetabaseSchema)]
#[allow(dead_code, reason = "only its record types are used")]
enum Both {
    Task(Task),
    Poll(Poll),
}

#[derive(NetabaseSchema)]
#[allow(dead_code, reason = "only its record types are used")]
enum Retiring {
    Task(Task),
    #[netabase(retired)]
    Poll(Poll),
}

fn poll(id: u64) -> Poll {
    let mut votes = Counter::default();
    votes.add(1);
    Poll { id, votes }
}

async fn wait_for_polls(db: &Netabase<Both>, polls: u64) {
    wait_until(|| async { db.count(Poll::all()).await.is_ok_and(|count| count == polls) }).await;
}

async fn wait_until_retired(db: &Netabase<Retiring>) {
    wait_until(|| async { db.status().await.is_ok_and(|status| status.records.iter().any(|it| it.active.is_none())) })
        .await;
}

async fn the_records_go_after_the_last_node_has_retired_their_type() -> Result<()> {
    let dir = tempfile::tempdir().expect("a directory");
    let mut cluster = Cluster::<Both>::start(3).await?;
    let client = cluster.client().await?;
    let copy = cluster.client_with_copy(dir.path()).await?;
    cluster.node(2).put_record(Task { id: 1 }).await?;
    cluster.node(2).put_records((0..1_100).map(poll)).await?;
    wait_for_polls(&copy, 1_100).await;

    for host in [0, 1] {
        deploy::<Retiring>(&mut cluster, host).await?;
    }
    tokio::time::sleep(SEVERAL_CHECKS).await;
    deploy::<Both>(&mut cluster, 0).await?;
    wait_for_polls(&cluster.node(0), 1_100).await;

    for host in [0, 2] {
        deploy::<Retiring>(&mut cluster, host).await?;
    }
    wait_for_polls(&copy, 0).await;
    copy.put_record(poll(5_000)).await?;
    wait_for_polls(&copy, 0).await;
    for host in 0..3 {
        wait_until_retired(&cluster.node_with(host)).await;
    }
    let refused = client.put_record(poll(1)).await;
    assert!(matches!(refused, Err(Error::UpgradePending { .. })), "{refused:?}");
    client.shutdown().await?;
    copy.shutdown().await?;

    for host in 0..3 {
        deploy::<Task>(&mut cluster, host).await?;
        let db = cluster.node_with::<Task>(host);
        assert_eq!((db.count(Task::all()).await?, db.status().await?.unread_records), (1, 0));
    }
    cluster.shutdown().await
}

/// The log of this node has neither a version of the type, nor a node that uses it.
async fn a_node_without_a_majority_removes_nothing() -> Result<()> {
    let mut cluster = Cluster::<Task>::start(3).await?;
    for host in 0..3 {
        cluster.stop(host).await?;
    }
    cluster.change_schema::<Both>()?;
    cluster.restart(0).await?;
    cluster.node_with::<Both>(0).put_record(poll(1)).await?;
    cluster.stop(0).await?;

    cluster.change_schema::<Retiring>()?;
    cluster.restart(0).await?;
    tokio::time::sleep(SEVERAL_CHECKS).await;
    cluster.stop(0).await?;

    cluster.change_schema::<Both>()?;
    cluster.restart(0).await?;
    assert_eq!(cluster.node_with::<Both>(0).count(Poll::all()).await?, 1);
    cluster.shutdown().await
}

#[tokio::test]
async fn a_private_network_refuses_a_retired_type() -> Result<()> {
    let dir = tempfile::tempdir().expect("a directory");
    let start = Netabase::<Retiring>::start().data_dir(dir.path()).listen("/ip4/127.0.0.1/tcp/0");
    let refused = start.private_network(NetworkKey::generate()?).await.map(drop);
    assert!(matches!(refused, Err(Error::Configuration { option: "schema", .. })), "{refused:?}");
    Ok(())
}
