//! Clients that keep a copy of the eventually consistent records, and use it without a connection.

use netabase::testing::Cluster;
use netabase::{ClientRules, Counter, Error, Netabase, NetabaseSchema, Record};
use netabase_tests::{Note, test_in_simulation, wait_until};
use serde::{Deserialize, Serialize};
use tempfile::TempDir;

test_in_simulation!(
    a_write_replaces_what_was_read_whatever_the_clocks_say,
    a_clock_that_is_ahead_wins_over_a_later_concurrent_write,
    a_change_reaches_a_client_with_a_copy_through_its_watch,
    a_cluster_with_rules_refuses_copies,
    a_removed_client_gets_and_changes_nothing_more
);

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, NetabaseSchema)]
#[netabase(consistency = "eventual")]
struct Card {
    #[netabase(key)]
    id: u64,
    #[netabase(index)]
    column: String,
    #[netabase(merge)]
    votes: Counter,
}

#[derive(Clone, Debug, PartialEq, NetabaseSchema)]
enum Board {
    Note(Note),
    Card(Card),
}

fn card(id: u64, column: &str) -> Card {
    Card { id, column: column.into(), votes: Counter::default() }
}

fn directory() -> TempDir {
    TempDir::new().expect("a temporary directory can be created")
}

/// Waits until the client and all nodes have the same records.
async fn same_records(cluster: &Cluster<Board>, client: &Netabase<Board>) {
    wait_until(|| async {
        let own = client.content_hash().await.ok();
        let mut are_same = own.is_some();
        for node in (0..cluster.len()).filter(|node| cluster.is_running(*node)) {
            are_same &= cluster.node(node).content_hash().await.ok() == own;
        }
        are_same
    })
    .await;
}

/// Regression: the client refused the records of a member with a clock that was ahead, or its edits of them were ignored.
async fn a_write_replaces_what_was_read_whatever_the_clocks_say() -> netabase::Result<()> {
    const DECADE_S: i64 = 10 * 365 * 86_400;
    let (cluster, directory) = (Cluster::<Board>::start(3).await?, directory());
    let client = cluster.client_with_copy(directory.path()).await?;
    cluster.skew_clock_of(0, DECADE_S);
    cluster.skew_clock_of(1, -DECADE_S);
    cluster.node(0).put_records((0..3).map(|id| card(id, "Ideas"))).await?;
    same_records(&cluster, &client).await;
    client.update_record::<Card>(0, |card| card.column = "Doing".into()).await?;
    client.remove_record::<Card>(1).await?;
    cluster.node(1).update_record::<Card>(2, |card| card.column = "Done".into()).await?;
    same_records(&cluster, &client).await;
    assert_eq!(cluster.node(0).query(Card::all()).await?, [card(0, "Doing"), card(2, "Done")]);
    client.shutdown().await?;
    cluster.shutdown().await
}

async fn a_clock_that_is_ahead_wins_over_a_later_concurrent_write() -> netabase::Result<()> {
    let mut cluster = Cluster::<Board>::start(2).await?;
    cluster.skew_clock_of(0, 86_400);
    cluster.partition([&[0], &[1]]);
    cluster.node(0).put_record(card(1, "Ahead")).await?;
    cluster.crash(1).await;
    cluster.restart(1).await?;
    cluster.node(1).put_record(card(1, "Later")).await?;
    cluster.heal();
    same_records(&cluster, &cluster.node(1)).await;
    assert_eq!(cluster.node(1).get_record(1).await?, Some(card(1, "Ahead")));
    cluster.shutdown().await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_works_offline_and_exchanges_its_writes_later() -> netabase::Result<()> {
    let (mut cluster, directory) = (Cluster::<Board>::start(3).await?, directory());
    cluster.node(0).put_records((0..100).map(|id| card(id, "Ideas"))).await?;
    let client = cluster.client_with_copy(directory.path()).await?;
    same_records(&cluster, &client).await;
    client.put_record(Note::of(1)).await?;
    client.shutdown().await?;

    for node in 0..3 {
        cluster.crash(node).await;
    }
    let client = cluster.client_with_copy(directory.path()).await?;
    assert_eq!(client.count(Card::all()).await?, 100, "the copy is complete without a connection");
    client.put_record(card(100, "Doing")).await?;
    client.remove_record::<Card>(7).await?;
    client.update_record::<Card>(8, |card| card.votes.add(1)).await?;
    client.shutdown().await?;

    let client = cluster.client_with_copy(directory.path()).await?;
    client.update_record::<Card>(8, |card| card.votes.add(1)).await?;
    for node in 0..3 {
        cluster.restart(node).await?;
    }
    cluster.node(1).update_record::<Card>(8, |card| card.votes.add(10)).await?;
    same_records(&cluster, &client).await;
    let read = |id| cluster.node(2).get_record::<Card>(id);
    assert_eq!(read(8).await?.map(|card| card.votes.value()), Some(12));
    assert_eq!(read(7).await?, None);
    assert_eq!(client.count(Card::by_column("Doing")).await?, 1);
    assert_eq!(client.get_record::<Note>(1).await?, Some(Note::of(1)), "the other records are at a member");
    client.shutdown().await
}

async fn a_change_reaches_a_client_with_a_copy_through_its_watch() -> netabase::Result<()> {
    let (cluster, directories) = (Cluster::<Board>::start(3).await?, [directory(), directory()]);
    let writer = cluster.client_with_copy(directories[0].path()).await?;
    let reader = cluster.client_with_copy(directories[1].path()).await?;
    let mut changes = reader.watch(Card::all()).with_current().await?;
    for id in 0..20 {
        match id % 2 {
            0 => cluster.node((id % 3) as usize).put_record(card(id, "Ideas")).await?,
            _ => writer.put_record(card(id, "Ideas")).await?,
        };
        assert_eq!(changes.next().await.expect("the client runs")?.key().0, id);
    }
    Ok(())
}

async fn a_cluster_with_rules_refuses_copies() -> netabase::Result<()> {
    let rules = ClientRules::new(|_: &str| Some(())).allow_reads_by_key::<Card>(|(), _| true);
    let cluster = Cluster::<Board>::start(1).client_rules(rules).await?;
    let refused = cluster.client_with_copy(directory().path()).await;
    assert!(matches!(refused, Err(Error::NotAuthorized { .. })), "{refused:?}");
    Ok(())
}

async fn a_removed_client_gets_and_changes_nothing_more() -> netabase::Result<()> {
    let (cluster, directory) = (Cluster::<Board>::start(1).await?, directory());
    let client = cluster.client_with_copy(directory.path()).await?;
    client.put_record(card(1, "Ideas")).await?;
    same_records(&cluster, &client).await;
    cluster.node(0).remove_member(client.peer_id()).await?;
    client.put_record(card(2, "Ideas")).await?;
    cluster.node(0).put_record(card(3, "Ideas")).await?;
    wait_until(|| async { matches!(client.get_record::<Note>(1).await, Err(Error::Removed)) }).await;
    assert_eq!(cluster.node(0).get_record::<Card>(2).await?, None);
    assert_eq!(client.get_record::<Card>(3).await?, None);
    Ok(())
}
