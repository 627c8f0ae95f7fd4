//! Nodes and clients that exchange records over slow links, and over links that are cut after some bytes.

use std::ops::Range;
use std::path::Path;
use std::time::{Duration, Instant};

use serde::{Deserialize, Serialize};

use crate::testing::{Cluster, SlowLink};
use crate::{Event, Netabase, NetworkKey, Record as _};

type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error>>;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, crate::NetabaseSchema)]
#[netabase(crate = "crate", consistency = "eventual")]
struct Item {
    #[netabase(key)]
    id: u64,
    value: String,
}

fn items(ids: Range<u64>, bytes: usize) -> Vec<Item> {
    ids.map(|id| Item { id, value: "x".repeat(bytes) }).collect()
}

async fn wait_until(seconds: u64, mut condition: impl AsyncFnMut() -> bool) {
    let deadline = Instant::now() + Duration::from_secs(seconds);
    while !condition().await {
        assert!(Instant::now() < deadline, "the condition is still false after {seconds} s");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

async fn count(db: &Netabase<Item>) -> u64 {
    db.count(Item::all()).await.expect("the records can be read")
}

/// Starts a node of a private network, which dials through these links.
async fn start(directory: &Path, name: &str, key: &NetworkKey, links: &[&SlowLink]) -> Result<Netabase<Item>> {
    let start = Netabase::start().data_dir(directory.join(name)).private_network(key.clone());
    Ok(start.listen("/ip4/127.0.0.1/tcp/0").peers(links.iter().map(|link| link.address().to_string())).await?)
}

async fn link_to(db: &Netabase<Item>, bytes_per_second: Option<u64>) -> Result<SlowLink> {
    let link = SlowLink::to(&db.network()?.listen_addresses()[0]).await?;
    link.limit_bandwidth(bytes_per_second);
    Ok(link)
}

/// Each of two nodes fetches these records of the other one. No byte is sent twice.
async fn cross_between_nodes(bytes_per_second: u64, [first, second]: [Vec<Item>; 2]) -> Result {
    let (directory, key) = (tempfile::tempdir()?, NetworkKey::generate()?);
    let records = (first.len() + second.len()) as u64;
    let bytes = first.iter().chain(&second).map(|item| item.value.len() as u64).sum::<u64>();
    let (a, b) = (start(directory.path(), "a", &key, &[]).await?, start(directory.path(), "b", &key, &[]).await?);
    a.put_records(first).await?;
    b.put_records(second).await?;
    b.shutdown().await?;
    let link = link_to(&a, Some(bytes_per_second)).await?;
    let b = start(directory.path(), "b", &key, &[&link]).await?;
    wait_until(30 + 2 * bytes / bytes_per_second, async || count(&a).await == records && count(&b).await == records)
        .await;
    println!("{} bytes were sent for {bytes}", link.bytes());
    assert!(link.bytes() < bytes * 13 / 10);
    b.shutdown().await?;
    Ok(a.shutdown().await?)
}

/// A client with a copy fetches the first records, and then its member fetches the others. The client stays at its member.
async fn cross_with_client(bytes_per_second: u64, [down, up]: [Vec<Item>; 2]) -> Result {
    let (directory, mut cluster) = (tempfile::tempdir()?, Cluster::<Item>::start(1).over_sockets().await?);
    let records = (down.len() + up.len()) as u64;
    let bytes = down.iter().chain(&up).map(|item| item.value.len() as u64).sum::<u64>();
    cluster.client_with_copy(directory.path()).await?.shutdown().await?;
    cluster.node(0).put_records(down).await?;
    cluster.limit_bandwidth(Some(bytes_per_second));
    let client = cluster.client_with_copy(directory.path()).await?;
    let (mut events, seconds) = (client.events(), 30 + 3 * bytes / bytes_per_second);
    let cross = async {
        wait_until(seconds, async || count(&client).await == records - up.len() as u64).await;
        client.put_records(up).await?;
        wait_until(seconds, async || count(&cluster.node(0)).await == records).await;
        Ok::<_, crate::Error>(())
    };
    let leaves = async { while !matches!(events.next().await, Some(Event::Disconnected { .. })) {} };
    tokio::select! {
        crossed = cross => crossed?,
        () = leaves => panic!("the client has left its member"),
    }
    cluster.calm();
    client.shutdown().await?;
    Ok(cluster.shutdown().await?)
}

/// Regression: a client left a member whose greeting took a second, and the member waited two seconds for a page.
#[tokio::test(flavor = "multi_thread")]
async fn a_client_stays_while_large_records_cross() -> Result {
    cross_with_client(20_000, [items(0..1, 60_000), items(1..2, 60_000)]).await
}

/// Regression: a page of 256 KiB had to arrive within ten seconds, so nothing ever did.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes 90 seconds: `.ci/long` runs it"]
async fn small_records_cross_32_kbit_between_nodes() -> Result {
    cross_between_nodes(4_000, [items(0..300, 1_000), items(300..600, 1_000)]).await
}

/// The sender gets nothing but receipts for longer than its timeouts for pings and for slow readers.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes 90 seconds: `.ci/long` runs it"]
async fn a_large_record_crosses_32_kbit_between_nodes() -> Result {
    cross_between_nodes(4_000, [items(0..1, 300_000), Vec::new()]).await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes three minutes: `.ci/long` runs it"]
async fn small_records_cross_32_kbit_with_a_client() -> Result {
    cross_with_client(4_000, [items(0..300, 1_000), items(300..600, 1_000)]).await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes three minutes: `.ci/long` runs it"]
async fn large_records_cross_32_kbit_with_a_client() -> Result {
    cross_with_client(4_000, [items(0..1, 300_000), items(1..2, 300_000)]).await
}

/// Regression: each visit fetched the same first records again.
#[tokio::test(flavor = "multi_thread")]
async fn a_first_sync_in_short_visits_moves_little_more_than_the_data() -> Result {
    const BYTES: u64 = 1_000_000;
    let (directory, key) = (tempfile::tempdir()?, NetworkKey::generate()?);
    let mut a = start(directory.path(), "a", &key, &[]).await?;
    a.put_records(items(0..1_000, 1_000)).await?;
    let (mut sent, mut done) = (0, 0);
    for visit in 1..=10 {
        let link = link_to(&a, Some(400_000)).await?;
        link.cut_after(Some(BYTES * 13 / 100));
        let b = start(directory.path(), "b", &key, &[&link]).await?;
        let mut events = b.events();
        let is_over = || b.sync_progress().is_some_and(|progress| progress.done == progress.total);
        wait_until(30, async || is_over() || link.is_cut() && b.sync_progress().is_some() || count(&b).await == 1_000)
            .await;
        let progress = b.status().await?.sync_progress;
        println!("visit {visit}: {progress:?}");
        assert!(progress.is_none_or(|progress| progress.done > done && progress.total == 1_000 && progress.bytes > 0));
        done = progress.map_or(done, |progress| progress.done);
        if progress.is_some() {
            let reported =
                async { while !matches!(events.next().await, Some(Event::SyncProgressed { total: 1_000, .. })) {} };
            tokio::time::timeout(Duration::from_secs(30), reported).await?;
        }
        let has_all = count(&b).await == 1_000;
        b.shutdown().await?;
        a.shutdown().await?;
        sent += link.bytes();
        if has_all {
            println!("{sent} bytes were sent");
            assert!(visit > 5, "the link was not cut");
            return Ok(());
        }
        a = start(directory.path(), "a", &key, &[]).await?;
    }
    panic!("records are missing after {sent} bytes");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_syncs_in_both_directions_although_each_connection_is_cut() -> Result {
    let (directory, mut cluster) = (tempfile::tempdir()?, Cluster::<Item>::start(1).over_sockets().await?);
    cluster.client_with_copy(directory.path()).await?.shutdown().await?;
    cluster.node(0).put_records(items(0..100, 1_000)).await?;
    cluster.limit_bandwidth(Some(100_000));
    cluster.cut_connections_after(Some(40_000));
    let client = cluster.client_with_copy(directory.path()).await?;
    let mut events = client.events();
    client.put_records(items(100..200, 1_000)).await?;
    wait_until(90, async || count(&client).await == 200 && count(&cluster.node(0)).await == 200).await;
    wait_until(30, async || client.sync_progress().is_some_and(|progress| progress.done == progress.total)).await;
    let was_cut = async { while !matches!(events.next().await, Some(Event::Disconnected { .. })) {} };
    tokio::time::timeout(Duration::from_secs(30), was_cut).await?;
    cluster.calm();
    client.shutdown().await?;
    Ok(cluster.shutdown().await?)
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes 30 seconds: `.ci/long` runs it"]
async fn a_slow_peer_lets_a_fast_one_have_its_turn() -> Result {
    let (directory, key) = (tempfile::tempdir()?, NetworkKey::generate()?);
    let (slow, fast) = (start(directory.path(), "s", &key, &[]).await?, start(directory.path(), "f", &key, &[]).await?);
    slow.put_records(items(1..1_000, 1_000)).await?;
    fast.put_records(items(0..1, 1_000)).await?;
    let (slow_link, fast_link) = (link_to(&slow, Some(4_000)).await?, link_to(&fast, None).await?);
    fast_link.cut_after(Some(0));
    let db = start(directory.path(), "db", &key, &[&slow_link, &fast_link]).await?;
    wait_until(30, async || db.sync_progress().is_some()).await;
    fast_link.cut_after(None);
    wait_until(90, async || db.get_record::<Item>(0).await.is_ok_and(|item| item.is_some())).await;
    slow_link.limit_bandwidth(None);
    wait_until(30, async || count(&db).await == 1_000).await;
    for db in [db, slow, fast] {
        db.shutdown().await?;
    }
    Ok(())
}
